"""Confirmations and periodic statements, from a real state machine, store and ledger."""

import csv
import io
from collections import Counter
from html.parser import HTMLParser

import pytest
from clearing_lab import money, write_ledger
from clearing_play import ACCOUNTS, Play
from papers_lab import (
    FAILED,
    MONDAY,
    PART,
    PENDING,
    SETTLED,
    THURSDAY,
    TUESDAY,
    WEDNESDAY,
    Papers,
    ask,
)

from replicated_exchange.matching.types import BUY, SELL, OrderType, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.posttrade.clearing.inputs import (
    AnnounceDividend,
    BuyIn,
    CollectPenalty,
    SetCycle,
    SetHolidays,
)
from replicated_exchange.posttrade.clearing.ledger import Kind
from replicated_exchange.posttrade.reports import settlement_questions
from replicated_exchange.posttrade.store.database import Location


@pytest.fixture
def lab(tmp_path):
    return Papers(Location(tmp_path / "store.db"))


@pytest.fixture
def failing(lab):
    """On Monday A sells 30, 50 and 20 shares, and has 60."""
    lab.give("A", 60)
    lab.open(MONDAY)
    for buyer, quantity in (("B", 30), ("B", 50), ("C", 20)):
        lab.trade("A", buyer, quantity, "10.00")
    lab.next_day(TUESDAY)
    return lab


def test_a_trade_has_its_date_at_once_and_settles_with_its_run(lab):
    lab.give("A", 100, "ACME"), lab.give("A", 100, "BOLT")
    lab.must(SetCycle("BOLT", MONDAY, 2)), lab.must(SetHolidays((WEDNESDAY,)))
    lab.open(MONDAY)
    lab.trade("A", "B", 10, "10.00"), lab.trade("A", "B", 5, "20.00", "BOLT")

    def dates():
        _, *records = lab.ask("confirmations", account="B")
        return {each["symbol"]: (each["trade_date"], each["settlement_date"]) for each in records}

    assert dates() == {"ACME": (MONDAY, TUESDAY), "BOLT": (MONDAY, THURSDAY)}
    assert lab.statuses("B") == [(10, PENDING, 10, 0), (5, PENDING, 5, 0)]
    lab.next_day(TUESDAY)
    assert dates() == {"ACME": (MONDAY, TUESDAY), "BOLT": (MONDAY, THURSDAY)}
    assert lab.statuses("A") == [(-10, SETTLED, 0, TUESDAY), (-5, PENDING, 5, 0)]
    assert lab.statuses("A", symbol="BOLT") == lab.statuses("A", status=PENDING) != []
    assert lab.statuses("A", first_day=TUESDAY) == lab.statuses("C") == []


def test_the_oldest_trades_settle_first(failing):
    lab = failing
    assert lab.statuses("A") == [
        (-30, SETTLED, 0, TUESDAY),
        (-50, PART, 20, 0),
        (-20, FAILED, 20, 0),
    ]
    assert lab.statuses("B") == [(30, SETTLED, 0, TUESDAY), (50, SETTLED, 0, TUESDAY)]
    lab.trade("A", "C", 7, "10.00")
    lab.give("A", 25)
    lab.next_day(WEDNESDAY)
    assert lab.statuses("A")[1:] == [
        (-50, SETTLED, 0, WEDNESDAY),
        (-20, PART, 15, 0),
        (-7, FAILED, 7, 0),
    ]
    lab.must(BuyIn("A", "ACME", 16, money("10.50")))
    assert lab.statuses("A")[2:] == [(-20, "BOUGHT_IN", 0, WEDNESDAY), (-7, PART, 6, 0)]
    assert lab.statuses("C") == [(20, SETTLED, 0, TUESDAY), (7, SETTLED, 0, WEDNESDAY)]


def test_a_purchase_closes_out_a_fail(failing):
    lab = failing
    lab.trade("B", "A", 25, "10.00")
    lab.next_day(WEDNESDAY)
    assert lab.statuses("A")[1:] == [
        (-50, SETTLED, 0, WEDNESDAY),
        (-20, PART, 15, 0),
        (25, SETTLED, 0, WEDNESDAY),
    ]


