"""Seeded random commands against everything that must always hold."""

from __future__ import annotations

import gc
from collections import Counter
from functools import cache
from itertools import chain, product
from types import GenericAlias
from typing import get_origin, get_type_hints

import pytest
from agreement import OF_STATEMENTS, first_difference, without_texts
from hypothesis import given, settings
from hypothesis import strategies as st
from random_accounts import account_commands
from random_commands import INSTRUMENTS, commands, timed_commands
from runaway_market import RunawayMarket
from small_runs import (
    INTERVAL,
    account_steps,
    small_bounds,  # noqa: F401  a fixture
    small_oracle,
)
from support.seeds import seeds

from replicated_exchange.matching.types import OrderType
from replicated_exchange.oms import events as event_module
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import (
    CancelReason,
    CancelRejectedResponseTo,
    EventKind,
    Liquidity,
    OrdStatus,
    RejectReason,
    SystemEventCode,
)
from replicated_exchange.oms.handlers import market as market_commands
from replicated_exchange.oms.settlement_dates import is_date
from replicated_exchange.oms.state_machine import ExchangeStateMachine

pytestmark = pytest.mark.slow

IN_AUCTIONS = (Liquidity.AUCTION, Liquidity.OPENING_AUCTION, Liquidity.CLOSING_AUCTION)
REMOVED = (Liquidity.REMOVED, Liquidity.REMOVED_AT_MIDPOINT)
WORDS = [response_to.name for response_to in CancelRejectedResponseTo]
# What becomes of a numbered request besides events of its own.
NUMBERED_OUTCOMES = {
    "ENTER_NUMBERED_ORDER": ("ignored", "ORDER_ACCEPTED", "ORDER_REJECTED"),
    "REPLACE_NUMBERED_ORDER": (
        "ignored",
        "ORDER_REPLACED",
        "ORDER_CANCELED USER",
        "ORDER_CANCELED REPLACE_INVALID",
        "NUMBER_REJECTED INVALID_SIDE",
        "NUMBER_REJECTED INVALID_TIME_IN_FORCE",
        "NUMBER_REJECTED ORDER_ENTRY_DISABLED",
        "NUMBER_REJECTED PRICE_OUT_OF_BAND",
        "NUMBER_REJECTED UNKNOWN_SESSION",
    ),
    "REDUCE_NUMBERED_ORDER": (
        "ignored",
        "ORDER_REDUCED",
        "ORDER_CANCELED USER",
        "NUMBER_REJECTED UNKNOWN_SESSION",
    ),
    "MODIFY_NUMBERED_ORDER": (
        "ignored",
        "ORDER_MODIFIED",
        "ORDER_CANCELED USER",
        "NUMBER_REJECTED UNKNOWN_SESSION",
    ),
    "MASS_CANCEL": (
        "ignored",
        "MASS_CANCELED",
        "NUMBER_REJECTED UNKNOWN_SESSION",
        "NUMBER_REJECTED UNKNOWN_SYMBOL",
        "NUMBER_REJECTED INVALID_SIDE",
    ),
    "SET_ORDER_ENTRY": ("ignored", "ORDER_ENTRY_SET", "NUMBER_REJECTED UNKNOWN_SESSION"),
    "QUERY_NUMBERS": ("NUMBERS_REPORTED", "NUMBER_REJECTED UNKNOWN_SESSION"),
}
PAUSES = ("LUDP", "T5", "T7", "MWC1", "MWC2", "MWC3", "MWCQ")
CANCEL_ALL_REASONS = ("UNKNOWN_SESSION", "DUPLICATE_CL_ORD_ID", "UNKNOWN_SYMBOL", "INVALID_SIDE")
CHANGE_REASONS = (
    "UNKNOWN_SESSION",
    "DUPLICATE_CL_ORD_ID",
    "UNKNOWN_ORDER",
    "TOO_LATE",
    "ORDER_MISMATCH",
)
REPLACE_REASONS = (
    "MARKET_CLOSED",
    "HALTED",
    "INVALID_QUANTITY",
    "QUANTITY_NOT_ROUND_LOT",
    "QUANTITY_TOO_LARGE",
    "INVALID_PRICE",
    "PRICE_OFF_GRID",
    "PRICE_OUT_OF_BAND",
    "ORDER_VALUE_TOO_LARGE",
    "ORDER_ENTRY_DISABLED",
    "POST_ONLY_WOULD_TRADE",
)


