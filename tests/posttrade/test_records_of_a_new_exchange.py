"""The records of the file that `exchange init` writes, and the warnings about other files."""

from __future__ import annotations

import asyncio

import pytest
from click.testing import CliRunner
from support.embedded import CALM, EmbeddedExchange, embedded_exchange, started

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.config.warnings import exchange_warnings
from replicated_exchange.exchange.folders.new_folder import WITH_ARCHIVE
from replicated_exchange.harness.local import WITH_POST_TRADE, new_local_exchange
from replicated_exchange.harness.old_events import delete_events


def test_init_writes_both_keys_and_an_archive_outside_the_data_folder(tmp_path):
    for name, words in (("new", []), ("bare", ["--no-archive"])):
        assert CliRunner().invoke(cli, ["init", str(tmp_path / name), *words]).exit_code == 0
    new, bare = (load(tmp_path / name / "exchange.toml") for name in ("new", "bare"))
    assert (new.holding_readers, new.store.kept_days) == (("store", "clearing"), 400)
    assert new.archive.folder == tmp_path / "new" / "archive"
    assert (bare.store.holds_events, bare.store.kept_days, bare.archive.folder) == (True, 0, None)
    assert exchange_warnings(new) == exchange_warnings(bare) == []


@pytest.mark.parametrize(
    ("keys", "words"),
    [("", "set store.holds_events = true"), ("holds_events = true\nkept_days = 9", "no archive")],
)
def test_a_file_that_can_lose_records_gets_a_warning(tmp_path, keys, words):
    path = tmp_path / "exchange.toml"
    path.write_text(f'[addresses]\nposttrade = "127.0.0.1:8095"\n[store]\n{keys}')
    assert sum(words in each for each in exchange_warnings(load(path))) == 1


@pytest.mark.quick
@pytest.mark.embedded
async def test_a_reset_starts_a_new_archive_and_keeps_the_old_one(tmp_path):
    changes = CALM | WITH_POST_TRADE | {key: toml_text(one) for key, one in WITH_ARCHIVE.items()}
    config = new_local_exchange(tmp_path, changes).config
    for is_first in (True, False):
        async with started(EmbeddedExchange(config)) as exchange:
            await exchange.verb("archive", "flush")
            assert "WARNING" not in await exchange.output("status")
        if is_first:
            old = (await exchange.verb("reset", "--yes"))["archive"]
    for place in (old, tmp_path / "archive"):
        assert "intact" in await exchange.output("archive", "verify", place)
    assert (await exchange.verb("reset", "--for-restore", "--yes"))["archive"] is None


@pytest.mark.embedded
async def test_an_idle_exchange_archives_no_empty_parts(tmp_path):
    changes = {"archive.folder": '"archive"', "archive.part_after_s": "1"}
    async with embedded_exchange(tmp_path, CALM | WITH_POST_TRADE | changes) as exchange:
        await asyncio.sleep(5)
        assert (days := (await exchange.verb("archive", "list"))["days"])
        await asyncio.sleep(70)
        assert (await exchange.verb("archive", "list"))["days"] == days


@pytest.mark.embedded
async def test_status_and_backup_say_when_the_store_is_the_only_copy(tmp_path):
    async with embedded_exchange(tmp_path / "x", WITH_POST_TRADE) as exchange:
        await exchange.settle()
        assert "only copy" not in await exchange.output("status")
        await delete_events(exchange)
        await asyncio.sleep(12)
        assert "the store is the only copy" in await exchange.output("status")
        backup = await exchange.command("backup", str(tmp_path / "backup"))
        assert "the store is the only copy" in backup.stderr
