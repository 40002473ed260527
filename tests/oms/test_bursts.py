"""A burst of costly orders delays no cancel, no logon and no other session for long."""

from collections import Counter

import pytest
from support.driver import CONTINUE, of_kind
from waiting_lab import BUY, MANY, PRICE, SELL, TICK, BusyBooks, bought

from replicated_exchange.matching.types import TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import Withdrawn
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.state import waiting_commands

OFFERS = 2 * MANY
CANCEL_ALL = Kind.CANCEL_ORDERS, "A", 0, "ALL", "", 0


def logon(name, gateway="G", *, cancels=False, reset=False):
    return Kind.OPEN_SESSION, name, gateway, cancels, reset


def in_a_burst(sessions="B", offers=OFFERS, *, cancels=False):
    """B has the bid N1, and E the bid N2. Each order of the burst counts all offers of A."""
    market = BusyBooks()
    market.apply(logon("A", cancels=True), logon("B", cancels=cancels))
    market.apply(market.order("B", BUY, 1, TICK), market.order("E", BUY, 1, TICK))
    market.offer(offers)
    terms = {"tif": TimeInForce.FOK, "self_trade_group": 7, "self_trade_action": 1}
    for name in sessions:
        orders = (market.order(name, BUY, 10 * offers + 1, 0, **terms) for _ in range(30))
        market.apply(*((*each[:2], seq, *each[3:]) for seq, each in enumerate(orders, 2)))
    market.apply(CONTINUE)
    return market


def until(market, is_done, *commands):
    events = market.apply(*commands)
    while not is_done(events):
        assert market.has_work
        events += market.apply(CONTINUE)
        if market.now_ns % 5 == 0:
            market.restart()
    return events


def started_before(events, last, sessions):
    accepted = of_kind(events[: events.index(last)], "ORDER_ACCEPTED")
    return sum(each.owner in sessions for each in accepted)


@pytest.mark.parametrize("sessions", ["B", "BCD"])
@pytest.mark.parametrize(
    "command",
    [
        CANCEL_ALL,
        (Kind.CANCEL_ORDERS, "A", 0, "ALL", "X", SELL),
        (Kind.CLOSE_SESSION, "A", "G"),
        (Kind.SET_STATUS, Scope.ACCOUNT, "A", "", Status.HALTED),
    ],
    ids=["all", "one instrument", "disconnect", "kill switch"],
)
def test_a_mass_cancel_ends_before_the_burst_and_before_later_orders(command, sessions):
    market = in_a_burst(sessions)
    buy = market.order("E", BUY, 1, 0)
    events = until(market, lambda _: not market.state.sessions["A"].open_orders, command, buy)
    canceled = of_kind(events, "ORDER_CANCELED", "A")
    assert started_before(events, canceled[-1], sessions) <= len(sessions)
    assert (len(canceled), bought(events + market.finish(), "E")) == (OFFERS, 0)


def test_a_mass_cancel_lets_other_instruments_trade_meanwhile():
    market = in_a_burst()
    market.apply(CANCEL_ALL, CONTINUE)
    assert market.state.waiting.reserved
    pair = market.order("C", SELL, 1, PRICE, "Y"), market.order("D", BUY, 1, PRICE, "Y")
    assert bought(market.apply(*pair), "D") == 1


def test_a_mass_cancel_in_a_quiet_instrument_makes_nobody_wait():
    market = BusyBooks()
    market.offer()
    assert of_kind(market.apply(CANCEL_ALL, market.order("B", BUY, 1, TICK)), "ORDER_ACCEPTED")


def test_a_withdrawn_mass_cancel_frees_its_instrument():
    market = in_a_burst()
    market.apply(CANCEL_ALL, CONTINUE)
    market.apply((Kind.WITHDRAW_WORK, Withdrawn.MASS_CANCELS, "A", 0))
    assert not market.state.waiting.reserved


def test_beyond_the_bound_the_mass_cancel_is_completed_at_once(monkeypatch):
    market = in_a_burst()
    market.apply(CANCEL_ALL, CONTINUE)
    monkeypatch.setattr(waiting_commands, "WAITING_MAX", 5)
    assert of_kind(market.apply(market.order("E", BUY, 1, TICK)), "ORDERS_CANCELED")


@pytest.mark.parametrize("offers", [OFFERS, 500], ids=["in pieces", "in one piece"])
@pytest.mark.parametrize("sessions", ["B", "BCD"])
@pytest.mark.parametrize(
    ("command", "order_id"),
    [
        ((Kind.CANCEL_ORDER, "E", 0, "OUT", "N2", "X", BUY), 2),
        ((Kind.CANCEL_ORDER, "B", 0, "OUT", "N1", "X", BUY), 1),
        ((Kind.CANCEL_ORDERS, "B", 0, "OUT", "X", 0), 1),
    ],
    ids=["of another session", "own", "own mass cancel"],
)
def test_a_cancel_waits_for_one_round_of_costly_orders(command, order_id, sessions, offers):
    def answers(events):
        return [each for each in of_kind(events, "ORDER_CANCELED") if each.order_id == order_id]

    events = until(in_a_burst(sessions, offers), answers, command)
    assert started_before(events, *answers(events), sessions) <= len(sessions)


