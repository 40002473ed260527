"""Files in the layouts that brokers and banks offer for download."""

from decimal import Decimal

import pytest

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.records.custodian_file import read_statement

DAY = 2027_03_04
HELD = {("ACC1", "AAPL"): 100, ("ACC1", "MSFT"): -40, ("ACC1", ""): 12_500_7500}
CASH = {("ACC1", ""): 12_500_7500}


@pytest.fixture
def read(tmp_path):
    def read(text, **options):
        (path := tmp_path / "s.csv").write_text(text)
        options = {"accounts": ("ACC1", "ACC2"), "on_date": DAY} | options
        return read_statement(path, ("AAPL", "MSFT"), **options)

    return read


SCHWAB_TABLE = """\
"Symbol","Description","Qty (Quantity)","Price","Mkt Val (Market Value)","Ratings","Asset Type",
"AAPL","APPLE INC","100","10.00","$1,000.00","D","Equity",
"MSFT","MICROSOFT CORP","-40","20.00","-$800.00","C","Equity",
"SNXXX","A MONEY MARKET FUND","2,000","1.00","$2,000.00","--","Cash and Money Market",
"Cash & Cash Investments","--","--","--","$10,500.75","--","Cash and Money Market",
"Positions Total","","--","--","$12,700.75","--","--",
"""
SCHWAB = f'"Positions for account Trust ...417 as of 06:10 PM ET, 2027/03/04"\n\n{SCHWAB_TABLE}'
FIDELITY = """\
Account Number,Account Name,Symbol,Description,Quantity,Last Price,Current Value,Type
Z0417,Trust,SPAXX**,HELD IN MONEY MARKET,,,$12500.75,Cash,
Z0417,Trust,AAPL,APPLE INC,70,$10.00,$700.00,Cash,
Z0417,Trust,AAPL,APPLE INC,30,$10.00,$300.00,Margin,
Z0417,Trust,MSFT,MICROSOFT CORP,-40,$20.00,-$800.00,Short,
Z0417,Trust,Pending activity,,,,-$310.00,,

"These figures are for your own use, and they may change."

Our services are offered by our firm, 1 Main Street, Boston

"Date downloaded Mar-05-2027 8:02 a.m ET"
"""
VANGUARD = """\
Account Number,Investment Name,Symbol,Shares,Share Price,Total Value,
40417,APPLE INC,AAPL,100,10,1000,
40417,MICROSOFT CORP,MSFT,-40,20,-800,
40417,FEDERAL MONEY MARKET FUND,VMFXX,12475.75,1,12475.75,
40417,CASH,null,25,1,25,



Account Number,Trade Date,Settlement Date,Transaction Type,Investment Name,Symbol,Shares,Net Amount,
40417,2027-03-01,2027-03-02,Buy,APPLE INC,AAPL,100.00000,-1000.0,

Plan,Source,Vesting
Savings,Employer,3 years
"""
FLEX = """\
"ClientAccountID","CurrencyPrimary","AssetClass","Symbol","ReportDate","Quantity","Side","LevelOfDetail"
"U417","USD","STK","AAPL","20270304","100","Long","SUMMARY"
"U417","USD","STK","AAPL","20270304","60","Long","LOT"
"U417","USD","STK","AAPL","20270304","40","Long","LOT"
"U417","USD","STK","MSFT","20270304","-40","Short","SUMMARY"
"U417","USD","STK","MSFT","20270304","-40","Short","LOT"
"ClientAccountID","CurrencyPrimary","Symbol","TradeID","TradeDate","Quantity","Buy/Sell"
"U417","USD","AAPL","81","20270301","60","BUY"
"ClientAccountID","CurrencyPrimary","FromDate","ToDate","Deposits","EndingCash","EndingSettledCash"
"U417","BASE_SUMMARY","20270301","20270304","5","12190.75","12500.75"
"U417","EUR","20270301","20270304","0","0","0"
"U417","USD","20270301","20270304","5","12190.75","12500.750000001"
"""
ACTIVITY = """\
Statement,Header,Field Name,Field Value
Statement,Data,Period,"March 1, 2027 - March 4, 2027"
Statement,Data,WhenGenerated,"2027-03-05, 07:00:00 EST"
Account Information,Header,Field Name,Field Value
Account Information,Data,Account,U417
Cash Report,Header,Currency Summary,Currency,Total,Securities,Futures,
Cash Report,Data,Starting Cash,Base Currency Summary,9000,9000,0,
Cash Report,Data,Ending Cash,Base Currency Summary,12190.75,12190.75,0,
Cash Report,Data,Ending Settled Cash,Base Currency Summary,12500.75,12500.75,0,
Open Positions,Header,DataDiscriminator,Asset Category,Currency,Symbol,Open,Quantity,Value,Code
Open Positions,Data,Summary,Stocks,USD,AAPL,-,100,1000,
Open Positions,Data,Lot,Stocks,USD,AAPL,"2027-03-01, 10:00:00",100,1000,ST
Open Positions,Data,Summary,Stocks,USD,MSFT,-,-40,-800,
Open Positions,Total,,Stocks,USD,,,,200,
Trades,Header,DataDiscriminator,Asset Category,Currency,Symbol,Date/Time,Quantity
Trades,Data,Order,Stocks,USD,AAPL,"2027-03-01, 10:00:00",100
"""
CHASE = """\
Details,Posting Date,Description,Amount,Type,Balance,Check or Slip #
DEBIT,03/05/2027,"CARD PAYMENT",-9.00,DEBIT_CARD, ,,
DEBIT,03/05/2027,"WIRE FEE",-15.00,FEE_TRANSACTION,12485.75,,
DEBIT,03/04/2027,"WIRE OUT",-500.00,WIRE_OUTGOING,12500.75,,
CREDIT,03/04/2027,"WIRE IN",3000.00,WIRE_INCOMING,13000.75,,
CREDIT,03/01/2027,"WIRE IN",10000.75,WIRE_INCOMING,10000.75,,
"""
WITH_A_SUMMARY = """\
Description,,Summary Amt.
Beginning balance as of 02/26/2027,,"13,000.75"
Total debits,,"-500.00"
Ending balance as of 03/04/2027,,"12,500.75"

Date,Description,Amount,Running Bal.
02/26/2027,Beginning balance as of 02/26/2027,,"13,000.75"
03/02/2027,Rent,-250.00,"12,750.75"
03/02/2027,Rent,-250.00,"12,500.75"
"""
IN_TWO_COLUMNS = """\
Date;Text;Paid out;Paid in;Balance
04.03.2027;Charge;0,25;;12.500,75
04.03.2027;Wire;;501,00;12.501,00
"""


