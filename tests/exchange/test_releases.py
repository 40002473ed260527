"""The data folder of release 4fe7170 opens whole. test_release_d73f73d.py has the next release.

The archive holds an exchange that was killed in the middle of a day, with its exchange.toml, and
what its last /book, `exchange sessions` and `exchange cluster hash` said.
"""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
from release_lab import BOTH_BUILDS, on_free_ports, unpacked, use_core
from support.embedded import verb
from support.new_members import NEW, reports_of_a_trade

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools.admin import state_hash
from replicated_exchange.embedded.fibers import in_fiber
from replicated_exchange.exchange.backups.manifest import damaged_files, load_state, read_manifest
from replicated_exchange.exchange.checks.stored_configuration import held_on_this_machine
from replicated_exchange.exchange.config.differences import differences
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange, running_exchanges
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, wait_for
from replicated_exchange.protocols.fix import FixMessage


def opened(folder: Path) -> LocalExchange:
    """The exchange of the archive, on ports that are free here."""
    return LocalExchange(on_free_ports(unpacked("4fe7170-killed", folder) / "exchange.toml"))


def expected(exchange: LocalExchange, name: str) -> Any:
    assert exchange.config.source is not None
    return json.loads((exchange.config.source.parent / f"expected.{name}.json").read_text())


async def verb_of(source: Path, *words: object) -> Any:
    """The JSON of a command that must succeed."""
    done = await in_fiber(lambda: verb(*words, "--config", source, "--json"))
    assert done.returncode == 0, done
    return done.json()


def test_what_a_stopped_release_holds_can_be_compared_with_its_file(tmp_path: Path) -> None:
    config = opened(tmp_path).config
    held = held_on_this_machine(config)
    assert held is not None
    assert len(held.instruments) == len(config.instruments)
    assert differences(config, held) == []


@pytest.mark.processes
@pytest.mark.embedded(start=None)  # for the commands
@BOTH_BUILDS
def test_a_folder_of_a_release_opens_whole(
    is_compiled: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_core(is_compiled, monkeypatch)
    exchange = opened(tmp_path)
    config = exchange.config
    assert configured_exchange(config) == ""

    async def look() -> None:
        for symbol in ("AAPL", "MSFT"):
            found = await get_json(
                config.addresses.marketdata_http[0], f"/book/{symbol}", scaled(2)
            )
            assert found == expected(exchange, symbol)
        (sessions,) = [
            await get_json(address, "/sessions", scaled(2)) for address in config.addresses.fix_http
        ]
        numbers = {one["comp_id"]: (one["next_in"], one["next_out"]) for one in sessions}
        known = {one["comp_id"]: one for one in expected(exchange, "sessions")}
        for name, found in numbers.items():
            assert found == (known[name]["next_in"], known[name]["next_out"]), name
        hashes = await state_hash(node_addresses(config))
        assert len(set(hashes.values())) == 1
        assert None not in hashes.values()
        (cluster_id,) = set((await running_exchanges(config)).values())
        assert cluster_id
        assert configured_exchange(config) == cluster_id

    async def trade(again: LocalExchange) -> None:
        """A client goes on with its numbers, and stays logged on while the exchange grows."""
        reports: list[FixMessage] = []
        client = FixClient(
            config.fix_address("CLIENT1"), "CLIENT1", lambda message, _: reports.append(message)
        )
        numbers = next(
            one for one in expected(exchange, "sessions") if one["comp_id"] == client.comp_id
        )
        client.next_out, client.next_in = numbers["next_in"], numbers["next_out"]
        await client.start(scaled(10))
        order = [(55, "AAPL"), (54, 1), (38, 1), (40, 2), (44, "90.00"), (59, 0)]
        client.send("D", [(11, "after the upgrade"), *order, (60, "20260101-00:00:00")])
        await wait_for(lambda: reports, "the order is answered", 10)
        assert (reports[0].get(11), reports[0].get(39)) == ("after the upgrade", "0")
        growing = asyncio.create_task(grow(again))
        sent = 1
        while not growing.done():
            sent += 1
            client.send("D", new_order_single(f"meanwhile {sent}", "AAPL", "1", 1, price="90.00"))
            await asyncio.wait([growing], timeout=0.02)
        await growing
        await wait_for(lambda: len(reports) >= sent, "all orders are answered", 10)
        assert [report.get(39) for report in reports] == ["0"] * sent
        (address,) = config.addresses.fix_http
        rows = {row["comp_id"]: row for row in await get_json(address, "/sessions", scaled(2))}
        assert rows["CLIENT1"]["next_in"] == numbers["next_in"] + 1 + sent, "one Logon"
        await client.stop()

    async def grow(again: LocalExchange) -> None:
        """The exchange gets its first new client and instrument while it runs."""
        source = config.source
        assert source is not None
        source.write_text(source.read_text() + NEW)
        added = await verb_of(source, "apply")
        assert [len(added[kind]) for kind in ("instruments", "accounts", "sessions")] == [1, 1, 2]
        assert {row["state"] for row in (await verb_of(source, "kyc", "list"))["kyc"]} == {"ACTIVE"}
        await verb_of(source, "market", "open", "NEWCO")
        user = OuchClient(config.addresses.ouch, "OUCH77", lambda number, message: None)
        await user.start()
        await user.stop()
        reports = await reports_of_a_trade(again)
        assert reports[-2:] == [("F", "2"), ("F", "2")]

    async def back_up() -> None:
        """What the release has stored can be restored from a backup by this program."""
        await verb_of(config.source, "backup", backup := tmp_path / "backup")
        manifest = read_manifest(backup)
        assert list(damaged_files(backup, manifest)) == []
        _, replica = load_state(backup, manifest)
        assert replica.service.state_hash() == manifest.state_hash
        # The upgrade adds AccountsDefined, SessionsDefined and StatementEnded, each once.
        assert manifest.event_seq == expected(exchange, "hash")["nodes"][0]["event_seq"] + 3

    async def scenario() -> None:
        await exchange.start()
        try:
            await look()
            await back_up()
        finally:
            assert await exchange.stop() == 0
        again = LocalExchange(config)
        await again.start()  # what this program has added opens as well
        try:
            await look()
            await trade(again)
        finally:
            await again.stop()

    system.run(scenario())
