"""Backtests of LOBSTER's samples against their orderbook files.

With -s the tests print the figures of docs/use/replay.md.
"""

from __future__ import annotations

import lzma

import pytest
from support.few_levels import Watcher, compared, with_levels, write_pair
from support.recorded_flow import AAPL_HOUR, public_file

from replicated_exchange.backtest import Settings, backtest

pytestmark = pytest.mark.long

AMZN_DAY = "AMZN_2012-06-21_34200000_57600000_{}_1.csv.xz"


def lines_of(name):
    lines = lzma.decompress(public_file(name).read_bytes()).decode().splitlines()
    return [line for line in lines if line[0].isdecimal()]


def with_and_without(path, messages, orderbook):
    found = [compared(path, messages, orderbook, orderbook=uses) for uses in (True, False)]
    print(f"\n{path.name}", *found, sep="\n")
    shown, inferred = found
    assert shown["equal_prices"] >= shown["equal_sizes"] >= 0.99
    for figures in found:
        assert figures["trades_between_recorded"] == figures["rejected"] == 0
        ours, recorded = figures["volumes"]
        assert ours == pytest.approx(recorded, rel=0.001)
    assert shown["spreads"][0] == shown["spreads"][1]
    assert "Without an orderbook file" in inferred["warnings"][0]
    return found


def test_the_day_of_amzn_with_one_level():
    lines = [lines_of(AMZN_DAY.format(kind)) for kind in ("message", "orderbook")]
    _, inferred = with_and_without(public_file(AMZN_DAY.format("message")), *lines)
    assert inferred["equal_prices"] > 0.7


def test_the_hour_of_aapl_reduced_to_ten_levels(tmp_path):
    lines = with_levels(lines_of(AAPL_HOUR), 10)
    shown, inferred = with_and_without(write_pair(tmp_path, *lines), *lines)
    assert shown["warnings"] == []
    assert inferred["equal_prices"] > 0.8


def test_the_hour_of_aapl_with_fifty_levels():
    flow = backtest(Watcher(), Settings(flow=public_file(AAPL_HOUR))).flow
    print(f"\n{flow}")
    assert flow["executions"] == 4_067
    assert flow["executions_reproduced"] >= 4_025
    assert (flow["trades_between_recorded"], flow["warnings"]) == (0, [])
