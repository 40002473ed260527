"""Personal data survives the loss of any one folder, and no copy survives its erasure."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.exchange.backups.contents import verify_all
from replicated_exchange.exchange.folders.personal_data import (
    KEYS,
    RECORDS,
    PersonalData,
    PersonalDataError,
)

OWNER = {"name": "Müller <b>", "document": "X1234567"}


@pytest.fixture
def data(tmp_path: Path) -> PersonalData:
    found = PersonalData(tmp_path / "data", [tmp_path / "mirror"])
    found.change("A/1", OWNER)
    found.change("B", {"name": "another"})
    return found


def fields(data: PersonalData, account: str = "A/1") -> dict[str, str]:
    person = data.read(account)
    assert person is not None
    return person.fields


def test_fields_change_one_by_one_and_no_file_shows_them(data: PersonalData, tmp_path: Path):
    data.change("A/1", {"name": "", "city": "Basel"})
    assert fields(data) == {"document": "X1234567", "city": "Basel"}
    assert data.read("C") is None
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert len(files) == 8
    assert all(b"X1234567" not in each.read_bytes() for each in files)
    assert {each.stat().st_mode & 0o777 for each in files} == {0o600}


def test_nothing_is_stored_without_a_second_copy(tmp_path: Path):
    with pytest.raises(PersonalDataError, match="needs a second copy"):
        PersonalData(tmp_path, [tmp_path]).change("A", OWNER)


@pytest.mark.parametrize("lost", ["data", "mirror"])
def test_the_loss_of_one_disk_loses_nothing(data: PersonalData, tmp_path: Path, lost: str):
    shutil.rmtree(tmp_path / lost)
    assert fields(data) == OWNER
    assert "is missing" in data.check()[1][0]
    with pytest.raises(PersonalDataError, match="nothing was stored"):
        data.change("B", OWNER)
    with pytest.raises(PersonalDataError, match="nothing was erased"):
        data.erase("B", "ann", "today")
    assert (data.repair(), data.check()) == (4, (2, []))
    assert fields(PersonalData(tmp_path / lost, [])) == OWNER


@pytest.mark.parametrize("part", [KEYS, RECORDS])
def test_a_damaged_file_is_found_and_repaired(data: PersonalData, tmp_path: Path, part: str):
    assert verify_all([tmp_path / "data"], None).ok
    for path in (tmp_path / "data" / part).iterdir():
        path.write_bytes(path.read_bytes()[:-9])
    assert len(verify_all([tmp_path / "data"], None).problems) == len(data.check()[1]) == 2
    assert fields(data) == OWNER
    assert (data.repair(), data.check()) == (2, (2, []))


def test_an_older_folder_does_not_undo_an_erasure(data: PersonalData, tmp_path: Path):
    shutil.copytree(tmp_path / "mirror", tmp_path / "old")
    assert data.erase("A/1", "ann", "today")
    assert not data.erase("C", "ann", "today")
    with_old = PersonalData(tmp_path / "data", [tmp_path / "old"])
    assert with_old.read("A/1") == ({}, "today", "ann")
    assert len(with_old.check()[1]) == with_old.repair() == 2
    assert fields(PersonalData(tmp_path / "old", [])) == {}
    assert fields(data, "B") == {"name": "another"}
    assert data.change("A/1", {"city": "Basel"}) == fields(data) == {"city": "Basel"}


def test_a_record_without_its_key_is_reported_and_can_be_replaced(data: PersonalData):
    for path in (path for each in data.folders for path in (each / KEYS).iterdir()):
        path.unlink()
    with pytest.raises(PersonalDataError, match="no backup has it"):
        data.change("A/1", OWNER)
    data.change("A/1", {"city": "Basel"}, replaces=True)
    count, problems = data.check()
    assert (count, len(problems)) == (1, 1)


def test_a_newer_format_is_refused(data: PersonalData, tmp_path: Path):
    for path in (tmp_path / "mirror" / KEYS).iterdir():
        path.write_bytes(b"2" + path.read_bytes()[1:])
    with pytest.raises(PersonalDataError, match="has format 2: update"):
        data.repair()


def test_a_change_that_cannot_be_announced_changes_nothing(data: PersonalData):
    def refuse() -> None:
        raise Unreachable

    assert not data.erase("C", "ann", "now", refuse)
    with pytest.raises(Unreachable):
        data.erase("A/1", "ann", "now", refuse)
    with pytest.raises(Unreachable):
        data.change("A/1", {"city": "Basel"}, replaces=True, announce=refuse)
    assert fields(data) == OWNER
