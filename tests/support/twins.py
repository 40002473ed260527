"""The compiled core and the Python reference side by side: same bytes, same state."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading.restore_renumbering import count_from


@contextmanager
def python_only() -> Iterator[None]:
    """What is made meanwhile does not use the core."""
    before, native.IS_COMPILED = native.IS_COMPILED, False
    try:
        yield
    finally:
        native.IS_COMPILED = before


def difference(ours, theirs, path=()) -> str:
    """The innermost array in which two values first differ."""
    for place, (one, other) in enumerate(zip(ours, theirs, strict=False)):
        if pack(one) != pack(other):
            if isinstance(one, tuple) and isinstance(other, tuple):
                return difference(one, other, (*path, place))
            break
    return f"at {path}\n     core {ours}\nreference {theirs}"


class Twins:
    """Has the methods of an ExchangeStateMachine; each asserts that both agree."""

    def __init__(self, parts=None):
        with python_only():
            self.reference = (
                ExchangeStateMachine.restore(parts) if parts else ExchangeStateMachine()
            )
        self.compiled = ExchangeStateMachine.restore(parts) if parts else ExchangeStateMachine()
        assert self.reference.state.store is None
        assert self.compiled.state.store is not None
        self.state = self.reference.state

    @classmethod
    def restore(cls, parts):
        return cls(list(parts))

    def count_from(self, base):
        """Become a partition above 0."""
        for machine in (self.reference, self.compiled):
            count_from(machine.state, base)

    def apply(self, command, now_ns, first_event_seq=1):
        return self.apply_all([command], now_ns, first_event_seq)

    def apply_all(self, commands, now_ns, first_event_seq=1):
        packed = pack(commands)
        expected = self.reference.apply_all(unpack(packed), now_ns, first_event_seq)
        events = PackedEvents()
        self.compiled.apply_packed(packed, now_ns, first_event_seq, events)
        is_equal = events.packed(0, len(events)) == pack(expected)
        assert is_equal, f"{difference(list(events), expected)}\n{commands} at {now_ns}"
        return expected

    def snapshot_parts(self):
        parts = list(self.compiled.snapshot_parts())
        for ours, theirs in zip(parts, self.reference.snapshot_parts(), strict=True):
            assert pack(ours) == pack(theirs), difference(ours, theirs)
        return parts

    def check_invariants(self):
        self.checked()

    def checked(self):
        """Check the invariants, and return the snapshot and the hash."""
        self.compiled.check_invariants()
        parts = self.snapshot_parts()
        most = self.compiled.most_orders_of_an_instrument()
        assert most == self.reference.most_orders_of_an_instrument()
        state_hash = self.compiled.state_hash()
        assert state_hash == self.reference.state_hash()
        return parts, state_hash


def in_a_log(value):
    """A command without the text and the numbers that msgpack cannot hold."""
    if isinstance(value, tuple):
        return tuple(map(in_a_log, value))
    if type(value) is int:
        return min(value, 2**64 - 1)
    return "\u00fc" if value == "\ud800" else value
