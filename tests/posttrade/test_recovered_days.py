"""Five days with fails and loans, a backup on the second, and the loss of all disks. After a
restore to the last archived moment, every statement, obligation and report equals the original."""

from __future__ import annotations

import asyncio
import shutil
from collections import Counter
from contextlib import closing

import pytest
from archive_lab import enter_orders
from settled_days import PATIENCE_S, SELLERS, an_exchange, closes_out, gives_shares
from support.embedded import EmbeddedExchange, new_embedded_exchange

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import new_local_exchange, wait_for
from replicated_exchange.harness.whole.store_rows import contents
from replicated_exchange.oms.settlement_dates import Calendar, date_text
from replicated_exchange.posttrade.ledger.schema import OF_HISTORY, OF_STATE
from replicated_exchange.posttrade.store.connect import read_store

DAYS = 5


async def lends(operator, day):
    """One loan covers a fail, as far as there is one, and another stays unused."""
    fails = (await operator.types("clearing", "fails"))["fails"]
    for fail in [each for each in fails if each["lacking"] and each["symbol"] == "AAPL"][:1]:
        await operator.types("clearing", "lend", "ACC1", fail["account"], "AAPL", day)
    await operator.types("clearing", "lend", "ACC1", "ACC2", "AAPL", 10 * day)


async def sells_without_shares(config):
    """The traders may cover all their fails by chance. This one stays, in an instrument that they
    do not trade."""
    idle = config.instruments[-1]
    orders = [(f"uncovered-{side}", idle.symbol, side, idle.reference_price) for side in (1, 2)]
    await enter_orders(config, orders)


async def plays_the_days(operator, folder):
    """Only an embedded exchange has nights. The days of processes have one trade date."""
    exchange = operator.exchange
    await gives_shares(operator, folder)
    (folder / "lender.csv").write_text("account,symbol,quantity,price\nACC1,AAPL,1000,100\n")
    await operator.types("accounts", "import-positions", folder / "lender.csv")
    for day in range(1, DAYS + 1):
        if day > 1:
            if isinstance(exchange, EmbeddedExchange):
                await operator.types("archive", "flush")
                exchange.loop.clock.suspend(86_400 * 10**9)
                await exchange.wait_until_whole(PATIENCE_S)
            await operator.types("market", "open")
        await operator.awaits_trades()
        if day == 2:
            backup = await operator.types("backup", folder / "backup")
        if day == DAYS - 1:
            await sells_without_shares(operator.config)
        await operator.types("market", "end-day")
        facts = await operator.asks("clearing")
        date = max(facts["due_dates"][:2])
        if day > 1:  # fails must grow older
            date = max(date, Calendar().after(facts["last_run"], 1))
        if day < DAYS:  # the obligations of the last day stay open
            await operator.types("clearing", "settle", date_text(date), "--force")
            await lends(operator, day)
        if day == 3:
            await closes_out(operator)
    return backup


async def stops_the_traders(operator):
    if isinstance(operator.exchange, EmbeddedExchange):
        operator.traders.interrupt()
        await operator.traders.outcome()
    else:
        operator.traders.terminate()
        await operator.traders.wait()


async def catches_up(operator):
    """Return the last event, once the archive and all other readers have it."""

    async def last_event():
        end = (await operator.types("archive", "flush", "--timeout", 60))["event_seq"]
        await asyncio.sleep(1)  # the ledger may still state its fails
        status = await get_json(operator.config.addresses.posttrade, "/status", scaled(2))
        parts = status["parts"].values() if status else ()
        reached = {part["event_seq"] for part in parts if "event_seq" in part}
        return reached == {end, (await operator.types("events", "range"))["last"]} == {end} and end

    return await wait_for(last_event, "all readers have the last event", PATIENCE_S)


