"""The short form of `make test-surveillance`, and the measuring tools themselves."""

from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from surveillance_twins import Twins

from replicated_exchange.harness.abuse.__main__ import main
from replicated_exchange.harness.abuse.days import Injected, Recorder, Simulation
from replicated_exchange.harness.abuse.players import Player, Stage
from replicated_exchange.harness.abuse.score import scores
from replicated_exchange.oms.events import BookingReason, EventKind
from replicated_exchange.oms.state.snapshots.snapshot import without_collector

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def run():
    """Two days of a slow market, with and without the core."""
    simulation, twins, payments = Simulation(seed=7, pace=0.1), Twins(), set()
    with without_collector():
        for day in simulation.days(2):
            for time_ns, events in day:
                twins.take(time_ns, events)
                payments.update(e[3:5] for _, e in events if e[0] == EventKind.ACCOUNT_BOOKED)
        twins.check()
    return scores(simulation.injected(), twins.compiled.alerts), payments


def test_the_rules_find_the_abusers_and_spare_the_honest(run):
    """The traders compute with floats, so another platform may play other days."""
    by_rule = run[0].values()
    played, found = sum(each.played for each in by_rule), sum(each.found for each in by_rule)
    assert played >= 12
    assert found >= 0.75 * played
    assert sum(each.true for each in by_rule) >= 0.75 * sum(each.alerts for each in by_rule)
    assert sum(each.found > 0 for each in by_rule) >= 8


def test_honest_customers_deposit_and_withdraw(run):
    reasons = {reason for account, reason in run[1] if account.startswith("CUSTOMER")}
    assert reasons >= {BookingReason.DEPOSIT, BookingReason.WITHDRAWAL}


def test_a_player_gets_its_short_position_and_a_refusal_ends_the_run():
    stage = Stage(Recorder())
    player = Player(stage, "SHORT", "ACME")
    player.receive(-100_000)
    accounts = stage.market.machine.state.ledger.accounts
    assert accounts["SHORT"].positions["ACME"].quantity == -100_000
    player.account = "UNKNOWN"
    with pytest.raises(AssertionError, match="has refused"):
        player.receive(100)


def test_an_alert_is_true_only_for_the_pattern_that_its_account_has_played():
    episodes = [
        Injected("layering", "small", "fast", ("A",), True),
        Injected("layering", "small", "slow", ("B",), True),
        Injected("layering", "large", "fast", ("C",), False),
    ]
    raised = ("layering", "A"), ("layering", "A"), ("layering", "MAKER"), ("spoofing", "B")
    by_rule = scores(episodes, [SimpleNamespace(rule=r, accounts=[a]) for r, a in raised])
    assert (by_rule["layering"].precision, by_rule["layering"].recall) == (2 / 3, 1 / 2)
    assert by_rule["layering"].missed == [episodes[1]]
    assert (by_rule["spoofing"].precision, by_rule["spoofing"].recall) == (0, None)


def test_few_accounts_trade_with_themselves_by_chance_and_many_do_not(tmp_path):
    path = tmp_path / "ACME_2030-01-31_message.csv"
    rows = (
        f"{34_200 + n}.{kind},{kind},{n},100,1000000,1" for n in range(1, 201) for kind in (1, 4)
    )
    path.write_text("\n".join(rows) + "\n")
    words = ["dealt", str(path), "--deals", "1", "--set", "wash_trades.volume_percent=2"]
    result = CliRunner().invoke(main, words, catch_exceptions=False)
    table = {name: cells for name, *cells in map(str.split, result.stdout.splitlines())}
    assert int(table["wash_trades"][0]) > 0
    assert table["all"][-1] == "0"


def test_a_wrong_parameter_is_refused_before_the_run():
    result = CliRunner().invoke(main, ["injected", "--set", "layering.orders=0"])
    assert (result.exit_code, "from 1 to 30" in result.stderr) == (2, True)
