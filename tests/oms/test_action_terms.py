"""The terms of corporate actions: cost, real ratios, guards, limits in shares and odd lots."""

from __future__ import annotations

from itertools import permutations

import pytest
from action_lab import DIVIDEND, EXPIRY, MERGER, RIGHTS, SPIN_OFF, SPLIT, Actions, money
from firm_lab import BUY, SELL, refusal
from support.driver import of_kind

from replicated_exchange.oms.commands import WHOLE_POSITION, ClosePosition, CommandKind
from replicated_exchange.oms.events import BookingReason, EventKind, RejectReason
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading.corporate_action_checks import (
    MOST_RECENT_ACTIONS,
    action_effect,
)


@pytest.fixture
def exchange():
    """After the end of a day."""
    exchange = Actions()
    exchange.close()
    return exchange


# --- cost ---


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize(
    ("price", "held", "ratio", "expected", "cash"),
    [
        ("25.00", (100, "1510"), (1, 3), (33, "1494.90", "9.90"), "25"),
        ("1.50", (5, "5"), (1, 10), (0, "0", "2.50"), "7.50"),
        ("90.00", (11, "660"), (3, 2), (16, "640", "10"), "30"),
        ("21.00", (30, "630"), (105, 100), (31, "620", "0"), "10"),
    ],
)
def test_cash_for_a_fraction_is_a_sale(exchange, price, held, ratio, expected, cash, sign):
    exchange.list("OLD", price)
    exchange.give("X", sign * held[0], str(sign * int(held[1])), "OLD")
    exchange.carry_out(SPLIT, *ratio, symbol="OLD")
    row = expected[0], *map(money, expected[1:])
    assert exchange.positions("X") == {"OLD": tuple(sign * each for each in row)}
    assert (exchange.cash("X"), exchange.day_result("X")) == (sign * money(cash), 0)


def test_the_next_share_after_a_position_that_was_paid_out_has_its_own_cost(exchange):
    exchange.list("OLD", "1.50")
    exchange.give("A", 5, "5", "OLD")
    exchange.carry_out(SPLIT, 1, 10, symbol="OLD")
    exchange.open()
    exchange.buy(1, "15.00", "OLD")
    assert exchange.positions() == {"OLD": (1, money("15"), money("2.50"))}


def test_the_spin_off_of_wbd_from_at_and_t(exchange):
    """76.52 % of the cost stay, and 23.48 % move. 0.917 of a share are sold."""
    exchange.list("T", "25.17")
    exchange.list("WBD", "24.43")
    exchange.give("A", 1_000, "30000", "T")
    events = exchange.carry_out(SPIN_OFF, 241_917, 1_000_000, "WBD", symbol="T")
    assert exchange.positions() == {
        "T": (1_000, money("22955.8614"), money("-4.2989")),
        "WBD": (241, money("7017.4374"), 0),
    }
    booked = [(e.reason, e.symbol, e.quantity, e.amount) for e in of_kind(events, "ACCOUNT_BOOKED")]
    assert booked == [
        (BookingReason.SPIN_OFF, "T", 0, 0),
        (BookingReason.SPIN_OFF, "WBD", 241, 0),
        (BookingReason.CASH_IN_LIEU, "T", 0, money("22.4023")),
    ]
    assert exchange.state.listings["T"].previous_close == money("19.26")


def test_a_spin_off_with_cash_divides_the_cost_by_the_value_of_the_shares(exchange):
    exchange.give("A", 100, "9000")
    exchange.carry_out(SPIN_OFF, 3, 10, "MSFT", "10.00")
    expected = {"AAPL": (100, money("6000"), money("1000")), "MSFT": (30, money("3000"), 0)}
    assert exchange.positions() == expected


def test_shares_of_a_merger_close_a_short_position(exchange):
    exchange.give("X", 100, "9000")
    exchange.give("X", -40, "-4400", "MSFT")
    exchange.carry_out(MERGER, 1, 1, "MSFT")
    assert exchange.positions("X") == {"MSFT": (60, money("5400"), money("800"))}


@pytest.mark.parametrize(("amount", "paid"), [("0.13125", "13.2562"), ("0.00000001", "0")])
def test_a_dividend_is_rounded_once_for_each_account(exchange, amount, paid):
    exchange.give("X", 101, "10100")
    exchange.give("Y", -101, "-10100")
    exchange.carry_out(DIVIDEND, cash=amount)
    assert (exchange.cash("X"), exchange.cash("Y")) == (money(paid), -money(paid))


THREE = (SPLIT, 3, 2), (DIVIDEND, 0, 1, "", "0.13125"), (SPIN_OFF, 241_917, 10**6, "MSFT")


