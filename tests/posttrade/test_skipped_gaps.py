"""The nodes keep the events that store and ledger lack, and each reader can pass those that are
gone all the same."""

from __future__ import annotations

import asyncio
import gzip
import shutil
from pathlib import Path

import pytest
from store_lab import select
from support.embedded import embedded_exchange
from support.web_lab import WebLab

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.retention import holds
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import WEB_LOGINS_KEY, node_addresses
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.local import WITH_POST_TRADE, WITH_WEB
from replicated_exchange.harness.old_events import delete_events, small_event_files
from replicated_exchange.oms.commands import CommandKind, Settle
from replicated_exchange.posttrade.retention_holds import REPORT_EVERY_S
from replicated_exchange.protocols.binaryfile import unframe

HOLDING = WITH_POST_TRADE | {"store.holds_events": "true", "risk.enabled": "true"}
SESSIONS = ["CLIENT1", "CLIENT2", "CLIENT3"]
NODES = ("node-1", "node-2", "node-3")


async def oldest_event(exchange):
    return (await EventReader("test", node_addresses(exchange.config)).extent()).first


async def parts_of(exchange):
    return (await get_json(exchange.config.addresses.posttrade, "/status"))["parts"]


async def stopped_during_trades(exchange):
    """Return the last event of the store."""
    await fill(exchange.config, SESSIONS, 30, 10)
    await exchange.settle()
    await asyncio.sleep(2 * REPORT_EVERY_S)
    stored = (await parts_of(exchange))["store"]["event_seq"]
    await exchange.terminate("posttrade")
    await fill(exchange.config, SESSIONS, 1_500, 10)
    await asyncio.sleep(15)
    return stored


