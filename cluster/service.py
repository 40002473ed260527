"""What a cluster replicates: a service, of which the cluster knows this file and nothing else.

Every node holds one instance. Committed commands change its state, in the same order on every node,
and a command that comes again after a failover is dropped before. So a service has no clock, I/O,
randomness or float: the same commands at the same times lead to the same events, the same state and
the same hash everywhere.

Commands and events are tuples of plain values, which travel as msgpack arrays. The first field of a
command is its kind, from 1 on. The second field of an event is the client's session that it is for,
"" when it concerns everyone.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, ClassVar, Self, TypeAlias

from native.events import PackedEvents

Command: TypeAlias = tuple[Any, ...]
Event: TypeAlias = tuple[Any, ...]
Part: TypeAlias = Sequence[Any]
"""One piece of a snapshot: plain values in a tuple, or in the list that a codec has made of it."""


class Service(ABC):
    """A deterministic state machine behind the log."""

    # --- what all instances have in common ---

    rules_version: ClassVar[int]
    """Under which new log entries are proposed."""
    oldest_rules_version: ClassVar[int]
    """Entries of this version and of all later ones are applied as they were then."""
    commands: ClassVar[Sequence[type]]
    """Commands that clients may submit, each as a msgspec Struct: array_like, tagged with its kind,
    without unknown fields and without fields of type Any. A command with a field `session` is for
    the gateway of that session, one without it for operators. A field `request_id` marks a question
    that changes nothing."""
    operator_commands: ClassVar[Sequence[type]] = ()
    """Those of `commands` that are recorded with the name of the operator and the reason."""
    queries: ClassVar[Mapping[str, Callable[..., Any]]] = {}
    """Reads of `state` by name, for every client that has a role. Further arguments are numbers and
    texts that the client sends; a wrong one raises ValueError or TypeError."""
    operator_queries: ClassVar[Mapping[str, Callable[..., Any]]] = {}
    """The same for operators alone."""

    # --- the replicated state ---

    state: Any
    """For sinks and queries, which only read it. The cluster does not look into it."""
    apply: Callable[[Sequence[Command], int, int], list[Event]]
    """apply(commands, now_ns, first_event_seq) -> events. Carry out commands of one time, which
    never goes back. The first event has the number `first_event_seq`. Every order passes here: an
    instance may bind the function of an inner object to this name."""
    apply_packed: Callable[[bytes, int, int, PackedEvents], None] | None = None
    """apply_packed(commands, now_ns, first_event_seq, events). The same from a msgpack array of
    commands to the end of `events`, if the service has compiled code for that."""

    @abstractmethod
    def snapshot_parts(self) -> Iterator[Part]:
        """Yield the whole state in pieces. Nothing is applied until the last one was taken."""

    @classmethod
    @abstractmethod
    def restore(cls, parts: Iterable[Part]) -> Self:
        """Return an instance that goes on where `parts` were taken. Raises ValueError for parts of
        another version, or that make no sense."""

    @abstractmethod
    def state_hash(self) -> str:
        """Return a hash of the whole state, the same on every machine."""

    def follow_rules(self, version: int) -> None:
        """Apply what comes next by the rules of this version, one of those above."""
        assert version == self.rules_version, f"rules {version} require an override of follow_rules"

    def operator_events(self, operator: str, reason: str, command: Command) -> list[Event]:
        """Return the events that record what an operator does, before the command is applied."""
        return []

    # --- what the leader asks, to put commands of the service itself into the log ---

    def is_new(self) -> bool:
        """Whether the first commands of a new cluster are still missing (NodeSettings)."""
        return False

    def due_commands(self, now_ns: int) -> Sequence[Command]:
        """Return the commands that are due by time. They may be lost with a leader, or come
        twice."""
        return ()

    def continuation(self) -> Command | None:
        """Return the command that continues a long operation, which goes through the log in parts.
        Asked after each entry."""
        return None

    def clients_in_use(self) -> Iterable[str]:
        """Yield the clients whose loss matters (lost_client_commands)."""
        return ()

    def lost_client_commands(self, client_id: str) -> Sequence[Command]:
        """Return what follows when a client has been away for the grace time."""
        return ()

    def may_take_long(self) -> bool:
        """Whether one command may keep a node busy for a noticeable part of the time after which a
        silent leader is suspected. Asked every 2,000 commands."""
        return False
