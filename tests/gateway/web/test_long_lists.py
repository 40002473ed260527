"""Lists and sums of the pages, where an exchange has more accounts than one answer takes."""

from __future__ import annotations

import asyncio
from decimal import Decimal
from typing import Any

from support.operations_lab import OperationsLab


async def test_a_cut_list_says_so(lab: OperationsLab, monkeypatch):
    async def signs() -> tuple[Any, ...]:
        await asyncio.sleep(31)  # the page keeps both lists for a while
        names = (await lab.ask("vera", "GET", "/v1/names")).body
        limits = (await lab.ask("vera", "GET", "/v1/overview")).body["limits"]
        return "account" in names["partial"], len(limits["near"]), limits.get("hasMore", False)

    for account in ("ACC3", "ACC4"):
        await lab.web.verb("risk", "set", account, "--max-orders", "1")
        key = await lab.web.add_user(f"near-{account.lower()}", account)
        order = {"symbol": "MSFT", "side": "BUY", "quantity": 1, "price": "100.00"}
        assert (await lab.web.ask(key, "POST", "/v1/orders", order)).status == 201
    assert await signs() == (False, 2, False)
    for bound in ("NAMES_MAX", "ROWS_SHOWN"):
        monkeypatch.setattr(f"replicated_exchange.gateway.operations.overview.{bound}", 1)
    assert await signs() == (True, 1, True)


async def test_the_risk_users_of_a_large_firm_share_its_totals(lab: OperationsLab, monkeypatch):
    async def totals(key: Any) -> tuple[Decimal, str | None]:
        firm = (await lab.web.ask(key, "GET", "/v1/firm")).body
        return Decimal(firm["cash"]), firm.get("totalsTime")

    for name in ("BIG1", "BIG2", "BIG3"):
        await lab.web.verb("accounts", "add", name, "--firm", "BIG", "--cash", "100")
    rita, rolf = [await lab.web.add_user(name, "", "risk", "BIG") for name in ("rita", "rolf")]
    assert await totals(rita) == (300, None)
    monkeypatch.setattr("replicated_exchange.oms.queries.firms.ACCOUNTS_ADDED_UP", 1)
    with monkeypatch.context() as patch:
        patch.setattr("replicated_exchange.gateway.web.v1.firm._PAUSE", 10**9)
        cash, time = await totals(rita)
    await lab.web.verb("accounts", "deposit", "BIG3", "5.00")
    assert time is not None
    assert await totals(rolf) == (cash, time) == (300, time)
