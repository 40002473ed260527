"""An exchange whose nodes are known by names, and a name server that stops answering.

A program: tests/exchange/test_name_server.py runs it where network and mounts are its own.
"""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.harness.local import LocalExchange, new_local_exchange, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger

LOOPBACK = "127.0.0.1"
SYSTEM_FILES = {
    "/etc/resolv.conf": f"nameserver {LOOPBACK}\noptions timeout:1 attempts:2\n",
    "/etc/nsswitch.conf": "hosts: files dns\n",
}
LONGER_THAN_DIALLING = 200
"""Queries without an answer. A look-up takes four of them, in two seconds, and five processes look
for the same node: so each of them has seen several look-ups fail."""


class NameServer:
    """Says that every host is this one, as long as `answers`."""

    def __init__(self) -> None:
        self.answers = True
        self.unanswered = 0
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((LOOPBACK, 53))
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            query, source = self._socket.recvfrom(512)
            if self.answers:
                self._socket.sendto(answer_to(query), source)
            else:
                self.unanswered += 1


def answer_to(query: bytes) -> bytes:
    """127.0.0.1 for a question of type A, nothing for one of type AAAA."""
    question = query[12 : query.index(b"\0", 12) + 5]
    is_ipv4 = question[-4:-2] == b"\0\1"
    header = query[:2] + b"\x81\x80\0\1" + (b"\0\1" if is_ipv4 else b"\0\0") + bytes(4)
    record = b"\xc0\x0c\0\1\0\1" + bytes(4) + b"\0\4" + socket.inet_aton(LOOPBACK)
    return header + question + (record if is_ipv4 else b"")


def ask_this_name_server(folder: Path) -> None:
    """Let every process of this mount namespace do so."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for name, text in SYSTEM_FILES.items():
        path = folder / Path(name).name
        path.write_text(text)
        subprocess.run(["mount", "--bind", str(path), name], check=True)


def exchange_with_names(folder: Path) -> LocalExchange:
    """Node 1 is node1.test, and so on."""
    changes = {"addresses.bind_host": toml_text(LOOPBACK), "allow_plaintext_on_network": "true"}
    for key, port in {"node_raft": 7000, "node_client": 7100, "node_http": 7200}.items():
        hosts = [f"node{node}.test:{port + node}" for node in (1, 2, 3)]
        changes[f"addresses.{key}"] = toml_text(hosts)
    return new_local_exchange(folder, changes)


async def trade(exchange: LocalExchange, ledger: Ledger, orders: int) -> None:
    """Every order has a report."""
    for number in range(orders):
        ledger.enter(f"{len(ledger.reports)} {number}", "AAPL", "1", 1, "90.00")
    await settle([ledger], 10)


async def story(exchange: LocalExchange, names: NameServer) -> None:
    ledger = Ledger("CLIENT1")
    client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    await trade(exchange, ledger, 10)
    others = {name: pid for name, pid in exchange.ready["pids"].items() if name != "node-1"}
    names.answers = False
    await exchange.kill("node-1")
    await trade(exchange, ledger, 10)
    await wait_for(
        lambda: names.unanswered > LONGER_THAN_DIALLING or len(exchange.exited) > 1,
        "look-ups fail again and again",
        60,
    )
    assert [event["process"] for event in exchange.exited] == ["node-1"], exchange.log_tails()
    await trade(exchange, ledger, 10)
    # The node is found where it was, although nobody can say where that is.
    await exchange.restart("node-1")
    await wait_for(lambda: exchange.log_tails(50).count("node 1 connected") >= 4, "it is back", 20)
    await trade(exchange, ledger, 10)
    names.answers = True
    await exchange.wait_until_whole()
    assert {name: exchange.pid(name) for name in others} == others
    assert client.disconnects == 0
    await client.stop()


async def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        ask_this_name_server(Path(folder))
        names = NameServer()
        exchange = exchange_with_names(Path(folder) / "exchange")
        try:
            await exchange.start()
            await story(exchange, names)
        finally:
            await exchange.stop()


if __name__ == "__main__":
    asyncio.run(main())
    sys.exit(0)
