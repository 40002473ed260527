"""Busts and corrections of fills at other venues, in the accounts and in all that reads them."""

import json
from contextlib import closing

import pytest
from bus_lab import check_records, seen, validate
from clearing_lab import money
from papers_lab import MONDAY, TUESDAY, WEDNESDAY
from store_lab import events_of, select
from support.store_check import assert_equals_events
from test_fills_elsewhere import NORTH, Routing, quote

from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.statement import Statement
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading.work import queue_job
from replicated_exchange.posttrade.clearing.inputs import AnnounceDividend
from replicated_exchange.posttrade.clearing.ledger import CASH
from replicated_exchange.posttrade.exports.cat import Cat
from replicated_exchange.posttrade.exports.parties import Directory
from replicated_exchange.posttrade.exports.records import Record
from replicated_exchange.posttrade.notifications import messages
from replicated_exchange.posttrade.reports import lists
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Selection
from replicated_exchange.posttrade.store import upkeep
from replicated_exchange.posttrade.store.connect import connect

BETWEEN = {
    "nothing": lambda lab: None,
    "a night": lambda lab: lab.next_day(TUESDAY),
    "a split": lambda lab: overnight(lab, ActionKind.SPLIT, 2, 1),
    "a dividend": lambda lab: overnight(lab, ActionKind.DIVIDEND, 0, 1, "", "0.50"),
    "an unpaid dividend": lambda lab: (
        lab.must(AnnounceDividend("ACME", TUESDAY, WEDNESDAY)),
        BETWEEN["a dividend"](lab),
    ),
    "a spin-off": lambda lab: overnight(lab, ActionKind.SPIN_OFF, 1, 10, "BOLT"),
    "a merger": lambda lab: overnight(lab, ActionKind.MERGER, 1, 2, "BOLT", "1.00"),
    "a split and a run": lambda lab: (BETWEEN["a split"](lab), lab.settle(TUESDAY)),
}
QUICK = {"a split"}


def overnight(lab, *action):
    lab.close()
    assert lab.action(*action)
    lab.open(TUESDAY)


def correct(lab, number, quantity, price="0"):
    events = lab.do(CommandKind.CORRECT_FILL, number, quantity, money(price))
    return next((each.problem for each in events if each.kind == EventKind.COMMAND_REFUSED), "")


def outcome(lab):
    """The accounts, and after all settlement the books of the ledger."""
    state = ExchangeStateMachine.restore(lab.machine.snapshot_parts()).state
    account = state.ledger.accounts["B"]
    held = account.positions["ACME"]
    facts = account.cash, held.quantity, held.cost, held.paid, account.equity_before
    for date in (WEDNESDAY, WEDNESDAY + 1):
        lab.next_day(date)
    books = [each for each in lab.house.state.ledger.balances() if each.account in ("B", NORTH)]
    return facts, state.ledger.fees.balance, sorted(books)


@pytest.mark.parametrize(
    "between",
    [each if each in QUICK else pytest.param(each, marks=pytest.mark.slow) for each in BETWEEN],
)
@pytest.mark.parametrize(
    ("side", "shares", "price"),
    [
        pytest.param(BUY, 0, "0", marks=pytest.mark.slow),
        (BUY, 40, "9.90"),
        pytest.param(SELL, 80, "10.10", marks=pytest.mark.slow),
    ],
)
def test_the_result_is_that_of_the_right_fill(in_sqlite, between, side, shares, price):
    results = []
    for filled, at in ((60, "10.00"), (shares, price)):
        lab = Routing(in_sqlite())
        lab.give("A", 100)
        lab.open(MONDAY)
        lab.trade("A", "B", 90, "10.20")
        lab.away("B", side, 80, at if filled else "10.00", filled=filled)
        lab.trade("B", "A", 10, "10.00")
        BETWEEN[between](lab)
        if not results:
            assert not correct(lab, 2, shares, price)
        lab.check()
        results.append(outcome(lab))
    assert results[0] == results[1]


def corrected(location):
    """B has bought 60 at 10.01 and 5 at 10.00 at NORTH. On the next day the first fill has 40 at
    9.99, and the second is void."""
    lab = Routing(location)
    lab.open(MONDAY)
    lab.away("B", BUY, 100, "10.01", filled=60)
    lab.away("B", BUY, 5, "10.00")
    lab.next_day(TUESDAY)
    assert not correct(lab, 1, 40, "9.99") + correct(lab, 2, 0)
    return lab


def test_the_store_and_its_reports_follow(new_store):
    lab = corrected(new_store())
    rows = lab.listed("executions", lists.EXECUTION_COLUMNS)
    assert [(row["venue"], row["quantity"], row["fee"]) for row in rows] == [
        ("NORTH", 40, money("0.12"))
    ]
    assert_equals_events(lab.location, events_of(lab.batches()))
    rows = lab.listed("routes", lists.ROUTE_COLUMNS)
    assert [(row["filled"], row["filled_value"], row["status"]) for row in rows] == [
        (40, money("399.60"), "partly_busted"),
        (0, 0, "busted"),
    ]
    orders = "SELECT cum_qty, ord_status FROM orders ORDER BY order_id"
    assert select(lab.location, orders) == [(40, 4), (0, 4)]
    with closing(connect(lab.location, writes=True)) as database:  # as after a restore
        database.begin()
        (kept,) = database.one("SELECT min(event_seq) - 1 FROM busts")
        upkeep.cut_back(database, database.state(), kept)
        database.commit()
    assert select(lab.location, "SELECT quantity, is_busted FROM executions") == [(60, 0), (5, 0)]


