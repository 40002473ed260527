"""After a bust, each account has the cash, shares, cost and result that it would have had without
the trade."""

from __future__ import annotations

from random import Random

import pytest
from action_lab import DIVIDEND, EXPIRY, MERGER, SPIN_OFF, SPLIT, Actions, money
from firm_lab import BUY, SELL
from support.driver import of_kind
from support.seeds import seeds

from replicated_exchange.oms.accounts import cost
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import BookingReason, BustRefusal, TradingState
from replicated_exchange.oms.version import RULES, Rules


@pytest.fixture
def exchange():
    return Actions()


ACTIONS = {
    "dividend": (100, [(DIVIDEND, 0, 1, "", "5.00")]),
    "dividend with five decimals": (7, [(DIVIDEND, 0, 1, "", "0.13125")]),
    "reverse split": (9, [(SPLIT, 1, 10)]),
    "split with a fraction": (11, [(SPLIT, 3, 2)]),
    "merger": (100, [(MERGER, 1, 1, "MSFT")]),
    "merger with cash and a fraction": (10, [(MERGER, 1, 3, "MSFT", "60.00")]),
    "spin-off": (100, [(SPIN_OFF, 241_917, 1_000_000, "MSFT")]),
    "takeover": (100, [(EXPIRY, 0, 1, "", "120.00")]),
    "split, then dividend": (11, [(SPLIT, 3, 2), (DIVIDEND, 0, 1, "", "1.00")]),
    "dividend, then split": (11, [(DIVIDEND, 0, 1, "", "1.00"), (SPLIT, 3, 2)]),
    "two splits": (25, [(SPLIT, 1, 10), (SPLIT, 7, 3)]),
    "spin-off, then its dividend": (
        50,
        [(SPIN_OFF, 1, 4, "MSFT"), (DIVIDEND, 0, 1, "", "2.00", "MSFT")],
    ),
    "merger, then a split of the new shares": (
        15,
        [(MERGER, 1, 1, "MSFT"), (SPLIT, 1, 4, "", "0", "MSFT")],
    ),
}


@pytest.mark.parametrize("on_the_next_day", [False, True])
@pytest.mark.parametrize("name", ACTIONS)
def test_a_bust_takes_back_all_that_the_trade_has_led_to(exchange, name, on_the_next_day):
    quantity, actions = ACTIONS[name]
    trade = exchange.buy(quantity)
    exchange.close()
    for action in actions:
        exchange.carry_out(*action)
    if on_the_next_day:
        exchange.open()
    exchange.bust(trade)
    assert (exchange.cash(), exchange.positions()) == (money("20000"), {})
    assert (exchange.cash("X"), exchange.positions("X")) == (0, {})
    assert exchange.day_result() == exchange.day_result("X") == 0


def test_without_its_rule_the_buyer_keeps_the_dividend(exchange):
    rules = Rules(5)
    rules.busts_reverse_actions = False
    trade = exchange.buy(100)
    exchange.close()
    exchange.carry_out(DIVIDEND, cash="5.00")
    for machine in (getattr(exchange.machine, "compiled", exchange.machine), exchange.machine):
        machine.state.rules = rules
    exchange.bust(trade)
    assert exchange.cash() == money("20500")


def test_the_bookings_of_a_bust_name_the_trade(exchange):
    trade = exchange.buy(100)
    exchange.close()
    exchange.carry_out(MERGER, 1, 2, "MSFT", "50.00")
    booked = [
        each for each in of_kind(exchange.bust(trade), "ACCOUNT_BOOKED") if each.account == "A"
    ]
    assert {(each.reason, each.reference) for each in booked} == {
        (BookingReason.BUST_ADJUSTMENT, trade)
    }
    assert [(each.symbol, each.quantity, each.amount) for each in booked] == [
        ("AAPL", 100, money("-5000")),
        ("MSFT", -50, 0),
    ]


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_two_trades_that_made_one_new_share_together(exchange, order):
    trades = exchange.buy(5), exchange.buy(5)
    exchange.close()
    exchange.carry_out(SPLIT, 1, 10)
    assert exchange.positions() == {"AAPL": (1, money("1000"), 0)}
    exchange.bust(trades[order[0]])
    assert (exchange.cash(), exchange.positions()) == (money("20000"), {}), (
        "500.00 for the fraction"
    )
    exchange.bust(trades[order[1]])
    assert (exchange.cash(), exchange.positions()) == (money("20000"), {})


def test_a_buyer_who_has_sold_the_shares_owes_them_and_their_dividend(exchange):
    trade = exchange.buy(100)
    exchange.trade("Y1", "A1", 100)
    exchange.close()
    exchange.carry_out(DIVIDEND, cash="5.00")
    exchange.bust(trade)
    assert exchange.positions() == {"AAPL": (-100, money("-10000"), money("-500"))}
    assert [exchange.cash(name) for name in "AXY"] == [money("29500"), 0, money("-9500")]


