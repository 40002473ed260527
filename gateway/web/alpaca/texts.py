"""Refusals of orders in the terms of `/v2`. The shared order handling words them for both."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.web.alpaca.models import TIMES
from replicated_exchange.matching.types import TimeInForce

_TERMS: Final = {
    "client order ID": "client_order_id",
    "time in force": "time_in_force",
    "stop price": "stop_price",
    "trail amount": "trail_price",
    "GET /v1/instruments": "GET /v2/assets",
    **{
        f"{lead} {TimeInForce(value).name}": f"{lead.replace(' ', '_')} {name}"
        for name, value in TIMES.items()
        for lead in ("time in force", "to")
    },
}
_ANY_TERM: Final = re.compile(
    rf"(?<![\w-])({'|'.join(sorted(_TERMS, key=len, reverse=True))})(?![\w-])"
)


@contextmanager
def in_alpacas_terms() -> Iterator[None]:
    """Reword the ApiError that the block raises. Its code stays."""
    try:
        yield
    except ApiError as error:
        detail = _ANY_TERM.sub(lambda found: _TERMS[found[0]], error.detail)
        problem = error.problem
        raise ApiError(
            error.code,
            detail,
            reason=problem.reason,
            order_id=problem.orderId,
            headers=error.headers,
        ) from None
