"""The post-trade process and its spare: one serves, and the other continues for it."""

import asyncio
import math
import shutil
import signal
import sqlite3
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from functools import partial

import pytest
from clearing_lab import rows_in
from running_store import SESSIONS
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.notified_user import Story, webhooks
from support.store_check import assert_equals_events
from support.web_lab import WebLab

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.embedded.folders import folders_of
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.connections.http_client import readiness
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.exchange.records.store_reader import StoreReader
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.local import WITH_SPARES, WITH_WEB, new_local_exchange, wait_for
from replicated_exchange.harness.old_events import small_event_files
from replicated_exchange.posttrade.archive import archiver
from replicated_exchange.posttrade.archive.storage import Conflict
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.fence import Fence
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.upkeep import prepare
from replicated_exchange.posttrade.store_aside import set_store_aside

FIRST, SPARE = "posttrade", "posttrade-spare"
PAIR = {key: text for key, text in WITH_SPARES.items() if "posttrade" in key} | {
    "risk.enabled": "true",
    "surveillance.enabled": "true",
    "store.holds_events": "true",
}
ARCHIVE = {"archive.folder": '"archive"', "archive.retention_days": "1"}
NODES = ("node-1", "node-2", "node-3")


def process(exchange, name):
    return exchange.config.process(POST_TRADE, is_spare=name == SPARE)


async def until_it_says(exchange, name, words):
    async def says():
        return words in ((await readiness(process(exchange, name).http)).reason or "serves")

    await wait_for(says, f"{name} says: {words}", 60, poll_s=0.1)


async def lose_with_folders(exchange, name):
    await exchange.kill(name)
    for folder in folders_of(exchange.config, process(exchange, name)):
        shutil.rmtree(folder, ignore_errors=True)


async def check_store(exchange, name):
    """Wait for the store of the serving process, and compare it with the events."""
    config = replace(exchange.config, of_spare=name == SPARE)
    reader = EventReader("test", node_addresses(config))
    end = (await reader.extent()).end

    async def is_level():
        parts = (await post_trade_status(config, 0))["parts"]
        return parts and min(parts[n]["event_seq"] for n in ("store", "clearing")) >= end.number

    await wait_for(is_level, "the store has caught up", 60, poll_s=0.1)
    batches = [batch async for batch in reader.batches(until=end)]
    events = [(seq, batch.time_ns, event) for batch in batches for seq, event in batch.events]
    return assert_equals_events(store_location(config), events)


class Faults:
    """Each method takes a process away, and returns a function that brings it back."""

    def __init__(self, exchange):
        self.exchange = exchange

    async def wiped(self, name):
        await lose_with_folders(self.exchange, name)
        return lambda: self.exchange.spawn(name)

    async def frozen(self, name):
        self.exchange.pause(name)
        return lambda: self.exchange.resume(name)

    async def cut_off(self, name):
        running, loop = self.exchange.running, self.exchange.loop
        cut = [{running[name].host, running[node].host} for node in NODES]
        loop.delay_delivery(lambda *ends: math.inf if {*ends} in cut else 0.0)
        return lambda: (cut.clear(), loop.poller.forget_delays())


@pytest.mark.embedded
async def test_the_spare_continues_in_its_own_store_and_commands_find_it(tmp_path):
    async with started(new_embedded_exchange(tmp_path, PAIR), *NODES, FIRST, SPARE) as exchange:
        await fill(exchange.config, SESSIONS, 20, 10)
        await lose_with_folders(exchange, FIRST)
        trades = (await check_store(exchange, SPARE))["trades"]
        assert len((await exchange.output("report", "trades", "--csv")).splitlines()) == trades + 1
        assert trades


@pytest.mark.embedded
async def test_a_spare_that_could_not_serve_ends_at_its_start(tmp_path):
    hooks = {"notifications.webhook_hosts": '["http://127.0.0.1:9"]'}
    exchange = new_embedded_exchange(tmp_path, PAIR | hooks)
    lacking = replace(exchange.config.notifications, mail_password_file=tmp_path / "not copied")
    exchange.spawn(SPARE, replace(exchange.config, notifications=lacking))
    assert "mail_password_file" in str(await exchange.failure_of(SPARE))


