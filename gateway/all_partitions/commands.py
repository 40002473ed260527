"""An operator's command on its way to the partitions that it concerns (oms/operators/reach.py)."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.codec import GRANT
from replicated_exchange.cluster.errors import ClientRefused, NoQuorum
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.tools import admin
from replicated_exchange.gateway.all_partitions.nodes import (
    AWAY,
    Partitions,
    local_number,
    unique_number,
)
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    HOME,
    ApproveChange,
    BustTrade,
    CatchUp,
    Command,
    CommandKind,
    CorrectFill,
    FullEndDay,
    ResolveChild,
    SetStatus,
    SetStatusAsFirm,
)
from replicated_exchange.oms.events import (
    CancelReason,
    ChangeProposed,
    CommandRefused,
    Event,
    EventKind,
    OrderCanceled,
    StatusSet,
)
from replicated_exchange.oms.operators.outcomes import Outcome, TaskWatch, answer_to, result_of
from replicated_exchange.oms.operators.reach import (
    Reach,
    closes_market,
    divided,
    is_followed,
    may_be_halt,
    reach_of,
    symbols_in,
)
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.partitions import catching_up_text

_FIRST_PAUSE_S: Final = 0.01
_LONGEST_PAUSE_S: Final = 0.5
_BY_NUMBER: Final = (CommandKind.BUST_TRADE, CommandKind.RESOLVE_CHILD, CommandKind.CORRECT_FILL)
_OF_THE_MARKET: Final = (
    EventKind.TRADING_ACTION,
    EventKind.OPENING_HELD,
    EventKind.ORDERS_CANCELED,
)
_EFFECTS: Final[dict[int, tuple[EventKind, ...]]] = {
    CommandKind.SET_TRADING_STATE: _OF_THE_MARKET,
    CommandKind.RESUME_TRADING: _OF_THE_MARKET,
    CommandKind.END_DAY: (EventKind.TRADING_ACTION, EventKind.ORDER_CANCELED),
    CommandKind.SET_STATUS: (EventKind.STATUS_SET,),
    CommandKind.SET_STATUS_AS_FIRM: (EventKind.STATUS_SET,),
    CommandKind.REMOVE_SESSIONS: (EventKind.SESSION_REMOVED,),
    CommandKind.SET_SESSION_ACCOUNTS: (EventKind.ORDER_CANCELED,),
    CommandKind.SET_FEES: (EventKind.ORDER_CANCELED,),
    CommandKind.MOVE_ACCOUNT: (EventKind.ACCOUNT_MOVED,),
}
"""By the kind of a command: the events of the partitions that follow it, which its sender needs."""


_Submit: TypeAlias = Callable[[int, Command], Awaitable[list[Event]]]


@dataclass
class Given:
    """What became of a command."""

    answers: dict[int, list[Event]] = field(default_factory=dict)
    """By partition: the command's own events."""
    effects: dict[int, list[Event]] = field(default_factory=dict)
    """By partition that has followed it: the changes of states, and the canceled orders."""
    missing: dict[int, str] = field(default_factory=dict)
    """The partitions that may not have it, each with the reason."""
    must_repeat: bool = False
    """Whether they get it only if it is given again. Otherwise their relays bring it."""
    stopped: set[int] = field(default_factory=set)
    """Those of them that are known to match nothing until they have it."""

    @property
    def events(self) -> list[Event]:
        """All events, as from one log. A ChangeProposed has its `unique_number`."""
        return [
            _with_unique_number(number, event)
            for number, events in (*self.answers.items(), *self.effects.items())
            for event in events
        ]

    def missing_text(self) -> str:
        """A sentence about `missing`, or ""."""
        if not self.missing:
            return ""
        later = "Give it again" if self.must_repeat else "It takes effect there by itself"
        reasons = "; ".join(self.missing[number] for number in sorted(self.missing))
        meanwhile = "a partition that runs may trade as before"
        if self.stopped >= self.missing.keys():
            meanwhile = "nothing trades there"
        return f"the command has not reached {reasons}. {later} afterwards. Until then, {meanwhile}"


def _with_unique_number(partition: int, event: Event) -> Event:
    if event[0] != EventKind.CHANGE_PROPOSED:
        return event
    proposed = wire.read(ChangeProposed, event)
    return proposed._replace(number=unique_number(partition, proposed.number))


class _Refused(Exception):
    """No partition is asked to carry the command out."""


