"""Limits of accounts and firms, and turnover for surveillance (docs/operate/partitions.md)."""

from __future__ import annotations

from itertools import product
from pathlib import Path

import pytest
from support.partitioned import BUY, SELL, SYMBOLS, UNIT, Partitioned, document_of, names

from replicated_exchange.exchange.config.file import resolved
from replicated_exchange.exchange.config.settings import first_commands
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.accounts.limits import BreachAction, Limits, Scope, Setter, Status
from replicated_exchange.oms.accounts.partition_limit_shares import shares_of
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import LimitNeared, RejectReason, TradingState
from replicated_exchange.oms.state.partitions import Partitions, Topic
from replicated_exchange.oms.trading.restore_renumbering import count_from
from replicated_exchange.posttrade.surveillance.monitor import Monitor

ACCOUNTS = {"ANN": ("house", 0, "F"), "BOB": ("house", 0, "F")}
ANN, FIRM = (Scope.ACCOUNT, "ANN"), (Scope.FIRM, "F")


def limit(exchange, party=ANN, **limits):
    assert exchange.operate(0, Kind.SET_LIMITS, Setter.EXCHANGE, *party, Limits(**limits)) == ""


def accepted(exchange, symbols=None):
    """How many more purchases of 90.00 each partition accepts."""
    counts = []
    for symbol in symbols or SYMBOLS[len(exchange.services)]:
        answers = [exchange.order("ANN", symbol, BUY, 1, 90, relays=False) for _ in range(12)]
        counts.append(sum(names(each)[0] == "OrderAccepted" for each in answers))
    return counts


def next_day(exchange):
    assert exchange.operate(0, Kind.END_DAY) == ""
    assert exchange.operate(0, Kind.SET_TRADING_STATE, "", TradingState.TRADING, "") == ""


def statuses(exchange, party=ANN):
    return [each.state.statuses.of(Party(*party, "")) for each in exchange.services]


def versions(exchange):
    return [each.state.partitions.version for each in exchange.services]


@pytest.fixture
def posts(monkeypatch):
    """The sender of each message that is not about cash."""
    senders, post = [], Partitions.post

    def count(self, topic, *rest, **named):
        senders.extend([self.number] * (topic != Topic.CASH))
        post(self, topic, *rest, **named)

    monkeypatch.setattr(Partitions, "post", count)
    return senders


def warnings(exchange):
    """For each partition, those of the first session that is warned there."""
    logs = [[e for e in log if isinstance(e, LimitNeared)] for log in exchange.logs]
    return [[e.percent for e in log if e.owner == log[0].owner] for log in logs]


# --- gross value and orders ---


def test_shares_sum_to_the_limit_and_are_never_zero_without_need():
    for most, weights in product(
        [*range(1, 30), 2**62], [(1, 1), (1000, 1, 1), (2, 999, 1000), (1,) * 8, (7, *[1] * 7)]
    ):
        shares = shares_of(most, weights)
        assert sum(shares) == most
        assert min(shares) >= (most >= len(weights))


@pytest.mark.parametrize("party", [ANN, FIRM])
@pytest.mark.parametrize("limits", [{"max_orders": 10}, {"max_gross_value": 1_080 * UNIT}])
def test_each_partition_allows_its_share_with_and_without_the_core(party, limits):
    logs = []
    for has_core in (True, False):
        exchange = Partitioned(ACCOUNTS, 3)
        limit(exchange, party, **limits)
        exchange.reload(1, exchange.backup(1))
        for service in () if has_core else exchange.services:
            service.apply_packed = None
        before = versions(exchange)
        assert accepted(exchange) == ([4, 3, 3] if "max_orders" in limits else [4, 4, 4])
        assert versions(exchange) == before
        exchange.check()
        logs.append(exchange.logs)
    assert logs[0] == logs[1]


def test_a_limit_below_the_number_of_partitions_leaves_the_last_ones_nothing():
    exchange = Partitioned(ACCOUNTS, 3)
    limit(exchange, max_orders=2)
    assert accepted(exchange) == [1, 1, 0]
    (rejected,) = exchange.order("ANN", "TSLA", BUY, 1, 90)
    assert rejected.reason == RejectReason.ORDER_COUNT_LIMIT
    assert "ANN in this partition" in rejected.found
    exchange.check()


def test_new_proportions_hold_from_the_next_day():
    exchange = Partitioned(ACCOUNTS)
    limit(exchange, max_orders=8)
    assert "each of the 2 partitions" in exchange.operate(0, Kind.SET_LIMIT_SHARES, (1, 0))
    assert "without --partition" in exchange.operate(1, Kind.SET_LIMIT_SHARES, (1, 3))
    assert exchange.operate(0, Kind.SET_LIMIT_SHARES, (1, 3)) == ""
    assert accepted(exchange) == [4, 4]
    next_day(exchange)
    assert accepted(exchange) == [2, 6]
    exchange.check()


