"""The feed without multicast: the sender, the configuration, and every reader of an exchange."""

from __future__ import annotations

import asyncio
import re
import socket
import threading
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import pytest
import uvloop
from click.testing import CliRunner
from multicast_lab import LOOPBACK, run, until
from support.embedded import embedded_exchange

from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import resolved
from replicated_exchange.exchange.config.process_table import FIX_MARKET_DATA
from replicated_exchange.exchange.config.settings import (
    feed_settings,
    lines_of,
    marketdata_settings,
)
from replicated_exchange.exchange.connections.http_client import get_text, is_ready
from replicated_exchange.harness.capture import capture_of
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.machines import machines, missing
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.marketdata import unicast
from replicated_exchange.marketdata.receiver import open_line
from replicated_exchange.marketdata.unicast import NO_ADDRESS, UnicastSender


def listening(host: str = LOOPBACK, port: int = 0) -> socket.socket:
    return open_line(Address(host, port or free_port()), LOOPBACK, 1 << 20)


def address_of(line: socket.socket) -> Address:
    return Address(*line.getsockname())


def waiting(line: socket.socket) -> list[bytes]:
    found = []
    with suppress(BlockingIOError):
        while True:
            found.append(line.recv(2_000))
    return found


class Names(dict[str, str]):
    """Stands for the name server. It does not answer for the name `silent`."""

    def __init__(self) -> None:
        self.released = threading.Event()

    def look_up(self, host: str, port: None, **options: Any) -> list[tuple[Any, ...]]:
        if host == "silent":
            self.released.wait()
        if host not in self:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(0, 0, 0, "", (each, 0)) for each in ("::1", self[host])]


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> Iterator[Names]:
    server = Names()
    monkeypatch.setattr(socket, "getaddrinfo", server.look_up)
    monkeypatch.setattr(unicast, "LOOK_UP_EVERY_S", 0.005)
    yield server
    server.released.set()


def test_a_name_may_resolve_late_move_and_vanish(names: Names, caplog) -> None:
    async def test() -> None:
        with listening() as first, listening("127.0.0.2", address_of(first).port) as second:
            port = address_of(first).port
            sender = UnicastSender([Address("silent", port), Address("pod", port)])
            with closing(sender):
                sender.start()
                sender.send(b"early", 0)
                assert sender.status()[1]["dropped"] == {NO_ADDRESS: 1}
                await until(lambda: f"pod:{port} cannot be reached" in caplog.text, "a warning")
                for host, line in ((LOOPBACK, first), ("127.0.0.2", second)):
                    names["pod"] = host
                    await until(lambda: sender.status()[1]["host"] == host, "it follows")  # noqa: B023
                    sender.send(host.encode(), 0)
                    await until(lambda: waiting(line) == [host.encode()], "it arrives")  # noqa: B023
                del names["pod"]
                await asyncio.sleep(0.05)
                sender.send(b"still", 0)
                await until(lambda: waiting(second) == [b"still"], "the last address stays")
                assert waiting(first) == []
                assert caplog.text.count("cannot be reached") == 1

    run(test, uvloop.new_event_loop)  # the look-ups block real threads


def test_a_receiver_that_is_back_gets_the_very_next_datagram() -> None:
    with listening("127.0.0.3") as line:
        address = address_of(line)
    with closing(UnicastSender([address])) as sender:
        sender.start()
        sender.send(b"refused", 0)
        with listening(*address) as line:
            sender.send(b"next", 0)
            line.settimeout(scaled(5.0))
            assert line.recv(100) == b"next"


def test_a_second_reader_cannot_take_the_datagrams_of_the_first() -> None:
    with listening() as line, pytest.raises(OSError, match=r"in use: UDP 127\.0\.0\.1"):
        listening(*address_of(line))


@pytest.mark.skipif(missing() is not None, reason=str(missing()))
def test_dead_hosts_cost_a_living_receiver_no_datagram() -> None:
    """Datagrams for a host that does not answer ARP wait in the buffer of their socket."""
    with machines(1) as net, ExitStack() as stack:
        line = stack.enter_context(listening(net.host(0)))
        dead = [Address(net.host(number), 5001) for number in range(10, 40)]
        sender = stack.enter_context(closing(UnicastSender([*dead, address_of(line)])))
        sender.start()
        line.settimeout(scaled(5.0))
        for number in range(400):
            datagram = b"%1400d" % number
            sender.send(datagram, 0)
            assert line.recv(2_000) == datagram


def config_of(addresses: str, top: str = ""):
    return resolved(tomllib.loads(f"{top}\n[addresses]\n{addresses}"), Path())


GATEWAYS = """
fix_market_data = ["a:9003", "b:9003"]
fix_market_data_http = ["a:9204", "b:9204"]
"""


