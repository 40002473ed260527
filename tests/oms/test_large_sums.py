"""Sums beyond 64 bits. An event or a snapshot that cannot be encoded would stop every node."""

from __future__ import annotations

import pytest
from support.driver import Check, Driver

from replicated_exchange.cluster.codec import pack
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, Limits, Scope, Setter
from replicated_exchange.oms.commands import CommandKind, ExecutedSide
from replicated_exchange.oms.events import (
    AccountReported,
    BustRefusal,
    EventKind,
    LimitNeared,
    OrderRejected,
    PositionListed,
    RejectReason,
    TradingState,
)
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.queries import accounts as account_facts
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.version import RULES

MOST = 2**63 - 1
NAMES = "ABCDEFG"
BUY, SELL = 1, 2
LIMIT, DAY, GTD = 2, 0, 6


class LargeSums(Driver):
    """House accounts, each with its own firm and session. After each command its events, a snapshot
    and the operator's views go through the codec."""

    def __init__(self, price: int) -> None:
        super().__init__(twins=False, now_ns=10**18, step_ns=0, check=Check.RESTART)
        rules = (1, 1, price, 10_000, HIGHEST_QUANTITY)
        accounts = tuple((name, name, HIGHEST_QUANTITY, MOST) for name in NAMES)
        instruments = (("X", 1, *rules), ("Y", 2, *rules))
        self.load(instruments, accounts)
        self.do(CommandKind.START_LEDGER, 0, ())

    def do(self, *command) -> list:
        events, state = super().do(*command), self.state
        pack(events)
        pack(account_facts.accounts_page(state, 0))
        pack(account_facts.account_facts(state, "A"))
        pack(account_facts.instruments_page(state, 0))
        pack(account_facts.positions_page(state, "A", 0))
        pack(account_facts.risk_facts(state, Scope.ACCOUNT, "A"))
        pack(account_facts.near_limits(state, 0))
        return events

    def order(self, session: str, side: int, quantity: int, price: int) -> None:
        events = self.do(*self.new_order(session, side, quantity, price, "X"))
        assert events[0][0] == EventKind.ORDER_ACCEPTED

    def shares(self) -> tuple[int, int]:
        """The last position of A, according to both queries."""
        (report,) = self.do(CommandKind.QUERY_ACCOUNT, "A", 1, "")
        *_, listed = self.do(CommandKind.QUERY_POSITIONS, "A", 1, "", "")
        return AccountReported(*report).positions[-1][1], PositionListed(*listed).quantity


def test_transfers_of_many_cheap_shares():
    exchange = LargeSums(1)
    transfers = CommandKind.ADJUST_POSITIONS, (("A", "X", -(10**16), 0),) * 1_000
    assert "which the ledger cannot hold" in exchange.do(*transfers)[0][2]
    exchange.machine.state.rules = RULES[5]
    exchange.do(*transfers)
    assert exchange.shares() == (-(2**63), -(2**63))
    assert exchange.machine.state.ledger.accounts["A"].positions["X"].quantity == -(10**19)


def test_a_conversion_into_many_shares():
    exchange = LargeSums(1)
    exchange.do(CommandKind.ADJUST_POSITIONS, (("A", "X", 10**16, 0),))
    conversion = CommandKind.CONVERT_SHARES, "X", "Y", 10_000, 1, 0, False
    assert "more than can be counted" in exchange.do(*conversion)[0][2]
    exchange.machine.state.rules = RULES[4]
    exchange.do(*conversion)
    assert exchange.shares() == (MOST, MOST)


def test_a_split_of_the_largest_locate_and_volume():
    exchange = LargeSums(100_0000)
    exchange.do(CommandKind.LOCATE_SHARES, "A", "X", 2**62)
    exchange.do(CommandKind.SET_SECURITIES, (("X", "", 2_500, 2**62, True),))
    exchange.do(CommandKind.SPLIT_SHARES, "X", 4, 1)
    security = exchange.machine.state.ledger.securities["X"]
    assert (security.volume, security.positions["A"].located) == (2**64, 2**64)


