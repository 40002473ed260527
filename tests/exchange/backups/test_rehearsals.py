"""A restore into a new data folder takes no destination over because --as-copy was forgotten."""

import json
import shutil

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.exchange.backups.manifest import BackupError, read_manifest
from replicated_exchange.exchange.commands.recovery.copies import check_is_real
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.local import WITH_POST_TRADE

pytestmark = pytest.mark.embedded
DESTINATIONS = {
    "archive:": {"archive.folder": '"../shared"'},
    "PostgreSQL": {"store.postgres": '"postgresql://db.example.test/exchange"'},
    "Kafka": {"kafka.brokers": '["kafka.example.test:9092"]'},
    "webhooks": {"notifications.webhook_hosts": '["https://member.example.test"]'},
    "mail": {
        "notifications.mail_server": '"mail.example.test:25"',
        "notifications.mail_from": '"exchange@example.test"',
    },
    "mirror": {"kyc.mirrors": '["../mirror"]'},
    "feed": {"addresses.multicast_interface": '"0.0.0.0"'},
}
"""Only the check reads these files, and nothing is started with them."""


async def test_each_destination_needs_a_declaration_unless_the_exchange_has_run_here(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await exchange.verb("backup", tmp_path / "b")
        backup = tmp_path / "b", read_manifest(tmp_path / "b")
        for number, (name, keys) in enumerate(DESTINATIONS.items()):
            config = load(write_exchange_folder(tmp_path / str(number), 0, WITH_POST_TRADE | keys))
            with pytest.raises(BackupError, match=f"(?s){name}.*--as-copy.*--take-over"):
                check_is_real(config, *backup)
            check_is_real(config, *backup, [exchange.config.data_dir])
        check_is_real(load(write_exchange_folder(tmp_path / "plain", 0, {})), *backup)


@pytest.mark.parametrize("is_beside", [False, True], ids=["shared archive", "own archive"])
async def test_a_rehearsal_is_refused_and_the_real_exchange_is_restored(tmp_path, is_beside):
    archive = "archive" if is_beside else str(tmp_path / "shared")
    keys = WITH_POST_TRADE | {"archive.folder": json.dumps(archive)}
    restore = "restore", tmp_path / "b", "--yes"
    async with embedded_exchange(tmp_path / "x", keys) as exchange:
        await exchange.verb("records", "archive", "flush")
        await exchange.verb("backup", tmp_path / "b")
        await exchange.stop()
        source, data = exchange.config.source, exchange.config.data_dir
        real = source.read_text()
        source.write_text(real.replace('data_dir = "data"', 'data_dir = "practice"'))
        for part in ((), ("--replace",), ("--force",), ("--process", "posttrade")):
            assert "--take-over" in await exchange.refusal(*restore, *part)
        await exchange.refusal(*restore, "--take-over", "--as-copy", code=2)
        assert not list(data.with_name("practice").glob("*"))

        source.write_text(real)
        await exchange.verb("reset", "--for-restore", "--yes")
        await exchange.verb(*restore)
        shutil.rmtree(data)
        await exchange.verb(*restore, *["--take-over"] * (not is_beside))
