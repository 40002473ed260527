"""Each reader of events handles or expressly ignores each kind that changes an order."""

from __future__ import annotations

import pytest

from replicated_exchange.gateway.fix.application import reports
from replicated_exchange.gateway.fix.capture.messages import TRADE_KINDS
from replicated_exchange.gateway.ouch import outbound
from replicated_exchange.gateway.records import rows
from replicated_exchange.gateway.web.v1 import stream
from replicated_exchange.oms.accounts import statement
from replicated_exchange.oms.events import EventKind as Kind
from replicated_exchange.oms.events import OrderExecuted
from replicated_exchange.oms.events.table import EVENT_TYPES, FILLS, ORDER_CHANGES
from replicated_exchange.posttrade.bus import formats
from replicated_exchange.posttrade.clearing import house
from replicated_exchange.posttrade.exports import rts24
from replicated_exchange.posttrade.notifications import watcher
from replicated_exchange.posttrade.store import mapping
from replicated_exchange.posttrade.surveillance import monitor

PENDING = {Kind.CANCEL_PENDING}
"""The order stays as it is, and its cancel or its fills follow."""
TURNS = {Kind.ORDER_TRIGGERED, Kind.ORDER_ACTIVATED, Kind.ORDER_DELAYED, Kind.ORDER_RELEASED}
TURNS |= {Kind.ORDER_ADJUSTED}
"""These change when or at which price an order may trade, and only a split its quantities."""
WITHOUT_MONEY = {
    *(Kind.ORDER_ACCEPTED, Kind.ORDER_REJECTED, Kind.ORDER_CANCELED, Kind.ORDER_REPLACED),
    *(Kind.ORDER_REDUCED, Kind.ORDER_MODIFIED, Kind.ORDER_RESTATED, *TURNS, *PENDING),
}
"""These move neither cash nor shares."""
TRADES = {Kind.ORDER_EXECUTED, Kind.ORDER_EXECUTED_AWAY, Kind.EXECUTION_BUSTED}

_ON_THE_BUS = formats.RECORDS[formats.Topic.ORDERS]
_BY_BRANCHES_OF_RTS_24 = {Kind.ORDER_EXECUTED, Kind.ORDER_CANCELED, Kind.EXECUTION_BUSTED}

READERS = {
    # name: (the kinds in its table, the kinds that it ignores)
    "FIX and drop copy": (reports.ORDER_REPORTS, set()),
    "trade capture": (TRADE_KINDS, WITHOUT_MONEY),
    # OUCH has no stop orders, lists or lasting orders, and reports a delay only by its end.
    "OUCH": (outbound._MAKERS, TURNS - {Kind.ORDER_RELEASED}),
    "web stream": (stream.EVENT_NAMES, PENDING),
    "history of an order": (rows.STEPS, PENDING),
    "store": (mapping.KINDS, PENDING),
    "Kafka": ({kind for kind, row in EVENT_TYPES.items() if row.name in _ON_THE_BUS}, PENDING),
    "RTS 24": ({*rts24._EVENTS, *rts24._OF_ROUTES, *_BY_BRANCHES_OF_RTS_24}, PENDING),
    # It takes the displayed orders from the events of the books.
    "surveillance": (monitor.KINDS, {Kind.ORDER_REJECTED, Kind.ORDER_RESTATED, *TURNS, *PENDING}),
    "statements": (statement.KINDS, WITHOUT_MONEY),
    "clearing": (house.KINDS, WITHOUT_MONEY),
    "notifications": (watcher._OF_ACCOUNTS, WITHOUT_MONEY),
}


def names(kinds) -> set[str]:
    return {Kind(each).name for each in kinds}


@pytest.mark.parametrize("reader", READERS)
def test_a_reader_handles_or_ignores_each_change_of_an_order(reader):
    handled, ignored = READERS[reader]
    assert names(ORDER_CHANGES.difference(handled)) == names(ignored)


@pytest.mark.parametrize("reader", READERS)
def test_no_reader_ignores_a_fill(reader):
    assert not names(FILLS.difference(READERS[reader][0]))


def test_the_readers_without_a_table_know_each_change_of_an_order():
    assert names(ORDER_CHANGES) == names(WITHOUT_MONEY | TRADES), (
        "gateway/web/alpaca/streams.py, posttrade/exports/cat.py and posttrade/exports/records.py "
        "treat a new kind as an amendment. Check that this is right, and list the kind here"
    )


def test_each_kind_with_executed_shares_is_a_fill_or_a_bust():
    fields = {kind: EVENT_TYPES[kind].tuple_class._fields for kind in ORDER_CHANGES}
    assert {kind for kind in fields if "last_qty" in fields[kind]} == {
        *FILLS,
        Kind.EXECUTION_BUSTED,
    }
    shared = OrderExecuted._fields.index("fee") + 1
    assert {fields[kind][:shared] for kind in FILLS} == {OrderExecuted._fields[:shared]}
