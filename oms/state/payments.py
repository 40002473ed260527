"""The replicated state that guards deposits, withdrawals, deliveries and transfers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from replicated_exchange.oms.accounts.limits import stored

REFERENCES_KEPT = 250_000
"""The latest references of payments are recognized when they are sent again."""
RECENT_KEPT = 20_000
"""The keys with which a new payment is compared: up to two for each of the latest ones."""


class Payments:
    """The keys of `references` and `recent` are digests, so a row has a fixed size."""

    __slots__ = ("limit", "recent", "references", "totals")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.limit = 0
        """A larger payment needs `force`. 0 is no limit."""
        self.references: dict[bytes, tuple[bytes, int]] = {}
        """By reference: the digest of the command's values, and the number of its booking. The
        lost events that were booked again or left out have keys here too."""
        self.recent: dict[bytes, tuple[int, int]] = {}
        """By accounts, asset and amount, or by a reference in small letters: the time and the
        number of the latest such booking."""
        self.totals: dict[str, int] = {}
        """By symbol, and "" for cash: the sum over all accounts, as far as bookings change it."""
        for name, key, *values in rows:
            if name == "limit":
                self.limit = key
            elif name == "total":
                self.totals[key] = int(values[0])
            else:
                getattr(self, name)[key] = tuple(values)

    def keep_reference(self, key: bytes, content: bytes, number: int) -> None:
        self.references[key] = content, number
        if len(self.references) > REFERENCES_KEPT:
            del self.references[next(iter(self.references))]

    def keep_recent(self, key: bytes, time_ns: int, number: int) -> None:
        self.recent.pop(key, None)
        self.recent[key] = time_ns, number
        if len(self.recent) > RECENT_KEPT:
            del self.recent[next(iter(self.recent))]

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.limit:
            yield "limit", self.limit
        yield from (("total", asset, stored(total)) for asset, total in self.totals.items())
        for name in ("references", "recent"):
            yield from ((name, key, *values) for key, values in getattr(self, name).items())