@pytest.mark.slow
def test_closing_sales_that_trade_far_above_their_limits():
    exchange = LargeSums(1_000)
    exchange.do(CommandKind.ADJUST_POSITIONS, (("A", "X", 6 * 2**31, 0),))
    exchange.do(CommandKind.PROTECT_QUOTES, "A", "", (10**9, MOST, 0, 0))
    exchange.put(TradingState.TRADING)
    price = 1_000
    while price < HIGHEST_PRICE:  # each trade moves the band
        price = min(2 * price, HIGHEST_PRICE)
        exchange.order("B", SELL, 1, price)
        exchange.order("C", BUY, 1, price)
    exchange.put(TradingState.AUCTION_CALL)
    for buyer in NAMES[1:]:
        exchange.order("A", SELL, 2**31, 1)
        exchange.order(buyer, BUY, 2**31, price)
    exchange.put(TradingState.TRADING)
    assert exchange.machine.state.ledger.accounts["A"].sold_value > 2**64
    limits = tuple(Limits(max_gross_value=1))
    _, neared = exchange.do(CommandKind.SET_LIMITS, Setter.EXCHANGE, Scope.ACCOUNT, "A", limits)
    assert LimitNeared(*neared).used == MOST


def test_the_longest_lifetime_of_a_numbered_order():
    exchange = LargeSums(100)
    exchange.put(TradingState.TRADING)
    terms = tuple(Terms(expire_time_ns=2**64 - 1))
    enter = (CommandKind.ENTER_NUMBERED_ORDER, "A", 0)
    (event,) = exchange.do(*enter, 1, "X", BUY, LIMIT, GTD, 1, 100, 0, 0, "", b"", terms)
    assert OrderRejected(*event).reason == RejectReason.INVALID_EXPIRE_TIME
    exchange.do(*enter, 2, "X", BUY, LIMIT, DAY, 1, 100, 0, 0, "", b"")
    replace = (CommandKind.REPLACE_NUMBERED_ORDER, "A", 0, 2, 3, GTD, 1, 100, LIMIT, 0, "", b"")
    (event,) = exchange.do(*replace, terms)
    assert event[0] == EventKind.NUMBER_REJECTED


def test_busts_of_more_shares_than_an_order_can_have():
    exchange = LargeSums(100)
    exchange.put(TradingState.TRADING)
    for _ in range(2):
        exchange.order("A", SELL, 1, 100)
        exchange.order("B", BUY, 1, 100)
    for number in (1, 2):
        order = ("X", BUY, LIMIT, DAY, MOST, 1, MOST, MOST, 1, number)
        sides = tuple(
            tuple(ExecutedSide(1, name, "N", 100 * number + place, name, *order, MOST, 1, number))
            for place, name in enumerate("AB")
        )
        events = exchange.do(CommandKind.BUST_TRADES, sides, (), "")
        assert events == [(EventKind.BUST_REFUSED, "", number, BustRefusal.UNKNOWN_TRADE)]


def action(kind, cash=0, into="", new=0, symbol="X"):
    """`cash` is in 1/10,000 for each share."""
    return CommandKind.APPLY_CORPORATE_ACTION, symbol, kind, into, new, 1, cash * 10_000, True


def delivery(name, quantity, symbol="X"):
    return CommandKind.ADJUST_POSITIONS, ((name, symbol, quantity, 0),)


def nearly_full(name):
    """The account has room for 1,000 more."""
    return CommandKind.ADJUST_CASH, name, HIGHEST_VALUE - 1_000


def nearly_full_of(symbol, name, sign=1):
    """The same for shares: about 10**12 more, which a split has made of fewer."""
    shares = sign * (HIGHEST_VALUE - 10**12) // 10_000 // 500
    return CommandKind.ADJUST_POSITIONS, ((name, symbol, shares, 0),) * 500


