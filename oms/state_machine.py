"""The exchange as a deterministic function from commands to events.

    machine.apply(command, now_ns) -> events

It uses no clock, I/O, randomness or float. Time arrives with the command, and numbers come from
counters in the state. An invalid client request produces a reject event. A command that no gateway
creates (unknown kind, wrong number of fields) is a bug and raises.

A command passes entries.py, dispatch.py and its handler, which handler_table.py names.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.commands import Command, CommandKind, ContinueWork
from replicated_exchange.oms.entries import EntryRunner
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.packed_entries import PackedEntryRunner
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.parts import Part
from replicated_exchange.oms.state.snapshots.invariants import check_invariants
from replicated_exchange.oms.state.snapshots.snapshot import (
    hash_state,
    restore_parts,
    snapshot_parts,
)


class ExchangeStateMachine:
    """Applies the rules of the exchange to an ExchangeState. Each node has one instance."""

    __slots__ = ("_entries", "_packed_entries", "state")

    def __init__(self, state: ExchangeState | None = None) -> None:
        self.state = ExchangeState() if state is None else state
        self._entries = EntryRunner(self.state)
        self._packed_entries = PackedEntryRunner(self._entries)

    @classmethod
    def restore(cls, parts: Iterable[Part]) -> ExchangeStateMachine:
        """Return a machine restored from snapshot `parts`. Lists are accepted for tuples.

        Consumes only its own parts from an iterator. Raises ValueError if the parts are invalid or
        have an unsupported version. The machine follows the rules of the snapshot (`state.rules`).
        """
        return cls(restore_parts(parts))

    def apply(self, command: Command, now_ns: int, first_event_seq: int = 1) -> list[Event]:
        """Apply a command at `now_ns` (ns since the epoch) and return its events.

        Time never runs backwards: an earlier `now_ns` counts as the latest time seen. Raises
        ValueError for an unknown kind or a wrong number of fields, and AssertionError for an
        inconsistent state. Both are bugs, and the node must stop.
        """
        return self.apply_all((command,), now_ns, first_event_seq)

    def apply_all(
        self, commands: Iterable[Command], now_ns: int, first_event_seq: int = 1
    ) -> list[Event]:
        """Apply commands in order, all at the same time. The caller numbers the events and passes
        the first number as `first_event_seq`, because a bust refers to the events that reported the
        trade."""
        return self._entries.apply(commands, now_ns, first_event_seq)

    def apply_packed(
        self, commands: bytes, now_ns: int, first_event_seq: int, events: PackedEvents
    ) -> None:
        """Like `apply_all`, but read a msgpack array of commands and append to `events`. The
        compiled core applies the frequent commands, with the same result."""
        self._packed_entries.apply(commands, now_ns, first_event_seq, events)

    def perform(self, change: Callable[[ExchangeState], list[Event]], now_ns: int) -> list[Event]:
        """Make a change that a command of the cluster causes. It must not trade."""
        return self._entries.perform(change, now_ns)

    def continuation(self) -> Command | None:
        """Return the command that continues mass cancels and other long work, if there is any."""
        state = self.state
        is_pending = state.cancels.waiting or state.work.waiting
        has_commands = state.waiting.count and self._entries.dispatcher.has_work()
        return ContinueWork(CommandKind.CONTINUE_WORK) if is_pending or has_commands else None

    @property
    def last_time_ns(self) -> int:
        """Time of the latest command, in ns since the epoch; 0 before the first."""
        return self.state.last_time_ns

    @property
    def python_commands(self) -> int:
        """Commands of `apply_packed` that ran in Python, whole or in part. Not in the state."""
        return self._packed_entries.python_commands

    def most_orders_of_an_instrument(self) -> int:
        """Approximate number of orders in the largest book. O(instruments)."""
        if self.state.store is not None:
            return self.state.store.most_orders()
        listings = self.state.listings.values()
        sizes = (len(each.book) + len(each.special) + len(each.collected) for each in listings)
        return max(sizes, default=0)

    def snapshot_parts(self) -> Iterator[Part]:
        """Yield the whole state in parts made of plain values (oms/state/snapshots/snapshot.py).

        No command may be applied until the last part is consumed. Equal states yield equal parts.
        """
        return snapshot_parts(self.state)

    def state_hash(self) -> str:
        """Return the SHA-256 of the whole state in hexadecimal. O(state)."""
        return hash_state(self.state)

    def check_invariants(self) -> None:
        """Assert the invariants that hold between two commands. O(state)."""
        check_invariants(self.state)
