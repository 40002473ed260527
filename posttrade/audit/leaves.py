"""Which events a tree has, and the bytes of their leaves. Pure.

    leaf   salt 16 | event number u64 | time_ns u64 | msgpack of the event      (big-endian)
    salt   the first 16 bytes of SHA-256(salt key 32 | event number u64)

The leaf of a secret event, or of the answer to a query, is blank: it ends after the number.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.codec import event_heads, split_array, unpack
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.table import Category, kinds_of
from replicated_exchange.posttrade.audit.merkle import leaf_hash

SALT_KEY_BYTES: Final = 32
_SALT_BYTES: Final = 16
_NUMBER_BYTES: Final = 8
_BLANK_BYTES: Final = _SALT_BYTES + _NUMBER_BYTES
_BLANK_KINDS: Final = kinds_of([Category.SECRET, Category.ANSWER])
"""A kind that moved into or out of these categories would change all roots."""
BLANK_FLAGS: Final = bytes(kind in _BLANK_KINDS for kind in range(max(_BLANK_KINDS) + 1))


class Tree(NamedTuple):
    """Leaf i is that of event `first_event` + i. `last_event` is 0 while the tree grows."""

    exchange: str
    first_event: int
    salt_key: bytes
    last_event: int = 0

    @property
    def name(self) -> str:
        """A backup from before the first tree gets another salt, and so another name."""
        return f"{sha256(self.salt_key).hexdigest()[:16]}-{self.first_event}"

    @property
    def origin(self) -> str:
        """The first line of its checkpoints."""
        return f"exchange/{self.exchange}/{self.name}"

    def has(self, event_seq: int) -> bool:
        return self.first_event <= event_seq <= (self.last_event or event_seq)

    def size_through(self, event_seq: int) -> int:
        """The number of leaves up to and including an event."""
        return max(min(event_seq, self.last_event or event_seq) - self.first_event + 1, 0)

    def leaves(self, first_event_seq: int, time_ns: int, packed: bytes) -> list[bytes]:
        """The leaves of a msgpack array of events."""
        leaves, time = [], time_ns.to_bytes(_NUMBER_BYTES)
        events = zip(event_heads(packed), split_array(packed), strict=True)
        for event_seq, (head, event) in enumerate(events, first_event_seq):
            number = event_seq.to_bytes(_NUMBER_BYTES)
            blank = sha256(self.salt_key + number).digest()[:_SALT_BYTES] + number
            leaves.append(blank if head.kind in _BLANK_KINDS else b"".join((blank, time, event)))
        return leaves

    def leaf_hashes(self, first_event_seq: int, time_ns: int, packed: bytes) -> bytes:
        """The hashes of `leaves`, joined."""
        record = first_event_seq, time_ns, packed
        if native.IS_COMPILED and (
            hashes := native.core.leaf_hashes(self.salt_key, *record, BLANK_FLAGS)
        ):
            return hashes
        return b"".join(map(leaf_hash, self.leaves(*record)))


def trees_of(
    exchange: str, starts: Iterable[Sequence[int | bytes]], gaps: Iterable[Sequence[int]]
) -> list[Tree]:
    """The trees of an exchange, oldest first, from AuditTrees.starts and the gaps of its events.

    A restore ends a tree at the last event that was kept, and the next tree starts after the gap.
    So no origin ever has two roots for one size."""
    keys = {int(first): bytes(key) for first, key in starts}
    kept = {resumed: last for last, resumed in gaps}
    firsts = sorted(first for first in {*keys, *kept} if keys and first >= min(keys))
    trees = []
    for first, following in zip(firsts, [*firsts[1:], 0], strict=False):
        last = kept.get(following, following - 1) if following else 0
        if not following or last >= first:
            key = keys[max(start for start in keys if start <= first)]
            trees.append(Tree(exchange, first, key, last))
    return trees


class Leaf(NamedTuple):
    """`event` is None in a blank leaf."""

    event_seq: int
    time_ns: int
    event: Event | None


def read_leaf(leaf: bytes) -> Leaf:
    """Take apart a leaf that the nodes have signed."""
    event_seq, rest = int.from_bytes(leaf[_SALT_BYTES:_BLANK_BYTES]), leaf[_BLANK_BYTES:]
    event = unpack(rest[_NUMBER_BYTES:]) if rest else None
    return Leaf(event_seq, int.from_bytes(rest[:_NUMBER_BYTES]), event)
