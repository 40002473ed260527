"""`exchange cluster fairness` marks a delayed gateway, and nobody on an honest exchange."""

from __future__ import annotations

import asyncio
import itertools
import random
import signal
import socket
import time
from collections import defaultdict
from dataclasses import replace
from functools import partial

import pytest
from support.embedded import new_embedded_exchange
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.replication.traces import ClientSample, ClientTrace, NodeSample
from replicated_exchange.exchange.tracing.collector import Collector
from replicated_exchange.exchange.tracing.fairness import compared
from replicated_exchange.exchange.tracing.spans import joined
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols.ouch50_messages import EnterOrder

GATEWAYS = "gateway-fix", "gateway-ouch-1", "gateway-web-1"
ENTRIES = itertools.count()


def traces(gateway, member, count=50, *, read=50, way=100, queue=0, commands=1, ahead=0, resent=0):
    """The times are in us. `ahead` is the error of the leader's clock."""
    sent = 10**9 + read
    proposed = sent + resent + way + queue
    of_client = 10**9, sent, sent, resent and sent + resent, *[proposed + 900 + way] * 2
    of_leader = proposed - queue, proposed, *[proposed + 900] * 4
    client = ClientSample("id", *(1_000 * us for us in of_client))
    facts = 1, "id", gateway, ("order", member, "o", "AAPL"), 7, 2, commands, 0, 0
    leader = NodeSample(*facts, *(1_000 * (us + ahead) for us in of_leader))
    trace = joined(gateway, "fix", client, {"node-1": leader}, None)
    return [replace(trace, log_index=next(ENTRIES)) for _ in range(count)]


def marks_in(report):
    rows = report["gateways"] + report["members"]
    return {row.get("member", row["gateway"]): row["mark"] for row in rows if row["mark"]}


def marks(*others):
    """Beside a fast gateway `a` with the member `A`."""
    return marks_in(compared([x for each in (traces("a", "A"), *others) for x in each], {}))


@pytest.mark.parametrize("ahead", [0, 80, -80, 50_000, -50_000])
def test_the_delay_does_not_depend_on_the_clocks(ahead):
    (row,) = compared(traces("a", "A", queue=300, ahead=ahead), {})["gateways"]
    parts = [row[f"{name}_us"] for name in ("gateway", "network", "leader", "p50")]
    assert parts == [50, 100, 300, 450]


@pytest.mark.parametrize("delay", [{"read": 2_000}, {"way": 2_000}])
def test_a_slow_gateway_is_marked_and_its_members_are_not_blamed(delay):
    found = marks(traces("b", "B", 500, **delay), traces("b", "C", 3, **delay))
    assert found == {"b": "slow", "B": "its gateway", "C": "its gateway"}


def test_slow_gateways_are_marked_also_if_they_are_the_majority():
    found = marks(traces("b", "B", way=2_000), traces("c", "C", way=2_000))
    assert (found["b"], found["c"]) == ("slow", "slow")


def test_a_slow_member_is_marked_and_its_gateway_is_not_blamed():
    assert marks(traces("a", "B", 500, read=3_000)) == {"B": "slow"}
    found = marks(traces("b", "B", way=2_000), traces("b", "C", way=2_000, read=9_000))
    assert found == {"b": "slow", "B": "its gateway", "C": "slow"}


def test_bursts_are_no_fault_and_hide_none():
    bursts = traces("b", "B", 500, read=5_000, commands=200)
    assert marks(bursts) == {"b": "bursts", "B": "bursts"}
    assert marks(bursts, traces("b", "C")) == {"B": "bursts"}
    assert marks(bursts, traces("b", "C", read=2_000))["b"] == "slow"


def test_one_unlucky_log_entry_makes_nobody_slow():
    found = traces("a", "A", commands=50) + traces("b", "B", 1, way=9_000, commands=50) * 50
    assert marks_in(compared(found, {})) == {"b": "bursts", "B": "bursts"}


