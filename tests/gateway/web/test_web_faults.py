"""`exchange sim provoke` for web accounts."""

import asyncio
from datetime import timedelta

import pytest

from replicated_exchange import CommandFailed, Exchange, Rejected, Unavailable
from replicated_exchange.gateway.web import faults

pytestmark = pytest.mark.slow

START = "2027-03-01T10:00"


@pytest.fixture(scope="module", params=[1, 2], ids=["one partition", "two partitions"])
def shared(request):
    with Exchange(start=START, instruments=["AAPL", "ZZ"], partitions=request.param) as started:
        yield started


@pytest.fixture
def venue(shared):
    yield shared
    shared.provoke("clear", "ACC1")
    for account in ("ACC1", "ACC2"):
        shared.trader(account).cancel_all()


def last_fault(venue):
    return [row for row in venue.provoke("list", "ACC1") if "--order" not in row["fault"]][-1]


def test_a_rejection_meets_only_the_chosen_requests_of_one_account(venue):
    venue.provoke("reject", "ACC1", status=403, text="No funds")
    trader = venue.trader("ACC1")
    assert venue.trader("ACC2").buy("ZZ", 1, "98.00").is_open
    with pytest.raises(Rejected, match="No funds") as refusal:
        trader.buy("ZZ", 10, "99.00", client_order_id="a")
    assert refusal.value.reason == "BUYING_POWER"
    order = trader.buy("ZZ", 10, "99.00", client_order_id="a")
    for subject in ("order", "replace", "cancel"):
        venue.provoke("reject", "ACC1", of=subject)
    assert trader.buy("ZZ", 10, "99.00", client_order_id="a") is order
    for request in (lambda: order.replace(5), order.cancel, lambda: trader.buy("ZZ", 1, "99.00")):
        with pytest.raises(Rejected, match="test exchange's operator"):
            request()
        request()


@pytest.mark.parametrize("status", [429, 503])
def test_the_client_repeats_an_order_after_a_passing_refusal(venue, status):
    venue.provoke("reject", "ACC1", status=status, count=2)
    assert [venue.trader().buy("ZZ", 1, "99.00")] == venue.trader().open_orders()
    assert last_fault(venue)["state"] == "done"
    assert last_fault(venue)["result"].endswith(f"status {status}")


def test_an_open_order_is_filled_in_part_and_then_canceled(venue):
    order = venue.trader().buy("ZZ", 100, "100.00")
    venue.provoke("fill", "ACC1", quantity=40)
    assert (order.status, order.filled) == ("partially_filled", 40)
    with pytest.raises(CommandFailed, match="only 60 open shares"):
        venue.provoke("fill", "ACC1", quantity=61)
    venue.provoke("cancel", "web-ACC1", order=order.client_order_id)
    assert (order.status, order.filled) == ("canceled", 40)


@pytest.mark.parametrize(
    ("quantity", "price", "options", "filled"),
    [
        (10, "100.00", {}, 4),
        (10, "market", {}, 4),
        (10, "100.00", {"take_profit": "101.00", "stop_loss": "99.00"}, 4),
        (None, "100.00", {"notional": 1_000}, 4),
        (None, "market", {"notional": 1_000}, 0),
    ],
)
def test_the_next_order_is_filled_in_part(venue, quantity, price, options, filled):
    venue.provoke("fill", "ACC1", next=True, quantity=4)
    order = venue.trader().buy("ZZ", quantity, price, **options)
    assert last_fault(venue)["state"] == ("done" if filled else "refused")
    assert order.filled == filled


