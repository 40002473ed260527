"""The views: each reads a route, and returns its rows and the rows that it should have."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import Any
from urllib.parse import quote

from support.store_check import rows_and_expected
from traders import is_duplicate
from truth import BUY, average, is_held, money, repeats_a_rejection

from exchange.http_client import get_json
from exchange.records.store_location import store_location
from harness.deadlines import scaled
from marketdata.glimpse_client import fetch_snapshot
from oms import events as e
from posttrade.store.connect import NoStore
from protocols import itch50

WEB_VIEWS, MARKET_VIEWS = [], []
PAGE = 47
"""Small, so that every list has several pages."""
V1_STATUSES = {
    e.OrdStatus.NEW: "OPEN",
    e.OrdStatus.PARTIALLY_FILLED: "PARTIALLY_FILLED",
    e.OrdStatus.FILLED: "FILLED",
    e.OrdStatus.CANCELED: "CANCELLED",
    e.OrdStatus.EXPIRED: "EXPIRED",
    e.OrdStatus.REJECTED: "REJECTED",
}
V2_STATUSES = {status: status.name.lower() for status in e.OrdStatus}
INTERVALS = {"1m": 60, "1h": 3_600, "1d": 86_400}


def web_view(view):
    """`view(gateway, account)` is read at each web gateway, for each account."""
    WEB_VIEWS.append(view)
    return view


def market_view(view):
    """`view(market_data)` is read at each market-data process."""
    MARKET_VIEWS.append(view)
    return view


def number(text):
    """A number of JSON; 0 for null."""
    return Decimal(text or 0)


def seconds(text):
    return int(datetime.fromisoformat(text).timestamp())


@dataclass
class Gateway:
    """A web gateway that can know the events from number `since` on. Its market data knows the
    trades from `first_day` on."""

    world: Any
    number: int
    since: int = 0
    first_day: int = 1
    headers: dict = field(default_factory=dict)

    async def get(self, account, path):
        """Raises ConnectionError while the gateway says that it is unavailable."""
        key = self.world.keys[account]
        reply = await self.world.web.ask(
            key, "GET", path, gateway=self.number, headers=self.headers
        )
        if reply.status == 503:
            raise ConnectionError(f"{path}: {reply.body}")
        assert reply.status == 200, (path, reply)
        return reply.body

    def orders(self, account):
        """The orders that it must know, the newest first: all that it has had an event of, and all
        that are open."""
        orders = self.world.truth.orders_of(account)[::-1]
        return [one for one in orders if one.states[-1].seq >= self.since or one.now.leaves_qty]

    def comparable(self, seen, expected):
        """A gateway without the first events cannot know when the older orders were entered."""
        return (sorted(seen), sorted(expected)) if self.since else (seen, expected)


@dataclass
class MarketData:
    """A market-data process that can know the trades from a day on."""

    world: Any
    addresses: Any
    first_day: int = 1

    async def get(self, path):
        return await get_json(self.addresses.marketdata_http, path, scaled(5))


# --- /v1 ------------------------------------------------------------------------------------------


async def v1_pages(gateway, account, path, name, limit=PAGE, pages=1_000):
    rows, cursor = [], ""
    for _ in range(pages):
        page = await gateway.get(
            account, f"{path}{'&' if '?' in path else '?'}limit={limit}{cursor}"
        )
        rows += page[name]
        if page["nextCursor"] is None:
            break
        cursor = f"&cursor={quote(page['nextCursor'])}"
    return rows


def _v1_order(row):
    names = ("orderId", "clientOrderId", "symbol", "side", "status", "quantity", "filledQty")
    return *(row[name] for name in names), number(row["price"]), number(row["avgPrice"])


def _expected_v1_order(order):
    now = order.now
    head = (str(now.order_id), order.name, now.symbol, "BUY" if now.side == BUY else "SELL")
    sums = (now.quantity, now.cum_qty, money(now.price), average(now))
    return *head, V1_STATUSES[now.ord_status], *sums


async def _v1_orders(gateway, account, query, fits):
    rows = await v1_pages(gateway, account, f"/v1/orders{query}", "orders")
    seen = [_v1_order(row) for row in rows if row["status"] != "REJECTED"]
    expected = [_expected_v1_order(one) for one in gateway.orders(account) if fits(one.now)]
    return gateway.comparable(seen, expected)


@web_view
async def v1_orders(gateway, account):
    return await _v1_orders(gateway, account, "", lambda now: True)


@web_view
async def v1_open_orders(gateway, account):
    return await _v1_orders(gateway, account, "?status=OPEN", lambda now: now.leaves_qty)


@web_view
async def v1_filled_orders_of_a_symbol(gateway, account):
    wanted, query = ("MSFT", e.OrdStatus.FILLED), "?status=FILLED&symbol=MSFT"
    return await _v1_orders(
        gateway, account, query, lambda now: (now.symbol, now.ord_status) == wanted
    )


@web_view
async def v1_rejected_orders(gateway, account):
    rows = await v1_pages(gateway, account, "/v1/orders?status=REJECTED", "orders")
    records = gateway.world.truth.records_of(e.OrderRejected, account=account, since=gateway.since)
    return [(row["sequence"], row["clientOrderId"], row["reason"]) for row in rows], [
        (seq, event.cl_ord_id, e.RejectReason(event.reason).name)
        for seq, _, _, event in reversed(records)
        if not (is_duplicate(event) or repeats_a_rejection(event))
    ]


@web_view
async def v1_single_orders(gateway, account):
    orders = gateway.orders(account)[::23]
    rows = [await gateway.get(account, f"/v1/orders/{one.now.order_id}") for one in orders]
    return list(map(_v1_order, rows)), list(map(_expected_v1_order, orders))


@web_view
async def v1_trades(gateway, account):
    rows = await v1_pages(gateway, account, "/v1/portfolio/history", "trades")
    names = ("sequence", "tradeId", "orderId", "symbol", "quantity")
    seen = [(*map(row.get, names), number(row["price"]), number(row["fee"])) for row in rows]
    seen = [(*one, row.get("venue", "")) for one, row in zip(seen, rows, strict=True)]
    return seen, [
        (
            seq,
            str(one.match_number or ""),
            str(one.order_id),
            one.symbol,
            one.last_qty,
            money(one.last_price),
            money(one.fee),
            getattr(one, "venue", ""),
        )
        for seq, _, _, one in reversed(gateway.world.truth.fills(account, gateway.since))
    ]


async def _expected_account(world, account):
    """(cash, equity), and (symbol, shares, price, value) of each position."""
    sums = await world.ask_nodes("account", account)
    positions = (await world.ask_nodes("positions", account, 0))["positions"]
    return [(money(sums["cash"]), money(sums["equity"]))] + [
        (one["symbol"], one["quantity"], money(one["mark"]), money(one["value"]))
        for one in positions
        if one["quantity"]
    ]


@web_view
async def v1_portfolio(gateway, account):
    page = await gateway.get(account, "/v1/portfolio")
    seen = [(number(page["cashBalance"]), number(page["totalValue"]))] + [
        (one["symbol"], one["quantity"], number(one["lastPrice"]), number(one["value"]))
        for one in page["holdings"]
    ]
    return seen, await _expected_account(gateway.world, account)


@web_view
async def v1_instruments(gateway, account):
    rows = (await gateway.get(account, "/v1/instruments"))["instruments"]
    held = (await gateway.world.ask_nodes("instruments", 0))["instruments"]
    return [(row["symbol"], row["lotSize"], number(row["referencePrice"])) for row in rows], [
        (row["symbol"], row["lot_size"], money(row["reference_price"])) for row in held
    ]


@web_view
async def v1_quotes(gateway, account):
    expected = await expected_quotes(gateway.world)
    seen = [_quote(await gateway.get(account, f"/v1/quotes/{symbol}")) for symbol in expected]
    return seen, list(expected.values())


# --- /v2 ------------------------------------------------------------------------------------------


async def _v2_pages(gateway, account, path, parameter, name):
    """`parameter` takes the value that the last row has under `name`."""
    rows = page = await gateway.get(account, path)
    while page:
        page = await gateway.get(account, f"{path}&{parameter}={quote(rows[-1][name])}")
        assert page[-1:] != rows[-1:], f"{path} ignores {parameter}"
        rows += page
    return rows


@web_view
async def v2_orders(gateway, account):
    """A replace closes one row and starts another."""
    path = f"/v2/orders?status=all&limit={PAGE}"
    rows = await _v2_pages(gateway, account, path, "until", "submitted_at")
    seen = [
        (
            row["client_order_id"],
            row["symbol"],
            row["side"],
            row["status"],
            *tuple(number(row[name]) for name in ("qty", "filled_qty", "limit_price")),
        )
        for row in rows
        if row["status"] != "rejected"
    ]
    expected = {}
    for order in gateway.orders(account):
        ends = [*(version.seq for version in order.versions[1:]), None]
        for version, (last_seq, *_, now), end in zip(
            order.versions, order.states, ends, strict=True
        ):
            if end is None or last_seq >= gateway.since:
                head = (version.event.cl_ord_id, now.symbol, "buy" if now.side == BUY else "sell")
                status = "held" if is_held(now) else V2_STATUSES[now.ord_status]
                status = "replaced" if end else status
                expected[version.seq] = (*head, status, now.quantity, now.cum_qty, money(now.price))
    return gateway.comparable(seen, [expected[seq] for seq in sorted(expected, reverse=True)])


@web_view
async def v2_fills(gateway, account):
    path = f"/v2/account/activities/FILL?page_size={PAGE}"
    rows = await _v2_pages(gateway, account, path, "page_token", "id")
    names = ("qty", "price", "cum_qty", "leaves_qty")
    return [(row["symbol"], *(number(row[name]) for name in names)) for row in rows], [
        (one.symbol, one.last_qty, money(one.last_price), one.cum_qty, one.leaves_qty)
        for *_, one in reversed(gateway.world.truth.fills(account, gateway.since))
    ]


@web_view
async def v2_account(gateway, account):
    sums = await gateway.get(account, "/v2/account")
    seen = [(number(sums["cash"]), number(sums["equity"]))] + [
        (one["symbol"], *(number(one[name]) for name in ("qty", "current_price", "market_value")))
        for one in await gateway.get(account, "/v2/positions")
    ]
    return seen, await _expected_account(gateway.world, account)


@web_view
async def v2_bars_and_latest_trades(gateway, account):
    truth, seen, expected = gateway.world.truth, [], []
    for symbol in truth.prices:
        if not (prints := truth.prints(symbol, gateway.first_day)):
            continue
        path = f"/v2/stocks/bars?symbols={symbol}&timeframe=1Min&start=2020-01-01"
        bars = (await gateway.get(account, path))["bars"].get(symbol, ())
        seen += [(seconds(bar["t"]), *(number(str(bar[key])) for key in "ohlcvn")) for bar in bars]
        path = f"/v2/stocks/trades/latest?symbols={symbol}"
        last = (await gateway.get(account, path))["trades"].get(symbol, {})
        seen.append((number(str(last.get("p", 0))), last.get("s")))
        expected += truth.candles(symbol, 60, gateway.first_day)
        expected.append((money(prints[-1].price), prints[-1].quantity))
    return seen, expected


# --- market data ----------------------------------------------------------------------------------


async def expected_quotes(world):
    """By symbol: symbol, last price, volume, and price and shares of the best bid and offer."""
    truth, quotes = world.truth, {}
    for one in (await world.ask_nodes("market"))["instruments"]:
        symbol = one["symbol"]
        volume = sum(each.quantity for each in truth.prints(symbol, truth.day))
        bid, ask = ([*side, (0, 0)][0][:2] for side in expected_levels(world, symbol, 1))
        quotes[symbol] = (symbol, money(one["last_price"]), volume, *bid, *ask)
    return quotes


async def volumes_of_the_model(world):
    """The model itself must agree with the state of the nodes."""
    instruments = (await world.ask_nodes("market"))["instruments"]
    seen = [(symbol, volume) for symbol, _, volume, *_ in (await expected_quotes(world)).values()]
    return seen, [(one["symbol"], one["day"]["volume"]) for one in instruments]


def expected_levels(world, symbol, depth):
    return [world.truth.levels(symbol, is_buy=is_buy)[:depth] for is_buy in (True, False)]


def _quote(row):
    names = ("last", "volume", "bid", "bidSize", "ask", "askSize")
    return row["symbol"], *(number(row[name]) for name in names)


@market_view
async def quotes(at):
    rows = (await at.get("/v1/quotes"))["quotes"]
    return list(map(_quote, rows)), list((await expected_quotes(at.world)).values())


@market_view
async def symbols(at):
    rows = (await at.get("/symbols"))["symbols"]
    seen = [(row["symbol"], number(row["last_price"]), row["volume"]) for row in rows]
    return seen, [each[:3] for each in (await expected_quotes(at.world)).values()]


@market_view
async def books(at):
    seen, expected = [], []
    for symbol in await expected_quotes(at.world):
        for route in ("/book", "/v1/book"):
            book = await at.get(f"{route}/{symbol}?depth=1000")
            seen += [
                [(number(one["price"]), one["quantity"], one["orders"]) for one in book[side]]
                for side in ("bids", "asks")
            ]
            expected += expected_levels(at.world, symbol, 1_000)
    return seen, expected


@market_view
async def snapshot(at):
    """GLIMPSE has each displayed order. One that has returned from another venue rests under a new
    reference number, which no event of the order has."""
    messages = (await fetch_snapshot(at.addresses.glimpse, "GLIMPS", "password")).messages
    added = [itch50.decode(message) for message in messages if message[:1] == b"A"]
    seen = [(one.order_reference_number, one.stock, one.price, one.shares) for one in added]
    shown, returned = at.world.truth.displayed(), at.world.truth.returned
    known = {now.order_reference_number for now in shown if now.order_id not in returned}
    expected = [
        (now.order_reference_number, now.symbol, now.price, now.leaves_qty) for now in shown
    ]
    return [sorted((n * (n in known), *rest) for n, *rest in rows) for rows in (seen, expected)]


@market_view
async def recent_trades(at):
    seen, expected = [], []
    for symbol in at.world.truth.prices:
        rows = (await at.get(f"/trades/{symbol}?limit=200"))["trades"]
        seen += [(row["match_number"], number(row["price"]), row["quantity"]) for row in rows]
        newest = at.world.truth.prints(symbol, at.first_day)[::-1][:200]
        expected += [(one.match_number, money(one.price), one.quantity) for one in newest]
    return seen, expected


@market_view
async def candles(at):
    seen, expected = [], []
    names = ("open", "high", "low", "close", "volume", "trades")
    for symbol in at.world.truth.prices:
        for interval, interval_s in INTERVALS.items():
            page = await at.get(f"/v1/history/{symbol}?interval={interval}")
            seen += [
                (seconds(one["timestamp"]), *(number(one[name]) for name in names))
                for one in page["candles"]
            ]
            expected += at.world.truth.candles(symbol, interval_s, at.first_day)
    return seen, expected


async def store_rows(world):
    """All tables of the reporting store. It may be behind, or not exist yet."""
    try:
        location = store_location(world.config)
        return await asyncio.to_thread(rows_and_expected, location, list(world.events))
    except NoStore as error:
        raise ConnectionError(str(error)) from error
