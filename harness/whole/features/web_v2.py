"""The web gateways' interface for clients of Alpaca: /v2 and its stream."""

from __future__ import annotations

from decimal import Decimal
from typing import Any
from urllib.parse import quote

from replicated_exchange.gateway.price_texts import average_text
from replicated_exchange.harness.whole.client import Client, Rows
from replicated_exchange.harness.whole.registry import clients, web_view
from replicated_exchange.harness.whole.trader import Ticket
from replicated_exchange.harness.whole.truth import BUY, is_held, money
from replicated_exchange.harness.whole.views import PAGE, Gateway, expected_account, number, seconds
from replicated_exchange.harness.whole.web_clients import Socket, WebTrader
from replicated_exchange.harness.whole.world import USERS, World
from replicated_exchange.oms import events as e

V2_STATUSES = {status: status.name.lower() for status in e.OrdStatus}


class V2Trader(WebTrader):
    path, id_field, name_field = "/v2/orders", "id", "client_order_id"

    def new_order(self, ticket: Ticket) -> dict[str, Any]:
        kinds: dict[str, dict[str, Any]] = {
            "market": {"type": "market", "time_in_force": "ioc"},
            "stop": {"type": "stop", "stop_price": ticket.price_text, "time_in_force": "day"},
            "bracket": {
                "type": "limit",
                "limit_price": ticket.price_text,
                "time_in_force": "gtc",
                "order_class": "bracket",
                "take_profit": {"limit_price": ticket.exit_text(3)},
                "stop_loss": {"stop_price": ticket.exit_text(-6)},
            },
        }
        kind = kinds.get(ticket.kind) or {
            "type": "limit",
            "limit_price": ticket.price_text,
            "time_in_force": ticket.kind,
        }
        order = {"symbol": ticket.symbol, "side": "buy" if ticket.is_buy else "sell"}
        return order | kind | {"qty": ticket.quantity, "client_order_id": ticket.name}

    def change(self, ticket: Ticket) -> dict[str, Any]:
        return {"qty": ticket.quantity, "limit_price": ticket.price_text}


class TradeUpdates(Socket):
    """Alpaca's stream. It has no message for a bust."""

    def __init__(self, world: World, account: str) -> None:
        super().__init__(world, f"/stream of {account}")
        self._account = account
        self._updates: list[Any] = []

    async def start(self) -> None:
        key = self.world.keys[self._account]
        login = {"action": "auth", "key": key.key_id, "secret": key.secret}
        listen = {"action": "listen", "data": {"streams": ["trade_updates"]}}
        await self.connect("/stream", login, listen)

    def take(self, message: Any) -> None:
        if message["stream"] == "trade_updates":
            self._updates.append(message["data"])

    async def told(self) -> Rows:
        seen = [
            (
                one["event"],
                one["order"]["symbol"],
                int(one["order"]["filled_qty"]),
                number(one.get("qty")),
                number(one.get("price")),
            )
            for one in self._updates
            if one["event"] in ("fill", "partial_fill", "canceled", "expired")
        ]
        expected = []
        kinds = (e.OrderExecuted, e.OrderExecutedAway, e.OrderCanceled, e.OrderReplaced)
        for *_, event in self.world.truth.records_of(*kinds, account=self._account):
            if isinstance(event, e.OrderReplaced):
                if event.ord_status != e.OrdStatus.FILLED:
                    continue
                kind, last = "fill", (0, number(average_text(event.cum_value, event.cum_qty)))
            elif isinstance(event, e.OrderExecuted | e.OrderExecutedAway):
                kind = "partial_fill" if event.leaves_qty else "fill"
                last = (event.last_qty, money(event.last_price))
            else:
                kind = "expired" if event.ord_status == e.OrdStatus.EXPIRED else "canceled"
                last = (0, Decimal(0))
            expected.append((kind, event.symbol, event.cum_qty, *last))
        return seen, expected


@clients
def v2_clients(world: World) -> list[Client]:
    traders = [V2Trader(world, f"{user}2", account) for account, user in USERS.items()]
    return [*(TradeUpdates(world, account) for account in USERS), *traders]


async def _v2_pages(gateway: Gateway, account: str, path: str, parameter: str, name: str) -> Any:
    """`parameter` takes the value that the last row has under `name`."""
    rows = page = await gateway.get(account, path)
    while page:
        page = await gateway.get(account, f"{path}&{parameter}={quote(rows[-1][name])}")
        assert page[-1:] != rows[-1:], f"{path} ignores {parameter}"
        rows += page
    return rows


@web_view
async def v2_orders(gateway: Gateway, account: str) -> Rows:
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
async def v2_fills(gateway: Gateway, account: str) -> Rows:
    path = f"/v2/account/activities/FILL?page_size={PAGE}"
    rows = await _v2_pages(gateway, account, path, "page_token", "id")
    names = ("qty", "price", "cum_qty", "leaves_qty")
    return [(row["symbol"], *(number(row[name]) for name in names)) for row in rows], [
        (one.symbol, one.last_qty, money(one.last_price), one.cum_qty, one.leaves_qty)
        for *_, one in reversed(gateway.world.truth.fills(account))
    ]


@web_view
async def v2_account(gateway: Gateway, account: str) -> Rows:
    sums = await gateway.get(account, "/v2/account")
    seen = [(number(sums["cash"]), number(sums["equity"]))] + [
        (one["symbol"], *(number(one[name]) for name in ("qty", "current_price", "market_value")))
        for one in await gateway.get(account, "/v2/positions")
    ]
    return seen, await expected_account(gateway.world, account)


@web_view
async def v2_bars_and_latest_trades(gateway: Gateway, account: str) -> Rows:
    truth, expected = gateway.world.truth, []
    seen: list[Any] = []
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
