"""Single messages and events, most of them wrong, offered to the compiled core.

The core may leave anything to Python. Whatever it takes, Python must take with the same result.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from datetime import UTC
from random import Random

from fix_random import ISINS, RandomClient, custom_tags_of, damaged, frame, mutated
from support.fake_cluster import START_NS

from replicated_exchange import native
from replicated_exchange.clients.fix_client import SentMessages
from replicated_exchange.cluster.codec import FrameKind, pack, unpack
from replicated_exchange.gateway.audience import events_by_reader
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.report_templates import report_templates
from replicated_exchange.gateway.fix.application.reports import application_message
from replicated_exchange.gateway.fix.application.request_templates import RequestTemplates
from replicated_exchange.gateway.fix.application.requests import Sender, translate
from replicated_exchange.gateway.fix.drop_copy import copied_message
from replicated_exchange.gateway.fix.session_layer.session import (
    FixSession,
    Received,
    Role,
    SessionState,
    Traffic,
)
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.protocols.fix import FixDecoder, FixEncoder, format_utc_timestamp

MESSAGES_PER_CLIENT = 500
SHARED_ISIN = dict.fromkeys(ISINS, ISINS["AAPL"])


def translate_mutated_requests(seed: int, count: int) -> Counter:
    chance, counted = Random(seed), Counter()
    shared = RequestTemplates("EXCH")
    for _ in range(count // MESSAGES_PER_CLIENT):
        number = chance.randrange(1, 1_000)
        dialect = DIALECTS[chance.choice(sorted(DIALECTS))].tolerating(custom_tags_of(number))
        client = RandomClient(chance, number, dialect.dictionary.name)
        shared.isins.set(chance.choice(({}, ISINS, {"AAPL": ISINS["AAPL"]}, SHARED_ISIN)))
        sender = Sender(client.comp_id, client.account, "", dialect, UTC, 60, 0, Notes())
        sender = sender._replace(isins=shared.isins)
        translator = shared.translator(sender)
        session = FixSession(
            Role.ACCEPTOR, "EXCH", client.comp_id, SentMessages(), Traffic(),
            dictionary=dialect.dictionary,
        )  # fmt: skip
        session.state, session.custom_tags = SessionState.ACTIVE, dialect.custom_tags
        for place in range(MESSAGES_PER_CLIENT):
            if place % 10 == 0:  # most mutations meet the template of their original
                now_ns = START_NS + chance.choice((0, chance.randrange(7 * 10**18)))
                seq = chance.randrange(1, 10 ** chance.randrange(1, 11))
                original = client.request(seq, now_ns)
            fields = original
            for _ in range(chance.choice((1, 1, 2)) if place % 10 else 0):
                fields = mutated(chance, fields, dialect.dictionary, now_ns)
            data = damaged(chance, frame(fields)) if chance.random() < 0.1 else frame(fields)
            session.next_in = seq
            stop, _ = native.core.fix_frames(data, 0, 8_192)
            # It is safe also with bytes that fix_frames has not accepted.
            _, taken, _, command = native.core.fix_commands(
                translator, data, 0, len(data), 1, session.allowance(now_ns)
            )
            messages = FixDecoder().feed(data[:stop] or data)
            assert bool(stop) <= len(messages), data
            counted["messages_in"] += 1
            if stop and taken:
                counted["compiled_in"] += 1
                received = session.receive(messages[0], now_ns, now_ns)
                assert received == Received(messages[0], seq, False), data
                commands = translate(messages[0], seq, format_utc_timestamp(now_ns), sender)
                assert [command] == list(map(pack, commands)), data
                assert not sender.notes, data
    return counted


ODD_ITEMS = (
    0, 1, 2, 3, 5, 12, 17, 67, 80, 127, 128, 10**4, 10**9 + 7, 2**32, 2**63, 2**64 - 1, -1,
    -(2**40), "", "x", "\xe9", "\u20ac", "a\x01b", "<205>", "<305>", "1-2", "x" * 40, "x" * 3_000,
    "1-", "-2", "1-2-3", "01-02", "1-" + "9" * 19, "1-" + "9" * 20, "1-\xb2",
    262_123_457, b"", b"O", b"U0YNname", b"O0YANN\x00", b"X" * 30, None, True, 0.5, (), (1,),
    ((1,),), {"a": 1}, b"F", b"F526=a", b"F526=\x01", b"F526=<216>\x01", b"F0526=a\x01",
    b"F77=R\x01528=M\x01", b"F448=A\x01452=1\x01", b"F453=1\x01448=A\x01452=122\x01",
    b"F58=\xe9\x01526=a\x01", b"F" + b"9001=a\x01" * 60,
)  # fmt: skip


def _with_odd_item(chance, values):
    at = chance.randrange(len(values))
    item = chance.choice((*ODD_ITEMS, chance.getrandbits(chance.randrange(1, 65))))
    if isinstance(values[at], tuple) and values[at]:
        item = _with_odd_item(chance, values[at])
    return (*values[:at], item, *values[at + (chance.random() < 0.95) :])


def odd_frame(chance: Random, event, share: float):
    """A frame with the event, and its packed events; None if the core does not read it. With the
    probability `share` the event has odd values, and with half of it the bytes are damaged."""
    while chance.random() < share:
        event = _with_odd_item(chance, tuple(event))
    event_seq = chance.getrandbits(chance.randrange(64)) + 1
    body = pack((FrameKind.EVENTS, 0, 0, 0, [event_seq, event]))
    if chance.random() < share / 2:
        body = damaged(chance, body)
    decoded = NumberedEvents.of_frame(body, FrameKind.EVENTS)
    return body, decoded[-1] if decoded else None


def report_damaged_events(seed: int, events: list, count: int) -> Counter:
    """Offer the core frames with odd values and damaged bytes. Each report that it makes must be
    that of Python."""
    chance, counted = Random(seed), Counter()
    encoder = FixEncoder("FIX.4.4", "EXCH", "CLIENT1")
    ways = [
        (reporter, dialect, report_templates(reporter, dialect, has_notes=False))
        for reporter in (application_message, copied_message)
        for version in DIALECTS.values()
        for dialect in (version, version.tolerating(("*",)))
    ]
    for _ in range(count):
        body, packed = odd_frame(chance, chance.choice(events), 0.5)
        if packed is None:
            continue
        with suppress(ValueError):
            events_by_reader(packed, {"CLIENT1": [1, 2]})
        times = chance.getrandbits(63), chance.getrandbits(61)
        transact_time, sending_time = map(format_utc_timestamp, times)
        reporter, dialect, templates = chance.choice(ways)
        *_, frames = native.core.fix_reports(
            templates, packed, 0, *times, encoder.header, 0, 7, 0, 1
        )
        counted["reports"] += 1
        if frames:
            counted["compiled_out"] += 1
            event_seq, event = unpack(body)[-1][:2]
            message = reporter(event, event_seq, transact_time, dialect, Notes())
            assert frames == encoder.encode(*message, 7, sending_time), f"{event}: {frames}"
    return counted
