"""/readyz and /metrics of running nodes, as orchestrators and Prometheus read them."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.embedded import EmbeddedExchange, embedded_exchange

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.exchange.connections.http_client import get_json, get_text, is_ready
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.trading.ledger import Ledger

LOG_ENTRIES = 500
CLOSE = 100
"""Log entries that a node which is ready may be behind."""

NAMES_OF_DASHBOARDS = """
    term commit_index applied_index last_log_index durable_index journal_bytes fsyncs event_seq
    applied_commands duplicate_commands elections batches snapshot_index snapshots_taken
    snapshots_failed journal_bytes_since_snapshot longest_pause_ms uptime_s is_leader stage_us
    pauses clock_error_seconds peer_clock_offset_seconds
    """
"""Dashboards ask for them; newer names stand beside them."""
KEYS_OF_TOOLS = """
    node_id role ready may_vote term leader_id commit_index applied_index last_log_index
    durable_index journal_bytes first_log_index fsyncs snapshot_index snapshot_bytes
    snapshot_seconds snapshots_taken snapshots_failed snapshot_running journal_bytes_since_snapshot
    event_seq applied_commands duplicate_commands fenced_frames state_hash state_hash_event_seq
    durability compiled elections peers_connected clients batches stages_us pauses_longer_than_ms
    longest_pause_ms load_s replay_s replayed_commands uptime_s
    """


async def check_metrics(exchange: EmbeddedExchange) -> None:
    leader = exchange.node_http[await exchange.leader()]

    async def has_timings() -> bool:  # they may be a second old
        status = await get_json(leader, "/status")
        return status["fsyncs"] > 0 and status["executed_commands"] > 0

    await wait_for(has_timings, "the first fsyncs and commands are known", 20)
    page = await get_text(leader, "/metrics")
    status = await get_json(leader, "/status")
    assert status.keys() >= set(KEYS_OF_TOOLS.split())
    families = {family.name: family for family in text_string_to_metric_families(page)}
    for name in NAMES_OF_DASHBOARDS.split():
        assert families[f"exchange_node_{name}"].type == "gauge", name
    for name in ("executed_commands", "python_commands"):
        counter = families[f"exchange_node_{name}"]
        assert (counter.type, counter.samples[0].value > 0) == ("counter", True), name
    assert families["exchange_node_is_leader"].samples[0].value == 1
    peers = {sample.labels["peer"] for sample in families["exchange_node_peer_lag_entries"].samples}
    assert peers == {str(peer) for peer in status["peers_connected"]}
    for name in ("fsync_duration", "commit_duration", "apply_duration", "loop_delay"):
        samples = families[f"exchange_node_{name}_seconds"].samples
        counts = [sample.value for sample in samples if sample.name.endswith("_bucket")]
        assert counts == sorted(counts)
        assert counts[-1] == samples[-1].value > 0
    promtool = shutil.which("promtool")  # Debian: prometheus
    if promtool is not None:
        judged = await asyncio.create_subprocess_exec(
            promtool, "check", "metrics",
            stdin=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
        )  # fmt: skip
        _, complaints = await judged.communicate(page.encode())
        older = {f"exchange_node_{name}" for name in NAMES_OF_DASHBOARDS.split()}
        assert {line.split()[0] for line in complaints.decode().splitlines()} <= older, complaints


async def check_readiness_of_an_empty_node(exchange: EmbeddedExchange) -> None:
    """Whoever stops another node before this one has the log, and votes, stops the exchange."""
    ledger = Ledger("CLIENT1")
    client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    for number in range(LOG_ENTRIES):
        ledger.enter(f"order {number}", "AAPL", "1", 1, "90.00")
        await exchange.until(lambda: not ledger.unanswered, "the order is answered")
    await client.stop()
    leader = await exchange.leader()
    committed = (await exchange.statuses())[leader]["commit_index"]
    assert committed > LOG_ENTRIES
    empty = next(node for node in exchange.config.node_ids if node != leader)
    await exchange.terminate(f"node-{empty}")
    shutil.rmtree(exchange.config.data_dir / f"node-{empty}")
    exchange.spawn(f"node-{empty}")
    await wait_for(lambda: is_ready(exchange.node_http[empty]), "it is ready", 30, poll_s=0.001)
    status = (await exchange.statuses())[empty]
    assert status["may_vote"]
    assert status["applied_index"] >= committed - CLOSE


async def check_readiness_without_a_leader(exchange: EmbeddedExchange) -> None:
    last, *others = exchange.config.node_ids
    for node in others:
        await exchange.terminate(f"node-{node}")
    where = exchange.node_http[last]

    async def says_why() -> bool:
        return await get_text(where, "/readyz") == "not ready: no leader\n"

    await wait_for(says_why, "it misses a leader", 20)


@pytest.mark.quick
@pytest.mark.embedded
async def test_what_machines_that_watch_a_node_read(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        await check_metrics(exchange)
        await check_readiness_of_an_empty_node(exchange)
        await check_readiness_without_a_leader(exchange)
