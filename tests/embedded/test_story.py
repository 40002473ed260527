"""The events that a failed test prints."""

import pytest

from replicated_exchange import Exchange, Rejected

pytestmark = pytest.mark.slow


def lines_after(steps, **arguments):
    with (
        pytest.raises(AssertionError, match="on purpose") as failure,
        Exchange(start="2027-03-01T15:00", **arguments) as exchange,
    ):
        steps(exchange)
    return [line[24:] for line in failure.value.__notes__[0].splitlines()[1:]]


def test_orders_faults_and_the_close_of_all_partitions_are_in_words():
    def steps(exchange):
        exchange.trader().buy("ZZ", 100, "99.10", client_order_id="a")
        exchange.provoke("fill", "ACC1", quantity=40)
        exchange.trader().sell("AAPL", 5, "market", stop_price="95.00", time_in_force="gtc")
        with pytest.raises(Rejected):
            exchange.trader().buy("AAPL", 1, "99.105")
        exchange.jump_to("09:31")
        raise AssertionError("on purpose")

    market = {"instruments": ["AAPL", "MSFT", "ZZ"], "settings": {"trading_day.enabled": True}}
    lines = lines_after(steps, partitions=2, **market)
    bid = "ACC1 order 1000000000000001 (buy 100 ZZ at 99.10)"
    assert [each for each in lines if each.startswith("ACC1")] == [
        f"{bid}: accepted",
        f"{bid}: executed 40 at 99.10, 60 open",
        "ACC1 order 1 (sell 5 AAPL, stop 95.00, gtc): accepted",
        "ACC1 order (buy 1 AAPL at 99.1050): rejected: price 99.105 must be a multiple of 0.01",
        f"{bid}: canceled: expired",
    ]
    assert {"operator: provoke fill web-ACC1 --quantity 40", "ZZ: closing auction"} < {*lines}
    assert lines.count("the market closes") == 1
    assert not [each for each in lines if "MSFT" in each or "TESTPARTY" in each]


def test_a_provoked_rejection_has_the_options_that_were_typed():
    def steps(exchange):
        exchange.trader()
        for status in (403, 429, 503):
            exchange.provoke("reject", "ACC1", status=status)
        exchange.provoke("reject", "CLIENT1", business=True, code=8)
        raise AssertionError("on purpose")

    assert [each for each in lines_after(steps) if "provoke" in each] == [
        *(f"operator: provoke reject web-ACC1 --of order --status {e}" for e in (403, 429, 503)),
        "operator: provoke reject CLIENT1 --of order --business --code 8",
    ]


def test_simulated_traders_do_not_displace_the_orders_of_the_test():
    def steps(exchange):
        exchange.trader().buy("AAPL", 1, "95.00")
        exchange.advance(seconds=10)
        raise AssertionError("on purpose")

    _, order = lines_after(steps, instruments=["AAPL"], traders=True)
    assert order.endswith("(buy 1 AAPL at 95.00): accepted")
