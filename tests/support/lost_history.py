"""Ends the wait after a restore, for tests of other subjects."""

REOPENING = ("recovery", "confirm-restore", "--yes"), ("market", "open")
"""The first command starts the auction call, and the second one ends it."""


def reopen(run):
    """`run` takes the words of a command."""
    for words in REOPENING:
        run(*words)


async def reopened(exchange):
    """The same for an exchange with the coroutine `verb`."""
    for words in REOPENING:
        await exchange.verb(*words)


async def resumed(exchange):
    """Only open the market. The loss stays unconfirmed."""
    for _ in ("starts the call", "ends it"):
        await exchange.verb("market", "open")
