"""The containers start the same exchange as `exchange init`, at other addresses."""

from __future__ import annotations

import tomllib
from dataclasses import replace
from pathlib import Path

from click.testing import CliRunner

from deploy.configuration import PATH, container_text
from exchange.cli import cli
from exchange.config.file import load


def test_the_file_has_what_its_generator_writes() -> None:
    found, wanted = tomllib.loads(PATH.read_text()), tomllib.loads(container_text())
    assert found == wanted, "run python -m deploy.configuration"


def test_only_places_and_ids_differ_from_a_new_folder(tmp_path: Path) -> None:
    assert CliRunner().invoke(cli, ["init", str(tmp_path)]).exit_code == 0
    containers, new = load(PATH), load(tmp_path / "exchange.toml")
    assert containers.archive.folder == Path("/archive")
    places = ("data_dir", "source", "addresses", "tls", "allow_plaintext_on_network")
    assert new == replace(
        containers,
        **{name: getattr(new, name) for name in places},
        archive=replace(containers.archive, folder=new.archive.folder),
        cluster=replace(containers.cluster, id=new.cluster.id),
        marketdata=replace(containers.marketdata, feed_session=new.marketdata.feed_session),
    )
    assert containers.risk.enabled
    assert all(account.cash for account in containers.accounts)


def test_the_ids_are_those_that_existing_volumes_have() -> None:
    containers = load(PATH)
    assert (containers.cluster.id, containers.marketdata.feed_session) == ("", "EXCH000001")
