"""Settlement with the ledgers of two partitions. Home has AAA, and partition 1 has ZZZ."""

from __future__ import annotations

import pytest

from replicated_exchange.clients.errors import Rejected
from replicated_exchange.embedded.exchange import CommandFailed, Exchange

pytestmark = [pytest.mark.embedded, pytest.mark.slow]
either_way = pytest.mark.parametrize(("first", "second"), [("AAA", "ZZZ"), ("ZZZ", "AAA")])


def market(kind, cash=0, shares=(), same_day=(), partitions=2, **settings):
    """ANN trades with BOB, who has all that he needs. The day is a Monday."""
    return Exchange(
        start="2027-03-01T10:00",
        instruments={"AAA": "100.00", "ZZZ": "100.00"},
        accounts={"ANN": {"type": kind, "cash": cash}, "BOB": {"type": "house", "cash": 10**6}},
        positions={"ANN": dict.fromkeys(shares, 100), "BOB": {"AAA": 1_000, "ZZZ": 1_000}},
        settings={"clearing.cycles": dict.fromkeys(same_day, "T+0"), **settings},
        partitions=partitions,
    )


def trade(exchange, buyer, seller, symbol, quantity=100):
    exchange.trader(seller).sell(symbol, quantity, "100.00")
    exchange.trader(buyer).buy(symbol, quantity, "100.00")


