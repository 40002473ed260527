"""`exchange dev bench fanout`: the time from an order's commit to a feed subscriber's socket."""

from __future__ import annotations

import asyncio
import select
import socket
import sys
import time
from array import array
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from functools import partial
from multiprocessing.connection import Connection
from typing import Any, Final, NamedTuple

from replicated_exchange.exchange.config.settings import line_settings
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.child import child
from replicated_exchange.harness.bench.figures import NS_PER_S, NS_PER_US, Facts, percentiles
from replicated_exchange.harness.bench.load import Market, Setup, set_up
from replicated_exchange.harness.bench.readers import Pages, read_slowly
from replicated_exchange.harness.bench.rig import ask_node, feed_facts
from replicated_exchange.harness.bench.usage import count_commands, python_share
from replicated_exchange.harness.local import LocalExchange
from replicated_exchange.marketdata.receiver import open_line
from replicated_exchange.marketdata.settings import LineSettings
from replicated_exchange.protocols import itch50, moldudp64

LINES: Final = ("A", "B")
_POLL_S: Final = 0.5
_SO_TIMESTAMPNS: Final = 35
"""Of <asm-generic/socket.h>; Python's socket has no name for it."""
_DATAGRAM_BYTES: Final = 65_536
_NS_PER_DAY: Final = 86_400 * NS_PER_S


@dataclass(frozen=True, kw_only=True)
class Fanout(Market):
    """The parameters of the measurement."""

    entry: str = "ouch"
    rate: int
    seconds: float
    warm_up_s: float
    readers: int = 0
    """Concurrent slow readers of the market-data pages; see readers.py."""


class Heard(NamedTuple):
    """The datagrams that a subscriber received. Times are from time.perf_counter_ns."""

    lines: bytearray
    """Index in LINES."""
    stamps_ns: array[int]
    """Of the first message: ns since midnight, the time of its batch."""
    in_socket_ns: array[int]
    """When the kernel had it in the socket."""
    read_ns: array[int]
    """When the subscriber had read it."""


async def run_fanout(fanout: Fanout) -> Facts:
    """Start an exchange and a subscriber, and load it at a rate. Raises LocalExchangeError."""
    async with set_up(fanout) as setup:
        readers = f", {fanout.readers} slow readers of pages" if fanout.readers else ""
        say(f"ready: {fanout.rate} requests/s for {fanout.seconds:g} s, a subscriber{readers}")
        return await _measure(setup, fanout)


async def _measure(setup: Setup, fanout: Fanout) -> Facts:
    config = setup.exchange.config
    with ExitStack() as stack:
        subscriber = stack.enter_context(child(_listen, line_settings(config)))
        readers = None
        if fanout.readers:
            work = (fanout.readers, config.addresses.marketdata_http[0], fanout.symbol_names)
            readers = stack.enter_context(child(read_slowly, *work))
        counts = await count_commands(setup.exchange)
        begun_ns = time.perf_counter_ns() + int(fanout.warm_up_s * NS_PER_S)
        ended_ns = begun_ns + int(fanout.seconds * NS_PER_S)
        send = partial(setup.driver.opened, fanout.rate, ended_ns)
        driving = asyncio.create_task(setup.drive(send))
        commits = await _commits(setup.exchange, driving)
        problems = driving.result()
        heard: Heard = subscriber.result()
        pages: Pages = Pages() if readers is None else readers.result()
    if pages.failed:
        problems.append(f"readers of pages got no answer {pages.failed} times")
    share = await python_share(setup.exchange, counts)
    feed = await feed_facts(setup.exchange)
    audit, shared = await setup.reconcile(begun_ns, ended_ns, problems + feed.pop("problems"))
    return {
        **delays(heard, commits, begun_ns, ended_ns),
        "rate": fanout.rate,
        "orders_per_s": round(audit.answered / fanout.seconds),
        "feed": feed,
        "pages": asdict(pages),
        "clients": fanout.clients,
        "symbols": fanout.symbols,
        "seconds": fanout.seconds,
        "warm_up_s": fanout.warm_up_s,
        "readers": fanout.readers,
        "python_share": share,
        **shared,
    }


async def _commits(exchange: LocalExchange, until: asyncio.Task[list[str]]) -> dict[int, int]:
    """Timestamp of each batch (ns since midnight) -> its commit time on the leader
    (time.perf_counter_ns). The leader keeps only the latest, so it is polled."""
    leader = await exchange.leader()
    found: dict[int, int] = {}
    while True:
        is_last = until.done()
        recent = await ask_node(exchange, leader, "node", "commits")
        found |= {time_ns % _NS_PER_DAY: int(at_s * NS_PER_S) for time_ns, at_s in recent}
        if is_last:
            return found
        await asyncio.wait({until}, timeout=_POLL_S)


def delays(heard: Heard, commits: dict[int, int], begun_ns: int, ended_ns: int) -> Facts:
    """Percentiles in us for each line, of the batches committed in [begun_ns, ended_ns)."""
    facts: Facts = {"datagrams": {}, "commit_to_socket_us": {}, "commit_to_read_us": {}}
    for number, line in enumerate(LINES):
        committed = {
            at: commits[stamp_ns]
            for at, stamp_ns in enumerate(heard.stamps_ns)
            if heard.lines[at] == number and begun_ns <= commits.get(stamp_ns, ended_ns) < ended_ns
        }
        facts["datagrams"][line] = len(committed)
        for end, times_ns in (("socket", heard.in_socket_ns), ("read", heard.read_ns)):
            delays_ns = [times_ns[at] - committed_ns for at, committed_ns in committed.items()]
            facts[f"commit_to_{end}_us"][line] = percentiles(delays_ns, NS_PER_US)
    return facts


def _listen(lines: LineSettings, pipe: Connection) -> None:
    """The subscriber's process: records the arrival of each datagram."""
    sockets = [
        open_line(line, lines.interface, lines.receive_buffer_bytes)
        for line in (lines.line_a, lines.line_b)
    ]
    for line in sockets:
        line.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
    heard = Heard(bytearray(), array("q"), array("q"), array("q"))
    inputs: list[Any] = [*sockets, pipe]
    pipe.send("ready")
    while True:
        readable, _, _ = select.select(inputs, (), ())
        for number, line in enumerate(sockets):
            if line in readable:
                data, ancillary, _, _ = line.recvmsg(_DATAGRAM_BYTES, 64)
                read_ns = time.perf_counter_ns()
                # The wall clock may be adjusted at any time, so its offset is taken each time.
                wall_ns = time.time_ns() - read_ns
                if len(data) > moldudp64.HEADER_LENGTH:  # no heartbeat
                    heard.lines.append(number)
                    heard.stamps_ns.append(itch50.timestamp_of(data[moldudp64.HEADER_LENGTH + 2 :]))
                    heard.in_socket_ns.append(_kernel_time_ns(ancillary) - wall_ns)
                    heard.read_ns.append(read_ns)
        if pipe in readable:
            break
    pipe.send(heard)


def _kernel_time_ns(ancillary: list[tuple[int, int, bytes]]) -> int:
    """The kernel's receive time of a datagram, as time.time_ns has it; a timespec."""
    for level, kind, data in ancillary:
        if (level, kind) == (socket.SOL_SOCKET, _SO_TIMESTAMPNS):
            half = len(data) // 2
            seconds = int.from_bytes(data[:half], sys.byteorder)
            return seconds * NS_PER_S + int.from_bytes(data[half:], sys.byteorder)
    raise OSError("the kernel provides no receive times: SO_TIMESTAMPNS")
