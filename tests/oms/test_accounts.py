"""Accounts, limits and statuses: what easily goes wrong. The rules are those of
docs/rules/accounts.md; accounts.txt has them as stories, and random runs compare them with an
independent model."""

from __future__ import annotations

from account_lab import AAPL, BUY, CASH, SELL, SHORT, Accounts, reasons
from support.driver import SECOND_NS

from replicated_exchange.cluster.codec import pack
from replicated_exchange.oms.accounts.limit_sums import GROSS_VALUE, Meter
from replicated_exchange.oms.accounts.limits import AccountType, BreachAction, Scope, Status
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import AccountReported, EventKind, RejectReason, TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state import cancels, sessions
from replicated_exchange.oms.state_machine import ExchangeStateMachine


def test_other_terms_of_an_instrument_give_no_margin_to_accounts_that_need_none():
    exchange = Accounts(AccountType.CASH)
    exchange.trade("A1", "B1", 10)
    exchange.do(CommandKind.SET_SECURITIES, (("AAPL", "TECH", 5_000, 0, False),))
    assert exchange.report().margin == 0


def test_an_account_does_not_list_a_position_that_is_none():
    exchange = Accounts()
    exchange.do(CommandKind.LOCATE_SHARES, "A", "AAPL", 100)
    assert exchange.report().positions == ()


def test_a_limit_below_what_is_used_already_acts_at_once():
    exchange = Accounts()
    exchange.trade("A1", "B1", 10)
    exchange.limit(max_net_value=5 * AAPL, breach_action=BreachAction.KILL)
    assert exchange.report().status == Status.HALTED


def test_only_accounts_that_need_margin_report_any():
    exchange = Accounts(AccountType.CASH)
    exchange.limit(max_concentration_bps=9_000)
    exchange.trade("A1", "B1", 10)
    assert exchange.report().margin == 0


def test_located_shares_are_for_one_day():
    exchange = Accounts()
    exchange.do(CommandKind.SET_SECURITIES, (("AAPL", "", 2_500, 0, True),))
    exchange.do(CommandKind.LOCATE_SHARES, "A", "AAPL", 10)
    assert reasons(exchange.order("A1", SHORT, 10)) == []
    exchange.close()
    exchange.open()
    assert reasons(exchange.order("A1", SHORT, 10)) == [RejectReason.SHARES_NOT_LOCATED]


def test_shares_that_are_located_in_the_night_are_for_the_next_day():
    exchange = Accounts()
    exchange.do(CommandKind.SET_SECURITIES, (("AAPL", "", 2_500, 0, True),))
    exchange.close()
    exchange.do(CommandKind.LOCATE_SHARES, "A", "AAPL", 10)
    exchange.open()
    assert reasons(exchange.order("A1", SHORT, 10)) == []


def test_an_order_that_needs_no_margin_passes_whatever_others_need():
    exchange = Accounts()
    exchange.trade("A1", "B1", 20_000)
    rows = (("AAPL", "", 2_500, 0, False), ("MSFT", "", 0, 0, False))
    exchange.do(CommandKind.SET_SECURITIES, rows)
    exchange.do(CommandKind.SET_MARGIN_RATES, (("AAPL", 10_000, None),))
    assert exchange.report().margin > exchange.report().equity
    assert reasons(exchange.order("A1", BUY, 1)) == [RejectReason.BUYING_POWER]
    assert reasons(exchange.order("A1", BUY, 1, 50_0000, symbol="MSFT")) == []


def test_a_short_sale_becomes_one_of_own_shares_only_if_there_are_any():
    exchange = Accounts()
    enter = ("AAPL", SHORT, 2, 0, 10, AAPL, 0, 0, "", b"")
    exchange.do(CommandKind.ENTER_NUMBERED_ORDER, "A1", 0, 1, *enter)
    modify = (CommandKind.MODIFY_NUMBERED_ORDER, "A1", 0, 1, SELL, 10)
    assert exchange.do(*modify) == [], "it is ignored"
    replace = (0, 10, AAPL, 2, 0, "", b"", (*(None,) * 11, SELL))
    (refused,) = exchange.do(CommandKind.REPLACE_NUMBERED_ORDER, "A1", 0, 1, 2, *replace)
    assert refused[4] == RejectReason.SHORT_SALE_NOT_MARKED
    exchange.give("A", 10)
    (modified,) = exchange.do(*modify)
    assert modified[6] == SELL


