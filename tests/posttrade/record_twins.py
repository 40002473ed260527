"""The readers' filter and decoder, the store and the history, with and without the compiled core.

`python -m record_twins FIRST_SEED LAST_SEED STEPS` is the long form, for `make fuzz`.
"""

from __future__ import annotations

import json
import sqlite3
import struct
import sys
import tempfile
from collections import Counter, defaultdict
from contextlib import closing, suppress
from itertools import pairwise
from pathlib import Path
from random import Random
from unittest.mock import patch

import msgpack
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
from replicated_exchange.cluster.storage.event_store import _HEADER
from replicated_exchange.marketdata import feed_orders
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.native.events import NumberedEvents, kinds_in
from replicated_exchange.oms.accounts.fee_rates import LIQUIDITIES
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import EVENT_TYPES
from replicated_exchange.oms.sources import Source
from replicated_exchange.posttrade.history.recorder import Recorder
from replicated_exchange.posttrade.store import mapping, schema, sqlite
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.surveillance.books import Book

from random_accounts import account_commands  # isort: skip
from random_commands import timed_commands  # isort: skip

MEMOS = (
    *(b"", b"F", b"F528=A\x01", b"F448=T\xe9\x01447=P\x01452=12\x01529=5\x011724=5\x012594=2\x01"),
    *(b"O", b"O0YAxyz", b"O0YPabc", b"U0Y", Source("web-1", "[::1]:80", "\u00fc\0").memo()),
)
_FIELDS_OF_MEMOS = (
    *("448=FIRM", "448=7", "448=", f"448={'c' * 70}", "447=D", "452=3", "452=12", "452=", "76=B"),
    *("109=C", "439=F", "440=A", "523=desk", "803=4", "528=A", "528=P", "47=W", "529=5", "97=Y"),
    *("1724=5", "2594=2", "2595=N", "2595=Y"),
    *("453=1", "802=1", "526=s", '58=a "b" \\', "9001=", "9001=x=y", "20001=z"),
)
_ODD_FIELDS = (
    *('448=a"b', "448=a\\b", "447=\xe9", "523=\x7f", "448", "0448=x", "x=1", "", "452=x"),
    *("526=\xe9", "9001", "0=x", "\x01".join(["9001=x"] * 65)),
    *(
        "452=4294967299",
        "4294967744=x",
        "448=a=b",
        "\x01".join(["448=x"] * 17),
        "528=" + "A" * 1_020,
    ),
    "\x01".join(["523=s"] * 5),
)
NAMES = ("\u00fc", "a\0b", "\x7f", "n" * 500, "n" * 501, "")
VALUES = (
    *(None, True, 1.5, -1, 0, 2, 2**63 - 1, 2**63, -(2**63), b"", b"F", *NAMES),
    *((), (0,), (1, "x"), ((1,),), ("list", 1, 2), {"a": 1}),
)
_WITH_MEMO = (
    *(EventKind.ORDER_ACCEPTED, EventKind.ORDER_CANCELED, EventKind.ORDER_REPLACED),
    *(EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED),
)


def fix_memo(chance: Random) -> bytes:
    """Parties and other fields in any order. Some have values that the core leaves to Python."""
    fields = ["448=FIRST"] * chance.randrange(2) + chance.choices(
        _FIELDS_OF_MEMOS, k=chance.randrange(9)
    )
    if chance.random() < 0.3:
        fields.insert(chance.randrange(len(fields) + 1), chance.choice(_ODD_FIELDS))
    return b"F" + "\x01".join(fields).encode("latin-1") + chance.choice((b"\x01", b"\x01", b""))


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
    memo = chance.choice(MEMOS) if chance.random() < 0.5 else fix_memo(chance)
    named = EVENT_TYPES[event[0]].tuple_class(*event)._replace(memo=memo)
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
    for start in range(len(batches)):
        entries = [[event for _, event in each.events] for each in batches[start : start + 3]]
        kinds, hidden, owners = (
            frozenset(event[field] for event in entries[0] if chance.random() < share)
            for field, share in ((0, 0.8), (0, 0.2), (1, 0.5))
        )
        first, stored = chance.choice((1, 120, 2**32 - 3)), []
        after = Position(number=first - 1 + chance.choice((0, 0, 3)))
        request = Read("", "", chance.choice((None, owners)), None, None, after)
        group = chance.choice((None, lambda owner: owner < "C"))
        reading = Reading(request, kinds, hidden, print, print, group)
        for events in entries:
            stored.append(_HEADER.pack(0, start, 7, START_NS, first, len(events)) + pack(events))
            first += len(events)
        stored[at] = damaged(chance, stored[(at := chance.randrange(len(stored)))])
        wishes = kinds, hidden, reading._test_of_owners()
        made = native.core.make_piece(tuple(stored), reading.next_event_seq, *wishes)
        counts["records", made is not None] += 1
        arrays = [each[_HEADER.size :] for each in stored]
        found = native.core.kinds_in(*arrays)
        with patch.object(native, "IS_COMPILED", new=False):
            assert found is None or list(found) == list(kinds_in(*arrays))
            if made is not None:
                piece = reading.piece_of(stored)
                assert (made[1], values_of(made[0])) == (reading.next_event_seq, values_of(piece))
    return counts


