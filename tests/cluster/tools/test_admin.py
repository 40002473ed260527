"""What a tool does about nodes that answer late, or not at all."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from replicated_exchange.cluster.codec import (
    FrameKind,
    FrameReader,
    Query,
    decode_client_frame,
    frame,
)
from replicated_exchange.cluster.members.membership import Member, Membership
from replicated_exchange.cluster.network.directory import NodeDirectory
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.admin import Unreachable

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
        else:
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
    async def ask_each(addresses, question, timeout_s, tls, only_voters):
        follower = FACTS | {"ready": False, "leader_id": followed}
        return {1: FACTS if timeout_s > 1 else Unreachable("no answer"), 2: follower, 3: follower}

    monkeypatch.setattr(admin, "ask_each", ask_each)
    finding = admin.find_leader({node: Address("127.0.0.1", node) for node in (1, 2, 3)}, None, 0)
    if followed:
        assert asyncio.run(finding) == 1
    else:
        with pytest.raises(admin.NoQuorum, match="nodes that answer: 2, 3"):
            asyncio.run(finding)


class WithObserver:
    """Node 1 leads, and node 4 observes. `asked` has the questions that node 4 gets."""

    def __init__(self, monkeypatch, silent: set[int], leader: int = 1) -> None:
        *voters, observer = (Member(n, *3 * [Address("127.0.0.1", n)]) for n in (1, 2, 3, 4))
        self.nodes = NodeDirectory(Membership(voters=tuple(voters), observers=(observer,)))
        self.silent, self.leader, self.is_connected = silent, leader, False
        self.asked: list[str] = []
        monkeypatch.setattr(admin, "query", self.query)
        monkeypatch.setattr(admin, "submit", lambda *_, **__: asyncio.sleep(0))

    async def query(self, address, sink, request, node_id, **_):
        if node_id == 4:
            self.asked.append(request[0])
        if node_id in self.silent:
            raise Unreachable("no answer")
        status = FACTS | {"ready": node_id == self.leader}
        status["observers"] = {"4": {"connected": self.is_connected}}
        return {"status": status, "exchange": "x", "ping": "pong", "mark": (9, 0, "ab")}[request[0]]


async def test_a_command_does_not_wait_for_an_observer(monkeypatch) -> None:
    cluster = WithObserver(monkeypatch, silent={3, 4})
    assert await admin.find_leader(cluster.nodes, None) == 1
    await admin.submit_operator_command(cluster.nodes, (1,), operator="olga")
    assert cluster.asked == []


async def test_an_observer_that_has_become_the_leader_is_found(monkeypatch) -> None:
    cluster = WithObserver(monkeypatch, silent={1, 2, 3}, leader=4)
    assert await admin.find_leader(cluster.nodes, None) == 4
    assert (await admin.exchange_ids(cluster.nodes, None))[4] == "x"


@pytest.mark.parametrize(
    ("silent", "is_connected", "asked", "found"),
    [
        ({4}, False, ["ping"], None),
        (set(), False, ["ping", "mark"], (9, "ab")),
        (set(), True, ["mark"], (9, "ab")),
    ],
    ids=["hangs", "cut from the leader", "works"],
)
async def test_hashes_wait_only_for_an_observer_that_runs(
    monkeypatch, silent, is_connected, asked, found
) -> None:
    cluster = WithObserver(monkeypatch, silent)
    cluster.is_connected = is_connected
    assert await admin.state_hash(cluster.nodes) == dict.fromkeys((1, 2, 3), (9, "ab")) | {4: found}
    assert cluster.asked == asked
