"""Backups, restores, resets and rescues of an exchange with two partitions."""

from __future__ import annotations

import asyncio
import json
import shutil

import pytest
from support.embedded import EmbeddedExchange, embedded_exchange, started, verb
from support.lost_history import reopened
from support.resetting_client import ResettingClient
from support.web_lab import WebLab

from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.folders.new_folder import WITH_ARCHIVE, write_exchange_folder
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.posttrade.store.connect import read_store

pytestmark = pytest.mark.embedded

UNIT = 10_000
WEB = "gateway-web-1"
OPENING = 1_000_000
ARCHIVED = {key: json.dumps(value) for key, value in WITH_ARCHIVE.items()}


async def buy(exchange, partition, name, dollars):
    """ACC1 bids for shares at 100, and fetches the cash that this needs."""
    config, symbol = exchange.partitions[partition].config, ("AAPL", "NVDA")[partition]
    order = Kind.ENTER_ORDER, "CLIENT1", 1, "", name, symbol, 1, 2, 0, dollars // 100, 100 * UNIT
    await admin.submit(node_addresses(config), order, tls=client_tls(config))
    await exchange.catch_up()


def parts(exchange):
    """The cash of ACC1 in each partition, and that which its orders hold there."""
    states = [each.leader_now().state for each in exchange.partitions]
    assert not any(each.partitions.comparing for each in states)
    accounts = (each.ledger.accounts["ACC1"] for each in states)
    return [(each.cash // UNIT, each.held_buys // UNIT) for each in accounts]


async def fund_both(exchange):
    await exchange.verb("accounts", "type", "ACC1", "cash")
    await exchange.catch_up()
    await buy(exchange, 1, "A", 3_000)
    assert parts(exchange) == [(500_000, 0), (500_000, 3_000)]


async def move_both_ways(exchange):
    await buy(exchange, 1, "B", 600_000)
    assert parts(exchange) == [(250_000, 0), (750_000, 603_000)]
    await buy(exchange, 0, "C", 300_000)
    assert parts(exchange) == [(323_500, 300_000), (676_500, 603_000)]


async def stop(exchange, partition, *, with_web=True):
    if with_web and exchange.runs(WEB):
        await exchange.terminate(WEB)
    own = exchange.partitions[partition]
    for name, service in sorted(own.running.items(), key=lambda e: e[1].process.kind is NODE):
        if service.runs:
            await own.terminate(name)


async def start(exchange, partition):
    config = exchange.partitions[partition].config
    names = [config.full_name(each.name) for each in config.processes()]
    await exchange.start_only(*names, *[WEB] * bool(partition and exchange.config.addresses.web))
    await exchange.settle()


async def until_status_says(exchange, words):
    async def is_said():
        return words in (await exchange.command("status")).stdout

    await wait_for(is_said, f"the status says {words!r}", 60, poll_s=1)


async def test_one_backup_brings_all_partitions_back(tmp_path):
    backup = tmp_path / "backup"
    async with embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange:
        await fund_both(exchange)
        made = (await exchange.verb("backup", backup))["partitions"]
        assert [(each["unknown"], each["elsewhere"]) for each in made] == [([], [])] * 2
        assert {"gateway-web-1", "store"} < set(made[0]["processes"])
        assert {"gateway-web-1", "store"} < set(made[1]["processes"])
        await move_both_ways(exchange)
        assert "partition-1/node-1" in await exchange.refusal("reset", "--yes")
    checked = verb("recovery", "verify", backup, exchange.config.data_dir, "--json")
    assert checked.returncode == 0, checked
    assert len(checked.json()["nodes"]) == 6
    assert "backup/partition-1/store: intact" in checked.stdout
    assert "neither checked" not in checked.stdout

    await exchange.verb("reset", "--for-restore", "--yes", "--partition", "1")
    assert "data/node-1: already exists" in await exchange.refusal("restore", backup, "--yes")
    assert not [*exchange.config.data_dir.glob("partition-1/node-*")], "all or nothing"
    await exchange.verb("reset", "--for-restore", "--yes")
    await exchange.verb("restore", backup, "--yes")
    async with started(EmbeddedExchange(exchange.config)) as again:
        await again.settle()
        assert parts(again) == [(500_000, 0), (500_000, 3_000)]
        await reopened(again)
        await buy(again, 1, "B", 600_000)
        assert parts(again) == [(250_000, 0), (750_000, 603_000)]

    next(backup.glob("partition-1/node/events/*.evt")).write_bytes(b"other")
    damaged = verb("recovery", "verify", backup)
    assert damaged.returncode == 1
    assert f"PROBLEM {backup}/partition-1/node/events" in damaged.stdout


@pytest.mark.parametrize("lost", [0, 1])
async def test_after_the_restore_of_one_partition_the_parts_sum_to_the_deposits(tmp_path, lost):
    backup, only = tmp_path / "backup", ("--partition", lost, "--yes")
    async with embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange:
        await fund_both(exchange)
        await exchange.verb("backup", backup)
        await move_both_ways(exchange)
        await stop(exchange, lost)
        await exchange.verb("reset", "--for-restore", *only)
        await exchange.verb("restore", backup, *only)
        await start(exchange, lost)
        held = [(0, 603_000), (300_000, 3_000)][lost]
        assert parts(exchange) == [(323_500, held[0]), (676_500, held[1])]
        assert sum(cash for cash, _ in parts(exchange)) == OPENING
        await exchange.verb("partitions", "check")


@pytest.mark.parametrize("lost", [0, 1])
async def test_a_partition_with_empty_disks_waits_for_an_operator(tmp_path, lost):
    backup, only = tmp_path / "backup", ("--partition", lost, "--yes")
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        await fund_both(exchange)
        await exchange.verb("backup", backup)
        await exchange.verb("cluster", "transfer-leader", "--partition", lost)  # a higher term
        own = exchange.partitions[lost]
        await stop(exchange, lost)
        await exchange.verb("reset", *only)
        for name in ("node-1", "node-2", "node-3", "relay"):
            own.spawn(name)

        await until_status_says(exchange, "EMPTY disks")
        await buy(exchange, lost, "refused", 100)
        assert not own.leader_now().state.ledger.accounts["ACC1"].held_buys
        checked = await exchange.command("partitions", "check")
        assert (checked.returncode, "EMPTY disks" in checked.stdout) == (1, True), checked
        assert "compare" in await exchange.refusal("accounts", "withdraw", "ACC1", "1")

        await stop(exchange, lost)
        await exchange.verb("reset", "--for-restore", *only)
        await exchange.verb("restore", backup, *only)
        assert f"--for-restore --partition {lost}`" in await exchange.refusal(
            "restore", backup, *only
        )
        await start(exchange, lost)
        assert parts(exchange) == [(500_000, 0), (500_000, 3_000)]


@pytest.mark.parametrize("lost", [0, 1])
async def test_a_released_partition_with_empty_disks_continues_with_new_numbers(tmp_path, lost):
    only, symbol = ("--partition", lost, "--yes"), ("AAPL", "NVDA")[lost]
    withdrawal = "accounts", "withdraw", "ACC1", "1", "--yes"
    async with embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange:
        await fund_both(exchange)
        own = exchange.partitions[lost]
        await stop(exchange, lost)
        await exchange.verb("reset", *only)
        for process in own.config.processes():
            own.spawn(process.name)

        await until_status_says(exchange, "EMPTY disks")
        await exchange.verb("partitions", "release", *only)
        await until_status_says(exchange, "instruments stay halted")
        assert "confirm-restore" in await exchange.refusal(*withdrawal)
        await reopened(exchange)
        await asyncio.sleep(5)  # the gateway connects to the new log
        member = await ResettingClient("CLIENT1").log_on(exchange.config.fix_address("CLIENT1"))
        member.send("D", (21, 1), *new_order_single("new", symbol, 1, 10, "100"))
        await member.until(lambda: any(each.get(11) == "new" for each in member.reports))
        assert int(member.reports[-1].get(37)) - lost * 10**15 > 10**12
        await member.drop()
        await exchange.verb(*withdrawal)
        assert all(each.runs for name, each in own.running.items())


@pytest.mark.parametrize("by_hand", [True, False])
async def test_an_account_that_a_restore_of_home_has_lost_is_added_again(tmp_path, by_hand):
    backup, only = tmp_path / "backup", ("--partition", 0, "--yes")
    add = "accounts", "add", "NEW", "--firm", "FIRM1"
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        await exchange.verb("backup", backup)
        await exchange.verb(*add)
        await stop(exchange, 0)
        await exchange.verb("reset", "--for-restore", *only)
        await exchange.verb("restore", backup, *only)
        await start(exchange, 0)
        assert "add it again" in (await exchange.command("partitions", "check")).stdout
        for name, has_acted in (("NEW", True), ("NOBODY", False)):
            refusal = await exchange.refusal("risk", "kill-switch", "--account", name)
            assert ("partition 1 has taken the command" in refusal) == has_acted, refusal
        await exchange.verb(*(add if by_hand else ("recovery", "confirm-restore", *only)))
        await exchange.verb("partitions", "check")


@pytest.mark.slow
async def test_a_key_that_a_restore_of_home_brings_back_trades_nowhere(tmp_path):
    backup, only, relay = tmp_path / "backup", ("--partition", 0, "--yes"), "partition-1/relay"
    async with (
        embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange,
        aiohttp.ClientSession() as http,
    ):
        lab = WebLab(exchange, http)
        stolen, honest = await lab.add_user("ann"), await lab.add_user("bob")
        await exchange.catch_up()

        async def bid(key):
            order = {"symbol": "NVDA", "side": "buy", "qty": "1", "limit_price": "100"}
            order |= {"type": "limit", "time_in_force": "day"}
            return await lab.ask(key, "POST", "/v2/orders", order)

        path = f"/v2/orders/{(await bid(honest)).body['id']}"
        await exchange.verb("backup", backup)
        await exchange.verb("users", "revoke", "--key", stolen.key_id)
        await exchange.kill(relay)
        await stop(exchange, 0)
        await exchange.verb("restore", backup, "--replace", *only)
        for process in exchange.partitions[0].config.processes():
            exchange.spawn(process.name)
        await exchange.until_ready(WEB)
        for reply in (await bid(stolen), await lab.ask(stolen, "PATCH", path, {"qty": "9"})):
            assert (reply.status, "takes only cancels" in str(reply.body)) == (503, True), reply
        assert (await lab.ask(honest, "DELETE", path)).status == 204

        await exchange.restart(relay)
        await exchange.settle()
        assert "halted" in str((await bid(stolen)).body).lower()
        await reopened(exchange)
        assert [(await bid(each)).status for each in (stolen, honest)] == [401, 200]


@pytest.mark.slow
@pytest.mark.parametrize("lost", [0, 1])
async def test_the_advice_after_the_restore_of_one_partition_names_it(tmp_path, lost):
    backup, only = tmp_path / "backup", ("--partition", lost, "--yes")
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        await exchange.verb("backup", backup)
        await stop(exchange, lost)
        said = (await exchange.command("restore", "--replace", *map(str, (backup, *only)))).stdout
        assert f"up --detach --partition {lost}" in said
        assert ("other partitions halt" in said) == (lost == 0)
        await start(exchange, lost)


@pytest.mark.parametrize("has_folders", [True, False])
async def test_no_command_takes_home_for_the_whole_exchange(tmp_path, has_folders):
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        path, data = exchange.config.source, exchange.config.data_dir
        text = path.read_text()
        path.write_text(text[: text.rindex("\n[[partitions]]\nnumber = 0")])
        lines = ["status", "accounts show ACC1", f"backup {tmp_path}/b", "accounts deposit ACC1 5"]
        if not has_folders:  # as on another machine
            (data / "partition-1").rename(data / "elsewhere")
        for line in lines + ["clearing check"] * has_folders:
            assert "has 2 partitions" in await exchange.refusal(*line.split(), code=2)
        if not has_folders:
            (data / "elsewhere").rename(data / "partition-1")


@pytest.mark.parametrize("restarted", [(), (WEB, "gateway-fix")])
async def test_the_common_gateways_run_on_while_a_partition_is_restored(tmp_path, restarted):
    backup, only = tmp_path / "backup", ("--partition", 1, "--yes")
    async with (
        embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange,
        aiohttp.ClientSession() as http,
    ):
        lab, fix = WebLab(exchange, http), exchange.config.fix_address("CLIENT1")
        ann = await lab.add_user("ann")
        await exchange.catch_up()

        async def order_by_both(member, name, symbol):
            member.send("D", (21, 1), *new_order_single(name, symbol, 1, 10, "100"))
            await member.until(lambda: any(each.get(11) == name for each in member.reports))
            assert member.reports[-1].get(150) == "0"
            body = {"symbol": symbol, "side": "BUY", "quantity": 10, "price": "100.00"}
            reply = await lab.ask(ann, "POST", "/v1/orders", body | {"clientOrderId": name})
            assert reply.status == 201, reply.body

        member = await ResettingClient("CLIENT1").log_on(fix)
        await order_by_both(member, "kept", "NVDA")
        await exchange.verb("backup", backup)
        if restarted:  # the backup then knows other processes with their names
            await member.drop()
            for name in restarted:
                await exchange.terminate(name)
            await exchange.start_only(*restarted)
            member = await ResettingClient("CLIENT1").log_on(fix)
        await order_by_both(member, "lost", "NVDA")
        await stop(exchange, 1, with_web=False)
        await exchange.verb("reset", "--for-restore", *only)
        await order_by_both(member, "meanwhile", "AAPL")
        await exchange.verb("restore", backup, *only)
        before = exchange.running[WEB].service
        for process in exchange.partitions[1].config.processes():
            exchange.partitions[1].spawn(process.name)
        await wait_for(lambda: exchange.running[WEB].service is not before, "a new gateway", 30)
        await exchange.until_ready(WEB)
        await member.until(lambda: member.messages[-1].msg_type == "5")
        await member.drop()
        await exchange.settle()
        await reopened(exchange)
        member = await ResettingClient("CLIENT1").log_on(fix)
        await order_by_both(member, "new", "NVDA")
        await member.drop()
        listed = (await lab.ask(ann, "GET", "/v1/orders")).body["orders"]
        assert {each["clientOrderId"] for each in listed} == {"kept", "meanwhile", "new"}


async def test_each_partition_has_its_own_store_from_postgres(tmp_path, postgres_server):
    server, backup = postgres_server, tmp_path / "backup"
    first, second = (server.url(server.new_database(), with_password=False) for _ in range(2))
    values = {"store.postgres": first, "store.password_file": str(server.password_file)}
    changes = {key: json.dumps(value) for key, value in values.items()}
    async with embedded_exchange(
        tmp_path / "x", changes, partitions=2, with_pages=True
    ) as exchange:
        await fund_both(exchange)
        await exchange.verb("backup", backup)
    file = exchange.config.source
    file.write_text(file.read_text().replace(first, second))
    await exchange.verb("reset", "--for-restore", "--yes")
    await exchange.verb("restore", backup, "--yes")
    for config, symbols in zip(load(file).all_partitions(), ([], [("NVDA",)]), strict=True):
        with read_store(store_location(config)) as database:
            assert list(database.rows("SELECT symbol FROM orders")) == symbols


async def test_a_rescue_takes_only_the_log_of_its_own_partition(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        await fund_both(exchange)
        await exchange.settle()
        await exchange.kill("partition-1/node-1")
        await move_both_ways(exchange)
        await stop(exchange, 1)
        data = exchange.partitions[1].config.data_dir
        for name in ("node-2", "node-3", "gateway-ouch-1", "marketdata"):
            shutil.rmtree(data / name)
        words = "recovery", "rescue", data / "node-1", "--yes", "--as"
        elsewhere = "--to", tmp_path / "other"
        assert "add --partition 1" in await exchange.refusal(*words, 2, *elsewhere)
        refusal = await exchange.refusal("recovery", "set-aside", data / "node-1", code=2)
        assert "add --partition 1" in refusal
        for node in (2, 3):
            await exchange.verb(*words, node, "--partition", 1)
        await start(exchange, 1)
        assert parts(exchange) == [(323_500, 300_000), (676_500, 3_000)]


async def test_one_partition_returns_to_a_point_in_time(tmp_path):
    backup, only = tmp_path / "backup", ("--partition", 1, "--yes")
    async with embedded_exchange(
        tmp_path / "x", ARCHIVED, partitions=2, with_pages=True
    ) as exchange:
        await fund_both(exchange)
        await exchange.verb("backup", backup, "--partition", 1)
        await move_both_ways(exchange)
        await exchange.verb("records", "archive", "flush", "--partition", 1)
        await stop(exchange, 1)
        await exchange.verb("reset", "--for-restore", *only)
        words = "restore", backup, "--time", "latest"
        assert "add --partition N" in await exchange.refusal(*words, code=2)
        await exchange.verb(*words, *only)
        await start(exchange, 1)
        assert parts(exchange) == [(323_500, 300_000), (676_500, 603_000)]


async def test_the_archive_of_a_restored_partition_waits_for_a_confirmation(tmp_path):
    backup, only = tmp_path / "backup", ("--partition", 1, "--yes")
    async with embedded_exchange(
        tmp_path / "x", ARCHIVED, partitions=2, with_pages=True
    ) as exchange:
        await fund_both(exchange)
        await exchange.verb("backup", backup)
        await move_both_ways(exchange)
        await exchange.verb("records", "archive", "flush", "--partition", 1)
        await stop(exchange, 1)
        await exchange.verb("reset", "--for-restore", *only)
        await exchange.verb("restore", backup, *only)
        for process in exchange.partitions[1].config.processes():
            exchange.partitions[1].spawn(process.name)
        await exchange.until_ready("partition-1/relay")
        home, other = (await exchange.verb("recovery", "confirm-restore", "--yes"))["partitions"]
        assert (home["confirmed"], other["still_waiting"]) == ([], [])
        assert [*other["destinations"]] == ["archive"]


async def test_the_backups_of_other_machines_become_one_encrypted_file(tmp_path):
    pytest.importorskip("pyrage")
    key = "--key", tmp_path / "key"
    assert verb("config", "backup-key", key[1]).returncode == 0
    async with embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange:
        await fund_both(exchange)
        await exchange.verb("backup", tmp_path / "gateways", "--no-node")
        for name in ("gateway-ouch-1", "marketdata", "posttrade"):
            await exchange.terminate(f"partition-1/{name}")
        await exchange.terminate(WEB)
        for path in exchange.config.data_dir.glob("partition-1/*"):  # as if on another machine
            if path.is_dir() and (tmp_path / "gateways" / "partition-1" / path.name).exists():
                shutil.rmtree(path)
        part = "--include", tmp_path / "gateways"
        made = await exchange.verb("backup", tmp_path / "one", "--partition", 1, *part)
        assert {WEB, "store"} < set(made["partitions"][0]["processes"])
        await move_both_ways(exchange)
        await stop(exchange, 1)
        words = "backup", tmp_path / "all", "--encrypt", *key
        assert "partition 1: " in await exchange.refusal(*words, code=3)
        assert not [*tmp_path.glob("all*")]
        await exchange.verb(*words, "--include", tmp_path / "one")
    assert verb("recovery", "verify", tmp_path / "all", *key).returncode == 0

    await exchange.verb("reset", "--for-restore", "--yes")
    refusal = await exchange.refusal("restore", tmp_path / "one", "--yes")
    assert "lacks partition 0, and has only partition 1" in refusal
    undivided = write_exchange_folder(tmp_path / "undivided")
    refused = verb("restore", tmp_path / "one", "--as-copy", "--yes", "--config", undivided)
    assert "from an exchange with 2 partitions" in refused.stderr
    await exchange.verb("restore", tmp_path / "all", "--yes", *key)
    async with started(EmbeddedExchange(exchange.config)) as again:
        await again.settle()
        assert parts(again) == [(323_500, 300_000), (676_500, 3_000)]


@pytest.mark.usefixtures("reserved_growth")
async def test_a_backup_from_before_the_growth_restores_home(tmp_path):
    backup, only = tmp_path / "backup", ("--partition", 0, "--yes")
    async with embedded_exchange(tmp_path / "x") as exchange:
        await exchange.verb("accounts", "type", "ACC1", "cash")
        await exchange.verb("backup", backup)
        await exchange.verb("partitions", "add", "--yes")
    stored = json.loads((backup / "manifest.json").read_text())["backup"]
    assert stored["format"] == 3
    assert "partition" not in stored
    async with started(EmbeddedExchange(load(exchange.config.source))) as grown:
        await grown.verb("instruments", "add", "NEW", "--reference-price", "100.00")
        await grown.verb("market", "open", "NEW")
        config = grown.partitions[1].config
        order = Kind.ENTER_ORDER, "CLIENT1", 1, "", "A", "NEW", 1, 2, 0, 30, 100 * UNIT
        await admin.submit(node_addresses(config), order)
        await grown.settle()
        await stop(grown, 0)
        await grown.verb("reset", "--for-restore", *only)
        assert "because it is older" in await grown.refusal("restore", backup, "--yes")
        await grown.verb("restore", backup, *only)
        await start(grown, 0)
        assert parts(grown) == [(500_000, 0), (500_000, 3_000)]


async def test_a_restore_names_the_partitions_that_members_still_lack(tmp_path):
    backup = tmp_path / "backup"
    async with embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange:

        async def restored(partition):
            await stop(exchange, partition)
            line = "restore", backup, "--partition", partition, "--replace", "--yes"
            return (await exchange.command(*map(str, line))).stdout

        await exchange.verb("backup", backup)
        assert "up --detach --partition 1" in await restored(1)
        assert "No node of partition 1 answers" in await restored(0)
