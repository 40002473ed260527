"""Linked, delayed and routed orders in one random history, and the readers of its events."""

import json
from collections import Counter
from random import Random

import pytest
from bus_lab import ROOMY, accounts_of, check_records, seen
from export_lab import ISIN
from random_lists import CountedLists
from random_routing import VENUES, of_a_router, with_routing
from store_lab import DAY_NS, batches_of, events_of, select, write
from support.seeds import seeds
from support.store_check import assert_equals_events
from support.twins import in_a_log

from replicated_exchange.oms.accounts.statement import UNEXPLAINED, Statement
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.posttrade.bus.records import Recorder
from replicated_exchange.posttrade.clearing import views
from replicated_exchange.posttrade.clearing.house import ClearingHouse
from replicated_exchange.posttrade.exports.cat import Cat
from replicated_exchange.posttrade.exports.parties import Directory
from replicated_exchange.posttrade.exports.rts24 import Rts24
from replicated_exchange.posttrade.reports.questions import answer
from replicated_exchange.posttrade.reports.selection import Selection
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.surveillance import monitor

pytestmark = pytest.mark.slow

MUST_HAPPEN = ("ORDER_ACTIVATED", "ORDER_RELEASED", "ORDER_EXECUTED_AWAY", "CANCEL_PENDING")


@pytest.fixture(scope="module", params=seeds([1, 3, 5], in_ci=1))
def history(request):
    """The batches, and the state machine after them."""
    random, source = Random(request.param), CountedLists(request.param, 0, 0.2)
    machine, entries, count = ExchangeStateMachine(), [], 0
    start = [*source.start, (Kind.SET_ROUTING, False, 5_000, VENUES)]
    missing = {EventKind[name] for name in MUST_HAPPEN}
    for number in range(20_000):
        if number >= 3_000 and not missing:
            break
        if number < len(start):
            command = start[number]
        elif number % 500 == 250:
            command = Kind.SET_ACCESS_RULES, (("AAPL", 3 * (number % 1_000 == 250), 0),)
        elif random.random() < 0.1:
            command = Kind.RELEASE_ORDERS, b"", False
        elif random.random() < 0.25:
            command = of_a_router(random, machine.state)
        else:
            command = with_routing(random, source.next())
        while command is not None:
            entries.append(machine.apply(in_a_log(command), source.time_of(number), count + 1))
            count, command = count + len(entries[-1]), machine.continuation()
            missing -= {event[0] for event in entries[-1]}
    assert not missing
    return batches_of(entries, 3 * DAY_NS), machine


def test_the_store_and_the_exports(history, tmp_path):
    location = write(Location(tmp_path / "store.db"), history[0])
    assert_equals_events(location, events_of(history[0]))
    _, *records = answer(location, "order_records", {"selection": Selection()})
    symbols = {each.symbol for each in records if each.kind == EventKind.ORDER_ACCEPTED}
    rows = [("instrument", symbol, "isin", 1, ISIN) for symbol in symbols]
    directory = Directory(Identifiers([*rows, ("exchange", "", "mic", 1, "XMPL")]), lambda *_: None)
    assert len([*Rts24(directory).lines(records)]) == sum(r.symbol in symbols for r in records)
    types = Counter(json.loads(line)["type"] for line in Cat(directory).lines(records))
    routed = f"SELECT count(*) FROM routes WHERE kind = {EventKind.ORDER_ROUTED:d}"
    assert [(types["MEOR"],)] == select(location, routed)


def test_the_ledger_and_the_statements_equal_the_accounts(history):
    events, house = events_of(history[0]), ClearingHouse()
    for seq, time_ns, event in events:
        house.take(seq, event, time_ns)
        while house.is_settling:
            house.step()
    assert (views.broken_invariants(house.state), list(house.state.differences)) == ([], [])
    for name, account in history[1].state.ledger.accounts.items():
        statement = Statement(name)
        lines = [line for each in events for line in statement.take(*each)]
        assert UNEXPLAINED not in {line.reason for line in lines}
        assert statement.cash == account.cash == house.state.ledger.cash_of(name)
        assert statement.positions == house.state.ledger.shares_of(name)


def test_kafka(history):
    accounts = accounts_of(history[1])
    recorder = Recorder(ROOMY, dict, None, lambda session: accounts.get(session, ""))
    check_records(seen(history[0], recorder), history[0], accounts=accounts)


def test_surveillance_keeps_no_order_that_has_ended(history):
    watching = monitor.Monitor()
    for batch in history[0]:
        watching.take(0, [each for each in batch.events if each[1][0] in monitor.KINDS])
    listings = history[1].state.listings.values()
    open_ids = {order.order_id for each in listings for order in each.open_orders()}
    assert watching.memory.orders.keys() <= open_ids
