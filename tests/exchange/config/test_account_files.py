"""Files of positions and of securities, as back offices export them."""

from __future__ import annotations

from pathlib import Path

import pytest

from replicated_exchange.exchange.commands.accounts.accounts import read_positions
from replicated_exchange.exchange.commands.market.instruments import read_securities
from replicated_exchange.exchange.config.csv_file import read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import read_table
from replicated_exchange.exchange.config.members import AccountSection
from replicated_exchange.oms.accounts.limits import AccountType

HEADER = "account,symbol,quantity,price\n"


def saved(folder: Path, text: str) -> Path:
    path = folder / "list.csv"
    path.write_text(text)
    return path


@pytest.mark.parametrize(
    ("cells", "quantity", "cost"),
    [
        ("-1200,10.50", -1_200, -12_600_0000),
        ("(1200),10.50", -1_200, -12_600_0000),
        ("1200-,10.50", -1_200, -12_600_0000),
        ("3,33.333333333", 3, 100_0000),
        ("7,0", 7, 0),
    ],
)
def test_a_position_has_the_shares_and_the_cost_of_its_line(
    tmp_path: Path, cells: str, quantity: int, cost: int
) -> None:
    found = read_positions(saved(tmp_path, f"{HEADER}ACC1,AAPL,{cells}"))
    assert list(found.values()) == [("ACC1", "AAPL", quantity, cost)]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (f"{HEADER}ACC1,AAPL,100,", "line 2.price: is missing"),
        ("account,symbol,price\nACC1,AAPL,10", "line 2.quantity: is missing"),
        (f"{HEADER}ACC1,AAPL,1,10\nTotal,,1,10", "looks like a line of totals"),
        (HEADER, "has a header but no rows"),
        (f"{HEADER}ACC1,AAPL,1.5,10", "is not a whole number"),
        (f"{HEADER}ACC1,AAPL,999999999999,999", "the shares cost more than"),
        ("account,symbol,quantity,price,\nACC1,AAPL,1,10,short", "in a column without a name"),
    ],
)
def test_a_position_that_is_not_clear_is_refused(tmp_path: Path, text: str, said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        read_positions(saved(tmp_path, text))


def test_a_security_has_only_the_terms_that_its_line_names(tmp_path: Path) -> None:
    text = "Symbol;Margin bps;Hard to borrow\nAAPL;;Yes\nMSFT;3000;FALSE\n"
    found = {symbol: terms for symbol, (_, terms) in read_securities(saved(tmp_path, text)).items()}
    assert found == {
        "AAPL": {"hard_to_borrow": True},
        "MSFT": {"margin_bps": 3_000, "hard_to_borrow": False},
    }
    with pytest.raises(ConfigError, match="'AAPL' appears twice"):
        read_securities(saved(tmp_path, text + "AAPL;1;no"))


def test_the_type_of_an_account_may_have_capitals(tmp_path: Path) -> None:
    ((place, table),) = read_csv_members(
        saved(tmp_path, "account,type\nACC1,Margin"), AccountSection, "account"
    )
    assert read_table(place, AccountSection, table).type is AccountType.MARGIN


@pytest.mark.parametrize(
    ("last", "names"),
    [("Total,", None), ("TOTAL,30", None), ("TOTAL,7", ["A", "B", "TOTAL"]), ("```", ["A", "B"])],
)
def test_a_line_of_sums_does_not_become_an_account(
    tmp_path: Path, last: str, names: list[str] | None
) -> None:
    path = saved(tmp_path, f"account,cash\nA,10\nB,20\n{last}\n")
    if names is None:
        with pytest.raises(ConfigError, match=r"line 4.* looks like a line of totals"):
            read_csv_members(path, AccountSection, "account")
    else:
        found = read_csv_members(path, AccountSection, "account")
        assert [table["account"] for _, table in found] == names
