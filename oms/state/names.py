"""The names (ClOrdIDs) that a session has used today, and the target of each.

A day has millions of names, so each must be small, and no container may grow so large that resizing
it causes a pause. Names arrive in the same order on every node, so all nodes would pause together
and none could match or lead.

OUCH numbers increase, so their targets are stored in blocks of 64, indexed by number. This takes
10 bytes per number and keeps concurrently used numbers adjacent. Names of other protocols are
texts, spread over many small dicts that resize one at a time. Numbers are also names ("7", "3:7"),
and a text may look like one. A session has one set of names, wherever they are stored.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

from replicated_exchange.oms.events import OrdStatus
from replicated_exchange.oms.state.name_parts import NamesPart, pack_names, unpack_names
from replicated_exchange.oms.state.order_state import Order

NAMES_NO_ORDER: Final = 0
"""The target of a used name that identifies no order: that of a cancel request, a rejected
request, or an order name superseded by a replace. No closed order has OrdStatus 0."""

AN_ORDER: Final = 1
"""In byte form, the target of a name that identifies an order. As an OrdStatus this value is an
open status, so no forgotten order has it."""

_TARGETS: Final = bytes(
    (NAMES_NO_ORDER, AN_ORDER, OrdStatus.FILLED, OrdStatus.CANCELED, OrdStatus.EXPIRED)
)

_NOT_USED: Final = -1
"""Marks a number in a block that was skipped or is not used yet."""

SHARDS: Final = 256
"""A power of two. With 10,000,000 texts each dict has 39,000, so a resize is short."""
LAST_SHARD: Final = SHARDS - 1

_BLOCK_BITS: Final = 6
_BLOCK: Final = 1 << _BLOCK_BITS
_LAST_IN_BLOCK: Final = _BLOCK - 1
"""A client that skips many numbers with each order needs one block of 568 bytes per order."""

_PASSED_OVER_MAX: Final = 15
"""Most numbers that may be skipped within a run; so few do not slow down its traversal."""

_CHANNEL_BITS: Final = 64
"""The key of a number holds the number in this many low bits, and its channel above them."""

NAMES_FREED: Final = 5_000
"""Names freed in one step."""

_LONGEST_NUMBER: Final = 41
"""Length of the largest channel and number that the log can hold (64 bits), with the colon."""


def number_name(channel: int, number: int) -> str:
    """The name (ClOrdID) of a number: 7 is "7" in channel 0 and "3:7" in channel 3."""
    return f"{channel}:{number}" if channel else str(number)


def number_of(name: str) -> tuple[int, int] | None:
    """The (channel, number) of a number's name; None for any other text."""
    if len(name) > _LONGEST_NUMBER:
        return None
    if name.isdecimal():
        channel, number = 0, int(name)
    else:
        head, _, tail = name.rpartition(":")
        if not (tail.isdecimal() and head.removeprefix("-").isdecimal()):
            return None
        channel, number = int(head), int(tail)
    # "07", "0:7", non-ASCII digits and values too large for the log do not name a number.
    is_name = name == number_name(channel, number) and number >> _CHANNEL_BITS == 0
    return (channel, number) if is_name else None


def _as_bytes(targets: Iterable[Order | int]) -> bytes:
    return bytes([value if type(value) is int else AN_ORDER for value in targets])


@dataclass(slots=True)
class NumberRun:
    """Numbers `first` to `last` of one channel, used with no other name in between. Some may have
    been skipped."""

    channel: int
    first: int
    last: int