def test_orders_that_rest_when_counting_begins_hold_their_limit():
    exchange = Accounts(AccountType.CASH, counts_later=True)
    exchange.order("B1", BUY, 1, 95_0000, tif=1)
    peg = ("AAPL", BUY, 80, 1, 10, 99_0000, (0, 0, 0, 0, 0, 0, 1))  # follows the best bid
    exchange.do(CommandKind.ENTER_ORDER, "A1", 1, "", "PEG", *peg)
    exchange.close()
    exchange.do(*exchange.start)
    report = exchange.report()
    assert report.cash - report.available == 10 * 99_0000


def test_an_order_for_nothing_is_refused_alike_after_a_restart():
    """A snapshot leaves out positions that say nothing."""
    exchange = Accounts()
    exchange.order("A1", BUY, 1, 90_0000)
    fields = (CommandKind.CANCEL_ORDER, "A1", 1, "C", exchange.name, "AAPL", BUY)
    exchange.do(*fields)
    exchange.stop("A1", Status.REDUCING)
    restored = ExchangeStateMachine.restore(exchange.machine.snapshot_parts())
    order = exchange.new_order("A1", BUY, 0)
    assert [*map(decode, restored.apply(order, exchange.now_ns))] == exchange.entry(order)


def test_a_reinstated_account_is_stopped_again_when_its_net_value_rises_further():
    exchange = Accounts()
    exchange.limit(max_net_value=10 * AAPL, breach_action=BreachAction.KILL)
    exchange.trade("A1", "B1", 20)
    exchange.stop("A", Status.ACTIVE, Scope.ACCOUNT)
    exchange.restart()
    exchange.trade("B1", "A1", 5)
    assert exchange.report().status == Status.ACTIVE, "it is above the limit, but less so"
    exchange.trade("A1", "B1", 1)
    assert exchange.report().status == Status.HALTED


def test_a_suspension_in_one_instrument_is_the_restricted_list():
    exchange = Accounts()
    exchange.stop("F", Status.SUSPENDED, Scope.FIRM, "AAPL")
    assert reasons(exchange.order("C1", BUY, 1)) == [RejectReason.RESTRICTED]
    assert reasons(exchange.order("C1", BUY, 1, 50_0000, symbol="MSFT")) == []
    assert reasons(exchange.order("B1", BUY, 1)) == []


def test_shares_that_are_worth_more_than_can_be_counted_are_refused():
    exchange = Accounts()
    (refused,) = exchange.do(CommandKind.ADJUST_POSITIONS, (("A", "AAPL", 10**12, 0),))
    assert "1,000,000,000,000 shares are worth more than" in refused[2]


# The traps: what is easily forgotten when orders and trades change the sums of an account. Each
# command checks all sums against open orders and positions (Check.INVARIANTS).


def test_open_orders_hold_what_is_left_after_fills_cancels_and_halts():
    exchange = Accounts()
    exchange.order("A1", BUY, 100)
    name = exchange.name
    exchange.order("B1", SELL, 30)
    assert exchange.position()[4] == 70
    exchange.do(CommandKind.CANCEL_ORDER, "A1", 1, "C", name, "AAPL", BUY)
    assert exchange.position()[4] == 0
    exchange.order("A1", BUY, 50)
    exchange.stop("A1", Status.HALTED)
    assert exchange.order("B1", SELL, 50)[-1][0] == EventKind.BOOK_ADDED, "nobody is left"
    assert exchange.position()[:1] == (30,)
    assert exchange.position()[4] == 0


def test_a_session_that_closes_in_an_auction_leaves_nothing_held():
    exchange = Accounts()
    exchange.do(CommandKind.OPEN_SESSION, "A1", "GW", True, False)
    exchange.do(CommandKind.SET_TRADING_STATE, "", TradingState.AUCTION_CALL, "")
    exchange.order("A1", BUY, 100)
    assert exchange.position()[4] == 100
    exchange.do(CommandKind.CLOSE_SESSION, "A1", "GW")
    assert exchange.position()[4] == 0


def test_an_order_that_gets_special_terms_keeps_what_it_holds():
    """The order becomes another object by it."""
    exchange = Accounts()
    exchange.order("A1", BUY, 100)
    fields = ("AAPL", BUY, 2, 0, 100, AAPL, (0, 0, 20))  # an iceberg
    exchange.do(CommandKind.REPLACE_ORDER, "A1", 1, "ICE", exchange.name, *fields)
    assert exchange.position()[4] == 100
    exchange.order("B1", SELL, 100)
    assert exchange.position()[4] == 0


def test_a_trade_of_a_forgotten_order_is_busted_all_the_same(monkeypatch):
    monkeypatch.setattr(sessions, "CLOSED_ORDERS_KEPT", 0)
    exchange = Accounts()
    first = exchange.trade("A1", "B1", 10, AAPL)
    exchange.trade("B1", "A1", 10, AAPL + 5_0000)
    exchange.do(CommandKind.BUST_TRADE, first, "")
    report = exchange.report()
    assert report.positions[0][1] == -10, "it has turned short"
    assert report.cash == CASH + 10 * (AAPL + 5_0000)


