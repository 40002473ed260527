"""Feed surveillance a crowd that overflows its tables, and print its speed and its memory.

    python -m bench.surveillance [--events N] [--accounts N] [--instruments N]

The events come at 50,000 a second of the exchange's time, 20 commands in a log entry. The CPU time
is that of the rules, the file of alerts and its checkpoints. It leaves out making the events. The
memory is the process's.
"""

from __future__ import annotations

import argparse
import resource
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import count, islice
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Final

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.matching.types import BUY, DAY, SELL, TimeInForce
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms.events import BookingReason, CancelReason, Event, EventKind, Liquidity
from replicated_exchange.posttrade.surveillance.writer import AlertWriter

START_NS: Final = 1_799_071_200 * 10**9
EVENT_NS: Final = 20_000
PRICE: Final = 50_0000
ROUNDS: Final = 10
ENTRY_COMMANDS: Final = 20
_RECENT: Final = 5_000
"""Cancels and trades choose among so many orders. An order that leaves them rests for good."""
_MEMOS: Final = (b"", b"", b"F528=P", b"F528=A\x01109=CLIENT")
_ACCEPTED, _EXECUTED = int(EventKind.ORDER_ACCEPTED), int(EventKind.ORDER_EXECUTED)


def crowd(accounts: int, instruments: int) -> Iterator[list[Event]]:
    """Yield the events of one command after the other. Of 100 commands, 70 add an order, 17 cancel
    one, 11 trade and 2 deposit. Each has a random account and a random instrument. A quarter of the
    orders have a client code, and one in 100 is for the closing auction."""
    random, recent = Random(1).random, list[Event]()
    symbols = [f"S{number}" for number in range(instruments)]
    locates = {symbol: locate for locate, symbol in enumerate(symbols, 1)}
    rules = 1, 100, 0  # the lot size, the tick size, and no reference price
    yield [(int(EventKind.INSTRUMENT_ADDED), "", *each, *rules) for each in locates.items()]
    for number in count(1):
        draw, account = 100 * random(), f"ACC{int(random() * accounts)}"
        memo = _MEMOS[int(random() * len(_MEMOS))]
        if draw < 70 or not recent:
            symbol, side = symbols[int(random() * instruments)], BUY if random() < 0.5 else SELL
            shares, away = 100 * int(random() ** -0.7), 100 + 100 * int(random() * 50)
            price = PRICE + (-away if side == BUY else away)
            time_in_force = DAY if number % 100 else TimeInForce.AT_THE_CLOSE
            terms = number, account, symbol, int(side), 2, int(time_in_force), shares, price
            if len(recent) == _RECENT:
                _pop(recent, random())
            recent.append(terms)
            added = int(EventKind.BOOK_ADDED), "", locates[symbol], number, int(side), shares, price
            yield [(_ACCEPTED, "", "", *terms, 0, shares, 0, 0, number, memo), added]
        elif draw < 87:
            terms = _pop(recent, random())
            canceled = "", "", *terms, 0, 0, 0, 4, terms[0], "", terms[6], int(CancelReason.USER)
            deleted = int(EventKind.BOOK_DELETED), "", locates[terms[2]], terms[0]
            yield [(int(EventKind.ORDER_CANCELED), *canceled), deleted]
        elif draw < 98:
            terms = _pop(recent, random())
            order_id, _, symbol, side, _, _, shares, price = terms
            side = int(SELL if side == BUY else BUY)
            taker = number, account, symbol, side, 2, int(TimeInForce.IOC), shares, price
            filled, trade = (shares, 0, shares * price, 2), (shares, price, number)
            yield [
                (_ACCEPTED, "", "", *taker, 0, shares, 0, 0, number, memo),
                (_EXECUTED, "", "", *terms, *filled, order_id, *trade, int(Liquidity.ADDED)),
                (_EXECUTED, "", "", *taker, *filled, number, *trade, int(Liquidity.REMOVED)),
            ]
        else:
            booked = number, account, int(BookingReason.DEPOSIT), int(random() * 20_000_0000) + 1
            yield [(int(EventKind.ACCOUNT_BOOKED), "", *booked, "", 0, 0, 0, 0, 0, "")]


def _pop(orders: list[Event], draw: float) -> Event:
    at = int(draw * len(orders))
    orders[at], orders[-1] = orders[-1], orders[at]
    return orders.pop()


def batches_of(commands: Iterator[list[Event]]) -> Iterator[ReadBatch]:
    event_seq = 0
    for index, events in enumerate(commands):
        numbered = list(enumerate(events, event_seq + 1))
        event_seq += len(events)
        time_ns = START_NS + event_seq * EVENT_NS
        yield ReadBatch(index, time_ns, numbered, Position(0, 1, event_seq), 0)


def packed(events: Sequence[tuple[int, Event]]) -> Sequence[tuple[int, Event]]:
    """Numbered events as surveillance gets them from its reader: packed, if there is a core."""
    frame = pack([1, 0, 0, 0, [part for each in events for part in each]])
    found = NumberedEvents.of_frame(frame, 1) if native.IS_COMPILED else None
    return found[-1] if found else events


def _entry(batches: Iterator[ReadBatch]) -> ReadBatch:
    """One log entry with the events of the next commands."""
    some = list(islice(batches, ENTRY_COMMANDS))
    return some[-1]._replace(events=packed([each for batch in some for each in batch.events]))


def _peak_mib() -> int:
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak >> (20 if sys.platform == "darwin" else 10)


def main() -> None:
    parser = argparse.ArgumentParser(description="The speed and the memory of surveillance.")
    parser.add_argument("--events", type=int, default=4_000_000)
    parser.add_argument("--accounts", type=int, default=100_000)
    parser.add_argument("--instruments", type=int, default=1_000)
    options = parser.parse_args()
    if min(options.events, options.accounts, options.instruments) < 1:
        parser.error("--events, --accounts and --instruments must be at least 1")
    batches, taken, all_s = batches_of(crowd(options.accounts, options.instruments)), 0, 0.0
    print("    events  per CPU second  peak MiB  forgotten  alerts")
    with (
        TemporaryDirectory(prefix="surveillance-") as folder,
        closing(AlertWriter(Path(folder) / "alerts.db")) as writer,
    ):
        writer.open()
        for part in range(1, ROUNDS + 1):
            before, cpu_s = taken, 0.0
            while taken == before or taken < options.events * part // ROUNDS:
                some = [_entry(batches) for _ in range(50)]
                started_s = time.process_time()
                writer.write(some)
                cpu_s += time.process_time() - started_s
                taken = some[-1].position.number
            facts, all_s = writer.facts(), all_s + cpu_s
            print(
                f"{taken:10,}  {(taken - before) / cpu_s:14,.0f}  {_peak_mib():8,}  "
                f"{facts['forgotten_total']:9,}  {facts['open_alerts']:6,}",
                flush=True,
            )
    print(f"all: {taken / all_s:,.0f} events per CPU second")


if __name__ == "__main__":
    main()
