"""Stores, archives, alerts and notifications of two partitions, also when a part fails."""

from __future__ import annotations

import asyncio
import ssl

import pytest
from support.embedded import EmbeddedExchange, embedded_exchange, started, verb
from support.notified_user import Story, webhooks
from support.web_lab import WebLab
from trading_parts import BASE, DAY, comparable, enter, play, trade

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.records.store_location import alerts_path, store_location
from replicated_exchange.harness.local import WITH_POST_TRADE, WITH_WEB, wait_for
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import UserRole

pytestmark = pytest.mark.embedded


@pytest.mark.embedded(start="2027-03-01T23:59:52-05:00")
async def test_balances_are_right_on_both_sides_of_a_midnight_with_cash_under_way(tmp_path):
    changes = WITH_POST_TRADE | WITH_WEB | {"trading_day.time_zone": '"America/New_York"'}
    async with embedded_exchange(tmp_path, changes, partitions=2) as exchange:
        await exchange.verb("accounts", "type", "ACC1", "cash")
        await trade(exchange, 2, 3, 1, "NVDA", 100, 0)
        await exchange.kill("partition-1/relay")
        await enter(exchange, 1, 1, 10, "NVDA", 100_0000, "W", settles=False)
        await asyncio.sleep(10)
        assert exchange.leader_now().state.partitions.moved("ACC1") == -(5 * 10**9)
        await exchange.restart("partition-1/relay")
        await exchange.settle()
        await trade(exchange, 1, 2, 10, "NVDA", 100, 1)
        await trade(exchange, 1, 2, 10, "AAPL", 100, 2)

        async def statement(*words):
            return await exchange.verb("accounts", "statement", "ACC1", *words)

        first, second = await statement("--to", DAY), await statement("--from", "2027-03-02")
        assert (first["cash"], first["total_value"]) == (10**10, 10**10)
        assert [(line["reason"], line["cash"] - 10**10) for line in second["lines"]] == [
            *(("opening_balance", 0), ("buy", -1000_0000), ("buy", -2000_0000))
        ]
        days = [await statement("--day", day) for day in (DAY, "2027-03-02")]
        cash = [[row["amount"] for row in day["rows"] if row["section"] == "cash"] for day in days]
        assert cash == [[0, 10**10], [10**10, 10**10 - 2000_0000]]
        assert [day["is_final"] for day in days] == [True, False]
        async with aiohttp.ClientSession() as http:
            lab = WebLab(exchange, http)
            reply = await lab.ask(
                await lab.add_user("ann", "ACC1"), "GET", f"/v1/statement?to={DAY}"
            )
        assert reply.body["totalValue"] == "1000000.00"


def with_webhooks(url):
    hosts = {"webhook_hosts": f'["{url}"]', "webhook_networks": '["127.0.0.1"]'}
    return WITH_POST_TRADE | WITH_WEB | {f"notifications.{key}": hosts[key] for key in hosts}


@pytest.mark.embedded
async def test_home_notifies_of_every_log_and_reads_the_others_records(tmp_path, monkeypatch):
    async with webhooks() as (url, taken, _):
        changes = with_webhooks(url) | {"surveillance.enabled": "true"}
        async with embedded_exchange(tmp_path, changes, partitions=2, tls=True) as exchange:
            hide_files_of_partition_1(monkeypatch, tmp_path / "nowhere")
            trust = ssl.create_default_context(cafile=exchange.config.tls.authority)
            async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=trust)) as http:
                lab, story = WebLab(exchange, http), Story(http, url, taken)
                story.users["ann"] = await lab.add_user("ann", "ACC1")
                story.users["bob"] = await lab.add_user("bob", "ACC2")
                await members_story(exchange, story)
                await lab.act((Kind.ADD_USER, "cleo", "", int(UserRole.COMPLIANCE), ("", "", b"")))
                await officers_story(exchange, story)


def hide_files_of_partition_1(monkeypatch, nowhere):
    """Its readers must then ask its post-trade process, as from another machine."""

    def store(config):
        return (
            store_location(config)._replace(path=nowhere)
            if config.partition
            else store_location(config)
        )

    def alerts(config):
        return nowhere if config.partition else alerts_path(config)

    monkeypatch.setattr("replicated_exchange.exchange.records.store_reader.store_location", store)
    monkeypatch.setattr("replicated_exchange.exchange.records.alert_reader.alerts_path", alerts)


async def members_story(exchange, story):
    await story.trade(exchange, 99, "NVDA")  # the past
    await story.add_hook(exchange, "/ann")
    await story.trade(exchange, 100, "NVDA")
    await story.gets("/ann", 100)
    await exchange.kill("posttrade")
    await story.trade(exchange, 101, "NVDA")
    await story.trade(exchange, 102, "AAPL")
    await exchange.restart("posttrade")
    await story.gets("/ann", 100, 101, 102)
    await asyncio.sleep(1)
    assert len(story.taken) == 3
    period = (await exchange.verb("accounts", "statement", "ACC1", "--day", "today"))["period"]
    url = WebLab(exchange, story.http).url(f"/v1/statement/{period}?format=csv")
    async with story.http.get(url, headers=story.users["ann"].headers) as reply:
        text = await reply.text()
        assert reply.status == 200, text
    assert [each in text for each in ("NVDA", "AAPL", "partition_move")] == [True, True, False]


