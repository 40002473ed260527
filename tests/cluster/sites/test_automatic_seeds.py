"""The simulation of automatic promotion finds nothing in the real code, and finds each rule's
removal."""

import pytest

from replicated_exchange.harness.simulation.automatic import PLOTS, automatic_seeds
from replicated_exchange.harness.simulation.campaign import run_campaign
from replicated_exchange.harness.simulation.mutations import AUTOMATIC, Mutation, notice
from replicated_exchange.harness.simulation.run import run_seed

SEEDS = automatic_seeds(8 * len(PLOTS))
NAMES = [plot.name for plot in PLOTS]
WITHOUT_A_GAP, WITH_A_GAP = (f"automatic promotions {each} a gap" for each in ("without", "with"))
WAITED = "sites that have waited for an operator"
ENDS = {
    "power": WITHOUT_A_GAP,
    "isolated": WITHOUT_A_GAP,
    "the link is cut first": WITHOUT_A_GAP,
    "the waiting has ended": WAITED,
    "the longest log is down": WITH_A_GAP,
}
PLOT_THAT_NOTICES = {
    "S9": "the waiting cannot end",
    "S10": "armed just before",
    "S11": "a copy is lost",
    "S12": "the longest log is down",
    "automatic: the pledge": "the waiting has ended",
    "automatic: the end of the log": "both copies are lost",
    "automatic: the witness is heard": "the link is cut first",
}


def seeds_of(name: str) -> range:
    return SEEDS[NAMES.index(name) :: len(PLOTS)]


@pytest.mark.slow
@pytest.mark.parametrize("name", ENDS)
def test_the_site_promotes_itself_only_if_nothing_is_lost(name: str):
    outcome = run_seed(seeds_of(name)[0])
    assert outcome.violation is None, "\n".join(outcome.trace[-60:])
    assert outcome.statistics[ENDS[name]] == 1


@pytest.mark.long
def test_every_plot_alone_and_among_faults():
    said: list[str] = []
    facts = run_campaign(SEEDS[: 4 * len(PLOTS)], 2, said.append)
    assert not facts["violations"], "\n".join(said)
    for what in (WITHOUT_A_GAP, WITH_A_GAP, WAITED, "promotions interrupted"):
        assert facts["work"][what] >= 8, facts["work"]


@pytest.mark.mutation
@pytest.mark.parametrize("mutation", AUTOMATIC, ids=lambda mutation: mutation.rule)
def test_a_rule_of_automatic_promotion_that_is_taken_out_is_noticed(mutation: Mutation):
    seeds = seeds_of(PLOT_THAT_NOTICES[mutation.rule])
    seed = next((seed for seed in seeds if notice(mutation, seed)), None)
    assert seed is not None, f"{mutation.rule} taken out, {len(seeds)} seeds notice nothing"
    assert run_seed(seed).violation is None, "the rule is back, and with it the safety"
