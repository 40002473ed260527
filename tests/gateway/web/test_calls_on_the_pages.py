"""A call on the trading page and on the operations page, in a real browser."""

from __future__ import annotations

import pytest
from support.browser_lab import expect, log_in, opened
from support.operations_lab import OperationsLab

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import (
    AdjustCash,
    AdjustPositions,
    CommandKind,
    SetAccountTypes,
    SetSecurities,
)

pytestmark = pytest.mark.embedded(start=None)


async def test_both_pages_show_a_call_until_it_is_met(lab: OperationsLab) -> None:
    web = lab.web
    ann = await web.add_user("ann", "ACC1")
    cash = (await lab.ask("olga", "GET", "/v1/accounts/ACC1")).body["cash"]
    shares = (("ACC1", "AAPL", 200, 20_000_0000),)
    for command in (
        SetAccountTypes(CommandKind.SET_ACCOUNT_TYPES, (("ACC1", int(AccountType.MARGIN)),)),
        AdjustPositions(CommandKind.ADJUST_POSITIONS, shares),
        AdjustCash(CommandKind.ADJUST_CASH, "ACC1", -cash - 9_000_0000),
    ):
        await web.act(command)
    async with opened(web.url("/")) as trading, opened(lab.url) as operations:
        await log_in(trading, "ann", ann.password)
        await log_in(operations, "olga", lab.passwords["olga"])
        power = trading.locator("dt", has_text="Buying power").locator("+ dd")
        await expect(power).to_contain_text("2,000.00")

        terms = (("AAPL", "", 6_000, 0, False),)
        await web.act(SetSecurities(CommandKind.SET_SECURITIES, terms))
        banner = trading.locator(".banner")
        await expect(banner).to_contain_text("Your account has a margin call")
        await expect(banner).to_contain_text("Deposit 2,200.00")
        calls = operations.get_by_role("region", name="Margin calls")
        await expect(calls.get_by_role("row").nth(1)).to_contain_text("ACC1")
        await expect(calls).to_contain_text("2,200.00")

        await web.act(AdjustCash(CommandKind.ADJUST_CASH, "ACC1", 2_200_0000))
        await expect(banner).to_have_count(0)
        await expect(calls).to_have_count(0)
