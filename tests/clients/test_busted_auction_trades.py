"""The feed has no message for the undisplayed shares of an auction's trade."""

import pytest


@pytest.mark.parametrize("undisplayed", [{"time_in_force": "at_the_close"}, {"hidden": True}])
def test_a_bust_takes_all_its_shares_out_of_the_candles(exchange, ann, bob, undisplayed):
    exchange.run("market", "closing-auction" if "time_in_force" in undisplayed else "auction")
    for shares in (300, 200):
        ann.buy("AAPL", shares, 100, **undisplayed)
        bob.sell("AAPL", shares, 100, **undisplayed)
    exchange.run("market", "close" if "time_in_force" in undisplayed else "resume")
    exchange.advance(seconds=3)
    assert [each.volume for each in ann.candles("AAPL", "1d")] == [500]
    exchange.run("market", "bust", ann.fills()[0].trade_id)
    exchange.advance(seconds=3)
    assert [each.volume for each in ann.candles("AAPL", "1d")] == [200]
    assert [each.quantity for each in ann.trades("AAPL")] == [200]
