"""A bug in one message of FIX, OUCH or a venue costs that message or that session."""

import pytest
from fix_script import ScriptPlayer
from ouch_script import OuchScriptPlayer
from router_lab import Lab
from support.embedded import embedded_exchange
from support.injected_bugs import InjectedBug
from support.ouch_trader import OuchTrader
from support.spare_lab import COPIES, Member, spare_lab
from support.web_lab import web_lab

from replicated_exchange.cluster import client
from replicated_exchange.cluster.errors import InvalidCommand
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.gateway.fix import trading
from replicated_exchange.gateway.fix.application import reports, request_templates
from replicated_exchange.gateway.fix.partitions import joins
from replicated_exchange.gateway.fix.session_layer.session import FixSession
from replicated_exchange.gateway.ouch import order_entry as ouch_entry
from replicated_exchange.gateway.ouch import request_templates as ouch_templates
from replicated_exchange.gateway.router import children
from replicated_exchange.gateway.router.prices import VenuePrices
from replicated_exchange.harness.fix_subscriber import FixSubscriber
from replicated_exchange.marketdata.fix.subscriptions import Subscriber
from replicated_exchange.oms.events import EventKind
from replicated_exchange.protocols.fix import FixDecoder
from replicated_exchange.protocols.fix_validation import FixDictionary
from replicated_exchange.protocols.ouch50_messages import EnterOrder

pytestmark = pytest.mark.usefixtures("abandoned_stores")

LOGON = "35=A|98=0|108=30"
ORDER = "35=D|55=AAPL|54=1|38=10|40=2|44=100|60=20240102-09:30:00"
AGAIN = "43=Y|122=20240102-09:30:00"
ODD = "97=Y"
"""The compiled core leaves such an order to Python."""


def answers(player, *lines):
    before = len(player.output)
    return [line for line in player.play(list(lines))[before:] if "<-" in line[:4]]


def is_odd(message, *_):
    return message.get(97) == "Y"


@pytest.fixture
def fix(tmp_path):
    """CLIENT2 has an order with cancel on disconnect, which is still open at the end."""
    player = ScriptPlayer(tmp_path)
    player.play([f"-> {LOGON}|34=1", f"2-> {LOGON}|34=1|8013=Y", f"2-> {ORDER}|34=2|11=other"])
    yield player
    (status,) = answers(player, "2-> 35=H|34=3|11=other|55=AAPL|54=1")
    assert "|39=0|" in status


@pytest.mark.parametrize("date", ["00010101", "16000101", "99991231"])
@pytest.mark.parametrize("time_in_force", "06")
def test_an_unset_date_is_rejected_and_a_real_one_is_accepted(fix, date, time_in_force):
    (answer,) = answers(fix, f"-> {ORDER}|34=2|11=a|59={time_in_force}|126={date}-00:00:00")
    assert "|150=8|" in answer
    assert "ExpireTime(126)" in answer
    assert "|150=0|" in answers(fix, f"-> {ORDER}|34=3|11=a|59=6|126=20240103-00:00:00")[0]


@pytest.mark.parametrize("place", ["translation", "packing", "dictionary"])
def test_a_bug_in_a_fix_request_rejects_it(fix, bug, monkeypatch, place):
    if place == "translation":
        bug.into(trading, "translate", is_odd, afterwards=True)
        bug.into(request_templates, "translate", is_odd)
    elif place == "packing":
        usual = trading.translate
        bug.expect(OverflowError)
        monkeypatch.setattr(trading, "translate", lambda *a: (*usual(*a), *[(2**70,)] * is_odd(*a)))
    else:
        bug.into(FixDictionary, "validate", lambda _, message: is_odd(message))
    (rejection,) = answers(fix, f"-> {ODD}|{ORDER}|34=2|11=a")
    assert "|45=2|" in rejection
    assert "internal error" in rejection
    assert bug.reported[-1] == "message 2 of CLIENT1 is rejected"
    assert len(answers(fix, "drop", f"-> {LOGON}|34=3")) == 1, "nothing is requested again"
    assert "|150=0|" in answers(fix, f"-> {ORDER}|34=4|11=a")[0], "its name was never used"


