"""The readers' filter and decoder, the store and the history, with and without the compiled core.

`python -m record_twins FIRST_SEED LAST_SEED STEPS` is the long form, for `make fuzz`.
"""

from __future__ import annotations

import sqlite3
import sys
import tempfile
from collections import Counter, defaultdict
from contextlib import closing, suppress
from itertools import pairwise
from pathlib import Path
from random import Random
from unittest.mock import patch

from store_lab import DAY_NS, START_NS, ZONE, applied, batches_of, write
from support.store_check import assert_equal_stores
from support.twins import in_a_log

from replicated_exchange import native
from replicated_exchange.cluster import reader
from replicated_exchange.cluster.client_port.readers import Reading
from replicated_exchange.cluster.codec import (
    CodecError,
    FrameKind,
    Read,
    decode_node_frame,
    pack,
    unpack,
)
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.marketdata import feed_orders
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms.accounts.fee_rates import LIQUIDITIES
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import EVENT_TYPES
from replicated_exchange.oms.sources import Source
from replicated_exchange.posttrade.history.recorder import Recorder
from replicated_exchange.posttrade.store import mapping, schema, sqlite
from replicated_exchange.posttrade.store.database import Location

from random_accounts import account_commands  # isort: skip
from random_commands import timed_commands  # isort: skip

MEMOS = (
    *(b"", b"F", b"F528=A\x01", b"F448=T\xe9\x01447=P\x01452=12\x01529=5\x011724=5\x012594=2\x01"),
    *(b"O", b"O0YAxyz", b"O0YPabc", b"U0Y", Source("web-1", "[::1]:80", "\u00fc\0").memo()),
)
NAMES = ("\u00fc", "a\0b", "\x7f", "n" * 500, "n" * 501, "")
VALUES = (
    *(None, True, 1.5, -1, 0, 2, 2**63 - 1, 2**63, -(2**63), b"", b"F", *NAMES),
    *((), (0,), (1, "x"), ((1,),), ("list", 1, 2), {"a": 1}),
)
_WITH_MEMO = (EventKind.ORDER_ACCEPTED, EventKind.ORDER_CANCELED, EventKind.ORDER_REPLACED)


