"""A Trader through lost answers, failovers and outages, and its threads and sockets."""

import asyncio
import json
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Literal

import msgspec
import pytest
from support.web_lab import TWO_GATEWAYS, web_lab

from replicated_exchange import (
    AsyncTrader,
    Exchange,
    ExchangeError,
    OutcomeUnknown,
    Rejected,
    Trader,
    Unavailable,
    UpdatesLost,
    connect,
)
from replicated_exchange.clients import async_trader
from replicated_exchange.clients.gateways import OrderSocket
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.folders.certificates import AUTHORITY, MEMBERS, make_certificates
from replicated_exchange.gateway.web.v1 import stream
from replicated_exchange.gateway.web.v1.stream_orders import ACTIONS, StreamOrders
from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.slow


def key_of(exchange, account="ACC1"):
    return exchange.credentials(account)[2:]


def lose_next_answer(monkeypatch, method, meanwhile=lambda: None):
    """The gateway carries out the next such request, and then the connection breaks."""
    read, ask, lost = aiohttp.ClientResponse.read, OrderSocket.ask, []

    async def read_or_lose(response):
        data = await read(response)
        if response.method == method and not lost:
            lost.append(data)
            meanwhile()
            raise aiohttp.ServerDisconnectedError
        return data

    async def ask_or_lose(stream, request):
        answer = await ask(stream, request)
        if ACTIONS[request["action"]][0] == method and not lost:
            lost.append(answer)
            meanwhile()
            await stream._socket.close()
            raise ConnectionResetError
        return answer

    monkeypatch.setattr(aiohttp.ClientResponse, "read", read_or_lose)
    monkeypatch.setattr(OrderSocket, "ask", ask_or_lose)
    return lost


def test_a_request_whose_answer_is_lost_has_one_effect(ann, bob, monkeypatch):
    bob.sell("AAPL", 4, 100)
    lost = lose_next_answer(monkeypatch, "POST")
    order = ann.buy("AAPL", 10, 100)
    assert (len(lost), order.filled, len(order.fills), ann.orders()) == (1, 4, 1, [order])
    lost = lose_next_answer(monkeypatch, "PATCH")
    assert (order.replace(12).quantity, len(lost)) == (12, 1)
    lost = lose_next_answer(monkeypatch, "DELETE")
    assert (ann.cancel_all(), len(lost)) == (1, 1)
    lost = lose_next_answer(monkeypatch, "POST")
    with pytest.raises(Rejected, match="multiple of"):
        ann.buy("AAPL", 1, "99.001")
    events = [each.event for each in ann.updates(timeout=1)]
    assert events == ["accepted", "executed", "replaced", "canceled", "rejected"]


@pytest.mark.parametrize("is_recent", [True, False])
def test_orders_go_over_the_stream_unless_the_gateway_is_older(exchange, monkeypatch, is_recent):
    class OlderSubscription(msgspec.Struct, forbid_unknown_fields=True):
        action: Literal["subscribe", "unsubscribe"]
        symbols: list[str] = []
        orders: dict | None = None

    decode, take, subscriptions, actions = stream._decode, StreamOrders.take, [], []

    def decoded(text):
        if not is_recent:
            msgspec.json.decode(text, type=OlderSubscription)
        subscriptions.append(decode(text))
        return subscriptions[-1]

    async def taken(orders, sender, text):
        actions.append(json.loads(text)["action"])
        return is_recent and await take(orders, sender, text)

    monkeypatch.setattr(stream, "_decode", decoded)
    monkeypatch.setattr(StreamOrders, "take", taken)
    ann = exchange.trader("ACC1")
    order = ann.buy("AAPL", 10, 99)
    assert next(each for each in ann.watch_quotes("AAPL", timeout=5) if each.bid).bid == 99
    assert (order.replace(5).cancel().status, order.quantity) == ("canceled", 5)
    assert [each for each in actions if each != "subscribe"] == [*ACTIONS] * is_recent
    assert {each.intervalMs for each in subscriptions} == {20 if is_recent else None}


def test_a_copy_on_the_next_day_is_no_second_order(monkeypatch):
    with Exchange() as exchange, connect(exchange.web_url, *key_of(exchange)) as ann:

        def next_day():
            for step in ("close", "end-day", "open"):
                exchange.run("market", step)

        exchange.trader("ACC2").sell("AAPL", 100, 100, time_in_force="gtc")
        lost = lose_next_answer(monkeypatch, "POST", next_day)
        assert ann.buy("AAPL", 10, 100).filled == 10
        assert (len(lost), ann.position("AAPL")) == (1, 10)


