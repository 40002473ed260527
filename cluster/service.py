"""The interface of the replicated service. The cluster knows nothing else about it.

Every node holds one instance. Committed commands change its state in the same order on every node;
duplicates after a failover are dropped before they reach it. A service uses no clock, I/O,
randomness or float, so the same commands at the same times yield the same events, state and hash
everywhere.

Commands and events are tuples of plain values, sent as msgpack arrays. A command's first field is
its kind, from 1 on. An event's second field is the session that it is for, or "" for a public
event.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from typing import Any, ClassVar, NamedTuple, Self, TypeAlias

from replicated_exchange.cluster.node_status import ServiceFacts
from replicated_exchange.native.events import PackedEvents

Command: TypeAlias = tuple[Any, ...]
Event: TypeAlias = tuple[Any, ...]
Part: TypeAlias = Sequence[Any]
"""One part of a snapshot: plain values in a tuple or, after decoding, in a list."""


class NewerSnapshot(ValueError):
    """A snapshot has a version or rules that only another program reads."""


class Operation(NamedTuple):
    """A command of an operator, with what the cluster knows about it."""

    operator: str
    reason: str
    certificate: str
    """The names in the sender's certificate; "" without TLS."""
    command: Command
    summary: Command
    """The command with each long array replaced by its length."""
    is_grant: bool
    """Whether it is the cluster's command GRANT, which takes effect only if the service says so."""
    nodes_serial: int = 0
    """The serial of the membership; 0 while the log has none."""


class Operated(NamedTuple):
    """The result of an Operation."""

    events: list[Event]
    grants: Sequence[tuple[Any, ...]] = ()
    """(name, role, sessions) of the grants that take effect now."""
    record: tuple[Any, ...] = ()
    """Plain values of bounded size that the nodes keep with the action, such as its outcome."""
    node_changes: Sequence[tuple[Any, ...]] = ()
    """(added, removed, vote) of the changes of nodes that start now
    (cluster/replication/node_plans.py)."""


class Secrets(NamedTuple):
    """Functions that replace secrets by stand-ins with which a replay gives the same results, and
    the kinds of commands and events that need it. The defaults are those of a service without
    secrets."""

    command_kinds: frozenset[int] = frozenset()
    event_kinds: frozenset[int] = frozenset()
    command: Callable[[Command], Command] = tuple
    event: Callable[[Event], Event] = tuple
    snapshot: Callable[[Iterator[Part]], Iterator[Part]] = iter


class Loss(IntEnum):
    """How a history has ended. The numbers are part of the log."""

    RESTORE = 1
    RESCUE = 2
    PROMOTION = 3
    RELEASE = 4  # an operator has let an empty log replace a lost one


class NewCommand(NamedTuple):
    """A kind of command that a rules version has added, or has given further fields."""

    since: int
    earlier_fields: int = 0
    """The number of fields that earlier versions know, with the kind; 0 for a new kind."""
    substitute: Callable[[Command], Command] | None = None
    """Returns a command of the earlier rules that rejects the request. A gateway's commands need
    one, because a node cannot refuse one of them without refusing the gateway."""
    is_known: Callable[[Any], bool] = lambda service: False
    """Whether the state shows that all nodes know the command, although the rules are earlier."""
    earlier_since: int = 0
    """The version that has added the kind with its `earlier_fields`."""
    before: NewCommand | None = None
    """The previous change of the same kind, which applies to a command with `earlier_fields`."""

    @staticmethod
    def with_optional_fields(
        since: int, earlier_fields: int, before: NewCommand | None = None
    ) -> NewCommand:
        """A kind whose substitute is the same command without the new fields."""
        return NewCommand(
            since, earlier_fields, lambda command: command[:earlier_fields], before=before
        )