@pytest.mark.parametrize(
    ("terms", "symbol", "shares"),
    [((ActionKind.SPLIT, 3, 1), "ACME", 75), ((ActionKind.MERGER, 1, 5, "BOLT"), "BOLT", 5)],
)
def test_open_shares_are_counted_as_they_were_traded(failing, terms, symbol, shares):
    lab = failing
    lab.close()
    assert lab.action(*terms)
    assert [row[2] for row in lab.statuses("A")] == [0, 20, 20]
    owed = -lab.book(Kind.OPEN, symbol)["A"]
    assert shares * 40 == owed * 25
    lab.give("A", shares, symbol)
    lab.settle(WEDNESDAY)
    assert lab.statuses("A")[1:] == [(-50, SETTLED, 0, WEDNESDAY), (-20, PART, 15, 0)]


def test_a_bust_cancels_the_trade_and_settles_if_the_trade_has(lab):
    lab.give("A", 100)
    lab.open(MONDAY)
    early, late = lab.trade("A", "B", 10, "10.00"), lab.trade("A", "B", 20, "10.00")
    assert lab.bust(early)
    assert lab.statuses("B") == [(10, "CANCELED", 0, 0), (20, PENDING, 20, 0)]
    lab.close(), lab.settle(TUESDAY)
    assert lab.bust(late)
    assert lab.statuses("B")[1:] == [(20, "CANCELED", 0, 0), (-20, PENDING, 20, 0)]
    lab.settle(WEDNESDAY)
    assert lab.statuses("B")[2:] == [(-20, SETTLED, 0, WEDNESDAY)]


@pytest.mark.parametrize("is_netted", [False, True])
def test_an_allocation_settles_with_its_trades_or_in_the_next_run(lab, is_netted):
    lab.give("A", 100), lab.must(SetCycle("", MONDAY, 0))
    lab.do(CommandKind.SET_CLEARING_MEMBER, "B", None, None, True)
    lab.open(MONDAY)
    lab.trade("A", "B", 30, "10.00")
    lab.close()
    if is_netted:
        lab.settle(MONDAY)
    asked = "block", "", ((2, ""),), (("C", 20), ("B", 10)), "", 0, 0, 0, 0, 0
    assert lab.do(CommandKind.ALLOCATE_SHARES, "B", 0, *asked)[-1].refusal == 0
    assert lab.statuses("C") == [(20, PENDING, 20, 0)]
    lab.settle(TUESDAY)
    assert lab.statuses("B")[1:] == [(-20, SETTLED, 0, TUESDAY)]
    _, record = lab.ask("confirmations", account="C")
    dates = record["trade_date"], record["settlement_date"]
    assert (record["name"], *dates) == ("block", MONDAY, TUESDAY if is_netted else MONDAY)
    for account in "BC":
        assert_adds_up(*lab.ask("period_statement", account=account, period="2024-05"))


def test_a_bust_of_a_netted_trade_has_one_date_in_all_lists(lab):
    lab.give("A", 100), lab.open(MONDAY)
    number = lab.trade("A", "B", 10, "10.00")
    lab.close(), lab.settle(TUESDAY)
    assert lab.bust(number)
    for date in (TUESDAY, WEDNESDAY):
        _, due = lab.ask("clearing_obligations", account="B")
        _, record = lab.ask("confirmations", account="B", status=PENDING)
        assert due["date"] == record["settlement_date"] == date
        lab.open(WEDNESDAY)


def test_an_allocation_has_its_average_price_however_the_amounts_are_rounded(lab):
    lab.open(MONDAY)
    (
        lab.order("A", "ACME", SELL, 10, money("10.00")),
        lab.order("A", "ACME", SELL, 20, money("10.01")),
    )
    lab.order("B", "ACME", BUY, 30, money("10.01"))
    assert lab.allocate("B", 3, (("C", 1), ("B", 29))) == ""
    for account, amount in (("B", 10_0066), ("C", -10_0066)):
        record = lab.ask("confirmations", account=account)[1]
        assert (record["price"], record["amount"]) == (10_006667, amount)