@pytest.mark.parametrize("knows_the_field", [True, False])
def test_a_repeat_after_an_unknown_outcome_is_safe_on_the_next_day(
    exchange, ann, bob, monkeypatch, knows_the_field
):
    """Either the gateway finds the first order by its time, or the trader among its orders."""
    ask, dated = OrderSocket.ask, []

    async def never_answered(socket, request):
        await ask(socket, request)
        await asyncio.Event().wait()

    async def passed_on(socket, request):
        dated.append("firstSent" in request["order"])
        if dated[-1] and not knows_the_field:
            request = request | {"order": request["order"] | {"firstSentOfLater": 1}}
        return await ask(socket, request)

    async def lost(*_):
        await asyncio.Event().wait()

    bob.sell("AAPL", 100, 100, time_in_force="gtc")
    ann._core._gateways.timeout_s = 5
    for name, attempt in ("1", never_answered), ("2", lost):
        monkeypatch.setattr(OrderSocket, "ask", attempt)
        ann._core._gateways.url = ann._core._gateways.socket.url
        with pytest.raises(OutcomeUnknown):
            ann.buy("AAPL", 10, 100, client_order_id=name)
    ann._core._gateways.url = ann._core._gateways.socket.url
    monkeypatch.setattr(OrderSocket, "ask", passed_on)
    exchange.run("market", "end-day")
    exchange.advance(seconds=310)
    exchange.run("market", "open")
    if knows_the_field:  # the first order is no longer on the page that the trader reads
        monkeypatch.setattr(async_trader, "_PAGE", 1)
        ann.buy("AAPL", 1, 99)
    for name, shares in ("1", 10), ("2", 20), ("1", 30):
        assert ann.buy("AAPL", 10, 100, client_order_id=name).filled == 10
        assert ann.position("AAPL") == shares
    assert dated == ([False, True, True, False] if knows_the_field else [True, False, False])


@pytest.mark.parametrize("own_id", [None, "rebalance"])
def test_a_restarted_bot_repeats_its_order_safely_on_a_later_day(exchange, ann, bob, own_id):
    bob.sell("AAPL", 100, 100, time_in_force="gtc")
    saved = {"first_sent": exchange.now} if own_id else {}
    first = ann.buy("AAPL", 10, 100, client_order_id=own_id, **saved)
    exchange.run("market", "end-day")
    exchange.advance(hours=20)
    exchange.run("market", "open")
    again = ann.buy("AAPL", 10, 100, client_order_id=first.client_order_id, **saved)
    assert (again.id, ann.position("AAPL")) == (first.id, 10)
    today = {"first_sent": exchange.now} if own_id else {}
    assert ann.buy("AAPL", 10, 100, client_order_id=own_id, **today).id != first.id
    assert ann.position("AAPL") == 20


def test_updates_are_neither_lost_nor_doubled_through_kills(exchange, ann, bob):
    order = ann.sell("AAPL", 10, 100)
    quotes = ann.watch_quotes("AAPL", timeout=5)
    next(quotes)
    bob.buy("AAPL", 1, 100)
    exchange.kill_leader()
    bob.buy("AAPL", 2, 100)
    exchange.kill("gateway-web-1")
    bob.buy("AAPL", 3, 100)
    exchange.kill("gateway-web-2")
    exchange.restart("gateway-web-1")
    bob.buy("AAPL", 4, 100)
    assert [each.quantity for each in order.wait(30).fills] == [1, 2, 3, 4]
    assert [each.filled for each in ann.updates(timeout=6)] == [0, 1, 3, 6, 10]
    assert list(quotes)[-1].volume == 10
    assert bob.position("AAPL") == 10


def test_without_a_majority_the_outcome_is_unknown_and_a_copy_finds_it(exchange, ann):
    ann._core._gateways.timeout_s = 12
    followers = sorted({"node-1", "node-2", "node-3"} - {exchange.leader})
    for name in followers:
        exchange.kill(name)
    with pytest.raises(OutcomeUnknown, match="repeat it with client_order_id") as unknown:
        ann.buy("AAPL", 10, 99)
    with pytest.raises(Unavailable, match="changed nothing"):
        ann.open_orders()
    for name in followers:
        exchange.restart(name)
    assert ann.buy("AAPL", 10, 99, client_order_id=unknown.value.client_order_id).is_open
    assert [each.client_order_id for each in ann.orders()] == [unknown.value.client_order_id]