@pytest.mark.parametrize(
    ("trades", "busted", "expected"),
    [
        ([(100, "100.00"), (50, "110.00")], 1, (100, "10000", "0")),
        ([(100, "100.00"), (50, "110.00")], 0, (50, "5500", "0")),
        ([(7, "101.00"), (-7, "99.00")], 1, (7, "707", "0")),
        ([(7, "101.00"), (-7, "99.00"), (7, "103.00")], 1, (14, "1428", "0")),
        ([(10, "100.00"), (10, "110.00"), (-5, "120.00"), (5, "90.00")], 1, (10, "950", "100")),
    ],
)
def test_a_bust_restores_the_average_cost(exchange, trades, busted, expected):
    numbers = [
        exchange.buy(quantity, price) if quantity > 0 else exchange.sell(-quantity, price)
        for quantity, price in trades
    ]
    exchange.do(CommandKind.BUST_TRADE, numbers[busted], "")
    shares, *amounts = expected
    assert exchange.positions() == {"AAPL": (shares, *map(money, amounts))}


def test_a_trade_of_an_account_with_itself(exchange):
    exchange.buy(10)
    exchange.trade("A1", "A2", 5, "110.00")
    exchange.bust(exchange.state.match_numbers.last)
    assert exchange.positions() == {"AAPL": (10, money("1000"), 0)}


def test_a_history_is_bounded_and_older_trades_are_estimated(exchange):
    first, second = exchange.buy(100, "100.00"), exchange.buy(10, "110.00")
    count = 2 * cost.ROWS_KEPT
    head, sale = (CommandKind.ENTER_ORDER, "X1", 1, ""), ("AAPL", SELL, 2, 0, 1, money("100"))
    exchange.machine.apply_all([(*head, f"S{n}", *sale) for n in range(count)], exchange.now_ns)
    exchange.say("deposit 100000.00 to A")
    assert len(of_kind(exchange.order("A1", BUY, count), "ORDER_EXECUTED")) == 2 * count
    position = exchange.state.ledger.accounts["A"].positions["AAPL"]
    assert len(position.history) == 32 * (cost.ROWS_KEPT + 2)
    exchange.bust(second)
    assert exchange.positions() == {"AAPL": (100 + count, (100 + count) * money("100"), 0)}
    exchange.bust(first)
    assert exchange.positions() == {"AAPL": (count, count * money("100"), 0)}


@pytest.mark.parametrize(
    ("held", "trade", "expected"),
    [
        ((150, 15_500), (50, 5_500), (100, 10_000)),
        ((60, 6_060), (-40, -3_960), (100, 10_100)),
        ((-60, -6_060), (40, 3_960), (-100, -10_100)),
        ((10, 1_000), (10, 1_200), (0, 0)),
        ((0, 0), (-7, -693), (7, 693)),
    ],
)
def test_the_estimate_for_a_trade_without_history(held, trade, expected):
    holding = cost.Holding(*held)
    holding.remove_trade(1, *trade)
    assert (holding.quantity, holding.cost) == expected


@pytest.mark.parametrize("more_cost", [0, -7, 2**63 - 150, 2**63])
def test_a_revised_history_has_the_bytes_of_one_that_was_written_row_by_row(more_cost):
    def bought(start_cost):
        holding = cost.Holding(1, start_cost)
        for match_number in (1, 2, 3):
            cost.note_change(holding.history, match_number, 1, 100, holding.cost)
            holding.quantity, holding.cost = holding.quantity + 1, holding.cost + 100
        return holding

    revised = bought(10)
    revised.start_with(0, more_cost)
    assert revised == bought(10 + more_cost)


def test_nothing_is_kept_once_no_bust_can_reach_it(exchange):
    exchange.buy(10)
    exchange.close()
    exchange.carry_out(DIVIDEND, cash="1.00")
    exchange.open()
    exchange.buy(10)
    exchange.next_day()
    position = exchange.state.ledger.accounts["A"].positions["AAPL"]
    assert (exchange.state.recent_actions.applied, len(position.history)) == ([], 32)
    exchange.next_day()
    assert position.history is None


