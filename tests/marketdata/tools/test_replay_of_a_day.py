"""A replay of an ITCH file, received by the project's own receiver."""

from __future__ import annotations

import asyncio
import gzip
import math
from contextlib import closing

import pytest
from support.history_lab import BUY, LOAD, SECOND_NS, SELL, History, Market

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.local import wait_for
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.marketdata.settings import (
    LINE_A,
    LINE_B,
    REREQUEST,
    LineSettings,
    ServerSettings,
)
from replicated_exchange.marketdata.tools.replay import Replay, conflict, excerpt, read_day
from replicated_exchange.oms.events import TradingState
from replicated_exchange.protocols import itch50

NOON_NS = 12 * 3_600 * SECOND_NS
LINES = LineSettings("REPLAY1", Address("239.10.11.1", 5011), Address("239.10.11.2", 5012))


@pytest.fixture(scope="module")
def day(tmp_path_factory):
    """An order a second from 11:58 to 12:02, and a halt before noon."""
    market = Market()
    market.apply(LOAD, "2026-01-05 09:00")
    market.state(TradingState.TRADING)
    market.state(TradingState.HALTED, "2026-01-05 11:58", "MSFT")
    for number in range(240):
        market.order((BUY, SELL)[number % 2], 1 + number % 7, 100 + number * 5 % 9 / 100)
    history = History(tmp_path_factory.mktemp("history")).follow(market.batches)
    return history.file("2026-01-05", "itch").path


def books(messages):
    depth = MarketDepth()
    depth.apply(list(messages))
    return list(depth.orders()), {book.symbol: book.trading_state for book in depth.books}


@pytest.mark.parametrize("joins_late", [False, True])
@pytest.mark.embedded
async def test_a_receiver_builds_the_books_of_a_replay_from_noon(day, tmp_path, joins_late):
    port = free_port()
    lines = LineSettings("REPLAY1", Address("239.10.11.1", port), Address("239.10.11.2", port))
    received, until_ns = [], NOON_NS + 60 * SECOND_NS
    settings = ServerSettings(heartbeat_ms=10)
    with closing(Replay(lines, Address("127.0.0.1", 0), settings, tmp_path)) as replay:
        receiver = FeedReceiver(
            lines,
            on_messages=lambda _, messages: received.extend(messages),
            rerequest=replay.rerequests.address,
        )
        if not joins_late:
            await receiver.start()
        started_s = system.monotonic()
        await replay.play(excerpt(read_day(day), NOON_NS, until_ns), 600)
        assert system.monotonic() - started_s > 58 / 600
        if joins_late:
            await receiver.start()
        ending = asyncio.create_task(replay.wait_until(math.inf, has_ended=True))
        await wait_for(lambda: receiver.ended and not receiver.missing, "End of Session", 20)
        ending.cancel()
        await receiver.close()
    assert replay.rerequests.counters.answered >= joins_late
    assert min(map(itch50.timestamp_of, received)) == NOON_NS
    expected = books(each for each in read_day(day) if itch50.timestamp_of(each) < until_ns)
    assert len(expected[0]) > 10
    assert books(received) == expected


def test_a_replay_from_the_start_is_the_file_and_one_behind_the_end_is_empty(day):
    assert list(excerpt(read_day(day), 0, None)) == list(read_day(day))
    assert list(excerpt(read_day(day), 2 * NOON_NS - 1, None)) == []


def test_a_replay_refuses_the_session_and_the_addresses_of_the_live_feed():
    def found(lines=LINES, rerequest=Address("127.0.0.1", 5111)):  # noqa: B008
        return conflict(lines, rerequest, LineSettings(), [REREQUEST])

    assert found() == ""
    assert "session" in found(LineSettings("exch000001", LINES.line_a, LINES.line_b))
    assert "group" in found(LineSettings("R", LINE_B, LINES.line_b))
    assert "group" in found(LineSettings("R", LINES.line_a, Address(LINE_A.host, 1)))
    assert "port" in found(rerequest=Address("0.0.0.0", REREQUEST.port))


def test_a_damaged_file_is_refused(day, tmp_path):
    whole, path = day.read_bytes(), tmp_path / "damaged"
    for content in (whole[:-20], gzip.decompress(whole)[:-3], b"\x00\x02no"):
        path.write_bytes(content)
        with pytest.raises(ValueError, match=r"damaged|ends within|type"):
            list(read_day(path))
