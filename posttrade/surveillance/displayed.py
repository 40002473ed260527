"""Follows the displayed orders of all books, from the events of the feed."""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.posttrade.surveillance.memory import Memory

_BUY: Final = int(BUY)


def _added(memory: Memory, event_seq: int, event: Event) -> None:
    if (book := memory.books.get(event[2])) is not None and event[6]:
        key = event[6] if event[4] == _BUY else -event[6]
        memory.displayed[event[3]] = book, key, event[5]
        book.change(event_seq, memory.time_ns, key, event[5])


def _deleted(memory: Memory, event_seq: int, event: Event) -> None:
    if (found := memory.displayed.pop(event[3], None)) is not None:
        found[0].change(event_seq, memory.time_ns, found[1], -found[2])


def _reduced(memory: Memory, event_seq: int, event: Event) -> None:
    take(memory, event_seq, event[3], event[4])


def _replaced(memory: Memory, event_seq: int, event: Event) -> None:
    if (found := memory.displayed.pop(event[3], None)) is not None:
        book, key, shares = found
        book.change(event_seq, memory.time_ns, key, -shares)
        key = event[6] if key > 0 else -event[6]
        memory.displayed[event[4]] = book, key, event[5]
        book.change(event_seq, memory.time_ns, key, event[5])


def take(memory: Memory, event_seq: int, number: int, quantity: int) -> None:
    displayed = memory.displayed
    if (found := displayed.get(number)) is not None:
        book, key, shares = found
        book.change(event_seq, memory.time_ns, key, -min(quantity, shares))
        if quantity < shares:
            displayed[number] = book, key, shares - quantity
        else:
            del displayed[number]


HANDLERS: Final = {
    int(EventKind.BOOK_ADDED): _added,
    int(EventKind.BOOK_DELETED): _deleted,
    int(EventKind.BOOK_REDUCED): _reduced,
    int(EventKind.BOOK_EXECUTED): _reduced,
    int(EventKind.BOOK_REPLACED): _replaced,
}
