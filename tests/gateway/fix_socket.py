"""The FIX gateway on real sockets, with the fake cluster, and clients that keep books."""

from __future__ import annotations

import asyncio
import random
from collections import Counter

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.protocols.fix import FixEncoder, encode_body, format_utc_timestamp

COMP_IDS = tuple(f"CLIENT{number}" for number in range(1, 5))
ANY_PORT = Address("127.0.0.1", 0)
DEADLINE_S = scaled(20.0)


def settings_for(data_dir, bind=ANY_PORT, **changes):
    return FixGatewaySettings(
        bind=bind,
        http_bind=ANY_PORT,
        nodes={},
        data_dir=data_dir,
        sessions={
            comp_id: FixSessionSettings(comp_id=comp_id, account=f"ACC{number}")
            for number, comp_id in enumerate(COMP_IDS, 1)
        },
        **changes,
    )


async def until(condition, what):
    """Wait for a fact, not for a time."""
    async with asyncio.timeout(DEADLINE_S):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.005)
    assert condition(), what


class Trader:
    """A FIX client that keeps books on what it asked and what it was told."""

    def __init__(self, address, comp_id):
        self.reports = []
        self.rejects = []
        self.client = FixClient(address, comp_id, self._told, heartbeat_s=5)
        self.comp_id = comp_id
        self.asked = []

    def _told(self, message, _received_ns):
        if message.msg_type == "8":
            self.reports.append(message)
        else:
            self.rejects.append(message)

    def enter(self, symbol, side, quantity, price, *more):
        """A limit order, unless `more` begins with another OrdType."""
        cl_ord_id = f"{self.comp_id}-{len(self.asked) + 1}"
        self.asked.append(cl_ord_id)
        now = format_utc_timestamp(system.time_ns())
        self.client.send(
            "D",
            [(11, cl_ord_id), (55, symbol), (54, side), (38, quantity), (59, 0), (60, now),
             *([(40, 2), (44, price)] if price else []), *more],
        )  # fmt: skip

    def cancel(self, orig_cl_ord_id, symbol, side):
        cl_ord_id = f"{self.comp_id}-{len(self.asked) + 1}"
        self.asked.append(cl_ord_id)
        now = format_utc_timestamp(system.time_ns())
        fields = [(41, orig_cl_ord_id), (11, cl_ord_id), (55, symbol), (54, side), (60, now)]
        self.client.send("F", fields)

    @property
    def answered(self):
        told = {message.get(11) for message in self.reports if message.get(150) in "0458"}
        return told | {message.get(11) for message in self.rejects}


def kill(gateway):
    """What SIGKILL does: sockets are reset, nothing is logged out, written or told."""
    gateway._ticker.stop()
    gateway._listener.close()
    entry = gateway._order_entry
    gateway._cluster.kill()
    entry.on_batch = entry.on_time = lambda *_: None
    for connection in list(entry._admission.connections):
        transport, connection.transport = connection.transport, None
        connection.session = None
        connection.closing_since_ns = 1
        transport.abort()
    for session in entry.sessions.values():
        session.store._pending.clear()
        session.connection = None


REPORTED = frozenset((1, 2, 3, 4, 5))  # the kinds of events that make ExecutionReports


def numbers_of_reports(cluster, comp_id):
    return [
        str(number)
        for number, event in enumerate(cluster.events, 1)
        if event[1] == comp_id and event[0] in REPORTED
    ]


async def all_reported(cluster, traders):
    """Wait until every request is answered and the last event of every trader has reached it."""
    for trader in traders:
        await until(lambda trader=trader: trader.answered >= set(trader.asked), "all answered")
    for trader in traders:
        last = numbers_of_reports(cluster, trader.comp_id)[-1]
        await until(
            lambda trader=trader, last=last: trader.reports[-1].get(17) == last, "all reported"
        )


def reconcile(cluster, traders):
    """Every request became exactly one command, every event exactly one report, in order."""
    entered = Counter((c[1], c[4]) for c in cluster.commands if c[0] == 1)
    cancels = Counter((c[1], c[3]) for c in cluster.commands if c[0] == 3)
    for trader in traders:
        for cl_ord_id in trader.asked:
            key = (trader.comp_id, cl_ord_id)
            assert entered[key] + cancels[key] == 1, key
        events = numbers_of_reports(cluster, trader.comp_id)
        assert [report.get(17) for report in trader.reports] == events, trader.comp_id
        bought = sum(int(r.get(32)) for r in trader.reports if r.get(150) == "F")
        assert bought == sum(
            event[16] for event in cluster.events if event[0] == 2 and event[1] == trader.comp_id
        )


async def burst(traders, seed, size):
    """Orders and cancels of all traders, some turns of the loop in between."""
    chance = random.Random(seed)
    for _ in range(size):
        trader = chance.choice(traders)
        symbol, side = chance.choice(("AAPL", "MSFT")), chance.choice((1, 2))
        if trader.asked and chance.random() < 0.2:
            trader.cancel(chance.choice(trader.asked), symbol, side)
        else:
            price = f"{100 + chance.randint(-5, 5) / 100:.2f}"
            trader.enter(symbol, side, chance.randint(1, 9), price)
        if chance.random() < 0.1:
            await asyncio.sleep(0)


async def answer_to_logon(address, comp_id: str, password: str | None) -> bytes:
    """What comes until the exchange closes, or the first message."""
    reader, writer = await asyncio.open_connection(*address)
    fields = [(98, 0), (108, 30)] + ([(554, password)] if password is not None else [])
    encoder = FixEncoder("FIX.4.4", comp_id, "EXCH")
    now = format_utc_timestamp(system.time_ns())
    writer.write(encoder.encode("A", encode_body(fields), 1, now))
    async with asyncio.timeout(scaled(10)):
        answer = await reader.read(4_096)
    writer.close()
    return answer
