"""The embedded exchange for the tests of features (docs/internals/testing.md).

A test that is marked `embedded` runs on an EmbeddedLoop, in a fiber. It may be a coroutine or a
plain function, and both may call blocking code: `verb`, `system.run(coroutine)`, `system.sleep`.
"""

from __future__ import annotations

import signal
import time
from contextlib import asynccontextmanager, contextmanager
from datetime import datetime

from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.commands import Command
from replicated_exchange.embedded.fibers import block
from replicated_exchange.embedded.loop import EmbeddedLoop
from replicated_exchange.embedded.services import Services
from replicated_exchange.exchange.machine.processes import started_mark_path
from replicated_exchange.harness.local import (
    LocalExchangeError,
    WatchedExchange,
    new_local_exchange,
)

START = "2027-03-01T15:00:00+00:00"
"""A Monday, at 10:00 in New York."""
CALM = {
    "cluster.heartbeat_ms": "100",
    "cluster.suspect_after_ms": "400",
    "cluster.segment_bytes": str(1 << 18),
    "audit.checkpoint_s": "0",  # no signers unless a test wants them
}


def new_loop(start=START, seed=1):
    """`start` is a time with its zone, "now" for virtual time from now on, or None for the real
    clock. Only browsers and other programs that compare times need one of the last two."""
    if start is None:
        return EmbeddedLoop()
    start_s = time.time() if start == "now" else datetime.fromisoformat(start).timestamp()
    return EmbeddedLoop(int(start_s) * 10**9, seed)


@contextmanager
def own_loop(start=START, seed=1):
    """For a fixture of wider scope. Name it `embedded_loop`, and the tests run on it."""
    loop = new_loop(start, seed)
    try:
        yield loop
    finally:
        loop.finish()


@contextmanager
def entered(loop, manager):
    """Hold an asynchronous context manager in a fixture."""
    value = loop.run(manager.__aenter__())
    try:
        yield value
    finally:
        loop.run(manager.__aexit__(None, None, None))


class EmbeddedExchange(Services, WatchedExchange):
    """The embedded exchange with the methods of a LocalExchange."""

    async def restart(self, name):
        """Start a service again, without waiting until it is ready."""
        one = self.spawn(name)
        await self.until(lambda: one.service or not one.runs, f"{name} runs again")
        if one.error is not None:
            raise LocalExchangeError(f"{name} has ended: {one.error}") from one.error

    async def until(self, fact, what):
        async def obstacle():
            return "" if fact() else f"it is not true that {what}"

        await self._until_none(obstacle)

    async def failure_of(self, name):
        """Wait until a service has ended by itself, and return its error, which is expected."""
        one = self.running[name]
        await self.until(one.ended.done, f"{name} has ended")
        error, one.error = one.error, None
        return error

    async def ended(self, name):
        """The same, but return the exit code."""
        await self.failure_of(name)
        return self.running[name].exit_code

    def runs(self, name):
        return name in self.running and self.running[name].runs

    async def start_only(self, *names):
        """Start some services, and wait until they are ready."""
        for name in names:
            self.spawn(name)
        for name in names:
            await self.until_ready(name)

    async def start_traders(self, *words):
        """Start `exchange sim traders WORDS`, and wait until it trades."""
        traders = await self.start_command("traders", *words)
        mark = started_mark_path(self.config, "traders")
        await self.until(lambda: mark.exists() or traders.has_ended, "the traders have started")
        assert not traders.has_ended, await traders.outcome()
        return traders

    def signal(self, name, number):
        {signal.SIGSTOP: self.pause, signal.SIGCONT: self.resume}[number](name)

    async def verb(self, *words, stdin=""):
        """The JSON of a command that must succeed."""
        outcome = await self.command(*map(str, words), stdin=stdin, as_json=True)
        assert outcome.returncode == 0, outcome
        return outcome.json()

    async def output(self, *words):
        """The stdout of a command that must succeed."""
        outcome = await self.command(*map(str, words))
        assert outcome.returncode == 0, outcome
        return outcome.stdout

    async def refusal(self, *words, code=1):
        """The stderr of a command that must end with this code."""
        outcome = await self.command(*map(str, words))
        assert outcome.returncode == code, outcome
        return outcome.stderr


def new_embedded_exchange(folder, changes=None, **options):
    """Takes the arguments of new_local_exchange, and starts nothing."""
    return EmbeddedExchange(new_local_exchange(folder, CALM | (changes or {}), **options).config)


def embedded_exchange(folder, changes=None, **options):
    """A running exchange, for `async with`."""
    return started(new_embedded_exchange(folder, changes, **options))


@asynccontextmanager
async def started(exchange, *names):
    """Run all services of an exchange, or these. The test fails if a service has failed."""
    try:
        await (exchange.start_only(*names) if names else exchange.start())
        yield exchange
    finally:
        await exchange.stop()
    exchange.check()


def verb(*words, stdin=""):
    """Run `exchange WORDS` as typed, on the test's loop. Returns returncode, stdout and stderr."""
    loop = system.CURRENT.get()._loop
    return block(Command(loop, [*map(str, words)], stdin).outcome())
