"""Certificates and passwords of `exchange init --tls` are enough to start on a network."""

from __future__ import annotations

import asyncio
import csv
import ssl
from pathlib import Path

import pytest

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.machines import (
    EDGE,
    SpreadExchange,
    machines,
    missing,
    write_spread_folder,
)

pytestmark = pytest.mark.skipif(missing() is not None, reason=str(missing()))


async def log_in(exchange: SpreadExchange, folder: Path) -> None:
    """A client of each kind, who knows the gateways by the name in their certificate."""
    with (folder / "passwords.csv").open() as file:
        known = {row["name"]: row["password"] for row in csv.DictReader(file)}
    tls = ssl.create_default_context(cafile=folder / "tls" / "ca.pem")
    addresses = exchange.config.addresses
    fix = FixClient(
        addresses.fix[0],
        "CLIENT1",
        lambda *_: None,
        password=known["CLIENT1"],
        tls=tls,
        server_hostname="localhost",
    )
    ouch = OuchClient(
        addresses.ouch,
        "OUCH1",
        lambda *_: None,
        password=known["OUCH1"],
        tls=tls,
        server_hostname="localhost",
    )
    for client in (fix, ouch):
        await client.start(scaled(60))
        await client.stop()


@pytest.mark.long
@pytest.mark.processes
def test_an_exchange_with_certificates_starts_on_several_machines(tmp_path: Path) -> None:
    async def scenario(exchange: SpreadExchange) -> None:
        try:
            await exchange.start()
            await log_in(exchange, tmp_path)
        finally:
            await exchange.stop()

    with machines() as net:
        edge = net.host(EDGE)
        changes = {
            "addresses.fix": toml_text([f"{edge}:9001"]),
            "addresses.ouch": toml_text([f"{edge}:9101"]),
            "addresses.glimpse": toml_text(f"{edge}:5201"),
        }
        config = load(write_spread_folder(tmp_path, net, changes, tls=True))
        assert not config.allow_plaintext_on_network
        asyncio.run(scenario(SpreadExchange(config, net)))
