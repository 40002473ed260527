"""The roll and the upgrade of an exchange with partitions."""

from __future__ import annotations

import asyncio
import json
from contextlib import AsyncExitStack

import pytest
from click.testing import CliRunner
from cryptography import x509
from support import next_release
from support.embedded import (
    EmbeddedExchange,
    new_embedded_exchange,
    started,
)

from replicated_exchange.exchange.commands.options import ExitWith, cli
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import any_client_tls
from replicated_exchange.exchange.folders.certificates import issue, make_authority
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.folders.operators import check_name
from replicated_exchange.exchange.roll.hosts import Commanded
from replicated_exchange.exchange.roll.kubernetes import Kubernetes
from replicated_exchange.exchange.roll.partitions import InTurn
from replicated_exchange.exchange.roll.platform import RollStopped
from replicated_exchange.harness.drill.story import Drill
from replicated_exchange.harness.local import new_local_exchange
from replicated_exchange.harness.report import check_sessions, check_trades, settle
from replicated_exchange.oms.version import RULES_VERSION


@pytest.mark.embedded
async def test_all_nodes_come_first_and_a_relay_stops_only_beside_another(tmp_path):
    file = new_embedded_exchange(tmp_path, partitions=2).config.source
    file.write_text(file.read_text().replace(':6130"', ':6130", "127.0.0.1:6104"'))
    async with started(EmbeddedExchange(load(file))) as exchange:
        home, other = exchange.config.all_partitions()
        words = "touch", f"{tmp_path}/restarted-{{name}}-of-{{partition}}"
        roll = InTurn(home, {each.partition: Commanded(each, 1, words) for each in (other, home)})

        def leader():
            return f"partition-1/node-{exchange.partitions[1].leader_now().node_id}"

        planned = roll.plan((), has_all=True)
        assert [("partition-1/" in name, "node" in name) for name in planned] == [
            *[(True, True)] * 3 + [(False, True)] * 3,
            *[(True, False)] * 4 + [(False, False)] * 4,
        ]
        assert roll.plan(["relay", "p1-node-2"], has_all=False) == ["partition-1/node-2", "relay"]
        assert planned[2] == leader()
        roll.prepare(planned[2])
        assert planned[2] != leader()
        rows = (await exchange.verb("cluster", "upgrade"))["processes"]
        assert {row["process"] for row in rows} == set(planned)

        relays = "partition-1/relay", "partition-1/relay-2"
        roll.prepare(relays[0])
        await exchange.kill(relays[1])
        with pytest.raises(RollStopped, match="relay-2 is not ready"):
            roll.prepare(relays[0])
        assert roll.plan(relays, has_all=False) == [*reversed(relays)]
        roll.prepare(relays[1])
        roll.restart(relays[1])
        assert (tmp_path / "restarted-p1-relay-2-of-1").exists()


def test_pods_are_evicted_in_the_same_order(monkeypatch):
    def pod(component):
        labels = {"app.kubernetes.io/component": component}
        return {"metadata": {"name": component, "labels": labels, "generation": 1}, "status": {}}

    components = ["p1-node", "p2-node", "node", "p1-marketdata", "p1-relay", "marketdata", "relay"]
    found = [pod(each) | {"status": {"observedGeneration": 1}} for each in sorted(components)]
    monkeypatch.setattr(Kubernetes, "_get", lambda self, kind: found)

    def plan(partition, has_all):
        platform = Kubernetes("venue", "trading", 0, only_changed=False, partition=partition)
        return platform.plan((), has_all=has_all)

    assert plan(None, has_all=True) == components
    assert plan(None, has_all=False) == components[:3]
    assert plan(1, has_all=True) == ["p1-node", "p1-marketdata", "p1-relay"]


def test_the_certificates_of_a_further_partition_are_those_of_processes(tmp_path):
    extensions = issue(make_authority(), "client-p1-posttrade").certificate.extensions
    purposes = extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert x509.oid.ExtendedKeyUsageOID.SERVER_AUTH in purposes
    with pytest.raises(ValueError, match="is the name of partition-1/relay"):
        check_name(load(write_exchange_folder(tmp_path, partitions=2)), "p1-relay")


@pytest.mark.parametrize("name", ["client-web-1", "client-p1-relay"])
def test_a_machine_with_the_key_of_one_process_can_ask_all_partitions(tmp_path, name):
    config = load(write_exchange_folder(tmp_path, tls=True, with_pages=True, partitions=2))
    for path in config.tls.certificates.glob("*.key"):
        if path.stem != name:
            path.unlink()
    assert all(map(any_client_tls, config.all_partitions()))


@pytest.mark.drill
@pytest.mark.processes
async def test_an_upgrade_of_two_partitions_under_load_loses_and_doubles_nothing(tmp_path):
    program = next_release.install(tmp_path / "next")
    exchange = new_local_exchange(tmp_path / "exchange", tls=True, partitions=2)

    async def verb(*words):
        line = ["cluster", *map(str, words), "--json", "--config", str(exchange.config.source)]
        options = {"standalone_mode": False, "catch_exceptions": False}
        done = await asyncio.to_thread(CliRunner().invoke, cli, line, **options)
        return json.loads(done.stdout)

    drill = Drill(exchange, with_feed=False)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(exchange.stop)
        await exchange.start()
        await drill.start_trading(stack)
        await drill.more_reports(100)
        await verb("roll", "--all", "--partition", 0, "--program", program)
        with pytest.raises(ExitWith, match=f"partition-1/relay knows rules up to {RULES_VERSION}"):
            await verb("upgrade", "--finish", "--yes")
        assert len((await verb("roll", "--all", "--program", program))["restarted"]) == 13
        assert (await verb("upgrade", "--finish", "--yes"))["finished"]
        for number in (0, 1):
            facts = await verb("upgrade", "--partition", number)
            assert facts["active_rules"] == next_release.NEXT_RULES
        await drill.more_reports(100)
        for trader in drill.traders:
            await trader.stop_trading()
        await settle(drill.ledgers)
    assert check_sessions(drill.ledgers) + check_trades(drill.ledgers) == []
    traded = {one.symbol for each in drill.ledgers for one in each.reports if one.last_qty}
    assert {"AAPL", "NVDA"} <= traded
