"""The console understands lines strictly, and sends each request once, whatever a gateway does."""

from __future__ import annotations

import json
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any
from urllib.parse import urlsplit

import pytest

from replicated_exchange.exchange.console import language
from replicated_exchange.exchange.console.desk import Desk
from replicated_exchange.exchange.console.gateways import Gateways
from replicated_exchange.exchange.console.prompt import run_script
from replicated_exchange.exchange.console.session import Session

ORDER = {"orderId": "7", "side": "BUY", "quantity": 10, "symbol": "AAPL", "price": "99.50"}
ORDER |= {"timeInForce": "DAY", "status": "OPEN", "filledQty": 0, "sequence": 5}
BUY = "buy 10 AAPL 99.50"
PLAIN = {"side": "BUY", "quantity": 10, "symbol": "AAPL"}


@pytest.mark.parametrize(
    ("words", "fields"),
    [
        ("@ 99.5 GTC", {"type": "LIMIT", "price": "99.5", "timeInForce": "GTC"}),
        ("market cls", {"type": "MARKET", "timeInForce": "AT_THE_CLOSE"}),
        ("stop 101", {"type": "STOP", "stopPrice": "101"}),
        ("@102 stop 101", {"type": "STOP_LIMIT", "price": "102", "stopPrice": "101"}),
        ("trail 0.50", {"type": "TRAILING_STOP", "trailAmount": "0.50"}),
        ("9 show 2 aon", {"type": "LIMIT", "price": "9", "displayQuantity": 2, "allOrNone": True}),
    ],
)
def test_the_words_of_an_order(words: str, fields: dict[str, Any]) -> None:
    assert language.new_order("buy", ["10", "aapl", *words.split()]) == PLAIN | fields


