"""A router between a real state machine and a venue that would fill a repeated order twice. There
are no sockets: `step` moves one command, one batch of events or one FIX message."""

from __future__ import annotations

import shutil
from collections import Counter, deque
from pathlib import Path

from replicated_exchange.clients.fix_client import SentMessages
from replicated_exchange.cluster.client_port.submissions import reader_of
from replicated_exchange.cluster.codec import pack_commands
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.fix.session_layer.session import (
    FixSession,
    LogonReceived,
    Received,
    Role,
    Traffic,
)
from replicated_exchange.gateway.router.router import Router
from replicated_exchange.gateway.router.settings import RouterSettings, VenueSettings
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.operators.routing import children_page
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.protocols.fix import FixDecoder, encode_body, format_utc_timestamp
from replicated_exchange.protocols.fix_dictionary import VERSIONS

START_NS = 1_800_000_000 * 10**9


def fields_of(text: str) -> list[tuple[int, str]]:
    """`269=1|270=100.01`"""
    return [(int(tag), value) for tag, value in (each.split("=") for each in text.split("|"))]


class NaiveVenue:
    """It offers 60 shares at 100.01, and fills 50 of each order, in two reports."""

    def __init__(self, settings: VenueSettings) -> None:
        self.store, self.version = SentMessages(), settings.version
        head = Role.ACCEPTOR, "EXCH", "ROUTER", self.store, Traffic()
        self.session = FixSession(*head, dictionary=VERSIONS[settings.version])
        self.messages: list = []
        _, symbol, suffix = next(iter(settings.symbol_map), ("", "AAPL", ""))
        self._instrument = ((55, symbol), (65, suffix))[: 1 + bool(suffix)]
        self.filled: Counter[str] = Counter()
        self.received: list[str] = []
        self.is_mute = False
        named = "|".join(f"{tag}={value}" for tag, value in self._instrument)
        self.snapshot = f"{named}|268=1|269=1|270=100.01|271=60"
        self.requests: list = []  # for market data
        self.refusal = lambda request: None
        """Returns the fields of a MarketDataRequestReject, or None."""
        self.dies_in_next_order = False

    def send(self, msg_type: str, fields, now_ns: int) -> None:
        self.session.send(msg_type, encode_body(fields), format_utc_timestamp(now_ns))

    def report(self, name: str, exec_type: str, status: str, now_ns: int, *more) -> None:
        head = (37, name), (11, name), (17, self.store.next_out), (150, exec_type), (39, status)
        fields = *head, *self._instrument, (54, 1), (14, self.filled[name]), (6, "100.01"), *more
        self.send("8", dict(fields).items(), now_ns)

    def receive(self, message, now_ns: int) -> None:
        self.messages.append(message)
        event = self.session.receive(message, now_ns, now_ns)
        while event is not None:
            if isinstance(event, LogonReceived):
                if message.get(141) == "Y":
                    self.store.restart()
                    self.session.restart_numbers()
                self.session.accept(0, now_ns)
            elif isinstance(event, Received):
                self._answer(event.message, now_ns)
            event = self.session.next_event(now_ns)

    def _answer(self, message, now_ns: int) -> None:
        name, kind = message.get(11), message.msg_type
        self.received.append(kind)
        if kind == "V":
            self._answer_request(message, now_ns)
        elif kind == "D" and self.dies_in_next_order:
            self.filled[name] += 50
            self.dies_in_next_order = False
            self.session.next_in -= 1
            raise ConnectionError
        elif kind == "D" and not self.is_mute:
            for shares in (20, 30):
                self.filled[name] += shares
                self.report(name, "F", "1", now_ns, (32, shares), (31, "100.01"))
            self.report(name, "4", "4", now_ns)
        elif kind == "H" and not self.is_mute:
            self.report(name, "I", "4" if self.filled[name] else "8", now_ns)

    def _answer_request(self, request, now_ns: int) -> None:
        self.requests.append(request)
        if request.get(263) == "2":
            return
        if (refusal := self.refusal(request)) is not None:
            self.send("Y", ((262, request.get(262)), *refusal), now_ns)
        elif self.snapshot:
            self.send("W", ((262, request.get(262)), *fields_of(self.snapshot)), now_ns)