@cache
def event_class(kind: int) -> tuple[type, tuple]:
    """The NamedTuple of an event and the types of its fields."""
    name = EventKind(kind).name.title().replace("_", "")
    cls = getattr(event_module, name)
    hints = get_type_hints(cls)
    types = (hints[field] for field in cls._fields)
    return cls, tuple(tuple if get_origin(each) is tuple else each for each in types)


def check_shape(event: tuple) -> None:
    """An event is a plain tuple with the fields, and the types of fields, of its NamedTuple."""
    assert type(event) is tuple
    cls, types = event_class(event[0])
    cls(*event)
    # Memo and terms end an event only where there are any.
    assert len(types) - len(cls._field_defaults) <= len(event) <= len(types)
    for value, expected in zip(event, types, strict=False):
        kind = expected.__origin__ if isinstance(expected, GenericAlias) else expected
        assert isinstance(value, kind), (event, value)
    if "terms" in cls._fields:
        assert all(type(value) is int for value in cls(*event).terms), event


class FeedBook:
    """What somebody knows who sees only the market data: orders by reference number."""

    def __init__(self) -> None:
        self.orders: dict[int, list] = {}  # [stock_locate, side, quantity, price]
        self.last_match_number = 0

    def take(self, event: tuple) -> None:
        kind = event[0]
        if kind == EventKind.SYSTEM_EVENT and event[2] == SystemEventCode.START_OF_MESSAGES:
            self.orders.clear()  # those that stay are added again
        elif kind == EventKind.BOOK_ADDED:
            _, _, locate, number, side, quantity, price = event
            assert number not in self.orders
            assert quantity > 0
            self.orders[number] = [locate, side, quantity, price]
        elif kind == EventKind.BOOK_REDUCED:
            self.orders[event[3]][2] -= event[4]
            assert self.orders[event[3]][2] > 0
        elif kind == EventKind.BOOK_DELETED:
            del self.orders[event[3]]
        elif kind == EventKind.BOOK_REPLACED:
            _, _, locate, old, new, quantity, price = event
            side = self.orders.pop(old)[1]
            self.orders[new] = [locate, side, quantity, price]
        elif kind == EventKind.BOOK_EXECUTED:
            _, _, _, number, quantity, _, match_number = event
            assert match_number == self.last_match_number
            self._take_off(number, quantity)
        elif kind == EventKind.AUCTION_EXECUTED and event[4]:
            assert event[6] == self.last_match_number + 1
            self.last_match_number += 1
        elif kind == EventKind.ORDER_EXECUTED and event[19] in IN_AUCTIONS:
            # The buyer's report comes first, the seller's has the same number.
            assert event[18] - self.last_match_number == (event[6] == 1)
            self.last_match_number = event[18]
        elif kind == EventKind.ORDER_EXECUTED and event[19] not in REMOVED:
            number, quantity, price, match_number = event[15:19]
            assert match_number == self.last_match_number + 1
            self.last_match_number = match_number
            if event[19] != Liquidity.ADDED:
                assert number not in self.orders, "a hidden order is displayed"
                return
            assert self.orders[number][3] == price, "a trade is at the price of the resting order"
            self._take_off(number, quantity)

    def _take_off(self, number: int, quantity: int) -> None:
        self.orders[number][2] -= quantity
        assert self.orders[number][2] >= 0
        if self.orders[number][2] == 0:
            del self.orders[number]

    def levels(self) -> Counter:
        levels: Counter = Counter()
        for locate, side, quantity, price in self.orders.values():
            assert quantity > 0
            levels[(locate, side, price)] += quantity
        return levels


def levels_of(machine: ExchangeStateMachine) -> Counter:
    levels: Counter = Counter()
    for listing in machine.state.listings.values():
        for side in (1, 2):
            for order in listing.book.orders(side):
                shown = order.shown_qty or order.leaves_qty
                levels[(listing.stock_locate, side, order.price)] += shown
    return levels