@asynccontextmanager
async def exchange_of_ann(folder):
    async with webhooks() as (url, taken, failing), aiohttp.ClientSession() as http:
        changes = {
            "notifications.webhook_hosts": f'["{url}"]',
            "notifications.webhook_networks": '["127.0.0.1"]',
            "notifications.first_pause_ms": "500",
        }
        async with embedded_exchange(folder, PAIR | ARCHIVE | WITH_WEB | changes) as exchange:
            ann = Story(http, url, taken)
            for name, account in (("ann", "ACC1"), ("bob", "ACC2")):
                ann.users[name] = await WebLab(exchange, http).add_user(name, account)
            yield exchange, ann, failing


@pytest.mark.embedded
@pytest.mark.parametrize("fault", ["wiped", "frozen", "cut_off"])
async def test_each_process_is_lost_in_turn_and_nothing_is_missing_or_doubled(tmp_path, fault):
    async with exchange_of_ann(tmp_path) as (exchange, ann, failing):
        prices, hooks = [], []
        for lost, other, symbol in ((FIRST, SPARE, "AAPL"), (SPARE, FIRST, "MSFT")):
            assert await exchange.whole_pair(FIRST) == (lost, other)
            await ann.trade(exchange, price := 100 + len(prices), symbol)
            await exchange.verb("records", "archive", "flush")
            # The answer to this request is the last thing that the process does.
            failing.add(hook := f"/{lost}")
            await ann.add_hook(exchange, hook)
            bring_back = await getattr(Faults(exchange), fault)(lost)
            await ann.trade(exchange, price + 1, symbol)
            await until_it_says(exchange, other, "serves")
            failing.clear()
            prices, hooks = [*prices, price, price + 1], [*hooks, hook]
            await ann.gets(hook, price + 1)
            assert await ann.hooks(exchange) == hooks

            await exchange.verb("market", "end-day")
            await exchange.verb("clearing", "settle")
            await exchange.verb("market", "open")
            bring_back()
            assert await exchange.whole_pair(FIRST) == (other, lost)
            assert (await check_store(exchange, other))["trades"] == len(prices)
            assert (await exchange.verb("clearing", "check"))["is_ok"]
            # The nodes have the ledger's statement of the fail.
            web = WebLab(exchange, ann.http)
            status = (await web.ask(ann.users["bob"], "GET", "/v1/trading-status")).body
            assert {each["symbol"]: each["lacking"] for each in status["closeOuts"]}[symbol] == 2
        await ann.gets(hooks[0], *prices[1:])
        assert len((await exchange.verb("clearing", "status"))["runs"]) == 2
        await exchange.settle()
        first, spare = (store_location(replace(exchange.config, of_spare=n)) for n in (False, True))
        assert rows_in(first)["clearing_journal"] == rows_in(spare)["clearing_journal"]
        await exchange.verb("records", "archive", "flush")
        assert not (await exchange.verb("records", "archive", "verify"))["problems"]
        assert not [*unknown_files(exchange.config.data_dir)]


@pytest.mark.embedded
async def test_after_a_power_failure_only_the_process_that_has_served_last_starts_alone(tmp_path):
    async with exchange_of_ann(tmp_path) as (exchange, ann, _):
        await exchange.whole_pair(FIRST)
        await exchange.kill(FIRST)
        await until_it_says(exchange, SPARE, "serves")
        await ann.add_hook(exchange, "/later")
        for name in (SPARE, *NODES):
            await exchange.kill(name)
        await exchange.start_only(*NODES)
        exchange.spawn(FIRST)
        await asyncio.sleep(6)
        assert "may have later webhooks" in await exchange.output("status")

        for name in (FIRST, *NODES):
            await exchange.kill(name)
        await exchange.start_only(*NODES, SPARE)
        await ann.trade(exchange, 100, "AAPL")
        await ann.gets("/later", 100)
        exchange.spawn(FIRST)
        assert await exchange.whole_pair(FIRST) == (SPARE, FIRST)


