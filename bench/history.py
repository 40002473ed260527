"""Measures the history on one large day: python -m bench.history [ORDERS]."""

from __future__ import annotations

import random
import sys
import tempfile
import time
from collections.abc import Iterator
from datetime import UTC
from itertools import islice
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.feed_orders import new_orders
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.posttrade.history.database import reading
from replicated_exchange.posttrade.history.export import export
from replicated_exchange.posttrade.history.files import Files, offered_types
from replicated_exchange.posttrade.history.pages import Selection, page
from replicated_exchange.posttrade.history.recorder import KINDS, Recorder
from replicated_exchange.posttrade.history.rows import Series
from replicated_exchange.posttrade.history.writer import HistoryWriter

_DATE, _START_NS = "2026-01-05", 1_767_605_400 * 10**9
_STEP_NS: Final = 1_000_000
_PER_WRITE: Final = 1_000


def _commands(orders: int) -> Iterator[tuple[Any, ...]]:
    instruments = (("AAPL", 1, 100, 1, 100_0000, 1_000, 999_999),)
    yield 30, instruments, (("ACC1", "FIRM1", 999_999, 10**15),), (("CLIENT1", "ACC1"),)
    yield 31, "", 2, ""
    chance = random.Random(1).randint
    for number in range(1, orders + 1):
        terms = ("AAPL", chance(1, 2), 2, 0, chance(1, 500), 100_0000 + 100 * chance(-2, 2))
        yield 1, "CLIENT1", number, "", str(number), *terms


def _batches(orders: int) -> Iterator[ReadBatch]:
    """One order in each log entry, which makes the most quotes."""
    machine, event_seq = ExchangeStateMachine(), 0
    for index, command in enumerate(_commands(orders)):
        time_ns = _START_NS + index * _STEP_NS
        events = list(enumerate(machine.apply(command, time_ns), event_seq + 1))
        event_seq += len(events)
        wanted = [each for each in events if each[1][0] in KINDS]
        yield ReadBatch(index, time_ns, wanted, Position(0, 1, event_seq), 0)


def main(orders: int, folder: Path) -> None:
    """Print CPU times."""
    writer = HistoryWriter(
        folder, lambda state: Recorder(UTC, ItchFeed(), new_orders(), state), 400, 1 << 40
    )
    writer.open()
    batches, used_s = _batches(orders), 0.0
    while some := list(islice(batches, _PER_WRITE)):
        started_s = time.process_time()
        writer.write(some)
        used_s += time.process_time() - started_s
    writer.close()
    with reading(folder) as database:
        [day], size = database.days(), database.used_bytes()
    print(f"{day.messages:,} messages: {day.messages / used_s:,.0f} a second, {size:,} bytes")
    middle_ns = _START_NS + orders // 2 * _STEP_NS
    for title, length_ns in (("100 ms of quotes", 10**8), ("10,000 quotes", 10**12)):
        times = (middle_ns, middle_ns + length_ns)
        started_s = time.process_time()
        with reading(folder) as database:
            page(database, Selection(Series.QUOTES, ["AAPL"], *times, 10_000, False, ""))
        print(f"{title}: {1_000 * (time.process_time() - started_s):.1f} ms")
    for name in (each.name(_DATE) for each in offered_types()):
        started_s = time.process_time()
        export(folder, _DATE, [name], is_complete=True)
        size = Files(folder).of(_DATE)[name][0].size
        print(f"{name}: {time.process_time() - started_s:.1f} s, {size:,} bytes")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(int(sys.argv[1]) if sys.argv[1:] else 500_000, Path(scratch))