class Ledger:
    """Adds up what the private reports of all sessions say."""

    def __init__(self) -> None:
        self.shares: Counter = Counter()  # by (symbol, side of the book)
        self.value: Counter = Counter()
        self.orders: dict[int, tuple] = {}  # the last report of each order

    def take(self, event: tuple) -> None:
        if event[0] == EventKind.ORDER_EXECUTED:
            side = "bought" if event[6] == 1 else "sold"
            self.shares[(event[5], side)] += event[16]
            self.value[(event[5], side)] += event[16] * event[17]
        if event[0] == EventKind.EXECUTION_BUSTED:
            before = self.orders[event[3]]
            assert event[11] == before[11] - event[16], "CumQty loses what is busted"
            assert event[13] == before[13] - event[16] * event[17]
            assert event[12] == before[12], "what is left stays"
            self.orders[event[3]] = event
        if event[0] in (1, 2, 3, 4, 8, 9, 40, 41):
            before = self.orders.get(event[3])
            assert (before is None) == (event[0] == EventKind.ORDER_ACCEPTED)
            if before is not None:
                assert before[14] in (OrdStatus.NEW, OrdStatus.PARTIALLY_FILLED), "closed is closed"
                traded = event[16] if event[0] == EventKind.ORDER_EXECUTED else 0
                assert event[11] == before[11] + traded, "CumQty grows by what trades"
                assert event[4:6] == before[4:6], "account and symbol stay"
                is_replaced = event[0] == EventKind.ORDER_REPLACED
                assert event[7:9] == before[7:9] or is_replaced, "type and time in force stay"
                if is_replaced or event[0] == EventKind.ORDER_MODIFIED:
                    assert (event[6] == 1) == (before[6] == 1), "a sale stays a sale"
                else:
                    assert event[6] == before[6], "the side stays"
                if event[0] in (EventKind.ORDER_REDUCED, EventKind.ORDER_MODIFIED):
                    assert event[9] + event[16] == before[9], "the total shrinks by what is taken"
                    is_pegged = event[7] == OrderType.PEGGED
                    assert event[10] == before[10] or is_pegged, "the price stays"
                    assert event[15] == before[15], "the place in the book stays"
            canceled = event[17] if event[0] == EventKind.ORDER_CANCELED else 0
            assert event[11] + event[12] + canceled == event[9], "cum + leaves is the quantity"
            self.orders[event[3]] = event

    def check(self) -> None:
        for symbol, *_ in INSTRUMENTS:
            assert self.shares[(symbol, "bought")] == self.shares[(symbol, "sold")]
            assert self.value[(symbol, "bought")] == self.value[(symbol, "sold")]


@pytest.mark.parametrize("seed", seeds(range(12), in_ci=2))
def test_the_exchange_does_what_the_oracle_says(seed):
    machine, oracle = ExchangeStateMachine(), small_oracle()
    hostile = (0, 0.01, 0.05)[seed % 3]
    protected = (1, 8)[seed % 2]
    for now_ns, command in enumerate(
        commands(seed, 2_000, hostile, protected=protected, has_history=True)
    ):
        made = machine.apply(command, now_ns)
        events = [without_texts(each) for each in made if each[0] not in OF_STATEMENTS]
        assert events == [*map(without_texts, oracle.apply(command, now_ns))], (now_ns, command)
        if now_ns % 25 == 0:
            machine.check_invariants()
    machine.check_invariants()


@pytest.mark.parametrize("seed", seeds(range(1, 9), in_ci=2))
def test_accounts_limits_and_statuses_are_those_of_the_oracle(seed, monkeypatch):
    script = timed_commands(account_commands(seed, (0, 0.02)[seed % 2]), 500, has_history=True)
    oracle = small_oracle(account_steps(monkeypatch))
    assert first_difference(ExchangeStateMachine(), oracle, script, check_each=25) == ""


