"""The restriction after a fail, and the commands of operators that move money."""

from __future__ import annotations

import pytest
from settlement_lab import MON, THU, TUE, WED, Settlement, money, refusal
from support.driver import of_kind

from replicated_exchange.matching.types import BUY, SELL, OrderType, Side, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CHANNEL_BITS, SetClearingRules
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import BookingReason, RejectReason, TradingState
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.queries.clearing import fail_warnings
from replicated_exchange.oms.trading.entry_status import entry_status
from replicated_exchange.posttrade.ledger.gaps import acceptance

LOCATE = "SHARES_NOT_LOCATED"


def failing(close_out=WED, cash=100, **rules) -> Settlement:
    """X has sold 40 ACME that it does not have, and the run of Tuesday has left them open."""
    market = Settlement(**rules)
    assert not refusal(market.do(Kind.ADJUST_CASH, "X", money(cash - 100_000)))
    market.open(MON)
    market.trade("X", "Y", 40)
    market.close()
    market.open(TUE)
    market.close()
    market.settle(TUE)
    (stated,) = market.state_fails(("X", "ACME", money(400), 40, close_out))
    assert stated.fails == (("X", "ACME", 40, close_out),)
    market.open(WED)
    return market


@pytest.mark.parametrize("side", [SELL, Side.SELL_SHORT, Side.SELL_SHORT_EXEMPT])
def test_after_the_close_out_a_short_sale_needs_a_locate_however_it_is_marked(side):
    market = failing()
    assert market.rejection("X", side, 1) == LOCATE
    assert "40 not delivered by 2027-01-06" in market.log[-1].found
    others = ("X", BUY, 5), ("X", side, 5, 10, "BOLT"), ("Y", side, 500)
    assert [market.rejection(*each) for each in others] == [""] * 3
    market.do(Kind.LOCATE_SHARES, "X", "ACME", 30)
    market.trade("X", "Y", 20, side=side)
    assert [market.rejection("X", side, shares) for shares in (11, 10)] == [LOCATE, ""]
    market.close()
    market.open(THU)
    market.do(Kind.LOCATE_SHARES, "X", "ACME", 5)
    assert [market.rejection("X", side, shares) for shares in (6, 5)] == [LOCATE, ""]


def test_neither_a_replace_nor_a_numbered_order_evades_the_restriction():
    market = failing()
    market.do(Kind.LOCATE_SHARES, "X", "ACME", 10)
    terms = "ACME", SELL, OrderType.LIMIT, TimeInForce.DAY
    channel = market.state.days_before << CHANNEL_BITS
    name = market.order("X", SELL, 10, 11).cl_ord_id
    (refused,) = market.do(Kind.REPLACE_ORDER, "X", 99, "R1", name, *terms, 11, money(11))
    assert refused.reason == RejectReason.SHARES_NOT_LOCATED
    (refused,) = market.do(
        Kind.ENTER_NUMBERED_ORDER, "X", channel, 1, *terms, 1, money(11), 0, 0, "", b""
    )
    assert refused.reason == RejectReason.SHARES_NOT_LOCATED
    fewer = market.do(Kind.REPLACE_ORDER, "X", 99, "R2", name, *terms, 5, money(12))
    assert of_kind(fewer, "ORDER_REPLACED")


def test_the_restriction_starts_on_the_close_out_date_and_only_with_its_switch():
    market = failing(close_out=THU)
    assert market.rejection("X", SELL, 1) == ""
    market.close()
    market.open(THU)
    assert market.rejection("X", SELL, 1) == LOCATE
    market.rules(restrict_fails=False)
    assert market.rejection("X", SELL, 1) == ""


@pytest.mark.parametrize(("date", "is_restricted"), [(WED, True), (THU, False)])
def test_a_member_sees_its_own_close_out(date, is_restricted):
    state = failing(close_out=date).state
    asked = ("X", "ACME"), ("X", ""), ("X", "BOLT"), ("Y", "ACME")
    own = [("ACME", 40, date, is_restricted)]
    assert [entry_status(state, *each)["close_outs"] for each in asked] == [own, own, [], []]


