"""A session with several accounts, where the stories of session_accounts.txt do not reach: margin
calls, allocations, approvals and the compiled core."""

from __future__ import annotations

import pytest
from firm_lab import BUY, SELL, Firms, refusal
from margin_lab import Broker
from settlement_lab import MON, Settlement
from support.driver import of_kind
from twin_runs import play

from replicated_exchange import native
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import CancelReason, RejectReason
from replicated_exchange.oms.events.clearing import AllocationRefusal
from replicated_exchange.oms.handlers import session_accounts
from replicated_exchange.oms.queries import orders

needs_core = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


def order_for(market, session, account, side, quantity, price, symbol="AAPL", **terms):
    command = market.new_order(session, side, quantity, int(price * 10_000), symbol, **terms)
    return market.do(*command[:3], account, *command[4:])


def test_a_call_cancels_and_liquidates_only_the_orders_of_its_account():
    broker = Broker("5000.00", liquidates=1)
    broker.do(Kind.SET_SESSION_ACCOUNTS, "B1", ("A",))
    broker.order("X1", SELL, 100)
    order_for(broker, "B1", "A", BUY, 100, 100)
    broker.say("deposit 100.00 to A")
    adding = order_for(broker, "B1", "A", BUY, 1, 55, "MSFT")[0]
    closing = order_for(broker, "B1", "A", SELL, 100, 120)[0]
    honest = [order_for(broker, "B1", "B", BUY, 1, 55, each)[0] for each in ("MSFT", "AAPL")]
    events = broker.stays_at("60.00")
    assert [each.owner for each in of_kind(events, "ACCOUNT_CALLED")] == ["", "A1", "A2", "B1"]
    assert [each.order_id for each in of_kind(events, "ORDER_CANCELED")] == [adding.order_id]
    refused = order_for(broker, "B1", "A", BUY, 1, 55, "MSFT")[0]
    assert refused.reason == RejectReason.STATUS_REDUCING
    assert broker.may_trade("B1")

    for session in ("A1", "A2"):
        broker.say(f"status of session {session}: SUSPENDED")
    broker.order("X1", BUY, 100, "60.00")
    events = broker.wait(3_700) + broker.wait(1)
    canceled = of_kind(events, "ORDER_CANCELED")
    assert [(e.order_id, e.reason) for e in canceled] == [
        (closing.order_id, CancelReason.MARGIN_CALL)
    ]
    assert {(e.owner, e.account) for e in of_kind(events, "LIQUIDATION_ORDERED")} == {("B1", "A")}
    assert [*broker.state.sessions["B1"].open_orders] == [each.order_id for each in honest]


def test_self_trade_prevention_covers_the_accounts_of_a_session():
    market, group = Firms(), {"self_trade_group": 1, "self_trade_action": 1}
    market.do(Kind.SET_SESSION_ACCOUNTS, "A1", ("B",))
    order_for(market, "A1", "A", SELL, 10, 100, **group)
    assert not of_kind(order_for(market, "A1", "B", BUY, 10, 100, **group), "ORDER_EXECUTED")
    order_for(market, "A1", "B", SELL, 10, 99, **group)
    assert of_kind(order_for(market, "X1", "X", BUY, 10, 99, **group), "ORDER_EXECUTED")


def test_an_allocation_divides_the_shares_of_its_orders_account():
    market = Settlement()
    market.do(Kind.SET_CLEARING_MEMBER, "M", None, None, True)
    market.do(Kind.SET_SESSION_ACCOUNTS, "A", ("M",))
    market.open(MON)

    def bought(account):
        market.order("X", SELL, 10, 10, "ACME")
        fills = of_kind(order_for(market, "A", account, BUY, 10, 10, "ACME"), "ORDER_EXECUTED")
        return fills[-1]

    block, own = bought("M"), bought("A")
    assert market.allocate("A", "J0", [own], {"B": 10}).refusal == AllocationRefusal.NOT_PERMITTED
    assert market.allocate("A", "J0", [block, own], {"B": 20}).refusal == AllocationRefusal.MISMATCH
    assert not market.allocate("A", "J1", [block], {"B": 10}).refusal
    assert (market.has("M"), market.has("B")) == ((1_000, 0), (900, 10))
    market.restart()
    assert market.allocate("A", "J1", [block], {"B": 10}).is_repeated
    assert not market.allocate("A", "J2", [], {}, replaces="J1").refusal
    assert (market.has("M"), market.has("B")) == ((900, 10), (1_000, 0))


