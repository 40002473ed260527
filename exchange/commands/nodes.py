"""Queries of verbs to the nodes, and commands, which enter the log with the operator's name and
reason. All raise Unreachable and NoQuorum."""

from __future__ import annotations

import getpass
import os
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeVar

import click

from cluster import admin, system
from exchange.commands.options import EXIT_OK, ExitWith, Failed
from exchange.config.file import Config
from exchange.config.settings import client_tls, node_addresses
from exchange.output import first_lines, listed, report, say
from oms.commands import Command
from oms.events import ChangeProposed, CommandRefused, Event, EventKind
from oms.operators.outcomes import TaskWatch, answer_to, result_of

T = TypeVar("T")
_MANY_ROWS = 50_000


def on_nodes(
    config: Config, call: Callable[..., Coroutine[Any, Any, T]], *values: Any, **options: Any
) -> T:
    """Run a function that takes the nodes' addresses and `tls`, as those of cluster.admin do."""
    return system.run(call(node_addresses(config), *values, tls=client_tls(config), **options))


def ask(config: Config, question: str, *values: Any) -> Any:
    """The leader's answer to a query that does not pass through the log."""
    return on_nodes(config, admin.ask_leader, question, *values)


def ask_all(
    config: Config, question: str, *values: Any, key: str = "", count: str = "total"
) -> Any:
    """The same for a paged answer, which has rows under `key` (by default the question) and their
    number in `count`: the first page, with the rows of all. A search through many accounts has
    parts, each with its own pages, and with the place of the following one in `next`."""
    key, rows = key or question, list[Any]()
    facts = page = ask(config, question, *values, 0)
    if facts[count] > _MANY_ROWS:
        say(f"reading {facts[count]:,} rows or more, which takes a while")
    total, before, place = 0, 0, tuple[int, ...]()
    while True:
        rows += page[key]
        if not page[key] or len(rows) - before >= page[count]:
            total += page[count]
            if not page.get("next"):
                facts.pop("next", None)
                return facts | {key: rows, count: total}
            before, place = len(rows), (page["next"],)
        page = ask(config, question, *values, len(rows) - before, *place)


def reason() -> str:
    """The --reason of the current verb."""
    return str(click.get_current_context().meta["reason"])


def operator_name(config: Config) -> str:
    """The name in the operator's certificate; without TLS, the unverified local user name."""
    if config.tls.authority is not None:
        return config.tls.operator
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # a container's user has a number only
        return str(os.getuid())


def act(
    config: Config,
    *commands: Command,
    on_answer: Callable[[list[Event]], None] = lambda events: None,
    **options: Any,
) -> list[Any]:
    """Put commands of an operator into the log, and wait for the end of their work; options and
    result as of admin.submit. The caller must look for a refusal and for a change that waits, as
    `act_or_fail` does. Side effects, such as a dropped proposal, are reported on stderr."""
    name, why = operator_name(config), reason()
    unanswered = iter(commands)
    last: list[Event] = []

    def take(events: list[Event]) -> None:
        last[:] = answer_to(next(unanswered), name, why, events)
        for note in first_lines(list(result_of(last).notes)):
            say(note)
        on_answer(list(last))

    submit = admin.submit_operator_command
    options["is_under_way"] = TaskWatch(commands, name, why).is_under_way
    on_nodes(config, submit, *commands, operator=name, reason=why, on_answer=take, **options)
    return last


def act_or_fail(config: Config, command: Command, then: str = "", **options: Any) -> list[Any]:
    """`act` for a command that the exchange may refuse, or keep for a second operator: raises
    ExitWith for both. `then` is as in `end_if_waiting`."""
    events = act(config, command, **options)
    end_if_waiting(proposals_in(events), then)
    return events


def act_in_parts(
    config: Config,
    rows: Sequence[T],
    together: int,
    command_of: Callable[[tuple[T, ...]], Command],
    is_repeated: Callable[[list[Event]], bool] = lambda events: False,
) -> list[int]:
    """Give one command for each `together` rows, so that no order waits for all of them. Return the
    numbers of those that wait for a second operator. Raises ExitWith for a refusal, unless it only
    says that a part `is_repeated`."""
    starts = range(0, len(rows), together)
    numbers: list[int] = []
    answered = iter(starts)

    def take(events: list[Event]) -> None:
        first = next(answered)
        if is_repeated(events):
            return
        done = f"the first {first:,} rows were taken" if first else ""
        if numbers:
            done += f", and changes {listed([*map(str, numbers)])} wait for a second operator"
        numbers.extend(proposals_in(events, done))

    if rows:
        commands = [command_of(tuple(rows[first : first + together])) for first in starts]
        act(config, *commands, on_answer=take)
    return numbers


def proposals_in(events: Sequence[Event], done: str = "") -> list[int]:
    """The numbers of the changes that wait. Raises ExitWith for a refusal, with its sentence and
    with what was `done` before."""
    for event in events:
        if event[0] == EventKind.COMMAND_REFUSED:
            problem = CommandRefused(*event).problem
            raise Failed(f"{problem}; {done}" if done else problem)
    return [ChangeProposed(*each).number for each in events if each[0] == EventKind.CHANGE_PROPOSED]


def end_if_waiting(numbers: Sequence[int], then: str = "", **facts: Any) -> None:
    """End the verb if these changes wait for a second operator. `then` ends its sentence. With
    --json the numbers and `facts` are printed."""
    if not numbers:
        return
    report({"waits_for_approval": list(numbers), **facts})
    waits = f"change {numbers[0]} has not taken effect: it waits"
    if len(numbers) > 1:
        waits = f"{len(numbers):,} changes have not taken effect: they wait"
    command = f"exchange compliance approvals approve {' '.join(map(str, numbers))}"
    raise ExitWith(EXIT_OK, f"{waits} for a second operator, who types: {command}{then}")
