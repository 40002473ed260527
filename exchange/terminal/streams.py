"""The standard streams of a command: those that it was given, or else those of the process.

An embedded exchange runs commands beside the user's code, which owns the streams of `sys`. A
command therefore calls neither `print` without a file nor `click.echo` (tests/test_layers.py).
"""

from __future__ import annotations

import contextlib
import select
import sys
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, TextIO

import click


class Streams(NamedTuple):
    stdin: TextIO
    stdout: TextIO
    stderr: TextIO


GIVEN: Final = ContextVar[Streams | None]("streams", default=None)


def stdin() -> TextIO:
    return given.stdin if (given := GIVEN.get()) else sys.stdin


def stdout() -> TextIO:
    return given.stdout if (given := GIVEN.get()) else sys.stdout


def stderr() -> TextIO:
    return given.stderr if (given := GIVEN.get()) else sys.stderr


def echo(message: object, *, nl: bool = True, err: bool = False) -> None:
    """As click.echo."""
    file = (stderr() if err else stdout()) if GIVEN.get() else None
    click.echo(message, file, nl, err)


def confirm(question: str) -> bool:
    """Ask on stderr until stdin says yes or no. Raises click.Abort at the end of the input."""
    if not GIVEN.get():
        return click.confirm(question, err=True)
    while True:
        echo(f"{question} [y/N]: ", nl=False, err=True)
        if not (line := stdin().readline()):
            raise click.Abort
        if (answer := line.strip().lower()) in ("y", "yes", "n", "no", ""):
            return answer.startswith("y")


class InputFile(click.File):
    """A binary file, or - for the command's stdin."""

    def __init__(self) -> None:
        super().__init__("rb")

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return stdin().buffer if value == "-" else super().convert(value, param, ctx)


class Command(click.Command):
    """A command or group that prints its --help on its own stdout."""

    def get_help_option(self, ctx: click.Context) -> click.Option | None:
        if option := super().get_help_option(ctx):
            option.callback = show_help
        return option


def show_help(ctx: click.Context, _: object = None, is_wanted: bool = True) -> None:
    """Print the help, and end the command."""
    if is_wanted and not ctx.resilient_parsing:
        echo(ctx.get_help())
        ctx.exit()


def has_reader_gone() -> bool:
    """Whether stdout is a pipe whose other end was closed, as by `head`."""
    poll = select.poll()
    with contextlib.suppress(OSError):  # the output of an embedded command is not a file
        poll.register(stdout(), select.POLLERR | select.POLLHUP)
    return bool(poll.poll(0))