class ServiceAccess:
    """What the roles (cluster/members/access.py) need to know about a service. The defaults are
    those of a service without people who log in."""

    login_owners: ClassVar[Mapping[str, str]] = {}
    """By role: the owner of the events that hold the credentials of its users. Only a client of
    that role receives them, and only if it names the owner."""
    all_web_sessions: ClassVar[str | None] = None
    """Among the owners that a client names, it stands for each session that `is_web_session`."""
    recorder_sessions: ClassVar[frozenset[str]] = frozenset()
    """The sessions whose commands only a recorder of all sessions may submit."""
    named_sessions: ClassVar[frozenset[str]] = frozenset()
    """The sessions whose commands need a grant that names them, not one for all sessions."""
    own_prefix: ClassVar[str | None] = None
    """With a client's name it gives a session that only this gateway or reader may act for."""
    operator_kinds: ClassVar[frozenset[int]] = frozenset()
    """The kinds of events with owner "" that only operators and their page receive."""
    page_commands: ClassVar[frozenset[int]] = frozenset()
    """The kinds of operator commands that the page may give."""
    page_kinds: ClassVar[frozenset[int]] = frozenset()
    """The kinds of events that the page may read of all sessions, as a reader."""
    queries_hidden_from_page: ClassVar[frozenset[str]] = frozenset()
    """Those of Service.operator_queries that the page may not ask."""
    session_queries: ClassVar[frozenset[str]] = frozenset()
    """Those of Service.queries whose first value is a session. They need the right to its
    events."""

    def is_session(self, name: str) -> bool:
        """Whether a session has this name."""
        return False

    def is_web_session(self, session: str) -> bool:
        """Whether users trade through this session. For one that exists, this never changes."""
        return False

    def is_shown_on_web(self, session: str) -> bool:
        """Whether users may see the orders of this session."""
        return False

    def is_operator(self, person: str) -> bool:
        """Whether this is the name of a user who may act on the page."""
        return False

    def may_give(self, person: str, kind: int) -> bool:
        """Whether the page may give one of `page_commands` in the name of this user."""
        return self.is_operator(person)

    def takes_two_operators(self) -> bool:
        """Whether the service relies on the names of operators to tell two persons apart."""
        return False

    def for_its_owner(self, event: Event) -> Event:
        """Return a stored event of a login owner without the credentials of other roles."""
        return event


