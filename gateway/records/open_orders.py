"""Lists open orders from the state of a follower, a page at a time."""

from __future__ import annotations

from typing import NamedTuple

from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.gateway.records.rows import Members, Row, order_row
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.queries import catalog

SIDES = {"": 0, "buy": BUY, "sell": SELL}
"""`sell` includes short sales."""


class OrderPage(NamedTuple):
    """`total` counts all orders that fit, and is None on later pages. `next` is the `after` of the
    next page, or "" on the last one."""

    rows: list[Row]
    total: int | None
    next: str


async def open_orders(
    nodes: EventReader, members: Members, symbol: str, side: str, most: int, after: str = ""
) -> OrderPage:
    """Up to `most` orders, by session and then in the order of their entry. A node may send fewer.
    Raises ValueError for an unknown name or a wrong `after`, and as EventReader.ask does."""
    number, _, session = (after or "0:").partition(":")
    if not (number.isascii() and number.isdigit() and len(number) < 19):
        raise ValueError(f"{after!r} is not a valid cursor: send the `next` of the previous page")
    question = (*members, symbol, SIDES[side], session, int(number), most)
    _, page = await catalog.OPEN_ORDERS.read(nodes.ask, *question)
    rows = [order_row(decode(each)) for each in page["orders"]]
    following = "{order_id}:{session}".format(**rows[-1]) if page["has_more"] and rows else ""
    return OrderPage(rows, page["total"], following)
