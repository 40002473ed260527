"""The price of a pegged order: a pure function of the best displayed prices."""

from __future__ import annotations

from matching.types import PegType, Side


def peg_price(
    peg: int, side: int, offset: int, limit: int, best: tuple[int | None, int | None], tick: int
) -> int | None:
    """Return the price of a pegged order in 1/10,000, or None if there is no price to follow.

    `best` is the best displayed (bid, ask). `offset` is added to the followed price. `limit` (0:
    none) is the order's worst allowed price. The result stays one `tick` short of the best
    displayed opposite price. A midpoint may lie between two ticks; it is rounded to 1/10,000 away
    from the opposite side.
    """
    bid, ask = best
    own, other = (bid, ask) if side == Side.BUY else (ask, bid)
    away = -1 if side == Side.BUY else 1
    followed = own if peg == PegType.PRIMARY else other
    if peg == PegType.MIDPOINT:
        if bid is None or ask is None:
            return None
        # Floor division rounds away from the opposite side; for a sell the sum is negated first.
        followed = (bid + ask) // 2 if side == Side.BUY else -(-(bid + ask) // 2)
    if followed is None:
        return None
    prices = [followed + offset]
    if limit:
        prices.append(limit)
    if other is not None:
        prices.append(other + away * tick)
    price = min(prices) if side == Side.BUY else max(prices)
    return price if price > 0 else None