async def officers_story(exchange, story):
    async def alerts(*words):
        return await exchange.verb("compliance", "alerts", *words)

    await alerts("notify", "cleo", f"{story.url}/cleo")
    await alerts("set", "wash_trades.value=1")
    await alerts("relate", "ONE", "ACC1", "ACC2")
    assert (await alerts("settings", "--partition", 1))["related"] == {"ONE": ["ACC1", "ACC2"]}
    for symbol in ["MSFT"] * 3 + ["GOOG"] * 3:
        await story.trade(exchange, 100, symbol)
    await exchange.verb("market", "end-day")
    first = await alerts("list", "--limit", 1)
    second = await alerts("list", "--limit", 1, "--before", first["next"])
    found = [*first["alerts"], *second["alerts"]]
    assert ([each["symbol"] for each in found], second["next"]) == (["GOOG", "MSFT"], "")

    def notified():
        return sorted(body["data"]["alertId"] for path, body in story.taken if path == "/cleo")

    await wait_for(lambda: notified() == sorted(each["id"] for each in found), "cleo knows", 20)
    await exchange.verb("compliance", "kyc", "set", "ACC1", "account-closed", "--reason", "left")
    for alert, is_held in zip(found, (True, False), strict=True):
        await alerts("close", alert["id"], "--reason", "nothing")
        erasure = await exchange.verb(
            "compliance", "erase-person", "--account", "ACC1", "--dry-run"
        )
        assert any("must be kept for now" in each for each in erasure["obstacles"]) is is_held


@pytest.mark.embedded(start="2027-03-01T23:59:56-05:00")
@pytest.mark.usefixtures("reserved_growth")
async def test_the_records_follow_a_new_partition_through_its_restore(tmp_path):
    async with webhooks() as (url, taken, _), aiohttp.ClientSession() as http:
        changes = with_webhooks(url) | {"trading_day.time_zone": '"America/New_York"'}
        story = Story(http, url, taken)
        async with embedded_exchange(tmp_path / "x", changes) as exchange:
            story.users["ann"] = await WebLab(exchange, http).add_user("ann", "ACC1")
            await exchange.verb("accounts", "type", "ACC1", "cash")
            await story.add_hook(exchange, "/ann")
            await trade(exchange, 1, 2, 1, "AAPL", 100, 0)
            await asyncio.sleep(5)
            await exchange.verb("partitions", "add", "--symbols", "N-Z", "--yes")
        file = exchange.config.source
        file.write_text(
            f'{file.read_text()}[[instruments]]\nsymbol = "NEW"\nreference_price = "100.00"\n'
        )
        grown = EmbeddedExchange(load(file))
        names = [c.full_name(p.name) for c in grown.config.all_partitions() for p in c.processes()]
        async with started(grown, *(name for name in names if name != "posttrade")):
            await asyncio.sleep(1)
            await enter(grown, 2, 2, 1, "NEW", 101_0000, "S", settles=False)
            await enter(grown, 1, 1, 1, "NEW", 101_0000, "B", settles=False)
            await grown.restart("posttrade")
            await story.gets("/ann", 100, 101)
            await restore_story(grown, story, tmp_path / "backup")


async def restore_story(exchange, story, backup):
    await exchange.verb("backup", backup, "--partition", 1)
    await enter(exchange, 1, 1, 6_000, "NEW", 100_0000, "Lost")
    other, only = exchange.partitions[1], ("--partition", 1, "--yes")
    for process in other.config.processes():
        await other.kill(process.name)
    await exchange.verb("reset", "--for-restore", *only)
    await exchange.verb("restore", backup, *only)
    for process in other.config.processes():
        other.spawn(process.name)
    await exchange.until_ready("partition-1/relay")
    _, confirmed = (await exchange.verb("recovery", "confirm-restore", "--yes"))["partitions"]
    assert [*confirmed["destinations"]] == ["notifications-partition-1"]
    await wait_for(lambda: story.taken[-1][1]["type"] == "exchange.restored", "ann knows", 20)
    assert all(each["above"] > BASE for each in story.taken[-1][1]["data"]["voidRanges"])
    await exchange.settle()
    cash = (await exchange.verb("clearing", "check"))["cash"]
    assert (cash["under_way"], cash["in_accounts"]) == (0, cash["from_banks"])
    for words, left in (
        (("--day", DAY), 100),
        (("--month", "2027-03"), 201),
    ):
        facts = await exchange.verb("accounts", "statement", "ACC1", *words)
        closing = next(row for row in facts["rows"] if row["item"] == "closing")
        assert closing["amount"] == 10**10 - left * 10_000
    lines = (await exchange.verb("accounts", "statement", "ACC1"))["lines"]
    assert [line["cash"] - 10**10 for line in lines] == [0, -100_0000, -201_0000]