async def give(
    partitions: Partitions,
    command: Command,
    *,
    operator: str,
    reason: str = "",
    waits: bool = True,
    **options: Any,
) -> Given:
    """Give a command to the partitions that it concerns, and wait for the end of its work. If it
    `waits`, wait also until the others have followed it. `options` are those of admin.submit, and
    each partition gets a copy of them. An ApproveChange has a `unique_number`.

    A refusal is among the events. Raises Unreachable and NoQuorum if no partition has taken it."""
    try:
        parts, has_followers, closes = await _route(partitions, command)
    except _Refused as refusal:
        return Given({HOME: [_refusal(str(refusal))]})
    reach = Reach.COMMON if command[0] == GRANT else reach_of(command)
    kinds = _EFFECTS.get(command[0], ()) if reach in (Reach.COMMON, Reach.HALT) else ()
    others = [number for number in partitions.nodes if number != HOME]
    starts: dict[int, int] = {}

    async def note_start(number: int) -> None:
        is_wanted = kinds and number != HOME and number not in starts
        if is_wanted and (event_seq := await partitions.at(number, _last_event)):
            starts[number] = event_seq

    async def submit(number: int, other: Command = ()) -> list[Event]:
        own = other or parts[number]
        await note_start(number)
        events = await partitions.at(
            number,
            admin.submit_operator_command,
            own,
            operator=operator,
            reason=reason,
            is_under_way=TaskWatch([own], operator, reason).is_under_way,
            **copy.deepcopy(options),
        )
        return answer_to(own, operator, reason, events)

    if reach == Reach.EACH or (reach == Reach.HALT and len(parts) > 1):
        given = Given(await partitions.of_those_there(submit, parts))
        if not given.answers:
            raise partitions.away[min(parts)]
    elif command[0] == CommandKind.END_DAY:
        await partitions.of_those_there(note_start, others)
        given = await _end_day(partitions, command, submit)
    else:
        unread = await _with_unread_stops(partitions, others) if reach == Reach.HALT else {}
        await partitions.of_those_there(note_start, others)
        given = await _in_turn(partitions, parts, submit)
        if result_of(given.events).has_effect:
            given.missing, given.must_repeat = unread, bool(unread)
    if reach == Reach.HALT:
        _drop_refused_lowerings(given)
    _name_refusers(given)
    if reach == Reach.EACH:
        given.must_repeat = True
        given.missing = {n: str(partitions.away[n]) for n in parts if n not in given.answers}
    sources = [n for n, events in given.answers.items() if result_of(events).has_effect]
    if has_followers and sources and (waits or kinds):
        changes_market = EventKind.TRADING_ACTION in kinds
        work_s = options.get("timeout_s", admin.TIMEOUT_S) if changes_market else 0.0
        late = await await_followers(partitions, sources, work_s)
        has_it = given.answers.keys() if reach == Reach.HALT or closes else ()  # without its relay
        given.missing |= {number: why for number, why in late.items() if number not in has_it}
        if closes:
            # Under four-eyes approval, a partition cannot take one operator's word for an approval
            # elsewhere. A partition without a relay then gets CatchUp, which only stops it.
            stop = CatchUp(int(CommandKind.CATCH_UP))
            given.stopped = {*await _directly(partitions, late.keys() - has_it, stop, submit)}
        for number in sorted(starts.keys() - given.missing.keys()):
            with suppress(*AWAY, ClientRefused):  # the command has succeeded all the same
                effects = await _events_since(partitions, number, starts[number], kinds)
                given.effects[number] = _effects_of(command, effects)
                given.answers.pop(number, None)  # its relay may have been faster
    return given


async def _last_event(nodes: admin.Addresses, tls: admin.Tls) -> int:
    """0 without a leader. The command itself waits for one until the partition will take the gap
    for an outage (cluster/replication/outages.py), so it either arrives or is read before any
    match."""
    try:
        return int(
            (await catalog.STATUS.ask(partial(admin.ask_leader, nodes, tls=tls)))["event_seq"]
        )
    except NoQuorum:
        return 0


async def _end_day(partitions: Partitions, command: Command, submit: _Submit) -> Given:
    """The first partition that answers approves it and gives it its time. The others get it with
    that time, by which they know the copy that their relays bring."""
    answers = await partitions.of_those_there(lambda number: submit(number, command), [HOME])
    for number in partitions.nodes:
        if not answers:
            answers = await _directly(partitions, [number], command, submit)
    if not answers:
        raise partitions.away[HOME]
    [(first, events)] = answers.items()
    if result_of(events).has_effect:
        with suppress(*AWAY):
            if ended_ns := (await partitions.ask(first, catalog.PARTITION)).get("day_ended_ns"):
                others = partitions.nodes.keys() - {first}
                with_time = FullEndDay(int(CommandKind.END_DAY), ended_ns)
                found = await _directly(partitions, others, with_time, submit)
                answers |= {n: each for n, each in found.items() if result_of(each).has_effect}
    return Given(answers)


