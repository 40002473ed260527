"""Applies log entries on every node: drops duplicates, applies the rest, numbers the events.

The replicated state consists of the service's state, the cluster's identity and one record per
client: its current incarnation and the number of its last command. So a command resent after a
failover takes effect once, and a command of a superseded process has no effect.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass
from heapq import merge
from itertools import chain
from operator import itemgetter
from typing import Any, Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.codec import (
    GRANT,
    IDENTIFY,
    MARK_STATE,
    MEMBERS,
    OPERATE,
    RENUMBER,
    START_SHARD,
    STOP,
    TOOL_PREFIX,
    ClientFrame,
    check_rules,
    count_service_commands,
    decode_batch,
    opening_number,
    unpack_commands,
)
from replicated_exchange.cluster.gaps import PER_MS, SHARD_NUMBERS, Gap, Gaps, clock_ms
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.members.access import Grant, Role
from replicated_exchange.cluster.members.identity import Identity
from replicated_exchange.cluster.members.membership import Membership, membership_of, summary_of
from replicated_exchange.cluster.replication.new_history import loss_in
from replicated_exchange.cluster.replication.node_plans import added_member, planned
from replicated_exchange.cluster.service import (
    Command,
    Event,
    Loss,
    NewerSnapshot,
    Operation,
    Part,
    Service,
)
from replicated_exchange.native.events import PackedEvents

CLIENTS_MAX: Final = 1024
"""Client records kept. Tools are evicted first, then the client that has been idle longest."""
ACTIONS_MAX: Final = 1_000
"""Operator actions kept in memory on every node; the event files have all of them."""
SNAPSHOT_VERSION: Final = 3
"""Version 1 has no identity, grants or operator actions. In version 2 no action has a
certificate or a record, and the marks have hashes. Version 3 has no marks: a node computes their
hashes beside the log, so they are not replicated (cluster/replication/hash_points.py)."""

_COUNTERS: Final = (
    "next_event_seq",
    "last_time_ns",
    "applied_commands",
    "duplicate_commands",
    "fenced_frames",
)


_FIELDS_WITHOUT_GAPS: Final = 6
SUMMARY_NUMBERS_MAX: Final = 16


@dataclass(slots=True)
class ClientRecord:
    """The replicated record of a client."""

    incarnation: int
    last_number: int


@dataclass(slots=True)
class StateMark:
    """The state hash at one log position. It is equal on all nodes unless replicas diverged."""

    event_seq: int
    log_index: int
    state_hash: str


def _summary_of(field: Any) -> Any:
    """Summarize a field of an operator's command for the record. A few numbers or a one-row table
    stay as they are; any other list is replaced by its length."""
    if type(field) is not tuple:
        return field
    is_short = len(field) <= SUMMARY_NUMBERS_MAX and all(
        each is None or type(each) is int for each in field
    )
    is_one_row = (
        len(field) == 1 and type(field[0]) is tuple and len(field[0]) <= SUMMARY_NUMBERS_MAX
    )
    return field if is_short or is_one_row else len(field)


def _as_tuple(value: Any) -> Any:
    return tuple(map(_as_tuple, value)) if type(value) in (list, tuple) else value


class Action(NamedTuple):
    """An operator's action; in `command` each long array is replaced by its length."""

    time_ns: int
    operator: str
    reason: str
    command: Command
    certificate: str = ""
    record: tuple[Any, ...] = ()
    """What the service has to say about it (cluster.service.Operated)."""


