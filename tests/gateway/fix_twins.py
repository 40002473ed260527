"""A FIX gateway and its drop copy, with and without the compiled core: same input, same bytes.

    PYTHONPATH=.:tests python tests/gateway/fix_twins.py FIRST_SEED LAST_SEED STEPS

plays so many random steps for each seed, and prints the first difference (exit code 1) or how many
messages the core has handled itself.
"""

from __future__ import annotations

import dataclasses
import logging
import sys
import tempfile
from collections import Counter, defaultdict, deque
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from random import Random

from client_twins import give_damaged_frames, scalars
from fix_damage import report_damaged_events, translate_mutated_requests
from fix_random import ISINS, RandomClient, custom_tags_of, cut, damaged, frame, mutated
from fix_script import NOWHERE, ScriptTransport
from support.fake_cluster import START_NS, FakeCluster

from replicated_exchange import native
from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.cluster.replication.traces import ClientTrace
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.drop_copy import DropCopy
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.gateway.fix.trading import Trading
from replicated_exchange.gateway.ouch.translate import translate
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.fix import NS_PER_SECOND
from replicated_exchange.protocols.fix_dictionary import VERSIONS
from replicated_exchange.protocols.ouch50_messages import CancelOrder, EnterOrder, ReplaceOrder

TRADERS = ("CLIENT1", "CLIENT2", "CLIENT3")
OUCH_USER = "OUCH1"
READERS = {"CLIENT7": (*TRADERS, OUCH_USER), "CLIENT8": ("CLIENT2", OUCH_USER)}
"""The drop copy sessions, with the sessions that they watch."""


@contextmanager
def core_used(is_used: bool):
    before, native.IS_COMPILED = native.IS_COMPILED, is_used
    try:
        yield
    finally:
        native.IS_COMPILED = before


class Side:
    """Both gateways on one cluster, without sockets. `written` has the bytes for each client."""

    def __init__(self, folder: Path, limits: dict, per_s: int) -> None:
        self.folder = folder
        self.now_ns = START_NS
        self.written = {name: bytearray() for name in (*TRADERS, *READERS)}
        self.transports = {}
        self.counted = Counter()
        """The counters of gateways that were killed."""
        self._soon = deque()
        self._latencies_s = []
        with core_used(False):
            self.cluster = FakeCluster((*TRADERS, OUCH_USER), clock_ns=lambda: self.now_ns)
        traders = {
            name: FixSessionSettings(
                comp_id=name,
                account=f"ACC{n}",
                max_messages_per_s=per_s,
                custom_tags=custom_tags_of(n),
            )
            for n, name in enumerate(TRADERS, 1)
        }
        readers = {
            name: FixSessionSettings(comp_id=name, copies_of=watched, custom_tags=custom_tags_of(n))
            for n, (name, watched) in enumerate(READERS.items(), 1)
        }
        common = {"bind": NOWHERE, "http_bind": NOWHERE, "nodes": {}, **limits}
        self._settings = {
            Trading: FixGatewaySettings(data_dir=folder / "fix", sessions=traders, **common),
            DropCopy: FixGatewaySettings(data_dir=folder / "copy", sessions=readers, **common),
        }
        self.gateways = []
        self.restart()

    def restart(self):
        """Kill both gateways, and start them on their stores."""
        self.counted = self.counters()
        self.close()
        self.transports.clear()
        self._soon.clear()
        for client in list(self.cluster.clients):
            client.kill()
        self.gateways = [
            OrderEntry(
                settings,
                kind,
                clock_ns=lambda: self.now_ns,
                call_soon=self._soon.append,
                observe_latency_s=self._latencies_s.append,
            )
            for kind, settings in self._settings.items()
        ]
        for gateway in self.gateways:
            client = self.cluster.client(
                "fix-1", {}, on_batch=gateway.on_batch, owners=gateway.owners, keeps_packed=True,
                from_event_seq=gateway.from_event_seq, max_pending=gateway.queue_capacity,
            )  # fmt: skip
            client.trace = ClientTrace(one_in=7)
            gateway.send = partial(self._count_report, gateway.send)
            gateway.isins.set(ISINS)
            gateway.attach(client)
            client.set_ready()
            gateway.close_left_open()

    def _count_report(self, send, session, msg_type, body, time, event_seq=0, answered_seq=0):
        self.counted["reports"] += bool(event_seq)  # those that Python makes
        send(session, msg_type, body, time, event_seq, answered_seq)

    def close(self):
        for gateway in self.gateways:
            gateway.abandon()
            gateway.close()

    def session(self, name):
        return self.gateways[name in READERS].sessions[name]

    def connect(self, name):
        self.disconnect(name)
        self.transports[name] = transport = ScriptTransport(self.written[name].extend)
        transport.protocol = Connection(self.gateways[name in READERS])
        transport.protocol.connection_made(transport)

    def disconnect(self, name):
        if name in self.transports:
            self.transports.pop(name).protocol.connection_lost(None)

    def send(self, name, pieces):
        for piece in pieces:
            self.transports[name].protocol.data_received(piece)

    def block(self, name, is_blocked):
        if name in self.transports:
            protocol = self.transports[name].protocol
            protocol.pause_writing() if is_blocked else protocol.resume_writing()

    def apply(self, command):
        with core_used(False):
            self.cluster.apply(command)

    def run(self, limit=None):
        """The cluster applies commands, and the gateways get their events."""
        with core_used(False):
            self.cluster.clients[0].apply_submitted(limit)
        for client in self.cluster.clients:
            client.deliver()
        while self._soon:
            self._soon.popleft()()

    def advance(self, duration_ns, ticks):
        for _ in range(ticks):
            self.now_ns += duration_ns
            for gateway in self.gateways:
                gateway.on_time()

    def set_reachable(self, is_reachable):
        state = ConnectionState.READY if is_reachable else ConnectionState.SEARCHING
        self.cluster.clients[0].state = state

    def counters(self) -> Counter:
        counters = self.counted.copy()
        for gateway in self.gateways:
            counters.update(dataclasses.asdict(gateway.counters))
            counters["reports"] += gateway.counters.compiled_out
        return counters

    def take_output(self) -> dict:
        """What the gateways have sent since the last call, and their state."""
        counters = {name: n for name, n in self.counters().items() if "compiled" not in name}
        output = {name: bytes(data) for name, data in self.written.items()}
        output["commands"] = bytes(self.cluster.submitted_bytes)
        output["latencies"] = self._latencies_s.copy()
        for data in (*self.written.values(), self.cluster.submitted_bytes, self._latencies_s):
            data.clear()
        return output | {
            "counters": counters,
            "sessions": [gateway.session_facts() for gateway in self.gateways],
            "reading": {name: each.is_reading for name, each in self.transports.items()},
            "state": [self._state_of(name) for name in self.written],
            "traced": [each.number for each in self.cluster.clients[0].trace.under_way][-50:],
        }

    def _state_of(self, name) -> list[dict]:
        session = self.session(name)
        parts = (session, session.fix, session.fix._limit, session.fix._cancel_limit, session.store)
        return [scalars(part, "_file", "_day") for part in (*parts, session.unanswered)]

    def stores(self) -> dict:
        return {path.name: path.read_bytes() for path in self.folder.glob("*/*.store")}