@pytest.mark.parametrize("actions", list(permutations(THREE)))
def test_in_any_order_no_cost_is_lost_and_a_short_position_mirrors_a_long_one(exchange, actions):
    exchange.give("X", 101, "9090")
    exchange.give("Y", -101, "-9090")
    for action in actions:
        exchange.carry_out(*action)
    held = exchange.positions("X")
    assert sum(cost - realized for _, cost, realized in held.values()) + exchange.cash(
        "X"
    ) == money("9090")
    assert exchange.positions("Y") == {name: tuple(-n for n in row) for name, row in held.items()}
    assert exchange.cash("X") + exchange.cash("Y") == exchange.day_result("X") == 0


# --- guards ---


def unchanged_by(exchange, *action, **more) -> str:
    """The refusal of an action that has changed nothing."""
    before = ExchangeStateMachine.restore(exchange.machine.snapshot_parts())
    problem = refusal(exchange.action(*action, **more))
    before.state.last_time_ns = exchange.state.last_time_ns
    assert before.state_hash() == ExchangeStateMachine(exchange.state).state_hash()
    return problem


@pytest.mark.parametrize(
    ("action", "problem"),
    [
        ((SPIN_OFF, 1_000, 1, "MSFT"), "AAPL is at 100.00, and holders would get 100000.00"),
        ((SPIN_OFF, 1, 2, "MSFT", "50.00"), "cannot pay out more than it is worth"),
        ((DIVIDEND, 0, 1, "", "100.00"), "cannot pay out more than it is worth"),
        ((RIGHTS, 1, 4, "MSFT", "80.00"), "cannot pay out more than it is worth"),
        ((DIVIDEND, 0, 1, "", "-1.00"), "must be between 0 and 199999.99"),
        ((EXPIRY, 0, 1, "", "200000.00"), "must be between 0 and 199999.99"),
        ((DIVIDEND,), "holders must get cash or shares"),
        ((DIVIDEND, 1, 2, "", "1.00"), "gives no shares"),
        ((DIVIDEND, 0, 1, "MSFT", "1.00"), "gives no shares of MSFT"),
        ((SPLIT, 2, 2), "must change the number of shares"),
        ((SPLIT, 2, 1, "", "1.00"), "pays no cash"),
        ((SPLIT, 0, 1), "0 for 1 shares is not between"),
        ((SPLIT, -2, -1), "-2 for -1 shares is not between"),
        ((MERGER, 10_001, 1, "MSFT"), "is not between 1 for 10,000 and 10,000 for 1"),
        ((MERGER, 2**62, 2**62 - 1, "MSFT"), "too many digits"),
        ((SPLIT, 1, 2_000), "or more than 199999.99"),
        ((SPLIT, 2, 1, "", "0", "NONE"), "there is no instrument NONE"),
        ((MERGER, 1, 1, "NONE"), "there is no instrument NONE"),
        ((MERGER, 1, 1, "AAPL"), "cannot be given for itself"),
        ((7,), "7 is no kind of corporate action"),
    ],
)
def test_an_impossible_action_is_refused_also_with_force(exchange, action, problem):
    exchange.give("A", 100, "10000")
    assert problem in unchanged_by(exchange, *action, force=True)


@pytest.mark.parametrize(
    ("plausible", "implausible", "doubt"),
    [
        ((DIVIDEND, 0, 1, "", "24.99"), (DIVIDEND, 0, 1, "", "25.00"), "a quarter of its price"),
        ((SPIN_OFF, 1, 2, "MSFT"), (SPIN_OFF, 51, 100, "MSFT"), "more than half of its price"),
        ((MERGER, 2, 1, "MSFT"), (MERGER, 1_000, 1, "MSFT"), "100000.00 for a share at 100.00"),
        ((MERGER, 1, 2, "MSFT"), (MERGER, 49, 100, "MSFT"), "below half or above twice"),
        ((EXPIRY, 0, 1, "", "54.20"), (EXPIRY, 0, 1, "", "5420"), "below half or above twice"),
        ((EXPIRY, 0, 1, "", "0", "PENNY"), (EXPIRY,), "holders get 0.00 for a share at 100.00"),
        ((SPLIT, 100, 1), (SPLIT, 1, 101), "beyond 100 to 1"),
        ((SPLIT, 1, 2, "", "0", "PENNY"), (SPLIT, 2, 1, "", "0", "PENNY"), "rounding to 0.02"),
        ((RIGHTS, 1, 4, "AAPLR", "99"), (RIGHTS, 4, 1, "AAPLR", "80"), "it is worth 16.00"),
    ],
)
def test_an_implausible_action_needs_force(plausible, implausible, doubt):
    one, other = Actions(), Actions()
    for exchange in (one, other):
        exchange.close()
        exchange.list("PENNY", "0.03")
        exchange.list("AAPLR", "0.03")
        exchange.give("A", 100, "10000")
        exchange.give("A", 100, "3", "PENNY")
    one.carry_out(*plausible)
    problem = unchanged_by(other, *implausible)
    assert doubt in problem
    assert "--force" in problem
    other.carry_out(*implausible, force=True)


