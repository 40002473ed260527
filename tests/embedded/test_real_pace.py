"""An exchange with a time of its own, and outside clients that have the machine's."""

import asyncio
import json
import time
import warnings
from urllib.request import Request, urlopen

import pytest

from replicated_exchange import Exchange, connect
from replicated_exchange.clients.fix_client import FixClient, FixClientError, new_order_single
from replicated_exchange.protocols.fix import parse_utc_timestamp

pytestmark = pytest.mark.slow

MARKET = {"instruments": ["AAPL"], "settings": {"trading_day.enabled": True}, "real_pace": True}


def ask(url, body=None, **headers):
    with urlopen(Request(url, body, headers)) as answer:
        return json.load(answer)


@pytest.mark.parametrize("year", [2019, 2047])  # 1 March is a Friday in both
def test_clients_stay_logged_on_through_the_close_and_a_weekend(year):
    async def fix_client(exchange):
        reports = asyncio.Queue()
        client = FixClient(exchange.fix_address, "CLIENT2", lambda m, _: reports.put_nowait(m))

        async def report(status):
            async with asyncio.timeout(60):
                while (message := await reports.get()).get(39) != status:
                    assert message.get(39) != "8", message.get(58)
            return message

        await client.start()
        client.send("D", new_order_single("A", "AAPL", "2", 10, "100.00", time_in_force="1"))
        assert (await report("0")).get(60).startswith(f"{year}0301")
        await asyncio.to_thread(exchange.jump_to, f"{year}-03-04T09:31")
        before_ns = time.time_ns() // 10**9 * 10**9
        assert trader.buy("AAPL", 10, "100.00").filled == 10
        fill = await report("2")
        assert fill.get(60).startswith(f"{year}0304")
        assert before_ns <= parse_utc_timestamp(fill.get(52)) <= time.time_ns()
        exchange.provoke("resend-request", "CLIENT2")  # the gateway checks the age of a copy
        client.send("D", new_order_single("B", "AAPL", "2", 1, "101.00"))
        await report("0")
        assert client.disconnects == 0
        await client.stop()

        late = FixClient(exchange.fix_address, "CLIENT3", print, reconnect=False)
        late.clock_ns = lambda: time.time_ns() - 3_600 * 10**9
        with pytest.raises(FixClientError, match="SendingTime"):
            await late.start()

    with Exchange(start=f"{year}-03-01T15:00", **MARKET) as exchange:
        url, (_, _, key_id, secret) = exchange.web_url, exchange.credentials("ACC1")
        form = f"grant_type=client_credentials&client_id={key_id}&client_secret={secret}"
        token = ask(f"{url}/oauth2/token", form.encode())["access_token"]
        with connect(url, key_id, secret) as trader:
            socket = trader._core._stream._socket
            for_the_day = trader.buy("AAPL", 1, "95.00")
            asyncio.run(fix_client(exchange))
            assert for_the_day.status == "expired"
            assert trader._core._stream._socket is socket
        clock = ask(f"{url}/v2/clock", Authorization=f"Bearer {token}")
        assert clock["is_open"]
        assert clock["timestamp"].startswith(f"{year}-03-04")


def test_simulated_traders_and_a_new_leader_continue_after_a_night():
    with Exchange(start="2019-03-04T15:00", traders=True, **MARKET) as exchange:
        exchange.kill_leader()
        exchange.advance(hours=19)
        quotes = exchange.trader().watch_quotes("AAPL", timeout=60)
        quote = next(each for each in quotes if each.bid and each.ask)
        assert f"{quote.time:%F %H}" == "2019-03-05 15"


def test_market_data_and_a_spare_send_with_the_time_of_their_clients():
    async def clients(exchange):
        books, reports = asyncio.Queue(), asyncio.Queue()
        first, spare = exchange.fix_addresses
        orders = FixClient(first, "CLIENT1", lambda m, _: reports.put_nowait(m), spare=spare)
        address = exchange.address("fix_market_data")
        data = FixClient(address, "MD1", lambda m, _: books.put_nowait(m), reset_numbers=True)
        await asyncio.gather(orders.start(), data.start())
        orders.send("D", new_order_single("A", "AAPL", "2", 10, "100.00", time_in_force="1"))
        assert (await reports.get()).get(39) == "0"
        await asyncio.to_thread(exchange.jump_to, "09:31")
        data.send("V", [(262, "a"), (263, 0), (264, 0), (267, 1), (269, 1), (146, 1), (55, "AAPL")])
        assert ((await books.get()).get(271), data.disconnects, orders.disconnects) == ("10", 0, 0)
        exchange.kill("gateway-fix" if exchange.fix_address == first else "gateway-fix-spare")
        exchange.trader("ACC2").buy("AAPL", 10, "100.00")
        while (fill := await reports.get()).get(39) != "2":
            pass
        assert fill.get(122) <= fill.get(52) < fill.get(60)
        await asyncio.gather(orders.stop(), data.stop())

    with Exchange(start="2047-03-04T15:00", spares=True, **MARKET) as exchange:
        asyncio.run(asyncio.wait_for(clients(exchange), 90))


def test_an_address_warns_only_in_virtual_time():
    with Exchange(start="2027-03-01T10:00") as exchange, pytest.warns(match="real_pace=True"):
        assert exchange.web_url
    with Exchange(real_pace=True) as exchange, warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)
        assert exchange.web_url
        exchange.advance(hours=2)
        assert exchange.now.timestamp() > time.time() + 3_600


@pytest.mark.parametrize("wrong", [{"real_pace": 2}, {"real_pace": True, "seed": 1}])
def test_wrong_arguments_are_refused(wrong):
    with pytest.raises(ValueError, match="real_pace"):
        Exchange(start="2027-03-01T10:00", **wrong)
