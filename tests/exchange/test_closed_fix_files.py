"""The closed files of a FIX store on a running exchange, and in its backup."""

from __future__ import annotations

import os
import time

import pytest
from test_backup import command

from exchange.http_client import is_ready
from gateway.fix.session_layer.store import SessionStore
from harness.local import local_exchange, wait_for
from harness.report import settle
from harness.trading.ledger import Ledger
from replicated_exchange.clients.fix_client import FixClient

pytestmark = pytest.mark.processes


def reports_in(path):
    store = SessionStore(path)
    found = [each.frame for each in store.read_sent(1, store.next_out - 1) if each.event_seq]
    store.close()
    return found


async def test_the_reports_of_a_closed_day_are_resent_and_restored(tmp_path):
    async with local_exchange(tmp_path / "x") as local:
        config, ledger = local.config, Ledger("CLIENT1")
        client = FixClient(config.addresses.fix[0], "CLIENT1", ledger.receive)
        ledger.attach(client)
        await client.start()
        for number in range(20):
            ledger.enter(f"n{number}", "AAPL", "1", 1, "95.00")
        await settle([ledger], 20)
        await client.stop()
        await local.terminate("gateway-fix")
        store = config.data_dir / "gateway-fix" / "CLIENT1.store"
        sent = reports_in(store)
        os.utime(store, (time.time() - 86_400,) * 2)  # it was last written yesterday
        await local.restart("gateway-fix")
        await wait_for(lambda: is_ready(config.addresses.fix_http[0]), "it is ready", 30)
        await wait_for(lambda: b"35=8" not in store.read_bytes(), "the file is closed", 30)

        resent = []
        again = FixClient(client.address, "CLIENT1", lambda message, _: resent.append(message))
        again.next_out = client.next_out
        await again.start()
        await wait_for(lambda: len(resent) == 20, "all reports are sent again", 30)
        await again.stop()
        assert [(each.get(11), each.get(43)) for each in resent] == [
            (f"n{number}", "Y") for number in range(20)
        ]
        done = await command(config.source, "backup", tmp_path / "backup")
        assert done.returncode == 0, done.stderr
    config.data_dir.rename(tmp_path / "lost")
    done = await command(config.source, "restore", tmp_path / "backup", "--yes")
    assert done.returncode == 0, done.stderr
    assert reports_in(store) == sent
    assert len(sent) == 20