def values_of(data: bytes) -> str:
    """Damage may have given an array a longer head, which only Python would copy."""
    return repr(msgpack.unpackb(data, raw=True, strict_map_key=False, object_pairs_hook=list))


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
        if event[0] not in (*mapping._OF_ORDERS, *_WITH_MEMO) or event[3] == 1:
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
        statements = (
            "SELECT run_for_rows(?, 'INSERT INTO t VALUES (?, ?)')",
            "INSERT INTO t SELECT c0, c1 FROM packed_rows(?, 2)",
        )
        for _ in range(steps):
            values = chance.choice((VALUES, plain, plain))
            data = damaged(chance, pack([chance.choices(values, k=2) for _ in range(3)]))
            db.execute("DELETE FROM t")
            with suppress(ValueError):
                native.core.copy_data(data)
            with suppress(sqlite3.IntegrityError):
                db.execute(chance.choice(statements), (data,))
            counts["rows", is_valid := native.core.are_rows(data, 2)] += 1
            with suppress(CodecError):  # msgspec makes no text that is not UTF-8
                if is_valid:
                    rows = unpack(data)
                    assert db.execute("SELECT * FROM t").fetchall() == list(rows)
    return counts


def recorded(recorder: Recorder, batches: list[ReadBatch], counts: Counter) -> tuple | type:
    """The rows and the state after some batches, or the class of the exception."""
    place = 0
    try:
        while place < len(batches):
            stop = recorder.take_usual(batches, place)
            counts["in the core"] += stop - place
            if stop == place:
                recorder.take(batches[place])
            place = max(stop, place + 1)
    except (TypeError, ValueError, LookupError, OverflowError, struct.error) as error:
        return type(error)
    new, (head, books) = recorder.drain(), recorder.snapshot().split(b"\n", 1)
    counts.update(trades=len(new.trades), quotes=len(new.quotes), busts=len(new.busts))
    facts = json.loads(head)
    facts["quoted"].sort()
    return b"".join(new.runs), new.trades, new.quotes, new.busts, facts, books


def with_wrong_book_event(chance: Random, batch: ReadBatch) -> ReadBatch:
    """One is repeated, as for an order of the day before, or has a wrong field."""
    events = list(batch.events)
    kinds = range(EventKind.BOOK_ADDED, EventKind.BOOK_REPLACED + 1)
    if places := [place for place, (_, event) in enumerate(events) if event[0] in kinds]:
        number, event = events[place := chance.choice(places)]
        at, value = chance.randrange(2, len(event)), chance.choice((0, 1, 999, 2**40, -1, "", None))
        wrong = number, (*event[:at], value, *event[at + 1 :])
        events[place : place + 1] = chance.choice(([events[place]] * 2, [wrong]))
    return batch._replace(events=events)


def compare_histories(seed: int, batches: list[ReadBatch]) -> Counter:
    def recorders(state: bytes) -> list[Recorder]:
        both = feed_orders.FeedOrders(), feed_orders.new_orders()
        return [Recorder(ZONE, ItchFeed(), orders, state) for orders in both]

    def compare(reference: Recorder, twin: Recorder, some: list[ReadBatch]) -> bool:
        expected = recorded(reference, some, Counter())
        assert recorded(twin, packed(some), counts) == expected
        return isinstance(expected, tuple)

    chance, counts, pair = Random(seed), Counter(), recorders(b"")
    for start in range(0, len(batches), 4):
        time_ns = batches[start].time_ns
        some = [
            each._replace(time_ns=time_ns + chance.randrange(10**9))
            for each in batches[start : start + 4]
        ]
        wrong = [with_wrong_book_event(chance, some[0]), *some[1:]]
        counts["refused"] += not compare(*recorders(pair[0].snapshot()), wrong)
        assert compare(*pair, some)
    return counts


def compare_pictures(seed: int, steps: int) -> Counter:
    """The journal of a book, also with changes that no event makes."""
    chance, counts = Random(seed), Counter()
    for _ in range(steps // 20):
        book, odd = Book(), chance.choice(((), (), (0,), (2**63 - 1, -(2**63))))
        for number in range(1, chance.randrange(90)):
            key, time_ns = chance.randrange(-14, 15), number // 3 * 10**9
            shares = chance.choice((1, 5, -2, -book.shares.get(key, -1), *odd))
            note = chance.choice((book.change, book.change, book.note_trade))
            with suppress(OverflowError):
                note(number, time_ns, key, shares)
        book.keep_entries(chance.choice((20, 100)))
        span = [(at, at // 3 * 10**9) for at in sorted(chance.choices(range(90), k=2))]
        counts["pictures", bool(book._replayed_in_core(book.journal, (1, 0, 0)))] += 1
        with patch.object(native, "IS_COMPILED", new=False):
            expected = book.picture(*span)
        assert book.picture(*span) == expected
        noise = (chance.randbytes(chance.randrange(200)) for _ in range(2))
        native.core.replay_book(*noise, 0, 0, 2**62, 10)
    return counts


def main(first_seed: int, last_seed: int, steps: int) -> None:
    counts = Counter()
    for seed in range(first_seed, last_seed + 1):
        batches = history(seed, 3 * steps)
        with tempfile.TemporaryDirectory() as folder:
            compare_stores(seed, batches, *(Location(Path(folder, name)) for name in "ab"))
        compare_histories(seed, batches)
        counts += compare_pictures(seed, steps)
        for turn in (2 * seed, 2 * seed + 1):
            counts += compare_filters(turn, batches) + compare_decoders(turn, batches)
            counts += compare_wrong_events(turn, batches) + compare_wrong_rows(turn, steps)
    for name in sorted({name for name, _ in counts}):
        taken = counts[name, True]
        print(f"{name}: the core took {taken} of {taken + counts[name, False]}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
