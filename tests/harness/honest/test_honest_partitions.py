"""The honest market with partitions: beside one partition, under outages, and without its rules."""

from __future__ import annotations

import json
from collections import Counter
from decimal import Decimal
from pathlib import Path

import pytest
from click.testing import CliRunner

from replicated_exchange.exchange.cli import cli
from replicated_exchange.harness.honest.partitions import story
from replicated_exchange.harness.honest.partitions.comparison import Comparison, Difference
from replicated_exchange.harness.honest.partitions.exchanges import Ended, Seed, running
from replicated_exchange.harness.honest.partitions.members import Promise
from replicated_exchange.harness.honest.partitions.mutations import FOUND_AT, MISTAKES, find
from replicated_exchange.harness.honest.world import DEALER, STRANGER
from replicated_exchange.harness.simulation.mutations import without


def counts_of(options):
    line = f"dev simulate --honest --partitions {options} --seeds 1 --jobs 1 --json"
    result = CliRunner().invoke(cli, line)
    assert result.exit_code == 0, result.output
    return +Counter(json.loads(result.stdout)["counts"])


@pytest.mark.slow
def test_two_and_three_partitions_give_the_results_of_one():
    happened = {"switches", "fails", "margin calls", "liquidations", "comparisons of statements"}
    assert counts_of("--seed 7").keys() >= happened


@pytest.mark.slow
def test_outages_harm_nobody():
    happened = {"dead relays", "lost partitions", "restores of all", "payouts"}
    checks = {f"checks that {each}" for each in (Promise.PAYOUT, Promise.STOPPED, Promise.SOLVENT)}
    assert counts_of("--outages --seed 9 --rounds 3").keys() >= happened | checks


@pytest.mark.slow
def test_the_comparison_counts_an_allowed_difference_and_still_sees_the_next_one():
    """The stranger's cash has gone to RARE, while one partition pays for ACME first."""
    seed, members = Seed(5), (story.ACCOUNTS, story.POSITIONS)
    with running(seed, 1, *members) as one, running(seed, 2, *members) as two:
        both = Comparison(seed, [one, two])
        for symbol, shares, price in (("RARE", 36, Decimal(26)), ("ACME", 9, Decimal(100))):
            both.send(DEALER, symbol, -shares, price)
            both.send(STRANGER, symbol, shares, price)
            both.send(DEALER, symbol, 100, price, time_in_force="gtc")
            both.everywhere(lambda each: each.advance(seconds=2))
        for moment in ("2027-10-08T00:00:01", "2027-10-08T10:00"):
            one.jump_to(moment)
            two.jump_to(moment)
        both.portfolio(STRANGER)
        both.portfolio(DEALER)
        both.compare_statements(STRANGER, "2027-10")
        assert (seed.complaints, seed.counts[f"allowed differences ({Difference.FAILS})"]) == (
            [],
            2,
        )

        two.run("accounts deposit", STRANGER, "0.01")
        both.compare_statements(STRANGER, "2027-10")
        assert seed.complaints[0].startswith("statements of STRANGER")
        with pytest.raises(Ended):
            both.portfolio(STRANGER)


def test_the_manual_lists_each_allowed_difference():
    page = (Path(__file__).parents[3] / "docs/operate/partitions.md").read_text()
    assert [each for each in Difference if f"\n| {each} |" not in page] == []


@pytest.mark.parametrize("options", ["--honest --outages", "--whole --partitions --outages"])
def test_outages_need_the_honest_market_with_partitions(options):
    result = CliRunner().invoke(cli, f"dev simulate {options}")
    assert result.exit_code == 2
    assert "--outages needs --honest and --partitions" in result.output


def test_each_mistake_fits_the_code_and_has_a_seed():
    assert [*FOUND_AT] == [each.rule for each in MISTAKES]
    for mistake in MISTAKES:
        real = getattr(mistake.owner, mistake.name)
        with without(mistake):
            assert getattr(mistake.owner, mistake.name) != real


@pytest.mark.mutation
@pytest.mark.parametrize("number", range(len(MISTAKES)), ids=[each.rule for each in MISTAKES])
def test_a_seed_finds_the_mistake(number):
    seed, tried, _ = find(number, range(1, 13))
    assert seed is not None, f"{tried} seeds have not noticed that {MISTAKES[number].story}"
