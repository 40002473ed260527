"""`exchange records store prune` keeps the papers of the remaining days, and all unsettled
trades."""

import json
from contextlib import closing
from itertools import islice
from pathlib import Path

import pytest
from clearing_lab import write_ledger
from clearing_play import ACCOUNTS, Play
from click.testing import CliRunner
from papers_lab import FAILED, MONDAY, THURSDAY, TUESDAY, WEDNESDAY, Papers, ask
from support.seeds import seeds

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.records import store
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade import retention
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.reports.entries import NEVER_SEQ
from replicated_exchange.posttrade.reports.selection import Store
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.schema import ORDERS
from replicated_exchange.posttrade.store_upkeep import Caretaker

pytestmark = pytest.mark.slow

DAY_NS = 86_400 * 10**9


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.services)])
def lab(request, tmp_path, monkeypatch):
    """On Monday A has 100 shares, and sells 10 to B."""
    location = Location(tmp_path / "store.db")
    if request.param == "postgres":
        server = request.getfixturevalue("postgres_server")
        url = server.url(server.new_database(), with_password=False)
        location = Location(Path(), url, server.password_file)
    monkeypatch.setattr(retention, "PAUSE_S", 0)
    monkeypatch.setattr(retention, "ROWS_PER_STEP", 7)
    monkeypatch.setattr(options, "name_exchange", id)
    monkeypatch.setattr(store, "_location", lambda _: location)
    lab = Papers(location)
    lab.config = tmp_path / "exchange.toml"
    lab.config.write_text('[addresses]\nposttrade = "127.0.0.1:8095"\n')
    lab.give("A", 100)
    lab.open(MONDAY)
    lab.trade("A", "B", 10, "10.00")
    return lab


def prune(lab, before):
    """The days that were kept, and the warnings."""
    write_ledger(lab.location, lab)
    line = ["store", "prune", "--before", date_text(before), "--yes", "--json"]
    done = CliRunner().invoke(cli, [*line, "--config", str(lab.config)], catch_exceptions=False)
    return json.loads(done.stdout)["kept_days"], done.stderr


def papers(lab, day):
    return [
        (lab.file(account, date_text(day), "csv"), lab.statuses(account, first_day=day))
        for account in "ABC"
    ]


def traded(lab):
    with read_store(lab.location) as database:
        return sorted(quantity for (quantity,) in database.rows("SELECT quantity FROM trades"))


def test_the_first_kept_day_has_the_same_statement(lab):
    lab.close()
    lab.now_ns += DAY_NS
    lab.settle(TUESDAY), lab.open(TUESDAY)
    lab.trade("A", "B", 20, "10.00"), lab.close()
    before = papers(lab, TUESDAY)
    assert prune(lab, TUESDAY)[0] == []
    assert (papers(lab, TUESDAY), traded(lab)) == (before, [20])
    assert lab.file("B", "2024-05-20", "csv") == "the statements of B start on 2024-05-21"
    head, *month = lab.ask("period_statement", account="B", period="2024-05")
    assert month == lab.ask("period_statement", account="B", period="2024-05-21")[1:]
    assert [row["amount"] for row in month[:2]] == [99_900_0000, 99_700_0000]
    assert head["remarks"][1:] == [
        "This statement starts on 2024-05-21: the earlier days were removed."
    ]


def test_a_day_with_nothing_but_a_run_keeps_its_statement(lab):
    lab.close()
    lab.now_ns += DAY_NS
    lab.settle(TUESDAY), lab.open(WEDNESDAY)
    before = papers(lab, TUESDAY)
    prune(lab, TUESDAY)
    assert (papers(lab, TUESDAY), traded(lab)) == (before, [])


def test_a_trading_day_that_continues_over_midnight_stays_whole(lab):
    lab.close(), lab.open(MONDAY)
    lab.trade("A", "B", 20, "10.00")
    lab.now_ns += DAY_NS
    lab.trade("A", "B", 30, "10.00"), lab.next_day(WEDNESDAY)
    before = papers(lab, TUESDAY)
    prune(lab, TUESDAY)
    assert (papers(lab, TUESDAY), traded(lab)) == (before, [20, 30])
    prune(lab, WEDNESDAY)
    assert traded(lab) == []


def test_an_allocation_after_midnight_keeps_its_trade_date(lab):
    (order_id,) = (each.order_id for each in lab.fills() if each.account == "B")
    lab.close()
    lab.now_ns += DAY_NS
    lab.settle(TUESDAY), lab.give("A", 1)
    prune(lab, TUESDAY)
    assert lab.allocate("B", order_id, (("C", 10),)) == ""
    _, record = lab.ask("confirmations", account="C")
    assert (record["trade_date"], traded(lab)) == (MONDAY, [])


def test_a_trade_stays_until_it_has_settled(lab):
    lab.next_day(TUESDAY)
    lab.trade("A", "C", 5, "20.00", "BOLT"), lab.close(), lab.open(WEDNESDAY)
    kept, warnings = prune(lab, WEDNESDAY)
    assert (kept, traded(lab)) == (["2024-05-21"], [5])
    assert "2024-05-21 in BOLT stay, because trades wait for their settlement run" in warnings
    lab.settle(WEDNESDAY)
    assert "A has an unsettled trade in BOLT" in prune(lab, WEDNESDAY)[1]
    assert lab.statuses("A", status=FAILED) == [(-5, FAILED, 5, 0)]
    lab.give("A", 5, "BOLT"), lab.next_day(THURSDAY)
    assert (prune(lab, WEDNESDAY)[0], traded(lab)) == ([], [])