class Twins:
    """Has the methods of a Side; each asserts that both have done the same."""

    def __init__(self, folder: Path, limits: dict, per_s: int = 0) -> None:
        with core_used(False):
            self.reference = Side(folder / "reference", limits, per_s)
        self.core = Side(folder / "core", limits, per_s)

    def __getattr__(self, method):
        def call_both(*arguments):
            with core_used(False):
                getattr(self.reference, method)(*arguments)
            getattr(self.core, method)(*arguments)
            assert_same(self.core.take_output(), self.reference.take_output(), (method, arguments))

        return call_both

    def finish(self) -> Counter:
        """Compare the stores, and return the counters of the side with the core."""
        assert_same(self.core.stores(), self.reference.stores(), "the stores")
        self.close()
        return self.core.counters()


def assert_same(ours: dict, theirs: dict, occasion) -> None:
    assert ours.keys() == theirs.keys(), occasion
    for name, value in ours.items():
        one, other = value, theirs[name]
        if one != other and isinstance(one, bytes):
            pairs = enumerate(zip(one, other, strict=False))
            at = next((at for at, (a, b) in pairs if a != b), min(len(one), len(other)))
            one, other = (data[max(0, at - 200) : at + 200] for data in (one, other))
        assert one == other, f"{name} after {occasion}:\n     core {one}\nreference {other}"