@pytest.mark.embedded
async def test_the_nodes_keep_what_a_stopped_store_lacks_also_after_their_restart(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(holds, "SILENCE_S", 30)
    with small_event_files():
        async with embedded_exchange(tmp_path, HOLDING) as exchange:
            stored = await stopped_during_trades(exchange)
            assert await oldest_event(exchange) <= stored
            for node_id, address in node_addresses(exchange.config).items():
                await admin.take_snapshot(address, node_id)
            await asyncio.gather(*map(exchange.kill, NODES))
            await exchange.start_only(*NODES)
            await asyncio.sleep(holds.SILENCE_S + 5)
            assert await oldest_event(exchange) <= stored
            status = (await exchange.command("status")).stdout
            assert "the part clearing of the post-trade process has not reported" in status

            await exchange.restart("posttrade")
            await exchange.settle()
            await asyncio.sleep(4 * REPORT_EVERY_S)
            assert await oldest_event(exchange) > stored
            assert "has not reported" not in await exchange.output("status")
            assert "0 differences" in await exchange.output("clearing", "check")


@pytest.mark.embedded
async def test_the_nodes_delete_again_before_a_disk_stops_orders(tmp_path):
    with small_event_files():
        async with embedded_exchange(tmp_path, HOLDING) as exchange:
            stored = await stopped_during_trades(exchange)
            for node in sorted(exchange.nodes(), key=lambda each: each.core.is_ready):
                node._space._measure = lambda space=node._space: (2 * space.reserve.bytes, 0)
                await asyncio.sleep(6)
                assert "so the node has deleted" in (await exchange.command("status")).stdout
            assert await oldest_event(exchange) > stored + 1
            status = (await exchange.command("status")).stdout
            assert "nearly full, so the node has deleted the events" in status
            assert "new orders are refused" not in status


@pytest.mark.embedded
async def test_an_old_file_keeps_its_bound(tmp_path):
    with small_event_files():
        async with embedded_exchange(tmp_path, HOLDING | {"store.holds_events": "false"}) as one:
            stored = await stopped_during_trades(one)
            assert await oldest_event(one) > stored + 1


READERS = ["clearing", "history", "store", "surveillance"]
WITH_ALL = WITH_WEB | HOLDING | {"clearing.settled_cash": "true", "surveillance.enabled": "true"}


class Members:
    def __init__(self, exchange, http):
        self._web, self._keys = WebLab(exchange, http), {}

    async def ask(self, account, *request):
        if account not in self._keys:
            self._keys[account] = await self._web.add_user(account.lower(), account)
        return await self._web.ask(self._keys[account], *request)

    async def order(self, account, side, quantity, price="100.00"):
        order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": price}
        assert (await self.ask(account, "POST", "/v1/orders", order)).status == 201

    async def trade(self, buyer, seller, quantity):
        await self.order(buyer, "BUY", quantity)
        await self.order(seller, "SELL", quantity)


async def settle_a_day(exchange):
    for line in ("market end-day", "clearing settle", "market open"):
        await exchange.verb(*line.split())
    await asyncio.sleep(2)


async def lose_the_events(exchange):
    """The post-trade process is stopped."""
    await delete_events(exchange)
    await exchange.restart("posttrade")
    await asyncio.sleep(12)


async def all_it_says(exchange, line):
    done = await exchange.command(*line.split())
    assert done.returncode == 0, done
    return done.stdout + done.stderr


@pytest.fixture
def store(request, tmp_path):
    if request.param == "sqlite":
        return {}
    server = request.getfixturevalue("postgres_server")
    url = server.url(server.new_database(), with_password=False)
    return {"store.postgres": f'"{url}"', "store.password_file": f'"{server.password_file}"'}


STORES = ["sqlite", pytest.param("postgres", marks=[pytest.mark.services])]


@pytest.mark.embedded
@pytest.mark.parametrize("store", STORES, indirect=True)
async def test_each_reader_passes_a_gap_with_its_rows_and_marks_the_period(tmp_path, store):
    async with (
        embedded_exchange(tmp_path / "x", WITH_ALL | store) as exchange,
        aiohttp.ClientSession() as http,
    ):
        members, location = Members(exchange, http), store_location(exchange.config)
        shares = tmp_path / "shares.csv"
        shares.write_text("account,symbol,quantity,price\nACC2,AAPL,60,100\nACC4,AAPL,50,100\n")
        await exchange.verb("accounts", "import-positions", shares)
        await members.trade("ACC1", "ACC2", 100)
        await settle_a_day(exchange)
        fails = (await exchange.verb("clearing", "fails"))["fails"]
        assert [each["quantity"] for each in fails] == [-40]
        await members.order("ACC3", "BUY", 5)
        await members.order("ACC3", "BUY", 20, "99.00")
        await members.order("ACC3", "BUY", 7, "90.00")
        await exchange.settle()
        assert (await exchange.verb("skip-gap"))["gaps"] == []

        await exchange.terminate("posttrade")
        await members.order("ACC4", "SELL", 15, "99.00")  # fills the first, and half of the second
        await members.order("ACC4", "SELL", 3, "105.00")
        await lose_the_events(exchange)
        parts = await parts_of(exchange)
        assert [
            n for n in sorted(parts) if "exchange recovery skip-gap" in parts[n]["problem"]
        ] == READERS
        unconfirmed = await exchange.command("skip-gap")
        assert "store misses the events" in unconfirmed.stderr
        assert unconfirmed.returncode
        assert select(location, "SELECT * FROM gaps") == []

        elsewhere = tmp_path / "another machine"
        (elsewhere / "data").mkdir(parents=True)
        shutil.copy(exchange.config.source, elsewhere)
        shutil.copy(exchange.config.data_dir / WEB_LOGINS_KEY, elsewhere / "data")
        done = await exchange.verb("skip-gap", "--yes", "--config", elsewhere / "exchange.toml")
        assert sorted(done["skipped"]) == READERS
        await exchange.kill("posttrade")
        await exchange.restart("posttrade")
        await members.trade("ACC1", "ACC4", 2)
        await asyncio.sleep(15)
        assert not any(each["problem"] for each in (await parts_of(exchange)).values())
        assert (await exchange.verb("skip-gap", "--yes"))["skipped"] == []

        orders = (await exchange.verb("report", "orders"))["orders"]
        states = {each["quantity"]: (each["open"], each["status"]) for each in orders}
        assert states == {
            **dict.fromkeys((100, 2), (0, "filled")),
            **{5: (0, "unknown"), 20: (10, "partially_filled"), 7: (7, "new"), 3: (3, "new")},
        }
        assert select(location, "SELECT quantity FROM trades ORDER BY 1") == [(2,), (100,)]
        assert (await exchange.verb("clearing", "fails"))["fails"] == fails
        assert "have not settled" in await exchange.refusal(
            "accounts", "withdraw", "ACC2", "1009000.00"
        )
        assert "WARNING: the ledger lacks events" in (await exchange.command("status")).stdout
        assert (await exchange.verb("clearing", "accept-gap", "--yes"))["released"] == []
        checked = await exchange.verb("clearing", "check")
        assert checked["open_gap"] == 0
        assert (checked["is_ok"], checked["accounts_compared"]) == (True, 9)
        assert (await members.ask("ACC1", "GET", "/v1/confirmations")).body["hasGap"]
        assert (await members.ask("ACC1", "GET", "/v1/days")).body["gaps"]
        statement = await exchange.verb("accounts", "statement", "ACC3")
        assert statement["positions"] == {"AAPL": 15}
        for line in (
            *("report trades", "accounts statement ACC3", "accounts statement ACC3 --day today"),
            *("clearing status", "clearing confirmations ACC1", "alerts list", "history list"),
            f"export cat --day 2027-03-01 --output {tmp_path / 'cat.json'}",
        ):
            assert "incomplete" in await all_it_says(exchange, line), line

        await settle_a_day(exchange)
        await members.trade("ACC1", "ACC4", 4)
        await exchange.settle()
        (gap,) = (await exchange.verb("history", "list"))["gaps"]
        assert gap["to"]
        assert (await exchange.verb("clearing", "check"))["is_ok"]
        assert not any(each["problem"] for each in (await parts_of(exchange)).values())
        await exchange.jump_to(system.time_ns() + 86_400 * 10**9)
        for line in ("report trades --day 2027-03-02", "accounts statement ACC3 --day today"):
            assert "incomplete" not in await all_it_says(exchange, line), line


@pytest.mark.embedded
@pytest.mark.parametrize("store", STORES, indirect=True)
async def test_a_forced_rebuild_names_its_loss_and_sets_the_rows_aside(tmp_path, store):
    async with embedded_exchange(tmp_path, HOLDING | store) as exchange:
        location = store_location(exchange.config)
        await fill(exchange.config, SESSIONS, 60, 10)
        await exchange.settle()
        trades = select(location, "SELECT * FROM trades ORDER BY 1")
        await delete_events(exchange)
        loss = f"orders, {len(trades)} trades"
        assert loss in await exchange.refusal("store", "rebuild", "--yes")
        assert "transfers" in await exchange.refusal("clearing", "rebuild", "--yes")
        done = await exchange.command("store", "rebuild", "--force", "--yes", as_json=True)
        assert loss in done.stderr
        if store:
            prefix = done.json()["aside"].split()[-1].rstrip("*")
            assert select(location, f"SELECT * FROM {prefix}trades ORDER BY 1") == trades
            assert select(location, f"SELECT 1 FROM {prefix}clearing_journal")
        else:
            aside = location._replace(path=Path(done.json()["aside"]) / "store" / "store.db")
            assert select(aside, "SELECT * FROM trades ORDER BY 1") == trades
        await exchange.verb("market", "halt", "AAPL")
        await asyncio.sleep(12)
        assert (await exchange.verb("store", "status"))["first_event_seq"] > 1
        assert select(location, "SELECT * FROM trades") == []


@pytest.mark.embedded
async def test_the_retention_runs_by_itself(tmp_path):
    async with embedded_exchange(tmp_path, HOLDING | {"store.kept_days": "1"}) as exchange:
        location = store_location(exchange.config)
        await fill(exchange.config, ["CLIENT1"], 20, 10)
        await exchange.settle()
        for _ in range(2):
            assert select(location, "SELECT 1 FROM days WHERE day = 20270301")
            assert (await exchange.verb("store", "status"))["first_event_seq"] == 1
            await exchange.verb("market", "end-day")
            await exchange.jump_to(system.time_ns() + 86_400 * 10**9)
            await exchange.verb("market", "open")
            await exchange.settle()
            await exchange.terminate("posttrade")
            await exchange.restart("posttrade")
            await asyncio.sleep(40)
        assert (await exchange.verb("store", "status"))["days"] == ["2027-03-02", "2027-03-03"]
        answer = await all_it_says(exchange, "report orders --day 2027-03-01")
        assert "the store starts at 2027-03-02" in answer


@pytest.mark.embedded
async def test_a_run_in_a_gap_releases_nothing_and_the_day_has_a_valid_file(tmp_path):
    notifications = {"notifications.webhook_hosts": '["hooks.example.com"]'}
    async with (
        embedded_exchange(tmp_path / "x", WITH_ALL | notifications) as exchange,
        aiohttp.ClientSession() as http,
    ):
        members = Members(exchange, http)
        await members.order("ACC3", "BUY", 7, "90.00")
        await exchange.settle()
        await exchange.terminate("posttrade")
        await members.trade("ACC1", "ACC2", 100)  # ACC2 has no shares
        await exchange.verb("market", "end-day")
        settle = Settle(CommandKind.SETTLE, 0)
        await admin.submit_operator_command(node_addresses(exchange.config), settle, operator="ann")
        await exchange.verb("market", "open")
        await lose_the_events(exchange)
        done = await exchange.command("skip-gap", "--yes")
        assert "Run `exchange users notifications skip`" in done.stderr
        await exchange.verb("notifications", "skip", "--yes")
        await asyncio.sleep(15)
        withdrawal = "accounts", "withdraw", "ACC2", "1009000.00"
        assert "settled" in await exchange.refusal(*withdrawal)
        assert "the ledger lacks events" in await exchange.output("status")

        await exchange.verb("market", "end-day")
        await exchange.verb("market", "open")
        await members.trade("ACC2", "ACC1", 4)
        await exchange.settle()
        line = f"history download 2027-03-01 --only itch --to {tmp_path}"
        assert "incomplete" in await all_it_says(exchange, line)
        (path,) = tmp_path.glob("2027-03-01*.gz")
        kinds = bytes(message[0] for message in unframe(gzip.decompress(path.read_bytes())))
        assert bytes(kind for kind in kinds if kind in b"ADE") == b"ADAE"
