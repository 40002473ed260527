"""Members that introduce themselves, without nodes around them."""

from collections.abc import Sequence

from replicated_exchange.cluster.members.identity import Identity, Introduction, Introductions

Entry = tuple[bytes, int, int]


class ShortLog:
    """The end of a journal: entries from 1 on, all of them on the disk."""

    def __init__(self, entries: Sequence[tuple[bytes, int]] = (), commit_index: int = 0) -> None:
        self.entries = [(data, at, term) for at, (data, term) in enumerate(entries, start=1)]
        self.commit_index = commit_index

    @property
    def durable_index(self) -> int:
        return len(self.entries)

    def term_at(self, index: int) -> int | None:
        return self.entries[index - 1][2] if 0 < index <= len(self.entries) else None

    def entry(self, index: int) -> Entry:
        return self.entries[index - 1]


def member(
    cluster_id: str = "",
    members: tuple[int, ...] = (1, 2, 3),
    log: ShortLog | None = None,
    durability: str = "majority-disk",
) -> Introductions:
    """What a node of an exchange says, and whom it refuses."""
    known = Identity(cluster_id, members)
    return Introductions(known, durability, log or ShortLog(), Identity, 4)


def introduction(**options: object) -> Introduction:
    """What such a node says of itself to node 1."""
    return member(**options).introduction(1)  # type: ignore[arg-type]