@pytest.mark.parametrize(
    ("first", "same", "other"),
    [
        ((DIVIDEND, 0, 1, "", "0.25"), (DIVIDEND, 0, 1, "", "0.25"), (DIVIDEND, 0, 1, "", "3.00")),
        ((SPLIT, 3, 2), (SPLIT, 15, 10), (SPLIT, 2, 3)),
    ],
)
def test_a_repeated_action_needs_force_on_that_day_and_the_next(exchange, first, same, other):
    exchange.carry_out(*first)
    exchange.carry_out(*other)
    for _ in range(2):
        assert "has had the same action" in unchanged_by(exchange, *same)
        exchange.open()
        exchange.close()
    exchange.carry_out(*same)
    exchange.carry_out(*same, force=True)


def test_the_commands_of_the_releases_have_the_guards_too(exchange):
    dividend = CommandKind.CONVERT_SHARES, "AAPL", "", 0, 1, money("0.25"), True
    assert of_kind(exchange.do(*dividend), "SHARES_CONVERTED")
    assert "the same action" in refusal(exchange.do(*dividend))
    assert "beyond 100" in refusal(exchange.do(CommandKind.SPLIT_SHARES, "AAPL", 1_000, 1))


def test_shares_of_an_instrument_that_has_ended_are_implausible(exchange):
    exchange.carry_out(EXPIRY, symbol="MSFT")
    assert "nobody can trade MSFT" in unchanged_by(exchange, MERGER, 1, 1, "MSFT")


def test_the_number_of_recent_actions_is_bounded(exchange):
    dividend = CommandKind.APPLY_CORPORATE_ACTION, "AAPL", DIVIDEND, "", 0, 1, 10**6, True
    exchange.machine.apply_all([dividend] * (MOST_RECENT_ACTIONS - 1), exchange.now_ns)
    assert of_kind(exchange.do(*dividend), "CORPORATE_ACTION_APPLIED")
    assert "100 actions on days whose trades can still be busted" in refusal(exchange.do(*dividend))


def test_an_approval_obeys_the_guards(exchange):
    """Both wait, and each is plausible when it is proposed."""
    exchange.give("A", 100, "10000")
    exchange.do(CommandKind.SET_APPROVALS, 2)
    dividend = CommandKind.APPLY_CORPORATE_ACTION, "AAPL", DIVIDEND, "", 0, 1, 10**8, False
    numbers = [exchange.act(name, *dividend)[0].number for name in ("ann", "bob")]
    exchange.act("eve", CommandKind.APPROVE_CHANGE, numbers[0], True)
    again = exchange.act("eve", CommandKind.APPROVE_CHANGE, numbers[1], True)
    assert "the same action" in of_kind(again, "COMMAND_REFUSED")[0].problem
    assert exchange.cash() == money("20100")


def test_the_effect_is_what_the_action_then_does(exchange):
    exchange.give("A", 101, "10100")
    exchange.give("B", 7, "700")
    exchange.give("X", -50, "-5000")
    terms = "AAPL", SPIN_OFF, "MSFT", 1, 4, 50_000_000
    before = ExchangeStateMachine(exchange.state).state_hash()
    effect = action_effect(exchange.state, *terms)
    assert ExchangeStateMachine(exchange.state).state_hash() == before
    assert effect["long"] == {
        "positions": 2,
        "shares_before": 108,
        "shares_after": 108,
        "shares_received": 26,
        "cash": money("54"),
        "cash_for_fractions": money("100"),
        "value_before": money("10800"),
        "value_after": money("10800"),
    }
    events = exchange.do(CommandKind.APPLY_CORPORATE_ACTION, *terms, False)
    (applied,) = of_kind(events, "CORPORATE_ACTION_APPLIED")
    paid = [effect[side][n] for side in ("long", "short") for n in ("cash", "cash_for_fractions")]
    assert (applied.paid, applied.price_after) == (sum(paid), effect["price_after"])
    assert action_effect(exchange.state, *terms)["doubts"]
    assert "no instrument" in action_effect(exchange.state, "NONE", *terms[1:])["problem"]
    with pytest.raises(ValueError, match="the terms of a corporate action"):
        action_effect(exchange.state, 5, *terms[1:])


# --- limits in shares ---


