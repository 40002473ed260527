"""The store, the receipts, the routes and the configuration of common FIX sessions."""

from __future__ import annotations

import shutil
import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.gateway.fix.application.instruments import Isins
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.partitions.routing import partitions_of
from replicated_exchange.gateway.fix.partitions.trading import PartitionedTrading
from replicated_exchange.gateway.fix.receipts import Receipt, decoded, encoded
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.fix.session_layer.store import (
    NextFile,
    Numbering,
    SessionStore,
    check_store,
)
from replicated_exchange.protocols.fix import FixEncoder, encode_body, parse_message

BASE = 10**15
RELEASES = Path(__file__).parent.parent / "exchange" / "releases"


def continue_in_next_file(store):
    file = NextFile(store)
    file.append(b"copy", BASE + 4)
    store.continue_in(file, 0, Numbering())


@pytest.mark.parametrize(
    "change",
    [
        lambda store: None,
        lambda store: store.skip_to(store.next_out),
        lambda store: store.reset(0, Numbering(), [(BASE + 4, b"unsent")]),
        continue_in_next_file,
    ],
    ids=["same file", "closed file", "reset", "redelivery"],
)
def test_a_store_keeps_the_last_event_of_each_partition(tmp_path, change):
    path = tmp_path / "A.store"
    with closing(SessionStore(path)) as store:
        store.append_mark("common", 1)
        for seq, event_seq in enumerate((BASE + 4, 2 * BASE + 1, 9), 1):
            store.append_sent(seq, b"report", event_seq=event_seq, answered_seq=0, is_admin=False)
        store.append_passed(BASE + 6)
        change(store)
    with closing(SessionStore(path)) as store:
        last = [store.last_event_of(partition * BASE + 1) for partition in range(4)]
        assert (last, store.marks) == ([9, BASE + 6, 2 * BASE + 1, 0], {"common": 1})
    assert check_store(path) == 9


@pytest.mark.slow
@pytest.mark.parametrize("release", ["4fe7170", "d73f73d", "21407493"])
def test_the_stores_of_a_release_open_whole_in_a_common_gateway(tmp_path, release):
    with tarfile.open(RELEASES / f"{release}-killed.tar.xz") as archive:
        for member in archive:
            if member.isfile() and Path(member.name).parent.name == "gateway-fix":
                (tmp_path / Path(member.name).name).write_bytes(archive.extractfile(member).read())

    def content(store):
        sent = list(store.read_sent(1, store.next_out - 1)) if store.next_out > 1 else []
        return store.received_through, store.last_event_seq, store.numbering, sent

    before = {}
    for path in tmp_path.glob("*.store"):
        with closing(SessionStore(Path(shutil.copy(path, path.with_suffix(".copy"))))) as store:
            before[path.stem] = content(store)
    assert any(each[3] for each in before.values())
    sessions = {name: FixSessionSettings(comp_id=name) for name in before}
    common = {"bind": None, "http_bind": None, "nodes": {}, "partitions": 2}
    settings = FixGatewaySettings(data_dir=tmp_path, sessions=sessions, **common)
    for _ in range(2):
        with closing(
            OrderEntry(settings, PartitionedTrading, clock_ns=lambda: 0, call_soon=None)
        ) as entry:
            assert {name: content(each.store) for name, each in entry.sessions.items()} == before
            for session in entry.backend.common_sessions:  # home keeps its highest MsgSeqNum
                assert session.needs_reset(session.legs[0]) == session.store.numbering.reset_pending


def test_a_receipt_proves_the_reports_of_each_partition_up_to_its_request():
    receipt = Receipt(asked_further={1: BASE + 4})
    early = receipt.ask(9, 20, 0)
    receipt.asked_further = {1: BASE + 8, 2: 2 * BASE + 1}
    receipt.ask(9, 25, 0)
    receipt.take_answer(early, 30)
    receipt.take_answer(f"RECEIPT-9-{BASE + 99}", 30)  # it was never asked
    [stored] = decoded(encoded({"A": receipt})).values()
    events = 9, 10, BASE + 4, BASE + 5, 2 * BASE + 1
    assert [each for each in events if stored.is_missing(each)] == [10, BASE + 5, 2 * BASE + 1]


@pytest.mark.parametrize(
    ("msg_type", "fields", "expected"),
    [
        ("F", [(37, 5), (55, "NVDA")], [1]),
        ("F", [(37, BASE + 5)], [1]),
        ("H", [(37, 7 * BASE + 5), (55, "[N/A]")], [0]),
        ("q", [(530, 7), (55, "NVDA")], [0, 1]),
        ("q", [(530, 1), (55, "NVDA")], [1]),
        ("J", [(37, BASE + 5), (55, "NVDA")], [1]),
        ("J", [(37, 5), (55, "NVDA")], [0, 1]),
        ("j", [(55, "NVDA")], []),
        ("D", [(55, "[N/A]"), (48, "XX0000000028"), (22, 4)], [1]),
        ("D", [(55, "[N/A]"), (48, "XX0000000036"), (22, 4)], [0]),
    ],
)
def test_the_partitions_of_a_request(msg_type, fields, expected):
    frame = FixEncoder("FIX.4.4", "A", "EXCH").encode(msg_type, encode_body(fields), 1, "now")
    message, isins = parse_message(frame), Isins({"NVDA": "XX0000000028"})
    assert partitions_of(message, lambda symbol: int(symbol >= "M"), 2, isins) == expected


def test_the_gateway_of_a_common_session_can_have_no_spare(tmp_path):
    spare = {"addresses.fix_spare": '"127.0.0.1:1"', "addresses.fix_spare_http": '"127.0.0.1:2"'}
    path = write_exchange_folder(tmp_path, 0, {}, partitions=2)
    lines = "".join(f"{key.partition('.')[2]} = {value}\n" for key, value in spare.items())
    names = [each.comp_id for each in load(path).fix_sessions]
    path.write_text(text := path.read_text().replace("[addresses]\n", f"[addresses]\n{lines}"))
    with pytest.raises(ConfigError, match="CLIENT1 reaches all partitions"):
        load(path)
    path.write_text(text.replace("number = 1\n", f"number = 1\nsessions = {names}\n"))
    assert load(path).addresses.fix_spare
