"""Market data over FIX from a whole exchange with TLS and roles, while its services are killed."""

from __future__ import annotations

import asyncio

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.connections.http_client import get_json, get_text, is_ready
from replicated_exchange.harness.fix_subscriber import FixSubscriber, subscription
from replicated_exchange.harness.local import WITH_FIX_MARKET_DATA, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.protocols.fix_dictionary import VERSIONS

pytestmark = pytest.mark.embedded

GATEWAY = "gateway-market-data"
SYMBOLS = ("AAPL", "MSFT")
SESSION = '\n[[market_data_sessions]]\ncomp_id = "MD{}"\n'


async def subscribed(local, comp_id, version="FIX.4.4"):
    client = FixSubscriber(comp_id, VERSIONS[version])
    await client.log_on(local.config.addresses.fix_market_data[0])
    client.send(subscription("all", SYMBOLS))
    client.send(subscription("top", SYMBOLS, "01", depth=3))
    client.send("35=e|324=s|55=AAPL|263=1")
    await client.hears("35=f|326=17")
    return client


async def has_the_books_of_the_feed(local, client, *, has_all_trades):
    http = local.config.addresses.marketdata_http[0]
    await local.settle()
    for symbol in SYMBOLS:
        book = await get_json(http, f"/book/{symbol}?depth=1000")
        trades = (await get_json(http, f"/trades/{symbol}?limit=1000"))["trades"]
        assert trades
        own = client.books["all", symbol]
        assert own.last_price == book["last_price"]
        if has_all_trades:
            sold = [(row["price"], row["quantity"]) for row in reversed(trades)]
            assert own.trades[-1_000:] == sold
        for side, name in (("0", "bids"), ("1", "asks")):
            levels = [tuple(level.values()) for level in book[name]]
            assert own.levels(side) == levels
            assert client.books["top", symbol].levels(side) == levels[:3]
    assert client.problems == []


@pytest.mark.quick
async def test_subscribers_keep_the_books_of_the_feed_while_processes_are_killed(tmp_path):
    sessions = "".join(map(SESSION.format, range(1, len(VERSIONS) + 1)))
    async with embedded_exchange(tmp_path, WITH_FIX_MARKET_DATA, tls=True, more=sessions) as local:
        addresses = local.config.addresses
        clients = [await subscribed(local, f"MD{n}", name) for n, name in enumerate(VERSIONS, 1)]
        traders = [
            Trader(f"CLIENT{n}", addresses.fix[0], n, SYMBOLS, rate_per_s=150) for n in (1, 2)
        ]
        await asyncio.gather(*(trader.start() for trader in traders))

        async def trades_go_on():
            books = [clients[0].books["all", symbol] for symbol in SYMBOLS]
            before = [len(book.trades) for book in books]
            await wait_for(
                lambda: all(len(b.trades) > n + 3 for b, n in zip(books, before, strict=True)),
                "further trades arrive",
                30,
            )

        await trades_go_on()
        await local.kill(f"node-{await local.leader()}")
        await local.leader()
        await trades_go_on()
        await asyncio.gather(*(trader.stop_trading() for trader in traders))
        await settle([trader.ledger for trader in traders])
        for client in clients:
            await has_the_books_of_the_feed(local, client, has_all_trades=True)
            assert len(client.matching("35=W")) == 4
            assert not client.is_closed

        rows = {row["comp_id"]: row for row in await local.verb("sessions")}
        assert (rows["MD1"]["version"], rows["MD1"]["subscriptions"]) == ("FIX.4.2", 5)
        metrics = await get_text(addresses.fix_market_data_http[0], "/metrics")
        assert "exchange_fix_market_data_subscriptions 25.0" in metrics

        await local.kill(GATEWAY)
        await wait_for(lambda: all(each.is_closed for each in clients), "they know of it", 10)
        await local.restart(GATEWAY)
        await wait_for(lambda: is_ready(addresses.fix_market_data_http[0]), "it is ready", 30)
        client = await subscribed(local, "MD1")
        await has_the_books_of_the_feed(local, client, has_all_trades=False)

        await local.kill("marketdata")  # the gateway does not need it
        await local.verb("market", "halt", "AAPL")
        await client.hears("35=f|325=Y|326=2")

        source = local.config.source
        source.write_text(source.read_text().replace('"MD1"', '"MD9"'))
        local.config = load(source)
        changes = (await local.verb("sessions", "--reload"))["gateways"][GATEWAY]
        assert (changes["added"], changes["removed"]) == (["MD9"], ["MD1"])
        await client.hears("35=5|58=The exchange operator has removed this session")
        added = FixSubscriber("MD9")
        await added.log_on(addresses.fix_market_data[0])
        for each in (client, added):
            each.close()
        await asyncio.gather(*(trader.stop() for trader in traders))
