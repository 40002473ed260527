"""What the status view is told, from nodes that answer and nodes that do not."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from replicated_exchange.gateway.web.page import status
from replicated_exchange.gateway.web.page.status import ExchangeStatus


class Nodes:
    """Answers as a ClusterClient does; node 3 is down."""

    def __init__(self) -> None:
        self.leader_id: int | None = 2
        self.asked = 0
        self.listed_at: list[int | None] = []

    async def query(
        self, sink: str, request: Any, *, timeout_s: float = 2.0, node_id: int | None = None
    ) -> Any:
        self.asked += 1
        if request == ("market",):
            self.listed_at.append(node_id)
            listed = (("AAPL", "TRADING", ""), ("MSFT", "CLOSED", "T1"), ("NVDA", "PRE_OPEN", ""))
            names = ("symbol", "trading_state", "reason")
            return {"instruments": [dict(zip(names, each, strict=True)) for each in listed]}
        if node_id == 3:
            raise TimeoutError
        is_leader = node_id == self.leader_id
        return {
            "role": "leader" if is_leader else "standby",
            "ready": is_leader,
            "may_vote": True,
            "term": 4,
            "last_log_index": 100 if is_leader else 98,
            "applied_index": 98,
            "uptime_s": 12.5,
            "warnings": (),
            "disk_warning": None,
            "clients": ("web-1", "fix-1"),
            "stages_us": {"apply": {"count": 9, "mean_us": 5.0, "p50_us": 4.0, "p99_us": 9.0}},
        }


async def no_feed() -> dict[str, Any]:
    raise OSError("market data is down")


def test_the_state_is_made_of_what_answers() -> None:
    async def test() -> None:
        found = await ExchangeStatus(Nodes(), [3, 1, 2], no_feed).read()
        facts = [(node["node"], node["role"], node["ready"]) for node in found["nodes"]]
        assert facts == [(1, "standby", True), (2, "leader", True), (3, None, False)]
        assert found["nodes"][0]["lagEntries"] == 2
        assert found["latency"] == [{"stage": "apply", "p50Us": 4.0, "p99Us": 9.0}]
        assert found["gateways"] == ["fix-1", "web-1"]
        states = [each["tradingState"] for each in found["instruments"]]
        assert states == ["TRADING", "HALTED", "AUCTION"]
        assert found["feed"] is None

    asyncio.run(test())


def test_many_readers_cost_the_nodes_one_question_each() -> None:
    async def test() -> None:
        nodes = Nodes()
        exchange = ExchangeStatus(nodes, [1, 2, 3], no_feed)
        answers = await asyncio.gather(*(exchange.read() for _ in range(50)))
        assert nodes.asked == 4
        assert all(each is answers[0] for each in answers)

    asyncio.run(test())


def test_a_follower_lists_the_instruments_once_it_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(status, "AGE_S", 0.0)

    async def test() -> None:
        nodes = Nodes()
        exchange = ExchangeStatus(nodes, [1, 2, 3], no_feed)
        await exchange.read()
        await exchange.read()
        assert nodes.listed_at == [None, 1]

    asyncio.run(test())


def test_a_change_of_the_leader_is_noted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(status, "WATCH_S", 0.001)

    async def test() -> None:
        nodes = Nodes()
        exchange = ExchangeStatus(nodes, [1, 2, 3], no_feed)
        watching = asyncio.create_task(exchange.watch())
        for leader in (2, None, 1):
            nodes.leader_id = leader
            await asyncio.sleep(0.05)
        watching.cancel()
        [failover] = (await exchange.read())["failovers"]
        assert (failover["fromNode"], failover["toNode"]) == (2, 1)

    asyncio.run(test())
