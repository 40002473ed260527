"""The rules for what any command prints (docs/reference/command-line.md)."""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange import Exchange
from replicated_exchange.exchange.command_line.command_tree import all_commands
from replicated_exchange.exchange.terminal.table_style import styled

HERE = Path(__file__).parent
LINES = (HERE / "tour.commands").read_text().splitlines()
TOUR = [line for line in LINES if line and line[0] not in "#-"]
LEFT_OUT = [name for line in LINES if line[:1] == "-" for name in line[2:].split(", ")]
OLD_KEYS = json.loads((HERE / "keys_before_the_rule.json").read_text())
"""By command, the keys that are older than the rule, and against it. Never add a new key."""
UNITS = "ns us ms s days bps ppm percent bytes"
COUNTED = """accounts canceled count depth events instruments keys lag levels lines nodes orders
    positions processes qty quantity rank rows shares teams total trades users volume"""
IDENTIFIERS = "booking epoch id ids index node number pid port round seq sequence term version"
SHOWING = ("status", "list", "show", "orders", "trades", "hash", "balances", "statement")


def name_of(line):
    return max((name for name in all_commands() if f"{line} ".startswith(f"{name} ")), key=len)


def keys_against_the_rule(value, key=""):
    """A JSON number says by the end of its key what it is. Money is no number, but a text."""
    if isinstance(value, dict):
        for name, each in value.items():
            is_key = re.fullmatch("[a-z][A-Za-z0-9_]*", name)  # else a symbol, a date or a setting
            yield from keys_against_the_rule(each, name if is_key else key)
    elif isinstance(value, list):
        for each in value:
            yield from keys_against_the_rule(each, key)
    elif type(value) in (int, float):
        endings = UNITS if type(value) is float else f"{UNITS} {COUNTED} {IDENTIFIERS}"
        if key.rpartition("_")[2] not in endings.split():
            yield key


def traded():
    exchange = Exchange(start="2027-03-01T10:00")
    exchange.trader("ACC1").sell("AAPL", 3000, "100.00")
    for quantity in (1200, 100):
        exchange.trader("ACC2").buy("AAPL", quantity, "100.00")
    return exchange


def text_of(exchange, line):
    outcome = exchange._driver.run(exchange._services.command(*shlex.split(line)))
    assert outcome.returncode == 0, outcome
    return outcome.stdout


def test_the_rule_for_keys_knows_money_and_units():
    facts = {"price": 1001000, "delay": 3, "delay_ms": 3, "cash": "1.00", "by": {"AAPL": 0.5}}
    assert [*keys_against_the_rule(facts)] == ["price", "delay", "by"]


def test_each_command_with_json_is_in_the_tour_or_left_out_by_name():
    toured = {name_of(line) for line in TOUR}
    for name, command in all_commands().items():
        if any("--json" in each.opts for each in command.params) and name not in toured:
            assert any(f"{name} ".startswith(f"{each} ") for each in LEFT_OUT), name


@pytest.mark.slow
def test_new_keys_name_their_units_and_tables_have_one_style(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "teams.csv").write_text("team\nBulls\nBears\n")
    faults = []
    with traded() as exchange:
        for line in TOUR:
            name = name_of(line)
            new = {*keys_against_the_rule(exchange.run(line))} - {*OLD_KEYS.get(name, "").split()}
            faults += [f"{name}: the key {key}" for key in sorted(new)]
            if name.endswith(SHOWING) or name.startswith("report"):
                faults += [f"{name}: {each}" for each in faults_of_tables(text_of(exchange, line))]
    assert faults == []


def faults_of_tables(text):
    yield from re.findall(r"\b(?:True|False|None)\b|\bUTC\b|:\d\d(?:Z|\+00:00)|-{4}", text)
    for title, headings, rows in re.findall(r"(.*)\n(.*)\n─+\n((?:.*  .*\n)*)", text):
        if "_" in headings:
            yield f"the headings {headings}"
        if re.search(r"\d\d:\d\d:\d\d(?!-05:00)", rows) and "America/New_York" not in title:
            yield f"no zone in {title!r}"


@pytest.mark.slow
def test_both_lists_of_trades_look_alike():
    with traded() as exchange:
        exchange.settle()
        tables = [text_of(exchange, line).splitlines() for line in ("trades", "report trades")]
    short, long = (
        [
            dict(zip(re.split("  +", lines[1].strip()), re.split("  +", row.strip()), strict=False))
            for row in lines[3:]
        ]
        for lines in tables
    )
    assert [row["quantity"] for row in short] == ["1,200", "100"]
    assert all(one.items() <= other.items() for one, other in zip(short, long, strict=True))
    assert {*tables[0][2]} == {*tables[1][2]} == {"─"}


def test_cells_are_styled_by_their_kind():
    columns = ["order_id", "name", "lot_size", "cash", "is_busted", "time"]
    rows = [
        [12345, "1000.50", 12345, "-1000.50", False, "2027-03-01T15:00:00.25Z"],
        [7, "8", None, "unlimited", True, ""],
    ]
    assert styled("list", columns, rows, lambda: ZoneInfo("Asia/Tokyo")) == (
        "list; times in Asia/Tokyo",
        ["order", "name", "lot size", "cash", "busted", "time"],
        [
            ["12345", "1000.50", "12,345", "-1,000.50", "no", "2027-03-02 00:00:00.25"],
            ["7", "8", "", "unlimited", "yes", ""],
        ],
        [True, False, True, True, False, False],
    )
