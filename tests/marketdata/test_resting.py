"""Readers of the feed for which nobody waits: how seldom they work, and that nobody notices."""

import asyncio
from dataclasses import replace
from unittest.mock import Mock

import aiohttp
import pytest
from glimpse_lab import trading
from multicast_lab import free_lines, nothing, until

from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.fix.market import Instrument, Market
from replicated_exchange.marketdata.receiver import REST_S, FeedReceiver


@pytest.mark.embedded
async def test_a_busy_feed_is_read_ten_times_a_second_and_a_quiet_one_without_a_timer(tmp_path):
    async with trading(tmp_path) as (lab, server):
        receiver = server.books.receiver
        await lab.publish_unread(receiver)
        reads = receiver._read = Mock(wraps=receiver._read)
        for _ in range(200):
            lab.publish(2)
            await asyncio.sleep(0.005)
        assert 2 * 9 <= reads.call_count <= 2 * 13, "both lines, also for the queries to the leader"
        await until(lambda: receiver.next_sequence_number == lab.position, "all messages")
        assert receiver.counters.requests == 0
        for sender in lab.senders.values():
            sender.lose = lambda _: True
        await asyncio.sleep(2 * REST_S)
        reads.reset_mock()
        await asyncio.sleep(4)
        assert reads.call_count == 0
        assert "silent" in server.books.not_ready()


@pytest.mark.embedded
async def test_pages_are_current_and_a_subscription_ends_the_rest(tmp_path):
    async with trading(tmp_path) as (lab, server), aiohttp.ClientSession() as session:
        receiver, url = server.books.receiver, f"http://{server.http.address}"
        async with session.ws_connect(f"{url}/v1/ticks") as socket:
            await lab.publish_unread(receiver)
            page = await (await session.get(f"{url}/book/AAPL")).json()
            assert page["sequence"] == lab.position - 1
            await lab.publish_unread(receiver)
            await socket.send_json({"action": "subscribe", "books": ["AAPL"]})
            answers = [await socket.receive_json() for _ in range(2)]
            assert lab.position - 1 in [each.get("sequence") for each in answers]
            assert await lab.is_read_at_once(receiver)


@pytest.mark.embedded
async def test_messages_that_a_rest_has_lost_are_requested_and_suspend_the_rests(tmp_path):
    async with trading(tmp_path) as (lab, server):
        receiver = server.books.receiver
        await lab.publish_unread(receiver)
        for lose in (lambda _: True), nothing:
            lab.senders[1].lose = lab.senders[2].lose = lose
            lab.publish(10)
        await until(lambda: receiver.next_sequence_number == lab.position, "the gap is filled")
        assert await lab.is_read_at_once(receiver)
        await asyncio.sleep(10)
        await lab.publish_unread(receiver)


async def test_the_rest_lasts_no_longer_than_the_buffer():
    lines = replace(free_lines(), receive_buffer_bytes=212_992)
    receiver = FeedReceiver(lines, on_messages=lambda *_: None)
    await receiver.start()
    await receiver.close()
    assert 0.018 < receiver.rest_s < 0.037


@pytest.mark.embedded
async def test_a_skimmed_market_counts_seldom_and_has_the_same_statistics(tmp_path, monkeypatch):
    async with trading(tmp_path) as (lab, _):
        await lab.publish_many(60)
        messages = lab.all_messages()
    count, counts, found = Instrument.count, [], []
    monkeypatch.setattr(Instrument, "count", lambda *all_: (counts.append(take), count(*all_)))
    for take in Market.apply, Market.skim:
        market = Market(MarketDepth(1))
        for at in range(0, len(messages), 3):
            take(market, messages[at : at + 3])
        market.count_skimmed()
        found.append([(each.last_price, each.day.values()) for each in market._all.values()])
    assert found[0] == found[1]
    assert counts.count(Market.skim) < counts.count(Market.apply) / 3
