"""The leader checks submissions and makes frames alike with and without the compiled core."""

from __future__ import annotations

from random import Random

import pytest

from replicated_exchange import native
from replicated_exchange.cluster.client_port import event_frames as frames
from replicated_exchange.cluster.client_port.submissions import reader_of
from replicated_exchange.cluster.codec import MARK_STATE, CodecError, pack, unpack
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.native.events import PackedEvents

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)

READER = reader_of(ExchangeService)
TERMS = (0, 0, 100, 0, 0, 2, 0, 0, 7, 1, 0)
ENTER = (1, "S1", 2, "", "name", "AAPL", 1, 2, 0, 100, 1_000_000)
REPLACE = (2, "S2", 2**40, "new", "name", "AAPL", 1, 2, 0, 100, 1_000_000)
FREQUENT = (
    *(ENTER, (*ENTER, TERMS), REPLACE, (*REPLACE, None, "17"), (*REPLACE, TERMS[:3])),
    (3, "S1", 300, "n" * 40, "name", "AAPL", 2),
    (5, "U1", 0, 9, "AAPL", 1, 2, 0, 100, 1_000_000, 0, 0, "", b"memo", TERMS),
    (6, "U1", 0, 9, 10, 0, 100, 1_000_000, 2, 0, "", b"m" * 300, (None, None, 5, *TERMS[2:])),
    (7, "U2", 0, 9, 0),
)
VALUES = (None, True, -1, 1.5, 2**64 - 1, "", "\u00fc", "x" * 1_024, "x" * 1_025, b"", b"x" * 1_025)
ARRAYS = ((), (None,), ("1",), ((1,),), (0,) * 11, (0,) * 12, (0,) * 13, {})


def compiled(blob):
    return native.core.submitted_sessions(blob, READER._shapes)


def agrees(blob):
    """Assert that the core passes nothing that msgspec refuses. Return whether it has decided."""
    found = compiled(blob)
    if found is None:
        return False
    assert found == {command.session for command in READER(blob)}
    assert unpack(blob), "every node can read it from the log"
    return True


def test_the_core_checks_frequent_commands():
    assert compiled(pack(FREQUENT)) == {"S1", "S2", "U1", "U2"}
    assert READER.sessions(pack([(31, "", 2, ""), ENTER])) == {"", "S1"}
    with pytest.raises(CodecError, match="invalid command"):
        READER.sessions(pack([ENTER[:-1]]))
    assert compiled(pack([])) is None


def test_a_list_of_orders_leaves_its_frame_in_the_core():
    leg = "name", "", "AAPL", 1, 2, 0, 100, 1_000_000, TERMS, b""
    linked = 180, "S3", 2, "list", 1, (leg, leg), 0, True
    assert compiled(pack([ENTER, linked, ENTER, REPLACE])) == {"S1", "S2", "S3"}
    assert compiled(pack([ENTER, (*linked[:5], (leg[:-1],), 0)])) is None
    assert compiled(pack([ENTER, (MARK_STATE, "mark")])) is None


@pytest.mark.parametrize("command", FREQUENT)
def test_the_core_passes_no_field_that_python_refuses(command):
    variants = [command[:end] for end in range(len(command))]
    for place in range(len(command) + 2):
        variants += [(*command[:place], each, *command[place + 1 :]) for each in VALUES + ARRAYS]
    variants += [(kind, *command[1:]) for kind in range(-3, 130)]
    decided = sum(agrees(pack([ENTER, each])) for each in variants)
    assert 0 < decided < len(variants) / 4


def test_the_core_passes_no_damaged_bytes_that_python_refuses():
    random, decided = Random(1), 0
    for _ in range(20_000):
        damaged = bytearray(pack(random.sample(FREQUENT, 2)))
        for _ in range(random.randint(1, 2)):
            damaged[random.randrange(len(damaged))] = random.randrange(256)
        decided += agrees(bytes(damaged[: random.choice((None, None, None, -1))]))
    assert 2_000 < decided < 12_000


@pytest.mark.parametrize("first_event_seq", [1, 120, 250, 65_530, 2**32 - 5])
@pytest.mark.parametrize("count", [0, 1, 8, 9, 40])
def test_packed_events_make_the_same_frames(count, first_event_seq, monkeypatch):
    monkeypatch.setattr(frames, "EVENTS_PER_FRAME", 8)
    random = Random(count)
    events = [(1, random.choice(("", "A", "B", "\u00fc")), "x" * n) for n in range(count)]
    packed = PackedEvents()
    packed.extend(events)
    by_owner, of_all = {"A": ["fix", "copy"], "B": ["fix"], "\u00fc": ["ouch"]}, ["reader"]

    def sent(events):
        batch = AppliedBatch(1, 1, 10**18, first_event_seq, events)
        parts = frames.events_by_receiver(batch, by_owner, of_all)
        return {name: frames.event_frames(10**18, 2**33, 4, 5, parts[name]) for name in parts}

    assert sent(packed) == sent(events)
    assert len(sent(packed).get("reader", ())) == -(-count // 8)
