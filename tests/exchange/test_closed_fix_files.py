"""The closed files of a FIX store on a running exchange, and in its backup."""

from __future__ import annotations

import os
from contextlib import closing

import pytest
from support.embedded import (
    embedded_exchange,
)

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger

DAY_S = 86_400


def reports_in(path):
    store = SessionStore(path)
    found = [each.frame for each in store.read_sent(1, store.next_out - 1) if each.event_seq]
    store.close()
    return found


@pytest.mark.embedded
async def test_the_reports_of_a_closed_day_are_resent_and_restored(tmp_path):
    async with embedded_exchange(tmp_path / "x") as local:
        config, ledger = local.config, Ledger("CLIENT1")
        client = FixClient(config.addresses.fix[0], "CLIENT1", ledger.receive)
        ledger.attach(client)
        await client.start()
        for number in range(20):
            ledger.enter(f"n{number}", "AAPL", "1", 1, "95.00")
        await settle([ledger], 20)
        await client.stop()
        store = config.data_dir / "gateway-fix" / "CLIENT1.store"
        await local.terminate("gateway-fix")
        sent = reports_in(store)
        await local.start_only("gateway-fix")
        await local.jump_to(system.time_ns() + DAY_S * 10**9)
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
        await local.verb("backup", tmp_path / "backup")
    config.data_dir.rename(tmp_path / "lost")
    await local.verb("restore", tmp_path / "backup", "--yes")
    assert reports_in(store) == sent
    assert len(sent) == 20


def test_a_process_closes_the_file_that_it_has_last_written_yesterday(tmp_path):
    path = tmp_path / "CLIENT1.store"
    with closing(SessionStore(path)) as store:
        store.append_sent(1, b"35=8", event_seq=1, answered_seq=0, is_admin=False)
        store.flush()
    os.utime(path, (system.time() - DAY_S,) * 2)
    with closing(SessionStore(path)) as store:
        assert store.tidy(0, 0)
    assert b"35=8" not in path.read_bytes()
    assert reports_in(path) == [b"35=8"]
