"""An OUCH gateway with and without the compiled core: same input, same bytes.

    PYTHONPATH=.:tests python tests/gateway/ouch_twins.py FIRST_SEED LAST_SEED STEPS

plays so many random steps for each seed, and prints the first difference (exit code 1) or how many
messages the core has handled itself.
"""

from __future__ import annotations

import dataclasses
import logging
import sys
import tempfile
from collections import Counter, defaultdict, deque
from contextlib import suppress
from pathlib import Path
from random import Random

from client_twins import give_damaged_frames, scalars
from fix_damage import odd_frame
from fix_random import cut, damaged
from fix_twins import assert_same, core_used
from ouch_random import RandomMessages
from ouch_script import OuchTransport
from ouch_users import ouch_settings, stream_of, users_of
from support.fake_cluster import START_NS, FakeCluster

from replicated_exchange import native
from replicated_exchange.cluster.codec import CodecError, pack, unpack
from replicated_exchange.gateway.ouch.connection import Connection, ConnectionState
from replicated_exchange.gateway.ouch.order_entry import OuchOrderEntry
from replicated_exchange.gateway.ouch.outbound import Outbound
from replicated_exchange.gateway.ouch.request_templates import request_templates
from replicated_exchange.gateway.ouch.settings import SelfTrades
from replicated_exchange.gateway.ouch.stream import MessageStream
from replicated_exchange.gateway.ouch.translate import translate_any
from replicated_exchange.oms.commands import CommandKind, EndDay
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_appendage import Tag
from replicated_exchange.protocols.soupbintcp import (
    CLIENT_HEARTBEAT_PACKET,
    encode_login_request,
    encode_sequenced_data,
    encode_unsequenced_data,
)

USERS = ("OUCH1", "OUCH2")


class Side:
    """One gateway on one cluster, without sockets."""

    def __init__(self, folder: Path, users: dict, max_pending: int) -> None:
        with core_used(False):
            self.cluster = FakeCluster(USERS)
        self.cluster.commands_per_entry = 20
        self.connections = {}
        self.written = {user: bytearray() for user in USERS}
        self.counters = Counter()
        self._soon = deque()
        self._latencies_s = []
        settings = ouch_settings(folder, max_pending=max_pending)
        self._settings = dataclasses.replace(settings, users=users)
        self._start()

    def _start(self):
        self.gateway = gateway = OuchOrderEntry(
            self._settings,
            clock_ns=lambda: START_NS,
            call_soon=self._soon.append,
            observe_latency_s=self._latencies_s.append,
        )
        self._client = self.cluster.client(
            "ouch-1", {}, on_batch=gateway.on_batch, owners=USERS, keeps_packed=True,
            from_event_seq=gateway.from_event_seq, max_pending=gateway.queue_capacity,
        )  # fmt: skip
        gateway.attach(self._client)
        self._client.set_ready()

    def stop(self):
        self.gateway.close()
        self.counters.update(dataclasses.asdict(self.gateway.counters))
        self._client.kill()

    def restart(self):
        self.stop()
        self._start()

    def log_in(self, user):
        transport = OuchTransport(self.written[user].extend)
        self.connections[user] = transport.protocol = Connection(self.gateway)
        transport.protocol.connection_made(transport)
        self.send(user, [encode_login_request(user, "password")])

    def send(self, user, pieces):
        connection = self.connections[user]
        transport = connection.transport
        for piece in pieces:
            connection.data_received(piece)
            self._turn()
            while not transport.is_reading and not transport.is_closing():
                assert self._client.pending, "nothing will resume reading"
                self.run()
        self.run()

    def end_day(self):
        with core_used(False):
            self.cluster.apply(EndDay(int(CommandKind.END_DAY)))
            self.cluster.set_trading_state(2)
        self.run()

    def run(self):
        with core_used(False):
            self._client.apply_submitted(None)
        self._client.deliver()
        self._turn()

    def _turn(self):
        while self._soon:
            self._soon.popleft()()

    def take_output(self) -> dict:
        counters = dataclasses.asdict(self.gateway.counters)
        output = {user: bytes(data) for user, data in self.written.items()}
        output["commands"] = bytes(self.cluster.submitted_bytes)
        output["is_timed"] = bool(self._latencies_s)
        for data in (*self.written.values(), self.cluster.submitted_bytes, self._latencies_s):
            data.clear()
        return output | {
            "counters": [counters[name] for name in ("messages_in", "messages_out", "malformed")],
            "live": [each.outbound.live_orders for each in self.gateway.sessions.values()],
            "state": [
                *(scalars(each, "_received_ns", "_problem") for each in self.connections.values()),
                *(scalars(each) | scalars(each.stream) for each in self.gateway.sessions.values()),
            ],
        }


def spoil(chance: Random, message: bytes) -> bytes:
    """The message with other bytes, or with one more element in its appendage."""
    start = {b"O": 45, b"U": 38, b"X": 9}.get(message[:1])
    if start is None or chance.random() < 0.5:
        return damaged(chance, message) or message
    tag = chance.choice(list(Tag))
    size = tag.layout.size if chance.random() < 0.9 else chance.randrange(9)
    value = chance.choice(
        (bytes(size), b" " * size, bytes(chance.choices(b"\0\1NYPMRDOW", k=size)))
    )
    if size == 4 and chance.random() < 0.5:
        value = chance.randrange(120).to_bytes(4, "big")
    elements = bytes((1 + size, tag)) + value + message[start + 2 :]
    return message[:start] + len(elements).to_bytes(2, "big") + elements


