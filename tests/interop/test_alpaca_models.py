"""Requests and answers of `/v2` have every field of alpaca-py's models."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from support.alpaca_fields import defined
from support.alpaca_lab import Desk
from support.web_lab import web_lab

from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.interop
mappings = pytest.importorskip("alpaca.data.mappings")
data = pytest.importorskip("alpaca.data.requests")
models = pytest.importorskip("alpaca.trading.models")
requests = pytest.importorskip("alpaca.trading.requests")

REQUESTS = [
    *(("POST", "/v2/orders", kind) for kind in requests.OrderRequest.__subclasses__()),
    ("GET", "/v2/orders", requests.GetOrdersRequest),
    ("GET", "/v2/orders/{order_id}", requests.GetOrderByIdRequest),
    ("PATCH", "/v2/orders/{order_id}", requests.ReplaceOrderRequest),
    ("DELETE", "/v2/positions/{symbol}", requests.ClosePositionRequest),
    ("GET", "/v2/account/portfolio/history", requests.GetPortfolioHistoryRequest),
    ("GET", "/v2/assets", requests.GetAssetsRequest),
    ("GET", "/v2/calendar", requests.GetCalendarRequest),
    ("POST", "/v2/watchlists", requests.CreateWatchlistRequest),
    ("PUT", "/v2/watchlists/{watchlist_id}", requests.UpdateWatchlistRequest),
    ("GET", "/v2/stocks/bars", data.StockBarsRequest),
    ("GET", "/v2/stocks/bars/latest", data.StockLatestBarRequest),
    ("GET", "/v2/stocks/quotes/latest", data.StockLatestQuoteRequest),
    ("GET", "/v2/stocks/trades/latest", data.StockLatestTradeRequest),
    ("GET", "/v2/stocks/snapshots", data.StockSnapshotRequest),
]
OF_OPTIONS = {"impliedVolatility", "greeks"}


@pytest.mark.parametrize(("method", "path", "model"), REQUESTS)
def test_each_field_of_a_request_is_in_the_table(method: str, path: str, model: type) -> None:
    """tests/gateway/web/test_alpaca_fields.py shows that the gateway does what the table says."""
    names = {name.replace("symbol_or_symbols", "symbols") for name in model.model_fields}
    assert names - defined(method, path) == set()


def test_each_answer_is_valid_and_has_each_field_of_its_model(tmp_path: Path) -> None:
    async def run() -> None:
        async with web_lab(tmp_path, {"web.burst": "10000"}) as lab:
            key = await lab.add_user("ann")
            ann, bob = Desk(lab, key), Desk(lab, await lab.add_user("bob", "ACC2"))
            async with asyncio.timeout(scaled(30)), lab.http.ws_connect(lab.url("/stream")) as ws:
                await ws.send_json({"action": "auth", "key": key.key_id, "secret": key.secret})
                await ws.send_json({"action": "listen", "data": {"streams": ["trade_updates"]}})
                while (await ws.receive_json())["stream"] != "listening":
                    pass
                await ann.buys_from(bob, "AAPL", 10, "100.00")
                _, fill = [(await ws.receive_json())["data"] for _ in range(2)]
            watchlist = {"name": "mine", "symbols": ["AAPL"]}
            answers = [
                (models.TradeUpdate, fill),
                (models.Order, await ann.order("AAPL", "sell", 1, "105.00")),
                (models.TradeAccount, await ann.get("/v2/account")),
                (models.Position, await ann.get("/v2/positions/AAPL")),
                (models.TradeActivity, (await ann.get("/v2/account/activities"))[0]),
                (models.PortfolioHistory, await ann.get("/v2/account/portfolio/history")),
                (models.Asset, await ann.get("/v2/assets/AAPL")),
                (models.Clock, await ann.get("/v2/clock")),
                (models.Calendar, (await ann.get("/v2/calendar"))[0]),
                (models.Watchlist, await ann.ok("POST", "/v2/watchlists", watchlist)),
                (models.ClosePositionResponse, (await ann.ok("DELETE", "/v2/positions"))[0]),
                (requests.CancelOrderResponse, (await ann.ok("DELETE", "/v2/orders"))[0]),
                (models.ClosePositionResponse, (await ann.ok("DELETE", "/v2/positions"))[0]),
            ]
            await lab.verb(
                "kill-switch",
                "--account",
                "ACC1",
                "--status",
                "reducing",
                "--reason",
                "margin call",
            )
            answers.append((models.TradeAccount, await ann.get("/v2/account")))
            for model, answer in answers:
                names = {field.alias or name for name, field in model.model_fields.items()}
                assert names - set(answer) == set(), model
                model(**answer)

            snapshot = await ann.until("/v2/stocks/AAPL/snapshot", lambda found: found["dailyBar"])
            for mapping, answer in (
                (mappings.SNAPSHOT_MAPPING, snapshot),
                (mappings.BAR_MAPPING, snapshot["dailyBar"]),
                (mappings.QUOTE_MAPPING, snapshot["latestQuote"]),
                (mappings.TRADE_MAPPING, snapshot["latestTrade"]),
            ):
                assert set(mapping) - set(answer) <= OF_OPTIONS

    asyncio.run(run())