@pytest.mark.parametrize("seed", seeds(range(1, 5), in_ci=2))
def test_holds_in_a_runaway_market_are_those_of_the_oracle(seed, monkeypatch):
    script = RunawayMarket(seed, 600, is_counted=seed != 4).script
    oracle = small_oracle(account_steps(monkeypatch))
    assert first_difference(ExchangeStateMachine(), oracle, script, check_each=25) == ""


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(1, 7), in_ci=1))
def test_marks_in_a_slow_market_are_those_of_the_oracle(seed, monkeypatch):
    """A tick follows each command, so that quotes stand for minutes."""
    machine, script, moved_to = ExchangeStateMachine(), [], set()
    for number, (_, command) in enumerate(RunawayMarket(seed, 400).script):
        for each in (command, (int(CommandKind.CLOCK_TICK),)):
            script.append((now_ns := number * 25 * 10**9, each))
            machine.apply(each, now_ns)
        if (listing := machine.state.listings["X"]).pull:
            moved_to.add(listing.mark_price)
    oracle = small_oracle(account_steps(monkeypatch))
    assert first_difference(ExchangeStateMachine(), oracle, script, 25, restore_each=10) == ""
    assert moved_to, "no quote has moved the mark"


@settings(max_examples=40)
@given(
    seed=st.integers(0, 2**32),
    hostile=st.sampled_from((0, 0.01, 0.1, 0.5)),
    protected=st.sampled_from((1, 8)),
)
def test_any_run_keeps_the_invariants_and_agrees_with_the_oracle(seed, hostile, protected):
    machine, oracle = ExchangeStateMachine(), small_oracle()
    for now_ns, command in enumerate(
        commands(seed, 60, hostile, protected=protected, has_history=True)
    ):
        made = machine.apply(command, now_ns)
        events = [without_texts(each) for each in made if each[0] not in OF_STATEMENTS]
        assert events == [*map(without_texts, oracle.apply(command, now_ns))]
        machine.check_invariants()


@pytest.mark.parametrize("seed", [104, 107])
def test_private_reports_and_market_data_add_up(seed):
    machine, feed, ledger = ExchangeStateMachine(), FeedBook(), Ledger()
    for now_ns, command in enumerate(commands(seed, 3_000)):
        for event in machine.apply(command, now_ns):
            check_shape(event)
            feed.take(event)
            ledger.take(event)
        ledger.check()
        assert feed.levels() == levels_of(machine)
    assert feed.last_match_number > 150
    resting = {order[3] for order in ledger.orders.values() if order[12] > 0}
    known = {
        order_id for session in machine.state.sessions.values() for order_id in session.open_orders
    }
    assert resting == known


def outcome_of(events: list[tuple]) -> str:
    """The first event, and the reason if it has one of its own."""
    if not events:
        return "ignored"
    kind = EventKind(events[0][0])
    if kind == EventKind.ORDER_CANCELED:
        return f"{kind.name} {CancelReason(events[0][18]).name}"
    if kind == EventKind.NUMBER_REJECTED:
        return f"{kind.name} {RejectReason(events[0][4]).name}"
    return kind.name


def test_runs_meet_every_outcome_of_a_numbered_request():
    met = set()
    for seed in range(24):
        machine = ExchangeStateMachine()
        for now_ns, command in enumerate(commands(seed, 3_000, 0.02)):
            met.add((CommandKind(command[0]).name, outcome_of(machine.apply(command, now_ns))))
    expected = {(name, what) for name, outcomes in NUMBERED_OUTCOMES.items() for what in outcomes}
    assert not expected - met


