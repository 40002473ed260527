"""The simulation of the whole finds the mistakes that are put into gateways and readers."""

from __future__ import annotations

import json
from importlib import import_module

import pytest
from click.testing import CliRunner

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.simulation.mutations import without
from replicated_exchange.harness.whole import campaign
from replicated_exchange.harness.whole.mutations import FOUND_AT, MISTAKES, find
from replicated_exchange.harness.whole.run import Outcome


@pytest.mark.mutation
@pytest.mark.parametrize("number", range(len(MISTAKES)), ids=[each.rule for each in MISTAKES])
def test_a_seed_finds_the_mistake(number):
    seed, tried, _ = find(number, range(1, 19))
    assert seed is not None, f"{tried} seeds have not noticed that {MISTAKES[number].story}"


def test_each_mistake_fits_the_code_and_has_a_seed():
    assert [*FOUND_AT] == [each.rule for each in MISTAKES]
    for mistake in MISTAKES:
        real = getattr(mistake.owner, mistake.name)
        with without(mistake):
            assert getattr(mistake.owner, mistake.name) != real


def test_a_failure_shows_the_last_actions_and_the_command_that_repeats_it(monkeypatch, capsys):
    outcome = Outcome(7, "candles: row 3", ["kill node-1"], {}, {}, 0)
    monkeypatch.setitem(campaign.SIMULATIONS, "--whole", campaign.Simulation(lambda *_: outcome))
    campaign.run_campaign("--whole", range(7, 8), 4, 1, say)
    assert capsys.readouterr().err.splitlines() == [
        "seed 7 has failed after these actions:",
        "    kill node-1",
        "candles: row 3",
        "repeat it: exchange dev simulate --whole --seed 7 --seeds 1 --rounds 4",
    ]


@pytest.mark.parametrize("options", [each for each in campaign.SIMULATIONS if each != "--honest"])
def test_the_options_select_a_simulation_and_its_mistakes(monkeypatch, options):
    own = campaign.SIMULATIONS[options]
    failing = own._replace(run_seed=lambda seed, rounds: Outcome(seed, "wrong", [], {}, {}, 0))
    monkeypatch.setattr(campaign, "SIMULATIONS", {options: failing})
    mistakes = import_module(own.mutations, campaign.__package__)
    monkeypatch.setattr(mistakes, "find", lambda number, seeds: (3, 1, "wrong"))
    line = f"dev simulate {options} --seed 7 --seeds 1"
    assert f"repeat it: exchange {line}" in CliRunner().invoke(cli, line).output
    rows = json.loads(CliRunner().invoke(cli, f"{line} --jobs 1 --mutations --json").stdout)
    assert [row["rule"] for row in rows] == [each.rule for each in mistakes.MISTAKES]
