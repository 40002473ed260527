"""The views of one partition in each, those of the web over all, and those of the invariants."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from replicated_exchange.harness.whole.checks import Views, views_of
from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.features import (
    market_data,
    midpoint_book,
    nodes,
    records,
    trading_days,
    web_v1,
    web_v2,
)
from replicated_exchange.harness.whole.partitions.books import moves_in
from replicated_exchange.harness.whole.partitions.world import FUNDED, SYMBOLS, Partitioned
from replicated_exchange.harness.whole.views import Gateway, MarketData
from replicated_exchange.oms import events as e
from replicated_exchange.oms.events import AccountBooked, BookingReason, EventKind
from replicated_exchange.oms.wire import read
from replicated_exchange.protocols.event_positions import partition_of

_OF_EACH = (
    *(records.the_store, records.the_ledger, nodes.state_hashes),
    *(trading_days.accepted_once, trading_days.trade_dates, market_data.volumes_of_the_model),
    midpoint_book.wrong_midpoint_trades,
)
_LISTS = (
    *(web_v1.v1_orders, web_v1.v1_open_orders, web_v1.v1_rejected_orders, web_v1.v1_trades),
    *(web_v2.v2_orders, web_v2.v2_fills),
)
_OF_THE_WEB = (
    web_v1.v1_single_orders,
    web_v1.v1_portfolio,
    web_v1.v1_instruments,
    web_v2.v2_account,
)
_OF_THE_WEB_IN_EACH = (web_v1.v1_quotes, web_v2.v2_bars_and_latest_trades)
_NO_CASH = e.RejectReason.BUYING_POWER


async def instruments_have_one_partition(world: Partitioned) -> Rows:
    """All partitions agree on it, and each order and trade has a number of that partition."""
    seen: list[Any] = []
    expected: list[Any] = []
    places = {symbol: world.part_of(symbol).number for symbol in SYMBOLS}
    for part in world.parts:
        seen.append(sorted(map(tuple, (await part.ask_nodes("placed"))["placed"])))
        expected.append(sorted(places.items()))
        orders = [(key, each.now.symbol) for key, each in part.truth.orders.items()]
        trades = [(key, each.event.symbol) for key, each in part.truth.trades.items()]
        seen.append({(partition_of(int(key)), places[symbol]) for key, symbol in orders + trades})
        expected.append({(part.number, part.number)})
    return seen, expected


async def funded_orders_stay_in_their_partition(world: Partitioned) -> Rows:
    """No cash moves for them, and none is rejected for lack of it."""
    found: list[Any] = []
    for part in world.parts:
        events = [each for each in part.events if each[0] > part.began_at]
        found += [each for each in moves_in(events) if each.account == FUNDED]
    rejected = world.truth.records_of(e.OrderRejected, owner="CLIENT6")
    return found + [each for each in rejected if each.event.reason == _NO_CASH], []


async def the_accounts_of_the_operators(world: Partitioned) -> Rows:
    rows = json.loads(await world.operate("accounts list --json"))["accounts"]
    sums = [await world.ask_nodes("account", row["account"]) for row in rows]
    return [(x["cash"], x["equity"]) for x in rows], [(x["cash"], x["equity"]) for x in sums]


async def _by_partition(world: Partitioned, view: Callable[[], Awaitable[Rows]]) -> Rows:
    """Only the rows of one partition have an order. A row has a symbol, or starts with an event."""

    def place(row: Any) -> int:
        symbol = next((each for each in row if each in SYMBOLS), None)
        return world.part_of(symbol).number if symbol else partition_of(int(row[0]))

    seen, expected = await view()
    return sorted(seen, key=place), sorted(expected, key=place)


def all_views(world: Partitioned) -> Views:
    """Each web gateway is read for one account."""
    views: Views = {
        each.__name__: partial(each, world)
        for each in (
            *(instruments_have_one_partition, funded_orders_stay_in_their_partition),
            *(records.the_report_of_trades, the_accounts_of_the_operators),
        )
    }
    for number, account in enumerate(world.draw.chance("readers").sample(("ACC1", "ACC2"), 2), 1):
        place, gateway = f"of {account} at web gateway {number}", Gateway(world, number)
        views |= {f"{x.__name__} {place}": partial(x, gateway, account) for x in _OF_THE_WEB}
        for one in _LISTS:
            view = partial(one, gateway, account)
            views[f"{one.__name__} {place}"] = partial(_by_partition, world, view)
    for part in world.parts:
        place, gateway = f"partition {part.number}", Gateway(part, 1 + part.number % 2)
        views |= views_of({}, {place: MarketData(part, part.config.addresses)})
        views |= {f"{x.__name__} at {place}": partial(x, part) for x in _OF_EACH}
        for each in _OF_THE_WEB_IN_EACH:
            views[f"{each.__name__} at {place}"] = partial(each, gateway, "ACC1")
    return views


def tally(world: Partitioned) -> Counter[str]:
    """How often things have happened, by the events that count."""
    counts, truth = Counter[str](), world.truth
    kinds = Counter(values[0] for part in world.parts for *_, values in part.events)
    counts["orders"], counts["trades"] = len(truth.orders), len(truth.trades)
    counts["busted trades"], counts["margin calls"] = (
        len(truth.busted),
        kinds[EventKind.ACCOUNT_CALLED],
    )
    counts["requests that waited"] = kinds[EventKind.SESSION_WAITS]
    rejected = (each.event.reason for each in truth.records_of(e.OrderRejected))
    counts["orders without cash"] = sum(each == _NO_CASH for each in rejected)
    counts[
        "days with a schedule" if world.config.trading_day.enabled else "days without a schedule"
    ] = truth.day
    counts[f"seeds with {len(world.parts)} partitions"] = 1
    for part in world.parts:
        counts.update(records.settlement(part))
        for move in (each for each in moves_in(part.events) if each.amount < 0):
            ends = ("another" if number else "home" for number in (part.number, move.reference))
            counts["cash moves: from {} to {}".format(*ends)] += 1
    booked = (x for *_, x in world.parts[0].events if x[0] == EventKind.ACCOUNT_BOOKED)
    reasons = Counter(read(AccountBooked, each).reason for each in booked)
    counts["payouts: withdrawals"] = reasons[BookingReason.WITHDRAWAL]
    counts["payouts: transfers"] = reasons[BookingReason.TRANSFER] // 2
    return counts
