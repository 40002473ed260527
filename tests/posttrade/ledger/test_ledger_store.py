"""The ledger in the store, without processes. Most tests run on SQLite and on a real PostgreSQL."""

from __future__ import annotations

import re
from contextlib import closing
from functools import cache
from itertools import count
from pathlib import Path
from random import Random

import pytest
from clearing_lab import HOUSE, MARGIN, Lab, feed_writer, money, rows_in, write_ledger
from clearing_play import Play

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Position
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.settlement_dates import plus_days
from replicated_exchange.posttrade.clearing import inputs, views
from replicated_exchange.posttrade.clearing.house import ClearingHouse
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind, Transfer
from replicated_exchange.posttrade.clearing.state import ClearingMember
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.ledger import reading, saving, schema
from replicated_exchange.posttrade.ledger import writer as writer_module
from replicated_exchange.posttrade.ledger.writer import LedgerWriter
from replicated_exchange.posttrade.reports.questions import answer
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store_aside import set_ledger_aside

MONDAY, TUESDAY = 2027_01_04, 2027_01_05


@pytest.fixture(scope="module", autouse=True)
def small_pages():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(schema, "PAGE_TRANSFERS", 200)
        yield


@pytest.fixture(scope="module")
def in_postgres(postgres_server):
    url = postgres_server.url(postgres_server.new_database(), with_password=False)
    return Location(Path(), url, postgres_server.password_file)


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.services)])
def location(request, tmp_path):
    """That of an empty store. Creating the tables in PostgreSQL takes longer than most tests."""
    if request.param == "sqlite":
        return Location(tmp_path / "store.db")
    found = request.getfixturevalue("in_postgres")
    with closing(connect(found, writes=True)) as database:
        database.begin()
        saving.remove(database)
        database.commit()
    return found


def cases(name: str, *values):
    """All values on SQLite, and the last one also on PostgreSQL."""
    in_server = pytest.param("postgres", values[-1], marks=pytest.mark.services)
    rows = [*(("sqlite", value) for value in values), in_server]
    return pytest.mark.parametrize(("location", name), rows, indirect=["location"])


@cache
def four_days() -> Lab:
    play = Play(2)
    for _ in range(4):
        play.day()
        play.date = plus_days(play.date, 1)
    return play.lab


def failing() -> Lab:
    """The example of docs/rules/clearing.md."""
    lab = Lab(dict.fromkeys("ABCXY", (HOUSE, 10_000)), {"ACME": 10})
    lab.give("A", 60)
    lab.open(MONDAY)
    for seller, buyer, quantity, price in (
        *(("A", "B", 100, "10.00"), ("B", "C", 100, "10.10")),
        *(("X", "Y", 100, "10.05"), ("Y", "X", 100, "10.05")),
    ):
        lab.trade(seller, buyer, quantity, price)
    lab.close()
    lab.open(TUESDAY)
    lab.settle(TUESDAY)
    return lab


def written(location, lab: Lab, **how) -> Location:
    write_ledger(location, lab, with_store=False, **how)
    return location


@pytest.fixture(scope="module")
def whole(tmp_path_factory, small_pages) -> dict:
    location = Location(tmp_path_factory.mktemp("ledger") / "whole.db")
    return rows_in(written(location, four_days(), size=10**6))


def asked(location, question, **values) -> list:
    return list(answer(location, f"clearing_{question}", values))[1:]


def change(location, sql: str) -> None:
    with closing(connect(location, writes=True)) as database:
        database.begin()
        database.execute(sql)
        database.commit()


def replayed(lab: Lab, last: int) -> ClearingHouse:
    house = ClearingHouse()
    for number, (time_ns, event) in enumerate(zip(lab.times[:last], lab.log, strict=False), 1):
        house.take(number, event, time_ns)
        while house.is_settling:
            house.step()
    return house