@pytest.mark.embedded
@pytest.mark.parametrize("is_disk_lost", [False, True])
async def test_a_deleted_webhook_returns_only_if_an_operator_accepts_that(tmp_path, is_disk_lost):
    async with exchange_of_ann(tmp_path) as (exchange, ann, _):
        await ann.add_hook(exchange, "/deleted")
        await asyncio.sleep(3)
        await exchange.kill(SPARE)
        path = exchange.config.data_dir / "notifications/notifications.db"
        with closing(sqlite3.connect(path)) as db, db:
            db.execute("DELETE FROM destinations")
        await (lose_with_folders(exchange, FIRST) if is_disk_lost else exchange.kill(FIRST))
        for name in NODES:
            await exchange.kill(name)
        await exchange.start_only(*NODES)
        for name in (SPARE, *[FIRST] * is_disk_lost):
            exchange.spawn(name)
        await asyncio.sleep(6)
        assert f"`exchange recovery take-over {SPARE}`" in await exchange.output("status")
        if is_disk_lost:
            await exchange.verb("recovery", "take-over", SPARE, "--yes")
        else:
            exchange.spawn(FIRST)
        await exchange.whole_pair(FIRST)
        await exchange.settle()
        assert await ann.hooks(exchange) == ["/deleted"] * is_disk_lost


@pytest.mark.embedded
async def test_an_erasure_on_the_machine_of_either_process_reaches_the_other(tmp_path):
    async with exchange_of_ann(tmp_path) as (exchange, ann, _):
        data = exchange.config.data_dir

        def files_with(hook):
            files = data.rglob("notifications.db*")
            return {path.parent for path in files if hook["secret"].encode() in path.read_bytes()}

        for folder in (data, data / SPARE):
            hook = await ann.add_hook(exchange, "/a")
            await wait_for(lambda h=hook: len(files_with(h)) == 2, "both have it", 30, poll_s=0.2)
            with closing(sqlite3.connect(folder / "notifications/notifications.db")) as db, db:
                db.execute("PRAGMA secure_delete = ON")
                db.execute("DELETE FROM destinations")

            async def is_gone():
                return not await ann.hooks(exchange)

            await wait_for(is_gone, "the serving process has erased it", 30, poll_s=0.5)
            await wait_for(lambda h=hook: len(files_with(h)) < 2, "one is clean", 30, poll_s=0.2)
        assert await exchange.whole_pair(FIRST) == (FIRST, SPARE)

        hook = await ann.add_hook(exchange, "/b")
        await wait_for(lambda: len(files_with(hook)) == 2, "both have it", 30, poll_s=0.2)
        await exchange.terminate(SPARE)
        await exchange.verb("compliance", "erase-person", "--user", "ann", "--yes")
        assert not files_with(hook)


@pytest.mark.embedded
async def test_a_spare_with_a_gap_says_why_it_waits_until_a_backup_closes_the_gap(tmp_path):
    exchange = new_embedded_exchange(tmp_path, PAIR)
    with small_event_files(2_048):
        await asyncio.gather(*map(exchange.restart, NODES))

    def oldest_event():
        return min(node.events.first_event_seq for node in exchange.nodes())

    async with started(exchange, FIRST, SPARE):
        await exchange.terminate(SPARE)
        for _ in range(6):
            await fill(exchange.config, SESSIONS, 100, 10)
            await asyncio.sleep(2)
        await asyncio.sleep(25)
        assert oldest_event() == 1  # for the slower copy
        assert len([*(tmp_path / "data/node-1/events").iterdir()]) > 5
        await exchange.start_only(SPARE)
        await exchange.until(lambda: oldest_event() > 1, "the nodes delete events")
        await exchange.verb("backup", tmp_path / "backup")

        await lose_with_folders(exchange, SPARE)
        exchange.spawn(SPARE)
        await until_it_says(exchange, SPARE, f"restore BACKUP --process {SPARE}`")
        await exchange.kill(FIRST)
        await asyncio.sleep(10)
        assert "cannot take over" in (await readiness(process(exchange, SPARE).http)).reason

        await exchange.terminate(SPARE)
        await exchange.verb("restore", tmp_path / "backup", "--process", SPARE, "--yes")
        exchange.spawn(SPARE)
        await until_it_says(exchange, SPARE, "serves")
        facts = await exchange.verb("records", "store", "status")
        assert (facts["first_event_seq"], SPARE in facts["location"]) == (1, True)