class Names:
    """Names in order of first use. None is ever removed; each day has a new instance.

    A name maps to its Order while that is live or remembered, then to the order's final OrdStatus,
    or to NAMES_NO_ORDER. No observable result may depend on where a name is stored: the dict of a
    text differs between processes (str hashing), and a text may be restored from a snapshot as a
    number. `Order.number_key` locates an order's name: the key of its number, or 0 for a text.
    `_in_order` holds all names, as texts and runs.
    """

    __slots__ = ("_blocks", "_digest", "_digested", "_has_texts", "_in_order", "_run", "_shards")

    def __init__(self, live: Iterable[Order] = ()) -> None:
        """Start with the names of these orders, which must be in order of first use."""
        self._digest = hashlib.sha256()
        self._digested: tuple[int, int] = 0, 0
        self._in_order: list[str | NumberRun] = []
        self._run: NumberRun | None = None
        self._blocks: dict[int, list[Order | int]] = {}
        self._has_texts = False
        self._shards: list[dict[str, Order | int]] = [{} for _ in range(SHARDS)]
        for order in live:
            self._add_text(order.cl_ord_id, order)
            order.number_key = 0

    def __iter__(self) -> Iterator[str]:
        """All names in the order of first use."""
        return self._names_from(0, 0)

    def __len__(self) -> int:
        """The number of used names. O(numbers)."""
        numbers = sum(_BLOCK - block.count(_NOT_USED) for block in self._blocks.values())
        return sum(map(len, self._shards)) + numbers

    # --- texts ------------------------------------------------------------------------------------

    def use(self, name: str) -> dict[str, Order | int] | None:
        """Use up a name, with the target NAMES_NO_ORDER. Return its dict, so that the caller can
        set another target. If the name was already used, change nothing and return None."""
        shard = self._shards[hash(name) & LAST_SHARD]
        if name in shard or (self._blocks and self._key_of(name)):
            return None
        shard[name] = NAMES_NO_ORDER
        self._in_order.append(name)
        self._has_texts = True
        self._run = None
        return shard

    def _add_text(self, name: str, target: Order | int) -> None:
        shard = self.use(name)
        assert shard is not None, f"the name {name} was used twice"
        shard[name] = target

    def target(self, name: str) -> Order | int:
        """The target of a name; NAMES_NO_ORDER also for an unused name."""
        target = self._shards[hash(name) & LAST_SHARD].get(name)
        if target is not None:
            return target
        key = self._key_of(name) if self._blocks else 0
        return self._blocks[key >> _BLOCK_BITS][key & _LAST_IN_BLOCK] if key else NAMES_NO_ORDER

    def bind(self, name: str, target: Order | int) -> None:
        """Change the target of a used name."""
        key = self._key_of(name)
        assert key or self.is_text(name), f"the name {name} was not used"
        self._set(key, name, target)
        if isinstance(target, Order):
            target.number_key = key

    def is_text(self, name: str) -> bool:
        """Whether the name was used and is not stored as a number."""
        return name in self._shards[hash(name) & LAST_SHARD]

    def last_texts(self, most: int) -> list[str]:
        """The latest names of a session that has used no number."""
        return [each for each in self._in_order[-most:] if isinstance(each, str)]

    def _key_of(self, name: str) -> int:
        """The key of a name that is stored as a number; otherwise 0."""
        said = number_of(name)
        if said is None:
            return 0
        channel, number = said
        key = number | channel << _CHANNEL_BITS
        block = self._blocks.get(key >> _BLOCK_BITS)
        is_used = block is not None and block[key & _LAST_IN_BLOCK] != _NOT_USED
        return key if is_used else 0

    # --- numbers ----------------------------------------------------------------------------------

    def use_number(self, channel: int, number: int, target: Order | int) -> int:
        """Use up a number above all used ones of its channel, set its target, and return its key.
        If a text already has its name, change nothing and return 0."""
        if self._has_texts and self.is_text(number_name(channel, number)):
            return 0
        run = self._run
        if run is None or run.channel != channel or number - run.last - 1 > _PASSED_OVER_MAX:
            self._run = run = NumberRun(channel, number, number)
            self._in_order.append(run)
        run.last = number
        key = number | channel << _CHANNEL_BITS if channel else number
        block = self._blocks.get(key >> _BLOCK_BITS)
        if block is None:
            self._blocks[key >> _BLOCK_BITS] = block = [_NOT_USED] * _BLOCK
        block[key & _LAST_IN_BLOCK] = target
        if isinstance(target, Order):
            target.number_key = key
        return key

    def order_of_number(self, channel: int, number: int) -> Order | None:
        """The order of a number; None if the number has no order or is unused."""
        key = number | channel << _CHANNEL_BITS if channel else number
        block = self._blocks.get(key >> _BLOCK_BITS)
        if block is not None and isinstance(target := block[key & _LAST_IN_BLOCK], Order):
            return target
        target = self.target(number_name(channel, number)) if self._has_texts else NAMES_NO_ORDER
        return target if isinstance(target, Order) else None

    # --- all of them ------------------------------------------------------------------------------

    def forget(self, order: Order) -> None:
        """Map an order's name permanently to its final OrdStatus."""
        self._set(order.number_key, order.cl_ord_id, order.ord_status)

    def rename(self, order: Order, name: str, number_key: int) -> None:
        """Give an order a name that was just used up. Its old name then identifies no order.
        `number_key` is the result of `use_number`, or 0 for a text."""
        self._set(order.number_key, order.cl_ord_id, NAMES_NO_ORDER)
        self._set(number_key, name, order)
        order.number_key = number_key
        order.cl_ord_id = name

    def _set(self, number_key: int, name: str, target: Order | int) -> None:
        if number_key:
            self._blocks[number_key >> _BLOCK_BITS][number_key & _LAST_IN_BLOCK] = target
        else:
            self._shards[hash(name) & LAST_SHARD][name] = target

    def targets(self) -> Iterator[Order | int]:
        """Yield the targets in order of first use."""
        shards = self._shards
        for each in self._in_order:
            if isinstance(each, str):
                yield shards[hash(each) & LAST_SHARD][each]
            else:
                for _, target in self._used_in(each, each.first):
                    yield target

    def target_bytes(self) -> bytes:
        """The targets in order of first use, one byte each."""
        return _as_bytes(self.targets())

    def parts(self, size: int) -> Iterator[NamesPart]:
        """Yield all names and their targets for a snapshot, `size` at a time."""
        names, targets = iter(self), self.targets()
        while meant := _as_bytes(islice(targets, size)):
            yield pack_names(islice(names, len(meant))), meant

    def load_part(self, names: bytes, targets: bytes, last_numbers: Mapping[int, int]) -> None:
        """Append a result of `parts`. A name keeps the target AN_ORDER until its order is bound."""
        is_valid = isinstance(targets, bytes) and not targets.translate(None, _TARGETS)
        assert is_valid, "the target of a name is malformed"
        self.restore(unpack_names(names), targets, last_numbers)

    def digest(self) -> str:
        """Return a SHA-256 of all names in order of first use, in hexadecimal, for the state hash
        under rules 3 and 4.

        The digest is incremental. The result depends neither on when it was called before nor on
        where the names are stored.
        """
        self._add_to_digest(self._names_from(*self._digested))
        last = self._in_order[-1] if self._in_order else ""
        if isinstance(last, str):
            self._digested = len(self._in_order), 0
        else:
            self._digested = len(self._in_order) - 1, last.last + 1
        return self._digest.hexdigest()

    def _add_to_digest(self, names: Iterable[str]) -> None:
        self._digest.update("".join([f"{name!a}," for name in names]).encode("ascii"))

    def _names_from(self, place: int, number: int) -> Iterator[str]:
        """The names of `_in_order` from this index on; within a run at that index, from this number
        on."""
        for each in islice(self._in_order, place, None):
            if isinstance(each, str):
                yield each
            else:
                for used, _ in self._used_in(each, max(number, each.first)):
                    yield number_name(each.channel, used)
            number = 0

    def _used_in(self, run: NumberRun, start: int) -> Iterator[tuple[int, Order | int]]:
        """(number, target) of the used numbers in a run, from `start` on."""
        while start <= run.last:
            key = start | run.channel << _CHANNEL_BITS
            place = key & _LAST_IN_BLOCK
            after = min(start - place + _BLOCK, run.last + 1)
            block = self._blocks.get(key >> _BLOCK_BITS, ())
            for number, target in enumerate(block[place : place + after - start], start):
                if target != _NOT_USED:
                    yield number, target
            start = after

    def restore(
        self, names: Sequence[str], targets: Iterable[Order | int], last_numbers: Mapping[int, int]
    ) -> None:
        """Append names that were used after the present ones. All must be distinct.

        `last_numbers` has the last used number of each channel. A name that can be one of a
        channel's numbers is stored as a number if it is above those present.
        """
        if not last_numbers:
            self._restore_texts(names, targets)
            return
        last_restored = dict.fromkeys(last_numbers, 0)
        for each in self._in_order:
            if isinstance(each, NumberRun):
                last_restored[each.channel] = each.last
        for name, target in zip(names, targets, strict=True):
            channel, number = number_of(name) or (0, 0)
            if last_restored.get(channel, 0) < number <= last_numbers.get(channel, 0):
                last_restored[channel] = number
                is_new = self.use_number(channel, number, target)
                assert is_new, f"the name {name} was used twice"
            else:
                self._add_text(name, target)

    def _restore_texts(self, names: Sequence[str], targets: Iterable[Order | int]) -> None:
        """A faster `restore` for sessions without numbers."""
        shards = self._shards
        before = sum(map(len, shards))
        for place, name, target in zip(map(hash, names), names, targets, strict=True):
            shards[place & LAST_SHARD][name] = target
        assert sum(map(len, shards)) == before + len(names), "a name was used twice"
        self._in_order += names
        self._has_texts = self._has_texts or len(names) > 0

    def free_some(self) -> int:
        """Free about NAMES_FREED retired names and return how many, or 0 if none is left. Freeing
        millions at once would pause all nodes at the same time."""
        freed = 0
        while self._shards and freed < NAMES_FREED:
            freed += len(self._shards.pop()) + 1  # `_in_order` still holds the texts
        while self._blocks and freed < NAMES_FREED:
            self._blocks.popitem()
            freed += _BLOCK
        if freed < NAMES_FREED and self._in_order:
            freed += len(self._in_order[-NAMES_FREED:])
            del self._in_order[-NAMES_FREED:]
        return freed

    def check_invariants(self) -> None:
        texts = sum(map(len, self._shards))
        assert self._has_texts == (texts > 0), f"{texts} texts, {self._has_texts}"
        for place, shard in enumerate(self._shards):
            for name, target in shard.items():
                assert hash(name) & LAST_SHARD == place, f"{name} is in the dict {place}"
                assert not self._key_of(name), f"{name} is a text and a number"
                assert isinstance(target, int) or target.number_key == 0, f"{name} is a text"
        last: dict[int, int] = {}
        numbers = 0
        for run in self._in_order:
            if isinstance(run, str):
                continue
            assert last.get(run.channel, 0) < run.first <= run.last, f"{run.first} comes too late"
            last[run.channel] = run.last
            for number, target in self._used_in(run, run.first):
                numbers += 1
                key = number | run.channel << _CHANNEL_BITS
                assert isinstance(target, int) or target.number_key == key, f"{key} is lost"
        assert texts + numbers == len(self), f"{texts} texts, {numbers} numbers, {len(self)} names"
