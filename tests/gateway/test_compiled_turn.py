"""The twins of a gateway's turn (native/src/base/twins.h): they do what their methods do, and an
order in a steady session runs no Python. `make fuzz` is the long form of the random tests."""

from __future__ import annotations

import asyncio
import dataclasses
import errno
import os
import sys
from random import Random

import fix_twins
import ouch_twins
import pytest
from client_twins import LinkedClient, play, python_calls
from fix_random import RandomClient
from fix_random import frame as fix_frame
from ouch_users import users_of
from support.fake_cluster import START_NS

from replicated_exchange import native
from replicated_exchange.cluster.codec import FrameKind, FrameReader, frame, unpack, unpack_commands
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.gateway.metrics import GatewayMetrics
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_fields import AppendageError
from replicated_exchange.protocols.ouch50_messages import EnterOrder
from replicated_exchange.protocols.soupbintcp import encode_unsequenced_data

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


class Steady:
    """A gateway with a client that is logged on, and a real ClusterClient."""

    def __init__(self, protocol: str, folder) -> None:
        self._number = 1
        if protocol == "fix":
            side = fix_twins.Side(folder, {}, per_s=1_000)
            self._sender = RandomClient(Random(1), 1, "FIX.4.4")
            side.connect("CLIENT1")
            side.send("CLIENT1", [fix_frame(self._sender.logon(1, START_NS))])
            side.run()
            self.gateway, self.connection = side.gateways[0], side.transports["CLIENT1"].protocol
            self.written, self.close = side.written["CLIENT1"], side.close
        else:
            side, self._sender = ouch_twins.Side(folder, users_of(2), 20_000), None
            side.log_in("OUCH1")
            self.gateway, self.connection = side.gateway, side.connections["OUCH1"]
            self.written, self.close = side.written["OUCH1"], side.gateway.close
        self.metrics = GatewayMetrics("exchange", lambda: True)
        self.gateway.observe_latency_s = self.metrics.observe_latency_s
        self._cluster = side.cluster
        self.link = LinkedClient(self.gateway.on_batch, keeps_packed=True)
        self.gateway.attach(self.link.client)

    def order(self) -> bytes:
        self._number = number = self._number + 1
        if self._sender is None:
            order = EnterOrder(number, "B", 100, "AAPL", 99_0000, *"0YANN", "")
            return encode_unsequenced_data(ouch50.encode(order))
        fields = [(11, number), (21, 1), (55, "AAPL"), (54, 1), (38, 100), (40, 2), (44, 99)]
        fields.append((60, "20240102-09:30:00"))
        return fix_frame(self._sender.message("D", fields, number, START_NS))

    def trade(self) -> list[str]:
        """Send an order, and answer it as the leader. Returns the Python that has run."""
        self.link.written.clear()
        self.written.clear()
        called = python_calls(self.connection.data_received, self.order())
        called += python_calls(self.link.turn)
        (body,) = FrameReader(1_000).feed(bytes(self.link.written))
        _, number, commands = unpack(body)
        before = len(self._cluster.events)
        self._cluster.apply(*unpack_commands(commands))
        flat = [item for pair in self._cluster.numbered(before, 1 << 30) for item in pair]
        answer = frame((FrameKind.EVENTS, START_NS, len(self._cluster.events), number, flat))
        return called + python_calls(self.link.receive, answer)


@pytest.fixture(params=["fix", "ouch"])
def steady(request, tmp_path):
    made = Steady(request.param, tmp_path)
    made.trade()  # makes the templates
    yield made
    made.close()


def test_an_order_in_a_steady_session_runs_no_python(steady):
    assert steady.trade() == []
    assert b"AAPL" in steady.written
    client = steady.link.client
    assert (client.pending, client.round_trips.count, client.batch_timings.count) == (0, 2, 2)
    assert sum(steady.metrics._latency_counts) == 2


def test_a_read_with_more_orders_than_the_queue_takes_waits(steady):
    steady.gateway.settings = dataclasses.replace(steady.gateway.settings, max_pending=3)
    steady.connection.data_received(b"".join(steady.order() for _ in range(5)))
    assert steady.link.client.pending == 3
    assert not steady.connection.transport.is_reading


def test_the_twins_keep_no_references(steady):
    def references_after(orders):
        for _ in range(orders):
            steady.trade()
        gateway, client = steady.gateway, steady.link.client
        return [*map(sys.getrefcount, (gateway, client, *gateway.sessions.values()))]

    assert references_after(1) == references_after(5)


async def test_a_full_disk_stops_the_gateway_before_it_sends(steady, monkeypatch):
    def disk_is_full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    reported = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(context))
    with monkeypatch.context() as patch:
        patch.setattr(os, "write", disk_is_full)
        patch.setattr(os, "pwrite", disk_is_full)
        with pytest.raises(OSError, match="No space left"):
            steady.trade()
    steady.gateway.abandon()
    assert [context["exception"].errno for context in reported] == [errno.ENOSPC]
    assert b"AAPL" not in steady.written


def test_a_short_write_to_the_store_is_continued(steady, monkeypatch, tmp_path):
    write, pwrite = os.write, os.pwrite
    with monkeypatch.context() as patch:
        patch.setattr(os, "write", lambda file, data: write(file, data[:7]))
        patch.setattr(os, "pwrite", lambda file, data, at: pwrite(file, data[:7], at))
        steady.trade()
    stored = b"".join(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
    assert b"AAPL" in steady.written
    assert steady.written in stored


def test_the_client_sends_and_reads_the_same_frames():
    counted = play(1, 1_600)
    assert counted["batches"] > 300
    assert counted["errors"] > 20
    assert counted["invalid"] > 5


@pytest.mark.parametrize("twins", [fix_twins, ouch_twins])
def test_damaged_frames_of_the_leader_have_the_same_effects(tmp_path, twins, bug):
    bug.expect(TypeError if twins is fix_twins else AppendageError)  # a damaged link, or memo
    counted = twins.receive_damaged_frames(tmp_path, 1, 200)
    assert 0.1 < counted["errors"] / counted["frames"] < 0.5


def test_durations_fall_into_the_same_buckets():
    edges_s = [0, 1e-6, 1.05e-6, 0.0005, 0.001, 9, 10, 10.5, -1.0, float("inf")]
    counted = []
    for is_used in (True, False):
        timings, metrics = Timings(), GatewayMetrics("exchange", lambda: True)
        with fix_twins.core_used(is_used):
            for seconds in edges_s:
                timings.add(seconds)
                metrics.observe_latency_s(seconds)
        counted.append((timings.counted, metrics._latency_counts, metrics._latency_total_s))
    assert counted[0] == counted[1]


def test_a_method_without_a_twin_is_refused():
    with pytest.raises(ImportError, match="the core has no twin of"):
        native.twin(lambda self: None)
