"""Queries of verbs to the nodes, and commands, which enter the log with the operator's name and
reason. All raise Unreachable and NoQuorum.

Of several partitions, the `config` of home stands for all, unless the verb has --partition: answers
are merged, and commands go where they belong (gateway/all_partitions). The `config` of another
partition stands for that one. `on_nodes` always reaches only the nodes of its `config`."""

from __future__ import annotations

import getpass
import os
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, cast

import click

from replicated_exchange.cluster.gaps import MAY_BE_PAID
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.options import EXIT_OK, ExitWith, Failed, named_partition
from replicated_exchange.exchange.commands.partition_scope import current_scope
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.partitions import check_against_node
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.terminal.output import first_lines, listed, report, say, warn
from replicated_exchange.gateway.all_partitions import answers
from replicated_exchange.gateway.all_partitions.nodes import AWAY, Partitions, local_number
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.events import ChangeProposed, CommandRefused, Event, EventKind
from replicated_exchange.oms.operators.outcomes import TaskWatch, answer_to, result_of
from replicated_exchange.oms.queries.query import Answer, Query, Values

if TYPE_CHECKING:
    from replicated_exchange.oms.state.replicated_configuration import ReplicatedConfiguration

_MANY_ROWS = 50_000


def _checked(nodes: Nodes) -> Nodes:
    """An old copy of exchange.toml must not pass some partitions off as the whole exchange."""
    nodes.addresses.check_status = partial(check_against_node, nodes.config)
    return nodes


def on_nodes[T](
    config: Config, call: Callable[..., Coroutine[Any, Any, T]], *values: Any, **options: Any
) -> T:
    """Run a function that takes the nodes' addresses and `tls`, as those of cluster.tools.admin
    do."""
    return system.run(_checked(Nodes(config)).call(call, *values, **options))


def partitions_of(config: Config, only: int | None = None) -> Partitions:
    """A new way to the nodes of all partitions."""
    nodes = Nodes(config)
    addresses = {number: _checked(each).addresses for number, each in nodes.partitions().items()}
    return Partitions(addresses, nodes.tls, config.partition_of, only)


def _only(config: Config) -> int | None:
    return config.partition if config.partition or named_partition() is not None else None


def concerned(config: Config) -> list[Config]:
    """The partitions for which `config` stands."""
    return config.all_partitions() if _only(config) is None else [config]


def on_partitions[T](
    config: Config,
    call: Callable[..., Coroutine[Any, Any, T]],
    *values: Any,
    only: int | None = None,
    **options: Any,
) -> T:
    """Run a function that takes `Partitions`. The verb ends with a sentence about the partitions
    that its answer lacks."""
    scope, only = current_scope(), _only(config) if only is None else only
    partitions = scope.known[only] = scope.known.get(only) or partitions_of(config, only)
    try:
        result = system.run(call(partitions, *values, **options))
    except AWAY:
        del scope.known[only]  # the caller may try again
        raise
    scope.lacking |= {number: str(partitions.away[number]) for number in partitions.lacking}
    return result


def partition_with(config: Config, symbol: str) -> Config:
    """The partition that has an instrument, or that would get it."""
    if not config.partitions:
        return config
    return config.of_partition(on_partitions(config, Partitions.of_symbol, symbol))


def by_partition[T](
    config: Config, rows: Sequence[T], symbol_of: Callable[[T], str]
) -> list[list[T]]:
    """Rows about instruments, in a list for each partition that has some."""
    if not config.partitions:
        return [list(rows)]

    async def divide(partitions: Partitions) -> list[list[T]]:
        await partitions.place(map(symbol_of, rows))
        groups: dict[int, list[T]] = {}
        for row in rows:
            groups.setdefault(partitions.known_place(symbol_of(row)), []).append(row)
        return [groups[number] for number in sorted(groups)]

    return on_partitions(config, divide)


