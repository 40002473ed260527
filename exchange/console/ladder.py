"""An order book as a table, with the best prices in its first row."""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING

from replicated_exchange.exchange.terminal.output import print_table, tell

if TYPE_CHECKING:
    from replicated_exchange.marketdata.answers import BookJson


def print_book(book: BookJson) -> None:
    """`book` is the answer of GET /v1/book/SYMBOL."""
    bids = [(each["orders"], each["quantity"], each["price"]) for each in book["bids"]]
    asks = [(each["price"], each["quantity"], each["orders"]) for each in book["asks"]]
    rows = [[*bid, *ask] for bid, ask in zip_longest(bids, asks, fillvalue=(None, None, None))]
    title = f"Book of {book['symbol']} ({book['tradingState'].lower()})"
    if not rows:
        tell(f"{title}: no bids and no asks")
        return
    print_table(title, ["orders", "shares", "bid", "ask", "shares", "orders"], rows)
