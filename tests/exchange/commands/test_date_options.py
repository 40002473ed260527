"""All commands read dates in one way (docs/rules/trading-day.md)."""

from __future__ import annotations

from zoneinfo import ZoneInfo

import click
import pytest

from replicated_exchange import Exchange
from replicated_exchange.exchange.commands import dates
from replicated_exchange.exchange.commands.options import cli
from replicated_exchange.oms.calendar import Calendar

AUCKLAND = Calendar(ZoneInfo("Pacific/Auckland"))


def parameters(command, words=()):
    yield from ((" ".join((*words, each.name)), each, command) for each in command.params)
    if isinstance(command, click.Group):
        for name in command.list_commands(click.Context(command)):
            yield from parameters(command.commands[name], (*words, name))


def test_each_date_has_the_one_type_and_the_configuration_that_today_needs():
    found = {
        name: isinstance(each.type, dates.DateOption)
        and any(other.name == "config" and other.is_eager for other in command.params)
        for name, each, command in parameters(cli)
        if each.metavar == "DATE" or each.type.name == "date" or "date" in each.name.split("_")
    }
    assert "records store prune before" in found
    assert [name for name, is_right in found.items() if not is_right] == []


@pytest.mark.parametrize("text", ["2027-02-30", "31.01.2027", "", "tomorrow", "2027-01-31 09:30"])
def test_a_wrong_date_is_refused_with_the_right_forms(text):
    with pytest.raises(click.BadParameter, match="such as 2030-01-31, today or yesterday"):
        dates.DATE.convert(text, None, None)


@pytest.mark.embedded(start="2026-12-31T12:00:00+00:00")
def test_months_and_times_count_from_the_date_at_the_exchange():
    assert dates.month_option("this", AUCKLAND) == (2027_01_01, 2027_01_31)
    assert dates.month_option("last", AUCKLAND) == (2026_12_01, 2026_12_31)
    assert dates.month_option("2028-02", AUCKLAND) == (2028_02_01, 2028_02_29)
    start_ns, end_ns = AUCKLAND.bounds(2027_01_01)
    assert dates.time_option("--from", "today", AUCKLAND) == start_ns
    assert dates.time_option("--to", "today", AUCKLAND) == end_ns
    assert dates.time_option("--to", "yesterday", AUCKLAND) == start_ns
    assert dates.time_option("--from", "0:01", AUCKLAND) == start_ns + 60 * 10**9


@pytest.mark.slow
def test_today_is_that_of_the_nodes_or_the_store_and_not_of_the_file():
    settings = {"trading_day.time_zone": "Pacific/Auckland"}
    with Exchange(start="2027-01-01T01:00", settings=settings) as exchange:
        exchange.settle()
        path = exchange.config_path
        path.write_text(path.read_text().replace("Pacific/Auckland", "America/New_York"))
        assert exchange.run("report trades")["from_ns"] == AUCKLAND.bounds(2027_01_01)[0]
        for name in (each for each in exchange.services if each.startswith("node")):
            exchange.kill(name)
        found = exchange.run("report trades --day yesterday")
        assert (found["from_ns"], found["to_ns"]) == AUCKLAND.bounds(2026_12_31)
