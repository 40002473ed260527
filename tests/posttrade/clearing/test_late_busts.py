"""Busts of trades from before the previous day, which have not settled."""

import pytest

from replicated_exchange import CommandFailed, Exchange

ACCOUNTS = {name: {"type": "cash", "cash": 50_000} for name in ("ANN", "BOB")}


@pytest.mark.slow
@pytest.mark.parametrize("ends_days", [False, True])
def test_a_trade_of_friday_is_busted_on_monday(ends_days):
    options = {"instruments": {"ACME": "100.00"}, "positions": {"ANN": {"ACME": 200}}}
    with Exchange(start="2027-03-05T10:00", accounts=ACCOUNTS, **options) as exchange:
        for price in ("101.00", "105.00"):
            exchange.trader("ANN").sell("ACME", 100, price)
            exchange.trader("BOB").buy("ACME", 100, price)
        for day in (6, 7, 8):
            if ends_days:
                exchange.run("market end-day")
            exchange.jump_to(f"2027-03-0{day}T09:00")
            if ends_days:
                exchange.run("market open")
        assert exchange.run("market bust 2")["price"] == "105.00"
        with pytest.raises(CommandFailed, match="already busted"):
            exchange.run("market bust 2")
        exchange.jump_to("2027-03-09T09:00")
        with pytest.raises(CommandFailed, match="has settled"):
            exchange.run("market bust 1")
        exchange.run("clearing check")
        ann, bob = (exchange.run(f"accounts show {name}") for name in ACCOUNTS)
        assert (ann["settled_cash"], bob["equity"]) == (60_100_0000, 50_000_0000)
