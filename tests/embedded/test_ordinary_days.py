"""What members see from day to day, with the settings of `exchange init`."""

from __future__ import annotations

from decimal import Decimal

import pytest

from replicated_exchange import Exchange

pytestmark = pytest.mark.embedded

FRIDAY = "2027-03-05T10:00"


def trade(exchange, symbol, shares, price, buyer="ACC1", seller="ACC2"):
    exchange.trader(seller).sell(symbol, shares, price)
    assert exchange.trader(buyer).buy(symbol, shares, price).filled == shares


def test_the_daily_pnl_stays_after_the_close_and_quotes_have_the_date_after_a_jump():
    with Exchange(start=FRIDAY, settings={"trading_day.enabled": True}) as exchange:
        ann = exchange.trader("ACC1")
        trade(exchange, "AAPL", 100, 100)
        trade(exchange, "AAPL", 100, 101)
        for moment, result in (("16:01", 100), ("2027-03-07T12:00", 100), ("09:31", 0)):
            exchange.jump_to(moment)
            account = ann.get("/v2/account")
            assert Decimal(account["equity"]) - Decimal(account["last_equity"]) == result
            assert ann.portfolio().day_pnl == result
            assert exchange.run("accounts show ACC1")["day_result"] == result * 10_000
        for day in ("2027-03-09", "2027-03-16"):
            exchange.jump_to(f"{day}T10:00")
            ann.buy("AAPL", 1, 99)
            exchange.settle()
            assert ann.get("/v1/quotes/AAPL")["timestamp"].startswith(day)


def test_the_calendar_has_the_settlement_dates():
    with Exchange(start=FRIDAY, settings={"trading_day.enabled": True}) as exchange:

        def days(first, last, **more):
            period = {"start": f"2027-03-{first:02}", "end": f"2027-03-{last:02}"}
            found = exchange.trader().get("/v2/calendar", **period, **more)
            return {int(each["date"][-2:]): int(each["settlement_date"][-2:]) for each in found}

        assert days(5, 9) == {5: 8, 8: 9, 9: 10}
        exchange.run("clearing calendar --holiday 2027-03-08")
        assert days(9, 9, date_type="SETTLEMENT") == {5: 9, 8: 9}
        exchange.run("clearing cycle T+2")
        assert days(5, 9) == {5: 10, 8: 10, 9: 11}


@pytest.mark.parametrize("day", ["2027-03-05", "2027-03-18"])
def test_deposited_shares_enter_the_portfolio_history_at_their_mark(tmp_path, day):
    (path := tmp_path / "old.csv").write_text("account,symbol,quantity,price\nACC3,NEW,3000,1.00\n")
    with Exchange(start=FRIDAY, instruments={"NEW": "12.50"}) as exchange:
        exchange.jump_to(f"{day}T11:00")
        exchange.run("accounts import-positions --force", path)
        exchange.advance(hours=1)
        trade(exchange, "NEW", 100, "12.60")
        exchange.advance(days=1)
        query = {"period": "1M", "timeframe": "1D", "pnl_reset": "no_reset"}
        history = exchange.trader("ACC3").get("/v2/account/portfolio/history", **query)
        assert history["profit_loss"][-1] == 300


@pytest.mark.parametrize(("moment", "alerts"), [("14:00", 0), ("21:00", 0), ("23:58", 1)])
def test_only_trades_just_before_midnight_can_mark_its_close(moment, alerts):
    held = {name: {"AAPL": 5_000} for name in ("ACC1", "ACC2")}
    with Exchange(start=FRIDAY, positions=held) as exchange:
        exchange.jump_to(moment)
        trade(exchange, "AAPL", 100, 103)
        exchange.jump_to("01:00")
        exchange.settle()
        found = exchange.run("compliance alerts list")["alerts"]
        assert [each["rule"] for each in found] == ["marking_the_close"] * alerts
        assert all("of the last 120.0 s" in each["summary"] for each in found)


@pytest.mark.parametrize("days", [4, pytest.param(31, marks=pytest.mark.long)])
def test_the_simulated_traders_of_a_competition_keep_bidding_and_offering(tmp_path, days):
    (roster := tmp_path / "roster.csv").write_text("Team\nBulls\nBears\nQuants\n")
    with Exchange(start="2027-03-01T10:00", traders=True) as exchange:
        terms = "--cash", "100,000", "--shares", "AAPL=100", "--keys", tmp_path / "keys.csv"
        exchange.run("competition teams", roster, *terms)
        teams = [exchange.trader(name) for name in ("BULLS", "BEARS", "QUANTS")]
        for day in range(days):
            for team in teams:
                exchange.advance(seconds=5)
                if day % 8 == 4:
                    assert team.sell("AAPL", team.position("AAPL") - 100, "market").filled
                else:
                    assert team.buy("AAPL", 5 if day else 800, "market").filled
            exchange.advance(seconds=5)
            for symbol in teams[0].instruments():
                quote = teams[0].quote(symbol)
                assert None not in (quote.bid, quote.ask), (day, quote)
            exchange.jump_to("09:00")
            exchange.jump_to("10:00")
        assert exchange.run("clearing fails")["fails"] == []
        assert exchange.run("status")["warnings"] == []


def test_the_mark_follows_a_slide_in_which_only_a_liquidation_trades():
    accounts = {
        "ANN": {"type": "margin", "cash": 10_000},
        "DEALER": {"type": "margin", "cash": 10**7},
    }
    held = {"DEALER": {"AAPL": 10_000}}
    with Exchange(start=FRIDAY, accounts=accounts, positions=held) as exchange:
        ann, dealer = map(exchange.trader, accounts)
        trade(exchange, "AAPL", 199, 100, "ANN", "DEALER")
        for price in (92, 85, 78, 72, 66, 61, 56, 51, 47, 43):
            dealer.cancel_all()
            dealer.buy("AAPL", 2_000, price)
            dealer.sell("AAPL", 2_000, price + 0.2)
            if price > 70:
                assert ann.sell("AAPL", 1, price).filled
            elif price == 66:
                exchange.run("accounts margin ANN --maintenance-bps 3000")
            exchange.advance(days=1)
            assert price <= dealer.positions()["AAPL"].mark <= price + Decimal("0.20")
            assert ann.portfolio().call is None
        assert ann.portfolio().equity > 0
