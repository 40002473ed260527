"""After a loss of history nothing trades or leaves until an operator has decided, with one
partition and with several."""

from __future__ import annotations

import pytest
from support.partitioned import BUY, SELL, UNIT, Partitioned, names

from replicated_exchange.cluster.service import Loss
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import SetClearingRules
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.oms.events import TradingState as State
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.partitions import messages
from replicated_exchange.oms.trading import market_change_stages

CALL_S = 60
CONFIRM = "`exchange recovery confirm-restore`"
FUNDED = {"ANN": ("cash", 10_000), "BOB": ("cash", 0)}
both_forms = pytest.mark.parametrize("count", [1, 2])


def lose(exchange, number=0, loss=Loss.RESTORE, backup=None):
    exchange.restore(number, backup or exchange.backup(number), loss)
    exchange.apply(number)
    exchange.relay()
    exchange.check()
    exchange.reload(number, exchange.backup(number))


def state_of(exchange, symbol="NVDA"):
    return exchange.state(exchange.partition_of(symbol)).listings[symbol].trading_state


def put(exchange, state, symbol=""):
    number = exchange.partition_of(symbol) if symbol else 0
    assert exchange.operate(number, *state_change(symbol, state)) == ""


def withdraw(exchange, amount=1):
    return exchange.operate(0, Kind.ADJUST_CASH, "ANN", -amount * UNIT)


def shares(exchange, symbol="NVDA"):
    position = exchange.part(exchange.partition_of(symbol), "ANN").positions.get(symbol)
    return position.quantity if position else 0


def schedule(exchange, *phases):
    """Each phase is (seconds from now, state)."""
    times = tuple((exchange.now_ns + at * 10**9, int(state)) for at, state in phases)
    exchange.apply(0, (Kind.SCHEDULE_TRADING_DAY, 20270301, times, ()))
    exchange.advance(0)


# --- the market ---


@both_forms
@pytest.mark.parametrize("loss", [Loss.RESTORE, Loss.RESCUE])
@pytest.mark.parametrize("is_large", [False, True])
def test_a_member_cancels_a_returned_order_before_anything_trades(
    count, loss, is_large, monkeypatch
):
    if is_large:
        monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    exchange, number = Partitioned(FUNDED, count), count - 1
    exchange.order("ANN", "NVDA", BUY, 10, 100, name="UNWANTED")
    exchange.order("ANN", "NVDA", BUY, 3, 100)
    backup = exchange.backup(number)
    cancel = Kind.CANCEL_ORDER, "ANN", 9, "C", "UNWANTED", "NVDA", BUY
    assert "OrderCanceled" in names(exchange.apply(number, cancel))
    lose(exchange, number, loss, backup)
    exchange.advance(3_600)
    assert exchange.order("MM", "NVDA", SELL, 13, 100)[0].reason == RejectReason.HALTED
    assert state_of(exchange, "AAPL") == (State.TRADING if number else State.HALTED)

    exchange.confirm(number)
    assert names(exchange.order("MM", "NVDA", SELL, 13, 100)) == ["OrderAccepted"]
    exchange.advance(CALL_S - 1)
    assert "OrderCanceled" in names(exchange.apply(number, cancel))
    exchange.advance(2)
    assert (state_of(exchange), shares(exchange)) == (State.TRADING, 3)
    assert not [row for each in exchange.services for row in each.state.lost_history.rows()]


@both_forms
@pytest.mark.parametrize("wanted", [None, State.TRADING])
@pytest.mark.parametrize("symbol", ["", "NVDA"])
def test_an_operator_starts_the_call_without_releasing_payouts(count, wanted, symbol):
    exchange = Partitioned(FUNDED, count)
    lose(exchange, count - 1)
    for change in (wanted, None):
        put(exchange, change, symbol)
        assert state_of(exchange) == State.AUCTION_CALL
    put(exchange, State.TRADING, symbol)
    assert state_of(exchange) == State.TRADING
    assert CONFIRM in withdraw(exchange)
    exchange.confirm(count - 1)
    assert (state_of(exchange), withdraw(exchange)) == (State.TRADING, "")


