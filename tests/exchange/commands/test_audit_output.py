"""`exchange audit list` on a narrow terminal and in a spreadsheet."""

import csv
import io

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.exchange.commands.audit.audit import paragraphs
from replicated_exchange.exchange.terminal.table_style import styled


def test_a_long_action_gets_the_whole_width():
    columns = "time", "operator", "action", "reason", "outcome"
    row = "09:30:00", "olga", "competition teams: Bulls (BULLS); Bears (BEARS)", "new", "refused"
    assert paragraphs(styled("operators", columns, [row], lambda: None), 40) == [
        "operators",
        "09:30:00  olga  refused",
        "    competition teams: Bulls (BULLS);",
        "      Bears (BEARS)",
        "    reason: new",
    ]


@pytest.mark.embedded
async def test_the_table_has_no_empty_column_and_the_csv_no_formula(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        await exchange.verb("market", "halt", "AAPL", "--reason", "=1+1")
        headings = (await exchange.output("audit", "list")).splitlines()[1]
        assert headings.split() == ["time", "operator", "action", "reason", "outcome"]
        *_, row = csv.DictReader(io.StringIO(await exchange.output("audit", "list", "--csv")))
        assert row["action"].startswith("market halt AAPL")
        assert (row["reason"], row["certificate"], row["outcome"]) == ("'=1+1", "", "carried out")
        assert "--csv or --json" in await exchange.refusal(
            "audit", "list", "--csv", "--json", code=2
        )
