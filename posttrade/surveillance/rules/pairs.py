"""Wash trades and one-sided losses: the trades between two parties, or of one with itself."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from posttrade.surveillance.alerts import Finding, Step, money, percent
from posttrade.surveillance.parameters import SECOND_NS, UNIT, OneSidedLosses, WashTrades

TRADES_KEPT: Final = 16


class Trade(NamedTuple):
    """`event_seq` is that of the second execution. `first_buys` refers to the pair's parties."""

    event_seq: int
    time_ns: int
    first_buys: bool
    quantity: int
    price: int
    buyer: str
    buy_order_id: int
    seller: str
    sell_order_id: int

    def steps(self) -> list[Step]:
        at, terms = (self.event_seq, self.time_ns, "executed"), (self.quantity, self.price)
        return [
            Step(*at, self.buyer, self.buy_order_id, "buy", *terms),
            Step(*at, self.seller, self.sell_order_id, "sell", *terms),
        ]


@dataclass(slots=True, eq=False)
class Washes:
    """A pair's day. A trade is washed if it has one owner on both sides, or is part of a return."""

    day_start_ns: int
    shares: int = 0
    washed_shares: int = 0
    washed_value: int = 0
    count: int = 0
    washed: list[Trade] = field(default_factory=list)
    is_reported: bool = False


@dataclass(slots=True, eq=False)
class Pair:
    """Two parties in one instrument. `shares` and `values` are the sales and the purchases of the
    first one since `since_ns`, and `traded_before` is Activity.traded of both at that time."""

    since_seq: int
    since_ns: int
    traded_before: tuple[int, int]
    today: Washes
    shares: list[int] = field(default_factory=lambda: [0, 0])
    values: list[int] = field(default_factory=lambda: [0, 0])
    turns: int = 0
    """How often the direction has changed."""
    trades: list[Trade] = field(default_factory=list)
    unreturned: list[Trade] = field(default_factory=list)

    def take(self, trade: Trade, is_one_owner: bool, rule: WashTrades) -> bool:
        """Add a trade, and return whether it is washed."""
        today, trades = self.today, self.trades
        self.shares[trade.first_buys] += trade.quantity
        self.values[trade.first_buys] += trade.quantity * trade.price
        today.shares += trade.quantity
        if trades and trades[-1].first_buys != trade.first_buys:
            self.turns += 1
        trades.append(trade)
        del trades[:-TRADES_KEPT]
        washed = [trade] if is_one_owner else self._returned_by(trade, rule)
        if washed:
            today.count += 1
            today.washed_shares += len(washed) * trade.quantity
            today.washed_value += len(washed) * trade.quantity * trade.price
            today.washed += washed
            del today.washed[:-TRADES_KEPT]
        return bool(washed)

    def _returned_by(self, trade: Trade, rule: WashTrades) -> list[Trade]:
        waiting = self.unreturned
        for earlier in waiting:
            if (
                earlier.quantity == trade.quantity
                and 10_000 * abs(earlier.price - trade.price) <= rule.return_bps * earlier.price
                and earlier.first_buys != trade.first_buys
                and trade.time_ns - earlier.time_ns <= rule.return_s * SECOND_NS
            ):
                waiting.remove(earlier)
                return [earlier, trade]
        waiting.append(trade)
        del waiting[:-TRADES_KEPT]
        return []


def wash_trades(
    today: Washes, symbol: str, is_one_owner: bool, volume: int, rule: WashTrades
) -> Finding | None:
    """`volume` is the day's, as far as it is known."""
    if (
        today.is_reported
        or today.count < rule.trades
        or today.washed_value < rule.value * UNIT
        or 100 * today.washed_shares <= rule.volume_percent * volume
        or 100 * today.washed_shares < rule.matched_percent * today.shares
    ):
        return None
    how = "trades with one owner on both sides" if is_one_owner else "round trips at one price"
    share = percent(today.washed_shares, volume)
    summary = f"{today.count} {how}: {today.washed_shares:,} shares, {share:g}% of the day's volume"
    metrics: dict[str, int | float | str] = {
        "trades" if is_one_owner else "round_trips": today.count,
        "shares": today.washed_shares,
        "value": money(today.washed_value),
        "day_volume": volume,
        "volume_percent": share,
    }
    steps = [step for trade in today.washed for step in trade.steps()]
    return Finding("wash_trades", today.washed[-1].event_seq, symbol, summary, metrics, steps)


def one_sided_losses(
    pair: Pair, symbol: str, traded: tuple[int, int], rule: OneSidedLosses
) -> Finding | None:
    """`traded` is Activity.traded of both parties. Everybody loses the spread to market makers, so
    the two must do much of their trading with each other."""
    round_trips = (pair.turns + 1) // 2
    if round_trips < rule.round_trips:
        return None
    (sold, bought), (received, paid) = pair.shares, pair.values
    matched = min(sold, bought)
    loss = paid * matched // bought - received * matched // sold
    most = max(now - before for now, before in zip(traded, pair.traded_before, strict=True))
    if abs(loss) < rule.amount * UNIT or 100 * (sold + bought) < rule.share_percent * most:
        return None
    last = pair.trades[-1]
    loser, winner = last.buyer, last.seller
    if last.first_buys != (loss > 0):
        loser, winner = winner, loser
    summary = f"{loser} lost {money(abs(loss))} to {winner} in {round_trips} round trips"
    metrics: dict[str, int | float | str] = {
        "loss": money(abs(loss)),
        "round_trips": round_trips,
        "shares": sold + bought,
        "share_percent": percent(sold + bought, most),
    }
    steps = [step for trade in pair.trades for step in trade.steps()]
    return Finding("one_sided_losses", last.event_seq, symbol, summary, metrics, steps)
