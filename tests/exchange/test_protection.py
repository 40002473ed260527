"""Protection as an operator has it: its keys in exchange.toml, its verbs, and a pause that the
leader's clock begins and ends although the leader is killed in between."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import Any

import pytest
from support.edited_files import set_key
from support.embedded import EmbeddedExchange, embedded_exchange

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.exchange.config.settings import node_settings
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION, SECOND_NS

KEYS = """
[protection]
pause_s = 3
{more}
[[instruments]]
symbol = "AAPL"
luld_bps = 500
index_weight = {weight}
"""


def config_of(more: str = "", weight: int = 1) -> Any:
    return parse(tomllib.loads(KEYS.format(more=more, weight=weight)))


def first_protections(config):
    commands = node_settings(config, 1).first_commands
    return [command[1:] for command in commands if command[0] == CommandKind.SET_PROTECTION]


def test_nothing_is_protected_unless_the_file_says_so() -> None:
    config = parse(tomllib.loads(default_text()))
    assert first_protections(config) == []


def test_keys_become_the_rules_of_the_log() -> None:
    config = config_of()
    [(rules, rows)] = first_protections(config)
    assert rules == NO_PROTECTION._replace(pause_ns=3 * SECOND_NS)
    assert rows == (("AAPL", 500, 0, 1),)


@pytest.mark.parametrize(
    ("more", "weight", "problem"),
    [
        ("breaker_level_1_bps = 700", 1, "the levels 700, 0, 0 must be above 0 and increasing"),
        (
            "breaker_level_1_bps = 7\nbreaker_level_2_bps = 8\nbreaker_level_3_bps = 9",
            0,
            "no instrument has an index_weight",
        ),
        ("window_s = 0", 1, "window_s: 0 is not a whole number 1..86400"),
        ("windows_s = 5", 1, "did you mean window_s"),
    ],
)
def test_what_cannot_be_is_refused_with_an_example(more: str, weight: int, problem: str) -> None:
    with pytest.raises(ConfigError) as raised:
        config_of(more, weight)
    assert problem in str(raised.value)


async def state_of(exchange: EmbeddedExchange, symbol: str) -> tuple[str, str]:
    facts = await exchange.verb("market", "status")
    (one,) = [each for each in facts["instruments"] if each["symbol"] == symbol]
    return one["trading_state"], one["reason"]


def protect_aapl(path: Path) -> None:
    """Change the file of a running exchange, as an operator does."""
    for name, value in (("limit_state_s", 1), ("pause_s", 2), ("call_s", 1)):
        set_key(path, f"protection.{name}", str(value))
    set_key(path, "instruments.AAPL.luld_bps", "500")


async def story(exchange: EmbeddedExchange) -> None:
    ledger = Ledger("CLIENT1")
    client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    protect_aapl(exchange.config.source)
    assert (await exchange.verb("market", "protect"))["bands"]["AAPL"] == ["95.00", "105.00"]

    assert await state_of(exchange, "AAPL") == ("trading", "")
    ledger.enter("beyond", "AAPL", "1", 100, "105.01")
    ledger.enter("at the edge", "AAPL", "1", 100, "105.00")
    await settle([ledger], 10)
    assert ledger.reports[0].exec_type == "8"

    async def is_paused() -> bool:
        return await state_of(exchange, "AAPL") == ("halted", "LUDP")

    await wait_for(is_paused, "the limit state has lasted", 20, poll_s=0.4)
    killed = f"node-{await exchange.leader()}"
    await exchange.kill(killed)

    async def trades() -> bool:
        return await state_of(exchange, "AAPL") == ("trading", "")

    await wait_for(trades, "another leader has opened it again", 20, poll_s=0.4)
    await exchange.restart(killed)
    await exchange.wait_until_level()

    ledger.enter("sold", "AAPL", "2", 40, "105.00")
    await settle([ledger], 10)
    trade = next(report for report in ledger.reports if report.exec_type == "F")
    assert (await exchange.verb("bust", str(trade.match_number)))["quantity"] == 40
    said = await exchange.refusal("bust", str(trade.match_number))
    again = await exchange.refusal("bust", f"1-{trade.match_number}", "777")
    assert "is already busted" in again, "it is found in the events on the disks, too"
    assert "is already busted" in said
    closed = await exchange.verb("market", "emergency-close", "--yes")
    assert "AAPL" in closed["closed"]
    assert closed["canceled"] == 1
    ledger.enter("too late", "AAPL", "1", 100, "100.00")
    await settle([ledger], 10)
    refused = [report for report in ledger.reports if report.cl_ord_id == "too late"]
    assert [report.exec_type for report in refused] == ["8"]
    assert "emergency" in refused[0].text
    assert (await exchange.verb("market", "resume"))["trading_state"] == "trading"
    assert (await exchange.verb("hash"))["equal"] is True
    await client.stop()


@pytest.mark.quick
@pytest.mark.embedded
async def test_a_pause_outlives_its_leader_and_an_emergency_close_ends_everything(
    tmp_path: Path,
) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        await story(exchange)