def test_a_copy_after_a_long_outage_may_be_rejected_as_stale(exchange, ann):
    killed = [exchange.kill_leader(), exchange.kill_leader()]
    with pytest.raises(OutcomeUnknown) as unknown:
        ann.buy("AAPL", 2, 96)
    for name in killed:
        exchange.restart(name)
    exchange.settle()
    with pytest.raises(Rejected, match="another client order ID") as refusal:
        ann.buy("AAPL", 2, 96, client_order_id=unknown.value.client_order_id)
    assert (refusal.value.reason, ann.open_orders()) == ("EXCHANGE_WAS_AWAY", [])


def test_an_order_that_reached_no_gateway_has_changed_nothing(exchange, ann):
    exchange.kill("gateway-web-1")
    exchange.kill("gateway-web-2")
    exchange.advance(seconds=1)
    assert not ann.is_connected
    with pytest.raises(Unavailable, match="changed nothing"):
        ann.buy("AAPL", 10, 99)
    exchange.restart("gateway-web-2")
    assert ann.orders() == []


def test_a_trader_that_is_ahead_of_the_exchange_reports_the_loss_once(exchange, ann):
    """As after a restore from an older backup."""
    order = ann.buy("AAPL", 10, 99)
    ann._core._stream.position += 1_000_000
    ann._core._orders.take(order.raw | {"orderId": "77"})
    (undone,) = set(ann._core._orders.open.values()) - {order}
    exchange.kill("gateway-web-1")
    exchange.advance(seconds=3)
    with pytest.raises(UpdatesLost, match="read orders, fills and positions again"):
        list(ann.updates(timeout=1))
    assert (order.status, undone.status, undone.reason) == ("open", "unknown", "END_NOT_KEPT")
    order.cancel()
    assert [each.event for each in ann.updates(timeout=1)] == ["canceled"]


def test_a_revoked_key_ends_a_wait_with_the_sentence_of_the_exchange(exchange, ann):
    order = ann.buy("AAPL", 10, 99)
    exchange.run("users revoke", exchange.credentials("ACC1").user)
    with pytest.raises(Rejected) as refusal:
        order.wait(30)
    assert refusal.value.code == 40110000


def test_connect_explains_what_is_wrong(live):
    threads = set(threading.enumerate())
    key_id, secret = key_of(live)
    with pytest.raises(Rejected) as refusal:
        connect(live.web_url, key_id, "wrong")
    assert refusal.value.code == 40110000
    with pytest.raises(ValueError, match="http://127"):
        connect("localhost:8080", key_id, secret)
    with pytest.raises(ValueError, match="secret is empty"):
        connect(live.web_url, key_id, None)
    with pytest.raises(ValueError, match="secret contains a line break"):
        connect(live.web_url, key_id, f"{secret}\n{secret}")
    connect(live.web_url, f" {key_id}", f"{secret}\n").close()
    with pytest.raises(ValueError, match="not encrypted"):
        connect(live.web_url, key_id, secret, tls="ca.pem")
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{deaf.getsockname()[1]}"
        with pytest.raises(Unavailable, match="no web gateway answers"):
            connect(url, key_id, secret)
        with connect([url, live.web_url], key_id, secret) as trader:
            assert repr(trader) == f"<Trader of ACC1 at {live.web_url}>"
    assert not [each for each in set(threading.enumerate()) - threads if each.name == "trader"]


def test_the_timeout_also_bounds_a_connection_to_a_silent_port(exchange):
    key, run = key_of(exchange), exchange._driver.run
    silent = f"http://127.0.0.1:{exchange.fix_address.port}"
    start = exchange.now
    with pytest.raises(Unavailable, match="no web gateway answers"):
        Trader(silent, *key, timeout=3, run=run)
    assert (exchange.now - start).total_seconds() == pytest.approx(3, abs=0.1)
    with Trader([silent, exchange.web_url], *key, timeout=3, run=run) as trader:
        assert trader.url == exchange.web_url
    assert (exchange.now - start).total_seconds() < 6


