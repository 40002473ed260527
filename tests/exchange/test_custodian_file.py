"""Statements as custodians and banks write them."""

import pytest

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.records.custodian_file import (
    read_account_names,
    read_asset_names,
    read_statement,
)

SYMBOLS, ACCOUNTS = ("AAPL", "MSFT", "TOTAL"), ("ACC1", "ACC2")
CASH = {("ACC1", ""): 12_500_7500, ("ACC2", ""): -1_003_5000}
ALL = CASH | {("ACC1", "AAPL"): 1_200, ("ACC2", "MSFT"): -40}
HEAD = "date,account,asset,quantity\n"


@pytest.fixture
def file(tmp_path):
    def write(text, encoding="utf-8"):
        (path := tmp_path / "s.csv").write_bytes(text.encode(encoding))
        return path

    return write


def read(path, **options):
    return read_statement(path, SYMBOLS, accounts=ACCOUNTS, **options)


FORMS = {
    "a report with a title, values, sums and a footer": (
        "Statement of holdings\r\nAccount: all\r\n\r\n"
        "As of Date,Account No.,Symbol,Description,Quantity,Price,Amount\r\n"
        '01/15/2027,ACC1,AAPL,"Apple, Inc.","1,200",$10.00,"$12,000.00"\r\n'
        '01/15/2027,ACC1,Cash,Sweep,,,"$12,500.75"\r\n'
        '01/15/2027,ACC1,Total,,,,"$24,500.75"\r\n'
        "01/15/2027,acc2,msft,Microsoft,(40),$1.00,($40.00)\r\n"
        '01/15/2027,ACC2,CASH,Sweep,0,,"($1,003.50)"\r\n'
        'Grand Total,,,,,,"$23,457.25"\r\n'
        "Please report any error within 10 days.\r\n"
    ),
    "a European spreadsheet": (
        "\ufeffDate;Account;Instrument;Balance\n15.01.2027;ACC1;AAPL;1.200\n"
        "15.01.2027;ACC1;EUR;12.500,75\n15.01.2027;ACC2;MSFT;40-\n15.01.2027;ACC2;EUR;1.003,50-\n"
    ),
    "signs in a column, and lots on lines of their own": (
        "Business Date|Acct|Ticker|CCY|Qty|D/C\n20270115|ACC1|AAPL|USD|700|C\n"
        "20270115|ACC1|AAPL|USD|500|C\n20270115|ACC1||USD|12500.75|C\n"
        "20270115|ACC2|MSFT|USD|40|D\n20270115|ACC2||USD|1003.50|D\n"
    ),
    "traded beside settled quantities, by ISIN": (
        "Date,Account,ISIN,Currency,Quantity,Settled Quantity\n15-Jan-27,ACC1,US1,USD,1300,1200\n"
        "15-Jan-27,ACC2,US2,USD,0,-40\n15-Jan-27,ACC1,,USD,1,12500.75\n15-Jan-27,ACC2,,USD,1,-1003.5"
    ),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_each_form_gives_the_same_balances(file, form, encoding):
    path = file(FORMS[form].lstrip("\ufeff" * (encoding == "utf-16")), encoding)
    assert read(path, names={"US1": "AAPL", "US2": "MSFT"}) == (2027_01_15, ALL)


def test_a_bank_names_no_asset_and_may_send_several_dates(file):
    path = file(
        "Value Date,Account Number,Closing Balance\n2027-01-14,ACC1,1.00\n"
        '2027-01-15,ACC1,"12,500.75 CR"\n2027-01-15,ACC2,"1,003.50 DR"\n'
    )
    assert read(path, on_date=2027_01_15) == (2027_01_15, CASH)
    with pytest.raises(ConfigError, match=r"line 3.date: '2027-01-15' follows '2027-01-14'"):
        read(path)


def test_a_date_that_may_be_two_needs_the_operator(file):
    path = file(f"{HEAD}03/04/2027,ACC1,TOTAL,5\n")
    with pytest.raises(ConfigError, match="may be 2027-03-04 or 2027-04-03"):
        read(path)
    assert read(path, on_date=2027_04_03) == (2027_04_03, {("ACC1", "TOTAL"): 5})


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("2027-01-15,ACC2,MSFT,n/a", "'n/a' is not a number"),
        ("2027-01-15,ACC2,MSFT,", "is missing"),
        ("2027-01-15,ACC2,MSFT,1,200", "has 5 values"),
        ("2027-01-15,,MSFT,1", "has no account"),
        ("2027-01-15,ACC2,,1", "has no asset"),
        ("2027-02-30,ACC2,MSFT,1", "is not a date"),
        ("2027-01-15,ACC2,EUR,1", "one currency"),
        ("2027-01-15,ACC1,USD,99999999999999", "too large for an account"),
    ],
)
def test_a_wrong_line_is_named(file, line, problem):
    with pytest.raises(ConfigError, match=f"s.csv, line 3.*{problem}"):
        read(file(f"{HEAD}2027-01-15,ACC1,USD,10\n{line}\n2027-01-15,ACC1,AAPL,1\n"))


def test_shares_are_never_taken_for_cash(file):
    with pytest.raises(ConfigError, match="names no asset"):
        read(file("date,account,wkn,shares\n2027-01-15,ACC1,865985,5\n"))
    with pytest.raises(ConfigError, match=r"line 2.*either may be the cash"):
        read(file("date,account,asset,quantity,amount\n2027-01-15,ACC1,CASH,1,500.00\n"))


