"""A partition that was away reads the halts that it has missed before it matches. These tests use
state machines; test_halts_without_relays.py has nodes and commands."""

from __future__ import annotations

import pytest
from support.partitioned import BUY, SELL, UNIT, Partitioned, names

from replicated_exchange.matching.types import OrderType, PegType, TimeInForce
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import OF_THE_ROUTER, RejectReason, TradingState
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.state import waiting_commands
from replicated_exchange.oms.terms import Instruction, Terms

SECOND = 10**9


def status(level, party=(Scope.ACCOUNT, "ANN"), kind=Kind.SET_STATUS):
    return kind, *party, "", level


def market(state):
    return Kind.SET_TRADING_STATE, "", state, ""


KILL, REINSTATE = status(Status.HALTED), status(Status.ACTIVE)
OPEN, END = market(TradingState.TRADING), (Kind.END_DAY,)
ENDED_HALTS = {
    "kill switch": (KILL, REINSTATE),
    "the firm's own": tuple(
        status(each, (Scope.FIRM, "F"), Kind.SET_STATUS_AS_FIRM)
        for each in (Status.HALTED, Status.SUSPENDED, Status.ACTIVE)
    ),
    "review": tuple(
        (Kind.SET_KYC_STATES, (("ANN", each),)) for each in (KycState.AML_REVIEW, KycState.ACTIVE)
    ),
    "removed session": (
        (Kind.REMOVE_SESSIONS, ("ANN",)),
        (Kind.ADD_REFERENCE_DATA, (), (), (("ANN", "ANN"),)),
    ),
    "move into a halted firm": (
        status(Status.HALTED, (Scope.FIRM, "H")),
        (Kind.MOVE_ACCOUNT, "ANN", "H", False),
        status(Status.ACTIVE, (Scope.FIRM, "H")),
    ),
    "emergency close": (market(TradingState.EMERGENCY_CLOSED), OPEN),
    "two days": (END, OPEN, END, OPEN),
}


class Lab(Partitioned):
    """Partition 1, with NVDA, is the one that goes away."""

    def __init__(self, count=2, ann=("house", 0, "F")):
        super().__init__({"ANN": ann, "BOB": ("house", 0, "G"), "CYD": ("house", 0, "H")}, count)

    def give(self, *commands, at=0, **options):
        for command in commands:
            assert self.operate(at, *command, **options) == ""

    def miss(self, *commands, at=0, seconds=10):
        """Its nodes return before their relay."""
        self.down.add(1)
        self.give(*commands, at=at)
        self.advance(seconds)
        self.down.remove(1)
        self.apply(1, (Kind.CATCH_UP,))

    def enter(self, name, side, price, order_type=OrderType.LIMIT, tif=TimeInForce.DAY, **terms):
        self.orders += 1
        head = Kind.ENTER_ORDER, name, self.orders, "", f"O{self.orders}", "NVDA", side
        events = self.apply(1, (*head, order_type, tif, 10, price * UNIT, Terms(**terms)))
        assert names(events)[0] == "OrderAccepted", events

    def cross(self):
        """ANN would buy before BOB."""
        for name, side in (("ANN", BUY), ("BOB", BUY), ("MM", SELL)):
            self.enter(name, side, 100, tif=TimeInForce.GTC)

    def schedule(self, *phases, date=20270301, numbers=(0, 1)):
        times = tuple((self.now_ns + seconds * SECOND, state) for seconds, state in phases)
        for number in numbers:
            self.apply(number, (Kind.SCHEDULE_TRADING_DAY, date, times, ()), (Kind.CLOCK_TICK,))

    def traders(self):
        return {each.owner for each in self.logs[1] if type(each).__name__ == "OrderExecuted"}

    def resting(self, name):
        return len(self.state(self.partition_of("NVDA")).sessions[name].open_orders)

    def phase(self):
        return self.state(1).listings["NVDA"].trading_state

    def rejection(self):
        self.advance(2, relays=False)
        [answer] = self.order("CYD", "NVDA", BUY, 1, 50, relays=False)
        return (answer.reason, answer.found) if names([answer]) == ["OrderRejected"] else None


@pytest.mark.parametrize("halt", ENDED_HALTS)
def test_a_halt_that_has_ended_cancels_what_one_exchange_cancels(halt):
    whole, lab = Lab(1), Lab(3)
    for each in (whole, lab):
        for name in ("ANN", "BOB"):
            each.order(name, "NVDA", BUY, 10, 100)
    whole.give(*ENDED_HALTS[halt])
    lab.miss(*ENDED_HALTS[halt])
    lab.carry(0, 1)
    lab.check()
    lab.reload(1, lab.backup(1))
    lab.relay()
    assert (lab.resting("ANN"), lab.resting("BOB")) == (0, whole.resting("BOB"))

    lab.order("ANN", "NVDA", BUY, 10, 100)
    lab.miss()
    lab.restore(0, lab.backup(0))  # so all its messages come again
    lab.relay()
    assert lab.resting("ANN") == 1
    lab.check()


