"""Follows who trades with whom, and asks the rules about pairs and rings."""

from __future__ import annotations

from functools import partial
from itertools import combinations
from typing import Final, TypeAlias

from replicated_exchange.posttrade.surveillance.facts import Activity, Instrument, Placed
from replicated_exchange.posttrade.surveillance.parameters import DAY_NS, UNIT
from replicated_exchange.posttrade.surveillance.reporter import Reporter
from replicated_exchange.posttrade.surveillance.rules import arranged, pairs
from replicated_exchange.posttrade.surveillance.rules.habits import Hint
from replicated_exchange.posttrade.surveillance.rules.pairs import CLIENTS, Pair, Trade, Washes

_Key: TypeAlias = tuple[str, str, str]
_RING_PARTIES_MAX: Final = 20


def take_trade(
    reporter: Reporter,
    instrument: Instrument,
    trade: Trade,
    one: Activity,
    other: Activity,
    first_takes: bool | None,
) -> None:
    """The parties come in the order of their names. `first_takes` is None in an auction."""
    memory, rules, symbol = reporter.memory, reporter.rules, instrument.symbol
    key, now_ns, quantity = (symbol, one.party, other.party), memory.time_ns, trade.quantity
    if one is other and one.party == trade.buyer:
        codes = memory.clients
        clients = codes.get(trade.buy_order_id, ""), codes.get(trade.sell_order_id, "")
        crosses = memory.pairs.get((symbol, one.party, CLIENTS))
        trade = trade._replace(clients=clients)
        if clients[0] != clients[1] and not (crosses and crosses.has_swapped(*clients)):
            key = symbol, one.party, CLIENTS

    pair = memory.pairs.get(key)
    if (
        pair is None
        or now_ns - pair.since_ns > rules.one_sided_losses.days * DAY_NS
        or max(one.since_seq, other.since_seq) > pair.since_seq
    ):
        before = one.traded - quantity, other.traded - quantity
        today = pair.today if pair else Washes(instrument.day_start_ns)
        pair = memory.pairs[key] = Pair(memory.event_seq, now_ns, before, today)
        pair.volume_before = instrument.continuous_volume - quantity
    if pair.today.day_start_ns != instrument.day_start_ns:
        pair.today = Washes(instrument.day_start_ns)
    if first_takes is not None:
        pair.takers |= 1 if first_takes else 2
    is_washed = pair.take(trade, one is other, rules.wash_trades)
    if is_washed or pair.turns:
        judge_pair(reporter, instrument, key, (one.traded, other.traded), is_washed)


def judge_pair(
    reporter: Reporter, instrument: Instrument, key: _Key, traded: tuple[int, int], is_washed: bool
) -> None:
    """Ask the rules about a pair's latest trade. `traded` is Activity.traded of both parties."""
    memory, rules = reporter.memory, reporter.rules
    pair, rule = memory.pairs[key], rules.wash_trades
    least = rule.matched_percent * pair.most_traded(traded)
    is_close = pair.turns and 100 * sum(pair.shares) >= least
    if is_close or (is_washed and pairs.is_material(pair.today, instrument.volume, rule)):
        volume = max(instrument.volume, instrument.previous_volume)
        if not _judge_washes(reporter, instrument, key, pair, volume):
            memory.washing[key] = None
    if not pair.turns or {pair.trades[-1].buyer, pair.trades[-1].seller} & memory.makers:
        return
    if reporter.report(pairs.one_sided_losses(pair, key[0], traded, rules.one_sided_losses)):
        memory.pairs[key] = fresh = Pair(memory.event_seq, memory.time_ns, traded, pair.today)
        fresh.volume_before, fresh.is_known = instrument.continuous_volume, True


