"""An exchange with all processes and all features that write files, against the table of files."""

from __future__ import annotations

import asyncio
import json

import pytest
from support.embedded import embedded_exchange
from support.web_lab import WebLab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.backups.manifest import read_manifest
from replicated_exchange.exchange.config.process_table import PROCESSES, RELAY, WITNESS
from replicated_exchange.exchange.data_files import KINDS, Backup, kind_of, unknown_files
from replicated_exchange.harness.local import WITH_FIX_SPARES, WITH_ROUTER

FEATURES = {
    **WITH_ROUTER,
    **WITH_FIX_SPARES,
    "archive.folder": '"archive"',
    "audit.checkpoint_s": "1",
    "kyc.mirrors": '["mirror"]',
    "notifications.webhook_hosts": '["https://hooks.example.test"]',
    "surveillance.enabled": "true",
}
DROP_COPY = '[[drop_copy_sessions]]\ncomp_id = "RISK1"\nsessions = ["*"]\n'
ELSEWHERE = {
    "earlier sent FIX messages",
    "indexes of earlier FIX messages",
    "the password of the simulated traders, and their place in a file of bars",
    "a common FIX gateway's cursor in each further partition",
    "the cursors of FIX sessions that wait for their grant",
}
"""These need a large FIX store, the simulated traders, partitions, or a missing grant."""


async def use_everything(exchange):
    addresses = exchange.config.addresses
    async with aiohttp.ClientSession() as http:
        web = WebLab(exchange, http)
        for user, account, side in (("ann", "ACC1", "BUY"), ("bob", "ACC2", "SELL")):
            order = {"symbol": "AAPL", "side": side, "quantity": 5, "price": "100.00"}
            key = await web.add_user(user, account)
            assert (await web.ask(key, "POST", "/v1/orders", order)).status == 201
    fix = FixClient(exchange.config.fix_address("CLIENT1"), "CLIENT1", lambda *_: None)
    ouch = OuchClient(addresses.ouch, "OUCH1", lambda *_: None)
    await asyncio.gather(fix.start(10), ouch.start())
    fix.send("D", new_order_single("first", "AAPL", "1", 1, price="90.00"))
    await asyncio.sleep(1)
    await asyncio.gather(fix.stop(), ouch.stop())
    await exchange.verb("kyc", "store", "ACC3", "-", stdin=json.dumps({"name": "Example Ltd"}))
    for line in (
        "short-codes add FIRM1 77 algorithm VWAP",
        *("market end-day", "clearing settle", "market open", "snapshot", "archive flush"),
    ):
        await exchange.verb(*line.split())
    await asyncio.sleep(15)


@pytest.mark.embedded
async def test_each_file_has_a_kind_and_the_backup_has_each_kind_that_it_should(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("replicated_exchange.gateway.ouch.order_entry.SAVED_EVERY_EVENTS", 10)
    options = {"with_pages": True, "more": DROP_COPY}
    async with embedded_exchange(tmp_path, FEATURES, **options) as exchange:
        data = exchange.config.data_dir
        kinds = {process.kind for process in exchange.config.processes()}
        assert kinds == {*PROCESSES} - {WITNESS, RELAY}  # a relay has no files
        await use_everything(exchange)
        assert list(unknown_files(data)) == [], "each file needs a row in exchange/data_files.py"
        done = await exchange.command("backup", str(tmp_path / "backup"))
        assert (done.returncode, done.stderr) == (0, "")
    assert list(unknown_files(data)) == []
    names = read_manifest(tmp_path / "backup").files.keys() - {"exchange.toml"}
    saved = {kind_of(name.replace("node/", "node-1/")).content for name in names}
    left_out = (Backup.LEFT_OUT, Backup.WITH_DATABASE)
    assert saved == {kind.content for kind in KINDS if kind.backup not in left_out} - ELSEWHERE
    for folder in ("audit-1", "posttrade/archive", "personal-keys"):
        assert any((data / folder).iterdir())