def play(folder: Path, seed: int, steps: int, spoiled: float) -> tuple[Counter, list]:
    """Returns the counters of the gateway with the core, and the events of its sessions."""
    chance = Random(seed)
    users = users_of(2, self_trades=list(SelfTrades)[seed % len(SelfTrades)])
    max_pending = chance.choice((9, 20_000)) if spoiled else 20_000
    with core_used(False):
        reference = Side(folder / "reference", users, max_pending)
    core = Side(folder / "core", users, max_pending)

    def both(method, *arguments):
        with core_used(False):
            getattr(reference, method)(*arguments)
        getattr(core, method)(*arguments)
        assert_same(core.take_output(), reference.take_output(), (method, arguments))

    senders = {user: RandomMessages(chance) for user in USERS}
    for _ in range(steps):
        user = chance.choice(USERS)
        connection = reference.connections.get(user)
        if connection is None or connection.state is not ConnectionState.ACTIVE:
            both("log_in", user)
        data = b""
        for _ in range(chance.choice((1, 5, 40))):
            message = ouch50.encode(senders[user].next())
            packet = encode_unsequenced_data(
                spoil(chance, message) if chance.random() < spoiled else message
            )
            data += damaged(chance, packet) if chance.random() < spoiled / 10 else packet
            data += CLIENT_HEARTBEAT_PACKET * (chance.random() < 0.05)
        both("send", user, cut(chance, data))
        if chance.random() < 0.03:
            both(chance.choice(("restart", "end_day")))
    for user in USERS:
        assert stream_of(core.gateway, user) == stream_of(reference.gateway, user)
    reference.stop()
    core.stop()
    return core.counters, [event for event in core.cluster.events if event[1]]


def translate_spoiled_requests(seed: int, count: int) -> Counter:
    """Whatever the core takes, the codec and `translate` must take with the same result."""
    chance, counted = Random(seed), Counter()
    messages = RandomMessages(chance)
    for place in range(count):
        if place % 500 == 0:
            user = users_of(1, self_trades=chance.choice(list(SelfTrades)))["OUCH1"]
            templates, days_before = request_templates(user), chance.choice((0, 1, 70_000))
        if place % 10 == 0:  # most changes meet the template of their original
            message = original = ouch50.encode(messages.next())
        else:
            message = spoil(chance, original if chance.random() < 0.7 else message)
        packet = encode_unsequenced_data(message)
        _, taken, command = native.core.ouch_commands(templates, packet, 0, 1, 1_000, days_before)
        counted.update(messages_in=1, compiled_in=taken)
        if taken:
            expected = translate_any(message, "OUCH1", "FIRM", days_before, str(user.self_trades))
            assert command == pack(expected), message
    return counted


def answer_damaged_events(folder: Path, seed: int, events: list) -> Counter:
    """Offer the core each event, after some damaged forms of it. If it takes one, Python must make
    the same message and keep the same orders."""
    chance, counted = Random(seed), Counter()
    stream, live = MessageStream(folder / "damaged.messages"), {}
    for event in events:
        for share in (0.6, 0.6, 0.6, 0):
            body, packed = odd_frame(chance, event, share)
            if packed is None or len(packed) != 1:
                continue
            core = Outbound(live)
            taken = core.add_frequent(7, stream, packed, 0)
            packets, _ = stream.flush()
            counted.update(events=1, compiled_events=taken)
            with core_used(False), suppress(CodecError):  # the core need not read each text
                offered, reference = unpack(body)[-1][1], Outbound(live)
                message = reference.message(offered, 7) if taken else None
                assert packets == (encode_sequenced_data(message) if message else b""), offered
                assert core.live_orders == reference.live_orders, offered
        live = dict(list(reference.live_orders.items())[-50:])
    stream.close()
    return counted


def receive_damaged_frames(folder: Path, seed: int, count: int) -> Counter:
    _, events = play(folder / "run", seed, 8, spoiled=0)
    sides = [Side(folder / name, users_of(2), 20_000) for name in ("core", "reference")]
    for side in sides:
        for user in USERS:
            side.log_in(user)
    gateways = [(side.gateway, side.take_output) for side in sides]
    classes = OuchOrderEntry, Outbound, MessageStream, Connection
    counted = Counter()
    for part in range(count // 20):
        counted += give_damaged_frames(gateways, classes, events, seed * count + part, 20)
        for side in sides:  # an event that has no message disables its session
            for session in side.gateway.sessions.values():
                session.is_disabled = False
    for side in sides:
        side.stop()
    return counted


def main(first_seed: int, last_seed: int, steps: int) -> None:
    logging.disable()
    totals = defaultdict(Counter)
    for seed in range(first_seed, last_seed + 1):
        spoiled = (0, 0.02, 0.2)[seed % 3]
        try:
            with tempfile.TemporaryDirectory() as folder:
                counters, events = play(Path(folder), seed, steps, spoiled)
                totals["spoiled sessions" if spoiled else "valid sessions"] += counters
                totals["single requests"] += translate_spoiled_requests(seed, 50 * steps)
                totals["single events"] += answer_damaged_events(Path(folder), seed, events)
                receive_damaged_frames(Path(folder) / "frames", seed, steps)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    for name, total in totals.items():
        print(
            f"{name}: the core read {total['compiled_in']} of {total['messages_in']} messages"
            f" and answered {total['compiled_events']} of {total['events']} events"
        )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
