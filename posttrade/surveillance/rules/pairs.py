"""Wash trades and one-sided losses: the trades of a party with itself, between two parties, or
around a ring."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, NamedTuple

from replicated_exchange.posttrade.surveillance.alerts import Finding, Step, money, percent
from replicated_exchange.posttrade.surveillance.parameters import (
    SECOND_NS,
    UNIT,
    OneSidedLosses,
    WashTrades,
)
from replicated_exchange.posttrade.surveillance.rules.habits import Hint

TRADES_KEPT: Final = 16
_RING_PERCENT: Final = 20
"""Of the trading of one of its parties: a smaller pair is no part of a ring."""
CLIENTS: Final = "its clients"
"""The second party of a pair that has an account's trades between different client codes."""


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
    clients: tuple[str, str] = ("", "")
    """The codes of the purchase and of the sale, if one account has both."""

    def steps(self) -> list[Step]:
        at, terms = (self.event_seq, self.time_ns, "executed"), (self.quantity, self.price)
        buy, sale = (f"for {each}" if each else "" for each in self.clients)
        return [
            Step(*at, self.buyer, self.buy_order_id, "buy", *terms, 0, buy),
            Step(*at, self.seller, self.sell_order_id, "sell", *terms, 0, sale),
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
    trades: int = 0
    bought: int = 0
    """All trades, and the net purchases of the first party in them."""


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
    volume_before: int = 0
    """Instrument.continuous_volume at `since_ns`."""
    takers: int = 0
    """Bit 0 is set if the first party has taken liquidity from the other one, and bit 1 if the
    other one has."""
    reported_turns: int = 0
    is_known: bool = False
    """Whether its arranged trades or its losses have raised an alert."""

    @property
    def loss(self) -> int:
        """That of the first party, on the shares that have gone both ways."""
        (sold, bought), (received, paid) = self.shares, self.values
        matched = min(sold, bought)
        return paid * matched // bought - received * matched // sold

    def most_traded(self, traded: tuple[int, int]) -> int:
        """The shares of the busier party with anybody. `traded` is Activity.traded of both."""
        return max(traded[0] - self.traded_before[0], traded[1] - self.traded_before[1])

    def has_swapped(self, buyer: str, seller: str) -> bool:
        """Whether both client codes have recently been on the other side."""
        buyers, sellers = zip(*(trade.clients for trade in self.trades), strict=True)
        return buyer in sellers and seller in buyers

    def take(self, trade: Trade, is_one_owner: bool, rule: WashTrades) -> bool:
        """Add a trade, and return whether it is washed."""
        today, trades = self.today, self.trades
        self.shares[trade.first_buys] += trade.quantity
        self.values[trade.first_buys] += trade.quantity * trade.price
        today.shares += trade.quantity
        today.trades += 1
        today.bought += trade.quantity if trade.first_buys else -trade.quantity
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
    today: Washes, key: tuple[str, str, str], volume: int, rule: WashTrades
) -> Finding | None:
    """`key` is the symbol and the parties. `volume` is the day's, as far as it is known."""
    if (
        today.count < needed_trades(key, rule)
        or today.washed_value < rule.value * UNIT
        or not is_material(today, volume, rule)
    ):
        return None
    return _described(today, key, volume)


def needed_trades(key: tuple[str, str, str], rule: WashTrades) -> int:
    """A broker crosses the orders of its clients. But anybody can invent client codes, so these
    trades add up too, until the account is declared."""
    return rule.many_trades if key[2] == CLIENTS else rule.trades


def is_material(today: Washes, volume: int, rule: WashTrades) -> bool:
    return (
        100 * today.washed_shares > rule.volume_percent * volume
        and 100 * today.washed_shares >= rule.matched_percent * today.shares
    )


def hint_of(today: Washes, key: tuple[str, str, str], volume: int) -> Hint:
    """A day that has raised no alert by itself."""
    return Hint(_described(today, key, volume), today.count, today.washed_value)


def _described(today: Washes, key: tuple[str, str, str], volume: int) -> Finding:
    symbol, one, other = key
    is_one_owner, s = other in (one, CLIENTS), "s" * (today.count > 1)
    how = (
        f"trade{s} with one owner on both sides" if is_one_owner else f"round trip{s} at one price"
    )
    if other == CLIENTS:
        how = f"trade{s} between client codes of an account that is not declared as omnibus"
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