async def _directly(
    partitions: Partitions, numbers: Iterable[int], command: Command, submit: _Submit
) -> dict[int, list[Event]]:
    """The answers of those partitions that are there, and whose rules let a close pass their
    relays."""

    async def answer(number: int) -> list[Event]:
        await partitions.at(number, admin.find_leader, wait_s=admin.TIMEOUT_S)
        facts = await partitions.ask(number, catalog.PARTITION)
        return await submit(number, command) if "day_ended_ns" in facts else []

    answers = await partitions.of_those_there(answer, sorted(numbers))
    return {number: events for number, events in answers.items() if events}


def _refusal(problem: str) -> Event:
    return CommandRefused(int(EventKind.COMMAND_REFUSED), "", problem)


class _Route(NamedTuple):
    parts: dict[int, Command]  # by partition
    has_followers: bool  # the other partitions follow their effect
    closes: bool = False  # that effect is the close of the market


async def _route(partitions: Partitions, command: Command) -> _Route:
    if command[0] == GRANT:
        return _Route({HOME: command}, True)
    reach, only, kind = reach_of(command), partitions.only, command[0]
    if kind == CommandKind.APPROVE_CHANGE:
        approval = wire.read(ApproveChange, command)
        partition, number = local_number(approval.number)
        if partition not in partitions.nodes:
            raise _Refused(f"there is no partition {partition}")
        found = await partitions.ask(partition, catalog.PROPOSAL, number)
        is_shared = bool(found and found["is_followed"])
        closes = bool(approval.is_approved and found and found.get("closes_market"))
        return _Route({partition: approval._replace(number=number)}, is_shared, closes)
    if kind in _BY_NUMBER:
        return _Route({partitions.of_number(_named_number(command)): command}, False)
    if reach == Reach.HALT and only is not None:
        raise _Refused("this holds in all partitions: leave out --partition, or name instruments")
    if reach == Reach.HALT and may_be_halt(command):
        return _Route(dict.fromkeys(partitions.nodes, command), True)
    await partitions.place(symbols := symbols_in(command))
    parts = divided(command, partitions.known_place, len(partitions.nodes))
    if reach == Reach.EACH:
        parts = {number: parts[number] for number in partitions.numbers if number in parts} or parts
    if only is not None and (others := parts.keys() - {only}):
        raise _Refused(f"this concerns partition {min(others)}: leave out --partition")
    is_listing = kind == CommandKind.ADD_REFERENCE_DATA and {*symbols} - partitions.placed.keys()
    if is_listing and partitions.away:
        error = partitions.away[min(partitions.away)]
        raise type(error)(f"a new instrument needs all partitions, as one may have it; {error}")
    if is_listing and parts.keys() - {HOME}:  # only home knows the indices
        _, indices = await partitions.ask(HOME, catalog.INDICES)
        if taken := {row[0] for row in indices} & {*symbols}:
            raise _Refused(f"{min(taken)} is an index: give the instrument another symbol")
    return _Route(parts or {only or HOME: command}, is_followed(command), closes_market(command))


def _named_number(command: Command) -> int:
    """The number in a command of _BY_NUMBER. Each partition has its own range of them."""
    record = wire.read_command(command)
    if isinstance(record, BustTrade):
        return record.match_number
    if isinstance(record, ResolveChild):
        return record.child_id
    assert isinstance(record, CorrectFill), f"{record} names no number"
    return record.fill_number


async def _with_unread_stops(partitions: Partitions, others: list[int]) -> dict[int, str]:
    """Home ends only the stops that it knows, so it first reads the other partitions. Return those
    that it cannot read, each with the reason."""
    if not await await_followers(partitions, others, targets=[HOME]):
        return {}
    reason = "partition {}: home has not read its stops, see `exchange status`"
    return {number: reason.format(number) for number in others if number not in partitions.away}


async def _in_turn(
    partitions: Partitions, parts: Iterable[int], submit: Callable[[int], Awaitable[list[Event]]]
) -> Given:
    """End at the first refusal. A partition that is away keeps the others from starting."""
    given, numbers = Given(), list(parts)
    for number in numbers[1:]:
        await partitions.at(number, admin.find_leader)
    for number in numbers:
        try:
            given.answers[number] = await submit(number)
        except AWAY as error:
            if not given.answers:
                raise
            done = f"{_named(given.answers)} taken the rows of its instruments, but not"
            raise type(error)(f"{done} {error}") from error
        if result_of(given.answers[number]).outcome == Outcome.REFUSED:
            break
    return given


def _named(numbers: Iterable[int]) -> str:
    *others, last = map(str, numbers)
    return f"partitions {', '.join(others)} and {last} have" if others else f"partition {last} has"