def test_more_accounts_wait_for_a_second_operator_and_fewer_do_not():
    market = Firms()
    market.act("olga", Kind.SET_APPROVALS, 2)
    give = Kind.SET_SESSION_ACCOUNTS, "A1"
    (proposed,) = of_kind(market.act("olga", *give, ("*",)), "CHANGE_PROPOSED")
    assert order_for(market, "A1", "B", BUY, 1, 99)[0].reason == RejectReason.UNKNOWN_ACCOUNT
    assert of_kind(
        market.act("oskar", Kind.APPROVE_CHANGE, proposed.number, True), "MANDATES_STARTED"
    )
    assert not of_kind(market.act("olga", *give, ("B",)), "CHANGE_PROPOSED")
    assert of_kind(market.act("olga", *give, ("*",)), "CHANGE_PROPOSED")
    assert of_kind(market.act("olga", *give, ()), "MANDATES_ENDED")


def test_a_removed_session_returns_without_its_accounts():
    market = Firms()
    market.do(Kind.SET_SESSION_ACCOUNTS, "A1", ("B",))
    order_for(market, "A1", "B", BUY, 1, 99)
    assert len(of_kind(market.do(Kind.REMOVE_SESSIONS, ("A1",)), "ORDER_CANCELED")) == 1
    assert "is removed" in refusal(market.do(Kind.SET_SESSION_ACCOUNTS, "A1", ("B",)))
    market.do(Kind.ADD_REFERENCE_DATA, (), (), (("A1", "A"),))
    market.do(Kind.OPEN_SESSION, "A1", "GW", False, False)
    assert order_for(market, "A1", "B", BUY, 1, 99)[0].reason == RejectReason.UNKNOWN_ACCOUNT
    assert market.may_trade("A1")


def test_one_command_gives_a_bounded_number_of_accounts(monkeypatch):
    market = Firms()
    monkeypatch.setattr(session_accounts, "ACCOUNTS_MAX", 1)
    assert "at most 1" in refusal(market.do(Kind.SET_SESSION_ACCOUNTS, "A1", ("*",)))
    assert of_kind(market.do(Kind.SET_SESSION_ACCOUNTS, "A1", ("B",)), "MANDATES_STARTED")


def test_an_operator_finds_the_orders_of_one_account():
    market = Firms()
    market.do(Kind.SET_SESSION_ACCOUNTS, "A1", ("B",))
    ids = {name: order_for(market, "A1", name, BUY, 1, 99)[0].order_id for name in "AB"}
    for name, order_id in ids.items():
        page = orders.open_orders_page(market.state, "", name, "", "", 0, "", 0, 10)
        assert ([each[3] for each in page["orders"]], page["total"]) == ([order_id], 1)
    assert not orders.known_orders(market.state, "", "B", "", ids["A"], "")
    assert orders.known_orders(market.state, "", "B", "", ids["B"], "")


@needs_core
def test_the_orders_of_a_further_account_stay_in_the_core():
    market = Firms()
    market.do(Kind.SET_SESSION_ACCOUNTS, "A1", ("B",))
    market.trade("B1", "X1", 1)
    market.say("status of account A: HALTED")
    before = market.machine.compiled.python_commands
    order_for(market, "A1", "B", BUY, 10, 99)
    replace = Kind.REPLACE_ORDER, "A1", 1, "R", market.name, "AAPL", BUY, 2, 0, 10, 100_0000
    assert of_kind(market.do(*replace, None, "", b"", "B"), "ORDER_REPLACED")
    assert of_kind(market.order("X1", SELL, 4), "ORDER_EXECUTED")[0].account == "B"
    cancel = Kind.CANCEL_ORDER, "A1", 1, "C", "R", "AAPL", BUY
    assert of_kind(market.do(*cancel, "", b"", "B"), "ORDER_CANCELED")
    assert market.machine.compiled.python_commands == before


@needs_core
@pytest.mark.parametrize("seed", [4, 9, 19, 24, 29])
def test_random_commands_for_several_accounts_agree_with_python(seed):
    played, in_python = play(seed, 1_200)
    assert in_python < played