def test_the_removal_passes_an_unsettled_trade_and_takes_the_ledger_along(lab):
    lab.trade("A", "C", 5, "20.00", "BOLT")
    days = [TUESDAY, WEDNESDAY, THURSDAY, 20240524, 20240527, 20240528]
    for number, day in enumerate(days):
        lab.next_day(day)
        lab.trade("A", "B", 11 + number, "10.00")
    before, failed = papers(lab, days[-1]), lab.statuses("A", status=FAILED)
    (whole,) = lab.ask("clearing_check")
    assert prune(lab, days[-1])[0] == ["2024-05-20"]
    assert traded(lab) == [5, 16]
    assert (papers(lab, days[-1]), lab.statuses("A", status=FAILED)) == (before, failed)
    assert failed == [(-5, FAILED, 5, 0)]
    (pruned,) = lab.ask("clearing_check")
    assert (pruned["problems"], pruned["balances"]) == ([], whole["balances"])
    assert pruned["transfers"] < 0.6 * whole["transfers"]
    assert lab.ask("clearing_transfers", account="B")[0]["removed_through"] == days[-2]
    with pytest.raises(ValueError, match="transfers up to 2024-05-27 are removed"):
        lab.ask("custody_holdings", date=TUESDAY)
    lab.give("A", 5, "BOLT"), lab.next_day(20240529)
    assert (prune(lab, days[-1])[0], traded(lab)) == ([], [16])
    assert lab.ask("clearing_check")[0]["problems"] == []


def test_days_stay_until_the_archive_has_them(lab):
    lab.next_day(TUESDAY), lab.next_day(WEDNESDAY)
    write_ledger(lab.location, lab)
    with read_store(lab.location) as database:
        (start,) = database.one("SELECT event_seq FROM days WHERE day = ?", (TUESDAY,))
        reaches = [retention.reach(Store(database), THURSDAY, start - n) for n in (2, 1)]
    assert [(each.days[1:], each.later) for each in reaches] == [
        ([], [MONDAY, TUESDAY]),
        ([MONDAY], [TUESDAY]),
    ]
    assert "the archive lacks" in reaches[0].cause


@pytest.mark.parametrize("is_added_later", [False, True])
async def test_only_an_operator_removes_the_days_before_the_archive(
    lab, monkeypatch, is_added_later
):
    lab.next_day(TUESDAY), lab.trade("A", "B", 1, "10.00"), lab.next_day(WEDNESDAY)
    lab.next_day(THURSDAY)
    write_ledger(lab.location, lab)

    def starts():
        with read_store(lab.location) as database:
            query = "SELECT day, event_seq FROM days WHERE event_seq >= ?"
            return dict(database.rows(query, (database.state().first_event_seq,)))

    first = starts()[TUESDAY] if is_added_later else 1
    monkeypatch.setattr(store, "_archived", lambda _: (first, NEVER_SEQ))
    caretaker = Caretaker(lab.location, None, None, 1, lambda: NEVER_SEQ, lambda: first)
    if is_added_later:
        lack = f"lacks the store's days up to {date_text(MONDAY)}"
        with pytest.raises(Unavailable, match=f"{lack}.*store prune"):
            await caretaker._remove_old_days()
        assert MONDAY in starts()
        assert lack in prune(lab, TUESDAY)[1]
    await caretaker._remove_old_days()
    await caretaker.close()
    assert sorted(starts()) == [WEDNESDAY, THURSDAY]


@pytest.mark.parametrize("is_of_a_release", [False, True])
def test_the_space_goes_back_to_the_file_system(lab, monkeypatch, is_of_a_release):
    monkeypatch.setattr(retention, "ROWS_PER_STEP", 10_000)
    lab.next_day(TUESDAY), lab.next_day(WEDNESDAY)
    write_ledger(lab.location, lab)
    with closing(connect(lab.location, writes=True)) as database:
        if is_of_a_release and not lab.location.postgres:
            database.execute("PRAGMA auto_vacuum = 0")
            database.execute("VACUUM")
        database.begin()
        (order,) = database.rows("SELECT * FROM orders ORDER BY order_id LIMIT 1")
        rows = [(10**6 + n, *order[1:]) for n in range(30_000)]
        stays = [*rows[-1]]
        stays[ORDERS.columns.index("leaves_qty")] = 1
        database.insert(ORDERS, [*rows[:-1], tuple(stays)])
        database.commit()

    def size_bytes():
        if not lab.location.postgres:
            return sum(path.stat().st_size for path in lab.location.path.parent.glob("store.db*"))
        with read_store(lab.location) as database:
            return database.size_bytes()

    before = size_bytes()
    prune(lab, WEDNESDAY)
    assert size_bytes() < before - 3_000_000
    with read_store(lab.location) as database:
        assert list(database.rows("SELECT order_id FROM orders")) == [(stays[0],)]


@pytest.mark.parametrize("seed", seeds(range(4), in_ci=1))
def test_no_removal_changes_the_next_day_of_a_random_history(tmp_path, seed):
    play, location = Play(seed), Location(tmp_path / "store.db")
    play.compare = lambda: None
    play.run()
    write_ledger(location, play.lab)

    def statements(day):
        period = date_text(day)
        return [ask(location, "period_statement", account=each, period=period) for each in ACCOUNTS]

    def unsettled():
        lists = (ask(location, "confirmations", account=each)[1:] for each in ACCOUNTS)
        return [record for records in lists for record in records if record["open_quantity"]]

    with read_store(location) as database:
        days = sorted(day for (day,) in database.rows("SELECT day FROM days"))[1:]
    open_records = unsettled()
    for day, before in [(day, statements(day)) for day in days]:
        with closing(retention.removal(location, day)) as interrupted:
            list(islice(interrupted, day % 9))
        list(retention.removal(location, day))
        assert statements(day) == before
        assert unsettled() == open_records
    assert ask(location, "clearing_check")[0]["problems"] == []
