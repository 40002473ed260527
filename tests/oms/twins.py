"""The compiled core and the Python reference side by side: same bytes, same state.

    PYTHONPATH=. python tests/oms/twins.py FIRST_SEED LAST_SEED COMMANDS

plays so many random commands for each seed, and prints the first difference (exit code 1) or how
many commands the core has carried out itself.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from random import Random

from mixed_commands import MixedCommands
from plain_commands import PlainCommands
from random_accounts import account_commands
from random_commands import RandomCommands, timed_commands

import native
from cluster.codec import pack, unpack
from native.events import PackedEvents
from oms.state import sessions, trades
from oms.state_machine import ExchangeStateMachine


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
        self.compiled.check_invariants()
        self.snapshot_parts()
        most = self.compiled.most_orders_of_an_instrument()
        assert most == self.reference.most_orders_of_an_instrument()
        assert self.compiled.state_hash() == self.reference.state_hash()


def in_a_log(value):
    """A command without the text and the numbers that msgpack cannot hold."""
    if isinstance(value, tuple):
        return tuple(map(in_a_log, value))
    if type(value) is int:
        return min(value, 2**64 - 1)
    return "\u00fc" if value == "\ud800" else value


def script_of(seed: int, count: int) -> list[tuple[int, tuple]]:
    """Commands of all kinds, commands about accounts, nearly only plain ones, or the core's own
    mix, by the seed."""
    with python_only():
        if seed % 8 == 0:
            return timed_commands(RandomCommands(seed, 0.01, Random(seed).random() / 4, 4), count)
        if seed % 8 == 1:
            return timed_commands(account_commands(seed, 0.002), count, has_history=True)
    return list(islice((PlainCommands if seed % 8 < 4 else MixedCommands)(seed), count))


def play(seed: int, count: int, script=None) -> tuple[int, int]:
    """Play a script in batches of random size. Now and then the states are compared, and sometimes
    both go on from the core's snapshot. Returns how many commands there were, and how many of them
    the core has left to Python."""
    random, script = Random(seed), script or script_of(seed, count)
    twins, event_seq, at, left = Twins(), 1, 0, 0
    while at < len(script):
        batch = script[at : at + random.choice((1, 1, 2, 5, 20, 70))]
        at += len(batch)
        event_seq += len(
            twins.apply_all([in_a_log(each) for _, each in batch], batch[0][0], event_seq)
        )
        if random.random() < 0.05:
            twins.check_invariants()
        if random.random() < 0.01:
            left += twins.compiled.python_commands
            twins = Twins.restore(twins.snapshot_parts())
    twins.check_invariants()
    return len(script), left + twins.compiled.python_commands


def main() -> None:
    first, last, count = map(int, sys.argv[1:])
    sessions.CLOSED_ORDERS_KEPT, trades.EVENTS_KEPT = 20, 200
    total = left = 0
    for seed in range(first, last + 1):
        try:
            played, of_python = play(seed, count)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
        total, left = total + played, left + of_python
    print(f"{total} commands, {total - left} of them in the core: no difference")


if __name__ == "__main__":
    main()
