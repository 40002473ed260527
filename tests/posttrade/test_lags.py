"""`exchange status` says how far the records and the signers are behind."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, MagicMock

import pytest
from support.embedded import CALM, embedded_exchange

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.records import posttrade_status
from replicated_exchange.exchange.records.lags import add_lags, late_parts, signer_lines
from replicated_exchange.gateway.operations.overview import _post_trade_parts
from replicated_exchange.harness.local import WITH_POST_TRADE
from replicated_exchange.posttrade.archive.archiver import Archiver
from replicated_exchange.posttrade.audit.signer_link import SignerLink
from replicated_exchange.posttrade.audit.signing_node import SigningNode
from replicated_exchange.posttrade.follower import ConsumerRunner


@pytest.mark.embedded
async def test_records_that_are_far_behind_are_reported_and_catch_up(tmp_path, monkeypatch):
    may_work, write, call = asyncio.Event(), ConsumerRunner._write_piece, SigningNode._call

    async def slow_write(runner, *batches):
        if runner.name == "store":
            await may_work.wait()
        await write(runner, *batches)

    async def slow_call(node, request):
        if node.node_id == 2:
            await may_work.wait()
        return await call(node, request)

    async def status():
        facts = await exchange.verb("status")
        named = facts["posttrade"]["parts"] | {one["node_id"]: one for one in facts["signers"]}
        assert {"store", "clearing", "history", "archive", 1, 2, 3} <= named.keys()
        lags = {k: (one["behind"], one["behind_s"]) for k, one in named.items() if "behind" in one}
        late = {name: lag for name, lag in lags.items() if lag != (0, 0)}
        return facts["nodes"][0]["event_seq"], late, facts["warnings"]

    monkeypatch.setattr(ConsumerRunner, "_write_piece", slow_write)
    monkeypatch.setattr(SigningNode, "_call", slow_call)
    monkeypatch.setattr("replicated_exchange.exchange.records.lags.LATE_S", 4)
    may_work.set()
    changes = {"archive.folder": '"archive"', "audit.checkpoint_s": "2"}
    async with embedded_exchange(tmp_path, CALM | WITH_POST_TRADE | changes) as exchange:
        await asyncio.sleep(9)
        before, *idle = await status()
        assert idle == [{}, []]
        may_work.clear()
        for word in ("halt", "resume"):
            await exchange.verb("market", word, "AAPL")
            await asyncio.sleep(6)
        last, late, warnings = await status()
        assert late == dict.fromkeys(("store", 2), (last - before, pytest.approx(12, abs=1)))
        assert [each.split(" is ")[0] for each in warnings] == ["store", "the signer of node 2"]
        shown = await exchange.output("status")
        for start in ("post-trade: store", "signers:"):
            assert f"{start} {last - before} events and 1" in shown
        may_work.set()
        await asyncio.sleep(4)
        assert await status() == (last, {}, [])


@pytest.mark.parametrize(
    ("behind_s", "uptime_s", "warnings"),
    [
        (59, 999, (0, 0)),
        (61, 999, (1, 0)),
        (121, 999, (1, 1)),
        (999, 9, (0, 0)),
        (None, 999, (0, 0)),
    ],
)
def test_only_a_long_lag_of_a_running_exchange_is_a_warning(behind_s, uptime_s, warnings):
    lag = {"node_id": 1, "behind": 5, "behind_s": behind_s, "problem": ""}
    of_signers = signer_lines([lag], [{"node_id": 1, "uptime_s": uptime_s}], 60)[1:]
    assert (len(late_parts({"store": lag, "archive": lag}, uptime_s)), len(of_signers)) == warnings


@pytest.mark.parametrize("problem", ["", "no node answers"])
@pytest.mark.parametrize("position", [0, SHARD_NUMBERS + 5])
async def test_the_reader_of_another_partition_is_not_compared_with_these_nodes(
    monkeypatch, position, problem
):
    parts = {
        name: {"event_seq": event_seq, "behind": 7, "problem": problem}
        for name, event_seq in (("notifications", 0), ("notifications-partition-1", position))
    }
    answer = AsyncMock(return_value=(MagicMock(), {"parts": parts}))
    monkeypatch.setattr(posttrade_status, "first_answer", answer)
    monkeypatch.setattr("replicated_exchange.exchange.records.lags.Nodes", MagicMock())
    monkeypatch.setattr(admin, "query", AsyncMock(side_effect=[{"event_seq": 500}, 90 * 10**9]))
    parts = (await posttrade_status.post_trade_status(None, 500))["parts"]
    await add_lags(None, {"node_id": 1, "event_seq": 500}, parts)
    assert [(each["behind"], each["behind_s"]) for each in parts.values()] == [(500, 90), (7, None)]


@pytest.mark.embedded
async def test_a_silent_signer_is_a_warning_and_a_starting_consumer_is_none(tmp_path, monkeypatch):
    def held(method):
        async def call(*arguments):
            await may_work.wait()
            return await method(*arguments)

        return call

    may_work = asyncio.Event()
    for owner, name in (ConsumerRunner, "run"), (Archiver, "run"), (SignerLink, "call"):
        monkeypatch.setattr(owner, name, held(getattr(owner, name)))
    changes = {"archive.folder": '"archive"', "audit.checkpoint_s": "5"}
    async with embedded_exchange(tmp_path, CALM | WITH_POST_TRADE | changes) as exchange:
        await asyncio.sleep(70)
        shown = await exchange.output("status")
        assert all(f"{name} is starting" in shown for name in ("store", "clearing", "archive"))
        assert "WARNING: store is" not in shown
        assert shown.count("its signer has not answered for 60 s") == 3
        may_work.set()
        await asyncio.sleep(70)
        shown = await exchange.output("status")
        assert "is starting" not in shown
        assert "WARNING" not in shown


@pytest.mark.parametrize(
    ("leader", "counts"),
    [({"event_seq": 1_009, "event_gaps": [(50, 1_000)]}, [20, 2, 1]), (None, [1, 1, 1])],
)
def test_the_operations_page_counts_against_the_leader(leader, counts):
    stuck = {"event_seq": 40, "behind": 1, "problem": ""}
    parts = {
        "store": stuck,
        "archive": stuck | {"drafted_event_seq": 1_007},
        "notifications-partition-1": stuck,
        "history": stuck | {"is_starting": True},
        "holds": {"problem": ""},
    }
    rows = _post_trade_parts({"parts": parts}, leader)
    assert [each["behind"] for each in rows] == [*counts, None, None]


@pytest.mark.parametrize(("now", "lag"), [({"event_seq": 900}, (300, 1)), (ValueError(), (0, 0))])
async def test_a_consumer_is_compared_with_the_present_end_of_the_log(monkeypatch, now, lag):
    monkeypatch.setattr("replicated_exchange.exchange.records.lags.Nodes", MagicMock())
    monkeypatch.setattr(admin, "query", AsyncMock(side_effect=[now, 10**9]))
    store = {"event_seq": 600, "behind": 0}
    await add_lags(None, {"node_id": 1, "event_seq": 500}, {"store": store})
    assert (store["behind"], store["behind_s"]) == lag