@pytest.mark.parametrize(
    ("action", "expected"),
    [((DIVIDEND, 0, 1, "", "5.00"), "95"), ((SPIN_OFF, 1, 5, "MSFT"), "80"), ((SPLIT, 4, 1), "25")],
)
def test_the_price_that_a_bust_restores_follows_the_action(exchange, action, expected):
    exchange.buy(10, "100.00")
    trade = exchange.buy(10, "108.00")
    exchange.close()
    exchange.carry_out(*action)
    exchange.do(CommandKind.BUST_TRADE, trade, "")
    listing = exchange.state.listings["AAPL"]
    assert listing.last_price == listing.previous_close == listing.mark_price == money(expected)


def test_a_price_from_after_a_split_is_not_split_again(exchange):
    exchange.buy(10, "100.00")
    exchange.do(CommandKind.SET_TRADING_STATE, "AAPL", TradingState.CLOSED, "")
    exchange.carry_out(SPLIT, 2, 1)
    exchange.do(CommandKind.RESUME_TRADING, "AAPL", "")
    trades = exchange.buy(100, "51.00"), exchange.buy(100, "52.00")
    listing = exchange.state.listings["AAPL"]
    for trade, price in zip(reversed(trades), ("51", "50"), strict=True):
        exchange.do(CommandKind.BUST_TRADE, trade, "")
        assert listing.last_price == listing.mark_price == money(price)


@pytest.mark.parametrize(("quantity", "refusal"), [(9, BustRefusal.FRACTION_UNKNOWN), (20, None)])
def test_a_split_of_an_earlier_release(exchange, quantity, refusal):
    machines = getattr(exchange.machine, "compiled", exchange.machine), exchange.machine
    for machine in machines:
        machine.state.rules = RULES[4]
    trade = exchange.buy(quantity)
    exchange.close()
    exchange.do(CommandKind.SPLIT_SHARES, "AAPL", 1, 10)
    for machine in machines:
        machine.state.rules = RULES[5]
    for name in "AX":  # rules 4 have no bookings
        exchange.sums[name, ""] = exchange.cash(name)
        exchange.sums[name, "AAPL"] = exchange.positions(name).get("AAPL", (0,))[0]
    refused = of_kind(exchange.try_to_bust(trade), "BUST_REFUSED")
    assert [each.refusal for each in refused] == [refusal] * bool(refusal)
    assert (exchange.cash(), exchange.positions()) == (money("20000"), {})


def random_steps(chance: Random) -> list[tuple]:
    """Trades of three house accounts, transfers and actions, in two instruments."""
    steps: list[tuple] = []
    for _ in range(14):
        symbol, other = chance.sample(("AAPL", "MSFT"), 2)
        if chance.random() < 0.65:
            parties = chance.sample(("B1", "X1", "Y1"), 2)
            steps.append(("trade", *parties, chance.randint(1, 30), chance.randint(-9, 9), symbol))
        elif chance.random() < 0.2:
            steps.append(("give", "B", chance.choice((5, -5)), symbol))
        else:
            terms = chance.choice((
                (SPLIT, 3, 2, "", "0"), (SPLIT, 2, 3, "", "0"), (DIVIDEND, 0, 1, "", "0.13125"),
                (SPIN_OFF, 1, 7, other, "0.50"),
            ))  # fmt: skip
            steps.append(("action", *terms, symbol))
    return steps


def play(steps: list[tuple], left_out: set[int]) -> tuple[Actions, dict[int, int]]:
    """Return the exchange, and the match numbers by step. Each trade is followed by one of other
    accounts at the price from before, so that no price depends on the trades that are left out."""
    exchange, numbers = Actions(), {}
    for place, (what, *fields) in enumerate(steps):
        symbol = fields[-1]
        price = exchange.state.listings[symbol].mark_price
        if what == "give":
            exchange.give(*fields[:2], str(fields[1] * 90), symbol)
        elif what == "action":
            exchange.do(CommandKind.SET_TRADING_STATE, symbol, TradingState.CLOSED, "")
            exchange.carry_out(*fields, force=True)
            exchange.do(CommandKind.RESUME_TRADING, symbol, "")
        elif place not in left_out:
            exchange.trade(*fields[:3], f"{price / 10_000 + fields[3]:.2f}", symbol)
            numbers[place] = exchange.state.match_numbers.last
            exchange.say("deposit 900000.00 to A")
            exchange.trade("A1", "M1", 1_000, f"{price / 10_000:.2f}", symbol)
    return exchange, numbers


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(6), in_ci=2))
def test_busts_in_any_order_equal_a_past_without_the_trades(seed):
    chance = Random(seed)
    steps = random_steps(chance)
    exchange, numbers = play(steps, set())
    busted = chance.sample(sorted(numbers), 3)
    exchange.next_day()
    for place in busted:
        exchange.bust(numbers[place])
    without, _ = play(steps, set(busted))
    for name in "BXY":
        assert exchange.cash(name) == without.cash(name)
        assert exchange.positions(name) == without.positions(name)
