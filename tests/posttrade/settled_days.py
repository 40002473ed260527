"""An exchange with the simulated traders, and an operator who settles its days."""

from __future__ import annotations

import asyncio
import json
import os
from contextlib import asynccontextmanager, closing, contextmanager
from unittest import mock

from click.testing import CliRunner
from support.embedded import (
    EmbeddedExchange,
)

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import WITH_POST_TRADE, new_local_exchange, wait_for
from replicated_exchange.market.live.set_up import CASH
from replicated_exchange.posttrade.clearing.state import Stage
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.ledger.writer import LedgerWriter
from replicated_exchange.posttrade.store.connect import connect, read_store

TRADES = int(os.environ.get("SETTLEMENT_TRADES", "10"))
"""The least of each day."""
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
        self.traders = None

    async def starts(self):
        names = [each.name for each in self.config.processes() if "fix" not in each.name]
        await asyncio.gather(*map(self.exchange.restart, names))
        await self.exchange.wait_until_whole(PATIENCE_S)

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
            return database.one(sql)[0] if sql else reading.cursor(database)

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
async def an_exchange(folder, keys, new=new_local_exchange, *, is_small):
    """`keys` are those of exchange.toml. A small market has three instruments."""
    changes = WITH_POST_TRADE | RULES | {key: json.dumps(value) for key, value in keys.items()}
    exchange = new(folder, changes, more=FEES, with_prices=True)
    try:
        operator = Operator(exchange)
        await operator.starts()
        for name in SELLERS:  # the traders would add them with shares of every instrument
            terms = "--firm", name, "--type", "house", "--cash", CASH // 10_000
            most = "--max-order-quantity", 999_999, "--max-order-value", 10**8
            await operator.types("accounts", "add", name, *terms, *most)
        symbols = ("--symbols", "AAPL,MSFT,NVDA") if is_small else ()
        words = "--seed", "7", "--pace", "10", "--wait", "60", *symbols
        operator.traders = await exchange.start_traders(*words)
        yield operator
    finally:
        await exchange.stop()


async def gives_shares(operator, folder):
    """The traders can deliver all instruments but AAPL, in which they fail."""
    symbols = [each.symbol for each in operator.config.instruments if each.symbol != "AAPL"]
    lines = [f"{name},{symbol},1000000,100\n" for name in SELLERS for symbol in symbols]
    (folder / "shares.csv").write_text("account,symbol,quantity,price\n" + "".join(lines))
    await operator.types("accounts", "import-positions", folder / "shares.csv", "--force")


async def closes_out(operator):
    """Buy in each fail once the nodes know of it. A greater buy-in is refused."""
    fails = (await operator.types("clearing", "fails"))["fails"]
    late = {
        (each["account"], each["symbol"]): each["lacking"]
        for each in fails
        if each["quantity"] < 0 < each["close_out_date"]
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