async def records(operator, period):
    """The answer to each command, and the rows of each table of the store and the ledger."""
    questions = [
        *(("report", name, *period) for name in ("orders", "executions", "trades", "volume")),
        *(("report", name, *period) for name in ("fill-rate", "quality")),
        ("report", "volume", *period, "--by", "account"),
        *(("clearing", name) for name in ("obligations", "fails", "rules")),
        ("accounts", "list"),
        ("alerts", "list", "--all"),
        ("history", "list"),
    ]
    for account in "ACC1", "ACC2", *SELLERS:
        questions += [
            ("accounts", "statement", account, *period),
            ("accounts", "statement", account, "--day", period[-1]),
            ("clearing", "balances", account),
            *(("clearing", name, account, *period) for name in ("transfers", "confirmations")),
        ]
    found = {" ".join(words): await operator.types(*words) for words in questions}
    assert (await operator.types("clearing", "check"))["is_ok"]
    for day in found["history list"]["days"]:
        del day["files"]  # they are written later
    for path in "/v1/history/AAPL?interval=1m", "/v1/history/MSFT?interval=1d", "/trades/AAPL":
        found[path] = await get_json(operator.config.addresses.marketdata_http[0], path, scaled(2))
        assert found[path], path
    for table, *row in contents(operator.location):
        found.setdefault(table, []).append(row)
    with read_store(operator.location) as store:
        for table in (*OF_STATE.values(), *OF_HISTORY.values()):
            found[table.name] = Counter(map(repr, store.rows(f"SELECT * FROM {table.name}")))
        found["transfers"] = Counter(map(repr, store.rows("SELECT * FROM clearing_transfers")))
    return found


def content_of(answer):
    """A report also names the position of the store, and a restore within its period."""
    if type(answer) is not dict:
        return answer
    assert all("the restore or rescue of" in each for each in answer.get("warnings", ()))
    others = "event_seq", "sequence", "time_ns", "warnings", "is_complete"
    return {key: value for key, value in answer.items() if key not in others}


async def is_recovered(folder, keys, new, loses_the_database=lambda: None):
    keys = keys | {
        "archive.folder": str(folder / "archive"),
        "surveillance.enabled": True,
        "history.enabled": True,
    }
    async with an_exchange(folder, keys, new, is_small=True) as operator:
        exchange, zone = operator.exchange, operator.config.trading_day.time_zone
        first_day = system.now(zone).date()
        backup = await plays_the_days(operator, folder)
        await stops_the_traders(operator)
        end = await catches_up(operator)
        period = "--from", str(first_day), "--to", str(system.now(zone).date())
        original = await records(operator, period)
        for each in operator.config.processes():
            if "fix" not in each.name:
                await exchange.kill(each.name)
        shutil.rmtree(operator.config.data_dir)
        loses_the_database()

        begun_s = system.monotonic()
        words = "--archive", folder / "archive", "--time", "latest", "--take-over", "--yes"
        facts = await operator.types("restore", folder / "backup", *words)
        restore_s = system.monotonic() - begun_s
        assert (facts["event_seq"], facts["recovery"]["lost_events"]) == (end, 0)
        await operator.starts()
        await catches_up(operator)
        recovered = await records(operator, period)

        assert len(recovered.pop("restores")) == 1
        assert recovered.keys() == original.keys()
        assert [n for n in original if content_of(recovered[n]) != content_of(original[n])] == []
        fails = original["clearing fails"]["fails"]
        obligations = original["clearing obligations"]["obligations"]
        assert "ACC2" in {each["account"] for each in fails if each["lacking"]}
        assert obligations
        lent = original[" ".join(("clearing transfers ACC1", *period))]["transfers"]
        assert sum(each["code"] == "loan" for each in lent) >= DAYS - 1
        assert (await operator.types("archive", "verify", "--replay"))["ok"]
        print(
            f"{operator.location}: {len(original['trades']):,} trades, {len(fails)} fails and "
            f"{len(obligations)} obligations. The backup has {backup['event_seq']:,} of {end:,} "
            f"events, and the restore took {restore_s:.1f} s. {len(original)} answers and tables "
            "are equal"
        )


@pytest.mark.embedded
async def test_the_days_come_back_in_sqlite(tmp_path):
    await is_recovered(tmp_path, {}, new_embedded_exchange)


@pytest.mark.processes
@pytest.mark.drill
async def test_the_days_come_back_in_postgres(tmp_path, postgres_server):
    import psycopg  # noqa: PLC0415  an extra

    name = postgres_server.new_database()

    def loses_the_database():
        with closing(psycopg.connect(postgres_server.url(), autocommit=True)) as connection:
            connection.execute(f"DROP DATABASE {name} WITH (FORCE)")
            connection.execute(f"CREATE DATABASE {name}")

    keys = {
        "store.postgres": postgres_server.url(name, with_password=False),
        "store.password_file": str(postgres_server.password_file),
    }
    await is_recovered(tmp_path, keys, new_local_exchange, loses_the_database)