class Gateway(HTTPServer):
    """Answers requests that change something with `answer`; None closes the connection instead."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.answer: tuple[int, Any] | None = (201, ORDER)
        self.has_leader = True
        self.found: list[dict[str, Any]] = []
        self.changes: list[Any] = []


class Handler(BaseHTTPRequestHandler):
    server: Gateway

    def do_GET(self) -> None:
        if self.path == "/v1/instruments":
            self._write(200, {"instruments": [{"symbol": "AAPL"}, {"symbol": "BRKb"}]})
            return
        found = self.server.found
        self._write(200, {"hasLeader": self.server.has_leader, "orders": found, **dict(*found)})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.changes.append(json.loads(body or "null"))
        if self.server.answer is not None:
            self._write(*self.server.answer)

    do_PATCH = do_DELETE = do_POST

    def _write(self, status: int, body: Any) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

    def log_message(self, *_: Any) -> None:
        pass


@pytest.fixture
def gateway() -> Iterator[Gateway]:
    with Gateway() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def session_at(*ports: int) -> Session:
    urls = [urlsplit(f"http://127.0.0.1:{port}") for port in ports]
    return Session(Desk(Gateways(urls, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)), lambda _: None))


@pytest.fixture
def session(gateway: Gateway) -> Session:
    return session_at(gateway.server_port)


def test_a_line_with_a_doubt_sends_nothing(gateway: Gateway, session: Session, capsys: Any) -> None:
    for line, sentence in {
        "buy 10 AAPL": "a price or `market`",
        "buy 10 AAPL gtc": "a price or `market`",
        "buy 10 AAPL 94,99": "is not a price",
        "buy 10 AAPL 0.00": "is not a price",
        "buy 1,00 AAPL 95": "is not a quantity",
        "buy AAPL 10 95": "is not a quantity",
        "buy 10 AAPL 95 96": "contradicts",
        "buy 10 AAPL 95 market": "contradicts",
        "buy 10 AAPL 95 stop": "must be followed by a number",
        "buy 10 AAPL 95 \x1b[2J": "'\\x1b[2j' is not a price",
        "replace 7 95": "is unknown",
        "cancel 7 8": "one order",
        "cancel ../x": "not the number of an order",
        "cancel": "usage: cancel ORDER, or cancel all [SYMBOL]",
        "by 10 AAPL 95": "did you mean `buy`?",
    }.items():
        assert not session.run(line)
        assert sentence in capsys.readouterr().out, line
    assert not gateway.changes


@pytest.mark.parametrize(
    "answer",
    [
        None,
        (202, ORDER | {"status": "PENDING"}),
        (503, {"code": 50310004}),
        (503, {"code": 50310009}),
        (502, b"<h1>Bad Gateway</h1>"),
        (408, b"{}"),
        (201, b'{"orderId": "7", "si'),
    ],
)
def test_an_order_without_an_answer_is_unknown_and_is_not_sent_again(
    gateway: Gateway, session: Session, capsys: Any, answer: Any
) -> None:
    gateway.answer = answer
    assert not session.run(BUY)
    assert f"OUTCOME UNKNOWN of `{BUY}`" in capsys.readouterr().out
    assert not session.run("buy 10 aapl 99.5 day")
    session.run("check")
    assert "STILL UNKNOWN" in capsys.readouterr().out
    gateway.found = [ORDER]
    session.run("check")
    assert "known now:\norder 7: buy 10 AAPL 99.50: open" in capsys.readouterr().out
    assert (len(gateway.changes), session.desk.unknown) == (1, {})


def test_a_symbol_is_read_in_capitals_unless_it_is_listed_as_typed(gateway, session) -> None:
    assert run_script(session, ["buy 1 BRKb 9", "buy 1 aapl 9"])
    assert [each["symbol"] for each in gateway.changes] == ["BRKb", "AAPL"]


def test_the_list_of_orders_has_stop_prices_if_there_are_any(gateway, session, capsys) -> None:
    for more, is_shown in ({}, False), ({"stopPrice": "97.25"}, True):
        gateway.found = [ORDER | {"nextCursor": None} | more]
        assert session.run("orders")
        printed = capsys.readouterr().out
        assert ("stop" in printed.lower(), "97.25" in printed) == (is_shown, is_shown)


def test_a_lost_answer_is_found_by_reading(gateway: Gateway, session: Session) -> None:
    gateway.answer, gateway.found = None, [ORDER]
    assert session.run(BUY)
    assert len(gateway.changes) == 1


def test_only_the_user_allows_a_second_order(gateway: Gateway, session: Session) -> None:
    gateway.answer = None
    session.run(BUY)
    gateway.answer = (201, ORDER)
    assert session.run(f"forget {gateway.changes[0]['clientOrderId']}")
    assert session.run(BUY)
    assert len({each["clientOrderId"] for each in gateway.changes}) == 2


def test_an_update_settles_a_replace(gateway: Gateway, session: Session) -> None:
    gateway.answer, gateway.found = None, [ORDER | {"clientOrderId": "before"}]
    assert not session.run("replace 7 price 99.60")
    update = ORDER | {"event": "REPLACED", "clientOrderId": gateway.changes[0]["clientOrderId"]}
    assert session.update_lines(update)[0] == "the outcome of `replace 7 price 99.60` is known now:"
    assert not session.desk.unknown


@pytest.mark.parametrize("line", ["cancel 7", "cancel all AAPL"])
def test_a_cancel_may_be_repeated(gateway: Gateway, session: Session, line: str) -> None:
    gateway.answer, gateway.found = None, [ORDER | {"clientOrderId": "before"}]
    assert not session.run(line)
    gateway.answer = (200, ORDER | {"status": "CANCELLED", "canceled": 1})
    assert session.run(line)
    assert not session.desk.unknown


def test_a_pending_mass_cancel_is_reported(gateway: Gateway, session: Session, capsys: Any) -> None:
    gateway.answer = (202, {"canceled": 2, "status": "PENDING", "pending": 1})
    assert session.run("cancel all")
    assert "cancel pending: 1 order can still fill at other venues" in capsys.readouterr().out


def test_a_request_that_has_not_left_is_known(
    gateway: Gateway, refusing_ports: list[int], capsys: Any
) -> None:
    gateway.has_leader = False
    for session in (session_at(refusing_ports[0]), session_at(gateway.server_port)):
        assert not session.run(BUY)
        assert capsys.readouterr().out.startswith("not sent: ")
        assert not session.desk.unknown
    gateway.has_leader = True
    assert session_at(refusing_ports[0], gateway.server_port).run(BUY)
    assert len(gateway.changes) == 1


def test_a_script_stops_at_a_rejection(gateway: Gateway, session: Session, capsys: Any) -> None:
    gateway.answer = (422, {"code": 42210003, "orderId": "R1", "detail": "band\x1b[2J"})
    assert not run_script(session, ["# comment\n", "\n", f"{BUY}\n", f"{BUY}\n"])
    assert capsys.readouterr().out == "rejected: band\\x1b[2J\nstopped at line 3\n"
    assert (len(gateway.changes), session.desk.unknown) == (1, {})
