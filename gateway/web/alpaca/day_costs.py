"""The value from which a position's result of the day counts.

Shares from the previous day count at its closing price, and shares of today at their average cost.
The nodes report only the number of shares that were traded today, so the fills come from the
gateway's journal.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.gateway.web.journal_queries import Fill, Span
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.matching.types import Side
from replicated_exchange.oms.accounts.cost import cost_after

_FILLS_PER_READ: Final = 500


class DayPosition(NamedTuple):
    """A position as of event `seq`. `traded` is the number of shares bought and sold today.
    Trades up to the match number `adjusted_through` came before a corporate action."""

    seq: int
    quantity: int
    traded: int
    previous_close: int
    adjusted_through: int = 0


class DayCosts:
    """Remembers the last result for each position, so that a request reads only newer fills."""

    def __init__(self, lookup: Lookup) -> None:
        self._lookup = lookup
        self._known: dict[tuple[str, str], tuple[DayPosition, int]] = {}

    async def of(self, account: str, symbol: str, position: DayPosition) -> int | None:
        """The cost, below 0 for a short position; None if the journal lacks fills of today, or if
        some of them are in the shares and prices from before a corporate action."""
        key = (account, symbol)
        if not position.traded:
            self._known.pop(key, None)
            return position.quantity * position.previous_close
        if (known := self._known.get(key)) is not None:
            before, cost = known
            fills = await self._newest_fills(key, before.seq, position)
            if _without(position, fills)[1:] == before[1:]:
                return self._remember(key, position, _cost_after(before.quantity, cost, fills))
        fills = await self._newest_fills(key, 0, position)
        start = _without(position, fills)
        # A fill at another venue has no match number, so it may precede any corporate action.
        if start.traded or fills[0].match_number <= (position.adjusted_through or -1):
            return None
        cost = _cost_after(start.quantity, start.quantity * start.previous_close, fills)
        return self._remember(key, position, cost)

    def _remember(self, key: tuple[str, str], position: DayPosition, cost: int) -> int:
        self._known[key] = position, cost
        return cost

    async def _newest_fills(
        self, key: tuple[str, str], after_seq: int, position: DayPosition
    ) -> list[Fill]:
        """The last fills, as many as make up the shares traded today, the oldest first."""
        account, symbol = key
        fills: list[Fill] = []
        missing, before_seq = position.traded, position.seq
        while True:
            span = Span(after_seq=after_seq, before_seq=before_seq, limit=_FILLS_PER_READ)
            page = await self._lookup.fills(account, span, symbol)
            for fill in page.rows:
                fills.append(fill)
                missing, before_seq = missing - fill.quantity, fill.seq
                if missing <= 0:
                    return fills[::-1]
            if not page.has_more:
                return fills[::-1]


def _signed(fill: Fill) -> int:
    return fill.quantity if fill.side == Side.BUY else -fill.quantity


def _without(position: DayPosition, fills: list[Fill]) -> DayPosition:
    return position._replace(
        quantity=position.quantity - sum(map(_signed, fills)),
        traded=position.traded - sum(fill.quantity for fill in fills),
    )


def _cost_after(held: int, cost: int, fills: list[Fill]) -> int:
    for fill in fills:
        quantity = _signed(fill)
        held, cost = held + quantity, cost_after(held, cost, quantity, quantity * fill.price)
    return cost