class Lab:
    def __init__(self, folder: Path, symbols=("AAPL",), **settings) -> None:
        venue = VenueSettings(name="B", address=Address("127.0.0.1", 1), **settings)
        self.now_ns, self.machine, self.venue = START_NS, ExchangeStateMachine(), NaiveVenue(venue)
        self.events: list = []
        self.has_leader = True
        self._batches: deque = deque()
        self._settings = RouterSettings(
            **{"client_id": "router", "nodes": {}, "http_bind": venue.address, "data_dir": folder},
            **{"venues": (venue,), "symbols": {"B": symbols}, "answer_ms": 5_000},
        )
        instrument = "AAPL", 1, 100, 1, 100_0000, 1_000, 10_000
        self.apply(
            (Kind.LOAD_REFERENCE_DATA, (instrument,), (("A", "F", 999, 10**15),), (("S", "A"),))
        )
        self.apply((Kind.SET_ROUTING, False, 5_000, (("B", 0, 0),)))
        self.apply((Kind.RESUME_TRADING, "", ""))
        self.start_router()
        self.run(1)

    def apply(self, command, answered: int = 0) -> None:
        events = self.machine.apply(command, self.now_ns)
        self.events += map(decode, events)
        own = [each for each in events if each[1] == OF_THE_ROUTER]
        self._answered = answered or getattr(self, "_answered", 0)
        self._batches.append((own, self._answered, self.now_ns))

    def buy(self, quantity: int, limit: int = 100_0100) -> None:
        terms = tuple(Terms(instructions=int(Instruction.ROUTABLE)))
        self.apply((Kind.ENTER_ORDER, "S", 1, "", "A1", "AAPL", 1, 2, 3, quantity, limit, terms))

    def of_type(self, name: str) -> list:
        return [each for each in self.events if type(each).__name__ == name]

    def _submit(self, command) -> int:
        reader_of(ExchangeService)(pack_commands([command]))  # a leader cuts off any other sender
        self._submitted += 1
        self._commands.append((command, self._submitted))
        return self._submitted

    def start_router(self) -> None:
        self._commands: deque = deque()
        self._submitted = self._answered = 0
        self._batches.clear()
        self._settings.data_dir.mkdir(exist_ok=True)
        self.router = Router(self._settings, self._submit)
        self.own = self.router.venues["B"]
        self.router.report_depth()
        self.router.report(self.now_ns)
        self.router.start("exchange", children_page(self.machine.state, OF_THE_ROUTER, 0))
        self.reconnect()

    def kill_router(self, *, loses_store: bool = False) -> None:
        self.close()
        if loses_store:
            shutil.rmtree(self._settings.data_dir)
        self.start_router()

    def restore_nodes(self) -> None:
        self.machine = ExchangeStateMachine.restore(self.machine.snapshot_parts())

    def close(self) -> None:
        self.own.children.store.abandon()

    def reconnect(self) -> None:
        """All messages that are under way are lost."""
        self._to_venue: deque = deque()
        self._to_router: deque = deque()
        self.venue.session.disconnected()
        self.own.for_orders.session.disconnected()
        self.own.log_on(self.own.for_orders, self.now_ns)

    def step(self) -> bool:
        """Return whether anything was left to move."""
        initiator, now_ns = self.own.for_orders, self.now_ns
        self.router.report(now_ns)
        if data := self.own.data_to_send(initiator, now_ns):
            self._to_venue += FixDecoder().feed(data)
        elif self._to_router:
            initiator.receive(self._to_router.popleft(), now_ns)
        elif self._to_venue:
            try:
                self.venue.receive(self._to_venue.popleft(), now_ns)
            except ConnectionError:
                self.reconnect()
            while data := self.venue.session.data_to_send(now_ns):
                self._to_router += (b"8=FIX" + each for each in data.split(b"8=FIX")[1:])
        elif initiator.has_ended:
            self.reconnect()
        elif self._batches:
            self.router.on_events(*self._batches.popleft(), now_ns)
        elif self._commands and self.has_leader:
            self.apply(*self._commands.popleft())
        else:
            return False
        return True

    def deliver(self) -> None:
        """Move all that the venue has sent, and all that follows from it. No time passes."""
        self._to_router.append(self.venue.session.data_to_send(self.now_ns))
        self.run(0)

    def run(self, seconds: int) -> None:
        for _ in range(2 * seconds):
            while self.step():
                pass
            self.now_ns += 500 * 10**6
            self.router.on_time(self.now_ns)
        while self.step():
            pass