@pytest.mark.slow
def test_statements_confirmations_exports_kafka_and_notifications_follow(in_sqlite):
    lab, statement = corrected(in_sqlite()), Statement("B")
    lines = [line for event in events_of(lab.batches()) for line in statement.take(*event)]
    assert {CASH: statement.cash, **statement.positions} == lab.as_traded("B")
    assert [each.note for each in lines if each.reason == "bust"] == ["R1 at NORTH", "R2 at NORTH"]
    span = {"from_ns": 0, "to_ns": NEVER_NS, "before_seq": NEVER_NS, "limit": 99}
    (page,) = lab.ask("statement_page", account="B", **span)
    assert [tuple(line) for event in reversed(page["lines"]) for line in event] == lines

    _, *records = lab.ask("confirmations", account="B")
    names = "venue", "quantity", "trade_date", "status"
    assert [tuple(map(each.get, names)) for each in records] == [
        ("NORTH", -5, MONDAY, "PENDING"),
        ("NORTH", 40, MONDAY, "PENDING"),
        ("NORTH", -60, MONDAY, "PENDING"),
        ("NORTH", 5, MONDAY, "CANCELED"),
        ("NORTH", 60, MONDAY, "CANCELED"),
    ]
    records = [*map(Record.from_json, lab.ask("order_records", selection=Selection()))]
    assert [each.venue for each in records if each.kind == EventKind.EXECUTION_BUSTED] == [
        "NORTH"
    ] * 2
    lines = Cat(Directory(Identifiers(), lambda *_: None)).lines(records)
    assert [json.loads(line)["type"] for line in lines] == ["MEOA", "MEOR"] * 2

    check_records(records := seen(lab.batches()), lab.batches())
    validate(records)
    busts = [each.value for each in records if each.value["type"] == "ExecutionBusted"]
    assert [(each["fill_number"], each["is_corrected"]) for each in busts] == [
        (1, True),
        (2, False),
    ]
    bust = decode(next(each for each in lab.log if each[0] == EventKind.EXECUTION_BUSTED))
    assert messages.bust(1, 0, bust).data["venue"] == "NORTH"


def test_the_bust_of_a_forgotten_order_knows_its_later_trades_here(in_sqlite):
    lab = Routing(in_sqlite())
    lab.give("A", 100)
    lab.open(MONDAY)
    lab.away("B", BUY, 100, "10.00", filled=60, lasts=TimeInForce.DAY)
    lab.order("A", "ACME", SELL, 30, money("10.00"))
    lab.do(*quote("NORTH", "ACME", BUY, 0, 0))  # a sign of life
    lab.next_day(TUESDAY)
    assert not correct(lab, 1, 50, "10.00")
    assert lab.bust(2)
    reports = [decode(each) for each in lab.log if each[0] == EventKind.EXECUTION_BUSTED]
    assert [each.cum_qty for each in reports if each.account == "B"] == [30, 50]


def test_a_correction_of_the_venue_waits_for_long_work_with_the_reports_behind_it(in_sqlite):
    lab = Routing(in_sqlite())
    lab.open(MONDAY)
    lab.away("B", BUY, 60, "10.00")
    queue_job(lab.machine.state, JobKind.REVALUE, "", ())
    head = CommandKind.CORRECT_CHILD_FILL, OF_THE_ROUTER, "NORTH", 2
    for values in (("X2", "X1", 50, money("9.99")), ("X3", "X2", 20, money("9.98"))):
        assert lab.machine.apply((*head, *values), lab.now_ns) == []
    lab.machine.state.work.waiting.pop((JobKind.REVALUE, ""))
    lab.machine = ExchangeStateMachine.restore(lab.machine.snapshot_parts())
    lab.do(CommandKind.CONTINUE_WORK)
    assert lab.as_traded("B")["ACME"] == 20
    lab.check()
    events = dict(enumerate(map(decode, lab.log), 1))
    busts = [each for each in events.values() if each.kind == EventKind.EXECUTION_BUSTED]
    assert [events[each.execution_seq].last_qty for each in busts] == [60, 50]


def test_a_fill_is_final_when_a_trade_of_its_time_is(in_sqlite):
    lab = corrected(in_sqlite())
    lab.next_day(WEDNESDAY)
    assert "it is final" in correct(lab, 1, 0)


@pytest.mark.parametrize(("shares", "price"), [(0, "0"), (30, "10.00"), (60, "9.90")])
def test_an_allocation_follows(in_sqlite, shares, price):
    lab = Routing(in_sqlite())
    lab.open(MONDAY)
    lab.away("B", BUY, 60, "10.00")
    before = lab.as_traded("C")[CASH]
    assert not lab.allocate("B", 1, (("B", 20), ("C", 40)))
    assert not correct(lab, 1, shares, price)
    lab.next_day(TUESDAY)
    kept, cash = shares * 2 // 3, lab.as_traded("C")[CASH]
    assert (lab.as_traded("C").get("ACME", 0), before - cash) == (kept, kept * money(price))
