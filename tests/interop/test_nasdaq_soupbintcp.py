"""Nasdaq's own SoupBinTCP client at our OUCH gateway, at GLIMPSE and at the feed over TCP."""

from __future__ import annotations

import asyncio

import pytest
from busy_day import SILENCE_MS, BusyDay, Day
from nasdaq_clients import (
    NEVER_S,
    CountingSession,
    log_in,
    read_messages,
    read_snapshot,
    read_until_cut_off,
)
from nasdaq_protocols import soup

from replicated_exchange.harness.capture import capture_of
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.marketdata.depth import InstrumentBook, MarketDepth
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.itch50_messages import SideCode

pytestmark = pytest.mark.interop

USER = "OUCH1"
LONGEST_S = scaled(60.0)


def test_it_reads_a_session_from_the_first_message_on(busy: BusyDay, day: Day) -> None:
    expected = day.ouch_messages[USER]

    async def test() -> None:
        session = await log_in(busy.config.addresses.ouch[0], USER)
        assert session.session_id.session == busy.config.ouch.session
        assert await read_messages(session, len(expected)) == expected
        assert session.sequence >= len(expected)
        session.logout()
        await wait_for(session.is_closed, "logged out", LONGEST_S)

    assert len(expected) > 500
    busy.run(test())


@pytest.mark.parametrize("share", [0.01, 0.5, 0.99])
def test_it_reads_a_session_from_any_message_on(busy: BusyDay, day: Day, share: float) -> None:
    expected = day.ouch_messages[USER]
    first = 1 + int(share * len(expected))

    async def test() -> None:
        session = await log_in(busy.config.addresses.ouch[0], USER, first)
        messages = await read_messages(session, len(expected) + 1 - first)
        assert messages == expected[first - 1 :]
        await session.close()

    busy.run(test())


@pytest.mark.parametrize("asked", [0, 1_000_000_000], ids=["zero", "beyond the end"])
def test_it_is_told_which_message_comes_next(busy: BusyDay, day: Day, asked: int) -> None:
    async def test() -> None:
        session = await log_in(busy.config.addresses.ouch[0], USER, asked)
        # It counts what it has read: the number in Login Accepted, less one. That is all there is,
        # or more: others may have traded with orders of this user since.
        assert len(day.ouch_messages[USER]) <= session.sequence < 1_000_000
        assert session.receive_msg_nowait() is None
        await session.close()

    busy.run(test())


@pytest.mark.parametrize(
    ("user", "password", "session", "reason"),
    [
        ("OUCH1", "wrong", "", "NOT_AUTHORIZED"),
        ("NOBODY", "password", "", "NOT_AUTHORIZED"),
        ("OUCH1", "password", "OTHER", "SESSION_NOT_AVAILABLE"),
    ],
)
def test_a_refusal_says_why(
    busy: BusyDay, user: str, password: str, session: str, reason: str
) -> None:
    async def test() -> None:
        remote = tuple(busy.config.addresses.ouch[0])
        with pytest.raises(ConnectionRefusedError, match=reason):
            await soup.connect_async(remote, user, password, session)

    busy.run(test())


def test_heartbeats_keep_an_idle_session_open(busy: BusyDay) -> None:
    intervals = {"client_heartbeat_interval": 1, "server_heartbeat_interval": 5}

    async def test() -> None:
        session = await log_in(
            busy.config.addresses.ouch[0],
            "OUCH8",
            session_factory=lambda: CountingSession(**intervals),
        )
        # Enough of them to last longer than the gateway would bear silence.
        enough = SILENCE_MS // 1_000 + 3
        await wait_for(
            lambda: min(session.sent, session.heard) >= enough or session.is_closed(),
            f"{enough} heartbeats in either direction",
            LONGEST_S,
        )
        assert session.is_active()
        await session.close()

    busy.run(test())


def test_a_client_without_heartbeats_is_told_and_cut_off(busy: BusyDay) -> None:
    async def test() -> None:
        session = await log_in(
            busy.config.addresses.ouch[0], "OUCH8", client_heartbeat_interval=NEVER_S
        )
        async with asyncio.timeout(LONGEST_S):
            packets = await read_until_cut_off(session)
        assert isinstance(packets[-1], soup.Debug)
        assert "silent" in packets[-1].msg

    busy.run(test())


def orders(book: InstrumentBook | None) -> list[list[tuple[int, int, int]]]:
    """(reference number, price, shares) of both sides, in priority."""
    assert book is not None
    return [
        [(one.order_reference_number, one.price, one.shares) for one in book.orders(side)]
        for side in SideCode
    ]


def test_it_reads_a_whole_snapshot_from_glimpse(busy: BusyDay) -> None:
    config = busy.config

    async def test() -> tuple[list[bytes], MarketDepth]:
        feed = capture_of(config)
        await feed.start()
        try:
            await busy.wait_until_level(feed)
            session = await log_in(config.addresses.glimpse[0], config.marketdata.glimpse_username)
            assert session.session_id.session == config.marketdata.feed_session
            return await read_snapshot(session), feed.depth
        finally:
            await feed.close()

    (*messages, end), ours = busy.run(test())
    assert itch50.decode_end_of_snapshot(end) == ours.next_sequence_number
    snapshot = MarketDepth()
    snapshot.apply(messages)
    assert snapshot.symbols == ours.symbols == busy.symbols
    for symbol in busy.symbols:
        assert orders(snapshot.book(symbol)) == orders(ours.book(symbol))
    assert snapshot.order_count == ours.order_count > 100


@pytest.mark.parametrize("is_to_the_end", [False, True])
def test_it_replays_the_feed_from_a_number(busy: BusyDay, day: Day, is_to_the_end: bool) -> None:
    """The library sleeps after each message, so it reads only the start and the end of the day."""
    published = list(day.messages)
    while published[-1][:1] == b"S":  # the fixture has added the end of the day
        published.pop()
    first = len(published) - 2_499 if is_to_the_end else 1
    config, expected = busy.config, published[first - 1 :][:2_500]

    async def test() -> None:
        session = await log_in(
            config.addresses.itch[0], "GLIMPS", first, client_heartbeat_interval=1
        )
        assert session.session_id.session == config.marketdata.feed_session
        assert await read_messages(session, len(expected)) == expected
        await session.close()

    assert len(expected) == 2_500
    busy.run(asyncio.wait_for(test(), LONGEST_S))


def test_it_hears_heartbeats_of_the_feed_and_understands_a_refusal(busy: BusyDay) -> None:
    address = busy.config.addresses.itch[0]

    async def test() -> None:
        session = await log_in(address, "GLIMPS", 0, session_factory=CountingSession)
        await wait_for(lambda: session.heard >= 2, "two heartbeats", 10.0)
        await session.close()
        with pytest.raises(ConnectionRefusedError):
            await soup.connect_async(tuple(address), "GLIMPS", "password", "OTHER", 1)

    busy.run(asyncio.wait_for(test(), LONGEST_S))