def test_few_samples_neither_accuse_nor_set_the_standard():
    assert marks(traces("b", "B", 19, way=9_000)) == {"b": "few samples", "B": "few samples"}
    found = compared(traces("a", "A", 19) + traces("b", "B", way=9_000), {})
    assert marks_in(found) == {"a": "few samples", "A": "few samples"}


@pytest.mark.parametrize(("late", "mark"), [(15, None), (16, "slow")])
def test_most_samples_must_be_late(late, mark):
    assert marks(traces("b", "B", late, way=9_000), traces("b", "B", 20 - late)).get("b") == mark


def test_protocols_busy_times_failovers_and_chance_mark_nobody():
    assert not marks(traces("b", "B", read=700), traces("c", "C", queue=9_000))
    assert not marks(traces("b", "B", resent=200_000, way=9_000))
    draw = random.Random(1).lognormvariate
    noisy = [traces(f"g{n % 4}", f"M{n % 100}", 1, read=int(draw(6, 1))) for n in range(2_000)]
    assert not marks(*noisy)


async def send_orders(lab, count):
    """One at a time over each protocol: from FIRM1 over FIX and REST, and from FIRM2 over OUCH."""
    exchange, ann = lab.exchange, await lab.add_user("ann")
    fix = FixClient(exchange.config.addresses.fix[0], "CLIENT1", lambda *_: None)
    ouch = OuchClient(exchange.config.addresses.ouch, "OUCH2", lambda *_: None)
    await fix.start()
    await ouch.start()
    for number in range(1, count + 1):
        fix.send("D", new_order_single(f"o{number}", "AAPL", 1, 1, "99.00"))
        ouch.send(EnterOrder(number, "B", 1, "AAPL", 99_0000, *"0YPNN", "a"))
        order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "99.00"}
        await lab.ask(ann, "POST", "/v1/orders", order)
        await exchange.settle()
    await fix.stop()
    await ouch.stop()


@pytest.mark.embedded
@pytest.mark.parametrize("delayed", GATEWAYS)
async def test_a_gateway_that_is_delayed_on_purpose_stands_out(tmp_path, delayed):
    async with web_lab(tmp_path) as lab:
        host = lab.exchange.running[delayed].host
        lab.exchange.loop.delay_delivery(lambda *ends: 0.003 * (host in ends))
        await send_orders(lab, 25)
        outcome = await lab.exchange.command("cluster", "fairness", as_json=True)
        text = (await lab.exchange.command("cluster", "fairness")).stdout
    member = "FIRM2" if "ouch" in delayed else "FIRM1"
    assert marks_in(outcome.json()) == {delayed: "slow", member: "its gateway"}
    assert outcome.json()["gateways"][0]["p50_us"] == pytest.approx(3_000, abs=300)
    assert outcome.returncode == 1
    assert "\nslow: it reaches the leader much later" in text


async def test_a_request_is_sampled_also_if_its_client_has_left():
    loop, trace = asyncio.get_running_loop(), ClientTrace("gateway", 1, 1)
    with socket.create_server(("127.0.0.1", 0)) as server:
        transport, _ = await loop.create_connection(asyncio.Protocol, *server.getsockname())
        trace.submitted(1, 1, 0.0, transport)
        transport.abort()
        await asyncio.sleep(0.01)  # the loop closes the socket
        trace.submitted(2, 1, 0.0, transport)
    assert [each.number for each in trace.under_way] == [1, 2]