SPLIT_OF_Y = action(ActionKind.SPLIT, new=10_000, symbol="Y")
FULL_OF_Y = nearly_full_of("Y", "B"), SPLIT_OF_Y
LONG_AND_SHORT_OF_Y = nearly_full_of("Y", "C", -1), *FULL_OF_Y
TOO_MUCH = {
    "takeover": (
        [delivery("A", 5 * 10**9)],
        lambda n: action(ActionKind.EXPIRY, n * 900_000_000),
    ),
    "dividend of all holders": (
        [delivery("A", 500), delivery("B", 500), nearly_full("C")],
        lambda n: action(ActionKind.DIVIDEND, n),
    ),
    "second takeover that a short position pays": (
        [
            *(delivery("A", 10**10, symbol) for symbol in "XY"),
            *(delivery("B", -(10**10), symbol) for symbol in "XY"),
            action(ActionKind.EXPIRY, 3 * 10**8, symbol="Y"),
        ],
        lambda n: action(ActionKind.EXPIRY, n * 10**8),
    ),
    "corrected dividend": (
        [delivery("A", 500), nearly_full("C"), action(ActionKind.DIVIDEND, 1)],
        lambda n: (CommandKind.CORRECT_DIVIDEND, "X", 1, (1 + n) * 10_000, 0, 0, True),
    ),
    "corrected dividend that a short position pays": (
        [delivery("A", 500), delivery("B", -500), nearly_full("A"), action(ActionKind.DIVIDEND, 1)],
        lambda n: (CommandKind.CORRECT_DIVIDEND, "X", 1, (1 + n) * 10_000, 0, 0, True),
    ),
    "merger": (
        [*FULL_OF_Y, delivery("A", 10**12)],
        lambda n: action(ActionKind.MERGER, into="Y", new=n),
    ),
    "merger for one holder": (
        [*LONG_AND_SHORT_OF_Y, delivery("B", 10**12)],
        lambda n: action(ActionKind.MERGER, into="Y", new=n),
    ),
    "import": (LONG_AND_SHORT_OF_Y, lambda n: delivery("B", n * 10**12, "Y")),
    "transfer": (
        [*LONG_AND_SHORT_OF_Y, delivery("A", 10**13, "Y")],
        lambda n: (CommandKind.TRANSFER_ASSETS, "A", "B", 0, "Y", n * 10**12, ""),
    ),
    "exercise": (
        [
            delivery("A", 10**12),
            (CommandKind.SET_MARK, "Y", 1, True),
            action(ActionKind.RIGHTS, 1, "Y", 1),
            nearly_full_of("X", "B"),
            delivery("A", -(10**12)),
            action(ActionKind.SPLIT, new=9_999),
        ],
        lambda n: (CommandKind.EXERCISE_RIGHTS, "A", "Y", n * 4 * 10**10),
    ),
    "buy-in": (FULL_OF_Y, lambda n: (CommandKind.BUY_IN, "A", "Y", n * 10**12, 1, "R")),
    "penalty": (
        [nearly_full("C")],
        lambda n: (CommandKind.COLLECT_PENALTIES, (("A", n * 1_000),), "R"),
    ),
}
"""The commands before, and one that fits with 1 and is too large with 2."""


def refusal_in(events) -> str:
    return "".join(each[2] for each in events if each[0] == EventKind.COMMAND_REFUSED)


@pytest.mark.parametrize("case", TOO_MUCH)
def test_a_booking_beyond_the_bound_is_refused_and_half_of_it_is_booked(case):
    exchange, (before, command) = LargeSums(1_0000), TOO_MUCH[case]
    for each in before:
        assert refusal_in(exchange.do(*each)) == ""
    refusal = refusal_in(exchange.do(*command(2)))
    assert "more than can be counted" in refusal or "the ledger cannot hold" in refusal
    assert refusal_in(exchange.do(*command(1))) == ""


def test_cash_that_earlier_rules_have_allowed_can_only_shrink():
    exchange = LargeSums(1_0000)
    exchange.machine.state.rules = RULES[6]
    exchange.do(*delivery("A", 10**11))
    exchange.do(*action(ActionKind.EXPIRY, 10**9))
    assert refusal_in(exchange.do(CommandKind.ADJUST_CASH, "A", -1))
    exchange.machine.state.rules = RULES[7]
    assert refusal_in(exchange.do(CommandKind.ADJUST_CASH, "A", 1))
    exchange.put(TradingState.TRADING)
    exchange.do(CommandKind.END_DAY)
    for _ in range(25):
        assert refusal_in(exchange.do(CommandKind.ADJUST_CASH, "A", -4 * 10**18)) == ""
    assert exchange.machine.state.ledger.accounts["A"].cash == 0