def held_configuration(
    config: Config, accounts: Iterable[str] = (), *, of_leader: bool = False
) -> ReplicatedConfiguration | None:
    """As node_queries.configuration, with the instruments of all partitions concerned."""
    from replicated_exchange.exchange.connections.node_queries import (
        configuration,
        whole_configuration,
    )

    if not config.partitions:
        return on_nodes(config, configuration, accounts, of_leader=of_leader)
    return on_partitions(config, whole_configuration, accounts)


def ask(
    config: Config, query: Query[Answer, *Values], *values: *Values, only: int | None = None
) -> Answer:
    """The leader's answer to a query that does not pass through the log."""
    if config.partitions:
        return on_partitions(config, lambda each: answers.ask(each, query, *values), only=only)
    return ask_one(config, query, *values)


def ask_one(config: Config, query: Query[Answer, *Values], *values: *Values) -> Answer:
    """The same of only the partition of `config`."""
    return system.run(_checked(Nodes(config)).ask(query, *values))


def of_those_there[T](
    places: Sequence[Config], read: Callable[[Config], T]
) -> list[tuple[Config, T]]:
    """Read these partitions in turn. The verb ends with a sentence about those that are away. It
    fails if all are."""
    found, errors = [], dict[int, Exception]()
    for each in places:
        try:
            found.append((each, read(each)))
        except AWAY as error:
            errors[each.partition] = error
    if not found:
        raise errors[min(errors)]
    current_scope().lacking |= {number: str(error) for number, error in errors.items()}
    return found


def ask_all(
    config: Config,
    query: Query[Answer, *Values, int],
    *values: *Values,
    key: str = "",
    count: str = "total",
) -> Answer:
    """The same for a paged answer, which has rows under `key` (by default its name) and their
    number in `count`: the first page, with the rows of all. A search through many accounts has
    parts, each with its own pages, and with the place of the following one in `next`."""
    key, rows = key or query.name, list[Any]()
    ask_page: Callable[..., Any] = ask  # a search takes the place as a further value
    facts = page = ask_page(config, query, *values, 0)
    if facts[count] > _MANY_ROWS:
        say(f"reading {facts[count]:,} rows or more, which takes a while")
    total, before, place = 0, 0, tuple[int, ...]()
    while True:
        rows += page[key]
        if not page[key] or len(rows) - before >= page[count]:
            total += page[count]
            if not page.get("next"):
                facts.pop("next", None)
                return cast("Answer", facts | {key: rows, count: total})
            before, place = len(rows), (page["next"],)
        page = ask_page(config, query, *values, len(rows) - before, *place)


def reason() -> str:
    """The --reason of the current verb."""
    return str(click.get_current_context().meta["reason"])


def operator_name(config: Config) -> str:
    """The name in the operator's certificate; without TLS, the unverified local user name."""
    if config.tls.authority is not None:
        return config.tls.operator
    try:
        return getpass.getuser()
    except KeyError, OSError:  # a container's user has a number only
        return str(os.getuid())


def act(
    config: Config,
    *commands: Command,
    on_answer: Callable[[list[Event]], None] = lambda events: None,
    only: int | None = None,
    **options: Any,
) -> list[Event]:
    """Put commands of an operator into the log, and wait for the end of their work; options and
    result as of admin.submit. The caller must look for a refusal and for a change that waits, as
    `act_or_fail` does. Side effects, such as a dropped proposal, are reported on stderr.
    `only` selects one partition, as --partition does."""
    _check_not_paid(config, commands)
    name, why = operator_name(config), reason()
    unanswered = iter(commands)
    last: list[Event] = []

    def take(events: list[Event]) -> None:
        last[:] = events
        for note in first_lines(list(result_of(last).notes)):
            say(note)
        on_answer(list(last))

    if config.partitions:
        on_partitions(
            config, _give, commands, take, only=only, operator=name, reason=why, **options
        )
        return last

    def take_own(events: list[Event]) -> None:
        take(answer_to(next(unanswered), name, why, events))

    submit = admin.submit_operator_command
    options["is_under_way"] = TaskWatch(commands, name, why).is_under_way
    on_nodes(config, submit, *commands, operator=name, reason=why, on_answer=take_own, **options)
    return last