@pytest.mark.processes
async def test_the_wait_in_the_socket_of_a_stalled_gateway_counts(tmp_path):
    async with web_lab(tmp_path) as lab:
        exchange, ann = lab.exchange, await lab.add_user("ann")
        fix = FixClient(exchange.config.addresses.fix[0], "CLIENT1", lambda *_: None)
        ouch = OuchClient(exchange.config.addresses.ouch, "OUCH2", lambda *_: None)
        await fix.start()
        await ouch.start()
        order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "99.00"}

        async def has_waits(count):
            traces = await Collector([exchange.config]).read()
            waits.clear()
            for trace in traces:
                [read] = (each for each in trace.spans if each.name == "gateway.read")
                waits[trace.root.process].append(read.duration_ns / 1e9)
            return [len(waits[name]) for name in GATEWAYS] == [count] * 3

        waits = defaultdict(list)
        for number in (1, 2):  # the first request of a connection, and a further one
            for name in GATEWAYS:
                exchange.signal(name, signal.SIGSTOP)
            fix.send("D", new_order_single(f"o{number}", "AAPL", 1, 1, "99.00"))
            ouch.send(EnterOrder(number, "B", 1, "AAPL", 99_0000, *"0YPNN", "a"))
            sent_s = time.monotonic()
            answer = asyncio.create_task(lab.ask(ann, "POST", "/v1/orders", order))
            await asyncio.sleep(0.1)  # a stall of this test must not precede the sending
            await asyncio.sleep(0.4)
            for name in GATEWAYS:
                exchange.signal(name, signal.SIGCONT)
            await answer
            await wait_for(partial(has_waits, number), "each gateway has its sample", 30)
            most_s = time.monotonic() - sent_s + 0.1
            assert all(0.3 < waits[name][-1] < most_s for name in GATEWAYS), waits
        await fix.stop()
        await ouch.stop()


@pytest.mark.embedded
async def test_an_honest_exchange_marks_nobody_and_missing_processes_are_named(tmp_path):
    async with web_lab(tmp_path, tls=True) as lab:
        exchange = lab.exchange
        assert "no request has been sampled: each" in await exchange.output("cluster", "fairness")
        await send_orders(lab, 25)
        report = await exchange.verb("cluster", "fairness")
        samples = {row["gateway"]: row["sample_count"] for row in report["gateways"]}
        assert (samples, marks_in(report)) == (dict.fromkeys(GATEWAYS, 25), {})
        text = " ".join((await exchange.output("cluster", "fairness")).split())
        assert "no outlier was found" in text
        assert "mostly the time after its start" in text
        assert "its start" not in await exchange.output("cluster", "fairness", "--from", "1h")
        assert "in that time" in await exchange.output("cluster", "fairness", "--to", "1h")

        missing = "gateway-web-1", f"node-{await exchange.leader()}"
        for name in missing:
            await exchange.kill(name)
        outcome = await exchange.command("cluster", "fairness")
        assert all(f"{name} returns no trace samples" in outcome.stderr for name in missing)
        assert "50 requests are left out" in outcome.stdout
        assert "no outlier" not in outcome.stdout


@pytest.mark.embedded
async def test_the_report_says_what_it_could_not_compare(tmp_path):
    async with web_lab(tmp_path) as lab:
        exchange = lab.exchange
        await send_orders(lab, 25)
        assert (await exchange.verb("cluster", "fairness"))["left_out_count"] == 4, (
            "they concern no order"
        )
        for name in GATEWAYS[1:]:
            await exchange.kill(name)
        text = await exchange.output("cluster", "fairness")
        assert ("nothing was compared" in text, "no outlier" in text) == (True, False)
        assert (await exchange.verb("cluster", "fairness"))["has_compared"] is False
        for name in ("node-1", "node-2", "node-3"):
            await exchange.terminate(name)
            await exchange.start_only(name)
        assert (await exchange.verb("cluster", "fairness"))["left_out_count"] == 25
        for command in ("fairness", "trace"):
            assert "25 requests are left out" in await exchange.output("cluster", command)


@pytest.mark.embedded
async def test_without_traces_the_command_names_the_setting(tmp_path):
    exchange = new_embedded_exchange(tmp_path, {"trace.one_in": "0"})
    assert "set it to 1000" in await exchange.refusal("cluster", "fairness", code=2)
