"""The rules for what people type into any command (docs/reference/command-line.md)."""

from __future__ import annotations

import re
from pathlib import Path
from zoneinfo import ZoneInfo

import click
import pytest
from click.types import FloatParamType, IntParamType
from support.all_commands import all_parameters, chosen, parsed
from support.embedded import embedded_exchange

from replicated_exchange.cluster.machine import system
from replicated_exchange.commands.strategy_files import symbols_of
from replicated_exchange.exchange.command_line.command_tree import all_commands
from replicated_exchange.exchange.commands import dates
from replicated_exchange.exchange.commands.amounts import amount_of, price_of
from replicated_exchange.exchange.commands.parameters import takes_separators
from replicated_exchange.exchange.console import language
from replicated_exchange.oms.calendar import Calendar

ROOT = Path(__file__).parents[2]
NO_RANGES = {
    *("cluster transfer-leader", "recovery rescue", "records history download", "clearing correct"),
    *("records events read", "backtest", "clearing cycle"),
}
"""Their --from or --to is a node, a folder, an account, an event, or a start without an end."""


def with_values():
    return [each for each in all_parameters() if not getattr(each[2], "is_flag", False)]


@pytest.mark.slow
@pytest.mark.parametrize("text", ["", " \t"])
def test_no_value_may_be_empty_unless_its_help_says_what_that_means(text):
    assert len(with_values()) > 800
    for name, command, parameter in with_values():
        if getattr(parameter, "may_be_empty", False):
            assert '""' in parameter.help, name
            assert parsed(command, parameter, text) in (text, [text]), name
        else:
            with pytest.raises(click.BadParameter, match="it is empty") as refusal:
                parsed(command, parameter, text)
            assert refusal.value.param is parameter, name


@pytest.mark.slow
@pytest.mark.parametrize("typed", [b"St\xf6rung", b"half of \xe2\x82"])
def test_only_the_name_of_a_file_may_have_bytes_that_are_not_utf_8(typed):
    text = typed.decode(errors="surrogateescape")
    for name, command, parameter in with_values():
        if isinstance(parameter.type, click.Path | click.File):
            assert repr(text) in repr(parsed(command, parameter, text)), name
        else:
            with pytest.raises(click.BadParameter, match="is not UTF-8"):
                parsed(command, parameter, text)


def test_the_refusal_of_an_empty_value_says_where_none_means_all():
    remedies = {}
    for name, command, parameter in with_values():
        if not getattr(parameter, "may_be_empty", False):
            with pytest.raises(click.BadParameter) as refusal:
                parsed(command, parameter, "")
            remedies[name] = refusal.value.message.partition("Give a value")[2]
    for name in ("market halt symbols", "market close symbols", "risk kill-switch --symbol"):
        assert remedies[name] == ". Leaving it out means all instruments"
    for name in ("logs processes", "clearing collect --account", "users revoke --key"):
        assert remedies[name] == ". Leaving it out means all"
    assert remedies["audit list --archive"] == remedies["accounts add account"] == ""


def test_each_count_takes_separators_and_no_identifier_does():
    numbers = [e for e in with_values() if isinstance(e[2].type, IntParamType | FloatParamType)]
    counts = {name for name, _, parameter in numbers if takes_separators(parameter)}
    assert {"accounts locate shares", "risk set --max-long", "trades --limit"} <= counts
    assert not {"accounts reverse booking", "compliance approvals approve numbers"} & counts
    for name, command, parameter in numbers:
        if name not in counts:
            assert "100,101" in parsed(command, parameter, "100,101"), name
            continue
        assert parsed(command, parameter, "1,000,000") == "1000000", name
        assert parsed(command, parameter, "10,00") == "10,00", name  # the type refuses it
        if isinstance(parameter.type, FloatParamType):
            with pytest.raises(click.BadParameter, match=r"may mean 1250 or 1\.250"):
                parsed(command, parameter, "1,250")