@pytest.mark.parametrize("rules", [6, 7])
def test_a_late_relay_brings_the_cancels_of_an_ended_halt_from_rules_7_on(rules):
    lab = Lab()
    for service in lab.services:
        service.follow_rules(rules)
    lab.order("ANN", "NVDA", BUY, 10, 100)
    lab.give(KILL, REINSTATE, relays=False)
    lab.relay()
    assert lab.resting("ANN") == (rules == 6)


def test_a_halt_that_cancels_nothing_leaves_the_orders():
    lab = Lab()
    lab.enter("ANN", BUY, 100)
    lab.miss(status(Status.SUSPENDED), market(TradingState.HALTED), REINSTATE, OPEN)
    lab.relay()
    lab.enter("MM", SELL, 100)
    assert lab.traders() == {"ANN", "MM"}


def test_a_call_that_has_ended_cancels_the_orders_that_add_to_a_position():
    lab = Lab(ann=("margin", 10_000, "F"))
    lab.trade("ANN", "NVDA", BUY, 10, 100)
    lab.order("ANN", "NVDA", BUY, 1, 90)
    lab.order("ANN", "NVDA", SELL, 10, 110)
    lab.trade("ANN", "AAPL", BUY, 180, 100)
    lab.give((Kind.SET_MARK, "AAPL", 55 * UNIT, True), relays=False)
    for _ in range(10):  # until the call, which the partition does not read any more
        if not lab.part(0, "ANN").is_called:
            lab.carry(0, 1)
            lab.advance(1, relays=False)
            lab.carry(1, 0)
    assert (lab.part(0, "ANN").is_called, lab.resting("ANN")) == (True, 2)
    lab.miss((Kind.ADJUST_CASH, "ANN", 50_000 * UNIT))
    lab.relay()
    assert [each.side for each in lab.state(1).sessions["ANN"].open_orders.values()] == [SELL]


def test_it_waits_for_a_new_page_of_each_partition_or_for_an_operator():
    lab = Lab(3)
    before = lab.page(0, 1)
    lab.miss()
    of_the_first_return = lab.page(0, 1)
    lab.miss(KILL)
    lab.apply(1, before, of_the_first_return)
    assert lab.rejection() == (RejectReason.PARTITION_AWAY, 0)
    lab.carry(0, 1)
    assert lab.rejection() == (RejectReason.PARTITION_AWAY, 2)
    assert "halts of partition 2" in lab.operate(1, Kind.RESUME_TRADING, "NVDA", "", relays=False)
    lab.give((Kind.RELEASE_PARTITION,), at=1, relays=False)
    assert lab.rejection() is None
    assert not lab.state(1).lost_history.refusal()


@pytest.mark.parametrize("ending", ["relay", "time", "full queue"])
def test_the_first_orders_wait_for_the_relay_in_their_order(ending, monkeypatch):
    monkeypatch.setattr(waiting_commands, "WAITING_MAX", 3)
    lab = Lab()
    lab.enter("ANN", BUY, 100)
    lab.miss(KILL, REINSTATE)
    for name, side in (("MM", SELL), ("CYD", BUY), ("BOB", BUY)):
        assert names(lab.order(name, "NVDA", side, 10, 100, relays=False)) == []
    lab.reload(1, lab.backup(1))
    if ending == "time":
        lab.advance(2, relays=False)
    elif ending == "full queue":
        lab.order("MM", "NVDA", SELL, 10, 100, relays=False)
    lab.relay()
    rejected = names(lab.logs[1]).count("OrderRejected")
    assert rejected == {"relay": 0, "time": 3, "full queue": 4}[ending]
    assert lab.traders() == (set() if rejected else {"MM", "CYD"})


def test_it_catches_up_with_a_home_that_has_not_finished_its_upgrade():
    lab = Lab()
    lab.services[0].follow_rules(6)
    lab.enter("ANN", BUY, 100)
    lab.miss(KILL)
    lab.carry(0, 1)
    assert (lab.resting("ANN"), lab.rejection()) == (0, None)


@pytest.mark.parametrize(("missed", "traders"), [((KILL,), set()), ((), {"ANN", "MM"})])
def test_a_cancel_works_and_moves_no_pegged_order_meanwhile(missed, traders):
    lab = Lab()
    lab.enter("BOB", SELL, 100)
    lab.enter("BOB", SELL, 106)
    lab.enter("BOB", BUY, 98)
    lab.enter("MM", SELL, 101, instructions=Instruction.HIDDEN)
    lab.enter("ANN", BUY, 0, OrderType.PEGGED, peg=PegType.MIDPOINT)
    lab.miss(*missed)
    cancel = Kind.CANCEL_ORDER, "BOB", 9, "C", "O1", "NVDA", SELL
    assert names(lab.apply(1, cancel)) == ["OrderCanceled", "BookDeleted"]
    lab.check()
    lab.relay()
    assert lab.traders() == traders


def test_delayed_orders_wait():
    lab = Lab()
    lab.give((Kind.SET_ACCESS_RULES, (("NVDA", 5, 0),)), at=1)
    for name, side in (("MM", SELL), ("ANN", BUY), ("BOB", BUY)):
        lab.enter(name, side, 100)
    lab.miss(KILL, REINSTATE)
    lab.advance(2, relays=False)
    assert (lab.traders(), lab.services[1].timer_ns()) == (set(), None)
    lab.relay()
    lab.advance(1)
    assert lab.traders() == {"BOB", "MM"}


