"""The case of an alert in the file of surveillance: steps, history, filters and exports."""

import csv
import io
import json
import sqlite3
from contextlib import closing

import pytest
from surveillance_lab import Market

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.codes import ChangeEnding
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.posttrade.surveillance import cases, questions
from replicated_exchange.posttrade.surveillance.questions import answer
from replicated_exchange.posttrade.surveillance.writer import AlertWriter

FORMULA = '=HYPERLINK("x");@SUM(1), "quoted"'


class Desk:
    """ANN and BOB have each raised an alert about their deposits."""

    def __init__(self, path):
        self.path, market = path, Market()
        for account in "ANN", "BOB":
            for amount in 9_500, 9_800, 9_900:
                market.pay(account, amount)
        self.batches, self.now_ns, self.writer = market.batches, market.now_ns, AlertWriter(path)
        self.writer.open()
        self.writer.write(self.batches)
        self.bob, self.ann = (each["id"] for each in self.ask("list")["alerts"])

    def ask(self, question, **values):
        return answer(self.path, question, values)

    def happen(self, *events):
        first = self.batches[-1].position.number + 1
        end, self.now_ns = Position(0, 1, first + len(events) - 1), self.now_ns + 10**9
        self.batches.append(ReadBatch(0, self.now_ns, list(enumerate(events, first)), end, 0))
        self.writer.write(self.batches[-1:])

    def work(self, by, step, value="", text="", alert=None):
        self.happen((EventKind.CASE_WORKED, "", step, alert or self.ann, value, text, by))

    def case(self):
        return self.ask("show", id=self.ann)["alert"]

    def story(self):
        return [
            f"{each['by']} {each['summary']}{' in vain' * bool(each['problem'])}"
            for each in self.case()["history"]
        ]

    def ids(self, **values):
        return [each["id"] for each in self.ask("list", **values)["alerts"]]


@pytest.fixture
def desk(tmp_path):
    with closing((desk := Desk(tmp_path / "alerts.db")).writer):
        yield desk


def acted(by, reason, kind):
    return EventKind.OPERATOR_ACTED, "", by, reason, (kind,)


def kyc(account, state, delivery=""):
    return EventKind.KYC_STATE_SET, "", account, state, delivery, 0


def test_of_two_officers_the_first_in_the_log_counts(desk):
    for step in ("take",), ("close", "reported", "filed"), ("reopen", "", "more deposits"):
        desk.work("cleo", *step)
        desk.work("carl", *step)
    desk.work("carl", "assign", "carl")
    desk.work("carl", "close", "harmless", "salary")
    desk.work("cleo", "assign", "cleo")
    desk.work("cleo", "note", "", "the bank confirms it")

    assert desk.story() == [
        *("cleo took the case", "carl took the case in vain"),
        *("cleo closed the case as reported", "carl closed the case as reported in vain"),
        *("cleo reopened the case", "carl reopened the case in vain"),
        *("carl assigned the case to carl", "carl closed the case as harmless"),
        *("cleo assigned the case to cleo in vain", "cleo added a note"),
    ]
    case = desk.case()
    assert (case["owner"], case["closed"]["outcome"]) == ("carl", "harmless")
    assert desk.writer.facts()["open_alerts"] == desk.ask("list")["open"] == 1


def test_a_repeated_request_adds_nothing_but_the_same_note_of_another_day_does(desk):
    for step in ("take",), ("assign", "carl"), ("note", "", "no answer"):
        desk.work("cleo", *step)
        desk.work("cleo", *step)
    assert len(desk.story()) == 3
    desk.work("carl", "note", "", "no answer")
    desk.now_ns += cases.REPEAT_NS
    desk.work("cleo", "note", "", "no answer")
    assert desk.story()[3:] == ["carl added a note", "cleo added a note"]


def test_a_case_has_a_bounded_number_of_notes(desk, monkeypatch):
    monkeypatch.setattr(cases, "NOTES_MAX", 2)
    for text in "abc":
        desk.work("cleo", "note", "", text)
    assert desk.story()[1:] == ["cleo added a note", "cleo added a note in vain"]


def test_an_officer_learns_what_has_become_of_a_step(desk):
    def fate(by):
        found = desk.ask("step", id=desk.ann, step="take", operator=by, after=before)
        return found["is_done"], found["problem"].partition(":")[0]

    before = desk.ask("list")["event_seq"]
    assert fate("cleo") == (False, "")
    desk.work("cleo", "take")
    desk.work("carl", "take")
    desk.work("olga", "assign", "")
    assert fate("cleo") == (True, "")
    assert fate("carl") == (False, f"cleo owns alert {desk.ann} already")


def test_filters_by_owner_and_outcome(desk):
    desk.work("cleo", "take")
    assert (desk.ids(owner="cleo"), desk.ids(unowned=True)) == ([desk.ann], [desk.bob])
    desk.work("cleo", "close", "reported", "filed")
    desk.happen((EventKind.SURVEILLANCE_NOTED, "", "close", desk.bob, "only a reason", "olga"))
    assert (desk.ids(outcome="reported"), desk.ids(outcome="none")) == ([desk.ann], [desk.bob])
    desk.work("cleo", "reopen", "", "again")
    assert desk.ids(outcome="reported") == desk.ids(outcome="harmless") == []
    assert desk.ids(status="open", owner="cleo") == [desk.ann]
    for wrong in {"outcome": "guilty"}, {"unowned": "yes"}:
        with pytest.raises(ValueError, match=next(iter(wrong))):
            desk.ids(**wrong)


