"""The first Logon of a FIX session after a restore or a rescue."""

import pytest

from replicated_exchange.gateway.fix.restores import (
    is_acceptable,
    mark_as_copy,
    next_logon_after,
    restore_news,
)
from replicated_exchange.gateway.fix.session_layer.store import Numbering, SessionStore
from replicated_exchange.oms.events import EventKind, SessionRestored

KEPT, RESUMED = 100, 10**13 + 1


@pytest.mark.parametrize(
    ("is_rescue", "received", "last_event", "was_cut", "accepted"),
    [
        pytest.param(False, 7, 90, False, [8], id="logged off at the backup"),
        pytest.param(False, 7, 90, True, [], id="logged on at the backup"),
        pytest.param(False, 0, 0, False, [1], id="empty folder after a restore"),
        pytest.param(True, 0, 90, False, [1], id="empty folder after a rescue"),
        pytest.param(True, 7, KEPT, True, [1, 8, 9], id="own folder: the usual checks follow"),
        pytest.param(True, 7, KEPT + 1, False, [], id="store with a lost report"),
    ],
)
def test_it_continues_only_if_it_has_seen_nothing_that_is_lost(
    is_rescue, received, last_event, was_cut, accepted, tmp_path
):
    store = SessionStore(tmp_path / "A.store")
    store.append_received(received)
    store.append_sent(1, b"report", event_seq=last_event, answered_seq=0, is_admin=False)
    restored = SessionRestored(EventKind.SESSION_RESTORED, "A", is_rescue, KEPT, RESUMED, 77, 0)
    wanted = next_logon_after(restored, store, was_cut)
    store.append_numbering(Numbering("FIX.4.4", restored_s=77, next_logon=wanted))
    store.close()
    store = SessionStore(tmp_path / "A.store")
    store.close()
    assert store.numbering == ("FIX.4.4", 0, False, False, 77, wanted, False, False)
    assert wanted, "every client gets News"
    assert [seq for seq in (1, 8, 9) if is_acceptable({34: seq}, wanted, received + 1)] == accepted
    assert is_acceptable({34: 1, 141: "Y"}, wanted, received + 1)


@pytest.mark.parametrize(("unsent_from", "accepted"), [(1, [8]), (0, [])], ids=["off", "logged on"])
def test_a_store_that_is_restored_alone_demands_the_same(unsent_from, accepted, tmp_path):
    store = SessionStore(tmp_path / "A.store")
    store.append_received(7)
    store.append_unsent(unsent_from)
    store.close()
    mark_as_copy(store.path)
    store = SessionStore(store.path)
    store.close()
    wanted = store.numbering.next_logon
    assert [seq for seq in (1, 8, 9) if is_acceptable({34: seq}, wanted, 8)] == accepted
    assert "this session were restored from a backup" in restore_news(store.numbering)[1]