@pytest.mark.slow
def test_a_writer_that_is_killed_at_any_commit_books_nothing_twice(location, whole, monkeypatch):
    """A kill comes before a commit or after it, while the writer is behind or up to date."""
    lab, random, kills = four_days(), Random(1), []
    database_class = type(opened := connect(location, writes=True))
    opened.close()
    commit = database_class.commit

    def commit_or_die(database):
        chance, is_settling = random.random(), reading.cursor(database).is_settling
        if chance > 0.08:
            commit(database)
        if chance < 0.16:
            kills.append(is_settling)
            raise Unavailable("killed")

    monkeypatch.setattr(writer_module, "TRANSFERS_PER_COMMIT", 25)
    monkeypatch.setattr(database_class, "commit", commit_or_die)
    for behind in count():
        try:
            written(location, lab, size=80, behind=behind % 2)
            break
        except Unavailable:
            continue
    assert min(kills.count(0), kills.count(1)) >= 2
    assert rows_in(location) == whole
    assert asked(location, "check")[0]["problems"] == []


@cases("behind", 0, 1)
def test_readers_see_balances_and_transfers_of_any_moment(location, behind):
    lab, last = four_days(), len(four_days().log)
    closes = [n for n, event in enumerate(lab.log, 1) if event[0] == EventKind.STATEMENT_ENDED]
    with closing(LedgerWriter(location)) as writer:
        writer.open()
        writer.write(lab.batches(behind)[: closes[-1]])
    with read_store(location) as database:
        for at in (None, closes[2], closes[2] + 37, 0):
            house = replayed(lab, closes[-1] if at is None else at)
            true = sorted(house.state.ledger.balances())
            assert sorted(reading.balances(database, at=at)) == true
            found = reading.balances(database, [Kind.HELD, Kind.DUE], "DESK", at=at)
            assert sorted(found) == [row for row in true if row[0] <= 2 and row.account == "DESK"]
    true = [Transfer(*row) for row in replayed(lab, last).take_changes().transfers]
    with read_store(written(location, lab, behind=behind)) as database:
        found = list(reading.transfers(database))
        assert [transfer for _, _, transfer in found] == true
        day, of_desk = 2024_05_21, [row for row in found if row[2].account == "DESK"]
        of_day = [row for row in of_desk if row[0] == day]
        assert list(reading.transfers(database, "DESK", day, day)) == of_day != []
        later = [row for row in of_desk if row[2].event_seq > closes[2]]
        assert list(reading.transfers(database, "DESK", after=closes[2])) == later
        end = reading.last_event_of(database, day)
        assert all((row[0] <= day) == (row[2].event_seq <= end) for row in found)
    moments = {"DESK": closes[2] + 37, "POOR": last}
    for name, ours in asked(location, "as_traded", moments=moments)[0].items():
        ledger = replayed(lab, moments[name]).state.ledger
        assert ours == {CASH: ledger.cash_of(name), **ledger.shares_of(name)}


@cases("share", 0.05, 0.6)
def test_a_restore_undoes_the_lost_events(location, whole, tmp_path, share):
    lab = four_days()
    kept = int(len(lab.log) * share)
    written(location, lab, size=100, behind=1)
    with closing(LedgerWriter(location)) as writer:
        position = writer.open()
        with pytest.raises(Unavailable, match="events that this exchange never had"):
            writer.on_lost_history(position, "")
        writer.gaps = Gaps([(kept, 10**9)])
        writer.on_lost_history(position, "")
    with closing(LedgerWriter(location)) as writer:
        number = (writer.open() or Position()).number
        assert kept - 400 < number <= kept
        writer.write(lab.batches()[number:kept])
    with closing(LedgerWriter(shorter := Location(tmp_path / "shorter.db"))) as writer:
        writer.open()
        writer.write(lab.batches()[:kept])
    assert rows_in(location) == rows_in(shorter)
    assert rows_in(written(location, lab)) == whole


