"""A backup has store, ledger, history and alerts, also when the nodes have deleted their events."""

from __future__ import annotations

import asyncio
import json
import shutil
import sqlite3
from contextlib import asynccontextmanager, closing
from itertools import count

import pytest
from support.embedded import new_embedded_exchange
from support.lost_history import reopened
from support.web_lab import WebLab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.backups.manifest import read_manifest
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import WITH_POST_TRADE, WITH_WEB
from replicated_exchange.harness.old_events import delete_events
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.ledger.schema import OF_HISTORY, TRANSFERS
from replicated_exchange.posttrade.store.connect import read_store
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.schema import BOOKINGS, NOTES, ORDERS, TRADES

PROCESSES = ("node-1", "node-2", "node-3", "gateway-web-1", "posttrade")
KEYS = (
    WITH_WEB | WITH_POST_TRADE | {"clearing.settled_cash": "true", "surveillance.enabled": "true"}
)
USERS = count()
RECORDS = ("store", "history", "surveillance")
WITHDRAWAL = ("accounts", "withdraw", "ACC2", "1009000.00")
pytestmark = pytest.mark.embedded


class Venue:
    def __init__(self, folder, changes=None):
        self.exchange = new_embedded_exchange(folder, KEYS | (changes or {}))
        self.config, self.verb = self.exchange.config, self.exchange.verb
        self.data = self.config.data_dir

    async def start(self, others=PROCESSES[3:]):
        await asyncio.gather(*map(self.exchange.restart, PROCESSES[:3]))
        await self.exchange.wait_until_whole()
        await self.exchange.start_only(*others)

    async def typed(self, *words, code=0):
        done = await self.exchange.command(*map(str, words))
        assert done.returncode == code, done
        return done.stdout + done.stderr

    async def settle_a_day(self):
        for line in ("market end-day", "clearing settle", "market open"):
            await self.verb(*line.split())
        await asyncio.sleep(2)  # the ledger states its fails

    async def fail_and_lend(self):
        """ACC2 sells 100 shares and has 60. ACC3 lends 50."""
        shares = self.data.parent / "shares.csv"
        shares.write_text("account,symbol,quantity,price\nACC2,AAPL,60,100\nACC3,MSFT,50,100\n")
        await self.verb("accounts", "import-positions", shares)
        await self.trade("ACC1", "ACC2", 100)
        await self.settle_a_day()
        await self.verb("clearing", "lend", "ACC3", "ACC4", "MSFT", "50")
        await self.settle_a_day()
        assert "have not settled" in await self.typed(*WITHDRAWAL, code=1)

    async def trade(self, buyer, seller, quantity):
        async with aiohttp.ClientSession() as http:
            web = WebLab(self.exchange, http)
            for account, side in ((buyer, "BUY"), (seller, "SELL")):
                key = await web.add_user(f"user{next(USERS)}", account)
                order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": "100.00"}
                answer = await web.ask(key, "POST", "/v1/orders", order)
                assert answer.status == 201, answer

    async def late_sellers(self):
        """As the nodes know them."""
        facts = await admin.ask_leader(node_addresses(self.config), "clearing")
        return sorted((account, lacking) for account, _, lacking, *_ in facts["close_outs"])

    async def parts(self):
        return (await post_trade_status(self.config, 0))["parts"]

    async def views(self):
        """What users see of the ledger, the store and the history."""
        lines = ["clearing fails", *(f"clearing balances ACC{n}" for n in range(1, 5))]
        found = {line: (await self.verb(*line.split()))[line.split()[1]] for line in lines}
        await asyncio.sleep(3)
        parts = await self.parts()
        assert [each["problem"] or each.get("alert", "") for each in parts.values()] == [""] * len(
            parts
        )
        with read_store(store_location(self.config)) as database:
            for table in (ORDERS, TRADES, BOOKINGS, NOTES, TRANSFERS, OF_HISTORY["failed"]):
                found[table.name] = sorted(database.rows(f"SELECT * FROM {table.name}"))
        with closing(sqlite3.connect(self.data / "history" / "days.db")) as history:
            query = "SELECT symbol, last_match FROM chunks WHERE series = 1"
            found["history"] = history.execute(query).fetchall()
        assert found["trades"]
        assert found["history"]
        return found

    async def lose_all_disks(self):
        await self.exchange.stop()
        shutil.rmtree(self.data)


