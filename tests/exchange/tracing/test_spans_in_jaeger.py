"""A real Jaeger receives the spans of `exchange cluster trace --follow`, also those from its
absence."""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import COMMON_CHANGES, LocalExchange, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger

if TYPE_CHECKING:
    from services.servers import Jaeger

OF_THE_GATEWAY = ("order", "gateway.read", "gateway.queue", "to_gateway", "gateway.report")
OF_THE_LEADER = ("to_leader", "leader.queue", "leader.replicate", "leader.match", "leader.publish")


async def test_jaeger_has_one_orders_spans_across_gateway_leader_and_feed(
    jaeger_server: Jaeger, tmp_path: Path, processes: None
) -> None:
    changes = COMMON_CHANGES | {"trace.one_in": "1"}
    path = write_exchange_folder(tmp_path / "x", free_base_port(), changes)
    exchange = LocalExchange(load(path))
    try:
        await exchange.start()
        trace, printed = await follow_orders(exchange, path, jaeger_server)
    finally:
        await exchange.stop()

    services = {key: process["serviceName"] for key, process in trace["processes"].items()}
    spans = {span["operationName"]: span for span in trace["spans"]}
    where = {name: services[span["processID"]] for name, span in spans.items()}
    assert {where[name] for name in OF_THE_GATEWAY} == {"gateway-fix"}
    assert {where[name] for name in OF_THE_LEADER} in ({"node-1"}, {"node-2"}, {"node-3"})
    assert where["feed"] == "marketdata"
    root = spans.pop("order")
    tags = {tag["key"]: tag["value"] for tag in root["tags"]}
    assert (tags["exchange.session"], tags["exchange.symbol"]) == ("CLIENT1", "AAPL")
    for span in spans.values():
        assert [parent["spanID"] for parent in span["references"]] == [root["spanID"]]
    assert int(trace["traceID"], 16) == int(printed["trace_id"], 16)
    assert abs(root["duration"] - printed["duration_ns"] / 1_000) <= 1


async def follow_orders(exchange: LocalExchange, path: Path, jaeger: Jaeger) -> tuple[Any, Any]:
    """One order's trace as Jaeger has it, and as the verb has printed it. Jaeger is away when the
    verb reads that order."""
    ledger = Ledger("CLIENT1")
    client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    jaeger.kill()
    follow = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "replicated_exchange", "trace", "--config", path),
        *("--follow", "--json", "--zipkin", jaeger.url),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(scaled(60)):
            printed = await first_whole_trace(ledger, follow.stdout)
            while b"has not taken the spans" not in (line := await follow.stderr.readline()):
                assert line, "the verb has ended without a warning"
        await asyncio.to_thread(jaeger.start)
        tags = json.dumps({"exchange.client_order_id": printed["client_order_id"]})

        def whole_trace() -> Any:
            found = "gateway-fix" in jaeger.api("services") and jaeger.api(
                f"traces?{urlencode({'service': 'gateway-fix', 'tags': tags})}"
            )
            return found and len(found[0]["spans"]) > len(printed["spans"]) and found

        (trace,) = await wait_for(lambda: asyncio.to_thread(whole_trace), "Jaeger has it", 30)
        follow.terminate()
        assert await asyncio.wait_for(follow.wait(), scaled(30)) == 0
    finally:
        if follow.returncode is None:
            follow.kill()
        await follow.communicate()
        await client.stop()
    return trace, printed


async def first_whole_trace(ledger: Ledger, lines: asyncio.StreamReader) -> Any:
    """A trace lacks spans if the feed is late or the leader changes; another order follows then."""
    number, names = 0, set()
    while not names >= {*OF_THE_LEADER, "feed"}:
        number += 1
        ledger.enter(f"order-{number}", "AAPL", "2", 10, "100.00")
        await settle([ledger], 20)
        printed = json.loads(await lines.readline())
        names = {span["name"] for span in printed["spans"]}
    return printed
