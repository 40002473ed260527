"""Statements against the ledger, and the life of breaks. The verbs run on a real state machine,
ledger and store, without processes."""

import csv
import json
from datetime import UTC, datetime

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, Lab, money, write_ledger
from click.testing import CliRunner

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands import clearing_reader, options
from replicated_exchange.exchange.commands.clearing import reconcile
from replicated_exchange.exchange.commands.nodes import proposals_in
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.settlement_dates import Calendar
from replicated_exchange.posttrade.reconciliation import notes
from replicated_exchange.posttrade.reconciliation.breaks import Break, Compared, describer
from replicated_exchange.posttrade.reconciliation.comparison import (
    Difference,
    Holding,
    Statement,
    compare,
)

MONDAY, TUESDAY, WEDNESDAY = 2040_01_02, 2040_01_03, 2040_01_04


@pytest.mark.parametrize(
    ("asset", "ours", "theirs", "cause"),
    [
        ("X", Holding(60, 40), 100, "unsettled"),
        ("X", Holding(-60), 60, "sign"),
        ("X", Holding(), 5, "only_theirs"),
        ("X", Holding(5), 0, "only_ours"),
        ("X", Holding(5, 0, (1, 3)), 7, "amount"),
        ("X", Holding(5, 0, (2, -9)), 7, None),
        ("X", Holding(5, 0, (1, 1)), 7, None),
        ("", Holding(10_0049), 10_0000, None),
        ("", Holding(10_0100), 10_0000, "amount"),
        ("", Holding(10_0049), 10_0048, "amount"),
    ],
)
def test_the_cause_of_a_difference(asset, ours, theirs, cause):
    found = compare(Statement(MONDAY, {("A", asset): theirs}), {("A", asset): ours})
    assert [each.cause for each in found.differences] == ([cause] if cause else [])
    assert found.matched == (cause is None)


def test_a_statement_covers_only_its_kinds_of_assets():
    ours = {("A", ""): Holding(500), ("A", "X"): Holding(7), ("B", "X"): Holding(3)}
    assert compare(Statement(MONDAY, {("A", ""): 500}), ours)[:2] == (1, [])
    assert compare(Statement(MONDAY, {("A", "X"): 10}), ours).differences == [
        ("A", "X", 7, 10, "other_account", ""),
        ("B", "X", 3, 0, "other_account", ""),
    ]


def statement(date, *differences, source="bank", has_shares=False):
    compared = Compared(source, date, True, has_shares, 0, "olga", "s.csv")
    rows = [Difference(account, asset, 0, 5, "amount") for account, asset in differences]
    return [(date, text, 0) for text in notes.statement_texts(compared, rows)]


def test_only_a_statement_that_covers_a_break_closes_it():
    log = statement(MONDAY, ("A", ""), ("A", "X"), has_shares=True)
    log += statement(TUESDAY, source="another") + statement(MONDAY - 1, has_shares=True)
    assert len(notes.breaks_of(log).open()) == 2
    log += statement(TUESDAY)
    assert [each.asset for each in notes.breaks_of(log).open()] == ["X"]
    again = notes.breaks_of(log + statement(TUESDAY, ("A", "")))
    assert ([each.since for each in again.open()], again.closed()) == ([MONDAY, MONDAY], [])
    later = notes.breaks_of(log + statement(WEDNESDAY, ("A", "")))
    assert ([each.since for each in later.open()], len(later.closed())) == ([MONDAY, WEDNESDAY], 1)


def test_a_long_statement_counts_only_with_all_its_parts():
    parts = statement(MONDAY, *((f"{number}{'😀' * 190}", "") for number in range(40)))
    assert len(parts) > 2
    assert max(len(text) for _, text, _ in parts) < 60_000
    for incomplete in (parts[:-1], parts[1:]):
        assert notes.breaks_of(incomplete).open() == []
    assert len(notes.breaks_of(parts[:2] + parts + parts).open()) == 40


