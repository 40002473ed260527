"""[[fees]] in exchange.toml, and the options of `exchange fees set`."""

from __future__ import annotations

import tomllib

import pytest
from click.testing import CliRunner

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.exchange.config.settings import node_settings
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.oms.queries.fees import fee_facts
from replicated_exchange.oms.state_machine import ExchangeStateMachine

COUNTED = "[risk]\nenabled = true\n"
STANDARD = '[[fees]]\ntier = "standard"\nrates = { add = "-0.0020", remove = "0.0030" }\n'
GOLD = '[[fees]]\ntier = "gold"\n'
RATES = 'rates = { add = "-0.0029" }\n'


def config_of(text):
    return parse(tomllib.loads(text))


def test_a_new_exchange_starts_with_the_schedule_of_its_file():
    below = 'below_one = { add = "0", remove = "0.30%" }\n'
    config = config_of(COUNTED + STANDARD + below + GOLD + RATES + 'accounts = ["ACC2"]')
    assert config_of(default_text(config=config)).fees == config.fees
    machine = ExchangeStateMachine()
    machine.apply_all(node_settings(config, 1).first_commands, 1)
    facts = fee_facts(machine.state, "ACC2")
    assert (facts["account"]["tier"], facts["next_rates"]) == ("gold", None)
    assert [tuple(row.values())[:5] for row in facts["rates"] if row["is_set"]] == [
        ("standard", "add", False, -2_000, 0),
        ("standard", "remove", False, 3_000, 0),
        ("standard", "add", True, 0, 0),
        ("standard", "remove", True, 0, 3_000),
        ("gold", "add", False, -2_900, 0),
    ]


@pytest.mark.parametrize(
    ("more", "words"),
    [
        (GOLD, "fees.gold.rates: is missing"),
        (GOLD + "rates = { add = -0.0029 }", "rates in quotes"),
        (GOLD + 'rates = { maker = "-0.0029" }', "for add, add_hidden"),
        (GOLD + 'rates = { add = "-0,0029" }', "rates in quotes"),
        (GOLD + 'rates = { remove = "30" }', "out of range"),
        (GOLD + 'rates = { add = "-0.00305" }', "would cost the exchange money"),
        (GOLD + RATES + 'accounts = ["NOBODY"]', "'NOBODY' is not one of"),
        (GOLD + RATES + 'accounts = ["ACC1", "ACC1"]', "'ACC1' appears twice"),
        (STANDARD, "'standard' appears twice"),
        (GOLD.replace("gold", "Gold") + RATES, "lower-case letters"),
    ],
)
def test_a_wrong_schedule_in_the_file_is_refused(more, words):
    with pytest.raises(ConfigError, match=words):
        config_of(COUNTED + STANDARD + more)


def test_fees_need_an_exchange_that_counts_cash():
    with pytest.raises(ConfigError, match=r"risk\.enabled = true"):
        config_of(STANDARD)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("", "name a rate"),
        ("--remove 0,003", "is not a rate"),
        ("--remove 0.0000001", "is not a rate"),
        ("--account ACC1", "needs its tier"),
        ("--below-one --clear", "needs a rate"),
        ("--from-file --remove 0.003", "sets everything"),
        ("--from-file", "has no [[fees]]"),
    ],
)
def test_wrong_options_are_refused_before_anything_is_sent(tmp_path, monkeypatch, options, words):
    monkeypatch.setattr(
        "replicated_exchange.exchange.commands.options.name_exchange", lambda config: None
    )
    (tmp_path / "exchange.toml").write_text(COUNTED)
    line = ["fees", "set", *options.split(), "--config", str(tmp_path / "exchange.toml")]
    result = CliRunner().invoke(cli, line)
    assert result.exit_code == 2
    assert words in result.output
