"""What a roll needs from the service manager of an exchange, and the loop over the processes."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.readiness import ProcessState, Readiness
from replicated_exchange.exchange.terminal.output import counted, joined

_LONGEST_QUOTE: Final = 600


class RollStopped(Exception):
    """The roll cannot continue. The text says why, and what to do."""


class NotRestarted(RollStopped):
    """The service manager has not started a new process, so there is none to repair."""


class ScaledDown(Exception):
    """An autoscaler has removed the process, so the roll continues without it."""


class RollInterrupted(Exception):
    """The operator has ended the roll. The text says how to continue."""


class CommandFailed(RollStopped):
    """A program has ended with an error. `said` is the message of `exchange`, without the lines
    that Compose adds, or else the end of the output."""

    def __init__(self, shown: str, code: int, output: str) -> None:
        said = " ".join(output.split())[-_LONGEST_QUOTE:].rstrip(".")
        super().__init__(f"{shown} ended with code {code}{said and ': '}{said}")
        own = re.findall(r"^exchange: (.+)", output, re.MULTILINE)
        self.said: str = own[-1].rstrip(".") if own else said


class Platform(Protocol):
    """Every method raises RollStopped. `prepare` and `wait_for` may raise ScaledDown."""

    def plan(self, names: Sequence[str], *, has_all: bool) -> list[str]:
        """Return the processes to restart, in order: those named, or else the nodes, or all."""

    def check_program(self, name: str) -> None:
        """Fail if the program that this process would get is known not to fit the exchange."""

    def prepare(self, name: str) -> int | None:
        """Wait until the process may stop. Return the new leader, if it has handed over."""

    def restart(self, name: str) -> None:
        """Stop the process and start it again."""

    def wait_for(self, name: str) -> None:
        """Wait until the new process is ready."""

    def remedy(self, name: str) -> str:
        """The sentence for a process that has not returned."""


class Restart(NamedTuple):
    """The restart of one process."""

    process: str
    new_leader: int | None
    seconds: float


def roll(platform: Platform, names: Sequence[str]) -> Iterator[Restart]:
    """Restart the processes in this order. The first failure ends the roll. Raises RollStopped, and
    RollInterrupted after Ctrl-C."""
    try:
        if names:
            platform.check_program(names[0])
    except RollStopped as error:
        raise RollStopped(f"{error}. Nothing was restarted") from error
    for place, name in enumerate(names):
        rest = f"To continue, repeat the roll with these names: {' '.join(names[place:])}"
        advice = f"The roll has not stopped {name}"
        try:
            new_leader = platform.prepare(name)
            begun_s, advice = system.monotonic(), f"Check whether {name} still runs"
            platform.restart(name)
            advice = platform.remedy(name)
            platform.wait_for(name)
        except ScaledDown:
            continue
        except NotRestarted as error:
            raise RollStopped(f"{error}. {rest}") from error
        except RollStopped as error:
            raise RollStopped(f"{error}. {advice}. {rest}") from error
        except KeyboardInterrupt:
            text = f"interrupted at {name}, which may be stopped or starting. {rest}"
            raise RollInterrupted(text) from None
        yield Restart(name, new_leader, round(system.monotonic() - begun_s, 1))


def waits_in_order(answer: Readiness) -> bool:
    """Whether a process with this answer of /readyz waits as a spare, and lets a roll continue. The
    other process may need its own restart to learn that it has a spare."""
    return answer.state in (ProcessState.SPARE_READY, ProcessState.SPARE_OF_SINGLE)


def obstacle_to_takeover(name: str, answer: Readiness, doubted: int) -> str:
    """Why the serving process of a pair must not stop yet, by the facts of the other one."""
    if not waits_in_order(answer):
        return f"{name} is not ready to take over ({answer.reason or 'it serves too'})"
    return f"{name} cannot prove the numbers of {counted(doubted, 'session')}" if doubted else ""


def wait_until(obstacle: Callable[[], str], what: str, timeout_s: float, poll_s: float) -> None:
    """Wait until `obstacle` returns "". `what` is the sentence for the case that it never does."""
    deadline_s = system.monotonic() + timeout_s
    while problem := obstacle():
        if system.monotonic() > deadline_s:
            raise RollStopped(f"{what} within {timeout_s:g} s: {problem}")
        system.sleep(poll_s)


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
        raise CommandFailed(shown, done.returncode, done.stderr or done.stdout)
    return done.stdout


def ask_program(what: str, start: Sequence[str], timeout_s: float, *options: str) -> None:
    """Let another installation, which the words `start` run, check that it fits the exchange."""
    try:
        output_of([*start, "roll", "--check-program", *options], timeout_s)
    except CommandFailed as error:
        raise RollStopped(f"{what} has failed its check: {error.said or error}") from error


def chosen(known: Sequence[str], names: Sequence[str]) -> list[str]:
    """Return those of `known` that are named, in the order of `known`."""
    if unknown := [name for name in names if name not in known]:
        raise RollStopped(f"there is no process {unknown[0]!r}; there are {joined(known)}")
    return [name for name in known if name in names]
