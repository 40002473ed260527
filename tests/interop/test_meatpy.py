"""MeatPy (PyPI) rebuilds our books: the same levels, shares and orders, all day long."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from busy_day import Day
from every_type import every_type
from meatpy.itch50 import ITCH50MessageReader
from meatpy_books import TheirBooks

from replicated_exchange.marketdata.depth import InstrumentBook, MarketDepth
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.binaryfile import frame
from replicated_exchange.protocols.itch50_messages import SideCode

pytestmark = pytest.mark.interop

COMPARE_EVERY = 25
"""Messages between two comparisons of all books."""
MEATPY_CANNOT = "O"
"""Its Direct Listing message has a field too many: it wants 52 bytes, ITCH 5.0 has 48."""


def our_orders(book: InstrumentBook, side: SideCode) -> list[tuple[int, int]]:
    return [(order.order_reference_number, order.shares) for order in book.orders(side)]


def without_the_end(day: Day, tmp_path: Path) -> Path:
    """The capture without the zero length at its end: MeatPy does not know that a BinaryFILE ends
    so, and raises ValueError("Empty message data")."""
    path = tmp_path / "day.itch"
    path.write_bytes(frame(day.messages))
    return path


def read(path: Path) -> Iterator[Any]:
    return ITCH50MessageReader().read_file(path)


def test_all_books_are_the_same_at_every_point_of_the_day(day: Day, tmp_path: Path) -> None:
    ours = MarketDepth()
    symbols = [one.stock for raw in day.messages if raw[:1] == b"R" for one in [itch50.decode(raw)]]
    theirs = TheirBooks(symbols)
    compared = 0
    for number, message in enumerate(read(without_the_end(day, tmp_path)), 1):
        theirs.process(message)
        ours.apply([day.messages[number - 1]])
        if number % COMPARE_EVERY and number != len(day.messages):
            continue
        for symbol in symbols:
            book = ours.book(symbol)
            if book is None:
                continue
            compared += 1
            where = f"{symbol} after message {number}"
            assert theirs.levels(symbol) == (book.bids(), book.asks()), where
            in_priority = (our_orders(book, SideCode.BUY), our_orders(book, SideCode.SELL))
            assert theirs.orders(symbol) == in_priority, where
    theirs.check_priority()
    assert ours.symbols == symbols
    assert ours.next_sequence_number == len(day.messages) + 1
    assert ours.order_count > 100
    assert compared > len(symbols) * (len(day.messages) // COMPARE_EVERY - 5)


@pytest.mark.parametrize("seed", range(20))
def test_messages_of_all_types_but_one_go_through_it_unchanged(seed: int, tmp_path: Path) -> None:
    messages = [one for one in every_type(random.Random(seed)) if chr(one[0]) not in MEATPY_CANNOT]
    path = tmp_path / "types.itch"
    path.write_bytes(frame(messages))
    assert [message.to_bytes() for message in read(path)] == messages


def test_its_direct_listing_message_is_still_too_long(tmp_path: Path) -> None:
    """When this fails, MeatPy was mended, and the message can join the others."""
    [message] = [one for one in every_type(random.Random(1)) if chr(one[0]) in MEATPY_CANNOT]
    path = tmp_path / "types.itch"
    path.write_bytes(frame([message]))
    with pytest.raises(Exception, match="requires a buffer of 51 bytes"):
        list(read(path))