@cases("share", 0.6)
def test_a_restore_undoes_the_changes_of_many_members(location, tmp_path, share, monkeypatch):
    """The checkpoints have no copy of them. One member changes twice, and another one is new."""
    monkeypatch.setattr(saving, "MEMBERS_COPIED_MAX", 0)
    batches = four_days().batches()
    kept, end = int(len(batches) * share), batches[-1]
    with closing(LedgerWriter(location)) as writer:
        writer.open()
        for first in range(0, len(batches), 100):
            writer.write(batches[first : first + 100])
        with read_store(location) as database:
            name = next(reading.rows_of(database, "members")).account
        for number, account in enumerate((name, "NEW", name), end.position.number + 1):
            event = int(EventKind.ACCOUNTS_DEFINED), "", ((account, f"F{number}", MARGIN),)
            place = end.position._replace(number=number)
            writer.write([end._replace(events=[(number, event)], position=place)])
        writer.gaps = Gaps([(kept, 10**9)])
        writer.on_lost_history(place, "")
    with closing(LedgerWriter(location)) as writer:
        number = writer.open().number
    with closing(LedgerWriter(shorter := Location(tmp_path / "shorter.db"))) as writer:
        writer.open()
        writer.write(batches[:number])
    with read_store(location) as ours, read_store(shorter) as theirs:
        assert sorted(reading.rows_of(ours, "members")) == sorted(
            reading.rows_of(theirs, "members")
        )
        assert not any(
            '"members"' in text for _, text in ours.rows("SELECT * FROM clearing_checkpoints")
        )


def test_a_second_writer_and_a_rebuild_make_the_writer_start_again(location, whole):
    lab = four_days()
    with closing(LedgerWriter(location)) as first, closing(LedgerWriter(location)) as second:
        assert (first.open(), second.open()) == (None, None)
        first.write(lab.batches()[:200])
        with pytest.raises(Unavailable, match="from event 0 to 200"):
            second.write(lab.batches()[:200])
        second.close()
        set_ledger_aside(location)
        with pytest.raises(Unavailable, match="from event 200 to 0"):
            first.check()
    change(location, "UPDATE clearing_position SET version = 99")
    with pytest.raises(Unavailable, match="has version 99"):
        written(location, lab)
    set_ledger_aside(location)
    assert rows_in(written(location, lab)) == whole


def test_a_rebuild_keeps_the_views_of_users(location):
    lab = four_days()
    written(location, lab)
    change(location, "CREATE VIEW mine AS SELECT * FROM clearing_balances_view")
    set_ledger_aside(location)
    written(location, lab)
    with closing(connect(location, writes=False)) as database:
        database.begin()
        assert database.one("SELECT 1 FROM mine LIMIT 1")
    change(location, "DROP VIEW mine")


def test_an_exchange_without_its_first_events_starts_from_stated_balances(location):
    lab = Lab({"A": (MARGIN, 10_000), "B": (HOUSE, 10_000)}, {"ACME": 10})
    lab.open(MONDAY)
    lab.trade("A", "B", 30, "10.00")
    deleted = len(lab.log)
    lab.trade("A", "B", 20, "10.00")
    lab.close()
    lab.open(TUESDAY)
    lab.trade("A", "B", 5, "10.00")
    lab.close()
    lab.settle(TUESDAY + 1)
    with closing(LedgerWriter(location, members=[ClearingMember("A", "", MARGIN)])) as writer:
        writer.open()
        writer.lacks_start = True
        feed_writer(writer, lab, deleted)
    (status,) = asked(location, "status")
    assert (status["first_event_seq"], status["differences"]) == (deleted + 1, 0)
    assert (status["runs"][0]["trades"], status["fails"]) == (1, 0)
    with read_store(location) as database:
        assert views.settled_balances(reading.read_state(database)) == {
            ("A", CASH): money(10_550),
            ("A", "ACME"): -55,
            ("B", CASH): money(9_450),
            ("B", "ACME"): 55,
        }
        opening = reading.transfers(database, "B", codes=[Code.OPENING])
        assert [row[2].amount for row in opening] == [money(9_500), 50]