@pytest.mark.parametrize(("missed", "traders"), [((KILL, REINSTATE), set()), ((), {"ANN", "MM"})])
def test_shares_that_a_venue_returns_wait(missed, traders):
    lab = Lab()
    lab.give((Kind.SET_ROUTING, True, 5_000, (("B", 3_000, 0),)), at=1)
    quotes = (("NVDA", 90 * UNIT, 10, 99 * UNIT, 10),)
    lab.apply(1, (Kind.REPORT_VENUE, OF_THE_ROUTER, "B", True, 100, quotes))
    lab.enter("MM", SELL, 100)
    lab.enter("ANN", BUY, 100, instructions=Instruction.ROUTABLE)
    [child] = lab.state(1).routing.children
    lab.miss(*missed)
    lab.apply(1, (Kind.END_CHILD, OF_THE_ROUTER, "B", child, 0, 0))
    lab.check()
    lab.relay()
    assert (lab.traders(), lab.resting("ANN")) == (traders, 0)


def test_a_scheduled_auction_waits():
    lab = Lab()
    lab.schedule((0, TradingState.PRE_OPEN), (5, TradingState.TRADING), (99, TradingState.CLOSED))
    lab.cross()
    lab.miss(KILL, REINSTATE)
    lab.apply(1, (Kind.CLOCK_TICK,))
    assert lab.traders() == set()
    lab.relay()
    lab.advance(1)
    assert lab.traders() == {"BOB", "MM"}


@pytest.mark.parametrize(
    ("call", "ending"), [(TradingState.AUCTION_CALL, OPEN), (TradingState.CLOSING_AUCTION, END)]
)
def test_an_auction_that_home_has_ended_waits_for_the_halts_of_a_third_partition(call, ending):
    lab = Lab(3)
    lab.give(market(call))
    lab.cross()
    lab.miss(ending)
    lab.give(KILL, at=2, relays=False)
    lab.carry(0, 1)
    assert lab.traders() == set()
    lab.carry(2, 1)
    assert lab.traders() == {"BOB", "MM"}


def test_no_order_of_a_large_missed_emergency_close_trades():
    lab = Lab()
    for _ in range(450):
        lab.enter("ANN", BUY, 100)
    lab.miss(*ENDED_HALTS["emergency close"])
    sale = Kind.ENTER_ORDER, "MM", 1, "", "S", "NVDA", SELL, 2, 0, 10, 100 * UNIT
    lab.apply(1, lab.page(0, 1), sale)
    assert (lab.traders(), lab.resting("ANN"), lab.rejection()) == (set(), 0, None)


@pytest.mark.parametrize("was_halted", [False, True])
def test_an_opening_of_a_day_that_has_ended_is_not_followed(was_halted):
    lab = Lab()
    lab.give(market(TradingState.PRE_OPEN))
    lab.cross()
    lab.give(*[market(TradingState.HALTED)] * was_halted)
    lab.miss(OPEN, END)
    lab.relay()
    assert (lab.traders(), lab.phase()) == (set(), TradingState.CLOSED)
    lab.give(OPEN)
    assert lab.traders() == {"ANN", "MM"}


@pytest.mark.parametrize("knows_the_day", [True, False])
def test_a_scheduled_day_that_an_operator_has_ended_does_not_start_late(knows_the_day):
    lab = Lab()
    lab.schedule((0, TradingState.TRADING), (0, TradingState.CLOSED), date=20270228)
    day = (2, TradingState.TRADING), (99, TradingState.CLOSED)
    lab.schedule(*day, numbers=(0, 1) if knows_the_day else (0,))
    lab.down = {1}
    lab.advance(5)
    lab.miss(END)
    lab.relay()
    lab.schedule((-13, TradingState.TRADING), (84, TradingState.CLOSED), numbers=(1,))
    assert lab.phase() == TradingState.CLOSED
    lab.schedule((0, TradingState.TRADING), (99, TradingState.CLOSED), date=20270302)
    assert lab.rejection() is None


def test_an_end_that_comes_from_the_operator_and_from_the_relay_happens_once():
    lab = Lab()
    lab.enter("ANN", BUY, 100)
    lab.give(END, relays=False)
    direct = *END, lab.state(0).partitions.day_ended_ns
    lab.give(direct, at=1, relays=False)
    assert lab.resting("ANN") == 0
    lab.give(OPEN)
    lab.enter("ANN", BUY, 100)
    lab.give(direct, at=1)
    assert "clocks" in lab.operate(1, *END, lab.now_ns + 3_600 * SECOND)
    assert lab.resting("ANN") == 1


def test_an_opening_that_overtakes_the_end_of_the_day_before_holds():
    lab = Lab(3)
    lab.enter("ANN", BUY, 100)
    lab.give(END, OPEN, relays=False)
    for way in ((0, 2), (2, 1), (0, 1)):
        lab.carry(*way)
    assert (lab.resting("ANN"), lab.rejection()) == (0, None)
