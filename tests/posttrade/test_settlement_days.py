"""Trading days with the simulated traders, and with kill -9 of the leader and of the post-trade
process during settlement. `make test-settlement` plays five days, and the suite two."""

from __future__ import annotations

import asyncio
import json
import os
import time
from contextlib import asynccontextmanager, closing, contextmanager
from unittest import mock

import pytest
from click.testing import CliRunner
from support.embedded import (
    EmbeddedExchange,
    new_embedded_exchange,
)

from cluster import admin, system
from exchange.cli import cli
from exchange.commands.options import ExitWith
from exchange.config.keys import ConfigError
from exchange.config.settings import node_addresses
from exchange.records.store_location import store_location
from harness.local import WITH_POST_TRADE, new_local_exchange, wait_for
from oms.settlement_dates import Calendar, date_text
from posttrade.clearing.state import Stage
from posttrade.ledger import reading
from posttrade.ledger.writer import LedgerWriter
from posttrade.store.connect import connect, read_store

DAYS = int(os.environ.get("SETTLEMENT_DAYS", "2"))
TRADES = int(os.environ.get("SETTLEMENT_TRADES", "10"))
"""The least of each day."""
KILLED = (("leader", "posttrade"), (), ("posttrade",), ("leader",), ("posttrade", "leader"))
"""By day."""
PATIENCE_S = 60 + TRADES // 5
RULES = {"clearing.settled_cash": "true", "clearing.cycles": '{ MSFT = "T+2", NVDA = "T+0" }'}
FEES = '\n[[fees]]\ntier = "standard"\nrates = { add = "-0.0020", remove = "0.0030" }\n'
SELLERS = ("SIM-MAKER", "SIM-VALUE", "SIM-MOMENTUM", "SIM-NOISE", "SIM-SLICER")

_LAST_STAGE = f"NEW.stage = {int(Stage.DONE)}"
_SQLITE_STALL = (
    "CREATE VIEW stall AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n "
    "WHERE i < 1e10) SELECT count(*) FROM n",
    *(
        f"CREATE TRIGGER stall_{change} AFTER {change} ON clearing_runs WHEN {_LAST_STAGE} "
        "BEGIN SELECT * FROM stall; END"
        for change in ("insert", "update")
    ),
)
_POSTGRES_STALL = (
    "CREATE OR REPLACE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS "
    "'BEGIN PERFORM pg_advisory_xact_lock(7, 7); RETURN NEW; END'",
    "CREATE OR REPLACE TRIGGER stall AFTER INSERT OR UPDATE ON clearing_runs FOR EACH ROW "
    f"WHEN ({_LAST_STAGE}) EXECUTE FUNCTION stall()",
    "SELECT pg_advisory_lock(7, 7)",
)


def transaction(database, statements):
    database.begin()
    for statement in statements:
        database.execute(statement)
    database.commit()


@contextmanager
def stalled_runs(location):
    """A run takes milliseconds. A trigger keeps it from its last commit, so that kills meet it. The
    post-trade process must be killed before the end."""
    with closing(connect(location, writes=True)) as database:
        transaction(database, _POSTGRES_STALL if location.postgres else _SQLITE_STALL)
        yield
        if not location.postgres:  # there, the lock ends with the connection
            drops = "TRIGGER stall_insert", "TRIGGER stall_update", "VIEW stall"
            transaction(database, (f"DROP {each}" for each in drops))


def stalled_embedded_runs(location):
    """The same for an embedded exchange, in which the trigger would hold up all services."""
    save = LedgerWriter._save

    def stalling_save(writer, position, *, with_books):
        if position.is_settling and with_books:
            while not system.CURRENT.get().is_killed:
                system.sleep(0.01)
        save(writer, position, with_books=with_books)

    return mock.patch.object(LedgerWriter, "_save", stalling_save)