@pytest.mark.parametrize(
    ("text", "balances"),
    [
        *((text, HELD) for text in (SCHWAB, FIDELITY, VANGUARD, FLEX, ACTIVITY)),
        (f'"BOF","U417"\n"BOS","POST"\n{FLEX}"EOS","POST","5"\n"EOF"\n', HELD),
        (f"Our broker\n\n{ACTIVITY}", HELD),
        (f'{SCHWAB}"Futures Cash","--","--","--","$0.00"\n', HELD | {("ACC1", "Futures Cash"): 0}),
        *((text, CASH) for text in (CHASE, WITH_A_SUMMARY, IN_TWO_COLUMNS)),
    ],
    ids=range(11),
)
def test_a_download_needs_only_the_name_of_its_account(read, text, balances):
    assert read(text, account="ACC1") == (DAY, balances)
    assert read(text.replace("\n", "\r\n"), account="ACC1") == (DAY, balances)


@pytest.mark.parametrize("text", [SCHWAB, FLEX, ACTIVITY, IN_TWO_COLUMNS], ids=range(4))
def test_the_date_is_that_of_the_lines_or_of_the_title(read, text):
    assert read(text, account="ACC1", on_date=0).date == DAY


def test_the_day_of_a_download_is_not_that_of_its_balances(read):
    with pytest.raises(ConfigError, match=r"has no dates.*--date"):
        read(FIDELITY, on_date=0)


def test_all_that_is_left_out_or_added_is_named(read):
    warnings = []
    for text in (FIDELITY, VANGUARD, ACTIVITY):
        read(text, account="ACC1", warn=warnings.append)
    for part in (
        *("line 6: skipped the pending", "footer from line 8", "SPAXX** is a money market sweep"),
        *("line 4: added to this line of ACC1 in AAPL", "skipped the sections Trades"),
        *("skipped table 2 (line 9), which lists movements", "skipped table 3 (line 12)"),
    ):
        assert any(part in each for each in warnings), part


def test_each_table_may_have_its_account_in_its_title(read):
    text = f"All positions\n\nTrust ...417\n{SCHWAB_TABLE}\nFund ...902\n{SCHWAB_TABLE}"
    found = read(text, accounts=("...417", "...902")).balances
    assert found == {(name, key[1]): n for key, n in HELD.items() for name in ("...417", "...902")}
    assert read(text, account="ACC1", tables=[2]).balances == HELD
    with pytest.raises(ConfigError, match=r"table 1 \(line 4\) and table 2.*two accounts"):
        read(text, account="ACC1")
    with pytest.raises(ConfigError, match=r"line 4.*no column names the account.*--account NAME"):
        read(text)