def test_no_command_reads_a_price_past_the_rule():
    for path in [*ROOT.glob("exchange/commands/*.py"), *ROOT.glob("harness/commands/*.py")]:
        if path.name != "strategy_files.py":  # there a comma divides a list
            assert not re.search(r"parse_price\((?!plain_price\()", path.read_text()), path
    with pytest.raises(click.BadParameter, match="not understood"):
        symbols_of(None, None, ("AAPL=1,250.00",))


def test_commands_and_the_console_read_the_same_texts():
    assert price_of("1,250.50") == amount_of("1,250.50") == 12_505_000
    assert amount_of("1,250") == 12_500_000
    order = language.new_order("buy", ["1,250", "AAPL", "1,250.50"])
    assert (order["quantity"], order["price"]) == (1250, "1250.50")
    for text in ("1,250", "94,99", "0,250", "1.250,50", "12,50.00"):
        with pytest.raises(click.BadParameter):
            price_of(text)
        with pytest.raises(language.Mistake):
            language.new_order("buy", ["1", "AAPL", text])


def test_the_console_takes_a_trail_in_percent():
    order = language.new_order("sell", ["1", "AAPL", "trail", "2.5%"])
    assert (order["type"], order["trailPercent"]) == ("TRAILING_STOP", "2.5")
    assert language.change(["7", "trail", "3%"]) == ("7", {"trailPercent": "3"})
    for words in (["trail", "2%", "trail", "1"], ["stop", "2%"], ["trail", "%"]):
        with pytest.raises(language.Mistake):
            language.new_order("sell", ["1", "AAPL", *words])


def test_each_range_is_from_and_to_in_one_of_three_forms():
    for name, command in all_commands().items():
        shown = {o: p for p in command.params for o in p.opts if not getattr(p, "hidden", False)}
        others = shown.keys() & {"--until", "--since", "--start", "--end", "--after"}
        assert not others or name == "audit checkpoint", name  # its --since is a file
        ends = [shown[option] for option in ("--from", "--to") if option in shown]
        if not ends or name in NO_RANGES or ends[0].type is dates.DATE_OF_RULES:
            continue
        forms = {"DATE" if isinstance(e.type, dates.DateOption) else e.metavar for e in ends}
        assert len(ends) == 2, name
        assert forms in ({"DATE"}, {"TIME"}, {"HH:MM"}), name


@pytest.mark.parametrize("name", ["sim play", "records history replay"])
def test_until_is_the_old_name_of_to(name, tmp_path):
    (tmp_path / "exchange.toml").write_text("base_port = 14000\n")
    for option in ("--to", "--until"):
        values = chosen(all_commands()[name], "--config", tmp_path, option, "0:01")
        assert values["until_ns"] == 60 * 10**9


@pytest.mark.embedded
def test_a_time_may_be_so_long_ago():
    calendar, now_ns = Calendar(ZoneInfo("Asia/Tokyo")), system.time_ns()
    assert dates.time_range("2h", "90s", calendar) == (now_ns - 7200 * 10**9, now_ns - 90 * 10**9)
    with pytest.raises(click.UsageError, match="--to 5m is not after --from 1m"):
        dates.time_range("1m", "5m", calendar)


@pytest.mark.embedded
async def test_the_market_changes_only_the_instruments_that_are_named(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        for words in ([""], ["AAPL", ""], ["AAPL", "NOSUCH"]):
            await exchange.refusal("market", "halt", *words, code=2)
        assert "halted" not in await exchange.output("market", "status")
        one = await exchange.verb("market", "halt", "NVDA")
        two = await exchange.verb("market", "halt", "AAPL", "MSFT", "AAPL")
        assert two == one | {"changed": ["AAPL", "MSFT"]}
        assert await exchange.output("market", "resume", "NVDA", "MSFT") == "trading: NVDA, MSFT\n"
        closed = await exchange.verb("market", "emergency-close", "INTC", "TSLA", "--yes")
        assert closed["closed"] == ["INTC", "TSLA"]
        rows = (await exchange.verb("market", "status"))["instruments"]
        stopped = {row["symbol"] for row in rows if row["trading_state"] != "trading"}
        assert stopped == {"AAPL", "INTC", "TSLA"}
