"""The client port of a node: who may be connected, and what one client can make the others wait."""

from __future__ import annotations

import asyncio
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import uvloop
from client_port_lab import Client, Lab, hello
from local_cluster import until
from node_stand_ins import FakeHost, batch
from snapshot_lab import MemoryDisk
from tls_lab import Certificates, free_address

from replicated_exchange.cluster.client_port import port as port_module
from replicated_exchange.cluster.client_port.port import ClientPort
from replicated_exchange.cluster.client_port.slots import (
    CLIENTS_MAX,
    SAME_NAME_MAX,
    TOOLS_MAX,
    UNIDENTIFIED_MAX,
)
from replicated_exchange.cluster.client_port.turns import SLICE_S
from replicated_exchange.cluster.codec import NOT_YET, TEMPORARY, FrameKind, Refusal, frame
from replicated_exchange.cluster.members.access import Grant, Role
from replicated_exchange.cluster.runtime import LiveRuntime
from replicated_exchange.cluster.server.tls import client_context, client_name
from replicated_exchange.cluster.storage.event_store import EventStore
from replicated_exchange.cluster.tools import admin
from replicated_exchange.harness.deadlines import scaled

MS = 0.001


def query(number: int) -> tuple[Any, ...]:
    return (FrameKind.QUERY, number, "node", ("ping",))


# --- places ---------------------------------------------------------------------------------------


def test_who_says_nothing_gives_way_to_newer_connections_and_to_nobody_else():
    lab = Lab()
    (gateway,) = lab.connect("fix-1")
    silent = [Client(lab.port) for _ in range(UNIDENTIFIED_MAX)]
    assert not any(client.is_gone for client in silent)
    newcomer = Client(lab.port)
    assert [client.closed for client in silent[:2]] == [True, False]
    ((why, term, code),) = silent[0].heard(FrameKind.REFUSED)
    assert "unidentified connections" in why
    assert (term, code) == (TEMPORARY, Refusal.UNAVAILABLE)
    newcomer.hello("fix-2")
    Client(lab.port)
    assert not silent[1].is_gone, "whoever has said its name has made room"
    assert not gateway.is_gone


def test_of_many_connections_of_one_client_the_newest_stay_and_nobody_else_feels_them():
    lab = Lab()
    (gateway, *leaked) = lab.connect("fix-1", *["leaky"] * 600)
    assert [client for client in leaked if not client.is_gone] == leaked[-SAME_NAME_MAX:]
    ((why, term, code),) = leaked[0].heard(FrameKind.REFUSED)
    assert "'leaky' has newer connections" in why
    assert (term, code) == (TEMPORARY, Refusal.UNAVAILABLE)
    assert not gateway.is_gone
    (other,) = lab.connect("fix-2")
    assert other.heard(FrameKind.WELCOME)


@pytest.mark.parametrize(
    ("client_id", "is_ready", "is_final"),
    [("admin-7", True, True), ("admin-7", False, False), ("md-1", True, False)],
)
def test_a_leader_tells_a_tool_at_once_that_it_may_do_nothing(
    client_id: str, is_ready: bool, is_final: bool
) -> None:
    """A node that is catching up may not know the newest roles, and a gateway comes back until
    somebody gives it one."""
    lab = Lab()
    host: Any = lab.port.host
    host.is_ready, host.grants = is_ready, {"operator": Grant(Role.OPERATOR)}
    lab.port.has_roles = True
    client = Client(lab.port, frozenset({client_name("md-1")}))
    client.hello(client_id, owners=None)
    ((_, term, code),) = client.heard(FrameKind.REFUSED)
    assert code == (Refusal.DENIED if is_ready else Refusal.UNAVAILABLE)
    assert client.is_gone
    assert (term != TEMPORARY) is is_final


