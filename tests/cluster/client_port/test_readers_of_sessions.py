"""The work of a node for a reader that follows only some sessions, as a spare does."""

from unittest.mock import Mock, patch

import pytest

from replicated_exchange import native
from replicated_exchange.cluster.client_port.readers import Reading
from replicated_exchange.cluster.codec import Read, pack, unpack
from replicated_exchange.cluster.storage.event_store import _HEADER

KINDS = frozenset({1})


def stored(first: int, owners: list[str]) -> bytes:
    return _HEADER.pack(0, first, 2, 3, first, len(owners)) + pack([(1, each) for each in owners])


def reading_of(*owners: str) -> Reading:
    return Reading(Read("", "", owners, None, None, None), KINDS, frozenset(), print, print)


@pytest.mark.parametrize(("other", "reads"), [("B", 0), ("RARE", 1), ("RAREST", 1)])
def test_records_are_read_only_if_they_contain_the_name_of_the_only_session(other, reads):
    records = [stored(1, ["A", other]), stored(3, ["A", ""])]
    reading, reference = reading_of("RARE"), reading_of("RARE", "ABSENT")
    with patch.object(reading, "_test_of_owners", wraps=reading._test_of_owners) as tests:
        assert reading.piece_of(records) == reference.piece_of(records)
    assert (reading.next_event_seq, tests.call_count) == (5, reads)


def test_a_thousand_sessions_are_told_apart():
    owners = [f"S{number}" for number in range(1_000)] * 2
    (record,) = unpack(reading_of(*owners[::2]).piece_of([stored(1, owners)]))
    assert [owner for _, owner in record[-1]] == owners[::2]


@pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)
def test_the_core_asks_once_about_each_session_of_a_piece():
    wants, records = Mock(return_value=True), (stored(1, ["A"] * 50), stored(51, ["A", "B", "B"]))
    assert native.core.make_piece(records, 1, KINDS, frozenset(), wants)[1] == 54
    assert wants.call_count == 2
