"""The routes behind the page's banners and price changes."""

from __future__ import annotations

from typing import Any

import pytest
from support.web_lab import Key, Site

from replicated_exchange.cluster.machine import system


def ask(site: Site, user: Key, path: str) -> Any:
    return system.run(site.lab.ask(user, "GET", path))


def test_a_user_sees_the_statuses_that_apply_to_the_account_and_no_others(site: Site) -> None:
    def restrictions(user: Key, query: str) -> list[tuple[str, ...]]:
        rows = ask(site, user, f"/v1/trading-status{query}").body["restrictions"]
        return [tuple(row.values()) for row in rows]

    assert ask(site, site.ann, "/v1/trading-status?symbol=AAPL").body == {
        "user": "ann",
        "hasLeader": True,
        "hasMarketData": True,
        "isCounted": True,
        "instruments": 8,
        "restrictions": [],
        "instrument": {"symbol": "AAPL", "state": "TRADING", "reason": "", "isHeld": False},
        "nextPhase": None,
        "isDiskNearlyFull": False,
        "closeOuts": [],
        "verification": "ACTIVE",
        "round": None,
        "maxOrderQuantity": 999_999,
        "maxOrderValue": "100000000000.00",
    }
    system.run(site.lab.verb("kill-switch", "--session", "web-ACC1", "--status", "reducing"))
    system.run(site.lab.verb("kill-switch", "--account", "ACC1", "--symbol", "MSFT"))
    system.run(site.lab.verb("market", "halt", "MSFT"))
    reducing = ("session", "web-ACC1", "", "REDUCING")
    assert restrictions(site.ann, "") == restrictions(site.eve, "?symbol=AAPL") == [reducing]
    assert restrictions(site.ann, "?symbol=MSFT") == [
        ("account", "ACC1", "MSFT", "HALTED"),
        reducing,
    ]
    found = ask(site, site.bob, "/v1/trading-status?symbol=MSFT").body
    assert found["restrictions"] == []
    assert found["instrument"] == {
        "symbol": "MSFT",
        "state": "HALTED",
        "reason": "T1",
        "isHeld": True,
    }


def test_closes_follow_a_split_and_leave_out_unknown_symbols(site: Site) -> None:
    system.run(site.lab.verb("market", "close", "TSLA"))
    system.run(site.lab.verb("market", "split", "TSLA", "4", "1"))
    assert ask(site, site.ann, "/v1/closes?symbols=TSLA,NONE,AAPL,TSLA").body["closes"] == [
        {"symbol": "TSLA", "close": "25.00"},
        {"symbol": "AAPL", "close": "100.00"},
    ]


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/v1/trading-status?symbol=NONE", 404),
        ("/v1/trading-status?symbol=NINELETTERS", 422),
        ("/v1/closes", 422),
        ("/v1/closes?symbols=NINELETTERS", 422),
        pytest.param(f"/v1/closes?symbols={','.join(map(str, range(501)))}", 422, id="501"),
    ],
)
def test_wrong_requests_are_refused(site: Site, path: str, status: int) -> None:
    assert ask(site, site.ann, path).status == status