@pytest.mark.parametrize("state", [State.HALTED, State.CLOSED, State.EMERGENCY_CLOSED])
@pytest.mark.parametrize("is_before", [True, False])
def test_the_confirmation_ends_no_halt_of_an_operator(state, is_before):
    exchange = Partitioned(FUNDED, 1)
    if is_before:
        put(exchange, state, "NVDA")
    lose(exchange)
    if not is_before:
        put(exchange, state, "NVDA")
    exchange.confirm(0)
    exchange.advance(CALL_S + 1)
    assert (state_of(exchange), state_of(exchange, "AAPL")) == (state, State.TRADING)


def test_a_call_of_an_operator_returns_and_does_not_end_by_itself():
    exchange = Partitioned(FUNDED, 1)
    put(exchange, State.PRE_OPEN, "NVDA")
    lose(exchange)
    assert state_of(exchange) == State.HALTED
    exchange.confirm(0)
    exchange.advance(CALL_S + 1)
    assert state_of(exchange) == State.PRE_OPEN


@pytest.mark.parametrize("is_halted", [True, False])
def test_the_end_of_a_timed_pause_opens_nothing(is_halted):
    exchange = Partitioned(FUNDED, 1)
    exchange.apply(0, (Kind.REOPEN_MARKET, 5 * 10**9))
    if is_halted:
        listing = exchange.state(0).listings["NVDA"]
        listing.trading_state, listing.trading_reason = listing.held = int(State.HALTED), "LUDP"
        listing.decide_whether_it_is_plain()
    lose(exchange)
    for _ in range(3):
        exchange.advance(CALL_S + 1)
        assert state_of(exchange) == State.HALTED
    exchange.confirm(0)
    exchange.advance(CALL_S + 1)
    assert state_of(exchange) == State.TRADING


@pytest.mark.parametrize(
    ("confirmed_s", "trades_s"), [(5, 100), (95, 155), (150, 210), (210, 300), (290, None)]
)
def test_the_schedule_neither_opens_the_market_nor_shortens_the_call(confirmed_s, trades_s):
    exchange = Partitioned(FUNDED, 1)
    day = (0, State.OPENING_AUCTION), (100, State.TRADING), (220, State.CLOSING_AUCTION)
    schedule(exchange, *day, (300, State.CLOSED))
    exchange.trade("ANN", "NVDA", BUY, 10, 100)
    lose(exchange)
    for second in range(5, 400, 5):
        exchange.advance(5)
        if second == confirmed_s:
            exchange.confirm(0)
        assert bool(shares(exchange)) == (trades_s is not None and second >= trades_s), second
    assert state_of(exchange) == State.CLOSED
    exchange.check()


def test_a_backup_of_the_night_does_not_open_in_the_morning():
    exchange = Partitioned(FUNDED, 1)
    assert exchange.operate(0, Kind.END_DAY) == ""
    schedule(exchange, (100, State.TRADING), (900, State.CLOSED))
    lose(exchange)
    assert state_of(exchange) == State.CLOSED
    exchange.advance(101)
    assert state_of(exchange) == State.HALTED
    exchange.confirm(0)
    assert state_of(exchange) == State.AUCTION_CALL


@pytest.mark.parametrize(("number", "symbol"), [(0, "AAPL"), (1, "NVDA")])
@pytest.mark.parametrize("wanted", [None, State.TRADING])
def test_an_opening_from_before_the_loss_opens_nothing(number, symbol, wanted):
    exchange = Partitioned(FUNDED)
    put(exchange, State.HALTED)
    backup = exchange.backup(number)
    put(exchange, wanted)
    lose(exchange, number, backup=backup)
    assert state_of(exchange, symbol) == State.HALTED
    exchange.confirm(number)
    assert state_of(exchange, symbol) == State.AUCTION_CALL