def test_foreign_notes_are_skipped_and_later_versions_are_refused():
    ((_, good, _),) = statement(MONDAY, ("A", ""))
    wrong = ["", "[]", "{}", good.replace(",5,", ',"5",'), good.replace(str(MONDAY), "7")]
    assert notes.breaks_of((MONDAY, text, 0) for text in wrong).open() == []
    with pytest.raises(ValueError, match="update this program"):
        notes.breaks_of([(MONDAY, good.replace('"version":1', '"version":2'), 0)])


def test_the_age_counts_settlement_days():
    friday = Break("bank", "A", "", 0, 5, "amount", 2040_01_06, "olga")
    describe = describer(Calendar({2040_01_09}), 2040_01_11)
    assert describe(friday)["age"] == 2
    assert describe(friday._replace(closed_on=2040_01_10))["age"] == 1


class Desk:
    """On Monday H sells its 100 ACME to A at 10.00. They settle on Tuesday."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.config = folder, folder / "exchange.toml"
        self.config.write_text('[addresses]\nposttrade = "127.0.0.1:8095"\n')
        self.location = store_location(configuration.load(self.config))
        self.lab = lab = Lab({"A": (CASH_ACCOUNT, "5000"), "H": (HOUSE, "0")}, {"ACME": "10"})
        lab.open(MONDAY)
        lab.give("H", 100)
        lab.trade("H", "A", 100, "10")
        lab.close()
        monkeypatch.setattr(options, "name_exchange", id)
        monkeypatch.setattr(clearing_reader.LedgerReader, "catch_up", lambda *_: True)
        monkeypatch.setattr(reconcile, "act", self._act)
        monkeypatch.setattr(reconcile, "act_or_fail", self._act)
        monkeypatch.setattr(reconcile, "payment_facts", lambda *_: {"by_limit": ""})

    def _act(self, config, *commands, on_answer=proposals_in):
        for command in commands:
            on_answer(events := self.lab.do(*command))
        return events

    def at(self, date):
        self.lab.now_ns = int(
            datetime.strptime(f"{date}", "%Y%m%d").replace(tzinfo=UTC).timestamp()
        )
        self.lab.now_ns *= 10**9

    def run(self, *words):
        """The verb's stdout. A verb that prints its result and then fails returns it, too."""
        write_ledger(self.location, self.lab)
        line = ["clearing", *map(str, words), "--config", str(self.config)]
        done = CliRunner().invoke(cli, line, standalone_mode=False)
        self.has_failed, self.problem = done.exception is not None, str(done.exception)
        if self.has_failed and not (done.stdout and isinstance(done.exception, ExitWith)):
            raise done.exception
        return done.stdout

    def reconcile(self, date, *lines, more=()):
        path = self.folder / "s.csv"
        path.write_text("date,account,asset,quantity\n" + "".join(f"{date},{x}\n" for x in lines))
        return json.loads(self.run("reconcile", path, "--json", *more))

    def breaks(self, *words, keys=("account", "asset", "difference", "reason")):
        rows = json.loads(self.run("breaks", "--json", *words))["breaks"]
        return [tuple(row[key] for key in keys) for row in rows]


@pytest.fixture
def desk(tmp_path, monkeypatch):
    return Desk(tmp_path, monkeypatch)


BEFORE, AFTER = ("A,CASH,5000", "H,ACME,100"), ("A,CASH,4000", "A,ACME,100", "H,CASH,1000")


@pytest.mark.parametrize("day_of_the_run", [None, TUESDAY, WEDNESDAY])
def test_a_run_counts_on_its_settlement_date_whenever_it_is_ordered(desk, day_of_the_run):
    if day_of_the_run:
        desk.at(day_of_the_run)
    desk.lab.settle(TUESDAY)
    for date, lines in ((MONDAY, BEFORE), (TUESDAY, AFTER)):
        found = desk.reconcile(date, *lines)
        assert (found["matched"], found["breaks"], desk.has_failed) == (len(lines), [], False)
    early = desk.reconcile(MONDAY, *AFTER, more=["--dry-run"])
    assert [each["reason"] for each in early["breaks"]] == ["unsettled"] * 4
    assert desk.breaks() == []


