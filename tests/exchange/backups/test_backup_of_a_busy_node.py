"""A backup on a machine whose only node answers late."""

from __future__ import annotations

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.backups import make
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder


async def test_the_only_node_gets_more_time(tmp_path, monkeypatch):
    facts = {"applied_index": 9, "ready": True, "role": "leader"}

    async def status(address, timeout_s, **_):
        if timeout_s < 5:
            raise admin.Unreachable("no answer")
        return facts

    monkeypatch.setattr(admin, "status", status)
    config = load(write_exchange_folder(tmp_path))
    (config.data_dir / "node-2" / "wal").mkdir(parents=True)
    assert await make._local_nodes(config, None) == [(2, config.data_dir / "node-2", facts)]
