"""The verbs for accounts, instruments and limits, on an exchange that runs."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.embedded import embedded_exchange
from support.typing_operator import Operator, refused

from replicated_exchange.exchange.commands.accounts import accounts


def counting_starts_with_a_whole_file_or_not_at_all(operator: Operator) -> None:
    good = "account,symbol,quantity,price\nACC1,AAPL,10,90.00\n"
    with refused("type `exchange market end-day` first"):
        operator("risk start")
    operator("market end-day")
    with refused("line 3: there is no account NONE", code=2):
        operator(f"risk start --positions {operator.file(good + 'NONE,AAPL,1,1.00')}")
    assert operator(f"risk start --positions {operator.file(good)}")["positions"] == 1
    operator("instruments dividend AAPL 2.00")
    shown = operator("accounts show ACC1")
    assert (shown["realized"], shown["unrealized"]) == (20_0000, 80_0000)
    assert shown["positions"][0]["average_cost"] == 90_0000


def reference_data_changes_one_by_one_and_from_files(operator: Operator) -> None:
    assert operator("accounts add NEW --firm F7 --cash 10.50")["available"] == 10_5000
    assert operator("accounts change ACC2 --max-order-quantity 5")["max_order_quantity"] == 5
    assert operator("audit list")[-1]["action"].startswith("accounts change ACC2 --max-order-qu")
    assert operator("instruments change MSFT --lot-size 100")["lot_size"] == 100
    undone = operator("apply --changes")
    assert (undone["changed_accounts"], undone["changed_instruments"]) == (["ACC2"], ["MSFT"])
    operator("instruments add NEWCO --reference-price 25 --margin-bps 5000")
    assert operator("market halt NEWCO")["changed"] == ["NEWCO"]  # the file does not have it
    assert operator("market close NEWCO")["changed"] == ["NEWCO"]
    terms = operator.file("symbol,sector,restricted\nNEWCO,Oil,yes")
    operator(f"instruments import-risk {terms}")
    new = operator("instruments list")[-1]
    assert (new["sector"], new["margin_bps"], new["status"]) == ("Oil", 5_000, "SUSPENDED")


def the_smallest_trade_that_moves_a_mark_is_a_setting(operator: Operator) -> None:
    shown = {"min_value": 1_000_0000, "firms": 3, "total": 0, "instruments": []}
    assert operator("risk marks") == shown | {"quote_s": 10, "credit_step_bps": 1_000}
    changed = operator("risk marks --quote-s 5 --credit-step-bps 500")
    assert changed == shown | {"quote_s": 5, "credit_step_bps": 500}
    assert operator("risk marks --min-value 2500.50")["min_value"] == 2_500_5000
    assert operator("risk marks --min-value 0")["min_value"] == 0


def a_restricted_list_leaves_a_kill_switch(operator: Operator) -> None:
    operator("kill-switch --firm F7 --symbol MSFT")
    with refused("nothing is changed, because the kill switch stops F7 in"):
        operator("risk restrict F7 --firm AAPL MSFT")
    with refused("nothing is lifted"):
        operator("risk restrict F7 --firm AAPL --lift")
    operator("kill-switch --everybody --symbol NEWCO")
    with refused("the kill switch stops everybody in NEWCO"):
        operator("instruments change NEWCO --restricted --margin-bps 6000")
    assert operator("instruments list")[-1]["margin_bps"] == 5_000
    assert operator("risk restrict F7 --firm AAPL")["restricted"] == ["AAPL"]
    assert operator("risk restrict F7 --firm AAPL MSFT --lift")["restricted"] == []
    stopped = [row for row in operator("kill-switch --list") if row["name"] == "F7"]
    assert [(row["symbol"], row["status"]) for row in stopped] == [("MSFT", "HALTED")]


def a_call_ends_with_the_amount_that_is_shown(operator: Operator) -> None:
    operator("accounts add M --firm F7 --type margin --cash 0.003")
    rows = operator.file("account,symbol,quantity,price\nM,AAPL,1,1.00\n")
    operator(f"accounts import-positions {rows}")
    raised = operator.text("instruments change AAPL --margin-bps 20000")
    [call] = operator("risk calls")["calls"]
    assert call["amount"] % 100 == 70
    due = f"{(call['amount'] + 30) / 10_000:,.2f}"
    assert f"{due} are due" in raised
    assert due in operator.text("risk calls")
    assert "nothing is changed" in operator.text("instruments change AAPL --margin-bps 20000")
    operator(f"accounts deposit M {due}")
    assert operator("risk calls")["calls"] == []
    operator("accounts add P --firm F7")
    assert operator("accounts deposit P 99.703")["cash"] == 99_7030
    operator("accounts transfer P M --cash 0.0001")
    assert "99.7029" in operator.text("accounts show P")
    assert operator("accounts withdraw P 99.7029")["cash"] == 0


def all_parts_of_a_file_wait_for_the_second_operator(operator: Operator) -> None:
    operator.source.write_text(operator.source.read_text() + "\n[operators]\napprovals = 2\n")
    operator("apply")
    rows = operator.file("account,symbol,quantity,price\n" + "NEW,MSFT,1,50.00\n" * 3)
    assert operator(f"accounts import-positions {rows}") == {"waits_for_approval": [1, 2]}
    with refused("nothing was booked; --yes"):
        operator(f"accounts import-positions {rows}")
    operator("approvals approve 1 2", "bob")
    assert operator("accounts show NEW")["positions"][0]["quantity"] == 3
    saved_again = operator.file("Account;Ticker;Shares;Average cost\nNEW;MSFT;1;$50\n")
    with refused("nothing was booked; --yes"):
        operator(f"accounts import-positions {saved_again}")
    assert operator(f"accounts import-positions {saved_again} --yes") == {"waits_for_approval": [3]}


@pytest.mark.quick
@pytest.mark.embedded
async def test_an_operator_runs_the_accounts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(accounts, "_TOGETHER", 2)

    async with embedded_exchange(tmp_path / "x", {"risk.enabled": "false"}) as local:
        for story in (
            counting_starts_with_a_whole_file_or_not_at_all,
            reference_data_changes_one_by_one_and_from_files,
            the_smallest_trade_that_moves_a_mark_is_a_setting,
            a_restricted_list_leaves_a_kill_switch,
            a_call_ends_with_the_amount_that_is_shown,
            all_parts_of_a_file_wait_for_the_second_operator,
        ):
            story(Operator(local.config.source))