@asynccontextmanager
async def a_venue(folder, changes=None, restore=()):
    venue = Venue(folder, changes)
    try:
        if restore:
            await venue.typed(*restore)
        await venue.start()
        yield venue
    finally:
        await venue.exchange.stop()


def keys_of(location):
    """The keys of exchange.toml for a store."""
    if not location.postgres:
        return {}
    return {
        "store.postgres": json.dumps(location.postgres),
        "store.password_file": json.dumps(str(location.password_file)),
    }


def name_database(venue, old, new):
    """Replace the database in exchange.toml."""
    path = venue.config.source
    path.write_text(path.read_text().replace(old.postgres or "?!", new.postgres))
    venue.exchange.config = venue.config = load(path)


async def test_debts_and_loans_survive_the_loss_of_all_disks(tmp_path, new_store):
    first, backup = new_store(), tmp_path / "backup"
    async with a_venue(tmp_path, keys_of(first)) as venue:
        await venue.fail_and_lend()
        await delete_events(venue.exchange)
        original = await venue.views()
        assert [each["quantity"] for each in original["clearing fails"]] == [-40]
        assert "posttrade" not in (await venue.verb("backup", backup))["elsewhere"]
        verified = await venue.typed("verify", backup)
        for name in ("store", "history", "surveillance"):
            assert f"{backup / name}: intact, up to event" in verified
        await venue.trade("ACC3", "ACC1", 7)

        await venue.lose_all_disks()
        name_database(venue, first, new_store())
        assert "NO LEDGER" not in await venue.typed("restore", backup, "--take-over", "--yes")
        await venue.start()
        assert await venue.views() == original
        await reopened(venue)
        await venue.settle_a_day()
        assert "have not settled" in await venue.typed(*WITHDRAWAL, code=1)
        assert (await venue.verb("clearing", "check"))["is_ok"]


async def lose_the_ledger(venue):
    await venue.exchange.terminate("posttrade")
    shutil.rmtree(venue.data / "store")
    await venue.exchange.start_only("posttrade")
    await venue.verb("accounts", "deposit", "ACC9", "1", "--yes")
    await asyncio.sleep(3)


async def test_a_ledger_without_its_start_releases_nothing_until_that_is_accepted(tmp_path):
    async with a_venue(tmp_path) as venue:
        await venue.fail_and_lend()
        await delete_events(venue.exchange)
        await lose_the_ledger(venue)
        assert "at the next close" in await venue.typed("clearing", "accept-gap", "--yes", code=1)
        await venue.settle_a_day()
        assert "have not settled" in await venue.typed(*WITHDRAWAL, code=1)
        assert "WARNING: the ledger lacks events" in await venue.typed("status")
        assert "the ledger lacks events" in await venue.typed("clearing", "check")

        # A new fail still reaches the nodes, also after a restart.
        await venue.exchange.kill("posttrade")
        await venue.exchange.start_only("posttrade")
        await venue.trade("ACC1", "ACC5", 30)
        await venue.settle_a_day()
        assert (await venue.parts())["clearing"]["is_incomplete"]
        assert await venue.late_sellers() == [("ACC2", 40), ("ACC5", 30)]

        asked = await venue.typed("clearing", "accept-gap", code=130)  # nobody answers
        assert "ACC2 in AAPL: 4,000.00 withheld, 40 shares owed" in asked
        assert "ACC3 in MSFT: 0.00 withheld, 0 shares owed, 50 shares awaited or lent" in asked
        assert "ACC5" not in asked
        assert await venue.late_sellers() == [("ACC2", 40), ("ACC5", 30)]
        await venue.verb("clearing", "accept-gap", "--yes")
        await asyncio.sleep(2)
        assert await venue.late_sellers() == [("ACC5", 30)]
        assert "lacks events" not in await venue.typed("status")
        assert (await venue.verb("clearing", "accept-gap"))["gap"] == 0

        # The acceptance does not cover a later gap.
        await delete_events(venue.exchange)
        await lose_the_ledger(venue)
        await venue.settle_a_day()
        assert await venue.late_sellers() == [("ACC5", 30)]


