"""The token with which a post-trade process that has a spare keeps its predecessor from writing."""

from __future__ import annotations

import zlib
from typing import NamedTuple

from replicated_exchange.cluster.gaps import Gaps


class Fence(NamedTuple):
    """Each process that gets the name has a higher `token`, within one `history`. A restore starts
    another history, which may be a rehearsal, so restore_confirmation.py decides between
    histories."""

    history: str
    token: int

    @classmethod
    def of(cls, exchange_id: str, gaps: Gaps, opened_at: tuple[int, int]) -> Fence:
        """`opened_at` is that of ClusterClient. Neither of its numbers falls within a history."""
        resumed = max((gap.resumed for gap in gaps), default=0)
        return cls(f"{zlib.crc32(f'{exchange_id} {resumed}'.encode()):08x}", sum(opened_at))

    @property
    def prefix(self) -> str:
        """The names of all processes of the history start with it."""
        return f"exchange {self.history} "

    @property
    def name(self) -> str:
        """The names of one history sort as their tokens do."""
        return f"{self.prefix}{self.token:020d}"