def test_a_share_rises_only_when_the_others_have_lowered_theirs():
    exchange = Partitioned(ACCOUNTS)
    limit(exchange, max_orders=8)
    exchange.operate(0, Kind.SET_LIMIT_SHARES, (3, 1), relays=False)
    exchange.advance(86_400, relays=False)
    exchange.apply(0), exchange.apply(1)
    assert accepted(exchange) == [4, 4]
    assert "previous proportions" in exchange.operate(0, Kind.SET_LIMIT_SHARES, (1, 1))
    exchange.relay()
    assert accepted(exchange) == [0, 0]
    next_day(exchange)
    assert accepted(exchange) == [6, 2]


@pytest.mark.parametrize(("used", "left"), [(4, [0, 4]), (5, [3, 0])])
def test_growth_in_the_middle_of_a_day_stays_within_the_limit(used, left):
    document = document_of(ACCOUNTS, 2, {})
    exchange = Partitioned(ACCOUNTS, 1, instruments=document["instruments"][:1])
    limit(exchange, max_orders=8)
    for _ in range(used):
        exchange.order("ANN", "AAPL", BUY, 1, 90)
    config = resolved(document, Path("/nonexistent")).of_partition(1)
    exchange.services.append(new := ExchangeService())
    exchange.logs.append([])
    count_from(new.state, 10**15)
    exchange.apply(1, *new.first_commands([*first_commands(config)], exchange.now_ns))
    exchange.apply(0, (Kind.SET_PARTITIONS, 0, 2, False))
    exchange.relay()
    assert accepted(exchange) == left
    exchange.check()
    next_day(exchange)
    assert accepted(exchange) == [4, 4]


# --- net value and loss ---


def test_an_exchange_without_sums_states_none(posts):
    exchange = Partitioned(ACCOUNTS)
    limit(exchange, max_orders=100, max_gross_value=10**9)
    posts.clear()
    for symbol in SYMBOLS[2] * 3:
        exchange.trade("ANN", symbol, BUY, 10, 100)
        exchange.advance(1)
    exchange.advance(1)
    assert posts == []
    assert [each.due_commands(exchange.now_ns + 10**10) for each in exchange.services] == [(), ()]


def test_a_summary_comes_once_a_second_and_only_after_a_change(posts):
    exchange = Partitioned(ACCOUNTS)
    limit(exchange, max_net_value=10**6 * UNIT)
    posts.clear()
    for _ in range(9):
        exchange.trade("ANN", "NVDA", BUY, 1, 100)
        exchange.apply(1, (Kind.CLOCK_TICK,))
    for _ in range(5):
        exchange.advance(1)
    assert posts == [1, 1]
    assert [each.due_commands(exchange.now_ns + 10**10) for each in exchange.services] == [(), ()]


@pytest.mark.parametrize(("party", "second"), [(ANN, "ANN"), (FIRM, "BOB")])
@pytest.mark.parametrize(("side", "status"), [(BUY, Status.HALTED), (SELL, Status.ACTIVE)])
def test_the_net_value_is_that_of_one_exchange(party, second, side, status):
    for count in (1, 2):
        exchange = Partitioned(ACCOUNTS, count)
        limit(exchange, party, max_net_value=10_000 * UNIT, breach_action=BreachAction.KILL)
        exchange.trade("ANN", "AAPL", BUY, 60, 100)
        exchange.advance(1)
        exchange.trade(second, "NVDA", side, 45, 100)
        exchange.advance(1)
        assert statuses(exchange, party) == [status] * count
        assert warnings(exchange)[0] == ([50, 100] if status else [50])
        exchange.check()


def test_losses_add_up_without_home_and_a_late_summary_stops_nobody_again():
    exchange = Partitioned(ACCOUNTS, 3)
    limit(exchange, max_day_loss=1_000 * UNIT, breach_action=BreachAction.BLOCK)
    for symbol in ("NVDA", "TSLA"):
        exchange.trade("ANN", symbol, BUY, 100, 100)
    exchange.down = {0}
    for number in (1, 2):
        exchange.operate(number, Kind.SET_MARK, SYMBOLS[3][number], 94 * UNIT, True)
    exchange.advance(1)
    assert statuses(exchange) == [Status.ACTIVE, Status.REDUCING, Status.REDUCING]

    exchange = Partitioned(ACCOUNTS, 3)
    limit(exchange, max_net_value=10_000 * UNIT, breach_action=BreachAction.BLOCK)
    exchange.down = {2}
    for symbol in ("AAPL", "NVDA"):
        exchange.trade("ANN", symbol, BUY, 60, 100)
    exchange.advance(1)
    assert statuses(exchange)[:2] == [Status.REDUCING] * 2
    exchange.advance(10)
    exchange.operate(0, Kind.SET_STATUS, *ANN, "", Status.ACTIVE)
    exchange.down = set()
    exchange.relay()
    exchange.advance(1)
    assert statuses(exchange) == [Status.ACTIVE] * 3


