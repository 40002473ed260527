"""Verbs work with instruments, accounts and sessions that exchange.toml does not name, and report
those that only the file has."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.embedded import embedded_exchange
from support.typing_operator import Operator, refused

FORGOTTEN = """
[[instruments]]
symbol = "GONE"
reference_price = "50.00"
luld_bps = 500

[[instruments]]
symbol = "INTO"

[[accounts]]
account = "ACC77"
firm = "FIRM77"

[[fix_sessions]]
comp_id = "MEMBER77"
account = "ACC77"

[[ouch_users]]
username = "OUCH77"
account = "ACC77"
"""
NOT_APPLIED = '\n[[instruments]]\nsymbol = "PLANNED"\n'


def the_market_verbs_find_the_instrument(operator: Operator) -> None:
    for verb in ("halt", "resume", "pre-open", "opening-auction", "open", "auction"):
        assert operator(f"market {verb} GONE")["changed"] == ["GONE"], verb
    for verb in ("closing-auction", "close"):
        assert operator(f"market {verb} GONE")["changed"] == ["GONE"], verb
    assert operator("market emergency-close GONE --yes")["closed"] == ["GONE"]
    assert operator("market status GONE")["instruments"][0]["trading_state"] == "emergency_closed"
    for verb in ("halt PLANNED", "emergency-close PLANNED --yes"):
        with refused("the exchange does not list PLANNED: `exchange config apply`"):
            operator(f"market {verb}")


def protect_leaves_its_band(operator: Operator) -> None:
    operator("market open GONE")
    assert operator("market protect") == {"bands": {}, "canceled": 0}
    text = operator.source.read_text()
    operator.source.write_text(text + '\n[[instruments]]\nsymbol = "GONE"\n')
    assert operator("market protect")["bands"] == {"GONE": None}
    operator.source.write_text(text)


def counting_starts_with_cash_accounts(operator: Operator) -> None:
    operator("accounts add ACC78 --firm FIRM77")
    operator("market end-day")
    rows = operator.file("account,symbol,quantity,price\nACC77,GONE,10,40.00\n")
    assert operator(f"risk start --positions {rows}")["not_in_the_file"] == ["ACC77", "ACC78"]
    for name in ("ACC77", "ACC78"):
        shown = operator(f"accounts show {name}")
        assert (shown["type"].lower(), shown["available"]) == ("cash", 0)


def the_account_verbs_find_the_account(operator: Operator) -> None:
    assert operator("accounts deposit ACC77 100.00")["cash"] == 100_0000
    assert operator("accounts withdraw ACC77 40.00")["cash"] == 60_0000
    assert operator("accounts change ACC77 --max-order-quantity 7")["max_order_quantity"] == 7
    operator("accounts type ACC77 margin")
    operator("accounts locate ACC77 GONE 30")
    rows = operator.file("account,symbol,quantity,price\nACC77,GONE,5,40.00\n")
    operator(f"accounts import-positions {rows}")
    shown = operator("accounts show ACC77")
    position = shown["positions"][0]
    assert (shown["type"].lower(), position["quantity"], position["located"]) == ("margin", 15, 30)
    assert "ACC77" in [row["account"] for row in operator("accounts list")["accounts"]]
    assert operator("risk set FIRM77 --firm --max-orders 9")["limits"] == {"max_orders": 9}
    assert operator("risk restrict ACC77 GONE")["restricted"] == ["GONE"]
    assert operator("risk protect-quotes ACC77 --symbol GONE --shares 5")["is_protected"]
    assert operator("risk show ACC77")["quote_protection"][0]["symbol"] == "GONE"
    operator("users add una --account ACC77")
    assert [row["account"] for row in operator("users list")] == ["ACC77"]


def the_session_verbs_find_the_session(operator: Operator) -> None:
    assert {"MEMBER77", "OUCH77"} <= {row["comp_id"] for row in operator("sessions")}
    assert operator("sessions --reset MEMBER77")["gateway"] == "gateway-fix"
    for name in ("MEMBER77", "OUCH77"):
        with refused(f"{name} is not connected"):
            operator(f"sessions --disconnect {name}")
        operator(f"kill-switch --session {name} --symbol GONE")
    assert {"MEMBER77", "OUCH77"} <= {row["name"] for row in operator("kill-switch --list")}
    with refused("NOBODY", code=2):
        operator("sessions --reset NOBODY")


def corporate_actions_find_the_instrument(operator: Operator) -> None:
    assert operator("instruments change GONE --lot-size 5")["lot_size"] == 5
    operator("market split GONE 2 1")
    assert operator("instruments dividend GONE 1.00")["paid"] == 30_0000
    assert operator("instruments convert GONE INTO 1 3")["positions"] == 1
    assert operator("instruments expire INTO --cash 2.00 --force")["paid"] == 20_0000
    operator("instruments delist INTO")
    assert operator("market status INTO")["instruments"][0]["trading_state"] == "halted"
    for symbol in ("GONE", "INTO"):
        assert operator(f"market status {symbol}")["instruments"][0]["has_ended"]
        with refused(f"{symbol} has ended"):
            operator(f"market open {symbol}")


@pytest.mark.embedded
async def test_verbs_ask_the_exchange(tmp_path: Path) -> None:
    changes = {"risk.enabled": "false"}
    async with embedded_exchange(tmp_path / "x", changes, more=FORGOTTEN) as local:
        source = local.config.source
        source.write_text(source.read_text().replace(FORGOTTEN, NOT_APPLIED))
        for story in (
            the_market_verbs_find_the_instrument,
            protect_leaves_its_band,
            counting_starts_with_cash_accounts,
            the_account_verbs_find_the_account,
            the_session_verbs_find_the_session,
            corporate_actions_find_the_instrument,
        ):
            story(Operator(source))