def test_all_other_requests_of_a_burst_keep_their_order():
    market = in_a_burst(offers=MANY)
    last = market.order("B", BUY, 1, TICK)
    market.run(last, (Kind.CANCEL_ORDER, "B", 0, "OUT", market.name, "X", BUY))
    numbers = [int(each.cl_ord_id[1:]) for each in of_kind(market.log, "ORDER_ACCEPTED", "B")]
    assert (len(numbers), numbers) == (32, sorted(numbers))
    assert list(market.state.sessions["B"].open_orders) == [1]


@pytest.mark.slow
@pytest.mark.parametrize(("reset", "highest"), [(False, 31), (True, 0)])
def test_a_logon_passes_and_counts_the_waiting_messages(reset, highest):
    market = in_a_burst(offers=MANY)
    (opened,) = of_kind(market.apply(logon("B", reset=reset)), "SESSION_OPENED")
    market.finish(restores=True)
    assert opened.last_msg_seq_num == market.state.sessions["B"].last_msg_seq_num == highest
    assert len(of_kind(market.log, "ORDER_ACCEPTED", "B")) == 31


@pytest.mark.slow
@pytest.mark.parametrize("cancels", [False, True])
@pytest.mark.parametrize("end", [(Kind.CLOSE_SESSION, "B", "G"), (Kind.GATEWAY_LOST, "G")])
def test_a_passed_disconnect_cancels_only_the_orders_of_its_connection(end, cancels):
    market = in_a_burst(offers=MANY, cancels=cancels)
    market.apply(market.order("B", BUY, 2, TICK, "Y"), end, end)
    events = market.apply(logon("B", cancels=not cancels))
    assert [each.kind for each in events[:2]] == [
        EventKind.SESSION_CLOSED,
        EventKind.SESSION_OPENED,
    ]
    market.apply(market.order("B", BUY, 3, TICK, "Y"), logon("B"))
    assert not of_kind(market.finish(restores=True), "SESSION_CLOSED", "B")
    session = market.state.sessions["B"]
    assert session.is_open
    assert [each.quantity for each in session.open_orders.values()] == (
        [3] if cancels else [1, 2, 3]
    )
    assert not of_kind(market.log, "ORDER_REJECTED")


def test_the_connection_that_has_passed_has_its_own_cancel_on_disconnect():
    market, close = in_a_burst(offers=MANY), (Kind.CLOSE_SESSION, "B", "G")
    market.run(close, logon("B", cancels=True), market.order("B", BUY, 1, TICK), close)
    assert not market.state.sessions["B"].open_orders
    assert len(of_kind(market.log, "SESSION_CLOSED", "B")) == 2


def phase(state, symbol=""):
    return Kind.SET_TRADING_STATE, symbol, int(state), ""


SPLIT = Kind.APPLY_CORPORATE_ACTION, "X", int(ActionKind.SPLIT), "", 2, 1, 0, True
INTERRUPTIONS = {
    "end of day": [(Kind.END_DAY,)],
    "halt": [phase(TradingState.HALTED, "X")],
    "auction": [phase(TradingState.AUCTION_CALL), phase(TradingState.TRADING)],
    "close": [phase(TradingState.CLOSING_AUCTION), (Kind.END_DAY,)],
    "split": [phase(TradingState.CLOSED), SPLIT],
    "kill switch": [(Kind.SET_STATUS, Scope.ACCOUNT, "A", "", Status.HALTED)],
    "lost gateway": [(Kind.GATEWAY_LOST, "G")],
}


@pytest.mark.slow
@pytest.mark.parametrize("name", INTERRUPTIONS)
def test_each_order_of_an_interrupted_burst_gets_one_answer_and_trading_goes_on(name):
    market = in_a_burst(cancels=True)
    market.apply(CANCEL_ALL, CONTINUE)
    again = (Kind.CLOSE_SESSION, "B", "G"), logon("B", reset=True), market.order("B", BUY, 1, TICK)
    assert of_kind(market.apply(*again), "LOGON_PASSED")
    assert market.state.waiting.reserved
    for command in INTERRUPTIONS[name]:
        market.apply(command)
        market.restart()
    market.finish(restores=True)

    state, log = market.state, market.log
    assert not state.waiting.reserved
    assert not state.waiting.count
    assert not state.sessions["A"].open_orders
    assert not of_kind(log, "COMMAND_REFUSED")
    answers = of_kind(log, "ORDER_ACCEPTED", "B") + of_kind(log, "ORDER_REJECTED", "B")
    assert list(Counter(each.cl_ord_id for each in answers).values()) == [1] * 32
    assert len(of_kind(log, "ORDERS_CANCELED", "A")) == 1

    market.open()
    market.finish()
    market.run(phase(TradingState.TRADING, "X"))
    price = PRICE // 2 if name == "split" else PRICE
    pair = market.order("C", SELL, 1, price), market.order("D", BUY, 1, price)
    assert bought(market.run(*pair), "D") == 1
