"""The events that carry an order's terms only if every report about it needs them."""

from __future__ import annotations

from itertools import takewhile
from typing import (
    Any,
    Final,
)

from replicated_exchange.oms.events.busts import ExecutionBusted
from replicated_exchange.oms.events.fair_access import OrderDelayed, OrderReleased
from replicated_exchange.oms.events.kinds import EventKind
from replicated_exchange.oms.events.linked_orders import OrderActivated
from replicated_exchange.oms.events.orders import (
    OrderAdjusted,
    OrderCanceled,
    OrderExecuted,
    OrderModified,
    OrderReduced,
    OrderRejected,
    OrderRestated,
    OrderTriggered,
)

_REPORTS_WITH_LASTING_TERMS: Final[dict[EventKind, Any]] = {
    EventKind.ORDER_EXECUTED: OrderExecuted,
    EventKind.EXECUTION_BUSTED: ExecutionBusted,
    EventKind.ORDER_CANCELED: OrderCanceled,
    EventKind.ORDER_REDUCED: OrderReduced,
    EventKind.ORDER_MODIFIED: OrderModified,
    EventKind.ORDER_TRIGGERED: OrderTriggered,
    EventKind.ORDER_RESTATED: OrderRestated,
    EventKind.ORDER_DELAYED: OrderDelayed,
    EventKind.ORDER_RELEASED: OrderReleased,
    EventKind.ORDER_ACTIVATED: OrderActivated,
    EventKind.ORDER_ADJUSTED: OrderAdjusted,
    EventKind.ORDER_REJECTED: OrderRejected,
}


BEFORE_TERMS: Final[dict[int, tuple[Any, ...]]] = {
    int(kind): tuple(map(event._field_defaults.get, takewhile("terms".__ne__, event._fields)))
    for kind, event in _REPORTS_WITH_LASTING_TERMS.items()
}
"""For events that carry terms only when every report needs them: default values, by position, of
the optional fields before the terms."""