def test_the_records_of_a_busted_allocation_have_the_date_of_the_trade(lab):
    lab.give("A", 100), lab.must(SetCycle("", MONDAY, 2)), lab.open(MONDAY)
    lab.order("A", "ACME", SELL, 10, money("10.00"))
    lab.order("A", "ACME", SELL, 20, money("10.30"))
    lab.order("B", "ACME", BUY, 30, money("10.30"))
    assert lab.allocate("B", 3, (("C", 15), ("B", 15)), "J1") == ""
    lab.next_day(TUESDAY)
    lab.trade("A", "B", 1, "10.00")
    assert lab.bust(1)
    lab.next_day(WEDNESDAY)
    _, *records = lab.ask("confirmations", account="C")
    assert [(each["name"], each["quantity"], each["price"]) for each in records[::-1]] == [
        ("J1", 15, 10_200000),
        ("J1 reversed by the bust of trade 1", -15, 10_200000),
        ("J1 after the bust of trade 1", 10, 10_300000),
    ]
    dates = {(each["trade_date"], each["settlement_date"], each["status"]) for each in records}
    assert dates == {(MONDAY, WEDNESDAY, SETTLED)}
    for account in "BC":
        assert_adds_up(*lab.ask("period_statement", account=account, period="2024-05"))


def test_a_buy_in_follows_the_runs_that_were_ahead_of_the_calendar(failing):
    failing.settle(WEDNESDAY), failing.settle(THURSDAY)
    failing.must(BuyIn("A", "ACME", 40, money("10.50")))
    assert failing.statuses("A")[2] == (-20, "BOUGHT_IN", 0, THURSDAY)
    assert failing.statuses("C") == [(20, SETTLED, 0, TUESDAY)]
    _, *rows = failing.ask("period_statement", account="A", period="2024-05-21")
    assert len({row["reference"] for row in rows if row["section"] == "fails"}) == 3


def test_an_unpaid_dividend_is_due_on_its_payment_date(lab):
    lab.give("B", 100)
    lab.open(MONDAY), lab.close()
    lab.must(AnnounceDividend("ACME", TUESDAY, THURSDAY))
    lab.must(AnnounceDividend("BOLT", TUESDAY, WEDNESDAY))
    lab.do(CommandKind.APPLY_CORPORATE_ACTION, "ACME", ActionKind.DIVIDEND, "", 0, 1, 10**8, True)
    for _ in range(2):  # before and after the payment
        _, *rows = lab.ask("period_statement", account="B", period="2024-05-20")
        due = [row["settlement_date"] for row in rows if row["section"] == "unsettled"]
        assert due == ["2024-05-23"]
        lab.next_day(THURSDAY)


def test_a_day_with_nothing_but_a_run_has_its_own_statement(lab):
    lab.give("A", 100)
    lab.open(MONDAY)
    lab.trade("A", "B", 30, "10.00")
    lab.close()
    lab.now_ns += 86_400 * 10**9
    lab.settle(TUESDAY)
    for period, settled in (("2024-05-20", [100_000] * 2), ("2024-05-21", [100_000, 99_700])):
        _, *rows = lab.ask("period_statement", account="B", period=period)
        assert [row["settled_amount"] for row in rows[:2]] == [*map(money, settled)]


def test_pages_have_every_record_once(failing):
    (first,) = failing.ask("confirmation_page", account="A", limit=2)
    cursor = first["records"][-1]["event_seq"]
    (second,) = failing.ask("confirmation_page", account="A", limit=2, before_seq=cursor)
    assert (first["has_more"], second["has_more"]) == (True, False)
    assert first["records"] + second["records"] == failing.ask("confirmations", account="A")[1:]


def sections_of(rows):
    found = {}
    for row in rows:
        found.setdefault(row["section"], []).append(row)
    return found


def total(rows, column="amount"):
    return sum(row.get(column) or 0 for row in rows)