async def test_a_gap_is_accepted_by_two_operators_where_changes_take_two(tmp_path, monkeypatch):
    async with a_venue(tmp_path) as venue:
        await venue.fail_and_lend()
        await delete_events(venue.exchange)
        await lose_the_ledger(venue)
        await venue.settle_a_day()
        await venue.verb("approvals", "require", "2")
        with monkeypatch.context() as under_older_rules:
            under_older_rules.setattr(
                "replicated_exchange.oms.operators.clearing.GAP_WAITS_SINCE", RULES_VERSION + 1
            )
            assert "upgrade --finish" in await venue.typed("clearing", "accept-gap", code=1)
        assert "second operator" in await venue.typed("clearing", "accept-gap", "--yes")
        await asyncio.sleep(2)
        assert await venue.late_sellers() == [("ACC2", 40)]
        monkeypatch.setattr("getpass.getuser", lambda: "bob")
        await venue.verb("approvals", "approve", "1")
        await asyncio.sleep(2)
        assert await venue.late_sellers() == []


async def test_the_store_of_a_backup_mends_a_ledger_that_lacks_its_start(tmp_path):
    async with a_venue(tmp_path) as venue:
        await venue.fail_and_lend()
        await delete_events(venue.exchange)
        await venue.verb("backup", tmp_path / "backup")
        await lose_the_ledger(venue)
        await venue.settle_a_day()
        words = ("restore", tmp_path / "backup", "--process", "store", "--yes")
        assert "posttrade: still running" in await venue.typed(*words, code=1)
        await venue.exchange.terminate("posttrade")
        assert "sets it aside, and uses the backup's" in await venue.typed(*words)
        await venue.exchange.start_only("posttrade")
        assert [each["quantity"] for each in (await venue.views())["clearing fails"]] == [-40]
        assert len(list(venue.data.glob("aside/*/store/store.db"))) == 1


def alerts_in(data):
    with closing(sqlite3.connect(data / "surveillance" / "alerts.db")) as database:
        return database.execute("SELECT rule, accounts FROM alerts").fetchall()