@pytest.mark.parametrize(
    "text",
    [
        "Account,Balance\nACC2,5\n",
        "Account,Balance\n417,5\n902,5\n",
        "Holdings of ACC2\nSymbol,Quantity\nAAPL,5\n",
    ],
)
def test_the_option_does_not_take_the_balances_of_another_account(read, text):
    with pytest.raises(ConfigError, match="--account is for a file of ACC1 alone"):
        read(text, account="ACC1")


LOTS = "Account,Symbol,Quantity,Date Acquired\n"


@pytest.mark.parametrize(
    ("lines", "shares"),
    [
        ("100,\n60,2026-01-05\n40,2026-02-05", 100),
        ("60,2026-01-05\n60,Various", 60),
        ("50,2026-01-05\n50,2026-02-05", 100),
        ("60,\n40,", 100),
    ],
)
def test_lots_count_once(read, lines, shares):
    text = LOTS + "".join(f"ACC1,AAPL,{line}\n" for line in lines.splitlines())
    assert read(text).balances == {("ACC1", "AAPL"): shares}


@pytest.mark.parametrize("quantities", [(60, 40, 100), (100, 100)])
def test_a_line_that_may_be_a_sum_needs_the_operator(read, quantities):
    text = LOTS + "".join(f"ACC1,AAPL,{each},\n" for each in quantities)
    with pytest.raises(ConfigError, match=r"may be their sum or a copy.*--add-lines"):
        read(text)
    assert read(text, adds_lines=True).balances == {("ACC1", "AAPL"): 200}


def test_lots_that_contradict_their_sum_are_refused(read):
    with pytest.raises(ConfigError, match=r"line 2.*has 100 for U417 in AAPL, and its lots 101"):
        read(FLEX.replace('"60","Long"', '"61","Long"'))


def test_two_tables_with_one_balance_are_never_added(read):
    text = f"Account,Symbol,Quantity\nACC1,AAPL,100\n\nLots\n{LOTS}ACC1,AAPL,70,2026-01-05\n"
    with pytest.raises(ConfigError, match=r"line 6.*so has table 1.*--table 1 or --table 2"):
        read(text)
    assert read(text, tables=[1]).balances == {("ACC1", "AAPL"): 100}
    with pytest.raises(ConfigError, match="has no table 3"):
        read(text, tables=[3])


def test_a_fraction_is_read(read):
    text = (
        "Account,Symbol,Quantity,Value\nACC1,VOO,2.543,$694.67\nACC1,AAPL,99.5,\nACC1,AAPL,0.5,\n"
    )
    assert read(text).balances == {("ACC1", "VOO"): Decimal("2.543"), ("ACC1", "AAPL"): 100}


@pytest.mark.parametrize(
    "text",
    [
        "Date,Account,Description,Amount\n2027-03-04,ACC1,Wire,500.00\n",
        "Date,Account,Payee,Amount\n2027-03-04,ACC1,Bank,500.00\n",
        "Account,Post Date,Amount\nACC1,2027-03-04,500.00\n",
        "Account,Date,Action,Symbol,Quantity\nACC1,2027-03-04,Buy,AAPL,5\n",
    ],
)
def test_movements_are_no_balances(read, text):
    with pytest.raises(ConfigError, match=r"movements.*never added up.*--column"):
        read(text)


def test_an_amount_alone_stays_a_balance_with_a_warning(read):
    warnings = []
    assert read("Account,Amount\nACC1,12500.75\n", warn=warnings.append).balances == CASH
    assert "not as movements" in warnings[0]
    text = "Account,Memo,Amount\nACC1,Close,12500.75\n"
    assert read(text, columns=["balance=Amount"]).balances == CASH


@pytest.mark.parametrize(
    ("day", "cash"),
    [(2027_03_01, 10_000_7500), (2027_03_03, 10_000_7500), (2027_03_05, 12_485_7500)],
)
def test_a_running_balance_is_that_of_the_last_movement_up_to_the_date(read, day, cash):
    head, *lines = CHASE.splitlines(keepends=True)
    for text in (CHASE, head + "".join(lines[::-1])):
        found = read(text, account="ACC1", on_date=day, today=2027_03_08)
        assert found == (day, {("ACC1", ""): cash})


