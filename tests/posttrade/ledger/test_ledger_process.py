"""The verbs of the ledger, on one running exchange."""

from __future__ import annotations

import csv
import json
import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest
from clearing_lab import rows_in
from running_store import SESSIONS, a_lab

from replicated_exchange.exchange.commands.clearing_reader import LedgerReader
from replicated_exchange.exchange.config.settings import WEB_LOGINS_KEY
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade.clearing.inputs import BuyIn


async def facts_of(lab, line):
    return json.loads(await lab.typed(f"clearing {line} --json"))


async def refused(lab, line):
    """The output and the sentence of a verb that fails."""
    done = await lab.exchange.command(*line.split())
    assert done.returncode == 1, done
    return done.stdout, done.stderr


async def close_the_day(lab):
    before = (await facts_of(lab, "status"))["comparison"]
    await lab.typed("market end-day")

    async def is_compared():
        return (await facts_of(lab, "status"))["comparison"] != before

    await wait_for(is_compared, "the ledger has compared the closing balances", 30)


async def lists_show_a_day_and_its_run(lab):
    await fill(lab.config, SESSIONS, 300, 10)
    await close_the_day(lab)
    due = (await facts_of(lab, "obligations"))["obligations"]
    assert len(due) > 5
    assert sum(row["amount"] for row in due) == sum(row["quantity"] for row in due) == 0
    rows = list(csv.DictReader((await lab.typed("clearing obligations --csv")).splitlines()))
    assert [int(row["quantity"]) for row in rows] == [row["quantity"] for row in due]
    assert not (await facts_of(lab, "obligations --limit 2"))["is_complete"]
    assert "there is no account 'acc1'" in (await refused(lab, "clearing fails --account acc1"))[1]

    await lab.typed("clearing settle")
    status, late = await facts_of(lab, "status"), (await facts_of(lab, "fails"))["fails"]
    assert status["runs"][0]["netted"] == sum(bool(row["quantity"]) for row in due)
    assert f"{status['netting']['saved']:.1%} of the deliveries" in await lab.typed(
        "clearing status"
    )
    assert len(late) == status["fails"] > 0
    assert "obligations: none" in await lab.typed("clearing obligations")
    name = late[0]["account"]
    assert name in await lab.typed("clearing fails")
    assert "open" in await lab.typed(f"clearing balances {name}")
    assert "netting" in await lab.typed(f"clearing transfers {name} --all")
    assert (await facts_of(lab, f"transfers {name} --to 2001-01-01"))["transfers"] == []
    checked = await facts_of(lab, "check")
    assert (checked["is_ok"], checked["accounts_compared"]) == (True, len(lab.config.accounts))
    return name, late


@pytest.mark.quick
@pytest.mark.embedded
async def test_the_ledger_is_listed_checked_and_rebuilt(tmp_path):
    async with a_lab(tmp_path, {"risk.enabled": "true"}) as lab:
        name, late = await lists_show_a_day_and_its_run(lab)

        await lab.exchange.kill("posttrade")
        with closing(sqlite3.connect(lab.location.path)) as database, database:
            update = "UPDATE clearing_saved_balances SET amount = amount + 1 WHERE account = ?"
            database.execute(f"{update} AND kind = 3 AND asset = ''", (name,))
        await lab.exchange.restart("posttrade")
        await lab.typed("market open")
        await close_the_day(lab)
        output, sentence = await refused(lab, "clearing check")
        assert f"{name}, cash, now:" in output
        assert f"{name}, cash, at the close of" in output
        assert "the ledger has differences" in sentence
        assert "WARNING: the ledger differs from the accounts" in await lab.typed("status")

        before = rows_in(lab.location)["clearing_journal"]
        await lab.typed("clearing rebuild --yes")
        await lab.typed("kill-switch --account ACC9 --status halted")
        assert "0 differences" in await lab.typed("clearing check")
        assert rows_in(lab.location)["clearing_journal"] == before
        status = await get_json(lab.config.addresses.posttrade, "/status")
        assert status["parts"]["clearing"]["differences"] == 0

        elsewhere = replace(lab.config, data_dir=tmp_path / "another machine")
        elsewhere.data_dir.mkdir()
        shutil.copy(lab.config.data_dir / WEB_LOGINS_KEY, elsewhere.data_dir)
        remote = LedgerReader(elsewhere)
        assert [*remote.ask("clearing_fails")][1:] == late
        too_many = BuyIn(name, late[0]["symbol"], 10**9, 1)
        assert f"{name} lacks" in remote.objection_to(too_many)
