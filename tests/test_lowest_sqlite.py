"""All SQL works with the lowest SQLite. `make test-sqlite` runs far more tests with it."""

import ast
import os
import re
import shlex
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest
from services import installation, lowest_sqlite
from support.layout import PACKAGES
from support.markdown import ROOT

from replicated_exchange import EmbeddedError, Exchange
from replicated_exchange.cluster.machine import versions
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.history import database as history
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.surveillance import database as surveillance

IS_SQL = re.compile(r"\b(SELECT|INSERT|UPDATE|DELETE|CREATE|ALTER|PRAGMA)\b")
LATER_SYNTAX = re.compile(
    r"ON CONFLICT\s+DO\s+UPDATE|ON CONFLICT[^;]*ON CONFLICT|\bRETURNING\b|DROP COLUMN|->"
    r"|\bMATERIALIZED\b|[),]\s*STRICT\b|\b(RIGHT|FULL)\s+(OUTER\s+)?JOIN|DISTINCT\s+FROM"
    r"|(PRAGMA |pragma_)table_list|'(subsec|auto|julianday)'|group_concat\([^()]*ORDER BY"
    r"|\b(ceil|ceiling|concat|concat_ws|exp|floor|format|jsonb\w*|ln|log|log10|log2|mod"
    r"|octet_length|pow|power|sign|sqrt|string_agg|timediff|trunc|unhex|unixepoch)\("
)
"""SQLite has these from 3.35 or a later version on."""
OF_POSTGRES = ("postgres.py", "months.py")
USING_SQLITE = (
    *("report", "records", "backup", "recovery", "compliance", "orders", "market bust"),
    *("market indices", "market end-day", "clearing check", "clearing confirmations"),
)


def later_syntax(source):
    """In the texts of a module that have a word in capitals, as SQL has."""
    texts = (node.value for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Constant))
    of_sql = (each for each in texts if isinstance(each, str) and re.search("[A-Z]{2}", each))
    return [found[0] for text in of_sql if (found := LATER_SYNTAX.search(text))]


@pytest.mark.slow
def test_no_statement_has_later_syntax():
    planted = 'f"INSERT INTO {t} VALUES (1) ON CONFLICT DO UPDATE SET a = 1", "SELECT unixepoch()"'
    assert len(later_syntax(planted)) == 2
    paths = (path for package in PACKAGES for path in (ROOT / package).rglob("*.py"))
    found = {
        path.name: later_syntax(source)
        for path in paths
        if path.name not in OF_POSTGRES and IS_SQL.search(source := path.read_text())
    }
    assert len(found) > 20
    assert {name: each for name, each in found.items() if each} == {}


@pytest.mark.services
def test_an_exchange_runs_with_the_lowest_library(tmp_path):
    assert installation.SQLITE_PACKAGE.startswith(f"sqlite={versions.SQLITE}.")
    variables = lowest_sqlite.environment() | {"PYTHONPATH": f"{ROOT}{os.pathsep}{ROOT / 'tests'}"}
    subprocess.run([sys.executable, __file__], env=variables, cwd=tmp_path, check=True, timeout=600)


def use_each_database():
    """Trades, and those commands of the tour that read or write a database."""
    tour = (ROOT / "tests/exchange/tour.commands").read_text().splitlines()
    with Exchange(start="2027-03-01T10:00") as exchange:
        exchange.run("market indices add ALL AAPL --by price --level 100.00")
        exchange.trader("ACC1").sell("AAPL", 3000, "100.00")
        for quantity in (1200, 100):
            exchange.advance(seconds=2)
            assert exchange.trader("ACC2").buy("AAPL", quantity, "100.00").filled == quantity
        exchange.run("accounts add ACC77 --firm FIRM7 --cash 50,000")
        exchange.run("users add ann --account ACC1")
        for line in tour:
            if line.startswith(USING_SQLITE):
                exchange.run(shlex.join(shlex.split(line)))
        exchange.advance(seconds=10)
        logs = [path.read_text() for path in exchange.config_path.parent.rglob("*.log")]
    assert logs
    assert re.findall(r".* (?:ERROR|CRITICAL) .*", "".join(logs)) == []


def test_a_process_that_needs_sqlite_refuses_an_older_one(monkeypatch):
    monkeypatch.setattr(sqlite3, "sqlite_version", "3.9.2")
    with pytest.raises(EmbeddedError, match=r"has failed: SQLite is 3\.9\.2, but 3\.34 or newer"):
        Exchange().__enter__()


@pytest.mark.parametrize("statement", ["UPDATE UPDATE", "SELECT no_such_function()"])
def test_a_refused_statement_is_not_blamed_on_the_disk(tmp_path, statement):
    path, said = tmp_path / "file.db", r"\)[:.] SQLite [\d.]+ has refused a statement"
    with (
        closing(connect(Location(path), writes=True)) as store,
        pytest.raises(Unavailable, match=said),
    ):
        store.execute(statement)
    for module in (history, surveillance):
        with (
            closing(sqlite3.connect(path)) as db,
            pytest.raises(Unavailable, match=said),
            module.explained(path),
        ):
            db.execute(statement)
    with pytest.raises(Unavailable, match="its disk"), history.explained(path):
        sqlite3.connect(tmp_path / "no folder" / "file.db")


if __name__ == "__main__":
    use_each_database()
