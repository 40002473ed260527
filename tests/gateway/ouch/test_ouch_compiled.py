"""The OUCH gateway makes the same bytes with and without the compiled core, and orders of every
kind run in the core. `make fuzz` is the long form of these tests."""

from __future__ import annotations

import marshal
from random import Random

import pytest
from ouch_twins import answer_damaged_events, play, translate_spoiled_requests
from support.fake_cluster import as_the_client_has_them
from support.seeds import seeds

from replicated_exchange import native
from replicated_exchange.gateway.ouch.outbound import Outbound
from replicated_exchange.gateway.ouch.stream import MessageStream
from replicated_exchange.matching.types import SelfTradeAction
from replicated_exchange.oms.events import (
    CancelReason,
    EventKind,
    Liquidity,
    OrderAccepted,
    OrderCanceled,
    OrderExecuted,
    OrderFields,
    OrderReduced,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.protocols.soupbintcp import encode_sequenced_data

pytestmark = [pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT), pytest.mark.slow]


@pytest.mark.parametrize("seed", seeds(range(4), in_ci=2))
def test_valid_flow_runs_in_the_core(tmp_path, seed):
    """A tenth of these messages are of other types, and many are rejected."""
    counters, _ = play(tmp_path, seed, 60, spoiled=0)
    assert counters["compiled_in"] > 0.85 * counters["messages_in"] > 500
    assert counters["compiled_events"] > 0.5 * counters["events"]


@pytest.mark.parametrize("seed", range(4))
def test_wrong_messages_and_a_full_queue_have_the_same_effects(tmp_path, seed):
    counters, _ = play(tmp_path, seed, 80, spoiled=0.1)
    assert counters["compiled_in"] > 0.6 * counters["messages_in"]
    assert counters["malformed"] > 5


@pytest.mark.parametrize("seed", range(2))
def test_the_core_takes_no_request_that_python_reads_differently(seed):
    counted = translate_spoiled_requests(seed, 5_000)
    assert 0.3 < counted["compiled_in"] / counted["messages_in"] < 0.7


def test_the_core_answers_no_event_that_python_answers_differently(tmp_path):
    _, events = play(tmp_path, 1, 60, spoiled=0)
    counted = answer_damaged_events(tmp_path, 1, events)
    assert 0.2 < counted["compiled_events"] / counted["events"] < 0.8


@pytest.mark.parametrize("liquidity", [Liquidity.ADDED, Liquidity.REMOVED])
@pytest.mark.parametrize("action", SelfTradeAction)
def test_the_core_reports_each_kind_of_prevented_trade(tmp_path, action, liquidity):
    """An order of another protocol may ask for an action that OUCH does not have."""
    order = ("OUCH1", "7", 1, "ACC1", "AAPL", 1, 2, 0, 100, 100_0000, 0, 0, 0, 4, 1)
    prevented = (60, 100_0000, liquidity, action)
    event = (EventKind.ORDER_CANCELED, *order, "", 100, CancelReason.SELF_TRADE, prevented)
    stream, live = MessageStream(tmp_path / "1.messages"), {"7": b"tail"}
    assert Outbound(live).add_frequent(5, stream, as_the_client_has_them([(1, event)]), 0) == 1
    assert stream.flush() == (encode_sequenced_data(Outbound(live).message(event, 5)), 1)
    stream.close()


def test_the_core_takes_only_the_numbers_of_fields_that_a_class_takes(tmp_path):
    """No order is live, so the core has no need to read an event to its end."""
    _, events = play(tmp_path, 1, 60, spoiled=0)
    stream, kinds = MessageStream(tmp_path / "1.messages"), set()
    for event in events:
        padded = (*decode(event), 0)
        for length in range(len(OrderFields._fields), len(padded) + 1):
            offered = as_the_client_has_them([(1, padded[:length])])
            if Outbound({}).add_frequent(5, stream, offered, 0):
                kinds.add(type(decode(padded[:length])))
    stream.close()
    assert kinds >= {OrderAccepted, OrderExecuted, OrderCanceled, OrderReduced}


def test_the_live_orders_are_those_of_a_dict():
    chance, orders, model = Random(1), native.core.OuchOrders(), {}
    for step in range(30_000):
        name = chance.choice(("", "3:", "\xe9")) + str(chance.randrange(1 + step % 2_000))
        if chance.random() < 0.5:
            orders[name] = model[name] = chance.randbytes(chance.randrange(40))
            assert orders[name] == model[name]
        else:
            assert (name in orders) == (name in model)
            assert orders.pop(name, None) == model.pop(name, None)
    assert marshal.loads(orders.marshalled()) == model
    with pytest.raises(KeyError):
        orders["none"]
