"""The dividends that can be corrected, as plain values."""

from __future__ import annotations

from typing import Any, Final

from replicated_exchange.oms.state.exchange_state import ExchangeState

DIVIDENDS_PER_PAGE: Final = 500
_FIELDS: Final = "number", "symbol", "date", "cash", "record_date", "payment_date"


def dividends_page(state: ExchangeState, symbol: str, first: int) -> dict[str, Any]:
    """Those of one instrument, or of all for "", the oldest first."""
    found = [each for each in state.dividends.kept.values() if symbol in ("", each.symbol)]
    rows = [
        {name: getattr(each, name) for name in _FIELDS}
        for each in found[first : first + DIVIDENDS_PER_PAGE]
    ]
    return {"total": len(found), "dividends": rows}