def test_runs_meet_every_event_and_every_reason():
    """The runs above prove nothing about what they never meet."""
    met: set[str] = set()
    others = (
        enumerate(commands(seed, 3_000, 0.02, (0.4, 0.8)[seed % 2], protected=1 + seed % 4))
        for seed in range(32)
    )
    of_accounts = (timed_commands(account_commands(seed), 2_000) for seed in range(1, 9))
    runaway = (RunawayMarket(seed, 1_000).script for seed in (1, 2, 3))
    for script in chain(others, of_accounts, runaway):
        machine = ExchangeStateMachine()
        for now_ns, command in script:
            for event in machine.apply(command, now_ns):
                met.add(EventKind(event[0]).name)
                if event[0] == EventKind.ORDER_REJECTED:
                    met.add("rejected " + RejectReason(event[16]).name)
                elif event[0] == EventKind.CANCEL_REJECTED:
                    response_to = CancelRejectedResponseTo(event[8]).name
                    met.add(f"{response_to} rejected {RejectReason(event[9]).name}")
                elif event[0] == EventKind.ORDER_CANCELED:
                    met.add("canceled " + CancelReason(event[18]).name)
                elif event[0] == EventKind.TRADING_ACTION and event[5] in PAUSES:
                    met.add("paused " + event[5])
                elif event[0] == EventKind.ORDERS_CANCELED and event[6]:
                    met.add("CANCEL_ALL rejected " + RejectReason(event[6]).name)
                elif event[0] == EventKind.ORDER_LISTED:
                    met.add(
                        "listed " + ("none" if not event[3] else "more" if event[18] else "all")
                    )
    expected = {kind.name for kind in EventKind}
    expected -= {"OPERATOR_ACTED"}  # a node's own
    never_here = {"BALANCES_REPORTED", "SESSIONS_DEFINED", "PAYOUTS_BLOCKED"}  # test_statements.py
    expected -= never_here | {"SURVEILLANCE_NOTED", "CASE_WORKED"}  # test_surveillance_*.py
    expected -= {kind.name for kind in EventKind if 190 <= kind <= 206}  # test_settlement_*.py
    expected -= {"MANDATES_STARTED", "MANDATES_ENDED"}  # test_session_accounts.py
    expected -= {"SESSION_REMOVED", "ACCOUNT_MOVED", "FIRM_REQUEST_ANSWERED"}  # test_firm_*.py
    # test_approvals.py, test_users.py and test_watchlists.py have these.
    expected -= {"NODES_CHANGE_STARTED"}
    expected -= {"MESSAGES_DUE", "TURNOVER_STATED"}  # in tests/partitions
    expected -= {"CHANGE_ENDED", "ROLE_GRANTED", "OPENING_HELD", "USER_REVOKED"}
    expected -= {"CHANGE_PROPOSED", "APPROVALS_SET", "USERS_REPORTED", "WATCHLISTS_REPORTED"}
    expected |= {f"canceled {reason.name}" for reason in CancelReason}
    expected |= {f"rejected {reason.name}" for reason in RejectReason}
    expected |= {f"{word} rejected {reason}" for word, reason in product(WORDS, CHANGE_REASONS)}
    expected |= {f"REPLACE rejected {reason}" for reason in REPLACE_REASONS}
    expected |= {f"CANCEL_ALL rejected {reason}" for reason in CANCEL_ALL_REASONS}
    expected |= {"listed none", "listed more", "listed all"}
    expected |= {"paused " + pause for pause in PAUSES}
    # test_new_listings.py has splits.
    never = {"canceled SYSTEM", "canceled CORPORATE_ACTION"} | {
        f"rejected {reason}" for reason in ("UNKNOWN_ORDER", "TOO_LATE", "ORDER_MISMATCH")
    }
    # test_margin.py and test_margin_calls.py have these.
    never |= {"MARGIN_RULES_SET", "MARGIN_RATES_SET", "LIQUIDATION_ORDERED"}
    never |= {"ACCOUNT_MARGIN_SET"}  # test_own_margin.py has it
    never |= {"SESSION_WAITS", "SESSION_CONTINUES"}  # test_waiting.py has them
    never |= {"LOGON_PASSED"}  # in test_bursts.py
    never |= {"SESSION_RECORDED"}  # test_fix_spares.py has it
    never |= {"FAULT_ORDERED", "ORDER_PROVOKED"}  # test_provoked_orders.py has them
    # test_midpoint_runs.py has these.
    never |= {"MIDPOINT_BOOK_SET", "rejected MIDPOINT_BOOK", "canceled MIDPOINT_BOOK_REMOVED"}
    # test_fair_access.py has these.
    never |= {"ACCESS_RULE_SET", "HALT_LOCKED", "ORDER_DELAYED", "ORDER_RELEASED"}
    never |= {"canceled TRADING_STOPPED", "canceled TOO_MANY_WAITING"}
    never |= {"DIVIDEND_CORRECTED"}  # test_dividend_corrections.py has it
    never |= {"SHARES_SOLD_OUT", "LOAN_REFUSED"}  # test_debts_of_an_exchange.py has them
    never |= {"MARK_RULES_SET", "PRICE_RULES_SET", "MARK_SET"}  # test_marks.py has them
    never |= {"INDEX_SET"}  # test_indices.py has it
    never |= {"IDENTIFIERS_SET"}  # test_identifiers.py has it
    never |= {"SHORT_DISKS_SET", "rejected DISK_NEARLY_FULL"}  # short_disks.txt has them
    never |= {"rejected PARTITION_AWAY"}  # tests/partitions has it
    never |= {"rejected QUARANTINED"}  # test_remedies.py has it
    never |= {"EXCHANGE_RESTORED", "SESSION_RESTORED"}  # test_renumbering.py has them
    never |= {"TASK_PROGRESSED"}  # test_operator_tasks.py has it
    never |= {"TRADE_DATE_STARTED"}  # test_midnight.py has it
    # test_fees.py has these.
    never |= {"FEE_RATES_SET", "FEE_TIERS_SET", "FEES_REPORTED", "canceled FEES_RAISED"}
    # test_kyc_states.py has these.
    never |= {"KYC_STATE_SET", "KYC_RULES_SET", "KYC_REPORT_ANSWERED", "KYC_FINDING_REPORTED"}
    never.add("rejected ACCOUNT_NOT_ACTIVE")
    never.add("rejected NOTIONAL_TOO_SMALL")  # notional_orders.txt
    # test_linked_runs.py has these.
    never |= {"ORDER_ACTIVATED", "ORDER_ADJUSTED", "canceled LINKED", "rejected INVALID_LINK"}
    never |= {"canceled POSITION_REDUCED", "canceled SHARES_CLOSED_TWICE"}  # exits.txt
    never |= {"LIST_REPORTED", "rejected DUPLICATE_LIST_ID"}  # test_list_status.py
    # test_routed_runs.py has these.
    never |= {"ROUTING_SET", "ORDER_ROUTED", "CHILD_RECALLED", "CHILD_ENDED", "CANCEL_PENDING"}
    never |= {"VENUE_REPORT_REFUSED", "ORDER_EXECUTED_AWAY", "canceled TRADE_THROUGH"}
    never.add("rejected ORDER_IS_ROUTED")
    never.add("RIGHTS_EXERCISED")  # test_rights.py
    never.add("rejected TOO_MANY_MASS_CANCELS")  # test_bounded_cancels.py
    # orders_by_id.txt and closing_positions.txt have these.
    never |= {"ACCOUNT_DESCRIBED", "rejected NO_POSITION", "rejected CLOSES_TOO_MUCH"}
    assert sorted(expected - never - met) == []
    # What terms a replace may not have: some of these reasons are met, others rarely.
    assert all(extra.startswith("REPLACE rejected") for extra in met - expected)


