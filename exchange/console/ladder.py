"""An order book as a table, with the best prices in its first row."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import zip_longest
from typing import Any

from replicated_exchange.exchange.terminal.output import print_table, tell


def print_book(book: Mapping[str, Any]) -> None:
    """`book` is the answer of GET /v1/book/SYMBOL."""
    no_level: dict[str, Any] = {}
    rows = [
        [*(bid.get(key) for key in ("orders", "quantity", "price"))]
        + [ask.get(key) for key in ("price", "quantity", "orders")]
        for bid, ask in zip_longest(book["bids"], book["asks"], fillvalue=no_level)
    ]
    title = f"Book of {book['symbol']} ({book['tradingState'].lower()})"
    if not rows:
        tell(f"{title}: no bids and no asks")
        return
    print_table(title, ["orders", "shares", "bid", "ask", "shares", "orders"], rows)