class Operator:
    def __init__(self, exchange):
        self.exchange, self.config = exchange, exchange.config
        self.location = store_location(self.config)

    async def types(self, *words, fails=False):
        """Run a verb. Return its JSON, or its message if it fails as expected."""
        line = [*map(str, words), "--json", "--config", str(self.config.source)]
        result = CliRunner().invoke(cli, line)
        if fails:
            assert isinstance(result.exception, ExitWith | ConfigError), result.output
            return str(result.exception)
        assert result.exit_code == 0, (result.exception, result.output)
        return json.loads(result.stdout)

    async def asks(self, *question):
        await self.exchange.leader()
        return await admin.ask_leader(node_addresses(self.config), *question)

    def ledger(self, sql=""):
        with read_store(self.location) as database:
            return database.one(sql)[0] if sql else reading.position(database)

    async def awaits_trades(self):
        of_today = "SELECT COALESCE(SUM(trades), 0) FROM clearing_batches WHERE date = 0"
        what = f"the day has {TRADES} trades"
        await wait_for(lambda: self.ledger(of_today) >= TRADES, what, PATIENCE_S, poll_s=0.2)

    async def settles_with_kills(self, date, killed):
        """Kill during the run, and return the result of a repetition of its command."""
        exchange, words = self.exchange, ("clearing", "settle", date, "--force")
        names = [f"node-{await exchange.leader()}" if each == "leader" else each for each in killed]
        if "posttrade" in names:
            is_embedded = isinstance(exchange, EmbeddedExchange)
            with (stalled_embedded_runs if is_embedded else stalled_runs)(self.location):
                await self.types(*words, "--no-wait")
                await wait_for(lambda: self.ledger().is_settling, "the run starts", PATIENCE_S)
                for name in names:
                    await exchange.kill(name)
            assert self.ledger().is_settling
        elif names:
            await self.types(*words, "--no-wait")
            await exchange.kill(*names)
        for name in names:
            await exchange.restart(name)
        await exchange.wait_until_whole(PATIENCE_S)
        await wait_for(lambda: not self.ledger().is_settling, "the run continues", PATIENCE_S)
        return await self.types(*words)


@asynccontextmanager
async def an_exchange(folder, store, new=new_local_exchange):
    changes = WITH_POST_TRADE | RULES | {key: json.dumps(value) for key, value in store.items()}
    exchange = new(folder, changes, more=FEES, with_prices=True)
    names = [each.name for each in exchange.config.processes() if "fix" not in each.name]
    try:
        await asyncio.gather(*map(exchange.restart, names))
        await exchange.wait_until_whole(PATIENCE_S)
        symbols = ("--symbols", "AAPL,MSFT,NVDA") if len(KILLED) > DAYS else ()
        await exchange.start_traders("--seed", "7", "--pace", "10", "--wait", "60", *symbols)
        yield Operator(exchange)
    finally:
        await exchange.stop()


async def gives_shares(operator, folder):
    """The traders can deliver all instruments but AAPL, in which they fail."""
    symbols = [each.symbol for each in operator.config.instruments if each.symbol != "AAPL"]
    lines = [f"{name},{symbol},1000000,100\n" for name in SELLERS for symbol in symbols]
    (folder / "shares.csv").write_text("account,symbol,quantity,price\n" + "".join(lines))
    await operator.types("accounts", "import-positions", folder / "shares.csv")


async def closes_out(operator):
    """Buy in each fail once the nodes know of it. A greater buy-in is refused."""
    fails = (await operator.types("clearing", "fails"))["fails"]
    late = {
        (each["account"], each["symbol"]): each["lacking"]
        for each in fails
        if each["close_out_date"]
    }

    async def is_stated():
        stated = (await operator.asks("clearing"))["close_outs"]
        return {(account, symbol): lacking for account, symbol, lacking, *_ in stated} == late

    await wait_for(is_stated, "the nodes have the ledger's fails", PATIENCE_S, poll_s=0.1)
    for names, lacking in list(late.items())[:2]:
        words = "clearing", "buy-in", *names
        assert "would be more" in await operator.types(
            *words, lacking + 1, "--price", 101, fails=True
        )
        await operator.types(*words, lacking, "--price", "101.25", "--force")
        del late[names]
    await wait_for(is_stated, "the buy-ins have ended the fails", PATIENCE_S, poll_s=0.1)


