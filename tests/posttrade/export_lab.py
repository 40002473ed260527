"""A trading day with every type of order, and the verbs that export it."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from xml.etree import ElementTree

from click.testing import CliRunner
from support.stored_log import StoredLog

from replicated_exchange.exchange.cli import cli
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.posttrade.exports.rts24 import NAMESPACE, NOTES_NAMESPACE

ISIN, NEW_ISIN, OTHER_ISIN = "XX0000000010", "XX0000000028", "XX0000000036"
LEI, NEW_LEI, CLIENT_LEI = "00000000000FIRM00132", "00000000000FIRM00229", "0000000000CLIENT0170"
DAY = "2030-01-02"
EVERY_TYPE = (
    *("trading AAPL PRE_OPEN", "CLIENT1 buy 30 AAPL at 100.00 as OPEN opg"),
    *("CLIENT2 sell 20 AAPL market as MOO opg", "trading AAPL OPENING_AUCTION", "tick 2"),
    *("at 2030-01-02 09:30", "trading AAPL TRADING"),
    *("CLIENT1 buy 100 AAPL at 99.90 as BID", "CLIENT2 sell 100 AAPL at 100.10 as ASK"),
    *("CLIENT2 sell 60 AAPL at 100.05 as ICE display 20", "CLIENT1 buy 25 AAPL market as MKT"),
    *("CLIENT1 buy 5 AAPL market-to-limit as MTL", "CLIENT2 sell 9 AAPL at 100.20 as H hidden"),
    "CLIENT2 sell 10 AAPL stop 99.90 as STOP",
    "CLIENT2 short 10 AAPL stop 99.00 at 98.50 as STPL",
    "CLIENT2 sell 10 AAPL trail 2.00 as TRAIL",
    "CLIENT1 buy 10 AAPL peg midpoint limit 100.50 as MID",
    "CLIENT1 buy 10 AAPL peg primary minus 0.50 as PRIM",
    "CLIENT1 buy 10 AAPL peg market minus 1.00 as PEGM",
    "CLIENT1 buy 50 AAPL at 99.00 as MIN min 20",
    "CLIENT1 buy 50 AAPL at 99.00 as AON all-or-none",
    "CLIENT1 buy 10 AAPL at 99.10 as POST post-only",
    *("at 2030-01-02 10:00", "CLIENT2 sell 15 AAPL at 99.90 as IOC ioc"),
    *("CLIENT1 buy 900 AAPL at 100.10 as FOK fok", "CLIENT1 buy 10 AAPL at 95.00 as GTC gtc"),
    "CLIENT1 buy 10 AAPL at 95.00 as GTD gtd 1893600000",
    *("at 2030-01-02 11:00", "CLIENT1 replace BID by BID2: buy 90 AAPL at 99.90"),
    *("at 2030-01-02 11:30", "CLIENT1 replace BID2 by BID3: buy 90 AAPL at 99.80"),
    *("CLIENT1 cancel POST by C1: buy AAPL", "CLIENT1 cancel NONE by C2: buy AAPL"),
    *("CLIENT1 cancel MKT by C3: buy AAPL", "CLIENT1 cancel GTC by C4: sell AAPL"),
    "CLIENT1 replace GTC by G2: buy 10 AAPL at 95.001 gtc",
    *("CLIENT1 buy 10 AAPL at 100.001 as TICK", "CLIENT1 buy 10 <&> at 1.00 as NOPE"),
    *("CLIENT1 number 1: buy 40 AAPL at 98.00", "CLIENT1 reduce number 1 to 30"),
    "CLIENT1 buy 20 MSFT at 50.00 as ST1 self-trade group 1 decrement",
    "CLIENT1 sell 10 MSFT at 50.00 as ST2 self-trade group 1 decrement",
    *("at 2030-01-02 12:00", "bust 3"),
    *("CLIENT1 buy 5 AAPL market as MOC cls", "CLIENT2 sell 5 AAPL at 99.00 as LOC cls"),
    *("at 2030-01-02 15:55", "trading AAPL CLOSING_AUCTION", "tick 2", "trading AAPL CLOSED"),
    "end of day",
)  # fmt: skip
NEXT_DAY = (
    "at 2030-01-03 10:00",
    "trading all TRADING",
    "CLIENT2 sell 4 AAPL at 95.00 as LATER",
)


def set_identifiers(log, date, *rows):
    return log.apply((CommandKind.SET_IDENTIFIERS, date, rows))


def two_days(location):
    """The instrument and the firm have other identifiers on the second day."""
    log = StoredLog(location, "wait 1")
    log.apply((CommandKind.STATE_OPENING, False))
    set_identifiers(
        log,
        20300101,
        *(("exchange", "", "mic", "XMPL"), ("exchange", "", "currency", "EUR")),
        *(("exchange", "", "imid", "1:XMPL"), ("instrument", "AAPL", "name", 'A & "B" <plc>')),
        *(("instrument", "AAPL", "isin", ISIN), ("instrument", "MSFT", "isin", OTHER_ISIN)),
        *(("firm", "FIRM1", "lei", LEI), ("firm", "FIRM1", "imid", "2:ONE")),
        *(("session", "CLIENT1", "capacity", "agency"), ("session", "CLIENT1", "client", "4711")),
        ("session", "CLIENT1", "execution", "3"),
    )
    log.more(*EVERY_TYPE, *NEXT_DAY)
    changes = ("instrument", "AAPL", "isin", NEW_ISIN), ("firm", "FIRM1", "lei", NEW_LEI)
    set_identifiers(log, 20300103, *changes)
    return log


def stopped_exchange(folder, ports, more=""):
    """The file of an exchange whose nodes do not run."""
    path, nodes = folder / "exchange.toml", json.dumps([f"127.0.0.1:{port}" for port in ports])
    path.write_text(f'[addresses]\nposttrade = "127.0.0.1:8095"\nnode_client = {nodes}\n{more}')
    return path


def register_of_release(path, *entries):
    """A register of short codes as release 0.3 writes it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(path)) as db, db:
        db.executescript(
            "CREATE TABLE codes (firm TEXT NOT NULL, code TEXT NOT NULL, from_date INTEGER NOT "
            "NULL, kind TEXT NOT NULL, identity TEXT NOT NULL, PRIMARY KEY (firm, code, from_date))"
            " WITHOUT ROWID; PRAGMA user_version = 1"
        )
        db.executemany("INSERT INTO codes VALUES (?, ?, ?, ?, ?)", [each[:5] for each in entries])


def run(config, *words):
    """What the verb prints with --json."""
    arguments = [*map(str, words), "--json", "--config", str(config)]
    done = CliRunner().invoke(cli, arguments, standalone_mode=False, catch_exceptions=False)
    return json.loads(done.stdout)


def flat(element, path=""):
    """The texts below an element, by their paths from its grandchildren on."""
    found = {}
    for child in element:
        name = f"{path}/{child.tag.rpartition('}')[2]}"
        found |= flat(child, name) if len(child) else {name.split("/", 2)[2]: child.text}
    return found


def read_rts24(text):
    """The records and the notes of a file."""
    root = ElementTree.fromstring(text)
    notes = root.find(f".//{{{NOTES_NAMESPACE}}}Notes")
    return (
        [flat(each) for each in root.iter(f"{{{NAMESPACE}}}Ordr")],
        [(each.tag.rpartition("}")[2], each.attrib) for each in notes],
    )