@pytest.mark.parametrize(("seed", "has_accounts"), [(201, 0), (202, 0), (203, 0), (1, 1), (2, 1)])
def test_a_snapshot_anywhere_changes_nothing_that_follows(seed, has_accounts):
    script = enumerate(commands(seed, 900, 0.02, protected=4))
    if has_accounts:
        script = timed_commands(account_commands(seed), 900)
    machine = ExchangeStateMachine()
    followers: list[ExchangeStateMachine] = []
    for number, (now_ns, command) in enumerate(script):
        said = repr(machine.apply(command, now_ns))
        for follower in followers:
            assert repr(follower.apply(command, now_ns)) == said
        if number % 90 == 0:
            follower = ExchangeStateMachine.restore(machine.snapshot_parts())
            follower.check_invariants()
            assert list(follower.snapshot_parts()) == list(machine.snapshot_parts())
            followers.append(follower)
        if number % 30 == 0:
            hashes = {each.state_hash() for each in (machine, *followers)}
            assert len(hashes) == 1
    assert len(followers) == 11
    for each in (machine, *followers):
        each.check_invariants()


@settings(max_examples=30)
@given(
    seed=st.integers(0, 2**32),
    before=st.integers(0, 120),
    as_list=st.booleans(),
    hostile=st.sampled_from((0, 0.02, 0.3)),
)
def test_any_snapshot_restores_to_the_same_future(seed, before, as_list, hostile):
    script = commands(seed, 160, hostile, protected=8)
    machine = ExchangeStateMachine()
    for now_ns, command in enumerate(script[:before]):
        machine.apply(command, now_ns)
    parts = tuple(machine.snapshot_parts())
    restored = ExchangeStateMachine.restore(as_lists(parts) if as_list else parts)
    restored.check_invariants()
    assert restored.state_hash() == machine.state_hash()
    for now_ns, command in enumerate(script[before:], start=before):
        assert repr(restored.apply(command, now_ns)) == repr(machine.apply(command, now_ns))
    assert list(restored.snapshot_parts()) == list(machine.snapshot_parts())