@pytest.mark.slow
def test_a_break_ages_gets_an_owner_survives_a_rebuild_and_ends_with_a_corrected_file(desk):
    found = desk.reconcile(MONDAY, "A,CASH,5000", "H,ACME,90", more=["--owner", "otto"])
    assert (found["opened"], found["breaks"][0]["owner"], desk.has_failed) == (1, "otto", True)
    desk.run("assign", "H", "acme", "--owner", "olga", "--note", "=asked them")
    desk.at(WEDNESDAY)
    desk.lab.give("A", 1)
    found = desk.reconcile(TUESDAY, "A,CASH,5000", "H,ACME,95")
    assert (found["opened"], found["remaining"]) == (0, 1)
    for path in desk.location.path.parent.glob(f"{desk.location.path.name}*"):
        path.unlink()
    keys = "ours", "theirs", "since", "age", "owner", "note"
    assert desk.breaks(keys=keys) == [(100, 95, "2040-01-02", 2, "olga", "=asked them")]
    (line,) = csv.DictReader(desk.run("breaks", "--csv").splitlines())
    assert (line["difference"], line["note"]) == ("-5.00", "'=asked them")
    assert desk.reconcile(TUESDAY, *BEFORE)["closed"] == 1
    assert desk.breaks("--closed", keys=("age", "closed_by")) == [(1, "statement")]


@pytest.mark.slow
def test_a_transfer_closes_a_break_and_the_same_file_then_agrees(desk):
    lines = "A,CASH,4987.50", "H,ACME,100", "A,ACME,7"
    desk.reconcile(MONDAY, *lines)
    desk.at(TUESDAY)
    assert desk.run("correct", "A", "cash", "--note", "a charge").startswith("booked -12.50 cash")
    assert desk.lab.as_traded("A") == {"": money("3987.50"), "ACME": 100}
    assert desk.breaks() == [("A", "ACME", 7, "only_theirs")]
    assert desk.breaks("--closed", keys=("note", "closed_by")) == [("a charge", "transfer")]
    with pytest.raises(ExitWith, match="no open break in cash"):
        desk.run("correct", "A", "cash", "--note", "a charge")
    desk.lab.give("A", 7)
    found = desk.reconcile(MONDAY, *lines)
    assert (found["booked_later"], found["closed"], found["breaks"]) == (2, 1, [])
    desk.lab.check()


@pytest.mark.slow
def test_an_omnibus_account_and_a_custodian_of_some_accounts(desk):
    desk.lab.do(CommandKind.ADJUST_CASH, "H", money("1"))
    (names := desk.folder / "names.csv").write_text("account,their_account\nA,007\nH,007\n")
    found = desk.reconcile(MONDAY, "007,CASH,5003", more=["--accounts", names])
    assert (found["source"], found["breaks"][0]["difference"]) == ("bank", money("2"))
    with pytest.raises(ExitWith, match="name one with --to"):
        desk.run("correct", "007", "cash", "--note", "interest")
    with pytest.raises(ExitWith, match="names with --accounts"):
        desk.run("correct", "007", "cash", "--note", "interest", "--to", "H")
    desk.run("correct", "007", "cash", "--note", "interest", "--to", "H", "--accounts", names)
    assert desk.reconcile(MONDAY, "007,CASH,5003", more=["--accounts", names])["breaks"] == []
    assert desk.reconcile(MONDAY, "A,CASH,5000", more=["--only-listed"])["breaks"] == []
    assert desk.reconcile(MONDAY, "A,CASH,5000")["opened"] == 1