async def test_each_partition_has_its_own_archive_and_proofs(tmp_path):
    changes = WITH_POST_TRADE | {"archive.folder": '"archive"', "audit.checkpoint_s": "60"}
    async with embedded_exchange(tmp_path, changes, partitions=2) as exchange:
        await trade(exchange, 1, 2, 10, "NVDA", 100, 0)
        flushed = (await exchange.verb("records", "archive", "flush"))["partitions"]
        assert [each["event_seq"] // BASE for each in flushed] == [0, 1]
        checked = await exchange.verb("records", "archive", "verify", "--replay")
        assert len({each["head"] for each in checked["partitions"]}) == 2
        proof, keys = tmp_path / "proof", tmp_path / "keys"
        await exchange.verb("audit", "prove", "--trade", BASE + 1, "--side", "buy", "-o", proof)
        for number, code in ((1, 0), (0, 1)):
            keys.write_text(await exchange.output("audit", "keys", "--partition", number))
            assert verb("audit", "verify", proof, "--key", keys).returncode == code


async def test_no_sum_lacks_a_partition_in_silence(tmp_path):
    async with embedded_exchange(tmp_path, WITH_POST_TRADE, partitions=2) as exchange:
        await trade(exchange, 1, 2, 10, "AAPL", 100, 0)
        await exchange.kill("partition-1/posttrade")
        await trade(exchange, 1, 2, 10, "NVDA", 100, 1)
        facts = await exchange.verb("report", "volume")
        assert not facts["is_complete"]
        assert facts["warnings"][0].startswith("partition 1: the store")
        store_location(exchange.config.of_partition(1)).path.unlink()
        for line in ("report volume", f"accounts statement ACC1 --day {DAY}", "clearing risk"):
            assert "partition 1: " in await exchange.refusal(*line.split())
        assert (await exchange.verb("report", "volume", "--partition", 0))["is_complete"]
        statuses = await exchange.command("records", "store", "status", as_json=True)
        assert statuses.returncode == 1
        assert ["error" in each for each in statuses.json()["partitions"]] == [False, True]


async def test_one_postgres_has_a_schema_for_each_and_views_over_them(tmp_path, postgres_server):
    psycopg, server = pytest.importorskip("psycopg"), postgres_server
    name = server.new_database()
    changes = WITH_POST_TRADE | {
        "store.postgres": toml_text(server.url(name, with_password=False)),
        "store.password_file": toml_text(server.password_file),
    }

    def rows(query):
        with psycopg.connect(server.url(name)) as connection:
            return connection.execute(query).fetchall()

    async with embedded_exchange(tmp_path, changes, partitions=2) as exchange:
        await play(exchange)
        assert (await exchange.verb("clearing", "check"))["is_ok"]
        before = await exchange.verb("accounts", "statement", "ACC1", "--day", DAY)
        assert (await exchange.verb("clearing", "risk"))["portfolios"]
        counts = "SELECT partition, count(*) FROM all_partitions.trades_view GROUP BY 1 ORDER BY 1"
        transit = "SELECT count(*), sum(amount) FROM all_partitions.clearing_balances_view "
        transit += "WHERE book = 'transit'"
        assert (rows(counts), rows(transit)) == ([(0, 2), (1, 5)], [(2, 0)])
        assert rows("SELECT DISTINCT symbol FROM public.trades") == [("AAPL",)]
        await exchange.verb("records", "store", "rebuild", "--yes", "--partition", 1)
        await exchange.kill("partition-1/posttrade")
        await exchange.restart("partition-1/posttrade")
        after = await exchange.verb("accounts", "statement", "ACC1", "--day", DAY)
        assert comparable(after) == comparable(before)
        assert (rows(counts), rows(transit)) == ([(0, 2), (1, 5)], [(2, 0)])


async def test_a_statement_drops_the_waiting_corrections_of_its_source_everywhere(tmp_path):
    async with embedded_exchange(tmp_path / "x", WITH_POST_TRADE, partitions=2) as exchange:

        async def reconcile(source):
            rows = "".join(f"2027-03-01,ACC4,{symbol},3\n" for symbol in ("AAPL", "NVDA"))
            (file := tmp_path / "shares.csv").write_text(f"date,account,asset,quantity\n{rows}")
            await exchange.command("clearing", "reconcile", str(file), "--source", source)
            return [len(each.leader_now().state.proposals.waiting) for each in exchange.partitions]

        await exchange.verb("compliance", "approvals", "require", "2")
        await exchange.settle()
        await reconcile("first")
        for symbol in "AAPL", "NVDA":
            await exchange.command("clearing", "correct", "ACC4", symbol, "--note", "a late fill")
        assert [await reconcile("second"), await reconcile("first")] == [[1, 1], [0, 0]]