def test_when_all_places_are_taken_clients_come_back_and_operators_get_in():
    lab = Lab()
    gateways = lab.connect(*(f"fix-{number}" for number in range(CLIENTS_MAX)))
    (one_more,) = lab.connect("fix-new")
    assert one_more.closed
    assert "other clients use all" in one_more.heard(FrameKind.REFUSED)[0][0]
    (back,) = lab.connect("fix-7")
    assert back.heard(FrameKind.WELCOME)
    assert [n for n, client in enumerate(gateways) if client.is_gone] == [7]
    tools = lab.connect(*(f"admin-{number}" for number in range(TOOLS_MAX + 1)))
    assert [client.is_gone for client in tools] == [True] + [False] * TOOLS_MAX
    asking = Client(lab.port)
    asking.say(query(1))
    assert asking.heard(FrameKind.ANSWER) == [(1, True, "pong")]
    gateways[3].hello("fix-3")
    assert not gateways[3].is_gone, "who says hello again has a place already"


def test_with_certificates_silent_connections_of_one_client_push_out_their_own_kind():
    lab = Lab()
    operator = Client(lab.port, frozenset({client_name("operator")}))
    leaked = [
        Client(lab.port, frozenset({client_name("leaky")})) for _ in range(2 * UNIDENTIFIED_MAX)
    ]
    assert not operator.is_gone
    assert sum(client.is_gone for client in leaked) == UNIDENTIFIED_MAX + 1


def test_one_address_with_many_connections_keeps_no_other_one_out():
    lab = Lab()
    asking = Client(lab.port, host="10.0.0.2")
    silent = [Client(lab.port) for _ in range(2 * UNIDENTIFIED_MAX)]
    assert sum(client.is_gone for client in silent) == UNIDENTIFIED_MAX + 1
    (tool,) = lab.connect("admin-1", host="10.0.0.2")
    lab.connect(*(f"admin-{number}" for number in range(2, 2 * TOOLS_MAX)))
    assert not asking.is_gone
    assert not tool.is_gone
    names = lab.connect(*(f"name-{number}" for number in range(CLIENTS_MAX)))
    (gateway,) = lab.connect("fix-1", host="10.0.0.2")
    assert gateway.heard(FrameKind.WELCOME)
    assert [n for n, client in enumerate(names) if client.is_gone] == [0]
    assert "more than half of all connection slots" in names[0].heard(FrameKind.REFUSED)[0][0]