def has_unheld_loss(config: Config) -> bool:
    """Whether a partition has lost events, and cannot refuse payouts itself because a node of an
    earlier release took part. A partition that is away pays nothing."""
    for each in concerned(config):
        with suppress(*AWAY):
            if on_nodes(each, admin.unheld_loss):
                return True
    return False


def _check_not_paid(config: Config, commands: Sequence[Command]) -> None:
    from replicated_exchange.oms.operators.payments import may_pay_out

    if not (any(map(may_pay_out, commands)) and has_unheld_loss(config)):
        return
    is_forced = click.get_current_context().params.get("force")
    if not is_forced:
        other_way = ". To pay before that, ask the bank and add --force" * (is_forced is not None)
        raise Failed(MAY_BE_PAID + other_way)
    warn(MAY_BE_PAID)


async def _give(
    partitions: Partitions,
    commands: Sequence[Command],
    take: Callable[[list[Event]], None],
    **options: Any,
) -> None:
    """Of a series of one kind, only the last waits for the other partitions, which keep the
    order."""
    from replicated_exchange.gateway.all_partitions.commands import give

    scope = current_scope()
    for command, following in zip(commands, [*commands[1:], None], strict=True):
        waits = following is None or not _is_same_series(command, following)
        given = await give(partitions, command, waits=waits, **options)
        scope.has_acted = True
        scope.unreached |= dict.fromkeys(given.missing, given.missing_text())
        take(given.events)


def _is_same_series(command: Command, following: Command) -> bool:
    from replicated_exchange.oms.operators.reach import Reach, reach_of

    return reach_of(command) == reach_of(following) == Reach.COMMON


def act_or_fail(config: Config, command: Command, then: str = "", **options: Any) -> list[Event]:
    """`act` for a command that the exchange may refuse, or keep for a second operator: raises
    ExitWith for both. `then` is as in `end_if_waiting`."""
    events = act(config, command, **options)
    end_if_waiting(proposals_in(events), then)
    return events


def act_in_parts[T](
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
            done += (
                f", and changes {listed([*map(change_name, numbers)])} wait for a second operator"
            )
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
            problem = wire.read(CommandRefused, event).problem
            raise Failed(f"{problem}; {done}" if done else problem)
    return [
        wire.read(ChangeProposed, each).number
        for each in events
        if each[0] == EventKind.CHANGE_PROPOSED
    ]


def _has_partitions() -> bool:
    return bool(current_scope().known)


def change_name(number: int) -> str:
    """A number of `proposals_in` for a sentence."""
    partition, own = local_number(number)
    return f"{own} of partition {partition}" if _has_partitions() else str(number)


def approval_words(numbers: Iterable[int], has_partitions: bool) -> list[str]:
    """The commands that approve these changes, without `exchange`."""
    found: dict[int, list[str]] = {}
    for partition, own in map(local_number, numbers):
        found.setdefault(partition, []).append(str(own))
    return [
        f"compliance approvals approve {' '.join(own)}{f' --partition {number}' * has_partitions}"
        for number, own in found.items()
    ]


def end_if_waiting(numbers: Sequence[int], then: str = "", **facts: Any) -> None:
    """End the verb if these changes wait for a second operator. `then` ends its sentence. With
    --json the numbers and `facts` are printed."""
    if not numbers:
        return
    partitions, own = zip(*map(local_number, numbers), strict=True)
    places = {"partitions": partitions} if _has_partitions() else {}
    report({"waits_for_approval": own, **places, **facts})
    waits = f"change {change_name(numbers[0])} has not taken effect: it waits"
    if len(numbers) > 1:
        waits = f"{len(numbers):,} changes have not taken effect: they wait"
    command = "; ".join(f"exchange {each}" for each in approval_words(numbers, _has_partitions()))
    raise ExitWith(EXIT_OK, f"{waits} for a second operator, who types: {command}{then}")
