"""What a roll needs from the service manager of an exchange, and the loop over the processes."""

from __future__ import annotations

import shlex
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from exchange.output import joined

_LONGEST_QUOTE: Final = 600


class RollStopped(Exception):
    """The roll cannot continue. The text says why, and what to do."""


class Platform(Protocol):
    """Every method raises RollStopped."""

    def plan(self, names: Sequence[str], *, has_all: bool) -> list[str]:
        """Return the processes to restart, in order: those named, or else the nodes, or all."""

    def prepare(self, name: str) -> int | None:
        """Wait until the process may stop. Return the new leader, if it has handed over."""

    def restart(self, name: str) -> None:
        """Stop the process and start it again."""

    def wait_for(self, name: str) -> None:
        """Wait until the new process is ready."""


class Turn(NamedTuple):
    """The restart of one process."""

    process: str
    new_leader: int | None
    seconds: float


def roll(platform: Platform, names: Sequence[str]) -> Iterator[Turn]:
    """Restart the processes in this order. The first failure ends the roll."""
    for place, name in enumerate(names):
        try:
            new_leader = platform.prepare(name)
        except RollStopped as error:
            raise RollStopped(f"{error}.{_left(names[place:])}") from error
        begun_s = time.monotonic()
        try:
            platform.restart(name)
            platform.wait_for(name)
        except RollStopped as error:
            advice = f"Repair {name}, and run the roll again"
            raise RollStopped(f"{error}. {advice}.{_left(names[place + 1 :])}") from error
        yield Turn(name, new_leader, round(time.monotonic() - begun_s, 1))


def _left(names: Sequence[str]) -> str:
    return f" Not restarted: {joined(names)}" if names else ""


def wait_until(obstacle: Callable[[], str], what: str, timeout_s: float, poll_s: float) -> None:
    """Wait until `obstacle` returns "". `what` is the sentence for the case that it never does."""
    deadline_s = time.monotonic() + timeout_s
    while problem := obstacle():
        if time.monotonic() > deadline_s:
            raise RollStopped(f"{what} within {timeout_s:g} s: {problem}")
        time.sleep(poll_s)


def output_of(words: Sequence[str], timeout_s: float, stdin: str = "") -> str:
    """Run a program without a shell, and return what it has printed."""
    shown = f"`{shlex.join(words)}`"
    try:
        done = subprocess.run(
            words,
            input=stdin,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout_s,
            check=False,
        )
    except OSError as error:
        raise RollStopped(f"{shown} cannot be run: {error.strerror}") from error
    except subprocess.TimeoutExpired as error:
        raise RollStopped(f"{shown} has not ended within {timeout_s:g} s") from error
    if done.returncode:
        said = " ".join((done.stderr or done.stdout).split())[-_LONGEST_QUOTE:].rstrip(".")
        raise RollStopped(f"{shown} ended with code {done.returncode}{said and ': '}{said}")
    return done.stdout


def chosen(known: Sequence[str], names: Sequence[str]) -> list[str]:
    """Return those of `known` that are named, in the order of `known`."""
    if unknown := [name for name in names if name not in known]:
        raise RollStopped(f"there is no process {unknown[0]!r}; there are {joined(known)}")
    return [name for name in known if name in names]