def as_lists(value):
    """What a codec makes of tuples that gives lists back."""
    return [as_lists(item) for item in value] if isinstance(value, tuple) else value


@pytest.mark.parametrize("seed", seeds([601, 602, 603], in_ci=2))
def test_a_tick_that_is_not_due_would_only_move_the_time(seed):
    """The leader leaves it out: what a tick does and clock_is_due does not know would never be."""
    machine = ExchangeStateMachine()
    due = 0
    for now_ns, command in enumerate(commands(seed, 1_500)):
        machine.apply(command, now_ns)
        later_ns = now_ns + (now_ns % 7) * INTERVAL
        if market_commands.clock_is_due(machine.state, later_ns):
            due += 1
        elif now_ns % 5 == 0:
            quiet = ExchangeStateMachine.restore(machine.snapshot_parts())
            assert quiet.apply((CommandKind.CLOCK_TICK,), later_ns) == []
            idle = ExchangeStateMachine.restore(machine.snapshot_parts())
            idle.apply_all([], later_ns)  # time pays debts off, whichever entry moves it
            assert quiet.state.work_quotas.of_firms == idle.state.work_quotas.of_firms
            quiet.state.work_quotas = machine.state.work_quotas
            quiet.state.last_time_ns = machine.state.last_time_ns
            assert list(quiet.snapshot_parts()) == list(machine.snapshot_parts())
    assert due > 100


def test_different_histories_have_different_hashes():
    hashes = set()
    machine = ExchangeStateMachine()
    changed = 0
    before = list(machine.snapshot_parts())
    for command in commands(301, 500):
        machine.apply(command, 1)
        after = list(machine.snapshot_parts())
        changed += after != before
        before = after
        hashes.add(machine.state_hash())
    assert len(hashes) == changed > 300


def test_commands_leave_nothing_for_the_garbage_collector():
    """A node relies on it: it never looks for garbage among old objects."""
    machine, script = ExchangeStateMachine(), commands(401, 4_000, 0.02)
    gc.collect()
    gc.disable()
    try:
        for now_ns, command in enumerate(script):
            machine.apply(command, now_ns)
        assert machine.state.match_numbers.last > 150
        assert gc.collect() == 0
        del machine
        assert gc.collect() > 0, "orders that rest are linked in both directions"
    finally:
        gc.enable()


def test_a_day_whose_schedule_has_an_impossible_date_ends_all_the_same():
    """These commands schedule days beyond the 31st of January."""
    script = timed_commands(account_commands(3, 0.002), 4000, has_history=True)
    scheduled = [each[1] for _, each in script if each[0] == CommandKind.SCHEDULE_TRADING_DAY]
    assert max(scheduled) > 2026_01_31
    machine = ExchangeStateMachine()
    events = [event for now_ns, command in script for event in machine.apply(command, now_ns)]
    ended = [event_module.StatementEnded(*e) for e in events if e[0] == EventKind.STATEMENT_ENDED]
    assert ended
    assert all(is_date(each.date) for each in ended)
