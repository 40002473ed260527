"""The central counterparty pays the partner of a defaulter, and the nodes hold its gain."""

from __future__ import annotations

import pytest
from clearing_lab import money
from payout_lab import MONDAY, PayoutLab

from replicated_exchange.oms.accounts.limits import AccountType


@pytest.mark.parametrize("version", [6, 7])
@pytest.mark.parametrize(("price", "gain"), [("60", 0), ("66", 600)])
def test_a_seller_takes_out_its_proceeds_without_its_gain(version, price, gain):
    """With version 6, the rules change between the trade's close and its run."""
    accounts = {"S": (AccountType.CASH, 50), "B": (AccountType.HOUSE, 0)}
    lab = PayoutLab(accounts, {"ACME": "60"}, firms={"S": "F", "B": "F"}, version=version)
    lab.give("S", 100)
    lab.open(MONDAY)
    lab.trade("S", "B", 100, price)
    lab.close()
    lab.upgrade()
    lab.restart()
    lab.open(MONDAY + 1)
    lab.close()
    lab.settle(MONDAY + 1)
    lab.confirm()
    assert (lab.held("S"), lab.withdrawable("S")) == (money(6_050 + gain), money(6_050))
    assert lab.pay("B", 6_000 + gain) == ""
    assert lab.pay("S", -6_050 - gain) == ""