async def test_a_restore_in_place_replaces_the_records_from_a_part(tmp_path):
    async with a_venue(tmp_path) as venue:
        await venue.fail_and_lend()
        for buyer, seller in [("ACC6", "ACC7"), ("ACC7", "ACC6")] * 3:
            await venue.trade(buyer, seller, 1000)
        await asyncio.sleep(20)
        await delete_events(venue.exchange)
        original, alerts = await venue.views(), alerts_in(venue.data)
        assert alerts
        await venue.exchange.stop()

        # The post-trade process has a machine of its own.
        apart = tmp_path / "apart"
        (apart / "data").mkdir(parents=True)
        settings = shutil.copy(venue.config.source, apart)
        for name in RECORDS:
            (venue.data / name).rename(apart / "data" / name)
        await venue.start(PROCESSES[3:4])
        alone = await venue.typed("backup", tmp_path / "alone")
        assert "posttrade (the store with the ledger, the historical market data, the surv" in alone
        assert "has no store and no ledger" in await venue.typed("verify", tmp_path / "alone")
        await venue.typed("backup", tmp_path / "part", "--no-node", "--config", settings)
        words = ("backup", tmp_path / "late", "--include", tmp_path / "part")
        assert "store/store.db cannot catch up" not in await venue.typed(*words)
        await venue.exchange.stop()
        for name in RECORDS:
            (apart / "data" / name).rename(venue.data / name)
        await venue.start()
        await venue.trade("ACC3", "ACC1", 7)
        await venue.settle_a_day()
        await delete_events(venue.exchange)

        # The same part is now too old.
        words = ("backup", tmp_path / "stale", "--include", tmp_path / "part")
        await venue.exchange.terminate("posttrade")
        for name in RECORDS:
            (venue.data / name).rename(apart / name)
        assert "store/store.db cannot catch up from this" in await venue.typed(*words, code=1)
        assert set(read_manifest(tmp_path / "stale").behind) >= {"store/store.db"}
        assert "cannot catch up" in await venue.typed("verify", tmp_path / "stale", code=1)
        for name in RECORDS:
            (apart / name).rename(venue.data / name)

        await venue.exchange.stop()
        await venue.verb("reset", "--for-restore", "--yes")
        await venue.verb("restore", tmp_path / "late", "--no-gateways", "--yes")
        words = ("--process", "posttrade", "--process", "gateway-web-1", "--yes")
        made = (await venue.verb("restore", tmp_path / "late", *words))["made"]
        assert made == ["gateway-web-1", *sorted(RECORDS)]
        assert len(list(venue.data.glob("aside/*/history/days.db"))) == 1
        await venue.start()
        assert (await venue.views(), alerts_in(venue.data)) == (original, alerts)


def trades_in(location):
    with read_store(location) as database:
        return sorted(quantity for (quantity,) in database.rows("SELECT quantity FROM trades"))


@pytest.mark.parametrize("new_store", ["postgres"], indirect=True)
@pytest.mark.services
async def test_a_restore_replaces_only_a_database_that_is_behind(tmp_path, new_store, monkeypatch):
    real, older, newer = new_store(), tmp_path / "older", tmp_path / "newer"
    async with a_venue(tmp_path, keys_of(real)) as venue:
        await venue.fail_and_lend()
        await venue.verb("backup", older)
        await venue.trade("ACC3", "ACC1", 7)
        original = await venue.views()
        await venue.verb("backup-key", tmp_path / "key")
        await venue.verb("backup", newer, "--encrypt", "--key", tmp_path / "key.pub")
        await venue.lose_all_disks()
        assert "so it is not touched" in await venue.typed("restore", older, "--take-over", "--yes")
        assert trades_in(store_location(venue.config)) == [7, 100]

        # A rehearsal is refused the real database, and gets the store in SQLite.
        copy = Venue(tmp_path / "copy", keys_of(real))
        words = ("restore", newer, "--key", tmp_path / "key", "--yes")
        assert "belongs to the real exchange" in await copy.typed(*words, "--as-copy", code=1)
        async with a_venue(tmp_path / "rehearsal", restore=(*words, "--as-copy")) as rehearsal:
            assert await rehearsal.views() == original

        name_database(venue, real, new_store())
        await venue.verb("restore", older, "--process", "posttrade", "--yes")
        location = store_location(venue.config)
        assert trades_in(location) == [100]
        await venue.lose_all_disks()
        words = (*words, "--take-over")
        with monkeypatch.context() as patch:
            patch.setattr("replicated_exchange.posttrade.store_copy._fill", interrupt)
            assert "not created: interrupted" in await venue.typed(*words, code=1)
        with pytest.raises(Unavailable, match="a restore is loading"):
            trades_in(location)
        (aside,) = venue.data.glob("aside/*/store/store.db")
        assert trades_in(Location(aside)) == [100]
        await venue.typed(*words)
        await venue.start(PROCESSES[3:4])
        await venue.exchange.restart("posttrade")
        waiting = (await venue.verb("confirm-restore", "--yes"))["destinations"]
        assert waiting.keys() == {"store", "clearing"}  # the database was not empty
        assert await venue.views() == original


def interrupt(*_):
    raise Unavailable("interrupted")
