"""A whole exchange that speaks TLS: from `exchange init --tls` to the death of its leader."""

from __future__ import annotations

import asyncio
import csv
import json
import re
import shutil
import socket
import ssl
from pathlib import Path
from typing import Any

import pytest
from support.embedded import (
    EmbeddedExchange,
    verb,
)

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.harness.local import LocalExchange
from replicated_exchange.harness.report import check_running, check_stopped, settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.ouch_ledger import OuchLedger
from replicated_exchange.harness.trading.reconcile import check_sessions


def shout(host: str, port: int) -> bytes:
    """What a port says to plain bytes that claim to be a query for the status."""
    with socket.create_connection((host, port), 5) as connection:
        connection.sendall(b"\0\0\0\x0f\x94\x03\x01\xa4node\x91\xa6status")
        try:
            return connection.recv(1 << 16)
        except ConnectionResetError:
            return b""


def enter(ledger: Ledger, name: str, side: str, quantity: int) -> None:
    ledger.enter(name, "AAPL", side, quantity, "100.00")


def passwords(folder: Path) -> dict[str, str]:
    """What members are told, by name."""
    with (folder / "passwords.csv").open() as file:
        return {row["name"]: row["password"] for row in csv.DictReader(file)}


def answer(*words: str, config: Path) -> Any:
    """JSON that `exchange WORDS` prints."""
    done = verb(*words, "--json", "--config", str(config))
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def a_person_comes_and_goes(config: Path) -> None:
    """One command adds ann, who halts the market in her own name, and one takes everything from
    her."""
    added = answer("access", "add", "ann", "--reason", "joins the desk", config=config)
    hers = Path(added["folder"]) / "exchange.toml"
    assert "password" not in hers.read_text().partition("\n")[2]
    halted = answer("market", "halt", "INTC", "--reason", "news pending", config=hers)
    assert halted
    answer("access", "revoke", "ann", config=config)
    refused = verb("market", "resume", "INTC", "--config", str(hers))
    assert refused.returncode != 0
    assert "not an operator's" in refused.stderr
    told = answer("audit", "list", config=config)
    assert [(one["operator"], one["action"], one["reason"]) for one in told] == [
        ("kim", "access grant ann operator", "joins the desk"),
        ("ann", "market halt INTC", "news pending"),
        ("kim", "access revoke ann", ""),
    ]
    # Her certificate exists still: the same name would give it everything back.
    again = verb("access", "add", "ann", "--config", str(config))
    assert again.returncode == 1
    assert "choose another name, such as ann-2" in again.stderr


async def trade_through_a_failover(exchange: LocalExchange, stranger: Path) -> list[Ledger]:
    source = exchange.config.source
    assert source is not None
    known = passwords(source.parent)
    tls = ssl.create_default_context(cafile=source.parent / "tls" / "ca.pem")
    ledger, seller = Ledger("CLIENT1"), OuchLedger("OUCH1")
    ledgers = [ledger, seller]
    addresses = exchange.config.addresses
    client = FixClient(
        addresses.fix[0], "CLIENT1", ledger.receive, password=known["CLIENT1"], tls=tls
    )
    ledger.attach(client)
    ouch = OuchClient(
        addresses.ouch, "OUCH1", seller.receive_ouch, password=known["OUCH1"], tls=tls
    )
    seller.use(ouch)
    await client.start()
    await ouch.start()
    enter(ledger, "one", "1", 100)
    await settle(ledgers, 5)
    enter(seller, "1", "2", 40)
    await settle(ledgers, 5)
    assert [report.exec_type for report in seller.reports] == ["0", "F"]

    for address in (*addresses.node_raft, *addresses.node_client):
        assert await asyncio.to_thread(shout, *address) == b""
    mine = ("--config", str(exchange.config.source))
    refused = verb("hash", "--config", str(stranger))
    assert refused.returncode == 3
    assert "Traceback" not in refused.stderr
    status = verb("status", "--json", *mine)
    assert json.loads(status.stdout)["quorum"] is True
    a_person_comes_and_goes(source)

    leader = await exchange.leader()
    await exchange.kill(f"node-{leader}")
    enter(ledger, "two", "2", 60)
    await settle(ledgers, 10)
    answers = [report.exec_type for report in ledger.reports if report.cl_ord_id == "two"]
    assert answers == ["0", "F"]
    await exchange.restart(f"node-{leader}")
    await exchange.wait_until_caught_up(leader)
    assert await check_running(exchange, ledgers, None) == {
        "sessions": [],
        "trades": [],
        "state hash": [],
    }
    await client.stop()
    await ouch.stop()
    return ledgers


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(EmbeddedExchange, marks=pytest.mark.embedded),
        pytest.param(
            LocalExchange,
            marks=[pytest.mark.embedded(start=None), pytest.mark.processes, pytest.mark.drill],
        ),
    ],
)
def test_an_exchange_with_tls_from_init_to_the_death_of_its_leader(tmp_path: Path, kind) -> None:
    folder, base_port = tmp_path / "x", str(free_base_port())
    made = verb(
        *("init", str(folder), "--tls", "--operator", "kim", "--base-port", base_port, "--json")
    )
    assert json.loads(made.stdout)["tls"] is True
    exchange = kind(load(folder / "exchange.toml"))
    # The same exchange in the eyes of somebody who has an authority of his own.
    stranger = tmp_path / "stranger"
    verb("init", str(stranger), "--tls", "--operator", "kim")
    shutil.copy(folder / "exchange.toml", stranger)

    async def run() -> list[Ledger]:
        try:
            await exchange.start()
            return await trade_through_a_failover(exchange, stranger / "exchange.toml")
        finally:
            assert not await exchange.stop()

    ledgers = system.run(run())
    assert check_sessions(ledgers) == []
    assert check_stopped(exchange, ledgers) == {"journals": []}
    logs = [path.read_text() for path in (folder / "data" / "log").glob("*.log")]
    assert len(logs) == len(exchange.config.processes())
    errors = re.findall(".*(?:Traceback|ERROR).*", "".join(logs))
    # Whether a reader reports an election depends on the speed of the machine.
    assert [line for line in errors if "no node has a leader" not in line] == []
    assert sum("port: connection from " in log for log in logs) == 3
