"""Follows the displayed orders of all books, from the events of the feed."""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.events import (
    BookAdded,
    BookDeleted,
    BookExecuted,
    BookReduced,
    BookReplaced,
)
from replicated_exchange.posttrade.surveillance.memory import Memory

_BUY: Final = int(BUY)


def added(memory: Memory, event_seq: int, event: BookAdded) -> None:
    if (book := memory.books.get(event.stock_locate)) is not None and event.price:
        key = event.price if event.side == _BUY else -event.price
        memory.displayed[event.order_reference_number] = book, key, event.quantity
        book.change(event_seq, memory.time_ns, key, event.quantity)


def deleted(memory: Memory, event_seq: int, event: BookDeleted) -> None:
    if (found := memory.displayed.pop(event.order_reference_number, None)) is not None:
        book, key, shares = found
        book.change(event_seq, memory.time_ns, key, -shares)


def reduced(memory: Memory, event_seq: int, event: BookReduced) -> None:
    take(memory, event_seq, event.order_reference_number, event.canceled_qty)


def executed(memory: Memory, event_seq: int, event: BookExecuted) -> None:
    take(memory, event_seq, event.order_reference_number, event.quantity)


def replaced(memory: Memory, event_seq: int, event: BookReplaced) -> None:
    if (found := memory.displayed.pop(event.original_reference_number, None)) is not None:
        book, old_key, shares = found
        book.change(event_seq, memory.time_ns, old_key, -shares)
        key = event.price if old_key > 0 else -event.price  # the event does not repeat the side
        memory.displayed[event.new_reference_number] = book, key, event.quantity
        book.change(event_seq, memory.time_ns, key, event.quantity)


def take(memory: Memory, event_seq: int, number: int, quantity: int) -> None:
    displayed = memory.displayed
    if (found := displayed.get(number)) is not None:
        book, key, shares = found
        book.change(event_seq, memory.time_ns, key, -min(quantity, shares))
        if quantity < shares:
            displayed[number] = book, key, shares - quantity
        else:
            del displayed[number]