class RandomRun:
    """Clients that trade. `spoiled` is the share of their messages that are wrong in some way; with
    it come small limits, outages, slow readers and killed gateways."""

    def __init__(self, folder: Path, seed: int, spoiled: float) -> None:
        self.chance = chance = Random(seed)
        self.spoiled = spoiled
        limits = {
            "max_pending": chance.choice((30, 20_000)),
            "max_pending_per_session": chance.choice((7, 500, 500)),
            "max_message_bytes": chance.choice((512, 8_192)),
        }
        per_s = 25 if seed % 5 in (2, 4) else 0
        self.twins = Twins(folder, limits, per_s) if spoiled else Twins(folder, {})
        versions = sorted(VERSIONS)
        self.clients = {
            name: RandomClient(chance, int(name[-1]), versions[(seed + place) % len(versions)])
            for place, name in enumerate((*TRADERS, *READERS))
        }
        self._ouch_number = 0
        if seed % 2:
            self._charge_fees()

    def _charge_fees(self):
        rates = (("standard", 1, False, -2_050, 0), ("standard", 2, False, 3_000, 7))
        for command in (
            (CommandKind.END_DAY,),
            (CommandKind.START_LEDGER, NS_PER_SECOND, ()),
            (CommandKind.SET_FEES, (), rates, (), True),
            (CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""),
        ):
            self.twins.apply(command)

    def play(self, steps: int) -> Counter:
        for _ in range(steps):
            name = self.chance.choice(sorted(self.clients))
            self._log_on(name)
            if name in TRADERS or self.spoiled:
                self._send_some(name)
            if name in READERS:
                self._trade_over_ouch()
            self.twins.run(self.chance.choice((None, None, 5)))
            self.twins.advance(self.chance.randrange(NS_PER_SECOND // 2), 1)
            if self.spoiled:
                self._disturb(name)
        return self.twins.finish()

    @property
    def events(self) -> list:
        """The events of all sessions so far."""
        return [event for event in self.twins.core.cluster.events if event[1]]

    def _log_on(self, name):
        side = self.twins.reference
        if side.session(name).fix.state == "active":
            return
        is_reset = self.chance.random() < 0.1
        seq, more = (1, [(141, "Y")]) if is_reset else (side.session(name).fix.next_in, [])
        self.twins.connect(name)
        self.twins.send(name, [frame(self.clients[name].logon(seq, side.now_ns, *more))])
        self.twins.run()

    def _send_some(self, name):
        chance, client, side = self.chance, self.clients[name], self.twins.reference
        for _ in range(20):  # as a socket, which delivers nothing while reading is paused
            if not side.transports[name].is_reading:
                self.twins.run()
        first, data = side.session(name).fix.next_in, b""
        for seq in range(first, first + chance.choice((1, 5, 40))):
            make = client.other if chance.random() < self.spoiled / 3 else client.request
            fields = make(seq, side.now_ns)
            while chance.random() < self.spoiled:
                fields = mutated(chance, fields, client.dictionary, side.now_ns)
            is_damaged = chance.random() < self.spoiled / 20
            data += damaged(chance, frame(fields)) if is_damaged else frame(fields)
        self.twins.send(name, cut(chance, data))

    def _trade_over_ouch(self):
        chance = self.chance
        before, number = self._ouch_number, self._ouch_number + 1
        self._ouch_number = number
        price, name = chance.randrange(9_990, 10_011) * 100, chance.choice(("", f"name {number}"))
        message = chance.choice((
            EnterOrder(number, chance.choice("BS"), 100, "AAPL", price, *"0YANN", name),
            ReplaceOrder(before, number, 200, price, *"0YN", name),
            CancelOrder(before, 10),
        ))  # fmt: skip
        self.twins.apply(translate(ouch50.encode(message), OUCH_USER, "FIRM"))

    def _disturb(self, name):
        twins, draw = self.twins, self.chance.randrange(100)
        if draw < 10:
            twins.block(name, draw < 3)
        elif draw < 13:
            twins.disconnect(name)
        elif draw == 13:
            twins.restart()
            twins.run()
        elif draw == 14:
            twins.advance(-NS_PER_SECOND, 1)  # the clock is set back
        elif draw < 17 and name in twins.reference.transports:
            twins.set_reachable(False)
            for ticks in (5, 10, self.chance.choice((1, 40))):
                if twins.reference.transports[name].is_reading:
                    self._send_some(name)
                twins.advance(NS_PER_SECOND // 10, ticks)
            twins.set_reachable(True)
            twins.advance(1, 1)


def receive_damaged_frames(folder: Path, seed: int, count: int) -> Counter:
    run = RandomRun(folder / "run", seed, spoiled=0)
    run.play(8)
    sides = [Side(folder / name, {}, 0) for name in ("core", "reference")]
    for side in sides:
        for name in TRADERS:
            side.connect(name)
            side.send(
                name, [frame(RandomClient(Random(1), int(name[-1]), "FIX.4.4").logon(1, START_NS))]
            )
        side.run()
    gateways = [(side.gateways[0], side.take_output) for side in sides]
    classes = OrderEntry, SessionStore, Connection
    counted = give_damaged_frames(gateways, classes, run.events, seed, count)
    assert_same(sides[0].stores(), sides[1].stores(), "the stores")
    for side in sides:
        side.close()
    return counted


def main(first_seed: int, last_seed: int, steps: int) -> None:
    logging.disable()
    totals = defaultdict(Counter)
    for seed in range(first_seed, last_seed + 1):
        spoiled = (0, 0.01, 0.05, 0.3)[seed % 4]
        try:
            with tempfile.TemporaryDirectory() as folder:
                run = RandomRun(Path(folder), seed, spoiled)
                totals["spoiled sessions" if spoiled else "valid sessions"] += run.play(steps)
                receive_damaged_frames(Path(folder) / "frames", seed, steps)
            totals["single requests"] += translate_mutated_requests(seed, 50 * steps)
            totals["single events"] += report_damaged_events(seed, run.events, 20 * steps)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    for name, total in totals.items():
        print(
            f"{name}: the core read {total['compiled_in']} of {total['messages_in']} messages"
            f" and wrote {total['compiled_out']} of {total['reports']} reports"
        )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