def test_the_history_has_the_reviews_and_relations_of_its_accounts(desk):
    approved = EventKind.CHANGE_ENDED, "", 1, "cleo", ChangeEnding.APPROVED
    related = EventKind.SURVEILLANCE_NOTED, "", "related", "G", "ANN FUND", "olga"
    desk.happen(
        *(acted("cleo", "case 7", CommandKind.SET_KYC_STATES), kyc("ANN", KycState.AML_REVIEW)),
        *(acted("olga", "agreed", CommandKind.APPROVE_CHANGE), related, approved),
        kyc("BOB", KycState.REJECTED, "msg_1"),
        kyc("ANN", KycState.AML_REVIEW, "msg_2"),
        (*kyc("ANN", KycState.AML_REVIEW, "msg_3"), KycState.ACTIVE),
    )
    assert desk.story() == [
        "cleo set ANN to AML_REVIEW",
        "cleo related the accounts of G: ANN FUND",
        "the KYC provider reported AML_REVIEW for ANN",
        "the KYC provider reported ACTIVE for ANN",
    ]
    assert [(each["approved_by"], each["text"]) for each in desk.case()["history"]] == [
        *((None, "case 7"), ("olga", "agreed"), (None, "delivery msg_2")),
        (None, "delivery msg_3; the review continues"),
    ]


def test_a_kill_a_rebuild_and_a_restore_give_the_case_of_the_log(desk, tmp_path):
    desk.work("cleo", "take")
    desk.work("cleo", "close", "harmless", "salary")
    at_backup, kept = desk.case(), desk.batches[-1].position.number
    desk.work("carl", "reopen", "", "more deposits")
    desk.work("carl", "assign", "carl")
    desk.happen(acted("carl", "", CommandKind.SET_KYC_STATES), kyc("ANN", KycState.AML_REVIEW))
    whole = desk.case()

    desk.writer._monitor = None  # it writes no last checkpoint
    desk.writer.close()
    after = desk.writer.open()
    again = [each for each in desk.batches if each.position.number > after.number]
    desk.writer.write(again)
    with closing(AlertWriter(tmp_path / "new.db")) as rebuilt:
        rebuilt.open()
        rebuilt.write(desk.batches)
    assert len(again) == 5
    assert desk.case() == answer(rebuilt.path, "show", {"id": desk.ann})["alert"] == whole

    desk.writer.gaps = Gaps([(kept, 10**9)])
    desk.writer.on_lost_history(after, "lost")
    assert desk.case() == at_backup


def test_a_file_of_the_last_release_keeps_its_closings_and_its_version(desk):
    for by in "olga", "otto":
        desk.happen((EventKind.SURVEILLANCE_NOTED, "", "close", desk.ann, f"says {by}", by))
    expected = desk.case()["closed"], desk.story(), [desk.bob]
    desk.writer.close()
    with closing(sqlite3.connect(desk.path)) as db:
        assert db.execute("PRAGMA user_version").fetchone() == (1,)
        db.executescript("DROP TABLE steps; DROP TABLE account_changes")
    assert (desk.case()["closed"], desk.story(), desk.ids(status="open")) == expected
    desk.writer.open()
    assert (desk.case()["closed"], desk.story(), desk.ids(status="open")) == expected
    assert expected[0]["reason"] == "says olga"
    desk.work("cleo", "reopen", "", "again")
    assert desk.case()["status"] == "open"


def test_exports_are_whole_and_safe_in_a_spreadsheet(desk, monkeypatch):
    def rows(**values):
        text = desk.ask("export", format="csv", zone="America/New_York", **values)["text"]
        return list(csv.DictReader(io.StringIO(text)))

    desk.work("-cleo", "close", "reported", FORMULA)
    assert json.loads(desk.ask("export", id=desk.ann, format="json")["text"]) == desk.case()
    safe = '\'=HYPERLINK("x");\'@SUM(1), "quoted"'
    (listed,) = rows(outcome="reported")
    assert (listed["id"], listed["closed_by"], listed["reason"]) == (desk.ann, "'-cleo", safe)
    case = rows(id=desk.ann)
    evidence = [row["amount"] for row in case if row["record"] == "evidence"]
    assert evidence == ["9500.00", "9800.00", "9900.00"]
    assert [case[-1][key] for key in ("record", "by", "text")] == ["history", "'-cleo", safe]
    assert case[-1]["time"].endswith(("-05:00", "-04:00"))

    monkeypatch.setattr(questions, "EXPORT_MAX", 1)
    with pytest.raises(ValueError, match="2 alerts are selected"):
        rows()


@pytest.mark.parametrize(
    ("step", "words"),
    [
        (("shred", "layering-1", "", ""), "a step is one of"),
        (("take", "", "", ""), "the name of an alert"),
        (("take", "layering-1", "carl", ""), "no value"),
        (("assign", "layering-1", "nobody", ""), "not a compliance officer"),
        (("close", "layering-1", "guilty", "why"), "the outcome is one of"),
        (("reopen", "layering-1", "", " "), "give a reason"),
        (("note", "layering-1", "", "two\nlines"), "U+000A"),
        (("note", "layering-1", "", "x" * 1_001), "1000 characters"),
        (("export", "", "pdf", ""), "json or csv"),
    ],
)
def test_the_nodes_refuse_a_wrong_step(step, words):
    market = Market()
    *_, refusal = market.machine.apply((CommandKind.WORK_CASE, *step), market.now_ns)
    assert (refusal[0], words in refusal[2]) == (EventKind.COMMAND_REFUSED, True), refusal