def test_a_refused_statement_changes_nothing(desk, monkeypatch):
    desk.lab.settle(TUESDAY)
    desk.reconcile(TUESDAY, *AFTER[:2])
    events = len(desk.lab.log)
    with pytest.raises(ExitWith, match="line 3") as wrong_line:
        desk.reconcile(TUESDAY, "H,CASH,1000", "A,ACME,many")
    with pytest.raises(ExitWith, match="reconciled up to 2040-01-03"):
        desk.reconcile(MONDAY, *BEFORE)
    with pytest.raises(
        ExitWith, match=r"2041-01-03, and the ledger runs from .* 2040-01-03"
    ) as wrong_date:
        desk.reconcile(2041_01_03, *AFTER)
    assert (wrong_line.value.code, wrong_date.value.code) == (2, 2)
    monkeypatch.setattr(reconcile, "MOST_DIFFERENCES", 3)
    with pytest.raises(ExitWith, match="differs in 4 balances"):
        desk.reconcile(TUESDAY, *BEFORE)
    assert len(desk.lab.log) == events
    assert desk.breaks() == [("H", "", -money("1000"), "only_ours")]


@pytest.mark.parametrize("day", [MONDAY, TUESDAY])
@pytest.mark.parametrize("remedy", ["another source", "deposit", "shares"])
def test_a_difference_that_is_gone_is_not_booked_again(desk, remedy, day):
    for source in ("one", "two"):
        desk.reconcile(MONDAY, "A,CASH,5020", "H,ACME,107", more=["--source", source])
    if day != MONDAY:
        desk.at(day)
    of_the_break = ("H", "ACME") if remedy == "shares" else ("A", "cash")
    if remedy == "shares":
        desk.lab.give("H", 7)
    elif remedy == "deposit":
        desk.lab.do(CommandKind.ADJUST_CASH, "A", money(20))
    else:
        desk.run("correct", *of_the_break, "--source", "one", "--note", "interest")
    events = len(desk.lab.log)
    with pytest.raises(ExitWith, match="has changed this balance since"):
        desk.run("correct", *of_the_break, "--source", "two", "--note", "interest")
    assert len(desk.lab.log) == events


def test_a_statement_drops_the_waiting_corrections_of_its_source(desk):
    desk.reconcile(MONDAY, "A,CASH,4900")
    desk.lab.do(CommandKind.SET_APPROVALS, 2)
    with pytest.raises(ExitWith):
        desk.run("correct", "A", "cash", "--note", "a charge")
    waiting = desk.lab.machine.state.proposals.waiting
    desk.reconcile(MONDAY, "A,CASH,5000", more=["--source", "another"])
    desk.run("assign", "A", "cash", "--owner", "olga")
    (proposal,) = waiting.values()
    assert "ours 5,000.00, theirs 4,900.00 on 2040-01-02" in proposal.command[1]
    assert desk.reconcile(MONDAY, "A,CASH,5000")["closed"] == 1
    assert not waiting


@pytest.mark.slow
@pytest.mark.parametrize("day", [MONDAY, TUESDAY])
@pytest.mark.parametrize(
    ("terms", "named", "symbol"),
    [
        ((ActionKind.SPLIT, 1, 10), "split of ACME .* 1 for 10 ACME", "ACME"),
        ((ActionKind.MERGER, 1, 10, "BOLT"), "merger of ACME .* 1 BOLT for 10 ACME", "BOLT"),
    ],
)
def test_a_correction_needs_a_statement_from_after_a_corporate_action(
    desk, day, terms, named, symbol
):
    desk.lab.list("BOLT", money(100))
    desk.reconcile(MONDAY, "H,ACME,110")
    if day != MONDAY:
        desk.at(day)
    assert desk.lab.action(*terms)
    for _ in range(2):
        with pytest.raises(ExitWith, match=f"{named}.*nothing was booked"):
            desk.run("correct", "H", "ACME", "--note", "a delivery")
        desk.reconcile(MONDAY, "H,ACME,110")
    desk.at(WEDNESDAY)
    desk.lab.do(CommandKind.ADJUST_CASH, "A", 1)
    desk.reconcile(WEDNESDAY, f"H,{symbol},11")
    assert desk.run("correct", "H", symbol, "--note", "a delivery").startswith(f"booked 1 {symbol}")
    assert desk.breaks() == []


