"""Verbs whose commands continue in later log entries, on an exchange that runs."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.embedded import embedded_exchange
from support.typing_operator import Operator

NAMES = [f"H{number}" for number in range(1_200)]


def the_verbs_report_the_whole_result(operator: Operator) -> None:
    table = '\n[[accounts]]\naccount = "{}"\nfirm = "RETAIL"\ntype = "margin"\n'
    with operator.source.open("a") as file:
        file.writelines(map(table.format, NAMES))
    assert len(operator("apply")["accounts"]) == len(NAMES)
    rows = "".join(f"{name},AAPL,3,90.00\n" for name in NAMES)
    positions = operator.file("account,symbol,quantity,price\n" + rows)
    operator(f"accounts import-positions {positions}")
    operator("market close AAPL")

    done = operator("instruments dividend AAPL 2.00")
    assert (done["positions"], done["paid"]) == (len(NAMES), len(NAMES) * 6_0000)
    assert done["effect"]["long"]["cash"] == done["paid"]
    assert operator(f"accounts show {NAMES[-1]}")["realized"] == 6_0000
    assert operator("audit list")[-1]["outcome"] == "carried out"

    operator("approvals require 2")
    (number,) = operator("market split AAPL 2 1")["waits_for_approval"]
    assert operator("audit list")[-1]["change"] == number
    operator(f"approvals approve {number}", name="bob")
    assert operator(f"accounts show {NAMES[-1]}")["positions"][0]["quantity"] == 6
    assert operator("audit list")[-1]["approved_by"] == "bob"


@pytest.mark.embedded
async def test_an_action_on_many_holders(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path / "x") as local:
        the_verbs_report_the_whole_result(Operator(local.config.source))