def history(seed: int, steps: int) -> list[ReadBatch]:
    """Three days of random commands with fees and busts, in log entries of random size."""
    chance = Random(seed)
    script = timed_commands(account_commands(seed, 0.002), steps, has_history=True)
    rates = [("standard", int(each), False, 3_050, 7) for each in LIQUIDITIES.values()]
    fees = CommandKind.SET_FEES, ("standard",), tuple(rates), (), True
    script.insert(steps // 5, (script[steps // 5][0], fees))
    entries: list[list] = [[]]
    for events in applied((now_ns, in_a_log(command)) for now_ns, command in script):
        entries[-1] += (varied(chance, event) for event in unpack(pack(events)))
        if chance.random() < 0.03:
            entries[-1].append(member_change(chance, entries[-1]))
        if chance.random() < 0.2:
            entries.append([])
    return batches_of(entries, 2 * DAY_NS)


def varied(chance: Random, event: tuple) -> tuple:
    """The event, perhaps with the memo of a gateway or with a name that must be escaped."""
    if event[0] not in _WITH_MEMO or chance.random() < 0.5:
        return event
    named = EVENT_TYPES[event[0]].tuple_class(*event)._replace(memo=chance.choice(MEMOS))
    if chance.random() < 0.05:
        # No gateway takes an order's name away, so the store reads an empty one as no change.
        is_request = event[0] == EventKind.ORDER_CANCELED and named.orig_cl_ord_id
        if (name := chance.choice(NAMES)) or is_request or event[0] == EventKind.ORDER_ACCEPTED:
            named = named._replace(cl_ord_id=name)
    return tuple(named)


def member_change(chance: Random, events: list[tuple]) -> tuple:
    """An event that changes the origin or the firm of the next orders of a recent session."""
    entered = (each for each in reversed(events) if each[0] == EventKind.ORDER_ACCEPTED)
    _, session, _, _, account, *_ = next(entered, (0, "S", "", 0, "A"))
    text = f"{chance.choice(NAMES)}{chance.randrange(9)}"
    if chance.random() < 0.5:
        return int(EventKind.ACCOUNTS_DEFINED), "", ((account, text, 0),)
    fields = EVENT_TYPES[EventKind.SESSION_OPENED].tuple_class._fields
    given = {"kind": int(EventKind.SESSION_OPENED), "owner": session, "gateway_id": text}
    return tuple((dict.fromkeys(fields, "") | given).values())


def piece_of(batches: list[ReadBatch]) -> bytes:
    records = [
        (index, place.epoch, time_ns, place.number, [n for n, _ in events], [e for _, e in events])
        for index, time_ns, events, place, _ in batches
    ]
    return pack((FrameKind.PIECE, 1, 0, records))


def packed(batches: list[ReadBatch]) -> list[ReadBatch]:
    """The batches as a reader with `keeps_packed` gets them, each in a piece of its own."""

    def of(batch: ReadBatch) -> ReadBatch:
        piece = native.core.read_piece(piece_of([batch]), FrameKind.PIECE, NumberedEvents)
        return batch._replace(events=piece[2][0][-1]) if piece else batch

    return list(map(of, batches))


def damaged(chance: Random, data: bytes) -> bytes:
    changed = bytearray(data)
    for _ in range(chance.choice((0, 1, 1, 2))):
        at = chance.randrange(len(changed) + 1)
        changed[at : at + chance.choice((0, 1, 1, 1, 9))] = chance.randbytes(chance.randrange(2))
    return bytes(changed)


def compare_filters(seed: int, batches: list[ReadBatch]) -> Counter:
    chance, counts = Random(seed), Counter()
    for batch in batches:
        events = [event for _, event in batch.events]
        kinds, hidden, owners = (
            frozenset(event[field] for event in events if chance.random() < share)
            for field, share in ((0, 0.8), (0, 0.2), (1, 0.5))
        )
        wishes = kinds, hidden, chance.choice((None, owners))
        reading = Reading(Read("", "", wishes[2], None, None, None), kinds, hidden, print, print)
        first = chance.choice((1, 120, 2**32 - 3))
        asked = damaged(chance, pack(events)), first, first + chance.choice((0, 0, 3))
        selected = native.core.select_events(*asked, *wishes)
        counts["records", selected is not None] += 1
        if selected is not None:
            assert selected == reading.select(*asked), asked
    return counts


def compare_decoders(seed: int, batches: list[ReadBatch]) -> Counter:
    chance, counts = Random(seed), Counter()
    for start in range(len(batches)):
        *head, records = unpack(piece_of(batches[start : start + 2]))
        if chance.random() < 0.5:  # as when no event is left out
            records = [(*record[:4], (), record[5]) for record in records]
        body = damaged(chance, pack((*head, records)))
        piece = native.core.read_piece(body, FrameKind.PIECE, NumberedEvents)
        counts["pieces", piece is not None] += 1
        if piece is not None:
            _, standing, last, records = decode_node_frame(body)
            found = [(*record[:-1], list(record[-1])) for record in piece[2]]
            assert repr((*piece[:2], found)) == repr((standing, last, reader._numbered(records)))
    return counts


def compare_stores(seed: int, batches: list[ReadBatch], one: Location, other: Location) -> None:
    """Python alone writes `one` at once. The core helps to write `other` in several parts."""
    ends = [0, *sorted(Random(seed).sample(range(1, len(batches)), 3)), len(batches)]
    with patch.object(native, "IS_COMPILED", new=False):
        write(one, batches)
    write(other, *(packed(batches[start:end]) for start, end in pairwise(ends)))
    assert_equal_stores(one, other)


def rows_of(batches: list[ReadBatch]) -> tuple[dict | type, int]:
    """The rows, or the class of the exception; and how many order events the core has taken."""
    try:
        changes = mapping.Mapper(Calendar(ZONE), mapping.Memory(), {}).changes_of(batches)
    except (TypeError, ValueError, LookupError, AttributeError) as error:
        return type(error), 0
    earlier = [*changes.earlier_orders, *(changes.packed_earlier_orders or ())]
    rows = defaultdict(Counter)
    for table, some in (*changes.rows.items(), *changes.packed_rows.items(), ("earlier", earlier)):
        rows[table].update(map(repr, unpack(pack(list(some)))))
    found = {name: some for name, some in rows.items() if some} | {"last": changes.last_event}
    return found, len(changes.packed_rows.get(schema.ORDER_EVENTS, ()))


def compare_wrong_events(seed: int, batches: list[ReadBatch]) -> Counter:
    """An order event or a trade with one wrong field, behind the first order of a day."""
    chance, counts = Random(seed), Counter()
    events = [event for batch in batches for _, event in batch.events]
    accepted = next(event for event in events if event[0] == EventKind.ORDER_ACCEPTED)
    opening = (*accepted[:3], 1, *accepted[4:])
    for place, event in enumerate(events):
        if event[0] not in mapping._PLACES or event[3] == 1:
            continue
        at, value = chance.randrange(1, len(event) + 1), chance.choice(VALUES)
        wrong = chance.choice((event[:at], *[(*event[:at], value, *event[at + 1 :])] * 5))
        others = [each for each in events[place + 1 : place + 2] if each[0] == event[0] == 2]
        numbered = list(enumerate((opening, *chance.sample([wrong, *others], 1 + len(others))), 1))
        batch = [ReadBatch(1, START_NS, numbered, Position(0, 1, len(numbered)), 0)]
        found, taken = rows_of(packed(batch))
        assert found == rows_of(batch)[0], numbered
        counts["wrong events", taken > 0] += 1
    return counts


def compare_wrong_rows(seed: int, steps: int) -> Counter:
    """Rows that the core accepts arrive in SQLite as Python reads them. Others do no harm."""
    chance, counts = Random(seed), Counter()
    plain = [each for each in VALUES if type(each) in (int, str)]
    with closing(sqlite._connect(":memory:", writes=True)[0]) as db:
        db.execute("CREATE TABLE t (a, b)")
        statements = "INSERT INTO t VALUES (?, ?), (?, ?)", 2, "INSERT INTO t VALUES (?, ?)"
        for _ in range(steps):
            values = chance.choice((VALUES, plain, plain))
            data = damaged(chance, pack([chance.choices(values, k=2) for _ in range(3)]))
            db.execute("DELETE FROM t")
            with suppress(ValueError):
                native.core.copy_data(data)
            with suppress(sqlite3.IntegrityError):
                db.execute("SELECT run_for_rows(?, ?, ?, ?)", (data, *statements))
            counts["rows", is_valid := native.core.are_rows(data, 2)] += 1
            with suppress(CodecError):  # msgspec makes no text that is not UTF-8
                if is_valid and len(rows := unpack(data)) > 1:
                    assert db.execute("SELECT * FROM t").fetchall() == list(rows)
    return counts


def compare_histories(batches: list[ReadBatch]) -> Counter:
    reference = Recorder(ZONE, ItchFeed(), feed_orders.FeedOrders())
    twin, counts = Recorder(ZONE, ItchFeed(), feed_orders.new_orders()), Counter()
    for batch, in_core in zip(batches, packed(batches), strict=True):
        reference.take(batch)
        twin.take(in_core)
        new = twin.drain()
        assert (new, twin.day) == (reference.drain(), reference.day)
        counts.update(trades=len(new.trades), quotes=len(new.quotes), busts=len(new.busts))
    assert twin.snapshot().split(b"\n", 1)[1] == reference.snapshot().split(b"\n", 1)[1]
    return counts


def main(first_seed: int, last_seed: int, steps: int) -> None:
    counts = Counter()
    for seed in range(first_seed, last_seed + 1):
        batches = history(seed, 3 * steps)
        with tempfile.TemporaryDirectory() as folder:
            compare_stores(seed, batches, *(Location(Path(folder, name)) for name in "ab"))
        compare_histories(batches)
        for turn in (2 * seed, 2 * seed + 1):
            counts += compare_filters(turn, batches) + compare_decoders(turn, batches)
            counts += compare_wrong_events(turn, batches) + compare_wrong_rows(turn, steps)
    for name in sorted({name for name, _ in counts}):
        taken = counts[name, True]
        print(f"{name}: the core took {taken} of {taken + counts[name, False]}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