async def plays_the_days(operator, folder):
    await gives_shares(operator, folder)
    for day in range(DAYS):
        if day:
            await operator.types("market", "open")
        await operator.awaits_trades()
        await operator.types("market", "end-day")
        facts = await operator.asks("clearing")
        date = max(facts["due_dates"][: None if day == DAYS - 1 else 2])
        if day:  # all days have one trade date, but fails must grow older
            date = max(date, Calendar().after(facts["last_run"], 1))
        killed = KILLED[day % len(KILLED)]
        await operator.settles_with_kills(date_text(date), killed)
        await closes_out(operator)
        print(time.strftime("%X"), f"day {day + 1}, killed: {', '.join(killed) or 'nothing'}")
    await operator.types("clearing", "collect")

    checked = await operator.types("clearing", "check")
    assert (checked["is_ok"], checked["accounts_compared"]) == (
        True,
        len(operator.config.accounts) + 5,
    )
    status = await operator.types("clearing", "status")
    assert (status["due"], status["refused"], status["penalties"]) == ([], [], 0)
    trades, deliveries = status["netting"]["trades"], status["netting"]["deliveries"]
    await wait_for(lambda: operator.ledger("SELECT COUNT(*) FROM trades") == trades, "all", 30)
    assert trades >= DAYS * TRADES
    assert len(set((await operator.exchange.state_hashes()).values())) == 1
    print(
        f"{operator.location}: {DAYS} days, {trades:,} trades, {checked['transfers']:,} transfers, "
        f"no difference. Netting saved {status['netting']['saved']:.1%} of the deliveries: "
        f"{deliveries:,} in place of {2 * trades:,}"
    )


async def changes_the_rules(operator, folder):
    file = folder / "rules.csv"
    file.write_text("Symbol;Cycle;penalty_bps\nTSLA;T+0;0.5\nINTC;T+3;\n")
    before = await operator.types("clearing", "rules")
    assert "line 3" in await operator.types("clearing", "import", file, fails=True)
    file.write_text("symbol,cycle,penalty_bps\nTSLA,T+0,0.5\nNONE,1,\n")
    assert "line 3" in await operator.types("clearing", "import", file, fails=True)
    assert await operator.types("clearing", "rules") == before
    file.write_text("symbol,cycle,penalty_bps\nTSLA,T+0,0.5\nINTC,2,\n")
    await operator.types("clearing", "import", file)
    file.write_text("date,name\n2099-10-12,Columbus Day\n")
    await operator.types("clearing", "calendar", "--file", file, "--weekend", "fri,sat")
    await operator.types("clearing", "member", "ACC1", "--credit", "500", "--allocates", "yes")
    rules = await operator.types("clearing", "set", "--restrict-fails", "no")
    cycles = {"MSFT": 2, "NVDA": 0, "TSLA": 0, "INTC": 2}
    assert {each["symbol"]: each["days"] for each in rules["cycles"]} == cycles
    assert (rules["holidays"], rules["weekend"]) == ([2099_10_12], [5, 6])
    assert rules["penalty_rates"][1:] == [{"symbol": "TSLA", "ppm": 50}]
    assert (rules["members"][0]["credit"], rules["restrict_fails"]) == (500_0000, False)
    status = await operator.types("clearing", "status")
    assert (status["cycles"], status["refused"]) == ({"": 1, **cycles}, [])
    assert "cannot lend" in await operator.types(
        "clearing", "lend", "ACC1", "ACC2", "AAPL", 1, fails=True
    )


@pytest.mark.parametrize(
    "new",
    [
        pytest.param(new_embedded_exchange, marks=pytest.mark.embedded),
        pytest.param(new_local_exchange, marks=[pytest.mark.processes, pytest.mark.long]),
    ],
)
async def test_the_days_leave_no_difference_in_sqlite(tmp_path, new):
    async with an_exchange(tmp_path, {}, new) as operator:
        await plays_the_days(operator, tmp_path)
        await changes_the_rules(operator, tmp_path)


@pytest.mark.processes
async def test_the_days_leave_no_difference_in_postgres(tmp_path, postgres_server):
    url = postgres_server.url(postgres_server.new_database(), with_password=False)
    store = {"store.postgres": url, "store.password_file": str(postgres_server.password_file)}
    async with an_exchange(tmp_path, store) as operator:
        await plays_the_days(operator, tmp_path)
