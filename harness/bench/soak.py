"""`exchange dev bench soak`: full load for a long time without faults; no election may happen.

Unlike throughput it can run for hours: requests are encoded as they are sent, and answers are only
counted and sampled. Every order is canceled, so the books stay constant and any growth is unbounded
growth.
"""

from __future__ import annotations

import asyncio
import itertools
import random
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import cast

from replicated_exchange.clients.fix_client import (
    BEGIN_STRING,
    TARGET_COMP_ID,
    new_order_single,
    order_cancel_replace_request,
    order_cancel_request,
)
from replicated_exchange.exchange.connections.http_client import leader_of
from replicated_exchange.exchange.machine.processes import resident_bytes
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import NS_PER_US, Facts, host_facts, percentiles
from replicated_exchange.harness.bench.fix_load import FixScanner
from replicated_exchange.harness.bench.flow import QUANTITY, priced
from replicated_exchange.harness.bench.rig import (
    hashes_equal,
    per_process,
    temporary_exchange,
    with_durability,
)
from replicated_exchange.harness.bench.session import LOGIN_TIMEOUT_S
from replicated_exchange.harness.bench.usage import python_share
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange
from replicated_exchange.harness.trading.ledger import answered_request, read_report
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import (
    FixDecoder,
    FixEncoder,
    encode_body,
    format_utc_timestamp,
)

SEED = 7
SYMBOLS = ("AAPL", "MSFT", "NVDA", "TSLA")
OPEN_ORDERS = 100
"""Orders of a session that may be open before it cancels the oldest."""
REPLACES = 0.2
"""Share of replaces among the messages that are not cancels."""
SAMPLE_S = 10.0
LATENCIES_KEPT = 50_000
BLOCKS_UNREAD = 20
"""One in this many blocks of answers is decoded and compared with the requests."""
ANSWER_TIMEOUT_S = scaled(30.0)
HASH_TIMEOUT_S = 120.0
"""Long enough for millions of ClOrdIDs."""


def requests(comp_id: str, seed: int) -> Iterator[tuple[str, bytes]]:
    """Endless (ClOrdID, frame): orders around the middle, some replaced, each canceled after
    OPEN_ORDERS newer ones. About half have traded by then; the rejected cancel counts as an answer.
    """
    chooser = random.Random(f"{seed}/{comp_id}")
    encoder = FixEncoder(BEGIN_STRING, comp_id, TARGET_COMP_ID)
    orders: deque[tuple[str, str, str, str]] = deque()  # ClOrdID, symbol, side, price
    for number in itertools.count(1):
        name = f"{comp_id}-{number}"
        if len(orders) >= OPEN_ORDERS:
            oldest, symbol, side, _ = orders.popleft()
            msg_type, fields = "F", order_cancel_request(name, oldest, symbol, side)
        elif orders and chooser.random() < REPLACES:
            latest, symbol, side, price = orders.pop()
            msg_type = "G"
            fields = order_cancel_replace_request(name, latest, symbol, side, 2 * QUANTITY, price)
            orders.append((name, symbol, side, price))
        else:
            symbol, side = chooser.choice(SYMBOLS), chooser.choice("12")
            price = format_price(priced(side, chooser.randrange(-4, 12)))
            msg_type, fields = "D", new_order_single(name, symbol, side, QUANTITY, price)
            orders.append((name, symbol, side, price))
        now = format_utc_timestamp(time.time_ns())
        yield name, encoder.encode(msg_type, encode_body(fields), number + 1, now)


class SoakSession(asyncio.Protocol):
    """A FIX session that keeps `window` requests unanswered and never runs out of them.

    `problems` are contradictions in the sampled answers.
    """

    def __init__(self, comp_id: str, window: int) -> None:
        self.name = comp_id
        self.logged_on = asyncio.Event()
        self.all_answered = asyncio.Event()
        self.sent = 0
        self.answered = 0
        self.lost_connection = False
        self._scanner = FixScanner(comp_id)
        self._window = window
        self._running = False
        self.times_ns: list[int] = []
        self.answers_read = 0
        self.problems: list[str] = []
        self._requests = requests(comp_id, SEED)
        self._unanswered: deque[tuple[str, int]] = deque()
        self._random = random.Random(comp_id)

    def start(self) -> None:
        """Send the first window."""
        self._running = True
        self._send(self._window)

    def stop(self) -> None:
        """Send nothing more; answers still come in."""
        self._running = False
        if self.answered >= self.sent:
            self.all_answered.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.write(self._scanner.login())

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost_connection = self._running
        self._running = False
        self.all_answered.set()

    def data_received(self, data: bytes) -> None:
        count = self._scanner.feed(data)
        if self._scanner.logged_on:
            self.logged_on.set()
        if not count:
            return
        self._check(self._scanner.messages, count)
        self.answered += count
        if self._running:
            self._send(count)
        elif self.answered >= self.sent:
            self.all_answered.set()

    def _send(self, count: int) -> None:
        made = list(itertools.islice(self._requests, count))
        now_ns = time.perf_counter_ns()
        self._unanswered.extend((name, now_ns) for name, _ in made)
        self._transport.write(b"".join([frame for _, frame in made]))
        self.sent += count

    def _check(self, messages: bytes, count: int) -> None:
        """Sample the latency of `count` answers in `messages`; occasionally decode them all."""
        if count > len(self._unanswered):
            self.problems.append(f"{self.name}: more answers than requests")
            return
        answered = [self._unanswered.popleft() for _ in range(count)]
        self._sample(time.perf_counter_ns() - answered[0][1])
        if self._random.randrange(BLOCKS_UNREAD) == 0:
            self._read(messages, [name for name, _ in answered])

    def _sample(self, time_ns: int) -> None:
        """Keep an even sample of all times (Vitter, reservoir sampling, with the count of answers
        in place of the count of samples)."""
        if len(self.times_ns) < LATENCIES_KEPT:
            self.times_ns.append(time_ns)
        elif self._random.random() < LATENCIES_KEPT / self.answered:
            self.times_ns[self._random.randrange(LATENCIES_KEPT)] = time_ns

    def _read(self, messages: bytes, asked: Sequence[str]) -> None:
        reports = [
            read_report(message, 0)
            for message in FixDecoder().feed(messages)
            if message.msg_type in "89j3"
        ]
        answered = [name for report in reports if (name := answered_request(report)) is not None]
        self.answers_read += len(answered)
        if answered != list(asked) and len(self.problems) < 10:
            self.problems.append(f"{self.name}: asked {asked}, answered {answered}")