@pytest.mark.embedded
async def test_a_spare_with_another_archive_does_not_take_over(tmp_path):
    exchange = new_embedded_exchange(tmp_path, PAIR | ARCHIVE)
    async with started(exchange, *NODES, FIRST):
        await exchange.verb("records", "archive", "flush")
        own = replace(exchange.config.archive, folder=tmp_path / "not mounted")
        exchange.spawn(SPARE, replace(exchange.config, archive=own))
        await until_it_says(exchange, SPARE, "mount one folder on both")
        own.folder.symlink_to(exchange.config.archive.folder)
        await until_it_says(exchange, SPARE, "ready to take over")


@pytest.mark.embedded
async def test_the_process_that_has_served_last_serves_again_with_an_unusable_part(tmp_path):
    async with started(new_embedded_exchange(tmp_path, PAIR), *NODES, FIRST) as exchange:
        await exchange.terminate(FIRST)
        with closing(sqlite3.connect(exchange.config.data_dir / "surveillance/alerts.db")) as db:
            db.execute("PRAGMA user_version = 99")
        exchange.spawn(FIRST)
        await until_it_says(exchange, FIRST, "surveillance: ")
        await check_store(exchange, FIRST)

        await exchange.start_only(SPARE)
        exchange.pause(FIRST)
        await until_it_says(exchange, SPARE, "serves")
        exchange.resume(FIRST)
        await until_it_says(exchange, FIRST, "cannot take over, because its part surveillance")


@pytest.mark.embedded
async def test_a_backup_has_the_records_of_the_serving_spare_and_restores_both(tmp_path):
    exchange = new_embedded_exchange(tmp_path / "exchange", PAIR)
    async with started(exchange, *NODES, FIRST, SPARE):
        await exchange.terminate(FIRST)
        await fill(exchange.config, SESSIONS, 100, 10)
        trades = (await check_store(exchange, SPARE))["trades"]
        done = await exchange.command("backup", str(backup := tmp_path / "backup"))
        assert (done.returncode, "posttrade" in done.stderr) == (0, False), done
        with closing(sqlite3.connect(f"file:{backup}/store/store.db?immutable=1", uri=True)) as db:
            assert db.execute("SELECT count(*) FROM trades").fetchone() == (trades,) != (0,)
        await asyncio.gather(*map(exchange.terminate, (SPARE, *NODES)))
        await exchange.verb("reset", "--yes")
        assert not (exchange.config.data_dir / SPARE).exists()
        made = (await exchange.verb("restore", backup, "--yes"))["made"]
        assert {"store", f"{SPARE}/store", f"{SPARE}/history"} <= {*made}
        await exchange.start_only(*NODES, FIRST, SPARE)
        assert await exchange.whole_pair(FIRST) == (FIRST, SPARE)


@pytest.mark.embedded
async def test_with_certificates_another_machine_gets_its_reports_from_either(tmp_path):
    exchange = new_embedded_exchange(tmp_path, PAIR, tls=True)
    elsewhere = StoreReader(replace(exchange.config, data_dir=tmp_path / "another machine"))
    async with started(exchange, *NODES, FIRST, SPARE):
        for lost, other in ((FIRST, SPARE), (SPARE, FIRST)):
            exchange.pause(lost)
            await until_it_says(exchange, other, "serves")
            assert (await elsewhere.ask("clearing_fails", {}))[0]["event_seq"] > 0
            exchange.resume(lost)
            assert await exchange.whole_pair(FIRST) == (other, lost)


@pytest.mark.embedded
@pytest.mark.parametrize("is_old_first", [True, False])
async def test_an_upload_of_the_old_process_leaves_one_chain(tmp_path, monkeypatch, is_old_first):
    """The old process has sealed a part, and uploads it while or after the new one does."""
    late, upload = [], archiver.upload

    def overtaken(folder, draft, storage):
        if not late:
            late.append(partial(upload, shutil.copytree(folder, tmp_path / "old"), draft, storage))
        if SPARE not in folder.parts:
            raise Unavailable("it is frozen")
        if is_old_first:
            late[0]()
        return upload(folder, draft, storage)

    monkeypatch.setattr(archiver, "upload", overtaken)
    exchange = new_embedded_exchange(tmp_path, PAIR | ARCHIVE)
    async with started(exchange, *NODES, FIRST, SPARE):
        await exchange.command("records", "archive", "flush", "--timeout", "2")
        assert late
        await exchange.kill(FIRST)
        await fill(exchange.config, SESSIONS, 20, 10)
        await until_it_says(exchange, SPARE, "serves")
        end = (await exchange.verb("records", "archive", "flush"))["event_seq"]
        if not is_old_first:
            with pytest.raises(Conflict):
                late[0]()
        found = await exchange.verb("records", "archive", "verify")
        assert (found["problems"], found["parts"], found["events"]) == ([], 1 + is_old_first, end)


