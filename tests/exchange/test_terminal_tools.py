"""`exchange top` and `exchange console` in real terminals, and `exchange cluster trace`, on one
exchange with TLS that loses its leader and then its majority."""

from __future__ import annotations

import csv
import signal
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from click import UsageError
from support.embedded import EmbeddedExchange, embedded_exchange
from support.terminal_lab import DOWN, Terminal

from replicated_exchange import native
from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.commands.options import cli
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.tracing.collector import Collector
from replicated_exchange.exchange.tracing.spans import Trace
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.ouch_ledger import OuchLedger

CHANGES = {
    "addresses.web": '["127.0.0.1:8080"]',
    "addresses.web_http": '["127.0.0.1:8091"]',
    "trace.one_in": "1",
}
OF_THE_LEADER = ["leader.queue", "leader.replicate", "leader.match", "leader.publish"]
WAY = ["gateway.read", "gateway.queue", "to_leader", *OF_THE_LEADER, "to_gateway", "gateway.report"]


class Lab:
    """The exchange, a FIX client and an OUCH client."""

    def __init__(self, exchange: EmbeddedExchange) -> None:
        self.exchange, self.path = exchange, exchange.config.source
        self.collector = Collector([self.exchange.config])
        self.traces: list[Trace] = []

    def json(self, *words: str) -> Any:
        return system.run(self.exchange.verb(*words))

    def text(self, *words: str) -> str:
        return system.run(self.exchange.output(*words))

    @contextmanager
    def terminal(self, *words: str) -> Iterator[Terminal]:
        with Terminal(*words, "--config", self.path) as terminal:
            yield terminal

    async def sell_over_fix_and_ouch(self) -> None:
        """The compiled core takes a session's orders from the second on."""
        with (self.path.parent / "passwords.csv").open() as file:
            passwords = {row["name"]: row["password"] for row in csv.DictReader(file)}
        tls = ssl.create_default_context(cafile=self.path.parent / "tls" / "ca.pem")
        addresses, fix, ouch = (
            self.exchange.config.addresses,
            Ledger("CLIENT1"),
            OuchLedger("OUCH1"),
        )
        clients = (
            FixClient(
                addresses.fix[0], "CLIENT1", fix.receive, password=passwords["CLIENT1"], tls=tls
            ),
            OuchClient(
                addresses.ouch, "OUCH1", ouch.receive_ouch, password=passwords["OUCH1"], tls=tls
            ),
        )
        fix.attach(clients[0])
        ouch.use(clients[1])
        for client in clients:
            await client.start()
        for number in (1, 2, 3):
            fix.enter(f"fix-{number}", "AAPL", "2", 10, "100.00")
            ouch.enter(str(number), "AAPL", "2", 10, "100.00")
            await settle([fix, ouch], 20)
        for client in clients:
            await client.stop()

    def traced(self, **facts: str) -> list[Trace]:
        """Wait for a trace with these facts, and return all that have them."""

        async def look() -> list[Trace]:
            self.traces += await self.collector.read()
            return [each for each in self.traces if facts.items() <= each.as_json().items()]

        return system.run(wait_for(look, f"a trace has {facts}", 30))


@pytest.mark.embedded(start=None)
async def test_top_console_and_trace_through_the_loss_of_leader_and_majority(tmp_path) -> None:
    async with embedded_exchange(tmp_path, CHANGES, tls=True, for_members=True) as exchange:
        use_the_terminals(Lab(exchange))


def use_the_terminals(lab: Lab) -> None:
    password = lab.json("users", "add", "ann", "--account", "ACC2")["password"]
    with lab.terminal("top") as top, lab.terminal("console", "--user", "ann") as console:
        console.expect("Password:")
        console.type(f"{password}\n")
        console.expect(r"ann is trader of account ACC2 at https://(.*\n)+ann>")
        trade_at_the_console(lab, console)
        look_at_top(top)
        each_gateway_has_traces(lab)
        leader = kill_the_leader(lab, top, console)
        lose_the_majority(lab, top, console, leader)
        top.type("q")
        console.type("\x04")
        assert (top.exit_code(), console.exit_code()) == (0, 0)