def test_a_fail_restricts_and_warns_only_beyond_the_equity():
    market = failing(cash=1_000)
    assert [market.rejection("X", SELL, shares) for shares in (61, 60)] == [LOCATE, ""]
    assert market.order("X", SELL, 60).leaves_qty == 60
    assert market.rejection("X", SELL, 1) == LOCATE
    assert entry_status(market.state, "X", "")["close_outs"] == [("ACME", 40, WED, False)]
    assert fail_warnings(market.state) == fail_warnings(failing(close_out=THU).state) == []
    assert "X has failed to deliver 40 ACME" in fail_warnings(failing().state)[0]


def test_equity_does_not_replace_shares_that_are_hard_to_borrow():
    market = failing(cash=1_000)
    market.do(Kind.SET_SECURITIES, (("ACME", None, None, None, True),))
    assert market.rejection("X", SELL, 1) == LOCATE
    assert "needs a buy-in" in fail_warnings(market.state)[0]


def test_a_split_leaves_the_locate_whole():
    market = failing()
    market.do(Kind.LOCATE_SHARES, "X", "ACME", 10)
    market.do(Kind.SET_TRADING_STATE, "ACME", TradingState.CLOSED, "")
    events = market.do(Kind.APPLY_CORPORATE_ACTION, "ACME", ActionKind.SPLIT, "", 2, 1, 0, True)
    assert not refusal(events)
    market.do(Kind.SET_TRADING_STATE, "ACME", TradingState.TRADING, "")
    assert market.order("X", SELL, 21, 5).reason == RejectReason.SHARES_NOT_LOCATED
    assert market.order("X", SELL, 20, 5).leaves_qty == 20


def test_only_a_later_statement_of_the_ledger_about_the_account_ends_it():
    market = failing()
    assert market.state_fails(event_seq=1) == []
    assert market.state_fails(first="", end="X") == market.state_fails(first="Y") == []
    assert market.do(Kind.STATE_FAILS, "X", len(market.log), "", "", ()) == []
    assert market.rejection("X", SELL, 1) == LOCATE
    assert market.state_fails()[0].fails == (("X", "ACME", 0, 0),)
    assert market.state.sessions["X"].takes_orders
    assert market.rejection("X", SELL, 1) == ""


def test_a_buy_in_books_shares_and_cash_once_and_ends_the_restriction():
    market = failing()
    buy_in = Kind.BUY_IN, "X", "ACME"
    assert "X lacks 40 ACME" in refusal(market.do(*buy_in, 41, money(11), ""))
    (booked,) = of_kind(market.do(*buy_in, 20, money(11), ""), "ACCOUNT_BOOKED")
    assert (booked.reason, booked.amount, booked.quantity) == (
        BookingReason.BUY_IN,
        -money(220),
        20,
    )
    market.restart()
    assert "booked already" in refusal(market.do(*buy_in, 20, money(11), ""))
    assert market.rejection("X", SELL, 1) == LOCATE
    assert not refusal(market.do(*buy_in, 20, money(11), "second"))
    assert market.rejection("X", SELL, 1) == ""
    report = market.report("X")
    assert market.has("X") == (100 - 40, 0)
    assert report.equity - report.equity_before == -money(40)


MOVES = {
    "buy-in": (Kind.BUY_IN, "X", "ACME", 5, money(10)),
    "loan": (Kind.LEND_SHARES, "A", "X", "ACME", 5),
    "penalties": (Kind.COLLECT_PENALTIES, (("X", -7), ("Y", 7))),
    "cash of a break": (Kind.NOTE_CLEARING, "bank", ("",), "A", "", -7),
    "shares of a break": (Kind.NOTE_CLEARING, "custodian", ("",), "A", "ACME", -7),
}