def arrears(exchange):
    fails, debts = (exchange.run(f"clearing {each}")[each] for each in ("fails", "debts"))
    return [each["quantity"] for each in fails], [each["amount"] // 10_000 for each in debts]


@either_way
def test_proceeds_keep_their_date_in_another_partition(first, second):
    with market("cash", 1_000, [first], [second]) as exchange:
        ann = exchange.trader("ANN")
        trade(exchange, "BOB", "ANN", first)
        for quantity in (100, 11):  # the first attempt has moved the proceeds
            with pytest.raises(Rejected, match="settled in time"):
                ann.buy(second, quantity, "100.00")
            assert (ann.portfolio().buying_power, ann.portfolio().withdrawable) == (1_000, 1_000)
        trade(exchange, "ANN", "BOB", second, 10)
        exchange.jump_to("2027-03-02T10:00")
        trade(exchange, "ANN", "BOB", second)
        exchange.jump_to("2027-03-03T10:00")
        assert (arrears(exchange), ann.portfolio().settled_cash) == (([], []), 0)


@pytest.mark.parametrize("partitions", [1, 2])
@pytest.mark.parametrize(("cash", "bought"), [(11_899, 0), (11_900, 100)])
def test_a_stop_that_settles_today_spends_no_proceeds_of_tomorrow(partitions, cash, bought):
    """The stop holds 110 a share, and needs 119 when it is triggered."""
    with market("cash", cash, ["AAA"], ["ZZZ"], partitions) as exchange:
        exchange.run("accounts add CAT --firm CAT --cash 100000")
        ann, bob, cat = map(exchange.trader, ("ANN", "BOB", "CAT"))
        trade(exchange, "BOB", "ANN", "AAA")
        with pytest.raises(Rejected, match="settled in time"):
            ann.buy("ZZZ", 200, "100.00")  # the attempt moves the proceeds
        ann.buy("ZZZ", 100, "market", stop_price="110.00")
        bob.sell("ZZZ", 100, "109.00")
        cat.buy("ZZZ", 100, "109.00")
        for price in ("110.00", "119.00"):
            bob.sell("ZZZ", 100, price)
        cat.buy("ZZZ", 100, "110.00")
        assert sum(each.quantity for each in ann.positions().values()) == bought


def refusal(exchange, line):
    try:
        exchange.run(line)
    except CommandFailed as error:
        return str(error)
    return ""


def after_a_default(partitions):
    """Nobody has cash. ANN sells to BAD, who never pays, and buys from BOB with the proceeds."""
    kinds = {"ANN": "cash", "BOB": "cash", "BAD": "house"}
    with Exchange(
        start="2027-03-01T10:00",
        instruments={"AAA": "100.00", "ZZZ": "100.00"},
        accounts={name: {"type": kind, "cash": 0} for name, kind in kinds.items()},
        positions={"ANN": {"AAA": 100}, "BOB": {"ZZZ": 100}},
        partitions=partitions,
    ) as exchange:
        trade(exchange, "BAD", "ANN", "AAA")
        trade(exchange, "ANN", "BOB", "ZZZ")
        assert "cannot be withdrawn" in refusal(exchange, "accounts withdraw BOB 1 --yes")
        exchange.jump_to("2027-03-03T10:00")
        shown = {name: exchange.trader(name).portfolio() for name in kinds}
        return (
            arrears(exchange),
            {n: (x.settled_cash, x.withdrawable, bool(x.call)) for n, x in shown.items()},
            [n for n in kinds if not refusal(exchange, f"accounts withdraw {n} 10000 --yes")],
            exchange.run("clearing check")["is_ok"],
        )


def test_proceeds_from_a_buyer_that_never_pays_have_the_results_of_one_partition():
    """The central counterparty pays the seller, and keeps the shares for the buyer's debt."""
    one = after_a_default(1)
    assert after_a_default(2) == one
    assert (one[0], *one[2:]) == (([100], [10_000]), ["BOB"], True)


@pytest.mark.parametrize("deposit", [1, 10_000])
def test_a_sell_out_waits_for_the_partition_in_which_the_debtor_may_have_paid(deposit):
    line = "clearing sell-out ANN ZZZ 50 --price 100.00"
    with market("house") as exchange:
        trade(exchange, "ANN", "BOB", "ZZZ")
        exchange.jump_to("2027-03-03T00:00:02")
        exchange.kill("partition-1/relay")
        exchange.run("accounts deposit ANN", deposit)
        assert "ANN may have paid" in refusal(exchange, line)
        exchange.restart("partition-1/relay")
        problem = refusal(exchange, line)
        left = exchange.trader("ANN").positions()["ZZZ"].quantity
        assert (bool(problem), left) == ((False, 50) if deposit == 1 else (True, 100))


def test_the_proceeds_of_shares_that_are_never_delivered_pay_for_nothing():
    with market("house") as exchange:
        trade(exchange, "BOB", "ANN", "AAA")
        trade(exchange, "ANN", "BOB", "ZZZ")
        exchange.jump_to("2027-03-03T10:00")
        assert arrears(exchange) == ([-100, 100], [10_000])
        assert exchange.trader("ANN").portfolio().call


@pytest.mark.parametrize("has_relay", [True, False])
def test_a_funded_house_account_settles_on_its_day(has_relay):
    with market("house", 100_000, same_day=["ZZZ"]) as exchange:
        ann = exchange.trader("ANN")
        ann.buy("AAA", 1, "95.00", time_in_force="GTC")
        exchange.trader("BOB").sell("ZZZ", 100, "100.00")
        if not has_relay:
            exchange.kill("partition-1/relay")
        ann.buy("ZZZ", 100, "100.00")
        if has_relay:
            exchange.run("market end-day")
            assert exchange.run("clearing settle")["run"]["delivered"] == 100
        else:
            exchange.jump_to("2027-03-02T00:01")
            exchange.restart("partition-1/relay")
            exchange.jump_to("2027-03-02T00:02")
        assert (arrears(exchange), len(ann.open_orders())) == (([], []), 1)
        exchange.run("accounts withdraw BOB 1010000 --yes")


@either_way
def test_cash_pays_for_what_is_due_today_before_what_is_due_tomorrow(first, second):
    with market("house", 10_000, same_day=[second]) as exchange:
        trade(exchange, "ANN", "BOB", first)
        exchange.advance(seconds=2)
        trade(exchange, "ANN", "BOB", second)
        exchange.jump_to("2027-03-02T10:00")
        assert (arrears(exchange), exchange.trader("ANN").portfolio().call) == (([], []), None)
        exchange.run("accounts deposit ANN 6000")
        exchange.jump_to("2027-03-03T00:01")
        assert arrears(exchange) == ([40], [4_000])


def test_a_debt_includes_the_fee_that_has_overdrawn_another_sub_account():
    with market(
        "house", shares=["ZZZ"], fees=[{"tier": "standard", "rates": {"add": "0.01"}}]
    ) as exchange:
        trade(exchange, "ANN", "BOB", "AAA")
        exchange.jump_to("2027-03-03T00:00:02")
        trade(exchange, "BOB", "ANN", "AAA")
        exchange.run("accounts deposit ANN 1")  # for that fee, so that home needs no proceeds
        trade(exchange, "BOB", "ANN", "ZZZ")
        exchange.advance(seconds=2)
        assert exchange.trader("ANN").get("/v1/portfolio")["call"]["amount"] == "10001.00"


def test_a_deposit_ends_a_debt_in_another_partition_before_its_sale_settles():
    with market("house") as exchange:
        trade(exchange, "ANN", "BOB", "ZZZ")
        exchange.jump_to("2027-03-03T00:00:02")
        trade(exchange, "BOB", "ANN", "ZZZ")
        for deposit, rest in ((4_000, "6000.00"), (6_000, None)):
            exchange.advance(seconds=2)
            exchange.run("accounts deposit ANN", deposit)
            exchange.advance(seconds=3)
            call = exchange.trader("ANN").get("/v1/portfolio")["call"]
            assert (call and call["amount"]) == rest


def test_a_settlement_credit_counts_once_and_in_any_partition():
    with market("house") as exchange:
        exchange.run("clearing member ANN --credit 15000")
        trade(exchange, "ANN", "BOB", "ZZZ")
        exchange.jump_to("2027-03-03T10:00")
        assert arrears(exchange) == ([], [])
        trade(exchange, "ANN", "BOB", "AAA")
        exchange.jump_to("2027-03-05T10:00")
        assert arrears(exchange) == ([50], [5_000])


def test_a_debt_sells_shares_of_another_partition_and_lasts_until_they_settle():
    with market("house", shares=["AAA"]) as exchange:
        ann = exchange.trader("ANN")
        trade(exchange, "ANN", "BOB", "ZZZ", 40)
        exchange.trader("BOB").buy("AAA", 100, "100.00", time_in_force="GTC")
        exchange.jump_to("2027-03-03T10:00")
        assert (ann.positions()["AAA"].quantity, bool(ann.portfolio().call)) == (60, True)
        exchange.jump_to("2027-03-05T10:00")
        assert (arrears(exchange), ann.portfolio().call) == (([], []), None)