def test_a_lower_limit_is_compared_with_the_sum():
    exchange = Partitioned(ACCOUNTS)
    limit(exchange, max_net_value=90_000 * UNIT)
    for symbol in SYMBOLS[2]:
        exchange.trade("ANN", symbol, BUY, 60, 100)
    exchange.advance(1)
    limit(exchange, max_net_value=10_000 * UNIT, breach_action=BreachAction.KILL)
    exchange.advance(1)
    assert statuses(exchange) == [Status.HALTED] * 2


def test_a_move_of_cash_is_no_loss():
    exchange = Partitioned({"ANN": ("cash", 10_000)})
    limit(exchange, max_day_loss=UNIT, breach_action=BreachAction.KILL)
    exchange.trade("ANN", "NVDA", BUY, 30, 100)
    exchange.advance(1)
    assert exchange.cash("ANN") == [5_000, 2_000]
    assert (statuses(exchange), warnings(exchange)) == ([Status.ACTIVE] * 2, [[], []])


@pytest.mark.parametrize("reason", ["midnight", "end of day", "restore"])
def test_totals_of_another_day_or_of_a_lost_history_do_not_count(reason):
    exchange = Partitioned(ACCOUNTS)
    limit(exchange, max_net_value=10_000 * UNIT, breach_action=BreachAction.KILL)
    backup = exchange.backup(1)
    exchange.trade("ANN", "NVDA", BUY, 60, 100)
    exchange.advance(1)
    if reason == "restore":
        exchange.restore(1, backup)
        exchange.relay()
    exchange.down = {1}
    if reason == "midnight":
        exchange.advance(86_400)
    elif reason == "end of day":
        next_day(exchange)
    assert "OrderExecuted" in exchange.trade("ANN", "AAPL", BUY, 60, 100)
    exchange.advance(1)
    assert statuses(exchange) == [Status.ACTIVE] * 2


# --- the payment rules of surveillance ---


def alerts_of(exchange):
    found = []
    for log in exchange.logs:
        monitor = Monitor()
        monitor.take(exchange.now_ns, enumerate(log, 1))
        found += [each.rule for each in monitor.alerts if each.rule in PAYMENT_RULES]
    return found


PAYMENT_RULES = ("pass_through", "structuring")


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize(
    ("steps", "alerts"),
    [("in trade out", []), ("in trade day out", []), ("in trade in out", ["pass_through"])],
)
def test_the_payment_rules_count_the_trades_of_all_partitions(count, steps, alerts):
    exchange = Partitioned({"ANN": ("margin", 0)}, count)
    for step in steps.split():
        if step == "trade":
            exchange.trade("ANN", "NVDA", BUY, 20, 100)
            exchange.trade("ANN", "NVDA", SELL, 20, 100)
        elif step == "day":
            next_day(exchange)
        else:
            amount = (20_000 if step == "in" else -19_000) * UNIT
            assert exchange.operate(0, Kind.ADJUST_CASH, "ANN", amount) == ""
    assert alerts_of(exchange) == alerts
    exchange.check()


def test_moves_of_cash_raise_no_alert():
    exchange = Partitioned({"ANN": ("cash", 0)})
    exchange.operate(0, Kind.ADJUST_CASH, "ANN", 10_500 * UNIT)
    for number in (1, 0, 1, 0, 1, 0):
        exchange.operate(1 - number, Kind.KEEP_CASH, "ANN", 0)
        exchange.operate(number, Kind.KEEP_CASH, "ANN", 9_900 * UNIT)
        assert exchange.cash("ANN")[number] >= 9_900
    assert alerts_of(exchange) == []


def test_many_accounts_are_visited_in_pieces_that_survive_a_snapshot(monkeypatch):
    monkeypatch.setattr("replicated_exchange.oms.trading.partition_summaries.ACCOUNTS_PER_S", 40)
    monkeypatch.setattr("replicated_exchange.oms.trading.partition_summaries._MANY_ACCOUNTS", 40)
    exchange = Partitioned({f"A{n}": ("house", 0) for n in range(60)} | ACCOUNTS)
    limit(exchange, max_net_value=10_000 * UNIT, breach_action=BreachAction.KILL)
    for symbol in SYMBOLS[2]:
        exchange.trade("ANN", symbol, BUY, 60, 100)
    for status in (Status.ACTIVE, Status.HALTED):
        exchange.advance(1)
        assert statuses(exchange) == [status] * 2
        exchange.reload(1, exchange.backup(1))