@pytest.mark.parametrize("place", ["decoder", "session"])
def test_a_bug_in_the_session_layer_ends_the_connection_and_loses_nothing(
    fix, bug, monkeypatch, place
):
    fix.play(["hold", f"-> {ORDER}|34=2|11=before"])
    if place == "decoder":
        bug.into(FixDecoder, "split", lambda _, data: ODD.encode() in data)
    else:
        bug.into(FixSession, "receive", lambda _, message, *rest: is_odd(message), afterwards=True)
    assert "internal error" in answers(fix, f"-> {ODD}|{ORDER}|34=3|11=a")[-1]
    assert bug.reported == ["CLIENT1 is disconnected"]
    monkeypatch.undo()
    assert "|7=3|16=3" in answers(fix, "auto", f"-> {LOGON}|34=4")[-1]
    (accepted,) = answers(fix, f"-> {AGAIN}|{ORDER}|34=3|11=a")
    assert "|150=0|" in accepted


def test_a_bug_in_the_answer_to_a_logon_costs_that_attempt(fix, bug):
    bug.into(FixSession, "logon_answer", lambda _, logon, next_in: logon.get(383))
    assert not [
        line for line in answers(fix, "drop", f"-> {LOGON}|34=2|383=9999") if "35=A" in line
    ]
    assert bug.reported == ["CLIENT1 is disconnected"]
    assert "35=A" in answers(fix, f"-> {LOGON}|34=3")[0]


@pytest.mark.embedded
async def test_a_report_that_fails_is_the_same_news_at_the_spare_and_the_drop_copy(
    tmp_path, bug, monkeypatch
):
    usual = reports.ORDER_REPORTS[EventKind.ORDER_ACCEPTED]

    def fails_for_sales(event, *more):
        if event[6] == 2:
            raise InjectedBug
        return usual(event, *more)

    monkeypatch.setitem(reports.ORDER_REPORTS, EventKind.ORDER_ACCEPTED, fails_for_sales)
    async with spare_lab(tmp_path) as lab:
        member, desk = await lab.member(), await lab.member("RISK1", DROP_COPY)
        sale, purchase = member.order("2", 10, "101"), member.order("1", 10, "99")
        for each in member, desk:
            await lab.answered(each, purchase)
            (news,) = (one for one in each.messages if one.msg_type == "B")
            assert f"ClOrdID(11) {sale!r}." in news.get(58)
        await lab.check_stores()
        await lab.check_stores("RISK1", COPIES)
        assert "WARNING: gateway-fix has had 1 internal error," in await lab.exchange.output(
            "status"
        )
        await lab.lose_machine()
        await lab.answered(member, member.order("1", 10, "101"))
        await lab.answered(member, sale)
        assert member.answers(sale)[0].get(39) == "2"


@pytest.mark.embedded
async def test_a_session_of_all_partitions_continues(tmp_path, bug):
    bug.into(trading, "translate", is_odd)
    bug.into(joins.JOINS["x"], "finish")
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        member = Member(exchange.config, "CLIENT1")
        await member.client.start()
        member.client.send("H", [(97, "Y"), (11, "a"), (55, "MSFT"), (54, 1)])
        member.client.send("AF", [(97, "Y"), (584, "b"), (585, 7)])
        member.client.send("x", [(320, "c"), (559, 4)])
        await exchange.until(lambda: len(member.messages) == 3, "all are answered")
        assert [each.get(379) for each in member.messages] == ["a", "b", "c"]
        name = member.order("1")
        await exchange.until(lambda: member.answers(name), "the order is accepted")
        await member.client.stop()


@pytest.mark.embedded
@pytest.mark.parametrize("method", ["receive", "serve"])
async def test_a_subscriber_of_market_data_is_logged_out(tmp_path, bug, method):
    failures = [True]
    bug.into(Subscriber, method, lambda *_: failures and failures.pop())
    async with embedded_exchange(tmp_path, with_pages=True) as exchange:
        for expected in ("35=5", "35=W"):
            client = FixSubscriber("MD1")
            await client.log_on(exchange.config.addresses.fix_market_data[0])
            client.send("35=V|262=a|263=1|264=0|265=1|267=1|269=0|146=1|55=AAPL")
            await client.hears(expected)
            client.close()
    assert len(bug.reported) == 1


