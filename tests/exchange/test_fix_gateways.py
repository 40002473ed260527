"""Two FIX gateways: each serves its own sessions, and tells strangers where they belong."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.edited_files import set_key
from support.embedded import (
    CALM,
    EmbeddedExchange,
    started,
)

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.exchange.connections.http_client import get_json, is_ready
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.trading.ledger import Ledger

FIRST, SECOND = "gateway-fix", "gateway-fix-2"


def exchange_of_two(folder: Path) -> EmbeddedExchange:
    """CLIENT2 belongs to the second gateway, all others to the first."""
    base_port, other_base_port = sorted((free_base_port(), free_base_port()))
    changes = {}
    for name in ("fix", "fix_http"):
        default = getattr(Addresses(), name)[0].port
        other = other_base_port + default - base_port
        changes[f"addresses.{name}"] = f'["127.0.0.1:{default}", "127.0.0.1:{other}"]'
    path = write_exchange_folder(folder, base_port, CALM | changes)
    set_key(path, "fix_sessions.CLIENT2.gateway", "2")
    return EmbeddedExchange(load(path))


async def client_of(exchange: EmbeddedExchange, comp_id: str) -> tuple[Ledger, FixClient]:
    ledger = Ledger(comp_id)
    client = FixClient(exchange.config.fix_address(comp_id), comp_id, ledger.receive)
    ledger.attach(client)
    await client.start()
    return ledger, client


async def log_on_at_the_wrong_one(exchange: EmbeddedExchange) -> None:
    wrong = exchange.config.fix_address("CLIENT1")
    client = FixClient(wrong, "CLIENT2", lambda message, sent_ns: None)
    with pytest.raises(TimeoutError):
        await client.start(timeout_s=0.5)
    assert client.next_in == 1  # there was no answer
    await client.stop()


async def sessions(exchange: EmbeddedExchange, *words: str) -> int:
    """The exit code of `exchange sessions`."""
    return (await exchange.command("sessions", *words)).returncode


async def disconnect_and_reset(exchange: EmbeddedExchange) -> None:
    """FIX: it hears why, and comes back. OUCH: the same at whichever gateway it is."""
    _, client = await client_of(exchange, "CLIENT3")
    user = OuchClient(exchange.config.addresses.ouch, "OUCH1", lambda number, message: None)
    await user.start()
    for name in ("CLIENT3", "OUCH1"):
        assert await sessions(exchange, "--disconnect", name) == 0
    await wait_for(lambda: client.disconnects == 1, "CLIENT3 is disconnected", 20)
    assert client.last_logout_text == "The exchange operator has disconnected this session"
    await wait_for(lambda: user.logins == 2, "OUCH1 was disconnected and is back", 20)
    await client.wait_logged_on()
    await client.stop()
    await user.stop()
    assert await sessions(exchange, "--reset", "CLIENT3") == 0
    _, anew = await client_of(exchange, "CLIENT3")  # its numbers begin at 1
    await anew.stop()
    assert await sessions(exchange, "--reset", "OUCH1") == 1
    assert await sessions(exchange, "--disconnect", "NOBODY") == 2
    assert await sessions(exchange, "--disconnect", "CLIENT3", "--reset", "CLIENT3") == 2


async def trade(exchange: EmbeddedExchange, price: str) -> None:
    """CLIENT1 sells to CLIENT2, each at its own gateway."""
    (seller, seller_client), (buyer, buyer_client) = [
        await client_of(exchange, comp_id) for comp_id in ("CLIENT1", "CLIENT2")
    ]
    seller.enter(f"sell at {price}", "AAPL", "2", 100, price)
    await wait_for(lambda: seller.reports, "the order rests", 20)
    buyer.enter(f"buy at {price}", "AAPL", "1", 100, price)
    for ledger in (seller, buyer):
        await wait_for(
            lambda told=ledger: [report.exec_type for report in told.reports] == ["0", "F"],
            f"{ledger} has its fill",
            5.0,
        )
    await seller_client.stop()
    await buyer_client.stop()


@pytest.mark.embedded
async def test_each_session_trades_at_its_own_gateway(tmp_path: Path) -> None:
    async with started(exchange_of_two(tmp_path / "x")) as exchange:
        assert len(exchange.config.addresses.fix) == 2
        assert {FIRST, SECOND} <= exchange.running.keys()
        await trade(exchange, "100.00")
        await log_on_at_the_wrong_one(exchange)
        await disconnect_and_reset(exchange)
        await exchange.kill(SECOND)
        await exchange.restart(SECOND)
        address = exchange.config.addresses.fix_http[1]
        await wait_for(lambda: is_ready(address), "the second gateway is back", 10.0)
        found = {row["comp_id"]: row for row in await get_json(address, "/sessions")}
        assert found.keys() == {"CLIENT2"}
        assert found["CLIENT2"]["next_in"] == 4  # Logon, order, Logout
        assert await sessions(exchange, "--disconnect", "CLIENT2") == 1  # it is not there
    assert await sessions(exchange, "--disconnect", "CLIENT1") == 3  # nobody answers
    log = (exchange.config.data_dir / "log" / f"{FIRST}.log").read_text()
    where = exchange.config.addresses.fix[1]
    assert f"CLIENT2 belongs to {SECOND} ({where})" in log
    assert (exchange.config.data_dir / SECOND / "CLIENT2.store").exists()
    assert not (exchange.config.data_dir / FIRST / "CLIENT2.store").exists()
