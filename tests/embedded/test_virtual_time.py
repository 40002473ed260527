"""Virtual time, and its exact repetition."""

import json
import os
import subprocess
import sys
from datetime import datetime, timedelta

import pytest

from replicated_exchange import Exchange

pytestmark = pytest.mark.slow

SCHEDULE = {"trading_day.enabled": True}


def a_morning(seed):
    """Everything that a run shows, with simulated traders and a failover."""
    arguments = {"instruments": ["AAPL"], "traders": True}
    with Exchange(start="2027-03-01T10:00", seed=seed, **arguments) as exchange:
        exchange.advance(seconds=3)
        killed = exchange.kill_leader()
        order = exchange.trader("ACC1").buy("AAPL", 300, "101.00")
        exchange.restart(killed)
        exchange.advance(seconds=2)
        exchange.settle()
        assert order.filled
        return {
            "now": exchange.now.isoformat(),
            "hash": exchange.run("hash"),
            "trades": exchange.run("report trades"),
            "events": exchange.events(1_000),
            "secret": exchange.credentials("ACC1").secret,
        }


def test_a_seed_repeats_exactly_and_another_one_differs():
    first = a_morning(1)
    assert a_morning(1) == first
    assert a_morning(2)["events"] != first["events"]


def test_a_seed_repeats_in_a_process_with_other_hashes_of_strings():
    surroundings = os.environ | {"PYTHONHASHSEED": "4711"}
    printed = subprocess.check_output([sys.executable, __file__], env=surroundings)
    assert json.loads(printed) == a_morning(1)


def test_a_jump_over_a_week_has_each_auction_expiry_and_settlement_on_time():
    members = {"accounts": {"ANN": 10_000, "HOUSE": {}}, "positions": {"HOUSE": {"AAPL": 11}}}
    with Exchange(start="2027-03-11T08:00", settings=SCHEDULE, **members) as exchange:
        ann, house = exchange.trader("ANN"), exchange.trader("HOUSE")
        house.sell("AAPL", 10, "100.00")
        bought = ann.buy("AAPL", 10, "100.00")
        for_the_day = ann.buy("AAPL", 1, "95.00")
        until = exchange.now.replace(day=12, hour=11, minute=7, second=0, microsecond=0)
        timed = ann.buy("AAPL", 1, "96.00", time_in_force="gtd", expire_time=until)
        assert bought.filled == 0
        exchange.jump_to("2027-03-18T12:00")  # summer time starts on the 14th
        assert f"{exchange.now:%d %H:%M %Z}" == "18 12:00 EDT"
        ann.sync()
        ends = [
            ann.get(f"/v1/orders/{each.id}")["updated"] for each in (bought, for_the_day, timed)
        ]
        zone = exchange.now.tzinfo
        times = [f"{datetime.fromisoformat(each).astimezone(zone):%d %T}" for each in ends]
        assert times == ["11 09:30:00", "11 16:00:00", "12 11:07:00"]
        assert ann.portfolio().settled_cash == 9_000
        house.sell("AAPL", 1, "100.00")
        assert ann.buy("AAPL", 1, "100.00").filled == 1


def test_time_moves_only_by_calls_and_as_far_as_they_say():
    with Exchange(start="2027-03-01T10:00+01:00") as exchange:
        start = exchange.now
        assert (start.hour, exchange.now) == (4, start)
        for span in ({"seconds": 1.5}, {"days": 2, "minutes": 1}):
            before = exchange.now
            exchange.advance(**span)
            assert abs(exchange.now - before - timedelta(**span)) < timedelta(milliseconds=1)
        exchange.jump_to("03:00")
        exchange.jump_to("03:00")
        assert f"{exchange.now:%d %H:%M:%S}" == "04 03:00:00"


if __name__ == "__main__":
    print(json.dumps(a_morning(1)))
