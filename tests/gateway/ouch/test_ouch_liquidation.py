"""An OUCH session gets reports of the orders that the exchange sends for its account."""

import pytest

from replicated_exchange import native
from replicated_exchange.gateway.ouch.outbound import Outbound
from replicated_exchange.gateway.ouch.stream import MessageStream
from replicated_exchange.matching.types import SELL
from replicated_exchange.native.events import NumberedEvents, PackedEvents
from replicated_exchange.oms.events import CancelReason, EventKind, Liquidity
from replicated_exchange.protocols import ouch50

NAME = "LIQ77"
ORDER = ("OUCH1", NAME, 77, "ACC1", "AAPL", SELL, 2, 3, 34, 57_0000)
ORDERED = (EventKind.LIQUIDATION_ORDERED, "OUCH1", "ACC1", NAME, 77, "AAPL", SELL, 34, 57_0000)
EVENTS = [
    ORDERED,
    (EventKind.ORDER_ACCEPTED, *ORDER, 0, 34, 0, 0, 77),
    (EventKind.ORDER_EXECUTED, *ORDER, 30, 4, 1800_0000, 1, 77, 30, 60_0000, 5, Liquidity.REMOVED),
    (
        EventKind.ORDER_CANCELED,
        *ORDER,
        30,
        0,
        1800_0000,
        4,
        77,
        "",
        4,
        CancelReason.IMMEDIATE_OR_CANCEL,
    ),
    (EventKind.EXECUTION_BUSTED, *ORDER, 0, 0, 0, 4, 77, 30, 60_0000, 5, 3),
]


def test_a_liquidation_is_an_order_with_the_number_0():
    outbound = Outbound()
    made = [outbound.message(event, 1) for event in EVENTS]
    accepted, executed, canceled, broken = (ouch50.decode_outbound(each) for each in made if each)
    assert {each.user_ref_num for each in (accepted, executed, canceled, broken)} == {0}
    assert (accepted.cl_ord_id, accepted.side, accepted.time_in_force) == (NAME, "S", "3")
    assert (accepted.quantity, accepted.price, accepted.order_reference_number) == (34, 57_0000, 77)
    assert (executed.quantity, executed.price, canceled.quantity) == (30, 60_0000, 4)
    assert broken.match_number == executed.match_number == 5
    assert outbound.live_orders == {}


@pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)
@pytest.mark.parametrize("event", [ORDERED, *EVENTS[2:4]])
def test_the_compiled_core_leaves_these_reports_to_python(event, tmp_path):
    outbound, packed, stream = Outbound(), PackedEvents(), MessageStream(tmp_path / "messages")
    outbound.message(ORDERED, 1)
    packed.extend([event])
    (numbered,) = packed.deliver(1, {}, ["reader"], NumberedEvents).values()
    assert outbound.add_frequent(1, stream, numbered, 0) == 0
    assert list(outbound.live_orders) == [NAME]
    stream.close()
