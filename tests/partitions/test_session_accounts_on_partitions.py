"""A session with several accounts trades for them in every partition."""

from __future__ import annotations

from support.partitioned import BUY, UNIT, Partitioned, names

from replicated_exchange.oms.commands import CommandKind as Kind

ACCOUNTS = {"ANN": ("cash", 10_000, "F"), "BOB": ("cash", 1_500, "F")}


def order_for(exchange, account, name):
    """The events of session ANN about an order for 1,000.00 in partition 1."""
    first = len(exchange.logs[1])
    exchange.apply(
        1, (int(Kind.ENTER_ORDER), "ANN", 0, account, name, "NVDA", BUY, 2, 0, 10, 100 * UNIT)
    )
    exchange.relay()
    return names(each for each in exchange.logs[1][first:] if each.owner == "ANN")


def test_an_order_fetches_the_cash_of_its_own_account_and_ends_with_the_mandate():
    exchange = Partitioned(ACCOUNTS)
    assert exchange.operate(0, Kind.SET_SESSION_ACCOUNTS, "ANN", ("BOB",)) == ""
    assert order_for(exchange, "BOB", "a") == ["OrderAccepted"]
    assert exchange.cash("BOB")[1] >= 1_000
    assert exchange.cash("ANN") == [10_000, 0]
    assert order_for(exchange, "BOB", "b") == ["OrderRejected"]
    assert order_for(exchange, "ANN", "c") == ["OrderAccepted"]
    exchange.check()
    assert exchange.operate(0, Kind.SET_SESSION_ACCOUNTS, "ANN", ()) == ""
    left = exchange.state(1).sessions["ANN"].open_orders.values()
    assert [each.account for each in left] == ["ANN"]
    exchange.check()


def test_a_partition_that_was_away_takes_a_list_whose_accounts_it_lacks():
    exchange = Partitioned(ACCOUNTS)
    exchange.down = {1}
    exchange.operate(0, Kind.ADD_REFERENCE_DATA, (), (("CAT", "F", 10, 10**9),), ())
    exchange.operate(0, Kind.SET_SESSION_ACCOUNTS, "ANN", ("CAT",))
    exchange.operate(0, Kind.CHANGE_ACCOUNTS, (("CAT", 20, 10**9),))  # it now follows the list
    exchange.down = set()
    exchange.relay()
    assert order_for(exchange, "CAT", "a") == ["OrderAccepted"]
    assert order_for(exchange, "BOB", "b") == ["OrderRejected"]
    exchange.check()
