"""What a tool does about nodes that answer late, or not at all."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from cluster import admin
from cluster.admin import Unreachable
from cluster.codec import FrameKind, FrameReader, Query, decode_client_frame, frame
from cluster.settings import Address

FACTS = {"node_id": 1, "ready": True, "term": 1, "applied_index": 1}
ANSWERS = {"status": FACTS, "grants": [("operator", "operator", ())]}


async def ask(is_answered: Callable[[int], bool]) -> dict[str, dict[str, object]]:
    """Ask for the grants of an exchange whose node answers connection n (from 1) or does not."""
    connections = 0

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal connections
        connections += 1
        if is_answered(connections):
            (body,) = FrameReader(1 << 16).feed(await reader.read(1 << 16))
            query = decode_client_frame(body)
            assert isinstance(query, Query)
            writer.write(frame((FrameKind.ANSWER, query.query_id, True, ANSWERS[query.request[0]])))
        await reader.read()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        return await admin.grants({1: Address("127.0.0.1", port)})


def test_a_busy_node_gets_more_time() -> None:
    found = asyncio.run(ask(lambda connection: connection > 1))
    assert found == {"operator": {"role": "operator", "sessions": []}}


def test_a_silent_node_is_named() -> None:
    with pytest.raises(Unreachable, match=r"no node answers: .* 127\.0\.0\.1:\d+: no answer"):
        asyncio.run(ask(lambda connection: False))


@pytest.mark.parametrize("followed", [1, None])
def test_a_busy_leader_gets_more_time_if_the_others_follow_it(monkeypatch, followed) -> None:
    async def ask_each(addresses, question, timeout_s, tls):
        follower = FACTS | {"ready": False, "leader_id": followed}
        return {1: FACTS if timeout_s > 1 else Unreachable("no answer"), 2: follower, 3: follower}

    monkeypatch.setattr(admin, "ask_each", ask_each)
    finding = admin.find_leader({node: Address("127.0.0.1", node) for node in (1, 2, 3)}, None, 0)
    if followed:
        assert asyncio.run(finding) == 1
    else:
        with pytest.raises(admin.NoQuorum, match="nodes that answer: 2, 3"):
            asyncio.run(finding)