def test_a_bust_that_leaves_too_high_a_net_value_stops_the_account():
    exchange = Accounts()
    exchange.limit(max_net_value=9 * AAPL, breach_action=BreachAction.BLOCK)
    exchange.trade("A1", "B1", 5)
    exchange.trade("B1", "A1", 5)
    exchange.trade("A1", "B1", 5)
    last = exchange.trade("B1", "A1", 5)
    assert exchange.report().status == Status.ACTIVE
    exchange.do(CommandKind.BUST_TRADE, last - 2, "")
    exchange.do(CommandKind.BUST_TRADE, last, "")
    assert exchange.report().status == Status.REDUCING


def test_a_bust_gives_back_value_of_the_day_but_no_open_shares():
    exchange = Accounts()
    exchange.order("A1", BUY, 100)
    exchange.order("B1", SELL, 40)
    match = exchange.machine.state.match_numbers.last
    before = exchange.report()
    exchange.do(CommandKind.BUST_TRADE, match, "")
    after = exchange.report()
    assert (before.bought_value, after.bought_value) == (40 * AAPL, 0)
    assert (before.positions[0][5], after.positions[0][5]) == (60, 60)
    assert after.cash == CASH


def test_a_snapshot_keeps_what_an_order_without_a_limit_holds():
    exchange = Accounts(AccountType.CASH)
    stop = ("AAPL", BUY, 3, 0, 10, 0, (105_0000,))
    exchange.do(CommandKind.ENTER_ORDER, "A1", 1, "", "STOP", *stop)
    exchange.trade("B1", "C1", 1, 102_0000)  # the price band moves
    before = exchange.report()
    assert before.cash - before.available == 10 * 110_0000, "the upper edge of the band at entry"
    exchange.restart()
    assert exchange.report() == before


def test_a_split_changes_positions_with_the_prices_of_the_next_day():
    exchange = Accounts()
    exchange.give("A", 11)
    exchange.order("A1", BUY, 10, 99_0000, tif=1)
    exchange.close()
    before = exchange.report()
    exchange.do(CommandKind.SPLIT_SHARES, "AAPL", 3, 2)
    after = exchange.report()
    assert after.positions[0][1:2] == (16,)
    assert after.positions[0][4:6] == (66_6700, 15), "the mark, and the open purchase in new shares"
    assert after.cash == before.cash + 66_6700 // 2, "half a share is paid in cash"
    assert after.equity - after.equity_before == before.equity - before.equity_before


def test_a_split_changes_located_shares_and_the_average_volume():
    exchange = Accounts()
    exchange.do(CommandKind.SET_SECURITIES, (("AAPL", "", 2_500, 1_000, True),))
    exchange.limit(max_volume_bps=1_000)
    exchange.close()
    exchange.do(CommandKind.LOCATE_SHARES, "A", "AAPL", 30)
    exchange.do(CommandKind.SPLIT_SHARES, "AAPL", 2, 1)
    exchange.open()
    assert reasons(exchange.order("A1", SHORT, 61, 51_0000)) == [RejectReason.SHARES_NOT_LOCATED]
    assert reasons(exchange.order("A1", SHORT, 60, 51_0000)) == []
    assert reasons(exchange.order("A1", BUY, 141, 49_0000)) == [RejectReason.VOLUME_LIMIT]
    assert reasons(exchange.order("A1", BUY, 140, 49_0000)) == []


def test_a_trade_from_before_a_split_is_given_back_in_new_shares():
    exchange = Accounts()
    match = exchange.trade("A1", "B1", 10)
    exchange.close()
    exchange.do(CommandKind.SPLIT_SHARES, "AAPL", 4, 1)
    assert exchange.position()[0] == 40
    exchange.restart()
    exchange.do(CommandKind.BUST_TRADE, match, "")
    assert exchange.position()[:3] == (0, 0, 0)
    assert exchange.report().cash == CASH


def test_orders_of_one_time_use_up_the_rate_and_time_gives_it_back():
    exchange = Accounts()
    exchange.limit(max_orders_per_s=300)
    orders = [exchange.new_order("A1", BUY, 1, 90_0000 + 100 * number) for number in range(1_000)]
    refused = reasons(exchange.entry(*orders))
    assert refused == [RejectReason.ORDER_RATE_LIMIT] * 700
    exchange.now_ns += SECOND_NS // 100
    orders = [exchange.new_order("A1", BUY, 1, 91_0000) for _ in range(10)]
    assert len(reasons(exchange.entry(*orders))) == 7