def _name_refusers(given: Given) -> None:
    """A refusal must not read as if nothing had changed."""
    taken = [n for n, each in given.answers.items() if result_of(each).outcome != Outcome.REFUSED]
    for number, events in given.answers.items() if taken else ():
        after = f"(in partition {number}; {_named(taken)} taken the command)"
        for place, event in enumerate(events):
            if event[0] == EventKind.COMMAND_REFUSED:
                events[place] = _refusal(f"{wire.read(CommandRefused, event).problem} {after}")


def _drop_refused_lowerings(given: Given) -> None:
    """A further partition refuses to lower a status, and then follows home."""
    refused = [n for n, each in given.answers.items() if result_of(each).outcome == Outcome.REFUSED]
    if HOME in given.answers or len(refused) < len(given.answers):
        given.answers = {n: e for n, e in given.answers.items() if n == HOME or n not in refused}


async def await_followers(
    partitions: Partitions,
    sources: Iterable[int],
    work_s: float = 0.0,
    targets: Iterable[int] = (),
) -> dict[int, str]:
    """Wait until the `targets`, by default all partitions, have applied what the `sources` have
    posted so far, and for up to `work_s` until their changes of the market have ended. Return those
    that are away, make no progress or are still busy, each with the reason."""
    posted = await partitions.of_those_there(
        lambda n: partitions.ask(n, catalog.PARTITION), sources
    )

    async def follow(nodes: admin.Addresses, number: int, tls: admin.Tls) -> str:
        wanted = {
            source: (facts["since_ns"], peer["posted"])
            for source, facts in posted.items()
            for peer in facts["peers"]
            if peer["number"] == number
        }
        read, deadline_s = dict[int, Any](), system.monotonic() + admin.TIMEOUT_S
        pause_s = _FIRST_PAUSE_S
        while True:
            try:
                facts = await catalog.PARTITION.ask(partial(admin.ask_leader, nodes, tls=tls))
            except NoQuorum:
                if system.monotonic() > deadline_s:
                    raise
                continue
            before, read = read, {each["number"]: tuple(each["read"]) for each in facts["peers"]}
            late = [source for source in wanted if read.get(source, ()) < wanted[source]]
            if not late and not (work_s and (facts["is_changing"] or "unread" in facts)):
                return ""
            if any(
                before.get(source, ()) < min(read.get(source, ()), wanted[source])
                for source in wanted
            ):
                deadline_s = system.monotonic() + (admin.TIMEOUT_S if late else work_s)
            if facts.get("unread"):  # that is no work, and may last
                deadline_s = min(deadline_s, system.monotonic() + admin.TIMEOUT_S)
            if system.monotonic() > deadline_s:
                if "unread" in facts:
                    return f"partition {number}: it {catching_up_text(facts['unread'])}"
                problem = "its relay does not deliver" if late else "it is still busy"
                return f"partition {number}: {problem}, see `exchange status`"
            await asyncio.tasks.sleep(pause_s)
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    targets = [number for number in targets or partitions.nodes if posted.keys() != {number}]
    found = await partitions.of_those_there(lambda n: partitions.at(n, follow, n), targets)
    reasons = {n: found[n] if n in found else str(partitions.away[n]) for n in targets}
    if not posted:
        reasons = {n: why or f"partition {n}: its source is away" for n, why in reasons.items()}
    return {number: why for number, why in reasons.items() if why}


async def _events_since(
    partitions: Partitions, number: int, event_seq: int, kinds: Iterable[int]
) -> list[Event]:
    reader = EventReader(
        admin.tool_name(),
        partitions.nodes[number],
        kinds=[*map(int, kinds)],
        tls=partitions.tls,
        patience_s=admin.TIMEOUT_S,
    )
    batches = reader.batches(Position(number=event_seq), (await reader.extent()).end)
    return [event async for batch in batches for _, event in batch.events]


def _effects_of(command: Command, events: list[Event]) -> list[Event]:
    """A stop may arrive twice, and other parties get statuses and cancel orders meanwhile."""
    if command[0] == CommandKind.SET_FEES:
        raised = CancelReason.FEES_RAISED
        return [each for each in events if wire.read(OrderCanceled, each).reason == raised]
    if _EFFECTS[command[0]] != (EventKind.STATUS_SET,):
        return events
    asked = wire.read_command(command)
    assert isinstance(asked, SetStatus | SetStatusAsFirm), f"{asked} sets no status"
    for event in events:
        status = wire.read(StatusSet, event)
        party = status.scope, status.name, status.symbol
        # Each session of the party gets a copy; the event without an owner is the record.
        if not status.owner and party == (asked.scope, asked.name, asked.symbol):
            return [event]
    return []
