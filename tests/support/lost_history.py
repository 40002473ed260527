"""Ends the wait after a restore, for tests of other subjects. `exchange` has a coroutine `verb`."""


async def reopened(exchange):
    """Confirm the loss, and end the auction call."""
    await exchange.verb("recovery", "confirm-restore", "--yes")
    await exchange.verb("market", "open")


async def resumed(exchange):
    """Only open the market. The loss stays unconfirmed."""
    for _ in ("starts the call", "ends it"):
        await exchange.verb("market", "open")