def net_washes(
    pair: Pair, symbol: str, traded: tuple[int, int], volume: int, rule: WashTrades
) -> Finding | None:
    """Shares go back and forth in any sizes and at any pace, and neither party is left with shares
    or a gain. Busy parties do that by chance, so the two must trade mostly with each other. A
    dealer earns a small spread from its customer too, but never takes the customer's orders."""
    count, shares = (pair.turns - pair.reported_turns + 1) // 2, sum(pair.shares)
    if count < rule.trades or 100 * shares < rule.matched_percent * pair.most_traded(traded):
        return None
    washed, loss = 2 * min(pair.shares), abs(pair.loss)
    value = sum(pair.values) * washed // shares
    loss = max(loss, _gross_loss(pair.trades))
    is_even = 20_000 * loss <= rule.return_bps * value
    if (
        100 * washed < rule.flat_percent * shares
        or 100 * washed <= rule.volume_percent * volume
        or value < rule.value * UNIT
        or not (is_even or (pair.takers == 0b11 and loss < rule.loss_total * UNIT))
    ):
        return None
    share = percent(washed, volume)
    summary = f"{count} round trips of two parties: {washed:,} shares, {share:g}% of the volume"
    metrics: dict[str, int | float | str] = {
        "round_trips": count,
        "shares": washed,
        "net_shares": shares - washed,
        "value": money(value),
        "loss": money(loss),
        "volume_percent": share,
    }
    steps = [step for trade in pair.trades for step in trade.steps()]
    return Finding("wash_trades", pair.trades[-1].event_seq, symbol, summary, metrics, steps)


def _gross_loss(trades: list[Trade]) -> int:
    """What these round trips have moved between the parties. Gains and losses do not offset each
    other, so a market that moves hides none. Every other turn ends a round trip."""
    turns = [
        abs(one.price - other.price) * min(one.quantity, other.quantity)
        for one, other in pairwise(trades)
        if one.first_buys != other.first_buys
    ]
    return min(sum(turns[::2]), sum(turns[1::2]))


def ring(
    pairs: dict[tuple[str, str, str], Pair], traded: dict[str, int], volume: int, rule: WashTrades
) -> Hint | None:
    """`pairs` have traded today, and `traded` are today's shares of their parties. In a ring the
    shares of each pair go one way, and yet each party ends as it has begun. Parties that do not fit
    are removed until the rest does. The hint counts the trades of the least busy pair."""
    pairs = {
        key: pair
        for key, pair in pairs.items()
        if 100 * abs(pair.today.bought) >= rule.flat_percent * pair.today.shares
        and 100 * pair.today.shares >= _RING_PERCENT * min(traded[key[1]], traded[key[2]])
    }
    while pairs:
        gross, net = Counter[str](), Counter[str]()
        for (_, one, other), pair in pairs.items():
            gross.update({one: pair.today.shares, other: pair.today.shares})
            net.update({one: pair.today.bought, other: -pair.today.bought})
        fits = {
            party
            for party, shares in gross.items()
            if 100 * (shares - abs(net[party])) >= rule.flat_percent * shares
            and 100 * shares >= rule.matched_percent * traded[party]
        }
        if len(fits) == len(gross):
            break
        pairs = {key: pair for key, pair in pairs.items() if fits.issuperset(key[1:])}
    shares = sum(pair.today.shares for pair in pairs.values())
    trades = [trade for pair in pairs.values() for trade in pair.trades[-pair.today.trades :]]
    if not trades or 100 * shares <= rule.volume_percent * volume:
        return None
    last, share = max(trades), percent(shares, volume)
    summary = (
        f"{len(gross)} parties passed {shares:,} shares around, {share:g}% of the day's volume"
    )
    metrics: dict[str, int | float | str] = {
        "parties": len(gross),
        "shares": shares,
        "day_volume": volume,
        "volume_percent": share,
    }
    steps = [step for trade in trades for step in trade.steps()]
    finding = Finding("wash_trades", last.event_seq, next(iter(pairs))[0], summary, metrics, steps)
    return Hint(finding, min(pair.today.trades for pair in pairs.values()), shares * last.price)


def one_sided_losses(
    pair: Pair, symbol: str, traded: tuple[int, int], rule: OneSidedLosses
) -> Finding | None:
    """`traded` is Activity.traded of both parties. Everybody loses the spread to market makers, so
    the two must do much of their trading with each other."""
    round_trips = (pair.turns + 1) // 2
    if round_trips < rule.round_trips:
        return None
    (sold, bought), loss, most = pair.shares, pair.loss, pair.most_traded(traded)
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