class Service(ABC):
    """A deterministic state machine behind the log."""

    # --- common to all instances ---

    rules_version: ClassVar[int]
    """The newest version of the rules that this program knows."""
    oldest_rules_version: ClassVar[int]
    """Entries of this and all later versions are applied by their own version's rules."""
    shared_rules_version: ClassVar[int | None] = None
    """Under this and all later versions, this program can run in one cluster with any other that
    knows the version (cluster/replication/upgrades.py). None: only under `rules_version`."""
    holding_rules_version: ClassVar[int] = 0
    """Programs that know this version know `hold`, and apply it under all rules."""
    empty_rules_version: ClassVar[int | None] = None
    """The version of the state before the first entry. It is the same in all releases, because they
    compare the hashes and snapshots of that state, too. None: `rules_version`."""
    new_commands: ClassVar[Mapping[int, NewCommand]] = {}
    """By kind: the commands that have changed after `shared_rules_version`."""
    commands: ClassVar[Sequence[type]]
    """Commands that clients may submit, each as a msgspec Struct: array_like, tagged with its kind,
    without unknown fields or fields of type Any. A command with a field `session` is for that
    session's gateway, one without it for operators. A field `request_id` marks a query, which
    changes nothing."""
    void_command: ClassVar[Command] = ()
    """A command without any effect under all shared rules. In the log it takes the number of a
    session's invalid command. Without one, such a command ends its client."""
    operator_commands: ClassVar[Sequence[type]] = ()
    """Those of `commands` that are recorded with the name of the operator and the reason."""
    queries: ClassVar[Mapping[str, Callable[..., Any]]] = {}
    """Reads of `state` by name, for every client that has a role. Further arguments are numbers and
    strings from the client; an invalid one raises ValueError or TypeError. A read that may take
    long has the attribute `steps`, which a node calls instead
    (cluster/client_port/long_answers.py).
    """
    operator_queries: ClassVar[Mapping[str, Callable[..., Any]]] = {}
    """The same for operators only."""
    event_categories: ClassVar[Mapping[str, frozenset[int]]] = {}
    """The kinds of events that readers (cluster/reader.py) may ask for, by category. A node sends
    no other kind to any reader, so secrets are in no category here."""
    public_categories: ClassVar[frozenset[str]] = frozenset()
    """Those of the categories that every role may read, whatever its sessions."""
    secrets: ClassVar[Secrets] = Secrets()
    """Applied to everything that a node hands to the archive (cluster/retention/source.py)."""

    @classmethod
    def oldest_shared_rules(cls) -> int:
        """Return the oldest version under which a leader with this program proposes."""
        return cls.shared_rules_version or cls.rules_version

    @classmethod
    def describe(cls, command: Command) -> str:
        """Name a command and its session for a log, without secrets."""
        return f"a command of kind {command[0]}"

    # --- the replicated state ---

    state: Any
    """Read-only, for sinks and queries. Opaque to the cluster."""
    access: ServiceAccess = ServiceAccess()
    apply: Callable[[Sequence[Command], int, int], list[Event]]
    """apply(commands, now_ns, first_event_seq) -> events. Execute commands at one time, which never
    decreases. The first event has the number `first_event_seq`. This is the hot path, so an
    instance may bind an inner object's method to this name."""
    apply_packed: Callable[[bytes, int, int, PackedEvents], None] | None = None
    """apply_packed(commands, now_ns, first_event_seq, events). The same for a msgpack array of
    commands, appending to `events`, if the service has compiled code for it."""
    continuation: Callable[[], Command | None] = staticmethod(lambda: None)
    """Returns the command that continues a long operation, which passes through the log in parts.
    The leader calls it after each entry."""

    @abstractmethod
    def snapshot_parts(self) -> Iterator[Part]:
        """Yield the whole state in parts. Nothing is applied until the last one is taken."""

    @classmethod
    @abstractmethod
    def restore(cls, parts: Iterable[Part]) -> Self:
        """Return an instance that continues from `parts`. Raises NewerSnapshot for another version,
        and ValueError for invalid content."""

    @abstractmethod
    def state_hash(self) -> str:
        """Return a hash of the whole state, the same on every machine."""

    def hashed_parts(self) -> tuple[str, Iterable[Part]]:
        """Return `state_hash` and `snapshot_parts`. A service can share the work of both."""
        return self.state_hash(), self.snapshot_parts()

    def python_commands(self) -> int:
        """Return how many commands of `apply_packed` this instance has left to Python. The count is
        not replicated."""
        return 0

    def metrics(self) -> Sequence[tuple[str, str, str, int]]:
        """Return (name, help, type, value) of the service's own metrics."""
        return ()

    def status(self) -> ServiceFacts:
        """Return a few plain values for the status of the node."""
        return {}

    def follow_rules(self, version: int) -> None:
        """Apply the following commands by the rules of this supported version."""
        assert version == self.rules_version, f"rules {version} require an override of follow_rules"

    def followed_rules(self) -> int:
        """Return the version of the last `follow_rules`, which a snapshot keeps."""
        return self.rules_version

    def follow_grants(self, grants: Mapping[str, tuple[str, tuple[str, ...]]]) -> None:
        """Take note of (role, sessions) by name, after each change and after a restore."""
        return

    def grant_by(self, grant: Callable[[str, str, tuple[str, ...]], None]) -> None:
        """Take the function of (name, role, sessions) with which a command may change a grant."""
        return

    def operate(self, operation: Operation, now_ns: int, first_event_seq: int) -> Operated:
        """Apply an operator's command, or decide on a grant."""
        if operation.is_grant:
            return Operated([], [operation.command[1:]])
        return Operated(self.apply((operation.command,), now_ns, first_event_seq))

    def count_from(self, base: int) -> None:
        """Start as a shard above 0, before the first command. Each number that must be unique among
        all shards follows `base`, also after `renumber`."""
        return

    def renumber(self, clock_ms: int, gap: tuple[int, int], *, is_rescue: bool) -> list[Event]:
        """Continue after a restore or a rescue that leaves this gap in the numbers of events.
        Advance each number that clients see in proportion to `clock_ms` (cluster/gaps.py)."""
        return []

    def hold(self, gap: tuple[int, int], loss: Loss, now_ns: int) -> list[Event]:
        """Follows `renumber` if acknowledged commands may be lost. Start nothing irreversible until
        an operator confirms the gap (cluster/replication/confirmed_losses.py)."""
        return []

    def is_holding(self) -> bool:
        """Whether a gap of `hold` is unconfirmed."""
        return False

    def has_other_shards(self) -> bool:
        """Whether the numbers beyond those of this shard are in use."""
        return False

    def record_now(self, record: tuple[Any, ...], time_ns: int) -> tuple[Any, ...]:
        """Return the `record` of an Operated as later log entries have left the action."""
        return record

    def other_actions(self) -> Iterable[tuple[Any, ...]]:
        """Yield the actions of people who are not operators, for the audit list. They have the
        fields of cluster.replica.Action, oldest first."""
        return ()

    # --- called by the leader to append the service's own commands ---

    follows_outage: Callable[[int], bool] = staticmethod(lambda now_ns: False)
    """A node that leads sets this function for `urgent_command`. It returns whether an entry of
    that time would be the first after an outage (cluster/replication/outages.py)."""

    def is_new(self) -> bool:
        """Whether the first commands of a new cluster are still missing (NodeSettings)."""
        return False

    def first_commands(self, configured: Sequence[Command], now_ns: int) -> Sequence[Command]:
        """Return the first commands of a cluster that starts now, given those of NodeSettings."""
        return configured

    def urgent_command(self, now_ns: int) -> Command | None:
        """Return a command that must precede all others from this time on. It gets an entry of its
        own, and the queue waits until the service returns None. Asked per entry, also while the
        previous entry is not applied; so a command may not make it due for an earlier time."""
        return None

    def due_commands(self, now_ns: int) -> Sequence[Command]:
        """Return the commands that are due. They may be lost with a leader, or be applied twice."""
        return ()

    def seeks_due_commands(self) -> bool:
        """Whether `due_commands` has interrupted its search, and must be called again soon."""
        return False

    def has_only_routine_work(self) -> bool:
        """Whether no client waits for what `continuation` continues (cluster/leader/pace.py)."""
        return False

    def in_small_piece(self, command: Command) -> Command:
        """Return a due command or a continuation in a form that does less routine work at once."""
        return command

    def has_timer(self) -> bool:
        """Whether a command can set a deadline (cluster/leader/service_timer.py). Asked per
        entry."""
        return False

    def timer_ns(self) -> int | None:
        """Return the next deadline, if there is one."""
        return None

    def timer_command(self, random_number: bytes, is_new_leader: bool) -> Command:
        """Return the command that does what is due at the time of its entry, and otherwise nothing.
        `is_new_leader` marks the first one of a leader that has found a deadline."""
        raise NotImplementedError("a service with a timer must define its command")

    def clients_in_use(self) -> Iterable[str]:
        """Yield the clients whose loss matters (lost_client_commands)."""
        return ()

    def reopening_commands(self, call_s: int) -> Sequence[Command]:
        """Return the commands that follow a promotion after a disaster, before any of a client.
        Clients get `call_s` to adjust to the loss; with 0, until an operator decides."""
        return ()

    def lost_client_commands(self, client_id: str) -> Sequence[Command]:
        """Return the commands to apply when a client has been disconnected for the grace time."""
        return ()

    def restating_commands(self) -> Sequence[Command]:
        """Return the commands whose events repeat what a reader needs after a gap."""
        return ()

    def warnings(self, now_ns: int) -> Sequence[str]:
        """Return sentences about the state for the status of a node."""
        return ()

    def short_disks(self) -> tuple[int, ...]:
        """Return the nodes whose disks the log calls nearly full, ascending."""
        return ()

    def short_disk_commands(self, nodes: tuple[int, ...]) -> Sequence[Command]:
        """Return the commands after which `short_disks` returns these nodes. The service should
        then refuse what it can do without."""
        return ()

    def may_take_long(self) -> bool:
        """Whether one command may occupy a node for a significant part of the time after which a
        silent leader is suspected. Called every 2,000 commands."""
        return False
