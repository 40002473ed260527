"""The dividends that can be corrected, as plain values."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.state.exchange_state import ExchangeState

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

DIVIDENDS_PER_PAGE: Final = 500


def dividends_page(state: ExchangeState, symbol: str, first: int) -> answers.Dividends:
    """Those of one instrument, or of all for "", the oldest first."""
    found = [each for each in state.dividends.kept.values() if symbol in ("", each.symbol)]
    rows: list[answers.Dividend] = [
        {
            "number": each.number,
            "symbol": each.symbol,
            "date": each.date,
            "cash": each.cash,
            "record_date": each.record_date,
            "payment_date": each.payment_date,
        }
        for each in found[first : first + DIVIDENDS_PER_PAGE]
    ]
    return {"total": len(found), "dividends": rows}