def test_top_restores_the_terminal_at_sigterm(tmp_path: Path, processes: None) -> None:
    with Terminal("top", "--config", write_exchange_folder(tmp_path, free_base_port())) as top:
        top.expect("q quit")
        assert top.screen.cursor.hidden
        top.process.terminate()
        assert (top.exit_code(), top.screen.cursor.hidden) == (0, False)


def test_top_ends_when_its_terminal_closes_without_sighup(tmp_path: Path, processes: None) -> None:
    path = write_exchange_folder(tmp_path, free_base_port())
    handler = signal.signal(signal.SIGHUP, signal.SIG_IGN)  # the child inherits this
    try:
        top = Terminal("top", "--config", path)
    finally:
        signal.signal(signal.SIGHUP, handler)
    with top:
        top.expect("q quit")
        assert top.hang_up() == 1


def test_the_console_refuses_a_closed_stdin(tmp_path: Path, monkeypatch) -> None:
    path = write_exchange_folder(tmp_path, free_base_port())
    monkeypatch.setattr("sys.stdin", None)
    with pytest.raises(UsageError, match="stdin is closed"):
        cli.main(["console", "--config", str(path)], standalone_mode=False)


def trade_at_the_console(lab: Lab, console: Terminal) -> None:
    console.type("bu\t100 aa\t99.50\n")
    order = console.expect(r"order (\d+): buy 100 AAPL 99.50: open")[1]
    console.type(f"replace {order} qty 80 price 100\n")
    console.expect(f"order {order}: buy 80 AAPL 100.00: open\nann>")
    console.type("sell 5 MS")
    console.expect("ann> sell 5 MS$")
    system.run(lab.sell_over_fix_and_ouch())
    console.expect(r"\* fill 10 at 100.00, .*: open, 60 filled at 100.00\nann> sell 5 MS$")
    console.type("FT 101.25\n")
    other = console.expect(r"order (\d+): sell 5 MSFT 101.25: open")[1]
    console.type(f"cancel {other}\n")
    console.expect("sell 5 MSFT 101.25: cancelled")
    console.type("buy 7 MSFT 98.75\n")
    console.expect("buy 7 MSFT 98.75: open\nann>")
    console.type("buy 1 AAPL 99")
    console.expect("ann> buy 1 AAPL 99$")
    console.type("\x03\x03help me\n")  # Ctrl-C drops its own line, and not the next one
    console.expect(r"ann> buy 1 AAPL 99 \^C\nann>  \^C\nann> help me\n(.*\n)+help, quit\nann>")
    console.type("orders AAPL\npositions\n")
    console.expect(rf"{order} +BUY +80 +AAPL +100.00 +LIMIT +DAY +60 (.*\n)+AAPL +60 +100.00")


def look_at_top(top: Terminal) -> None:
    top.expect(r"leader: node \d +3/3 nodes +4/4 services")
    top.expect(r"(?s)AAPL 100.00 trading.*\d\d:\d\d:\d\d +100.00 +10\n.* 20 +100.00")
    top.expect(r"(?s)Per second.*orders +\d.*commit")
    top.type(DOWN)
    top.expect(r"(?s)MSFT - trading.* 7 +98.75")
    top.type("/")
    top.expect("Symbol, then Enter")
    top.type("aap\r")
    top.expect("AAPL 100.00 trading")
    top.resize(140, 40)
    top.expect(r"AAPL +100.00 +60 +trading")
    top.type("p")
    top.expect("PAUSED")
    top.type("p")


