"""itchfeed and MeatPy read the second day of an exchange alone, with orders of the first."""

from __future__ import annotations

from datetime import datetime
from io import BytesIO
from pathlib import Path

import pytest
from itch.parser import MessageParser
from meatpy.itch50 import ITCH50MarketProcessor, ITCH50MessageReader

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.protocols.binaryfile import frame

pytestmark = pytest.mark.interop

LOAD = (
    CommandKind.LOAD_REFERENCE_DATA,
    (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),),
    (("ACC", "FIRM", 1_000, 10**12),),
    (("CLIENT", "ACC"),),
)
OPEN, END_DAY = (CommandKind.SET_TRADING_STATE, "", 2, ""), (32,)
DAY, GOOD_TILL_CANCEL = 0, 1


def enter(number: int, side: int, quantity: int, price: int, time_in_force: int) -> tuple:
    head = (1, "CLIENT", number, "", f"order {number}", "AAPL")
    return (*head, side, 2, time_in_force, quantity, price)


FIRST_DAY = (
    LOAD,
    OPEN,
    enter(1, 1, 30, 99_0000, GOOD_TILL_CANCEL),
    enter(2, 1, 20, 99_0000, GOOD_TILL_CANCEL),
    enter(3, 2, 50, 101_0000, GOOD_TILL_CANCEL),
    enter(4, 2, 50, 100_0000, DAY),
    enter(5, 2, 10, 99_0000, DAY),  # takes 10 of the first
    END_DAY,
)
SECOND_DAY = (
    OPEN,
    enter(6, 2, 25, 99_0000, DAY),  # takes 20 of the first and 5 of the second
    END_DAY,
)


@pytest.fixture
def second_day() -> list[bytes]:
    machine, feed = ExchangeStateMachine(), ItchFeed()
    days = [
        [
            message
            for command in commands
            for message in feed.messages(AppliedBatch(1, 1, 1, 1, machine.apply(command, 1)))
        ]
        for commands in (FIRST_DAY, SECOND_DAY)
    ]
    return days[1]


def test_itchfeed_reads_the_day_to_its_end(second_day: list[bytes]) -> None:
    parsed = list(MessageParser().parse_file(BytesIO(frame(second_day))))
    assert [message.to_bytes() for message in parsed] == second_day
    assert b"".join(message[:1] for message in second_day) == b"SSRHAAASHEEHSSS"


def test_meatpy_has_the_orders_of_the_day_before_in_its_book(
    second_day: list[bytes], tmp_path: Path
) -> None:
    path = tmp_path / "second.itch"
    path.write_bytes(frame(second_day))
    books = ITCH50MarketProcessor("AAPL", datetime(2026, 1, 2))
    for message in ITCH50MessageReader().read_file(path):
        books.process_message(message)
    books.processing_done()  # raises when an execution was not of the oldest order
    assert books.current_lob is not None
    sides = (books.current_lob.bid_levels, books.current_lob.ask_levels)
    found = [[(one.price, [order.volume for order in one.queue]) for one in side] for side in sides]
    assert found == [[(99_0000, [15])], [(101_0000, [50])]]