def test_after_a_promotion_only_the_market_continues_by_itself():
    exchange = Partitioned(FUNDED, 1)
    lose(exchange, loss=Loss.PROMOTION)
    exchange.apply(0, *exchange.services[0].reopening_commands(10))
    assert state_of(exchange) == State.AUCTION_CALL
    exchange.advance(11)
    assert "a promotion has lost events" in withdraw(exchange)
    exchange.confirm(0)
    assert (state_of(exchange), withdraw(exchange)) == (State.TRADING, "")


# --- a loss of home ---


@pytest.mark.parametrize("loss", [Loss.RESTORE, Loss.RESCUE])
@pytest.mark.parametrize("is_resumed", [False, True])
def test_all_markets_halt_before_they_take_the_old_data_of_home(loss, is_resumed, monkeypatch):
    monkeypatch.setattr(messages, "MESSAGES_TOGETHER", 2)
    exchange = Partitioned(FUNDED, 3)
    exchange.order("ANN", "NVDA", BUY, 3, 100)
    exchange.restore(0, exchange.backup(0), loss)
    exchange.apply(1, first_page := exchange.page(0, 1))
    exchange.check()
    assert exchange.order("MM", "NVDA", SELL, 3, 100)[0].reason == RejectReason.HALTED
    exchange.advance(3_600)
    assert state_of(exchange) == state_of(exchange, "TSLA") == State.HALTED
    assert "1 instrument stays halted" in exchange.services[1].warnings(exchange.now_ns)[0]

    put(exchange, None) if is_resumed else exchange.confirm(0)
    exchange.apply(1, first_page)
    exchange.order("MM", "NVDA", SELL, 3, 100)
    assert state_of(exchange) == state_of(exchange, "TSLA") == State.AUCTION_CALL
    exchange.advance(CALL_S + 1)
    assert (shares(exchange), CONFIRM in withdraw(exchange)) == (3, is_resumed)
    lose(exchange, loss=Loss.PROMOTION)
    assert state_of(exchange) == State.TRADING
    lose(exchange)
    assert state_of(exchange) == State.HALTED


@pytest.mark.parametrize("first", [0, 1])
def test_a_market_waits_for_its_own_confirmation_and_for_that_of_home(first):
    exchange = Partitioned(FUNDED)
    lose(exchange, first)
    lose(exchange, 1 - first)
    exchange.confirm(first)
    assert state_of(exchange) == State.HALTED
    exchange.confirm(1 - first)
    assert state_of(exchange) == State.AUCTION_CALL


@pytest.mark.parametrize("is_away", [False, True])
@pytest.mark.parametrize("account", ["ANN", "CAT"])
def test_only_the_orders_of_a_session_that_home_has_lost_are_canceled(account, is_away):
    exchange = Partitioned(FUNDED)
    backup = exchange.backup(0)
    added = (("CAT", "G", 1_000, 10**10),), (("NEW", account),), (("CAT", 1, 3_000 * UNIT),)
    assert exchange.operate(0, Kind.ADD_REFERENCE_DATA, (), *added) == ""
    for session in ("NEW", "ANN"):
        assert names(exchange.order(session, "NVDA", BUY, 3, 100)) == ["OrderAccepted"]
    exchange.down = {1} if is_away else set()
    lose(exchange, backup=backup)
    exchange.confirm(0)
    exchange.down = set()
    exchange.relay()
    sessions = exchange.state(1).sessions
    assert [len(sessions[each].open_orders) for each in ("NEW", "ANN")] == [0, 1]
    assert state_of(exchange) == State.AUCTION_CALL
    exchange.check()


