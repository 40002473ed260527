"""The measures of order flow, and the simulated market by these measures."""

import json
from math import log

import pytest
from click.testing import CliRunner
from support.recorded_flow import AAPL_HOUR, public_file

from replicated_exchange.harness.commands.bench import bench
from replicated_exchange.market.realism import measure, simulated_rows
from replicated_exchange.play.files import FlowFile

ROWS = """\
34200.0,1,1,100,999900,1
34200.1,1,2,300,1000100,-1
34200.2,1,3,200,1000300,-1
34200.3,1,4,50,999000,1
34200.8,3,4,50,999000,1
34202.0,4,2,100,1000100,-1
34202.1,5,0,100,1000000,-1
34202.2,4,2,200,1000100,-1
34203.0,4,1,10,999900,1
"""
REAL_HOUR = {"canceled_percent": 92.5, "lifetime_s": 0.37, "burstiness": 44.3, "kurtosis": 23.4}
REAL_HOUR |= {"spread_bps": 3.24, "volatility_bps": 0.89, "side_autocorrelation": 0.69}


def measured(path):
    return measure(row for piece in FlowFile(path, repairs=False).pieces() for row in piece)


def realism(tmp_path, rows, *options):
    path = tmp_path / "ABC_2026-01-05_message_1.csv"
    path.write_text(rows)
    return CliRunner().invoke(bench, ["realism", str(path), "--seeds", "2", *options])


def test_the_measures_of_a_short_file(tmp_path):
    facts = json.loads(realism(tmp_path, ROWS, "--json").stdout)
    # The seconds have 5, 0, 2 and 1 rows. The midpoint is 100.00 twice, then 100.01 twice.
    assert facts["recorded"] == pytest.approx(
        {
            "seconds": 4,
            "middle_price": 1_000_050,
            "rows_per_s": 2,
            "executions_per_s": 0.75,
            "order_shares": 150,
            "canceled_percent": 25,
            "lifetime_s": 0.5,
            "burstiness": (9 + 4 + 0 + 1) / 4 / 2,
            "spread_bps": (2 + 4 / 1.0001) / 2,
            "volatility_bps": 10_000 * log(1.0001) * 2**0.5 / 3,
            "kurtosis": 1.5,
            "return_autocorrelation": -2 / 3,
            "absolute_return_autocorrelation": -2 / 3,
            "side_autocorrelation": -1 / 6,
        }
    )
    assert [each["seed"] for each in facts["simulated"]] == [1, 2]
    assert facts["simulated"][0]["middle_price"] == pytest.approx(1_000_000, rel=0.002)


def test_a_file_without_trades_has_gaps_in_the_table(tmp_path):
    result = realism(tmp_path, "".join(ROWS.splitlines(keepends=True)[:2]))
    assert [line.split()[3] for line in result.stdout.splitlines() if "kurtosis" in line] == ["-"]


def test_a_file_without_a_price_is_refused(tmp_path):
    result = realism(tmp_path, ROWS.splitlines()[0])
    assert "never has a bid below an offer" in result.output + str(result.exception)


def test_the_real_hour():
    facts = measured(public_file(AAPL_HOUR))._asdict()
    assert {key: facts[key] for key in REAL_HOUR} == pytest.approx(REAL_HOUR, rel=0.01)


@pytest.mark.slow
def test_a_simulated_hour_is_near_the_real_one():
    facts = measure(simulated_rows(1, 3_600, 5_860_000))._asdict()
    assert abs(facts["canceled_percent"] - REAL_HOUR["canceled_percent"]) < 10
    for key, real in REAL_HOUR.items():
        factor = 3 if key in ("burstiness", "kurtosis") else 1.5
        assert real / factor < facts[key] < real * factor, key