def test_a_bug_in_an_ouch_request_ends_the_connection_behind_the_earlier_ones(tmp_path, bug):
    for module in ouch_entry, ouch_templates:
        bug.into(module, "translate", lambda message, *_: message[5:6] == b"S")
    order = "EnterOrder user_ref_num={} side={} quantity=1 symbol=AAPL price=100.00".format
    player = OuchScriptPlayer(tmp_path)
    player.play(["-> login", "2-> login"])
    assert "internal error" in answers(player, f"-> {order(1, 'B')} ; {order(2, 'S')}")[0]
    assert bug.reported[-1] == "OUCH1 is disconnected"
    assert "OrderAccepted" in answers(player, f"2-> {order(1, 'B')}")[-1]
    again = answers(player, "-> login from=1", f"-> {order(2, 'B')}")
    assert sum("OrderAccepted" in line for line in again) == 2


@pytest.mark.embedded
@pytest.mark.parametrize(("partitions", "answer"), [(1, "3"), (2, "B")])
async def test_each_client_learns_that_the_leader_has_not_taken_its_command(
    tmp_path, bug, monkeypatch, partitions, answer
):
    usual, prices = client.ClusterClient.submit_packed, (client.pack(99_0000), client.pack("x"))

    def spoiled(self, commands, count):
        return usual(self, commands.replace(*prices), count)

    bug.expect(InvalidCommand)
    monkeypatch.setattr(client.ClusterClient, "submit_packed", spoiled)
    monkeypatch.setattr(client, "_packed", lambda one: client.pack(one).replace(*prices))
    async with web_lab(tmp_path, partitions=partitions) as lab:
        exchange, ann = lab.exchange, await lab.add_user("ann")
        member = Member(exchange.config, "CLIENT1")
        await member.client.start()
        member.order("1", 10, "98"), member.order("1", 10, "99"), member.order("1", 10, "97")
        await exchange.until(lambda: len(member.messages) == 3, "all are answered")
        (refusal,) = (each for each in member.messages if each.get(150) != "0")
        assert (refusal.msg_type, refusal.get(45) or "3") == (answer, "3")
        await member.client.stop()

        body = {"symbol": "AAPL", "side": "BUY", "quantity": 1}
        assert (await lab.ask(ann, "POST", "/v1/orders", body | {"price": 99})).status == 503
        assert (await lab.ask(ann, "POST", "/v1/orders", body | {"price": 98})).status == 201

        user = OuchTrader(exchange.config.addresses.ouch, "OUCH1", "B")
        await user.client.start()
        user.client.send(EnterOrder(1, "B", 1, "AAPL", 99_0000, "0", "Y", "P", "N", "N", "a"))
        counters = exchange.running["gateway-ouch-1"].service._ouch.counters
        await exchange.until(lambda: counters.disconnects, "the user is disconnected")
        await user.client.stop()


@pytest.fixture
def router(tmp_path):
    yield (made := Lab(tmp_path / "router"))
    made.close()


def test_a_child_that_cannot_be_written_returns_its_shares(router, bug):
    bug.into(children, "order_fields")
    router.buy(100)
    router.run(1)
    assert [each.cum_qty for each in router.of_type("OrderCanceled")] == [0]
    assert bug.reported
    assert not router.venue.filled


def test_a_fill_that_cannot_be_read_calls_an_operator(router, bug):
    bug.into(children.VenueChildren, "_fill")
    router.buy(100)
    router.run(3)
    assert "internal error" in router.of_type("VenueReportRefused")[0].problem
    assert "is not booked" in bug.reported[0]
    assert router.router.venues["B"].is_up


@pytest.mark.parametrize("method", ["received", "take"])
def test_a_bug_in_the_prices_ends_the_session_and_the_next_one_routes(router, bug, method):
    failures = [True]
    bug.into(VenuePrices, method, lambda *_: failures and failures.pop())
    router.reconnect()
    router.run(2)
    assert len(bug.reported) == 1
    router.reconnect()
    router.run(2)
    router.buy(100)
    router.run(3)
    assert [each.cum_qty for each in router.of_type("OrderCanceled")] == [50]