@pytest.mark.parametrize("is_released", [False, True])
def test_empty_disks_at_home_cancel_the_orders_of_its_accounts_only_at_the_release(is_released):
    exchange = Partitioned(FUNDED)
    added = (("CAT", "G", 1_000, 10**10),), (("NEW", "CAT"),), (("CAT", 1, 3_000 * UNIT),)
    assert exchange.operate(0, Kind.ADD_REFERENCE_DATA, (), *added) == ""
    exchange.order("NEW", "NVDA", BUY, 3, 100)
    backup = exchange.backup(0)
    exchange.found(0)
    exchange.relay()
    assert len(exchange.state(1).sessions["NEW"].open_orders) == 1
    if is_released:
        assert exchange.operate(0, Kind.RELEASE_PARTITION) == ""
    else:
        lose(exchange, backup=backup)
    exchange.relay()
    assert len(exchange.state(1).sessions["NEW"].open_orders) == (not is_released)


# --- money ---


@pytest.mark.parametrize(("count", "number"), [(1, 0), (2, 0), (2, 1)])
@pytest.mark.parametrize("kind", ["withdrawal", "transfer", "delivery", "reversal"])
def test_nothing_leaves_an_account_in_any_partition(count, number, kind):
    exchange = Partitioned(FUNDED, count)
    assert exchange.operate(count - 1, Kind.ADJUST_POSITIONS, (("ANN", "NVDA", 5, 0),)) == ""
    assert exchange.operate(0, Kind.ADJUST_CASH, "ANN", UNIT) == ""
    command = {
        "withdrawal": (0, Kind.ADJUST_CASH, "ANN", -UNIT),
        "transfer": (0, Kind.TRANSFER_ASSETS, "ANN", "BOB", UNIT, "", 0, ""),
        "delivery": (count - 1, Kind.ADJUST_POSITIONS, (("ANN", "NVDA", -5, 0),)),
        "reversal": (0, Kind.REVERSE_BOOKING, exchange.state(0).bookings.last_number, False),
    }[kind]
    lose(exchange, number)
    assert CONFIRM in exchange.operate(*command)
    assert all(CONFIRM in each.warnings(exchange.now_ns)[0] for each in exchange.services)
    assert exchange.operate(0, Kind.ADJUST_CASH, "BOB", UNIT) == ""
    exchange.confirm(number)
    assert exchange.operate(*command) == ""


@pytest.mark.parametrize(("count", "rules"), [(1, 5), (1, 6), (2, 6)])
def test_a_log_under_the_rules_of_a_release_waits_too(count, rules):
    exchange = Partitioned(FUNDED, count)
    for service in exchange.services:
        service.follow_rules(rules)
    lose(exchange, count - 1)
    assert state_of(exchange) == State.HALTED
    assert "confirm-restore" in withdraw(exchange)
    exchange.confirm(count - 1)
    assert (state_of(exchange), withdraw(exchange)) == (State.AUCTION_CALL, "")


def test_a_confirmation_holds_for_no_later_loss():
    exchange = Partitioned(FUNDED, 1)
    for _ in range(2):
        lose(exchange)
    first, second = exchange.services[0].status()["lost_history"]["unconfirmed"]
    for gap in ((1, 10**9), first, first):
        exchange.confirm(0, gap)
        assert CONFIRM in withdraw(exchange)
        assert state_of(exchange) == State.HALTED
    exchange.confirm(0, second)
    assert withdraw(exchange) == ""


@both_forms
@pytest.mark.parametrize("had_paid", [True, False])
def test_a_lost_deposit_starts_no_liquidation(count, had_paid):
    exchange = Partitioned({"ANN": ("margin", 5_000)}, count, risk={"liquidate": True})
    exchange.trade("ANN", "NVDA", BUY, 100, 100)
    exchange.order("MM", "NVDA", BUY, 100, 55)
    lose(exchange)
    put(exchange, None)
    assert exchange.operate(count - 1, Kind.SET_MARK, "NVDA", 55 * UNIT, True) == ""
    for seconds in (CALL_S, *[1] * 10):
        exchange.advance(seconds)
    assert (state_of(exchange), shares(exchange)) == (State.TRADING, 100)
    assert CONFIRM in exchange.operate(count - 1, Kind.SELL_OUT, "ANN", "NVDA", 1, 55 * UNIT, "R")
    if had_paid:
        assert exchange.operate(0, Kind.ADJUST_CASH, "ANN", 100_000 * UNIT) == ""
        exchange.advance(3)
    exchange.confirm(0)
    for _ in range(10):
        exchange.advance(1)
    assert (shares(exchange) == 100) == had_paid


