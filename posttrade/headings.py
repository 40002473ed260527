"""The headings of tables for people. CSV and JSON keep the names of the columns."""

from __future__ import annotations

from typing import Final

_WORDS: Final = {
    "buy_account": "buyer",
    "buy_order_id": "buy order",
    "child_id": "child",
    "day_result": "daily P&L",
    "event_seq": "event",
    "match_number": "match",
    "order_id": "order",
    "sell_account": "seller",
    "sell_order_id": "sell order",
}


def heading(name: str) -> str:
    """
    >>> heading("time_in_force"), heading("is_busted"), heading("order_id")
    ('time in force', 'busted', 'order')
    """
    if not (name.isidentifier() and name.islower()):  # it is in words already, or it is a name
        return name
    return _WORDS.get(name) or name.removeprefix("is_").replace("_", " ")
