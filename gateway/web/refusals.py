"""The error for a request that the exchange has refused."""

from __future__ import annotations

from typing import Final

from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.oms.events import (
    CancelRejected,
    OrderRejected,
    OrdersCanceled,
    RejectReason,
)
from replicated_exchange.protocols.web_reject_texts import reject_text

_CODES: Final[dict[int, Code]] = {
    **dict.fromkeys(range(RejectReason.POSITION_LIMIT, RejectReason.RESTRICTED + 1), Code.LIMIT),
    RejectReason.ACCOUNT_NOT_ACTIVE: Code.LIMIT,
    RejectReason.BUYING_POWER: Code.BUYING_POWER,
    RejectReason.CLOSES_TOO_MUCH: Code.BUYING_POWER,
    RejectReason.NO_POSITION: Code.NOT_FOUND,
}


def rejected(
    event: OrderRejected | CancelRejected | OrdersCanceled, order_id: str = ""
) -> ApiError:
    """The error for an order, a change or a cancel that the exchange has refused."""
    reason = RejectReason(event.reason)
    return ApiError(code_of(reason), reject_text(event), reason=reason.name, order_id=order_id)


def code_of(reason: RejectReason) -> Code:
    """The error code that goes with a reason."""
    return _CODES.get(reason, Code.ORDER_REJECTED)