def test_new_shares_do_not_explain_a_difference_in_old_ones(desk):
    desk.at(TUESDAY)
    assert desk.lab.action(ActionKind.SPLIT, 1, 10)
    desk.lab.give("H", 10)
    assert desk.reconcile(MONDAY, "H,ACME,110")["opened"] == 1


def test_a_split_after_an_early_run_counts_on_the_date_of_that_run(desk):
    desk.lab.settle(TUESDAY)
    assert desk.lab.action(ActionKind.SPLIT, 3, 2)
    assert desk.reconcile(MONDAY, *BEFORE)["breaks"] == []
    assert desk.reconcile(TUESDAY, "A,ACME,150")["breaks"] == []


def test_a_late_run_does_not_deliver_new_shares_before_their_split(desk):
    desk.at(WEDNESDAY)
    assert desk.lab.action(ActionKind.SPLIT, 3, 2)
    desk.lab.settle(TUESDAY)
    assert desk.reconcile(TUESDAY, *BEFORE)["breaks"] == []
    assert desk.reconcile(WEDNESDAY, "A,ACME,150")["breaks"] == []


def test_the_breaks_of_accounts_that_are_not_listed_stay_open(desk, monkeypatch):
    monkeypatch.setattr(notes, "PART_CHARACTERS", 1)
    desk.reconcile(MONDAY, "A,CASH,4900", "A,ACME,1", "H,ACME,90")
    for shares, counts in ((1, (1, 2)), (0, (1, 1)), (0, (0, 1))):
        found = desk.reconcile(MONDAY, "A,CASH,5000", f"A,ACME,{shares}", more=["--only-listed"])
        assert (found["closed"], found["remaining"]) == counts
        assert len(desk.breaks()) == found["remaining"]
    assert desk.breaks() == [("H", "ACME", -10, "amount")]


def test_a_fraction_of_a_share_is_a_break_that_no_transfer_closes(desk, monkeypatch):
    monkeypatch.setattr(notes, "PART_CHARACTERS", 1)
    desk.reconcile(MONDAY, "A,CASH,5000.00", "A,VOO,-0.25", "H,ACME,100.5")
    keys = "asset", "theirs", "fraction", "reason"
    assert desk.breaks(keys=keys) == [
        ("VOO", 0, "-0.25", "fraction"),
        ("ACME", 100, "0.5", "fraction"),
    ]
    assert desk.run("breaks").split()[-7:-2] == ["ACME", "100", "100.5", "0.5", "fraction"]
    with pytest.raises(ExitWith, match="a fraction of ACME, which no account can hold"):
        desk.run("correct", "H", "ACME", "--note", "reinvested")
    desk.reconcile(MONDAY, "H,ACME,101")
    assert desk.breaks(keys=keys) == [("ACME", 101, "", "amount")]


def test_the_download_of_one_account_is_compared_with_that_account(desk):
    (path := desk.folder / "s.csv").write_text(
        "Positions as of 2040-01-02\nSymbol,Quantity,Value\nACME,100,$1000.00\nCash,--,$0.00\n"
    )
    found = json.loads(desk.run("reconcile", path, "--json", "--account", "H"))
    assert (found["date"], found["matched"], found["breaks"]) == ("2040-01-02", 2, [])
    with pytest.raises(ExitWith, match="the ledger has no account 'Z'"):
        desk.run("reconcile", path, "--account", "Z")


def test_a_dry_run_calls_no_break_open(desk):
    desk.reconcile(MONDAY, "H,ACME,90", more=["--dry-run"])
    assert desk.problem == "1 break would be open with custodian"


def test_the_isins_of_the_reference_data_need_no_list(desk):
    for date, isin in ((MONDAY, "US0378331005"), (TUESDAY, "US5949181045")):
        desk.lab.do(CommandKind.SET_IDENTIFIERS, date, (("instrument", "ACME", "isin", isin),))
    found = desk.reconcile(MONDAY, "H,US0378331005,100")
    assert (found["matched"], found["breaks"]) == (1, [])
