"""Enter one limit order over FIX 4.4, print its reports, and cancel what is left of it.

    python examples/fix_client.py buy 100 AAPL 100.05

The client does not reconnect. It logs on with CancelOrdersOnDisconnect(8013)=Y, so the exchange
cancels the order if the connection is lost. The exit code is 1 after a rejection or a failure.
"""

import argparse
import signal
import socket
import sys
import time
import uuid
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

import simplefix

Message = dict[int, str]
"""Values by tag. This is enough for messages without repeating groups."""

EXEC_TYPES = {"0": "new", "F": "trade", "4": "canceled", "8": "rejected", "C": "expired"}
CLOSED = {"2", "4", "8", "C"}
"""OrdStatus(39) of an order that is filled, canceled, rejected or expired."""
ANSWER_S = 15.0


def timestamp() -> str:
    return f"{datetime.now(UTC):%Y%m%d-%H:%M:%S.%f}"[:-3]


class Session:
    """The session layer: sequence numbers, heartbeats and resends."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.socket = socket.create_connection((options.host, options.port), ANSWER_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.settimeout(0.1)
        self.parser = simplefix.FixParser()
        self.fields: list[tuple[int, str]] = []
        """Of the latest message, in their order."""
        self.next_out = self.next_in = 1
        self.sent_s = self.received_s = time.monotonic()
        self.has_sent_test_request = self.has_requested_resend = False

    def log_on(self, fields: Message) -> None:
        password = {554: self.options.password} if self.options.password else {}
        self.send("A", {98: "0", 108: str(self.options.heartbeat), 141: "Y"} | password | fields)
        answer = self.receive(after(ANSWER_S)) or {}
        if answer.get(35) != "A":
            raise ConnectionError(f"the Logon has failed: {answer.get(58, 'no answer')}")

    def log_out(self) -> None:
        self.send("5", {})
        is_late = after(ANSWER_S)
        while (message := self.receive(is_late)) and message[35] != "5":
            pass

    def send(
        self,
        msg_type: str,
        fields: Message,
        groups: Sequence[tuple[int, str]] = (),
        repeated_number: int = 0,
    ) -> None:
        header = {8: "FIX.4.4", 35: msg_type, 49: self.options.sender, 56: "EXCH"}
        header |= {34: str(repeated_number or self.next_out), 52: timestamp()}
        if repeated_number:
            header |= {43: "Y", 122: header[52]}
        else:
            self.next_out += 1
        message = simplefix.FixMessage()
        for tag, value in (*header.items(), *fields.items(), *groups):
            message.append_pair(tag, value)
        self.socket.sendall(message.encode())
        self.sent_s = time.monotonic()
        if self.options.raw:
            print("->", message.encode().decode().replace("\x01", "|"), flush=True)

    def receive(self, is_over: Callable[[], bool]) -> Message | None:
        """The next Logon, Logout, Reject or application message; None as soon as `is_over()`."""
        while not is_over():
            self._keep_alive()
            if (parsed := self.parser.get_message()) is None:
                self._read()
                continue
            if self.options.raw:
                print("<-", parsed.encode(raw=True).decode().replace("\x01", "|"), flush=True)
            self.fields = [(int(tag), value.decode()) for tag, value in parsed.pairs]
            if self._accept(message := dict(self.fields)):
                return message
        return None

    def _read(self) -> None:
        try:
            data = self.socket.recv(65536)
        except TimeoutError:
            return
        if not data:
            raise ConnectionError("the exchange has closed the connection")
        self.parser.append_buffer(data)
        self.received_s, self.has_sent_test_request = time.monotonic(), False

    def _keep_alive(self) -> None:
        silent_s = time.monotonic() - self.received_s
        if silent_s > 3 * self.options.heartbeat:
            raise ConnectionError("the exchange does not answer")
        if silent_s > 1.5 * self.options.heartbeat and not self.has_sent_test_request:
            self.send("1", {112: timestamp()})
            self.has_sent_test_request = True
        if time.monotonic() - self.sent_s >= self.options.heartbeat:
            self.send("0", {})

    def _accept(self, message: Message) -> bool:
        """Answer a session message. True if the message is one for the caller."""
        msg_type, number = message[35], int(message[34])
        if msg_type == "2":  # A gap fill answers a ResendRequest: a late order could trade badly.
            self.send("4", {123: "Y", 36: str(self.next_out)}, repeated_number=int(message[7]))
        if number > self.next_in and msg_type != "5":
            if not self.has_requested_resend:  # 16=0 also brings this message again
                self.send("2", {7: str(self.next_in), 16: "0"})
                self.has_requested_resend = True
            return False
        if number < self.next_in:
            if message.get(43) != "Y":
                raise ConnectionError(f"MsgSeqNum(34) is {number}, expected {self.next_in}")
            return False
        self.next_in = int(message[36]) if msg_type == "4" else number + 1
        self.has_requested_resend = False
        if msg_type == "1":
            self.send("0", {112: message[112]})
        return msg_type not in {"0", "1", "2", "4"}


def after(seconds: float) -> Callable[[], bool]:
    deadline_s = time.monotonic() + seconds
    return lambda: time.monotonic() > deadline_s


def follow(session: Session, order_id: str, is_over: Callable[[], bool]) -> str | None:
    """Print the reports of an order. Return its last OrdStatus(39), or None if it is still open."""
    while message := session.receive(is_over):
        msg_type, text = message[35], message.get(58, "")
        if msg_type == "8" and order_id in (message[11], message.get(41)):
            what = EXEC_TYPES.get(message[150], f"ExecType {message[150]}")
            what += f" {message[32]} at {message[31]}" if message[150] == "F" else ""
            print(f"{what}: {text or f'{message[14]} filled, {message[151]} open'}", flush=True)
            if message[39] in CLOSED:
                return message[39]
        elif msg_type in {"3", "j"}:
            raise ConnectionError(f"the exchange has refused a message: {text}")
        elif msg_type == "5":
            session.send("5", {})
            raise ConnectionError(f"the exchange has ended the session: {text}")
        elif msg_type in {"9", "B"}:  # OrderCancelReject, News
            print(text or message.get(148), flush=True)
    return None


def trade(options: argparse.Namespace) -> int:
    session = Session(options)
    session.log_on({8013: "Y"})
    signals: list[int] = []
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _: signals.append(received))
    order_id = uuid.uuid4().hex[:12]  # a ClOrdID(11) can be used once a day
    side = "1" if options.side == "buy" else "2"
    order = {55: options.symbol, 54: side, 38: str(options.quantity)}
    session.send("D", {11: order_id, **order, 40: "2", 44: options.price, 60: timestamp()})
    is_late = after(options.wait)
    status = follow(session, order_id, lambda: bool(signals) or is_late())
    if status is None:
        session.send("F", {11: f"{order_id}-c", 41: order_id, **order, 60: timestamp()})
        status = follow(session, order_id, after(ANSWER_S))
    session.log_out()
    return 1 if status in (None, "8") else 0


def add_session_options(parser: argparse.ArgumentParser, sender: str, port: int) -> None:
    parser.add_argument("--sender", default=sender, help="SenderCompID(49)")
    parser.add_argument("--password", help="Password(554)")
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--port", type=int, default=port)
    parser.add_argument("--heartbeat", type=int, default=30, help="HeartBtInt(108) in seconds")
    parser.add_argument("--raw", action="store_true", help="print every message")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("side", choices=["buy", "sell"])
    parser.add_argument("quantity", type=int)
    parser.add_argument("symbol")
    parser.add_argument("price")
    parser.add_argument("--wait", type=float, default=60, help="seconds until the cancel")
    add_session_options(parser, sender="CLIENT1", port=9001)
    try:
        return trade(parser.parse_args())
    except OSError as error:
        print(error, file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
