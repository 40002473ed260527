"""Both ends of a FIX session with bytes between them and no socket: nothing is lost or doubled."""

from __future__ import annotations

import random

import pytest
from support.seeds import seeds

from replicated_exchange.clients.fix_client import SentMessages
from replicated_exchange.gateway.fix.session_layer.session import (
    Ended,
    FixSession,
    LoggedOn,
    LogonReceived,
    Received,
    Role,
    SessionState,
    Traffic,
)
from replicated_exchange.protocols.fix import NS_PER_SECOND, FixDecoder, format_utc_timestamp

START_NS = 1_704_187_800 * NS_PER_SECOND


class End:
    """One session, what is on its way to it, and what has become of that."""

    def __init__(self, role: Role, comp_id: str, peer: str) -> None:
        self.session = FixSession(role, comp_id, peer, SentMessages(), Traffic())
        self.on_its_way = b""
        self.decoder = FixDecoder()
        self.events = []

    @property
    def names(self) -> list[str]:
        return [event.message.get(11) for event in self.events if isinstance(event, Received)]

    def feed(self, data: bytes, now_ns: int) -> None:
        for message in self.decoder.feed(data):
            event = self.session.receive(message, now_ns, now_ns)
            while event is not None:
                self.events.append(event)
                if isinstance(event, LogonReceived):
                    assert self.session.accept(0, now_ns) is None
                event = self.session.next_event(now_ns)


class Line:
    """A client and an exchange; `connect` and `cut` are what TCP does."""

    def __init__(self) -> None:
        self.now_ns = START_NS
        self.client = End(Role.INITIATOR, "ME", "EXCH")
        self.exchange = End(Role.ACCEPTOR, "EXCH", "ME")
        self.ends = (self.client, self.exchange)

    def connect(self) -> None:
        self.client.session.log_on([], 10, self.now_ns)

    def cut(self) -> None:
        for end in self.ends:
            end.session.disconnected()
            end.on_its_way, end.decoder = b"", FixDecoder()

    def send(self, end: End, name: str) -> None:
        end.session.send("R", f"11={name}\x01", format_utc_timestamp(self.now_ns))

    def carry(self, most: int = 1 << 30) -> bool:
        """Move at most so many bytes in each direction; returns whether there were any."""
        for end, other in (self.ends, self.ends[::-1]):
            other.on_its_way += end.session.data_to_send(self.now_ns)
        arrived = [end.on_its_way[:most] for end in self.ends]
        for end, data in zip(self.ends, arrived, strict=True):
            end.on_its_way = end.on_its_way[most:]
            end.feed(data, self.now_ns)
        return any(arrived)

    def settle(self) -> None:
        for _ in range(1_000):
            if not self.carry():
                return
        raise AssertionError("the two sides never stop talking")


def test_one_end_logs_on_and_the_other_answers() -> None:
    line = Line()
    line.connect()
    assert line.client.session.state is SessionState.OPENING
    line.settle()
    assert line.client.events == [LoggedOn()]
    assert [type(event) for event in line.exchange.events] == [LogonReceived]
    assert all(end.session.state is SessionState.ACTIVE for end in line.ends)


def test_the_exchange_logs_out_and_the_client_answers() -> None:
    line = Line()
    line.connect()
    line.settle()
    assert line.exchange.session.logout("good night", line.now_ns).is_logged_out
    line.client.feed(line.exchange.session.data_to_send(line.now_ns), line.now_ns)
    assert line.client.events[-1] == Ended("good night", is_by_peer=True)
    assert b"\x0135=5\x01" in line.client.session.data_to_send(line.now_ns)


def test_silence_is_answered_by_heartbeats_of_both_ends() -> None:
    line = Line()
    line.connect()
    line.settle()
    for _ in range(60):
        line.now_ns += NS_PER_SECOND
        assert [end.session.on_time(line.now_ns) for end in line.ends] == [None, None]
        line.settle()
    assert all(end.session.next_in >= 6 for end in line.ends)


@pytest.mark.parametrize("seed", seeds(range(30)))
def test_whatever_the_line_loses_arrives_once_and_in_order(seed: int) -> None:
    chance = random.Random(seed)
    line, sent = Line(), ([], [])
    is_connected = False
    for number in range(400):
        choice = chance.random()
        if choice < 0.6:
            which = chance.randrange(2)
            sent[which].append(str(number))
            line.send(line.ends[which], str(number))
        elif choice < 0.9:
            line.carry(chance.choice((10, 100, 1_000)))
        elif is_connected:
            line.cut()
            is_connected = False
        else:
            line.connect()
            is_connected = True
    line.cut()
    line.connect()
    line.settle()
    assert line.exchange.names == sent[0]
    assert line.client.names == sent[1]
