"""Submits operator commands, which enter the log with the operator's name and reason."""

from __future__ import annotations

import asyncio
import getpass
import os
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

import click

from cluster import admin
from cluster.codec import REASON_LENGTH
from exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    ExitWith,
    Function,
    changing_config_option,
)
from exchange.config.file import Config
from exchange.config.settings import client_tls, node_addresses
from exchange.output import print_json, tell
from oms.commands import Command
from oms.events import ChangeProposed, CommandRefused, Event, EventKind

_REASON: Final = "exchange.reason"
"""Place of the reason in click's context."""
TIMEOUT_S: Final = 5.0

Row = TypeVar("Row")


def acting_option(function: Function) -> Function:
    """--config FILE and --reason TEXT, for a verb that calls `act`."""

    def note(ctx: click.Context, param: click.Parameter, text: str) -> str:
        if len(text) > REASON_LENGTH:
            problem = f"it has {len(text):,} characters; at most {REASON_LENGTH:,} are allowed"
            raise click.BadParameter(problem, ctx, param)
        ctx.meta[_REASON] = text
        return text

    return click.option(
        "--reason",
        default="",
        callback=note,
        expose_value=False,
        help="Reason, shown by `exchange audit list`.",
    )(changing_config_option(function))


def reason() -> str:
    """The --reason of the current verb."""
    return str(click.get_current_context().meta[_REASON])


def act(
    config: Config,
    command: Command,
    *,
    timeout_s: float = TIMEOUT_S,
    is_done: Callable[[list[Event]], bool] = lambda events: True,
) -> list[Any]:
    """Put the command of an operator into the log, and return its events."""
    return asyncio.run(
        admin.submit_operator_command(
            node_addresses(config),
            command,
            operator=operator_name(config),
            reason=reason(),
            timeout_s=timeout_s,
            tls=client_tls(config),
            is_done=is_done,
        )
    )


def proposed(numbers: Sequence[int], then: str = "", **facts: Any) -> ExitWith:
    """The end of a verb whose changes wait for a second operator. `then` ends its sentence. With
    --json the numbers and `facts` are printed."""
    if click.get_current_context().params.get("as_json"):
        print_json({"waits_for_approval": list(numbers), **facts})
    waits = f"change {numbers[0]} adds risk, and waits"
    if len(numbers) > 1:
        waits = f"{len(numbers):,} changes add risk, and wait"
    command = f"exchange approvals approve {' '.join(map(str, numbers))}"
    return ExitWith(EXIT_OK, f"{waits} for a second operator, who types: {command}{then}")


def proposals_in(events: Sequence[Event], done: str = "") -> list[int]:
    """The numbers of the changes that wait. Raises ExitWith for a refusal, with its sentence and
    with what was `done` before."""
    for event in events:
        if event[0] == EventKind.COMMAND_REFUSED:
            problem = CommandRefused(*event).problem
            raise ExitWith(EXIT_PROBLEM, f"{problem}; {done}" if done else problem)
    return [ChangeProposed(*each).number for each in events if each[0] == EventKind.CHANGE_PROPOSED]


def act_or_fail(config: Config, command: Command) -> list[Any]:
    """`act` for a command that the exchange may refuse, or keep for a second operator: raises
    ExitWith for both."""
    events = act(config, command)
    if numbers := proposals_in(events):
        raise proposed(numbers)
    return events


def act_in_parts(
    config: Config,
    rows: Sequence[Row],
    together: int,
    command_of: Callable[[tuple[Row, ...]], Command],
) -> list[int]:
    """Give one command for each `together` rows, so that no order waits for all of them. Return the
    numbers of those that wait for a second operator. Raises ExitWith for a refusal."""
    starts = range(0, len(rows), together)
    numbers: list[int] = []
    done = iter(starts)

    def take(events: list[Event]) -> None:
        first = next(done)
        numbers.extend(
            proposals_in(events, f"the first {first:,} rows were taken" if first else "")
        )

    if rows:
        asyncio.run(
            admin.submit_operator_commands(
                node_addresses(config),
                [command_of(tuple(rows[first : first + together])) for first in starts],
                take,
                operator=operator_name(config),
                reason=reason(),
                timeout_s=TIMEOUT_S,
                tls=client_tls(config),
            )
        )
    return numbers


def report(as_json: bool, facts: dict[str, Any], sentence: str) -> None:
    """Print the result as JSON or as a sentence."""
    if as_json:
        print_json(facts)
    else:
        tell(sentence)


def operator_name(config: Config) -> str:
    """The name in the operator's certificate; without TLS, the unverified local user name."""
    if config.tls.authority is not None:
        return config.tls.operator
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # a container's user has a number only
        return str(os.getuid())


class Completion:
    """Detects the end of a command whose work spans several log entries. The work is open from an
    event that `begins` it until one that `ends` it."""

    def __init__(self, begins: Callable[[Event], bool], ends: Callable[[Event], bool]) -> None:
        self._begins = begins
        self._ends = ends
        self._goes_on = False

    def is_done(self, events: list[Event]) -> bool:
        """Call it with the events of each entry, in order."""
        for event in events:
            if self._ends(event):
                self._goes_on = False
            elif self._begins(event):
                self._goes_on = True
        return not self._goes_on