def test_a_replace_of_an_order_that_has_traded_counts_what_is_left():
    exchange = Accounts(AccountType.CASH)
    exchange.order("A1", BUY, 9_000)
    name = exchange.name
    exchange.order("B1", SELL, 8_000)
    assert exchange.report().available == 1_000 * AAPL
    fields = ("AAPL", BUY, 2, 0, 10_000, AAPL)
    exchange.do(CommandKind.REPLACE_ORDER, "A1", 1, "MORE", name, *fields)
    assert exchange.report().available == 0
    assert exchange.position()[4] == 2_000


def test_a_refused_replace_by_number_leaves_the_order_and_what_it_holds():
    exchange = Accounts(AccountType.CASH)
    enter = ("AAPL", BUY, 2, 0, 9_000, AAPL, 0, 0, "", b"")
    exchange.do(CommandKind.ENTER_NUMBERED_ORDER, "A1", 0, 1, *enter)
    more = (0, 11_000, AAPL, 2, 0, "", b"")
    (refused,) = exchange.do(CommandKind.REPLACE_NUMBERED_ORDER, "A1", 0, 1, 2, *more)
    assert refused[4] == RejectReason.BUYING_POWER
    assert exchange.position()[4] == 9_000
    wrong = (0, 9_000, AAPL + 1, 2, 0, "", b"")  # off the grid: it cancels the order
    exchange.do(CommandKind.REPLACE_NUMBERED_ORDER, "A1", 0, 1, 3, *wrong)
    assert exchange.position()[4] == 0


def test_a_halt_cancels_hundreds_of_orders_in_parts_and_none_of_them_trades():
    exchange = Accounts()
    exchange.entry(*[exchange.new_order("A1", BUY, 1) for _ in range(450)])
    events = exchange.stop("F", Status.HALTED, Scope.FIRM)
    out = [event for event in events if event[0] == EventKind.ORDER_CANCELED]
    assert events[0][6] == 450, "orders that are being canceled"
    assert len(out) == 200
    assert [event[0] for event in exchange.entry(exchange.new_order("A2", BUY, 1))] == [
        EventKind.ORDER_REJECTED
    ]
    events = exchange.order("B1", SELL, 300)
    for _ in range(3):  # the sale meets the orders of the halted firm in pieces
        events += exchange.do(CommandKind.CONTINUE_WORK)
    assert not [event for event in events if event[0] == EventKind.ORDER_EXECUTED]
    assert exchange.position()[4] == 0


def test_a_new_day_tells_at_once_how_much_open_orders_use():
    exchange = Accounts()
    exchange.limit(max_gross_value=100 * AAPL)
    exchange.order("A1", BUY, 96, tif=1)
    exchange.close()
    told = [event[-1] for event in exchange.open() if event[0] == EventKind.LIMIT_NEARED]
    assert told == [90, 90], "one for each session"


def test_an_order_that_is_replaced_while_a_halt_cancels_it_leaves_the_market_data(monkeypatch):
    monkeypatch.setattr(cancels, "CANCELED_TOGETHER", 1)
    exchange = Accounts()
    exchange.order("A1", BUY, 1)
    exchange.order("A1", BUY, 2)
    exchange.stop("A1", Status.HALTED)
    exchange.entry((CommandKind.SET_STATUS, Scope.SESSION, "A1", "", Status.ACTIVE))
    fields = ("AAPL", BUY, 2, 0, 3, AAPL)
    events = exchange.entry((CommandKind.REPLACE_ORDER, "A1", 1, "R", exchange.name, *fields))
    assert [event[0] for event in events] == [
        EventKind.ORDER_REPLACED,
        EventKind.BOOK_DELETED,
        EventKind.ORDER_CANCELED,
    ]


def test_a_use_below_zero_reaches_no_level():
    """Busts may take more off a sum than it has counted."""
    meter = Meter(GROSS_VALUE, 1_000)
    assert [meter.read(used) for used in (-1, 600, -1, 600)] == [0, 50, 0, 50]


def test_an_account_report_fits_the_log_when_positions_cost_more_than_64_bits():
    exchange = Accounts(AccountType.HOUSE)
    exchange.do(CommandKind.ADJUST_POSITIONS, (("A", "AAPL", 1, 10**16),) * 2_000)
    events = exchange.do(CommandKind.QUERY_ACCOUNT, "A1", 1, "request")
    ((_, quantity, cost, paid, *_),) = AccountReported(*events[0]).positions
    assert (quantity, cost, paid) == (2_000, 2**63 - 1, 2**63 - 1)
    assert pack(events)
