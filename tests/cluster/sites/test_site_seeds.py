"""The simulation of two sites finds nothing in the real code, and finds each rule's removal."""

import pytest

from replicated_exchange.harness.simulation.campaign import run_campaign
from replicated_exchange.harness.simulation.mutations import SITES, Mutation, notice
from replicated_exchange.harness.simulation.run import run_seed
from replicated_exchange.harness.simulation.sites import DISASTERS, LOST_DISKS, PLOTS, site_seeds

pytestmark = pytest.mark.slow

SEEDS = site_seeds(10 * len(PLOTS))
PLOT_THAT_NOTICES = {
    "S1": "suspended",
    "S2": "the link returns",
    "S3": "the longest log is away",
    "S4": "power, orders wait",
    "S5": "the longest log loses power",
    "S7": "all disks are put back",
    "S8": "put back after one",
    "F1 to F3": "all disks are emptied",
    "sites: the witness stores hand-overs": "put back after one",
    "sites: an old witness listens": "the witness is put back",
    "sites: a later history needs force": "the wrong site is promoted",
    "sites: the fence": "the witness loses its disk",
    "sites: the fence is stored": "the witness loses power",
    "sites: an epoch is given once": "two operators",
    "sites: the promotion waits": "the witness is cut off first",
    "sites: leases before a restart": "the witness restarts",
    "sites: an empty witness waits": "the witness loses its disk",
    "sites: a lease counts from the question": "the witness answers late",
    "sites: one node grants no lease": "one node keeps the link",
    "sites: without a witness, ask first": "power, no witness",
    "sites: the longest log": "power, orders wait",
    "sites: wait for the disks": "power, orders wait",
    "sites: one disk is not enough": "the longest log is away",
    "sites: a new witness counts later": "the witness moves",
    "sites: a longer lease counts later": "the lease grows",
    "sites: the promotion waits for the log's lease": "the lease has grown",
    "sites: the former witness is asked": "the settings are forced",
    "sites: the numbers jump": "power",
    "sites: the auction": "power",
}


def seeds_of(name: str) -> range:
    return SEEDS[[plot.name for plot in PLOTS].index(name) :: len(PLOTS)]


@pytest.mark.parametrize("name", [plot.name for plot in DISASTERS])
def test_each_disaster_ends_with_one_history_and_an_exact_list(name: str):
    outcome = run_seed(seeds_of(name)[0])
    assert outcome.violation is None, "\n".join(outcome.trace[-60:])
    assert outcome.statistics["promotions"] == 1
    assert outcome.statistics["nodes superseded"] >= 3


@pytest.mark.parametrize("name", [plot.name for plot in LOST_DISKS])
def test_no_number_gets_a_second_meaning_when_a_site_loses_its_disks(name: str):
    outcome = run_seed(seeds_of(name)[0])
    assert outcome.violation is None, "\n".join(outcome.trace[-60:])
    assert outcome.statistics["sites whose disks were replaced"] == 1


def test_a_hand_over_among_faults():
    outcomes = map(run_seed, SEEDS[len(PLOTS) :])
    first = next(one for one in outcomes if one.violation or one.statistics["hand-overs of a site"])
    assert first.violation is None


@pytest.mark.long
def test_disasters_among_faults():
    said: list[str] = []
    facts = run_campaign(SEEDS, 2, said.append)
    assert not facts["violations"], "\n".join(said)
    assert facts["work"]["changes of the settings"] > 20
    for what in ("hand-overs of a site", "promotions interrupted", "failures of the witness"):
        assert facts["work"][what] > 20, facts["work"]
    assert facts["work"]["events lost with a site"] > 1_000


@pytest.mark.mutation
@pytest.mark.parametrize("mutation", SITES, ids=lambda mutation: mutation.rule)
def test_a_rule_of_the_sites_that_is_taken_out_is_noticed(mutation: Mutation):
    seeds = seeds_of(PLOT_THAT_NOTICES[mutation.rule])
    seed = next((seed for seed in seeds if notice(mutation, seed)), None)
    assert seed is not None, f"{mutation.rule} taken out, {len(seeds)} seeds notice nothing"
    assert run_seed(seed).violation is None, "the rule is back, and with it the safety"
