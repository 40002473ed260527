"""Sessions of trading days, and the file that says where a gateway begins to read."""

from __future__ import annotations

import logging

import pytest

from gateway.ouch.trading_days import DayFile, DayStart, SessionAtDayStart, session_of_day

BEGINNING = DayStart(
    1_000,
    7,
    {
        "OUCH1": SessionAtDayStart("ouch-1", {"3:5": b"\x00\xff"}),
        "OUCH2": SessionAtDayStart("", {}),
    },
)


@pytest.mark.parametrize(
    ("first", "day", "session"),
    [
        ("EXCH000001", 1, "EXCH000001"),
        ("EXCH000001", 12, "EXCH000012"),
        ("A9", 2, "A0"),
        ("0000000999", 2, "0000001000"),
    ],
)
def test_sessions_count_up(first, day, session):
    assert session_of_day(first, day) == session


def test_what_was_written_is_read(tmp_path):
    file = DayFile(tmp_path / "day")
    assert file.read("S1", ["OUCH1"]) == DayStart()
    file.write("S1", BEGINNING)
    assert file.read("S1", ["OUCH1"]) == BEGINNING


@pytest.mark.parametrize(("session", "users"), [("S2", ["OUCH1"]), ("S1", ["OUCH1", "OUCH3"])])
def test_of_other_sessions_nothing_is_known(tmp_path, session, users):
    file = DayFile(tmp_path / "day")
    file.write("S1", BEGINNING)
    assert file.read(session, users) == DayStart()


def test_damage_is_noticed_wherever_it_is(tmp_path, caplog):
    path = tmp_path / "day"
    file = DayFile(path)
    file.write("S1", BEGINNING)
    whole = path.read_bytes()
    with caplog.at_level(logging.WARNING):
        for place in range(len(whole)):
            path.write_bytes(whole[:place])
            assert file.read("S1", ["OUCH1"]) == DayStart()
            path.write_bytes(whole[:place] + bytes([whole[place] ^ 0x81]) + whole[place + 1 :])
            assert file.read("S1", ["OUCH1"]) == DayStart()
    assert len(caplog.records) == 2 * len(whole)


def test_a_file_that_cannot_be_written_stops_nobody(tmp_path, caplog):
    DayFile(tmp_path / "missing" / "day").write("S1", BEGINNING)
    assert "cannot be written" in caplog.text
