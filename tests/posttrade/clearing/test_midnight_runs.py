"""An exchange without a schedule dates and settles its trades by itself."""

from __future__ import annotations

import json

import pytest

from replicated_exchange import CommandFailed, Exchange

NEW_YORK, AUCKLAND = "America/New_York", "Pacific/Auckland"
pytestmark = pytest.mark.slow


def new_exchange(start, zone=NEW_YORK):
    settings = {"trading_day.time_zone": zone}
    return Exchange(start=start, settings=settings, positions={"ACC1": {"AAPL": 100}})


def trade(exchange):
    exchange.trader("ACC1").sell("AAPL", 10, "100.00")
    assert exchange.trader("ACC2").buy("AAPL", 10, "100.00").filled == 10


def confirmed(exchange):
    """The oldest first."""
    rows = exchange.run("clearing confirmations ACC2")["confirmations"]
    return [(row["trade_date"], row["settlement_date"], row["status"]) for row in rows][::-1]


@pytest.mark.parametrize(
    ("zone", "start", "moment", "due"),
    [
        (NEW_YORK, "2027-03-01T10:00", "2027-03-04T20:00", "2027-03-05"),
        (NEW_YORK, "2027-12-30T22:00", "2027-12-31T19:30", "2028-01-03"),
        (NEW_YORK, "2027-03-13T10:00", "2027-03-15T00:30", "2027-03-16"),
        (AUCKLAND, "2027-04-02T09:00", "2027-04-05T09:00", "2027-04-06"),
    ],
)
def test_a_trade_is_confirmed_with_its_own_date_and_settles_by_itself(zone, start, moment, due):
    with new_exchange(start, zone) as exchange:
        resting = exchange.trader("ACC2").buy("AAPL", 1, "99.00")
        exchange.jump_to(moment)
        trade(exchange)
        exchange.jump_to(f"{due}T23:59")
        assert confirmed(exchange) == [(moment[:10], due, "PENDING")]
        exchange.advance(minutes=2)
        assert confirmed(exchange) == [(moment[:10], due, "SETTLED")]
        exchange.trader("ACC1").sell("AAPL", 1, "99.00")
        exchange.settle()
        assert resting.filled == 1
        assert exchange.run("clearing check")["is_ok"]


def test_the_leader_is_killed_at_midnight_and_the_file_gets_another_zone():
    with new_exchange("2027-03-01T23:59:00") as exchange:
        trade(exchange)
        exchange.jump_to("2027-03-01T23:59:59.9")
        exchange.kill_leader()
        trade(exchange)
        assert exchange.run("market status")["trade_date"] == "2027-03-02"

        path = exchange.config_path
        path.write_text(path.read_text().replace(NEW_YORK, AUCKLAND))
        (check,) = doctor(exchange)
        assert f"the trade dates of the exchange are in {NEW_YORK}" in check["found"]
        moved = exchange.run("market time-zone")
        assert (moved["trade_date"], moved["ends"][:16]) == ("2027-03-02", "2027-03-03T00:00")
        assert doctor(exchange)[0]["ok"]
        exchange.advance(hours=7)
        trade(exchange)
        exchange.run("market end-day")
        dates = [date for date, *_ in confirmed(exchange)]
        assert dates == ["2027-03-01", "2027-03-02", "2027-03-03"]


def doctor(exchange):
    try:
        return exchange.run("doctor --only peers.calendar")["checks"]
    except CommandFailed as failure:
        return json.loads(failure.stdout)["checks"]


def test_an_exchange_that_was_down_for_days_dates_its_first_trade_rightly():
    with new_exchange("2027-03-01T10:00") as exchange:
        trade(exchange)
        nodes = [name for name in exchange.services if name.startswith("node-")]
        exchange.run("snapshot")
        for name in nodes:
            exchange.kill(name)
        exchange._services.loop.clock.suspend(3 * 86_400 * 10**9)
        for name in nodes:
            exchange.restart(name)
        trade(exchange)
        exchange.run("market end-day")
        assert confirmed(exchange) == [
            ("2027-03-01", "2027-03-02", "SETTLED"),
            ("2027-03-04", "2027-03-05", "PENDING"),
        ]