def test_a_trader_that_a_fork_has_copied_says_to_connect_again(live):
    program = """if True:
        import os, signal, sys, warnings
        from replicated_exchange import ExchangeError, connect
        warnings.filterwarnings("ignore", ".*multi-threaded")  # Python warns of this mistake, too
        with connect(*sys.argv[1:]) as trader:
            if os.fork() == 0:
                signal.alarm(60)
                try:
                    trader.cash()
                except ExchangeError as error:
                    trader.close()
                    with connect(*sys.argv[1:]) as own:
                        print(error, trader.is_connected, own.account, flush=True)
                os._exit(0)
            os.wait()
            print(trader.portfolio().account)
    """
    command = [sys.executable, "-c", program, live.web_url, *key_of(live)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=scaled(120), check=True)
    assert done.stdout.endswith("connect again after the fork False ACC1\nACC1\n")


async def test_a_trader_works_inside_a_loop_and_its_end_wakes_other_threads(live):
    trader = connect(live.web_url, *key_of(live))
    order = trader.buy("MSFT", 1, 99)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(order.wait)
        trader.sync()
        trader.close()
        assert isinstance(waiting.exception(30), ExchangeError)
    trader.close()
    with pytest.raises(ExchangeError, match="closed"):
        order.cancel()


def test_a_program_imports_nothing_early_and_leaves_no_thread_or_socket(live):
    program = """if True:
        import os, sys, threading
        before = set(sys.modules)
        import replicated_exchange
        assert set(sys.modules) - before == {"replicated_exchange"}
        connect = replicated_exchange.connect
        import aiohttp.connector
        aiohttp.connector.DefaultResolver = aiohttp.AsyncResolver  # as if aiodns were installed
        descriptors = os.listdir("/dev/fd")
        with connect(*sys.argv[1:]) as trader:
            trader.buy("TSLA", 1, 99).cancel()
            unfinished = trader.updates()
            next(unfinished)
        assert (os.listdir("/dev/fd"), threading.active_count()) == (descriptors, 1)
    """
    url = live.web_url.replace("127.0.0.1", "localhost")
    done = subprocess.run(
        [sys.executable, "-X", "dev", "-c", program, url, *key_of(live)],
        capture_output=True,
        text=True,
        timeout=scaled(120),
        check=False,
    )
    assert (done.returncode, "Warning" in done.stderr) == (0, False), done.stderr


@pytest.mark.processes
async def test_orders_in_flight_survive_kills_of_real_processes_over_tls(tmp_path):
    make_certificates(tmp_path / "tls", [], for_members=True)
    changes = TWO_GATEWAYS | {
        "web.requests_per_minute": "60000",
        "web.burst": "10000",
        "web.tls_certificate": f'"{tmp_path}/tls/{MEMBERS}.pem"',
        "web.tls_key": f'"{tmp_path}/tls/{MEMBERS}.key"',
    }
    async with web_lab(tmp_path, changes) as lab:
        urls = [lab.url("", n).replace("127.0.0.1", "localhost") for n in (1, 2)]
        keys = [await lab.add_user("ann"), await lab.add_user("bob", "ACC2")]
        with pytest.raises(Unavailable, match="certificate verify failed"):
            await AsyncTrader(urls, *keys[0][1:3]).start()
        ann, bob = (AsyncTrader(urls, *key[1:3], tls=tmp_path / "tls" / AUTHORITY) for key in keys)
        async with ann, bob:
            sale, bought = await ann.sell("AAPL", 1_000, 100), []

            async def buy():
                for _ in range(10):
                    try:
                        bought.append(await bob.buy("AAPL", 1, 100))
                    except Rejected as refusal:  # on a busy machine, an election can take long
                        assert refusal.reason == "EXCHANGE_WAS_AWAY"  # noqa: PT017

            for victim in (f"node-{await lab.exchange.leader()}", "gateway-web-1"):
                buyers = asyncio.gather(*(buy() for _ in range(5)))
                enough = len(bought) + 5
                while len(bought) < enough:  # noqa: ASYNC110
                    await asyncio.sleep(0)
                await lab.exchange.kill(victim)
                await buyers
            await ann.sync()
            count = len(bought)
            assert count > 50
            assert {each.filled for each in bought} == {1}
            assert (await bob.position("AAPL"), sale.filled, len(sale.fills)) == (count,) * 3
            assert [x.filled async for x in ann.updates(timeout=0)] == [*range(count + 1)]
            with pytest.raises(TypeError, match=r"await trader\.cancel"):
                sale.cancel()
