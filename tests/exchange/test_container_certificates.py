"""Each container gets the certificates of its own process."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import AUTHORITY, certificate_names, tls_settings
from replicated_exchange.exchange.container_certificates import fill
from replicated_exchange.exchange.folders.certificates import check

PROCESSES = ("node-1", "node-2", "gateway-fix", "gateway-ouch-1", "marketdata")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for name in ("authority", *PROCESSES):
        (tmp_path / name).mkdir()
    return tmp_path


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.glob("*/*")}


def test_a_process_can_use_its_certificate(folder: Path) -> None:
    fill(Config(), folder)
    for process in PROCESSES:
        own = folder / process
        for key in own.glob("*.key"):
            key.chmod(0o600)  # as it is where root owns it
        tls = dataclasses.replace(Config().tls, authority=own / AUTHORITY, certificates=own)
        config = dataclasses.replace(Config(), tls=tls)
        settings = tls_settings(config, process)
        assert settings is not None
        name = certificate_names(config)[process]
        assert check(settings, name).name == name


def test_only_nodes_have_the_certificate_of_the_operator(folder: Path) -> None:
    fill(Config(), folder)
    assert {path.parent.name for path in folder.glob("*/client-operator.key")} == {
        "node-1",
        "node-2",
    }
    assert sorted(path.name for path in (folder / "gateway-fix").iterdir()) == [
        "ca.pem",
        "client-fix-1.key",
        "client-fix-1.pem",
    ]


def test_a_second_run_adds_only_what_is_missing(folder: Path) -> None:
    fill(Config(), folder)
    before = contents(folder)
    assert fill(Config(), folder) == []
    assert contents(folder) == before

    (folder / "node-3").mkdir()
    (folder / "node-2/node-2.pem").unlink()  # as after a run that was killed
    made = {path.relative_to(folder).as_posix() for path in fill(Config(), folder)}
    assert made == {"node-2/node-2.pem", "node-3/node-3.pem", "node-3/client-operator.pem"}


def test_a_folder_of_no_process_is_refused(folder: Path) -> None:
    (folder / "gateway-ouch").mkdir()
    with pytest.raises(ValueError, match="gateway-ouch is not the name of a process: node-1, "):
        fill(Config(), folder)


@pytest.mark.parametrize(
    "name",
    [
        "authority/ca.pem",
        "authority/ca.key",
        "node-1/node-1.pem",
        "node-1/node-1.key",
        "node-1/ca.pem",
    ],
)
def test_an_empty_file_is_made_again(folder: Path, name: str) -> None:
    fill(Config(), folder)
    (folder / name).write_bytes(b"")
    test_a_process_can_use_its_certificate(folder)
