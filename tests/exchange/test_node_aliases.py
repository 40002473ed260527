"""The address of one node is a second name for that of another."""

from __future__ import annotations

import json

from click.testing import CliRunner

from replicated_exchange.exchange.commands import status
from replicated_exchange.exchange.commands.options import cli
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder


def test_status_lists_each_node_once_and_names_the_address(tmp_path, monkeypatch):
    async def node_statuses(addresses):
        facts = {"term": 1, "commit_index": 9, "applied_index": 9, "uptime_s": 1}
        first = facts | {"node_id": 1, "role": "leader", "durability": "majority-disk"}
        return {1: first, 2: first | {"node_id": 2, "role": "standby"}, 3: first}

    async def state_hash(*_, **__):
        return dict.fromkeys((1, 2, 3), (9, "ab"))

    monkeypatch.setattr(status, "node_statuses", node_statuses)
    monkeypatch.setattr(status, "state_hash", state_hash)
    file = write_exchange_folder(tmp_path, changes={"addresses.posttrade": '""'})
    words = ["status", "--config", str(file)]
    facts = json.loads(CliRunner().invoke(cli, [*words, "--json"]).stdout)
    assert facts["leader"] == 1
    rows = [(one["node_id"], one["reachable"], one["state_hash"]) for one in facts["nodes"]]
    assert rows == [(1, True, "ab"), (2, True, "ab"), (3, False, None)]
    shown = CliRunner().invoke(cli, words).stdout
    assert "WARNING: node 1 answers at 127.0.0.1:7203, the address of node 3" in shown