def test_lists_of_the_names_of_another_party(file):
    path = file("account;their account\nACC1;007\nACC2;007\n")
    assert read_account_names(path, ACCOUNTS, print) == {"ACC1": "007", "ACC2": "007"}
    path = file("Ticker,ISIN\nAAPL,US1\nCASH,SWEEP\n")
    assert read_asset_names(path, SYMBOLS, print) == {"US1": "AAPL", "SWEEP": "CASH"}
    for line, problem in [("ACC3,1", "no account"), ("ACC1,2", "earlier line"), ("ACC2,", "needs")]:
        with pytest.raises(ConfigError, match=f"line 3.*{problem}"):
            read_account_names(file(f"account,their_account\nACC1,1\n{line}\n"), ACCOUNTS, print)


@pytest.mark.parametrize(
    "text",
    [
        "Account,Description,Balance\nACC1,Opening,1000.00\nACC1,Charge,939.70\n",
        "Account,Symbol,Closing Balance\nACC1,AAPL,100\nacc1,AAPL,60\n",
    ],
)
def test_running_balances_are_not_added(file, text):
    with pytest.raises(ConfigError, match=r"line 3.*a second balance of ACC1"):
        read(file(text), on_date=2027_01_15)


@pytest.mark.parametrize(("currency", "count"), [("EUR", 1), ("USD", 0)])
def test_another_currency_gets_a_warning(file, currency, count):
    warnings = []
    read(file(f"{HEAD}2027-01-15,ACC1,{currency},10\n"), warn=warnings.append)
    assert sum("unconverted" in each for each in warnings) == count


SHARES = "Account,Symbol,Quantity"


def balances(path, **options):
    return read(path, on_date=2027_01_15, **options).balances


@pytest.mark.parametrize(
    ("heading", "plus", "minus"),
    [
        ("Debit/Credit Indicator", "CRDT", "DBIT"),
        ("CdtDbtInd", "CRDT", "DBIT"),
        ("Side", "Long", "Short"),
        ("D/C,Long/Short", "C,", ",S"),
    ],
)
def test_a_column_of_signs_is_read(file, heading, plus, minus):
    path = file(f"{SHARES},{heading}\nACC1,AAPL,5,{plus}\nACC2,AAPL,7,{minus}\n")
    assert balances(path) == {("ACC1", "AAPL"): 5, ("ACC2", "AAPL"): -7}


def test_doubtful_signs_need_the_operator(file):
    path = file(f"{SHARES},Term\nACC1,AAPL,5,Short\n")
    with pytest.raises(ConfigError, match="'Term' has 'short', which may be the sign"):
        balances(path)
    assert balances(path, columns=["sign=Term"]) == {("ACC1", "AAPL"): -5}
    assert balances(path, columns=["skip=Term"]) == {("ACC1", "AAPL"): 5}
    with pytest.raises(ConfigError, match="two signs that differ"):
        balances(file(f"{SHARES},Side,D/C\nACC1,AAPL,5,Long,D\n"))


@pytest.mark.parametrize(
    "line",
    [
        *("Total,,5", "TOTAL,AAPL,5", "ACC1 Total,,5", "Subtotal for ACC1:,,5", ",AAPL Total,5"),
        *("ACC1,Account Total,5", "ACC1,,5,Total", "Page 1 of 2", f"{SHARES},Name"),
        f"\fHoldings,Page 2\n{SHARES},Name",
    ],
)
def test_sums_and_page_headers_are_skipped(file, line):
    text = f"Holdings,Page 1\n{SHARES},Name\nACC1,AAPL,5\n{line}\nACC2,TOTAL,7,Total\n{line}\n"
    assert balances(file(text)) == {("ACC1", "AAPL"): 5, ("ACC2", "TOTAL"): 7}


def test_a_name_with_the_word_total_is_no_sum(file):
    path = file("Account,Balance\nTotal Return Fund,1\nACC1,2\nACC1 Total,2\nTotal,3\n")
    assert balances(path) == {("Total Return Fund", ""): 1_0000, ("ACC1", ""): 2_0000}


@pytest.mark.parametrize(
    ("title", "count"),
    [
        ("Holdings as of 2026-12-24", 1),
        ("As of December 24, 2026; sent 2027-01-15", 1),
        ("Statement date:,24-Dec-26", 1),
        ("Holdings as of 15.01.2027", 0),
        ("From 01/01/2027 to 01/15/2027", 0),
        ("Client 12345678, printed on 2027-01-16", 0),
    ],
)
def test_a_title_with_another_date_gets_a_warning(file, title, count):
    warnings = []
    balances(file(f"{title}\n{SHARES}\nACC1,AAPL,5\n"), warn=warnings.append)
    assert sum("the title has the date" in each for each in warnings) == count


def test_a_file_for_excel_on_windows(file):
    text = f'Dépôt\n{SHARES},Libellé\n="ACC1","=""AAPL""",="5",Société\n'
    assert balances(file(text, "cp1252")) == {("ACC1", "AAPL"): 5}
    with pytest.raises(ConfigError, match=r"line 4.account.*save the file as UTF-8"):
        balances(file(f"{text}René,AAPL,1\n", "cp1252"))


def test_an_opening_balance_is_never_compared(file):
    assert balances(file(f"{SHARES},Opening Balance\nACC1,AAPL,5,4\n")) == {("ACC1", "AAPL"): 5}
    with pytest.raises(ConfigError, match="no quantity and no closing balance"):
        balances(file("Account,Opening Balance\nACC1,4\n"))
