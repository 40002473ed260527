"""A backup has store, ledger, history and alerts, also when the nodes have deleted their events."""

from __future__ import annotations

import asyncio
import json
import shutil
import sqlite3
from contextlib import asynccontextmanager, closing

import pytest
from support.embedded import new_embedded_exchange
from support.web_lab import WebLab

from cluster.server.http_library import aiohttp
from exchange.config.file import load
from exchange.records.posttrade_status import post_trade_status
from exchange.records.store_location import store_location
from harness.local import WITH_POST_TRADE, WITH_WEB
from harness.old_events import delete_events
from posttrade.ledger.schema import OF_HISTORY, TRANSFERS
from posttrade.store.connect import read_store
from posttrade.store.schema import BOOKINGS, NOTES, ORDERS, TRADES

PROCESSES = ("node-1", "node-2", "node-3", "gateway-web-1", "posttrade")
KEYS = (
    WITH_WEB | WITH_POST_TRADE | {"clearing.settled_cash": "true", "surveillance.enabled": "true"}
)
WITHDRAWAL = ("accounts", "withdraw", "ACC2", "1009000.00")
pytestmark = pytest.mark.embedded


class Venue:
    def __init__(self, folder, changes=None):
        self.exchange = new_embedded_exchange(folder, KEYS | (changes or {}))
        self.config, self.verb = self.exchange.config, self.exchange.verb
        self.data = self.config.data_dir

    async def start(self):
        await asyncio.gather(*map(self.exchange.restart, PROCESSES[:3]))
        await self.exchange.wait_until_whole()
        await self.exchange.start_only(*PROCESSES[3:])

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
                key = await web.add_user(f"{account.lower()}-{quantity}", account)
                order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": "100.00"}
                answer = await web.ask(key, "POST", "/v1/orders", order)
                assert answer.status == 201, answer

    async def parts(self):
        return (await post_trade_status(self.config.addresses.posttrade, 0))["parts"]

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
async def a_venue(folder, changes=None):
    venue = Venue(folder, changes)
    try:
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
        assert [each["quantity"] for each in original["clearing fails"]] == [40, -40]
        assert "posttrade" not in (await venue.verb("backup", backup))["elsewhere"]
        verified = await venue.typed("verify", backup)
        for name in ("store", "history", "surveillance"):
            assert f"{backup / name}: intact, up to event" in verified
        await venue.trade("ACC3", "ACC1", 7)

        await venue.lose_all_disks()
        name_database(venue, first, new_store())
        assert "NO LEDGER" not in await venue.typed("restore", backup, "--yes")
        await venue.start()
        assert await venue.views() == original
        await venue.settle_a_day()
        assert "have not settled" in await venue.typed(*WITHDRAWAL, code=1)
        assert (await venue.verb("clearing", "check"))["is_ok"]