@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        ("2027-03-04,5,105\n2027-03-04,7,120", "do not add up"),
        ("2027-03-04,5,105\n2027-03-04,-5,100", "add up in both directions"),
        ("2027-03-05,5,105", "without a balance up to 2027-03-04"),
        ("03/01/2027,5,105\n05/02/2027,5,110", "may be 2027-01-03 or 2027-03-01"),
    ],
)
def test_a_running_balance_that_is_in_doubt_is_refused(read, lines, problem):
    with pytest.raises(ConfigError, match=problem):
        read(f"Date,Amount,Balance\n{lines}\n", account="ACC1")


def test_the_sign_of_a_movement_is_not_that_of_its_balance(read):
    assert read("Amount,D/C,Balance\n5,D,12500.75\n", account="ACC1").balances == CASH
    found = read("Amount,Balance,D/C\n5,7,D\n", account="ACC1")
    assert found.balances == {("ACC1", ""): -7_0000}


@pytest.mark.parametrize("line", ["ACC2", "ACC2,MSFT,", "\nACC2,MSFT,", "\nACCX,MSFT,n/a"])
def test_a_wrong_last_line_is_no_footer_and_no_header(read, line):
    with pytest.raises(ConfigError, match=r"s.csv, line [34]"):
        read(f"Account,Symbol,Quantity\nACC1,AAPL,5\n{line}\n")


def movements(*headings, blank=False):
    """The second movement is completed after DAY. `headings` are those of the columns of dates."""
    dates = [("2027-03-01 10:00:00",) * 2, ("2027-03-04 23:00:00", "2027-03-05 11:00:05")]
    rows = (["" if blank else day for day in each[2 - len(headings) :]] for each in dates)
    amounts = "200.00,12500.75", "300.00,12800.75"
    lines = (",".join([*row, each]) for row, each in zip(rows, amounts, strict=True))
    return "\n".join([",".join([*headings, "Amount,Balance"]), *lines, ""])


@pytest.mark.parametrize(
    "headings",
    [
        ("Started Date", "Completed Date"),
        ("Transaction Date", "Settlement Date"),
        ("Date", "Cleared"),
        ("Buchungstag",),
    ],
)
def test_movements_count_only_by_a_date_that_is_known_to_be_theirs(read, headings):
    text, choice = movements(*headings), f"date={headings[-1]}"
    with pytest.raises(ConfigError, match=f'--column "{choice}"$'):
        read(text, account="ACC1")
    pending = "," * len(headings) + "5.00,\n"
    assert read(text + pending, account="ACC1", columns=[choice]) == (DAY, CASH)


@pytest.mark.parametrize("text", [movements(), movements("Date", blank=True)])
def test_movements_without_dates_are_refused(read, text):
    with pytest.raises(ConfigError, match=r"line 3: is a second movement without a date"):
        read(text, account="ACC1")


@pytest.mark.parametrize(
    ("days", "is_old"),
    [(["2026-03-04"], True), (["2027-02-20"], False), (["2026-03-04", "2027-03-05"], False)],
)
def test_the_date_of_the_running_balance_is_named_and_an_old_one_is_doubted(read, days, is_old):
    text, said = "Date,Amount,Balance\n" + "".join(f"{day},0.00,12500.75\n" for day in days), []
    assert read(text, account="ACC1", warn=said.append) == (DAY, CASH)
    assert any(each.endswith(f"its date is {days[0]}") for each in said)
    assert any("365 days before" in each for each in said) is is_old


@pytest.mark.parametrize(
    "text",
    [
        "Date,Withdrawal,Deposit,RunningBalance\n2027-03-04,$3.00,,$12500.75\n",
        "TransactionDate,MoneyIn,LedgerBalance\n2027-03-04,1,12500.75\n2027-03-05,1,12501.75\n",
        "AccountNumber,AsOfDate,OpeningBalance,ClosingBalance\n17,2027-03-04,1.00,12500.75\n",
    ],
)
def test_headings_need_no_blanks(read, text):
    assert read(text, account="ACC1") == (DAY, CASH)


def test_equal_lots_are_added_only_if_they_are_in_different_parts_of_the_account(read):
    equal = FIDELITY.replace("INC,70", "INC,50").replace("INC,30", "INC,50")
    assert read(equal, account="ACC1") == (DAY, HELD)
    for other in ("Cash", "Equity", ""):
        with pytest.raises(ConfigError, match=r"each line is a lot of its own$"):
            read(equal.replace("Margin", other), account="ACC1")


def test_a_refusal_about_the_order_of_movements_has_no_example_of_a_date(read):
    text = "Date,Amount,Balance\n2027-03-04,-3.00,1.00\n2027-03-04,3.00,4.00\n"
    with pytest.raises(ConfigError, match=r"both directions.*the closing balance$"):
        read(text, account="ACC1")