# --- PostgreSQL ---


@pytest.fixture
def in_postgres(postgres_server):
    url = postgres_server.url(postgres_server.new_database(), with_password=False)
    values = {"store.postgres": url, "store.password_file": postgres_server.password_file}
    return {key: toml_text(value) for key, value in values.items()}


def login_that_sets_a_role(server):
    """Its role owns the database, and has no right over the login's sessions."""
    import psycopg  # noqa: PLC0415

    name = server.new_database()
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(
            f"CREATE ROLE owner_{name}; ALTER DATABASE {name} OWNER TO owner_{name}; "
            f"CREATE USER {name} PASSWORD '{server.password}' IN ROLE owner_{name}; "
            f"ALTER ROLE {name} SET role = owner_{name}"
        )
    return server.url(name, with_password=False).replace(f"{server.user}@", f"{name}@")


@pytest.mark.parametrize("sets_a_role", [False, True])
def test_a_writer_ends_the_transaction_of_its_predecessor_and_all_later_ones(
    tmp_path, in_postgres, postgres_server, sets_a_role
):
    if sets_a_role:
        in_postgres["store.postgres"] = toml_text(login_that_sets_a_role(postgres_server))
    location = store_location(new_local_exchange(tmp_path, PAIR | in_postgres).config)

    def writer(history, token):
        return closing(connect(location._replace(fence=Fence(history, token)), writes=True))

    def write(database):
        database.begin()
        prepare(database, "UTC")
        database.commit()

    with writer("a", 9) as idle, writer("a", 9) as frozen, writer("a", 10) as new:
        write(idle)
        frozen.begin()
        frozen.execute("UPDATE store SET event_seq = 7")
        write(new)
        with pytest.raises(Unavailable):
            frozen.commit()
        with pytest.raises(Unavailable, match="another post-trade process has taken over"):
            idle.begin()
        with writer("of a rehearsal", 10**15) as other:
            write(other)
        write(new)
        assert new.state().event_seq == 0
        set_store_aside(location, "UTC")  # as after a reset
        write(idle)


async def test_real_processes_take_turns_in_one_database(tmp_path, in_postgres):
    exchange = new_local_exchange(tmp_path, PAIR | ARCHIVE | in_postgres)

    async def typed(*words):
        child = await asyncio.create_subprocess_exec(
            *run_module("replicated_exchange"), *words, "--config", exchange.config.source
        )
        assert await child.wait() == 0, words

    try:
        await asyncio.gather(*map(exchange.restart, NODES))
        await exchange.wait_until_whole()
        await asyncio.gather(*map(exchange.spawn, (FIRST, SPARE)))
        for is_killed in (True, False):
            serving, waiting = await exchange.whole_pair(FIRST)
            stored = (await post_trade_status(exchange.config, 0))["parts"]["store"]["event_seq"]
            trading = asyncio.create_task(fill(exchange.config, SESSIONS, 3_000, 10))

            async def writes(stored=stored):
                parts = (await post_trade_status(exchange.config, 0))["parts"]
                return parts and parts["store"]["event_seq"] > stored + 200

            await wait_for(writes, "the store has orders", 30)
            if is_killed:
                await exchange.kill(serving)
            else:
                exchange.signal(serving, signal.SIGSTOP)
            await trading
            await until_it_says(exchange, waiting, "serves")
            await check_store(exchange, waiting)
            if is_killed:
                await exchange.spawn(serving)
            else:
                exchange.signal(serving, signal.SIGCONT)
            assert await exchange.whole_pair(FIRST) == (waiting, serving)
        for line in ("market end-day", "clearing settle", "records archive flush"):
            await typed(*line.split())
        assert (await check_store(exchange, waiting))["trades"] > 500
        for line in ("clearing check", "records archive verify"):
            await typed(*line.split())
    finally:
        await exchange.stop()