def act(market, operator, *command):
    machines = [getattr(market.machine, name, market.machine) for name in ("reference", "compiled")]
    for machine in machines:
        machine.state.operator = operator
    return market.do(*command)


@pytest.mark.parametrize("move", MOVES.values(), ids=MOVES)
def test_money_moves_after_a_second_operator_and_once_for_its_reference(move):
    market = failing()
    market.do(Kind.SET_APPROVALS, 2)
    (proposed,) = act(market, "ann", *move, "R7")
    assert act(market, "ann", *move, "R7") == [proposed]
    assert refusal(act(market, "ann", Kind.APPROVE_CHANGE, proposed.number, True))
    done = act(market, "bob", Kind.APPROVE_CHANGE, proposed.number, True)
    assert len(done) > 1
    assert not refusal(done)
    market.restart()
    assert "booked already as R7" in refusal(act(market, "ann", *move, "R7"))
    other = Kind.LEND_SHARES, "A", "Y", "ACME", 1, "R7"
    assert "belongs to another booking" in refusal(act(market, "ann", *other))


@pytest.mark.parametrize(
    ("command", "is_alone"),
    [
        ((Kind.SETTLE, WED), False),
        (SetClearingRules(Kind.SET_CLEARING_RULES, settled_cash=False), False),
        (SetClearingRules(Kind.SET_CLEARING_RULES, (("", 0, 0),), settled_cash=True), False),
        (SetClearingRules(Kind.SET_CLEARING_RULES, settled_cash=True), True),
        ((Kind.SET_CLEARING_MEMBER, "A", None, None, True), False),
        ((Kind.NOTE_CLEARING, "bank", ("ann looks into it",), "", "", 0, ""), True),
        ((Kind.NOTE_CLEARING, "a gap", (acceptance(7),), "", "", 0, ""), False),
    ],
)
def test_one_operator_may_only_tighten_the_rules_or_make_a_note(command, is_alone):
    market = failing()
    market.do(Kind.SET_APPROVALS, 2)
    events = act(market, "ann", *command)
    assert not refusal(events)
    assert bool(of_kind(events, "CHANGE_PROPOSED")) != is_alone


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"cycles": (("ACME", 0, 2), ("NONE", 0, 1))}, "there is no instrument NONE"),
        ({"cycles": (("ACME", 0, 3),)}, "T+3 is no settlement cycle"),
        ({"cycles": (("ACME", MON, 0),)}, "trades up to 2027-01-05 have their settlement dates"),
        ({"holidays": (THU, 2027_13_01)}, "20271301 is no date"),
        ({"holidays": (THU,), "no_holidays": (THU,)}, "both added and removed"),
        ({"weekend": tuple(range(1, 8))}, "at most six"),
        ({"penalty_rates": (("", 50), ("BOLT", 10_001))}, "BOLT: a penalty is 0 to 10,000"),
    ],
)
def test_a_wrong_row_changes_no_rule(values, problem):
    market = failing()
    before = list(market.state.clearing.rows())
    assert problem in refusal(market.rules(**values, settled_cash=False))
    assert list(market.state.clearing.rows()) == before


@pytest.mark.parametrize(
    ("asset", "booking", "is_dropped"),
    [
        ("", (Kind.ADJUST_CASH, "A", 7), True),
        ("", (Kind.ADJUST_CASH, "Y", 7), False),
        ("", (Kind.TRANSFER_ASSETS, "Y", "A", 7, "", 0, ""), True),
        ("", (Kind.NOTE_CLEARING, "another bank", ("",), "A", "", 7, "R8"), True),
        ("ACME", (Kind.ADJUST_POSITIONS, (("A", "ACME", 7, 0),)), True),
        ("ACME", (Kind.ADJUST_CASH, "A", 7), False),
    ],
)
def test_a_booking_drops_the_waiting_correction_of_its_balance(asset, booking, is_dropped):
    market = failing()
    market.do(Kind.SET_APPROVALS, 2)
    (correction,) = act(market, "ann", Kind.NOTE_CLEARING, "bank", ("",), "A", asset, 7, "R7")
    (other,) = act(market, "ann", *booking)
    assert not refusal(act(market, "bob", Kind.APPROVE_CHANGE, other.number, True))
    assert (
        bool(refusal(act(market, "bob", Kind.APPROVE_CHANGE, correction.number, True)))
        == is_dropped
    )