def test_clients_of_many_addresses_are_not_replaced_by_new_ones():
    lab = Lab()
    for number in range(4):
        quarter = range(number * CLIENTS_MAX // 4, (number + 1) * CLIENTS_MAX // 4)
        lab.connect(*(f"fix-{each}" for each in quarter), host=f"10.0.1.{number}")
    (newcomer,) = lab.connect("fix-new", host="10.0.0.2")
    assert "other clients use all" in newcomer.heard(FrameKind.REFUSED)[0][0]


def test_a_connection_that_is_gone_leaves_its_place():
    lab = Lab()
    gateways = lab.connect(*(f"fix-{number}" for number in range(CLIENTS_MAX)))
    gateways[5].connection.connection_lost(None)
    (one_more,) = lab.connect("fix-new")
    assert one_more.heard(FrameKind.WELCOME)


def test_of_those_that_were_told_to_go_and_do_not_read_it_the_oldest_are_cut_off():
    lab = Lab()
    leaked = lab.connect(*["leaky"] * (SAME_NAME_MAX + port_module._LEAVING_MAX + 2))
    assert [client.aborted for client in leaked[:3]] == [True, True, False]
    assert len(lab.port.connections) == SAME_NAME_MAX + port_module._LEAVING_MAX


@pytest.mark.parametrize("secure", [False, True], ids=["plain", "TLS"])
def test_who_has_to_go_hears_why_and_so_does_the_log(
    secure: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
):
    """Over real connections, which are closed right behind the sentence."""
    certificates = Certificates(tmp_path) if secure else None

    async def scenario() -> None:
        address = free_address()
        port = ClientPort(
            FakeHost(),  # type: ignore[arg-type]
            EventStore(Path("events"), disk=MemoryDisk()),
            lambda sink, request: None,
            address,
            LiveRuntime(),
            certificates and certificates.of("node-1"),
        )
        await port.start()
        context = certificates and client_context(certificates.of("client-fix-1"))
        options = {"ssl": context, "server_hostname": "node-1"} if context else {}
        readers = []
        for _ in range(SAME_NAME_MAX + 1):
            reader, writer = await asyncio.open_connection(*address, **options)
            writer.write(frame(hello("fix-1")))
            readers.append((reader, writer))
            await reader.readexactly(4)
        assert b"has newer connections" in await readers[0][0].read()
        monkeypatch.setattr(
            port, "answer", lambda sink, request: port.connections[-1].refuse_temporarily("!")
        )
        with pytest.raises(admin.Unreachable, match=r"!$"):
            await admin.query(address, "node", ("ping",), node_id=1, tls=context)
        await until(
            lambda: "refused or displaced; last reason: !" in caplog.text, "the log says so"
        )
        for _, writer in readers:
            writer.transport.abort()
        await until(lambda: not port.connections, "all are gone")
        await port.close()

    uvloop.run(asyncio.wait_for(scenario(), scaled(20)))


# --- turns ----------------------------------------------------------------------------------------


def test_what_a_client_asks_in_one_go_is_answered_in_pieces_and_others_come_in_between():
    lab = Lab(answer_s=0.4 * MS)
    busy, other = Client(lab.port), Client(lab.port)
    busy.say(*map(query, range(100)))
    in_one_turn = len(busy.told)
    assert 0 < in_one_turn <= SLICE_S / (0.4 * MS) + 1
    assert not busy.is_read
    other.say(query(1))
    lab.turn()
    lab.turn()
    assert len(other.told) == 1
    assert len(busy.told) <= 3 * in_one_turn
    lab.runtime.advance(1.0)
    assert [fields[0] for fields in busy.heard(FrameKind.ANSWER)] == list(range(100))
    assert busy.is_read


def test_a_gateway_that_is_served_waits_for_nobody_who_only_asks():
    lab = Lab(answer_s=0.4 * MS)
    (gateway,) = lab.connect("fix-1")
    crowd = [Client(lab.port) for _ in range(50)]
    for client in crowd:
        client.say(*map(query, range(100)))
    assert sum(bool(client.told) for client in crowd) == 1, "one has its slice, the others wait"
    gateway.say(query(7))
    assert gateway.heard(FrameKind.ANSWER) == [(7, True, "pong")]


def test_back_pressure_of_the_port_and_a_client_that_is_behind_do_not_wake_each_other():
    lab = Lab(answer_s=0.4 * MS)
    busy = Client(lab.port)
    busy.say(*map(query, range(20)))
    lab.port.stop_reading()
    lab.port.resume_reading()
    assert not busy.is_read, "it is still behind"
    lab.port.stop_reading()
    lab.runtime.advance(1.0)
    assert len(busy.told) == 20
    assert not busy.is_read, "the port does not read"
    lab.port.resume_reading()
    assert busy.is_read


def test_hellos_that_go_into_the_log_count_for_the_back_pressure(monkeypatch: pytest.MonkeyPatch):
    lab = Lab()
    monkeypatch.setattr(lab.port.host, "can_take_more", False)
    monkeypatch.setattr(lab.port.host, "client_record", lambda client_id: None)
    monkeypatch.setattr(lab.port.host, "submit", lambda client_frame: None, raising=False)
    client = Client(lab.port)
    client.hello("fix-1", opens_at=1)
    assert not client.is_read


def test_what_a_client_said_before_it_was_gone_is_forgotten():
    lab = Lab(answer_s=0.4 * MS)
    busy = Client(lab.port)
    busy.say(*map(query, range(20)))
    told = len(busy.told)
    busy.connection.connection_lost(None)
    lab.runtime.advance(1.0)
    assert len(busy.told) == told


def test_a_burst_of_hellos_reads_the_event_store_once(monkeypatch: pytest.MonkeyPatch):
    """Each of them used to read 2,000 events: some hundred in one packet deposed the leader."""
    lab = Lab(events=20)
    read_from = lab.store.read_from
    reads = count()

    def watched(event_seq: int, max_events: int | None = None) -> Any:
        next(reads)
        return read_from(event_seq, max_events)

    monkeypatch.setattr(lab.store, "read_from", watched)
    client = Client(lab.port)
    client.say(*[hello("md-1", owners=None, from_event_seq=1)] * 50)
    assert len(client.heard(FrameKind.WELCOME)) == 50
    assert len(lab.port.turns._waiting) == 1
    lab.runtime.advance(1.0)
    assert next(reads) == 1
    told = [seq for _, _, _, flat in client.heard(FrameKind.EVENTS) for seq in flat[::2]]
    assert told == list(range(1, 21))


def test_who_says_hello_again_and_again_has_to_read_what_it_is_told():
    lab = Lab()
    (client,) = lab.connect("md-1")
    client.connection.pause_writing()
    client.hello("md-1")
    assert client.closed


def test_a_client_of_another_exchange_is_told_and_may_come_back() -> None:
    """The addresses of one node may be wrong, and all others right: the client goes on trying."""
    lab = Lab()
    stranger, friend = Client(lab.port), Client(lab.port)
    stranger.say((*hello("fix-1"), "test"))
    friend.say((*hello("fix-1"), "prod"))
    lab.runtime.advance(0)
    (why, until, code) = stranger.heard(FrameKind.REFUSED)[0]
    assert code == Refusal.OTHER_EXCHANGE
    assert "node of exchange prod, the client fix-1 belongs to exchange test" in why
    assert (until, stranger.is_gone, friend.is_gone) == (TEMPORARY, True, False)


def test_a_welcome_names_the_exchange_to_clients_that_know_of_such() -> None:
    lab = Lab()
    new, old = Client(lab.port), Client(lab.port)
    new.say((*hello("fix-1"), ""))
    old.say(hello("fix-1"))
    lab.runtime.advance(0)
    assert new.heard(FrameKind.WELCOME)[0][4:] == ("prod",)
    assert old.heard(FrameKind.WELCOME)[0][4:] == ()


def test_a_client_that_has_seen_more_than_the_exchange_knows_is_refused() -> None:
    """The nodes were restored from a backup, the gateway was not."""
    lab = Lab(events=9)
    level, ahead = Client(lab.port), Client(lab.port)
    level.say(hello("fix-1", from_event_seq=10))
    ahead.say(hello("fix-1", from_event_seq=12))
    lab.runtime.advance(0)
    assert level.heard(FrameKind.WELCOME)
    assert f"event 11 {NOT_YET}, the last one is 9" in ahead.heard(FrameKind.REFUSED)[0][0]
    assert ahead.is_gone


def test_past_events_are_for_clients_that_may_follow_their_session() -> None:
    lab = Lab(events=3)
    host: Any = lab.port.host
    (stored,) = batch(2).events
    host.grants, lab.port.has_roles = {"md-1": Grant(Role.READER, (stored[1],))}, True
    client = Client(lab.port, frozenset({client_name("md-1")}))

    def ask(owner: str) -> tuple[Any, ...]:
        client.say((FrameKind.QUERY, 1, "node", ("events", (owner,), 2, True)))
        return client.heard(FrameKind.ANSWER)[-1][1:]

    assert ask(stored[1]) == (False, "a query for events follows a hello, and names sessions")
    client.hello("md-1")
    is_good, (found, next_seq, is_end) = ask(stored[1])
    assert (is_good, found[0], next_seq, is_end) == (True, (2, batch(2).time_ns, stored), 4, True)
    is_good, text = ask("OTHER")
    assert not is_good
    assert "may not receive events of session OTHER" in text
    assert not client.is_gone
