"""Runs commands of `exchange` on an embedded loop, with their own input and output."""

from __future__ import annotations

import asyncio
import io
import json
import signal
import types
from collections.abc import Callable, Generator, Sequence
from contextvars import ContextVar
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Any, Final, NamedTuple, TextIO

import click
from click.globals import pop_context, push_context

from replicated_exchange.embedded.fibers import steps_of
from replicated_exchange.embedded.loop import EmbeddedLoop
from replicated_exchange.exchange.command_line.command_index import with_new_name
from replicated_exchange.exchange.command_line.command_tree import cli
from replicated_exchange.exchange.exit_codes import exit_code_of
from replicated_exchange.exchange.terminal import streams

_NEEDS_PROCESSES: Final = {
    ("up", "run", "cluster kill-leader", "cluster roll"): "use the methods `kill` and `restart`",
    ("demo", "dev", "console", "cluster drill"): "run it in a terminal",
}


class Outcome(NamedTuple):
    """How a command has ended. The names are those of subprocess.run."""

    returncode: int
    stdout: str
    stderr: str

    def json(self) -> Any:
        """The JSON document of stdout, or a list if it has one in each line."""
        try:
            return json.loads(self.stdout)
        except ValueError:
            return [json.loads(line) for line in self.stdout.splitlines()]


class Command:
    """A command that has been started."""

    def __init__(self, loop: EmbeddedLoop, words: Sequence[str], stdin: str = "") -> None:
        """Raises ValueError for a command that needs processes or a terminal."""
        typed = f"{' '.join(with_new_name(words))} "
        for names, advice in _NEEDS_PROCESSES.items():
            for name in names:
                if typed.startswith(f"{name} ") and "--help" not in words:
                    raise ValueError(f"`{name}` does not run in an embedded exchange: {advice}")
        self._loop = loop
        self.host = loop.new_host(words[0] if words else "command")
        self.host.write_log = lambda _: None
        self._files: dict[str, TextIO] = {
            name: io.TextIOWrapper(io.BytesIO(text.encode()), "utf-8", write_through=True)
            for name, text in zip(streams.Streams._fields, (stdin, "", ""), strict=True)
        }
        self.variables: dict[ContextVar[Any], object] = {}
        """Values that words cannot carry. They are set when the command takes its first turn."""
        self._running = self.host.start(self._run(list(words)))
        self._ending = loop.clients.start(self._end())

    @property
    def has_ended(self) -> bool:
        return self._running.done()

    def output(self, name: str = "stdout") -> str:
        """What the command has written to stdout or stderr so far."""
        buffer: Any = self._files[name].buffer
        return str(buffer.getvalue().decode(errors="replace"))

    def interrupt(self) -> None:
        """As Ctrl-C."""
        self.host.signal_handlers.get(signal.SIGINT, self._running.cancel)()

    async def outcome(self) -> Outcome:
        """Wait for the end. If the caller is canceled, the command is interrupted."""
        try:
            return await asyncio.shield(self._ending)
        except asyncio.CancelledError:
            self.interrupt()
            raise

    async def _run(self, words: list[str]) -> int:
        streams.GIVEN.set(streams.Streams(**self._files))
        for variable, value in self.variables.items():
            variable.set(value)
        try:
            return await _with_own_contexts(partial(exit_code_of, words))
        except SystemExit as end:
            return end.code if isinstance(end.code, int) else int(bool(end.code))

    async def _end(self) -> Outcome:
        await asyncio.wait([self._running])
        await self._loop.end(self.host)
        code = 128 + signal.SIGINT if self._running.cancelled() else self._running.result()
        return Outcome(code, self.output(), self.output("stderr"))


def with_options(words: Sequence[str], config: Path, *, as_json: bool) -> list[str]:
    """Add --config and --json where the command has them, and the words do not."""
    command: click.Command | None = cli
    context = click.Context(cli)
    for word in takewhile(lambda word: not word.startswith("-"), with_new_name(words)):
        if isinstance(command, click.Group):
            command = command.get_command(context, word)
    if isinstance(command, click.Group):  # without a command, its default takes the options
        command = command.get_command(context, getattr(command, "default_command", ""))
    known = {name for each in (command.params if command else ()) for name in each.opts}
    wanted = {} if "--dir" in words else {"--config": [str(config)]}
    if as_json:
        wanted["--json"] = []
    end = words.index("--") if "--" in words else len(words)
    added = [(name, *values) for name, values in wanted.items() if name in known - {*words}]
    return [*words[:end], *(word for option in added for word in option), *words[end:]]


@types.coroutine
def _with_own_contexts(work: Callable[[], int]) -> Generator[Any, None, int]:
    """click keeps its contexts in one stack for each thread, which several commands share here."""
    steps = steps_of(work)
    resume: Callable[[], Any] = partial(steps.send, None)
    outer = click.get_current_context(silent=True)
    while True:
        try:
            awaited = resume()
        except StopIteration as end:
            return int(end.value)
        own = []
        while (context := click.get_current_context(silent=True)) not in (None, outer):
            own.append(context)
            pop_context()
        try:
            yield awaited
        except BaseException as error:
            resume = partial(steps.throw, error)
        else:
            resume = partial(steps.send, None)
        for context in filter(None, reversed(own)):
            push_context(context)