def test_delayed_requests_keep_their_order_and_are_bounded(venue, monkeypatch):
    monkeypatch.setattr(faults, "DELAYED_MAX", 2)
    client = venue.trader()._core
    venue.provoke("delay", "ACC1", ms=3_000)

    async def three_orders():
        first = asyncio.gather(*(client.buy("ZZ", shares, "99.00") for shares in (1, 2)))
        await asyncio.sleep(0.1)
        with monkeypatch.context() as patch:
            patch.setattr(client._gateways, "timeout_s", 1)
            with pytest.raises(Unavailable, match="2 requests are delayed"):
                await client.buy("ZZ", 3, "99.00")
        await first

    before = venue.now
    venue._driver.run(three_orders())
    assert (venue.now - before) // timedelta(seconds=1) == 3
    assert [each.quantity for each in venue.trader().open_orders()] == [1, 2]


def test_clear_ends_a_delay(venue):
    client = venue.trader()._core
    venue.provoke("delay", "ACC1", ms=600_000)

    async def order():
        return asyncio.create_task(client.buy("ZZ", 1, "99.00"))

    entering = venue._driver.run(order())
    assert venue.trader().open_orders() == []
    venue.provoke("clear", "ACC1")
    assert entering.result().is_open


@pytest.mark.parametrize("options", [{}, {"logout": True}, {"after_order": True}])
def test_an_order_is_entered_once_around_a_lost_connection(venue, options):
    streams = [venue.trader(each)._core._stream for each in ("ACC1", "ACC2")]
    sockets = [each._socket for each in streams]
    venue.provoke("disconnect", "ACC1", **options)
    assert [venue.trader().buy("ZZ", 1, "99.00")] == venue.trader().open_orders()
    venue.advance(seconds=1)
    assert [each.closed for each in sockets] == [True, False]
    assert (sockets[0].close_code == 1001) is ("logout" in options)


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("garble ACC1", "only a FIX session"),
        ("reject ACC1 --session-level", "give an account --status"),
        ("reject CLIENT1 --status 429", "--status is for an account"),
        ("disconnect ACC1 --logout --after-order", "--logout or --after-order"),
        ("disconnect ACC3", "no open stream"),
        ("fill ACC1", "no open order"),
        ("reject ACC4", "exchange users add"),
    ],
)
def test_a_fault_that_does_not_fit_is_refused(venue, words, cause):
    venue.credentials("ACC1"), venue.credentials("ACC3")
    with pytest.raises(CommandFailed, match=cause):
        venue.run(f"sim provoke {words}")


def test_two_gateways_fill_once_and_a_restart_repeats_nothing():
    ports = {
        "web": ["127.0.0.1:8080", "127.0.0.1:8079"],
        "web_http": ["127.0.0.1:8091", "127.0.0.1:8092"],
    }
    with Exchange(start=START, settings={"addresses": ports}) as venue:
        trader = venue.trader()
        order = trader.buy("AAPL", 100, "100.00")
        venue.provoke("reject", "ACC1", of="cancel")
        venue.kill_leader()
        with pytest.raises(Rejected):
            order.cancel()
        assert "still pending at gateway-web-2" in last_fault(venue)["result"]
        venue.provoke("fill", "ACC1", quantity=10)
        venue.kill("gateway-web-1")
        venue.kill("gateway-fix")
        venue.provoke("fill", "ACC1", quantity=5)
        venue.restart("gateway-web-1")
        venue.settle()
        assert [each.quantity for each in trader.fills()] == [10, 5]


def test_no_other_exchange_has_faults():
    with Exchange(start=START, settings={"fix.test_exchange": False}) as venue:
        venue.kill("gateway-fix")  # so the web gateway has to say it
        with pytest.raises(CommandFailed, match="not a test exchange"):
            venue.provoke("reject", "ACC1")
        assert venue.trader().buy("AAPL", 1, "99.00").is_open


def test_the_list_has_the_faults_of_fix_also_without_a_web_gateway():
    with Exchange(start=START) as venue:
        for name in ("CLIENT1", "ACC1"):
            venue.provoke("reject", name)
        assert [row["session"] for row in venue.provoke("list")] == ["CLIENT1", "web-ACC1"]
        venue.kill("gateway-web-1")
        assert [row["session"] for row in venue.provoke("list")] == ["CLIENT1"]