def assert_adds_up(head, *rows):
    assert [remark for remark in head["remarks"] if "provisional" not in remark] == []
    of = sections_of(rows).get
    opening, closing = of("cash")
    for row in (opening, closing):
        assert row["settled_amount"] + row["unsettled_amount"] == row["amount"]
    change, trades = closing["amount"] - opening["amount"], of("trades") or of("trade_sums", [])
    assert total(of("cash_changes", [])) == change
    assert total(trades) + total(trades, "fee") + total(of("bookings", [])) == change
    settled = closing["settled_amount"] - opening["settled_amount"]
    assert total(of("settled_cash_changes", [])) == settled
    assert total(of("unsettled", [])) == closing["unsettled_amount"]
    moved, unsettled = Counter(), Counter()
    for sums, listed in ((moved, trades + of("bookings", [])), (unsettled, of("unsettled", []))):
        for row in listed:
            sums[row["symbol"]] += row["quantity"] or 0
    for row in of("positions", []):
        assert row["opening_quantity"] + moved.pop(row["symbol"], 0) == row["quantity"]
        assert row["quantity"] - row["settled_quantity"] == unsettled.pop(row["symbol"], 0)
    assert not any(moved.values())
    assert not any(unsettled.values())


def test_the_statement_of_a_day_with_a_fail(failing):
    lab = failing
    monday = lab.file("A", "2024-05-20", "csv")
    lab.next_day(WEDNESDAY)
    lab.must(CollectPenalty("A", money("-0.04")))
    assert lab.file("A", "2024-05-20", "csv") == monday
    head, *rows = lab.ask("period_statement", account="A", period="2024-05-21")
    of = sections_of(rows)
    assert (head["is_final"], head["firm"], head["remarks"]) == (True, "FIRM-A", [])
    cash = [(row["settled_amount"], row["unsettled_amount"]) for row in of["cash"]]
    assert cash == [(money(100_000), money(1_000)), (money(100_600), money(400))]
    (position,) = of["positions"]
    assert (position["opening_settled_quantity"], position["opening_unsettled_quantity"]) == (
        60,
        -100,
    )
    assert (position["settled_quantity"], position["unsettled_quantity"]) == (0, -40)
    assert [(row["date"], row["quantity"], row["lacking"]) for row in of["fails"]] == [
        ("2024-05-21", -40, 40)
    ]
    assert total(of["penalties"]) == money("-0.04")
    head, *rows = lab.ask("period_statement", account="A", period="2024-05-22")
    penalties = [(row["item"], row["amount"]) for row in sections_of(rows)["penalties"]]
    assert penalties == [("accrued_before", -400), ("charged", -400), ("collected", 400)]
    assert not head["is_final"]
    assert_adds_up(head, *rows)


def check_a_random_history(location, seed, has_actions):
    """Return the statuses that occur. Without corporate actions and busts, the open shares of the
    records are exactly those of the ledger."""
    play = Play(seed)
    play.compare = lambda: None
    if not has_actions:
        play.action = play.bust = lambda: None
    play.run()
    write_ledger(location, play.lab)
    ledger, seen = play.lab.house.state.ledger, set()
    for account in ACCOUNTS:
        periods = "2024-05-28", "2024-05", "2024-06"
        *_, may, june = found = [
            ask(location, "period_statement", account=account, period=each) for each in periods
        ]
        for statement in found:
            assert_adds_up(*statement)
        assert may[2] | {"item": "opening"} == june[1]
        assert june[2]["amount"] == play.lab.as_traded(account)[""]
        _, *records = ask(location, "confirmations", account=account)
        seen |= {each["status"] for each in records}
        late = Counter()
        for each in records:
            if each["status"] in (PART, FAILED):
                late[each["symbol"]] += each["open_quantity"] * (1 if each["quantity"] > 0 else -1)
        books = (each for each in ledger.books(Kind.OPEN) if each.asset and each.of(account))
        fails = {each.asset: each.of(account) for each in books}
        assert (fails or not late) if has_actions else late == fails
    return seen


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "has_actions"), [(3, True), (2, False)])
def test_statements_add_up_and_confirmations_agree_with_the_ledger(tmp_path, seed, has_actions):
    seen = check_a_random_history(Location(tmp_path / "store.db"), seed, has_actions)
    assert {SETTLED, FAILED, PART} <= seen