class Replica:
    """The deterministic part of a node. Same payloads, same events, on every node."""

    __slots__ = native.slots_of("Replica")

    def __init__(self, service: Service) -> None:
        self.service = service
        self._rules_version = 0
        self.rules = 0
        """The newest rules version that an entry has had or has announced; 0 before the first."""
        service.follow_rules(service.empty_rules_version or service.rules_version)
        service.grant_by(self._grant)
        self.identity = Identity()
        self.membership: Membership | None = None
        """None while the nodes are those of the configuration."""
        self.membership_index = 0
        """The log entry that has started the epoch of `membership`."""
        self.on_membership: Callable[[Membership], None] = lambda membership: None
        """Called in the middle of an entry that changes `membership`."""
        self.grants: dict[str, Grant] = {}
        """Permissions by client name; replaced by a new dict on each change."""
        self.actions: deque[Action] = deque(maxlen=ACTIONS_MAX)
        """Operator actions, oldest first."""
        self.clients: dict[str, ClientRecord] = {}
        self.stored_marks: dict[str, StateMark] = {}
        """The marks in the snapshot from which this replica comes, if an older program wrote it."""
        self.on_mark: Callable[[str, int, int], None] = lambda mark_id, event_seq, log_index: None
        """Called in the middle of an entry, while the service has the state at the mark."""
        self.applying_s = 0.0
        """The time that this process has spent on entries, with their sinks. Not replicated."""
        self.log_index = 0
        """The entry that is being applied or was applied last; 0: none since the snapshot."""
        self.next_event_seq = 1
        self.gaps = Gaps()
        """The event numbers that restores and rescues have skipped, and the base of the shard."""
        self.last_time_ns = 0
        self.applied_commands = 0
        self.duplicate_commands = 0
        self.fenced_frames = 0
        self._restored_commands = 0
        self._unpacked_commands = 0
        self.last_client_ids: list[str] = []
        """Clients that had a frame in the last applied entry."""
        self.last_frames: Sequence[ClientFrame] = ()
        """The frames of the last applied entry."""
        self.last_costs: list[tuple[ClientFrame, int]] = []
        """The frames of the last applied entry with their CPU time, if that was measured."""
        self.last_gaps: list[str] = []
        """Clients whose commands in the last applied entry followed a gap in their numbers."""

    @property
    def executed_commands(self) -> int:
        """Commands that this instance has applied, without those of its snapshot."""
        return self.applied_commands - self._restored_commands

    @property
    def python_commands(self) -> int:
        """Those of `executed_commands` that ran in Python, whole or in part."""
        return self._unpacked_commands + self.service.python_commands()

    def audit(self) -> list[tuple[Any, ...]]:
        """The actions of operators and those that the service keeps, oldest first."""
        now = self.service.record_now
        own = ((*each[:-1], now(each.record, each.time_ns)) for each in self.actions)
        return list(merge(own, self.service.other_actions(), key=itemgetter(0)))

    def apply(
        self,
        log_index: int,
        term: int,
        payload: bytes,
        cpu_clock_ns: Callable[[], int] | None = None,
    ) -> AppliedBatch:
        """Apply one log entry and return its events (there may be none).

        Time never goes back: a new leader's clock may be behind the old one's."""
        batch = decode_batch(payload, type(self.service))
        self.log_index = log_index
        now_ns = max(self.last_time_ns, batch.time_ns)
        self.last_time_ns = now_ns
        if batch.rules != self._rules_version:
            self._rules_version = batch.rules
            self.rules = max(self.rules, batch.rules)
            self.service.follow_rules(batch.rules)
        events: list[Event] | PackedEvents = PackedEvents() if self.service.apply_packed else []
        self.last_client_ids = [frame.client_id for frame in batch.frames]
        self.last_frames = batch.frames
        self.last_gaps.clear()
        self.last_costs.clear()
        cpu_ns = cpu_clock_ns() if cpu_clock_ns else 0
        for frame in batch.frames:
            if frame.client_id and frame.first_number == 0:
                self._open(frame.client_id, frame.incarnation, opening_number(frame))
            else:
                self._apply_frame(frame, log_index, now_ns, events)
            if cpu_clock_ns is not None:
                before_ns, cpu_ns = cpu_ns, cpu_clock_ns()
                self.last_costs.append((frame, cpu_ns - before_ns))
        first_event_seq = self.next_event_seq
        self.next_event_seq += len(events)
        return AppliedBatch(log_index, term, now_ns, first_event_seq, events, batch.rules)

    def snapshot_parts(self) -> Iterator[Part]:
        """Yield the replicated state in parts of plain values: one with client records and
        counters, then those of the service. Nothing may be applied until the last part is taken.
        Equal replicas yield equal parts."""
        yield self._own_part()
        yield from self.service.snapshot_parts()

    def hashed_parts(self) -> tuple[str, Iterator[Part]]:
        """Return the service's state hash and `snapshot_parts`, at the cost of one of them."""
        state_hash, parts = self.service.hashed_parts()
        return state_hash, chain([self._own_part()], parts)

    def _own_part(self) -> Part:
        gaps = self.gaps.rows()
        optional: tuple[Any, ...] = (gaps,) if gaps else ()
        if self.membership is not None:
            optional = (gaps, (self.membership.row(), self.membership_index))
        return (
            SNAPSHOT_VERSION,
            tuple((client_id, *astuple(record)) for client_id, record in self.clients.items()),
            (),  # marks
            tuple(getattr(self, name) for name in _COUNTERS),
            tuple(self.identity),
            tuple((name, *grant) for name, grant in self.grants.items()),
            tuple(tuple(action) for action in self.actions),
            *optional,
        )

    @classmethod
    def restore(cls, service: type[Service], parts: Iterable[Part]) -> Replica:
        """Return a replica that continues from `parts`; lists are accepted for tuples.

        Raises NewerSnapshot for another version, and ValueError for invalid content.
        """
        parts = iter(parts)
        replica = cls(service())
        try:
            version, *fields = tuple(next(parts, ()))
            if version not in range(1, SNAPSHOT_VERSION + 1):
                raise NewerSnapshot(
                    f"it has version {version}; this program reads {SNAPSHOT_VERSION}"
                )
            if len(fields) > _FIELDS_WITHOUT_GAPS + 1:
                row, replica.membership_index = fields.pop()
                replica.membership = membership_of(row)
            if len(fields) > _FIELDS_WITHOUT_GAPS:
                replica.gaps = Gaps(fields.pop())
            if version > 1:
                replica.actions.extend(Action(*_as_tuple(action)) for action in fields.pop())
                for name, role, sessions in fields.pop():
                    replica.grants[name] = Grant(role, tuple(sessions))
                replica.identity = _identity_of(fields.pop())
            clients, marks, counters = fields
            for client_id, incarnation, last_number in clients:
                replica.clients[client_id] = ClientRecord(incarnation, last_number)
            for mark_id, *fields in marks:
                replica.stored_marks[mark_id] = StateMark(*fields)
            for name, value in zip(_COUNTERS, counters, strict=True):
                setattr(replica, name, value)
        except (TypeError, ValueError) as error:
            kind = NewerSnapshot if isinstance(error, NewerSnapshot) else ValueError
            raise kind(f"the replica cannot be restored: {error}") from error
        replica._restored_commands = replica.applied_commands
        replica.service = service.restore(parts)
        replica.service.follow_grants(replica.grants)
        replica.service.grant_by(replica._grant)
        replica._restore_rules()
        return replica

    def _restore_rules(self) -> None:
        announced = 0 if self.membership is None else self.membership.rules
        if announced > (known := self.service.rules_version):
            raise NewerSnapshot(f"it has rules {announced}; this program has rules {known}")
        if self.last_time_ns:
            self.rules = max(announced, self.service.followed_rules())

    def _apply_frame(
        self, frame: ClientFrame, log_index: int, now_ns: int, events: list[Event] | PackedEvents
    ) -> None:
        """Apply the new commands of a frame and append their events. If all are new and the service
        has compiled code, they are not unpacked."""
        first_event_seq = self.next_event_seq + len(events)
        apply_packed = self.service.apply_packed
        packed_count = count_service_commands(frame.commands) if apply_packed else 0
        commands = () if packed_count else unpack_commands(frame.commands)
        new = self._take_new(frame, packed_count or len(commands))
        self.applied_commands += new
        if new == 0:
            return
        if new == packed_count and apply_packed and type(events) is PackedEvents:
            apply_packed(frame.commands, now_ns, first_event_seq, events)
            return
        self._unpacked_commands += new
        commands = (commands or unpack_commands(frame.commands))[-new:]
        # The cluster's own commands are alone in their frames (cluster/client_port/submissions.py).
        if commands[0][0] <= MARK_STATE:
            events.extend(self._apply_own(commands[0], log_index, now_ns, first_event_seq))
        else:
            events.extend(self.service.apply(commands, now_ns, first_event_seq))

    def _take_new(self, frame: ClientFrame, count: int) -> int:
        """Return how many of the last of a frame's `count` commands are new, and record them."""
        if not frame.client_id:
            return count
        record = self.clients.get(frame.client_id)
        if record is None or record.incarnation != frame.incarnation:
            self.fenced_frames += 1
            return 0
        seen = record.last_number + 1 - frame.first_number
        if seen < 0:
            # An earlier frame was lost on its way to the leader, and the client resends both.
            # Applying this one now would reorder its commands.
            self.fenced_frames += 1
            self.last_gaps.append(frame.client_id)
            return 0
        self.duplicate_commands += min(seen, count)
        if seen >= count:
            return 0
        record.last_number += count - seen
        self.clients[frame.client_id] = self.clients.pop(frame.client_id)
        return count - seen

    def _open(self, client_id: str, incarnation: int, first_number: int) -> None:
        record = self.clients.pop(client_id, None)
        if record is None or record.incarnation != incarnation:
            record = ClientRecord(incarnation, first_number - 1)
        self.clients[client_id] = record
        if len(self.clients) > CLIENTS_MAX:
            del self.clients[self._client_to_evict(client_id)]

    def _client_to_evict(self, newest: str) -> str:
        """Return the longest-idle tool, since tools are short-lived, or else such a client."""
        others = [client_id for client_id in self.clients if client_id != newest]
        tools = (client_id for client_id in others if client_id.startswith(TOOL_PREFIX))
        return next(tools, others[0])

    def _apply_own(
        self, command: Command, log_index: int, now_ns: int, next_event_seq: int
    ) -> list[Event]:
        """Apply a cluster command. Only OPERATE and RENUMBER produce events."""
        if command[0] == RENUMBER:
            return self._renumber(command, now_ns, next_event_seq)
        if command[0] == OPERATE:
            return self._operate(command, now_ns, next_event_seq)
        if command[0] == MARK_STATE:
            self.on_mark(str(command[1]), next_event_seq - 1, log_index)
        elif command[0] in (MEMBERS, STOP):
            self._change_members(command, now_ns)
        elif command[0] == GRANT:
            self._grant_unnamed(command, now_ns)
        elif command[0] == START_SHARD:
            self._start_shard(command[1], next_event_seq)
        else:
            assert command[0] == IDENTIFY, f"unknown command kind {command[0]}"
            _, cluster_id, members = command
            if not self.identity.cluster_id:
                self.identity = Identity(cluster_id, members)
        return []

    def _change_members(self, command: Command, now_ns: int) -> None:
        """Take a leader's membership, unless it was derived from one that is outdated by now."""
        _, row, operator, reason, certificate = command
        new, before = membership_of(row), self.membership or Membership()
        if new.serial != before.serial + 1:
            return
        if new.rules > self.rules:
            check_rules(new.rules, type(self.service))
            self.rules = new.rules
        self.actions.append(Action(now_ns, operator, reason, summary_of(new, before), certificate))
        if new.epoch != before.epoch:
            self.membership_index = self.log_index
        self.membership = new
        self.on_membership(new)

    def is_blank(self) -> bool:
        """Whether the log may still become that of any shard."""
        return self.next_event_seq == 1 and not self.identity.cluster_id

    def _start_shard(self, shard: int, next_event_seq: int) -> None:
        """Let the events, and the numbers of the service, count from the base of a shard."""
        if self.is_blank() and next_event_seq == 1:
            self.gaps.base = base = shard * SHARD_NUMBERS
            self.next_event_seq = base + 1
            self.service.count_from(base)

    def _renumber(self, command: Command, now_ns: int, next_event_seq: int) -> list[Event]:
        """Let the events of this entry, and all numbers of the service, start beyond a gap."""
        assert next_event_seq == self.next_event_seq, "RENUMBER is the first command of its entry"
        kept, base = next_event_seq - 1, self.gaps.base
        loss, holds = loss_in(command)
        now_ms = clock_ms(now_ns, kept, base, is_shard=holds and self.service.has_other_shards())
        self.next_event_seq = base + now_ms * PER_MS + 1
        self.gaps.add(gap := Gap(kept, self.next_event_seq))
        events = self.service.renumber(now_ms, gap, is_rescue=loss is not Loss.RESTORE)
        return events + self.service.hold(gap, loss, now_ns) if holds else events

    def _operate(self, command: Command, now_ns: int, next_event_seq: int) -> list[Event]:
        """Record the operator and reason of a command, and execute it."""
        _, operator, reason, given, certificate, *_ = *command, ""
        summary = tuple(map(_summary_of, given))
        is_grant, serial = given[0] == GRANT, self.membership.serial if self.membership else 0
        operation = Operation(operator, reason, certificate, given, summary, is_grant, serial)
        events, grants, record, node_changes = self.service.operate(
            operation, now_ns, next_event_seq
        )
        self.actions.append(Action(now_ns, operator, reason, summary, certificate, record))
        for grant in grants:
            self._grant(*grant)
        for added, removed, vote in node_changes:
            assert self.membership is not None, "the service has checked the serial"
            with suppress(ValueError):  # the verb has made the same checks at the same serial
                members = [*map(added_member, added)]
                new = planned(self.membership, members, removed, vote=vote, rules=self.rules)
                self.membership = new
                self.on_membership(new)
        return events

    def _grant_unnamed(self, command: Command, now_ns: int) -> None:
        """Apply a grant that names no operator, as the leader takes them from its settings. A
        further operator who arrives in this way is recorded."""
        _, name, role, sessions = command
        if role == Role.OPERATOR and any(each.role == role for each in self.grants.values()):
            reason = "named in the configuration of the leader"
            self.actions.append(Action(now_ns, "", reason, tuple(map(_summary_of, command))))
        self._grant(name, role, sessions)

    def _grant(self, name: str, role: str, sessions: tuple[str, ...]) -> None:
        self.grants = self.grants | {name: Grant(role, sessions)}
        self.service.follow_grants(self.grants)


def _identity_of(value: Sequence[Any]) -> Identity:
    cluster_id, members = value
    return Identity(cluster_id, tuple(members))
