"""Follows the shares that a settlement run has left open, until they are delivered.

The ledger has one open balance for each account and instrument. Here that balance is a queue of
lots, one for each batch of trades. A delivery or an opposite obligation settles the oldest first.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from fractions import Fraction
from typing import NamedTuple, TypeAlias

BatchKey: TypeAlias = tuple[int, str]
"""The trading day and the instrument of trades that are netted together."""


class Change(NamedTuple):
    """Shares that are added to an open balance. `batch` is that of a netting."""

    asset: str
    shares: int
    batch: BatchKey | None = None


class Happening(NamedTuple):
    """The changes of one event. `converted` is the instrument of a corporate action."""

    event_seq: int
    date: int
    changes: Sequence[Change]
    is_buy_in: bool = False
    converted: str = ""


class Step(NamedTuple):
    """From `date` on, this part of a batch's net shares is still open."""

    date: int
    part: Fraction
    is_buy_in: bool = False


class _Lot(NamedTuple):
    shares: Fraction
    batch: BatchKey | None = None
    weight: Fraction = Fraction(0)  # the part of the batch that one share stands for


class _Queues:
    def __init__(self) -> None:
        self.lots: defaultdict[str, deque[_Lot]] = defaultdict(deque)

    def add(self, asset: str, lot: _Lot) -> None:
        lots = self.lots[asset]
        while lots and lots[0].shares * lot.shares < 0:
            rest = lots[0].shares + lot.shares
            if rest * lot.shares < 0:
                lots[0] = lots[0]._replace(shares=rest)
                return
            lots.popleft()
            lot = lot._replace(shares=rest)
        if lot.shares:
            lots.append(lot)

    def convert(self, symbol: str, changes: Iterable[Change]) -> None:
        """Each lot of `symbol` gets its share of the changes."""
        old = list(self.lots[symbol])
        before = sum(lot.shares for lot in old)
        totals: defaultdict[str, int] = defaultdict(int)
        for change in changes:
            totals[change.asset] += change.shares
        for asset, shares in totals.items():
            if not before:
                self.add(asset, _Lot(Fraction(shares)))
                continue
            ratio = Fraction(shares) / before + (asset == symbol)
            if asset == symbol:
                self.lots[symbol].clear()
            for lot in old if ratio else ():
                self.add(asset, _Lot(lot.shares * ratio, lot.batch, lot.weight / abs(ratio)))

    def parts(self) -> dict[BatchKey, Fraction]:
        """After a spin-off a batch has lots in two instruments, and the larger part counts."""
        found: dict[BatchKey, Fraction] = {}
        for lots in self.lots.values():
            for shares, batch, weight in lots:
                if batch is not None:
                    found[batch] = max(found.get(batch, Fraction(0)), abs(shares) * weight)
        return found


def follow(
    run: Happening, left_open: Mapping[str, int], later: Iterable[Happening]
) -> dict[BatchKey, list[Step]]:
    """The history of each batch that a run has netted and not settled in full. `left_open` are the
    account's open shares after the run. `later` is read only as far as it is needed."""
    queues = _Queues()
    for asset, balance in left_open.items():
        sign, rest = (1 if balance > 0 else -1), abs(balance)
        for change in reversed(run.changes):
            if rest and change.batch and change.asset == asset and change.shares * sign > 0:
                shares = min(rest, abs(change.shares))
                weight = Fraction(1, abs(change.shares))
                queues.lots[asset].appendleft(_Lot(Fraction(sign * shares), change.batch, weight))
                rest -= shares
        if rest:
            queues.lots[asset].appendleft(_Lot(Fraction(sign * rest)))
    parts = queues.parts()
    histories = {batch: [Step(run.date, part)] for batch, part in parts.items()}
    for happening in later if parts else ():
        if happening.converted:
            queues.convert(happening.converted, happening.changes)
        else:
            for change in happening.changes:
                queues.add(change.asset, _Lot(Fraction(change.shares)))
        parts = queues.parts()
        for batch, steps in histories.items():
            if (part := parts.get(batch, Fraction(0))) != steps[-1].part:
                steps.append(Step(max(happening.date, steps[-1].date), part, happening.is_buy_in))
        if not parts:
            break
    return histories