@both_forms
def test_settlement_waits_and_then_catches_up(count):
    exchange = Partitioned(FUNDED, count)
    assert exchange.operate(0, *SetClearingRules(Kind.SET_CLEARING_RULES, automatic=True)) == ""
    exchange.trade("ANN", "NVDA", BUY, 10, 100)
    lose(exchange)
    for _ in range(3):
        exchange.advance(86_400)
    assert CONFIRM in exchange.operate(0, Kind.SETTLE, 0)
    assert not any("SettlementOrdered" in names(log) for log in exchange.logs)
    exchange.confirm(0)
    exchange.advance(1)
    assert all("SettlementOrdered" in names(log) for log in exchange.logs)


def test_a_run_that_home_has_made_waits_in_the_restored_partition():
    exchange = Partitioned(FUNDED)
    exchange.trade("ANN", "NVDA", BUY, 10, 100)
    assert exchange.operate(0, Kind.END_DAY) == ""
    backup = exchange.backup(1)
    assert exchange.operate(0, Kind.SETTLE, 20270302) == ""
    lose(exchange, 1, backup=backup)
    exchange.advance(1)
    assert "SettlementOrdered" not in names(exchange.logs[1])
    exchange.confirm(1)
    exchange.advance(1)
    assert "SettlementOrdered" in names(exchange.logs[1])


# --- partitions release ---


@pytest.mark.parametrize("kind", ["cash", "margin"])
def test_a_released_partition_does_not_spend_cash_that_may_have_moved(kind):
    exchange = Partitioned({"ANN": (kind, 10_000)})
    assert "takes orders already" in exchange.operate(0, Kind.RELEASE_PARTITION)
    exchange.trade("ANN", "AAPL", BUY, 1, 100)
    backup = exchange.backup(0)
    exchange.trade("ANN", "NVDA", BUY, 90, 100)
    exchange.down = {1}
    lose(exchange, backup=backup)
    exchange.confirm(0)
    assert state_of(exchange, "AAPL") == State.HALTED
    assert exchange.operate(0, Kind.RELEASE_PARTITION) == ""
    exchange.reload(0, exchange.backup(0))
    exchange.advance(CALL_S + 1)
    assert names(exchange.order("ANN", "AAPL", BUY, 90, 100)) == ["OrderRejected"]
    exchange.trade("ANN", "AAPL", SELL, 1, 100)
    assert shares(exchange, "AAPL") == 0
    assert withdraw(exchange)

    exchange.down = set()
    exchange.relay()
    assert sum(exchange.cash("ANN")) == 1_000
    assert names(exchange.order("ANN", "AAPL", BUY, 1, 100)) == ["OrderAccepted"]
    assert withdraw(exchange) == ""


@pytest.mark.parametrize(("number", "symbol"), [(0, "AAPL"), (1, "NVDA")])
def test_the_release_of_empty_disks_is_a_loss(number, symbol):
    exchange = Partitioned(FUNDED)
    (before,) = exchange.order("MM", symbol, BUY, 1, 100)
    exchange.found(number)
    exchange.relay()
    assert exchange.operate(number, Kind.RELEASE_PARTITION) == ""
    assert state_of(exchange, symbol) == State.HALTED
    assert CONFIRM in withdraw(exchange)
    exchange.confirm(number)
    (after,) = exchange.order("MM", symbol, BUY, 1, 100)
    assert after.order_id > before.order_id + 10**9
    assert withdraw(exchange) == ""