def take_match(
    reporter: Reporter, order: Placed, taker: Activity, shares: int, largest: int
) -> None:
    """In the latest trade, `taker` has got `shares` of an order inside the spread. `largest` is the
    quantity of the larger of the two orders."""
    memory, rule, maker = reporter.memory, reporter.rules.wash_trades, order.activity
    instrument, age_ns = memory.instrument(maker.symbol), memory.time_ns - order.time_ns
    if not (order.size and arranged.is_match(shares, largest, age_ns, instrument.sizes, rule)):
        return
    maker.matched += shares
    taker.matched += shares
    one, other = sorted((maker.party, taker.party))
    pair = memory.pairs[maker.symbol, one, other]
    if pair.is_known or not arranged.is_suspect(pair.today, maker, taker, rule):
        return
    holds = partial(arranged.is_circle, max(instrument.volume, instrument.previous_volume), rule)
    keys = [("wash_trades", f"matches of {each.party}", maker.symbol) for each in (maker, taker)]
    for key, counterparty in zip(keys, (taker, maker), strict=True):
        hint = arranged.hint_of(pair, order, counterparty, instrument.sizes)
        if found := reporter.add_hint(key[1], hint, rule.trades, rule.days, holds):
            reporter.report(arranged.named(found))
            pair.is_known = True
            for each in keys:
                memory.hints.pop(each, None)
            return


def _judge_washes(
    reporter: Reporter, instrument: Instrument, key: _Key, pair: Pair, volume: int
) -> bool:
    """Return whether the pair has had its alert of today."""
    memory, rule = reporter.memory, reporter.rules.wash_trades
    if pair.today.is_reported:
        pair.reported_turns = pair.turns + 1
        return True
    finding = pairs.wash_trades(pair.today, key, volume, rule)
    if finding is None and pair.turns and memory.makers.isdisjoint(key[1:]):
        one, other = instrument.activities.get(key[1]), instrument.activities.get(key[2])
        volume = max(volume, instrument.continuous_volume - pair.volume_before)
        if one and other:
            finding = pairs.net_washes(pair, key[0], (one.traded, other.traded), volume, rule)
    if reporter.report(finding):
        pair.today.is_reported, pair.reported_turns = True, pair.turns + 1
        memory.hints.pop(("wash_trades", _name_of(key), key[0]), None)
    return pair.today.is_reported


def end_day(reporter: Reporter, instrument: Instrument) -> None:
    """Now the day's volume is known. A day that raises no alert may count towards a later one."""
    memory, rule, volume = reporter.memory, reporter.rules.wash_trades, instrument.volume
    for key in [key for key in memory.washing if key[0] == instrument.symbol]:
        del memory.washing[key]
        pair = memory.pairs.get(key)
        if pair is None or pair.today.day_start_ns != instrument.day_start_ns:
            continue
        if _judge_washes(reporter, instrument, key, pair, volume):
            continue
        if pairs.is_material(pair.today, volume, rule):
            hint, needed = pairs.hint_of(pair.today, key, volume), pairs.needed_trades(key, rule)
            if _add_hint(reporter, _name_of(key), hint, needed):
                pair.reported_turns = pair.turns + 1
    _judge_ring(reporter, instrument)


def _judge_ring(reporter: Reporter, instrument: Instrument) -> None:
    """Only the busiest parties can pass a material part of the volume around."""
    memory, rule, symbol = reporter.memory, reporter.rules.wash_trades, instrument.symbol
    by_size = sorted((a.made + a.taken, a.party) for a in instrument.activities.values())
    traded = {party: shares for shares, party in by_size[-_RING_PARTIES_MAX:] if shares}
    today = {
        key: pair
        for key in ((symbol, *parties) for parties in combinations(sorted(traded), 2))
        if (pair := memory.pairs.get(key)) and pair.today.day_start_ns == instrument.day_start_ns
        if pair.today.trades
    }
    if hint := pairs.ring(today, traded, instrument.volume, rule):
        accounts = sorted({step.account for step in hint.finding.steps})
        _add_hint(reporter, " ".join(("ring of", *accounts)), hint, rule.trades)


def _add_hint(reporter: Reporter, party: str, hint: Hint, needed: int) -> bool:
    rule = reporter.rules.wash_trades

    def has_value(hints: list[Hint]) -> bool:
        return sum(each.size for each in hints) >= rule.value * UNIT

    return reporter.report(reporter.add_hint(party, hint, needed, rule.days, has_value))


def _name_of(key: _Key) -> str:
    return f"{key[1]} and {key[2]}"