@pytest.mark.parametrize(
    ("asset", "shown"), [("", "cash of C has 8,990.0001"), ("ACME", "of C has 101")]
)
def test_a_wrong_balance_is_found_and_alerts_at_the_close(location, asset, shown):
    lab = failing()
    written(location, lab)
    which = f"kind = 1 AND account = 'C' AND asset = '{asset}'"
    change(location, f"UPDATE clearing_saved_balances SET amount = amount + 1 WHERE {which}")
    total, balance = asked(location, "check")[0]["problems"]
    assert "not to 0" in total
    assert shown in balance
    before = len(lab.log)
    lab.close()
    with closing(LedgerWriter(location)) as writer:
        writer.open()
        assert writer.facts() == {
            "differences": 0,
            "fails": 1,
            "is_incomplete": False,
            "debtors": 0,
        }
        feed_writer(writer, lab, before)
        assert "differs from the accounts in 1 balance" in writer.facts()["alert"]
    _, found = asked(location, "differences")
    assert (found["account"], found["asset"], found["in_ledger"] - found["stated"]) == (
        "C",
        asset,
        1,
    )
    assert asked(location, "status")[0]["comparison"]["differences"] == 1


def test_a_changed_transfer_is_found(location):
    written(location, failing())
    change(location, f"UPDATE clearing_journal SET amount = 1 WHERE code = {Code.MARK:d}")
    assert len(asked(location, "check")[0]["problems"]) == 6
    assert asked(location, "check", sums_transfers=False)[0]["problems"] == []


def test_lists_and_objections(location):
    lab = failing()
    lab.trade("C", "B", 5, "10.00")
    written(location, lab, behind=1)
    (status,) = asked(location, "status")
    assert status["netting"] == {"trades": 4, "deliveries": 2, "saved": 0.75}
    assert status["due"] == [{"date": TUESDAY + 1, "trades": 1, "instruments": 1}]
    assert (status["penalties"], status["next_date"]) == (money("0.0402"), TUESDAY + 1)
    head, row = asked(location, "obligations", symbol="ACME", limit=1)
    assert (head["total"], *row.values()) == (2, TUESDAY + 1, "ACME", "B", 5, money(-50))
    assert asked(location, "obligations", date=TUESDAY)[1:] == []
    _, row = asked(location, "fails", account="A")
    assert [*row.values()] == ["ACME", "A", -40, money("10.05"), 40, TUESDAY, TUESDAY + 1, 0, 0]
    for question, wrong in (
        ("fails", "account"),
        ("obligations", "symbol"),
        ("balances", "account"),
    ):
        with pytest.raises(ValueError, match="there is no"):
            asked(location, question, **{wrong: "a\0'%?"})
    fields = {"account": "A", "symbol": "ACME", "quantity": 40, "price": 1}
    assert "half and twice" in asked(location, "objection", name="BuyIn", fields=fields)[0]
    assert asked(location, "objection", name="BuyIn", fields=fields, force=True) == [""]
    (text,) = asked(location, "objection", name="BuyIn", fields=fields | {"quantity": 41})
    assert "A lacks 40 ACME" in text
    assert asked(location, "outcome")[0]["run"]["failed"] == 40
    refusal = lab.apply(inputs.Lend("B", "A", "ACME", 1))
    assert asked(written(location, lab), "outcome")[0]["refusal"] == refusal != ""


def test_the_queries_of_the_manual(location):
    write_ledger(location, failing())
    page = (Path(__file__).parents[3] / "docs/reference/ledger.md").read_text()
    examples = re.findall(r"```sql\n(.*?);\n```\n\n((?:    [^\n]*\n)+)", page, re.DOTALL)
    assert len(examples) >= 3
    with read_store(location) as database:
        for sql, shown in examples:
            found = [
                [cell if isinstance(cell, str) else f"{float(cell):.10g}" for cell in row]
                for row in database.rows(sql)
            ]
            assert found == [[*map(str.strip, line.split("|"))] for line in shown.splitlines()]