async def run_soak(
    seconds: float, clients: int, window: int, durability: str, folder: Path | None
) -> Facts:
    """Start an exchange (below `folder`, if given), load it, and look at it every ten seconds.
    Raises LocalExchangeError."""
    loop = asyncio.get_running_loop()
    sessions = [SoakSession(f"CLIENT{number}", window) for number in range(1, clients + 1)]
    async with temporary_exchange(with_durability(durability), parent=folder) as exchange:
        with ExitStack() as stack:
            for session in sessions:
                address = exchange.config.addresses.fix[0]
                transport, _ = await loop.create_connection(lambda: session, *address)  # noqa: B023
                stack.callback(transport.abort)
                await asyncio.wait_for(session.logged_on.wait(), LOGIN_TIMEOUT_S)
            facts = await _soak(exchange, sessions, seconds)
    parameters = {"durability": durability, "clients": clients, "window": window}
    return facts | parameters | {"host": host_facts()}


async def _soak(exchange: LocalExchange, sessions: Sequence[SoakSession], seconds: float) -> Facts:
    begin = await _look(exchange)
    begun_s = time.monotonic()
    for session in sessions:
        session.start()
    rates = await _rates(exchange, sessions, begun_s + seconds)
    seconds = time.monotonic() - begun_s
    answered = sum(session.answered for session in sessions)
    for session in sessions:
        session.stop()
    waits = [asyncio.create_task(session.all_answered.wait()) for session in sessions]
    await asyncio.wait(waits, timeout=ANSWER_TIMEOUT_S)
    await exchange.wait_until_level()
    end = await _look(exchange)
    problems = [problem for session in sessions for problem in session.problems]
    problems += [f"{s.name} lost its connection" for s in sessions if s.lost_connection]
    problems += [f"{event['process']} ended unexpectedly" for event in exchange.exited]
    elections = end["term"] - begin["term"]
    if elections:
        problems.append(f"{elections} elections without any fault")
    return {
        "seconds": round(seconds, 1),
        "orders_per_s": round(answered / seconds),
        "python_share": await python_share(exchange),
        "orders_per_s_least": min(rates, default=None),
        "acked": sum(session.answered for session in sessions),
        "answers_read": sum(session.answers_read for session in sessions),
        "lost": sum(max(0, session.sent - session.answered) for session in sessions),
        "duplicated": sum(max(0, session.answered - session.sent) for session in sessions),
        "elections": elections,
        "leader": [begin["leader"], end["leader"]],
        "hash_equal": await hashes_equal(exchange, HASH_TIMEOUT_S),
        "ack_us": percentiles([t for s in sessions for t in s.times_ns], NS_PER_US),
        **{
            size: {
                name: {"begin": begin[size].get(name), "end": n} for name, n in end[size].items()
            }
            for size in ("memory_bytes", "journal_bytes", "disk_bytes")
        },
        "entry": "fix",
        "nodes": len(exchange.config.node_ids),
        "problems": problems,
    }


async def _rates(
    exchange: LocalExchange, sessions: Sequence[SoakSession], deadline_s: float
) -> list[int]:
    """Wait until the deadline; returns requests answered per second in each SAMPLE_S."""
    rates: list[int] = []
    last_s, last_answered = time.monotonic(), 0
    while (left_s := deadline_s - time.monotonic()) > 0 and not any(
        session.lost_connection for session in sessions
    ):
        await asyncio.sleep(min(SAMPLE_S, left_s))
        now_s, answered = time.monotonic(), sum(session.answered for session in sessions)
        if left_s >= SAMPLE_S or not rates:
            rates.append(round((answered - last_answered) / (now_s - last_s)))
        last_s, last_answered = now_s, answered
        seen = await _look(exchange)
        memory_mb = round(sum(seen["memory_bytes"].values()) / 1e6)
        say(f"{answered} answered, {rates[-1]}/s, term {seen['term']}, {memory_mb} MB in memory")
    return rates


async def _look(exchange: LocalExchange) -> Facts:
    """Sample the leader, the term, and all sizes that might grow."""
    statuses = await exchange.statuses()
    names = [process.name for process in exchange.config.processes()]
    return {
        "leader": leader_of(statuses),
        "term": max((int(status["term"]) for status in statuses.values()), default=0),
        "memory_bytes": per_process(exchange, resident_bytes),
        "journal_bytes": {
            f"node-{node_id}": int(status["journal_bytes"]) for node_id, status in statuses.items()
        },
        "disk_bytes": {name: _disk_bytes(exchange.config.data_dir / name) for name in names},
    }


def _disk_bytes(folder: Path) -> int:
    """Space that the files below a folder take; files come and go meanwhile."""
    total = 0
    for path in folder.rglob("*"):
        with suppress(FileNotFoundError):
            total += 512 * path.stat().st_blocks
    return total