def test_the_nodes_send_to_every_reader_and_each_reader_listens_at_its_own_ports() -> None:
    config = config_of(
        f"""{GATEWAYS}
        multicast = false
        bind_host = "0.0.0.0"
        marketdata_feed = "md:5001"
        fix_market_data_feed = ["a:5003", "b:5005"]
        feed_receivers = ["10.0.9.5:6000"]
        """,
        "base_port = 100",
    )
    sent_to = [str(each) for each in feed_settings(config, 1).receivers]
    assert sent_to == ["md:5101", "a:5103", "b:5105", "10.0.9.5:6100"]
    assert marketdata_settings(config).lines.line_b == ("0.0.0.0", 5102)
    assert lines_of(config, config.process(FIX_MARKET_DATA, 2)).line_a == ("0.0.0.0", 5105)


@pytest.mark.parametrize(
    ("addresses", "sentence"),
    [
        ("multicast = false", "marketdata_feed: is not set.*127.0.0.1:5001"),
        (f"{GATEWAYS}multicast = false\nmarketdata_feed = 'm:1'", "gateway would get no feed"),
        (f"{GATEWAYS}fix_market_data_feed = 'a:5003'", "1 addresses, but .* has 2"),
        ("feed_receivers = ['a:5001', 'a:5002']", "takes its port and the next one"),
        ("marketdata_feed = '127.0.0.1:5100'", "also the address of addresses.rerequest"),
        ("feed_receivers = ['a:65535']", "no port for line B"),
        ("feed_receivers = ['239.1.1.1:5001']", "of one machine"),
        ("feed_receivers = ['0.0.0.0:5001']", "of one machine"),
        ("feed_receivers = ['10.0.0.256:5001']", "of one machine"),
        (f"feed_receivers = {[f'h{n}:5001' for n in range(33)]}", "at most 32"),
    ],
)
def test_wrong_receivers_are_refused(addresses: str, sentence: str) -> None:
    with pytest.raises(ConfigError, match=sentence):
        config_of(addresses)


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        (["tape"], "give --listen"),
        (["tape", "--listen", "127.0.0.1:7"], "which has 127.0.0.1:5005"),
        (["history", "replay", "x", "--line-a", "127.0.0.1:5006"], "receives the live feed"),
    ],
)
def test_commands_name_the_receivers(tmp_path: Path, words: list[str], sentence: str) -> None:
    (file := tmp_path / "exchange.toml").write_text(
        '[addresses]\nmulticast = false\nmarketdata_feed = "127.0.0.1:5001"\n'
        'feed_receivers = ["127.0.0.1:5005"]'
    )
    result = CliRunner().invoke(cli, [*words, "--config", str(file)])
    assert sentence in " ".join(f"{result.output}{result.exception}".split())


@pytest.mark.embedded
async def test_every_reader_follows_an_exchange_without_multicast(tmp_path: Path) -> None:
    changes = {
        "addresses.multicast": "false",
        "addresses.fix_market_data": '"127.0.0.1:9003"',
        "addresses.fix_market_data_http": '"127.0.0.1:9204"',
        "addresses.marketdata_feed": '"localhost:5001"',
        "addresses.fix_market_data_feed": '"127.0.0.2:5001"',
        # Nobody listens at the last one.
        "addresses.feed_receivers": '["127.0.0.3:5001", "127.0.0.4:5001", "127.0.0.5:5001"]',
    }
    async with embedded_exchange(tmp_path, changes) as exchange:
        config, feed = exchange.config, capture_of(exchange.config)
        addresses = config.addresses
        await feed.start()
        with open_line(addresses.line_a, LOOPBACK, 1 << 20) as group:
            trader = Trader("CLIENT1", addresses.fix[0], 7, ("AAPL",), rate_per_s=300.0)
            await trader.start()
            await wait_for(lambda: len(feed.messages) > 100, "messages", 30.0)
            await exchange.kill(f"node-{await exchange.leader()}")
            before = len(feed.messages)
            await wait_for(lambda: len(feed.messages) > before + 100, "more messages", 30.0)
            await trader.stop_trading()
            await settle([trader.ledger])
            await trader.stop()
            assert waiting(group) == []
        lines = feed.receiver.counters.lines.values()
        await wait_for(lambda: all(each.received for each in lines), "both lines", 30.0)
        await wait_for(lambda: is_ready(addresses.marketdata_http[0]), "market data is ready", 30.0)

        async def gateway_hears_the_lines() -> bool:
            metrics = await get_text(addresses.fix_market_data_http[0], "/metrics")
            return re.search(r"feed_lines\S* 2", metrics) is not None

        await wait_for(gateway_hears_the_lines, "the market-data gateway hears the lines", 30.0)
        count = len(feed.messages)
        await feed.close()
        assert feed.findings() == []

        listen = "--listen", addresses.feed_receivers[1]
        async with asyncio.timeout(scaled(30)):
            summary = await exchange.verb("tape", *listen, "--validate", "--count", count)
        assert (summary["summary"]["messages"], summary["summary"]["findings"]) == (count, 0)
