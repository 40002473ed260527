"""The stores of a spare leave the page cache, and those of a gateway that serves stay there."""

import os
import sys
from unittest.mock import Mock

import pytest

from replicated_exchange.cluster.machine import disk_steps, system, write_behind
from replicated_exchange.gateway.fix.receipts import Receipt
from replicated_exchange.gateway.fix.spare.deployment import reporting
from replicated_exchange.gateway.fix.spare.recording import LogRecorder, RecordedStore
from replicated_exchange.gateway.fix.spare.records import Client
from replicated_exchange.gateway.fix.spare.session_copy import SessionCopy

FRAME = b"x" * 1_000
FRAMES_PER_ROUND = 200


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux writes back in steps")
def test_old_pages_are_dropped_until_the_takeover(tmp_path, monkeypatch):
    monkeypatch.setattr(write_behind, "_worker", worker := write_behind._Worker())
    monkeypatch.setattr(worker, "_start", lambda: None)
    monkeypatch.setattr(disk_steps, "are_taken", lambda: True)
    monkeypatch.setattr(os, "posix_fadvise", drops := Mock(wraps=os.posix_fadvise))
    store = RecordedStore(tmp_path / "A.store", clock_ns=system.time_ns)

    def grow() -> int:
        for _ in range(FRAMES_PER_ROUND):
            store.append_sent(store.next_out, FRAME, event_seq=0, answered_seq=0, is_admin=False)
        store.flush()
        worker.take_round(0, 0)
        return store.size

    how = reporting("EXCHANGE", is_drop_copy=False)
    SessionCopy("A", Client(("A",), "FIX.4.4", False), store, Receipt(), how)
    older, _ = grow(), grow()
    assert [call.args[1:3] for call in drops.mock_calls] == [(0, write_behind._whole_pages(older))]

    entry = Mock(settings=Mock(gateway_id="fix-1", data_dir=tmp_path))
    LogRecorder(entry, {store.path: store}, None).open_store("A", store.path)
    grow()
    assert drops.call_count == 1
    assert store.read_frames(1, store.next_out - 1) == FRAME * 3 * FRAMES_PER_ROUND
    store.close()