def each_gateway_has_traces(lab: Lab) -> None:
    fix = lab.traced(session="CLIENT1", client_order_id="fix-3", symbol="AAPL")
    ouch = lab.traced(session="OUCH1", client_order_id="3", symbol="AAPL")
    web = lab.traced(protocol="web", action="replace")
    for protocol in ("fix", "ouch"):
        assert len(lab.traced(protocol=protocol)) == 3
    for (trace,) in (fix, ouch, web):
        assert [span.name for span in trace.spans[: len(WAY)]] == WAY
        assert sum(span.duration_ns for span in trace.spans[: len(WAY)]) == trace.root.duration_ns
        assert trace.feed_messages
    if native.IS_COMPILED:
        for gateway in ("fix", "ouch"):
            assert compiled_requests(lab, gateway) > 0

    def has_all_spans() -> bool:
        (found,) = lab.json("trace", "fix-3")["traces"]
        names = [span["name"] for span in found["spans"][len(WAY) :]]
        return names == ["feed", "follower.apply", "follower.apply"]

    system.run(wait_for(has_all_spans, "the feed has the order", 30))
    assert "3 sampled requests" in lab.text("trace", "--gateway", "gateway-fix")
    assert "no sampled request fits --symbol NOPE" in lab.text("trace", "--symbol", "NOPE")
    assert "leader.replicate" in lab.text("trace", fix[0].trace_id[:8])


def compiled_requests(lab: Lab, gateway: str) -> float:
    address = getattr(lab.exchange.config.addresses, f"{gateway}_http")[0]
    metrics = system.run(get_text(address, "/metrics", 30)).splitlines()
    return next(
        float(line.split()[1])
        for line in metrics
        if "compiled_in_total " in line and line[0] != "#"
    )


def kill_the_leader(lab: Lab, top: Terminal, console: Terminal) -> int:
    old = system.run(lab.exchange.leader())
    system.run(lab.exchange.kill(f"node-{old}"))
    top.expect(rf"(?s)leader: node [^{old}] +2/3 nodes.*{old} +DOWN")
    enter_when_there_is_a_leader(console, "buy 3 NVDA 99.00")
    assert {span.process for span in lab.traced(symbol="NVDA")[0].spans}.isdisjoint({f"node-{old}"})
    assert f"node-{old}" in lab.collector.problems
    facts = lab.json("top", "--once", "--interval", "0.5")
    assert facts["nodes"][old - 1] == {"node_id": old, "reachable": False}
    assert facts["book"]["bids"] == [{"price": "100.00", "quantity": 20, "orders": 1}]
    assert len(facts["trades"]) == 6
    return old


def enter_when_there_is_a_leader(console: Terminal, line: str) -> None:
    """The gateway may learn of a leader later than top."""
    while True:
        console.type("\x0c")  # Ctrl-L clears the screen
        console.expect(r"\Aann.*>\Z")
        console.type(f"{line}\n")
        if console.expect(f"(not sent)|{line}: open")[1] is None:
            return


def lose_the_majority(lab: Lab, top: Terminal, console: Terminal, dead: int) -> None:
    follower = next(
        node for node in (1, 2, 3) if node not in (dead, system.run(lab.exchange.leader()))
    )

    async def has_stepped_down() -> bool:
        statuses = await lab.exchange.statuses()
        return bool(statuses) and all(each["role"] != "leader" for each in statuses.values())

    lab.exchange.signal(f"node-{follower}", signal.SIGSTOP)
    try:
        top.expect("NO QUORUM")
        system.run(wait_for(has_stepped_down, "the leader has stepped down", 30))
        console.type("buy 4 TSLA 99.00\n")
        console.expect("not sent: the exchange has no leader")
    finally:
        lab.exchange.signal(f"node-{follower}", signal.SIGCONT)
    top.expect(r"leader: node \d +2/3 nodes")
    enter_when_there_is_a_leader(console, "buy 4 TSLA 99.00")
    console.type("cancel all\n")
    console.expect("4 orders canceled")