def passes(exchange, side: int, quantity: int, symbol: str = "AAPL", session: str = "X1") -> bool:
    """Whether an order is accepted. It does not trade, and does not stay."""
    price = f"{exchange.state.listings[symbol].mark_price / 10_000:.2f}"
    answer = exchange.order(session, side, quantity, price, symbol, tif=3)[0]
    return answer.kind == EventKind.ORDER_ACCEPTED


def largest(exchange, side: int, expected: int, symbol: str = "AAPL") -> None:
    assert not expected or passes(exchange, side, expected, symbol)
    assert not passes(exchange, side, expected + 1, symbol)


@pytest.mark.parametrize(
    ("splits", "most_sold"),
    [([(1, 10)], 10), ([(4, 1)], 420), ([(4, 1), (1, 2)], 210), ([(1, 25)], 4)],
)
def test_position_limits_follow_a_split_in_its_instrument(exchange, splits, most_sold):
    """The account holds its 100 shares. It may sell those and 5 more."""
    exchange.say("limits of account X: max_long 100, max_short 5")
    exchange.give("X", 100, "10000")
    for ratio in splits:
        exchange.carry_out(SPLIT, *ratio)
    exchange.open()
    largest(exchange, BUY, 0)
    largest(exchange, SELL, most_sold)
    largest(exchange, BUY, 100, "MSFT")
    assert passes(exchange, BUY, 5_000, session="Y1"), "it has no limit"


@pytest.mark.parametrize(
    ("limits", "expected"),
    [("100, max_orders 99", 10), ("90", 10), ("8", 8), ("150", 150)],
    ids=["the same", "lower", "lower than in the instrument", "higher"],
)
def test_a_lower_limit_never_allows_more_in_an_instrument_that_was_split(
    exchange, limits, expected
):
    exchange.say("limits of account X: max_long 100")
    exchange.carry_out(SPLIT, 1, 10)
    exchange.say(f"limits of account X: max_long {limits}")
    exchange.open()
    largest(exchange, BUY, expected)


def test_a_split_converts_the_protection_of_quotes(exchange):
    exchange.do(CommandKind.PROTECT_QUOTES, "M", "AAPL", (10**9, 500, 0, 0))
    exchange.carry_out(SPLIT, 1, 10)
    assert exchange.state.ledger.accounts["M"].quotes["AAPL"].rules.max_quantity == 50


# --- odd lots ---


@pytest.fixture
def odd(exchange):
    """With lots of 100, X holds 150 shares and Y owes them."""
    exchange.list("LOT", "90.00", lot_size=100)
    exchange.give("X", 100, "9000", "LOT")
    exchange.give("Y", -100, "-9000", "LOT")
    exchange.carry_out(SPLIT, 3, 2, symbol="LOT")
    exchange.open()
    return exchange


def test_an_odd_lot_passes_if_it_leaves_whole_lots(odd):
    for session, closes, adds in (("X1", SELL, BUY), ("Y1", BUY, SELL)):
        sizes = (30, 50, 100, 120, 150, 250)
        assert [n for n in sizes if passes(odd, closes, n, "LOT", session)] == [50, 100, 150]
        assert [n for n in sizes if passes(odd, adds, n, "LOT", session)] == [100]
    assert not passes(odd, SELL, 50, "LOT", "M1")


def test_an_odd_lot_is_offered_once_and_can_be_moved(odd):
    name = odd.order("X1", SELL, 50, "61.00", "LOT")[0].cl_ord_id
    assert (
        odd.order("X1", SELL, 50, "61.00", "LOT")[0].reason == RejectReason.QUANTITY_NOT_ROUND_LOT
    )
    for quantity, answer in ((40, EventKind.CANCEL_REJECTED), (50, EventKind.ORDER_REPLACED)):
        change = "LOT", SELL, 2, 0, quantity, money("60")
        assert (
            odd.do(CommandKind.REPLACE_ORDER, "X1", 1, f"R{quantity}", name, *change)[0].kind
            == answer
        )


def test_the_buyer_of_an_odd_lot_can_sell_it_again(odd):
    odd.order("M1", BUY, 200, "60.00", "LOT")
    whole = dict.fromkeys(ClosePosition._fields, 0) | {"kind": CommandKind.CLOSE_POSITION}
    whole |= {"session": "X1", "cl_ord_id": "all", "symbol": "LOT", "percent": WHOLE_POSITION}
    odd.do(*ClosePosition(**whole))
    assert (odd.positions("X"), odd.positions("M")["LOT"][0]) == ({}, 150)
    assert odd.order("M1", SELL, 150, "61.00", "LOT")[0].kind == EventKind.ORDER_ACCEPTED