@pytest.mark.services
def test_postgres_gives_the_same_answers(tmp_path, postgres_server):
    url = postgres_server.url(postgres_server.new_database(), with_password=False)
    stores = Location(tmp_path / "store.db"), Location(tmp_path, url, postgres_server.password_file)
    play = Play(1)
    for _ in range(4):
        play.day()
        play.date += 1
    for location in stores:
        write_ledger(location, play.lab)
    for account in ("DESK", "CASH1"):
        for question, more in (("confirmations", {}), ("period_statement", {"period": "2024-05"})):
            ours, theirs = (ask(each, question, account=account, **more) for each in stores)
            assert ours == theirs
            assert len(ours) > 10


class Page(HTMLParser):
    """The tags of a page, and the rows of its tables by section."""

    def __init__(self, text):
        super().__init__()
        self.tags, self.rows, self._section, self._cells = set(), {}, "", None
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        self.tags.add(tag)
        self._cells = None
        if tag == "h2":
            self._section = dict(attrs)["id"]
            self.rows[self._section] = []
        elif tag == "tr":
            self.rows[self._section].append([])
        elif tag == "td":
            self._cells = self.rows[self._section][-1]
            self._cells.append("")

    def handle_endtag(self, tag):
        self._cells = None

    def handle_data(self, data):
        if self._cells:
            self._cells[-1] += data


@pytest.mark.parametrize("name", ["<img src=x>&amp;", '=1+1,"x"'])
def test_text_stays_text_in_both_forms(lab, name):
    lab.give("A", 2_000)
    lab.open(MONDAY)
    lab.order("A", "ACME", 2, 1_500, money("10.00"))
    order = "ACME", BUY, OrderType.LIMIT, TimeInForce.DAY, 1_500, money("10.00")
    lab.do(CommandKind.ENTER_ORDER, "B", 99, "B", name, *order)
    page = Page(lab.file("B", "2024-05", "html"))
    assert not page.tags & {"img", "script", "link"}
    assert len(page.rows) == 10
    _, trade, sums = page.rows["trades"]
    assert trade[1:8] == ["2024-05-20", "2024-05-21", "Buy", "ACME", "1,500", "10.00", "-15,000.00"]
    assert (trade[-1], sums[0], sums[7]) == (name, "Total", "-15,000.00")
    rows = sections_of(csv.DictReader(io.StringIO(lab.file("B", "2024-05", "csv"))))
    assert [(row["note"], row["amount"]) for row in rows["trades"]] == [
        ("'" * (name[0] == "=") + name, "-15000.00")
    ]


def test_a_download_sums_more_trades_than_it_can_list(failing, monkeypatch):
    monkeypatch.setattr(settlement_questions, "MOST_TRADES", 2)
    failing.trade("A", "B", 1, "10.00"), failing.trade("A", "B", 2, "10.03")
    page = Page(failing.file("A", "2024-05", "html"))
    assert "trades" not in page.rows
    *_, newest, sums = page.rows["trade_sums"]
    assert (newest[4:7], newest[-1], sums[6]) == (["-3", "10.02", "30.06"], "2", "1,030.06")


@pytest.mark.parametrize(
    ("account", "period", "sentence"),
    [
        ("A", "2023-10", "the statements of A start on 2023-11-14"),
        ("A", "2199-01", "2199-01 has not begun in UTC"),
        ("A", "2024-02-30", "is neither a day nor a month"),
        ("A", "2024-13", "is neither a day nor a month"),
        ("NOBODY\0", "2024-05", "the store has no balances of NOBODY"),
    ],
)
def test_a_statement_that_cannot_be_made_is_refused(lab, account, period, sentence):
    assert sentence in lab.file(account, period, "html")