@pytest.mark.parametrize(
    ("asset", "terms", "is_dropped"),
    [
        ("ACME", (ActionKind.SPLIT, "", 1, 10, 0), True),
        ("ACME", (ActionKind.EXPIRY, "", 0, 1, 10**9), True),
        ("ACME", (ActionKind.DIVIDEND, "", 0, 1, 10**6), False),
        ("", (ActionKind.SPLIT, "", 1, 10, 0), False),
    ],
)
def test_a_corporate_action_drops_the_waiting_corrections_of_its_shares(asset, terms, is_dropped):
    market = failing()
    market.do(Kind.END_DAY)
    market.do(Kind.SET_APPROVALS, 2)
    (correction,) = act(market, "ann", Kind.NOTE_CLEARING, "bank", ("",), "A", asset, 7, "R7")
    (action,) = act(market, "ann", Kind.APPLY_CORPORATE_ACTION, "ACME", *terms, True)
    assert not refusal(act(market, "bob", Kind.APPROVE_CHANGE, action.number, True))
    assert (correction.number not in market.state.proposals.waiting) == is_dropped


@pytest.mark.parametrize("split", ["ACME", "BOLT"])
@pytest.mark.parametrize(
    "command",
    [
        (Kind.ADJUST_POSITIONS, (("B", "ACME", 5, 0),)),
        (Kind.TRANSFER_ASSETS, "A", "B", 0, "ACME", 5, ""),
        (Kind.LEND_SHARES, "A", "X", "ACME", 5, ""),
        (Kind.LOCATE_SHARES, "M", "ACME", 5),
        (Kind.BUY_IN, "X", "ACME", 5, money(10), ""),
    ],
)
def test_a_split_drops_the_proposals_that_count_its_old_shares(command, split):
    market = failing()
    market.do(Kind.END_DAY)
    market.do(Kind.SET_APPROVALS, 2)
    (proposal,) = act(market, "ann", *command)
    terms = split, ActionKind.SPLIT, "", 1, 10, 0, True
    (action,) = act(market, "ann", Kind.APPLY_CORPORATE_ACTION, *terms)
    assert not refusal(act(market, "bob", Kind.APPROVE_CHANGE, action.number, True))
    assert (proposal.number in market.state.proposals.waiting) == (split == "BOLT")


def test_a_stated_debt_restricts_a_house_account_also_after_a_restore():
    market = Settlement()
    market.open(MON)
    market.trade("A", "X", 100)

    def state_debts(*rows, session=OF_THE_LEDGER):
        return market.do(Kind.STATE_DEBTS, session, len(market.log), MON, "", "", rows)

    debt = "X", money(5), TUE, (("ACME", 100),)
    assert state_debts(debt, session="X") == []
    assert state_debts(("nobody", *debt[1:]), ("X", 0, TUE, ()), ("X", 1, 7, ())) == []
    market.order("X", BUY, 1, 9)
    events = state_debts(debt)
    assert of_kind(events, "ACCOUNT_CALLED")[0].amount == money(5)
    assert len(of_kind(events, "ORDER_CANCELED")) == 1
    market.restart()
    assert (bool(market.rejection("X", BUY, 1)), market.rejection("X", SELL, 100)) == (True, "")
    market.trade("X", "Y", 10)
    assert "X has a debt of 5.00" in market.withdraw("X", 1)
    assert of_kind(state_debts(), "CALL_ENDED")
    assert market.rejection("X", BUY, 1) == ""
