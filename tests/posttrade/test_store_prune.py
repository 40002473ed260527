"""`exchange store prune` keeps the papers of the remaining days, and all unsettled trades."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from clearing_lab import write_ledger
from clearing_play import ACCOUNTS, Play
from click.testing import CliRunner
from papers_lab import FAILED, MONDAY, THURSDAY, TUESDAY, WEDNESDAY, Papers, ask

from exchange.cli import cli
from exchange.commands import options, store
from oms.settlement_dates import date_text
from posttrade.store.connect import connect, read_store
from posttrade.store.database import Location
from posttrade.store.upkeep import remove_days

DAY_NS = 86_400 * 10**9


@pytest.fixture(
    params=["sqlite", pytest.param("postgres", marks=[pytest.mark.services, pytest.mark.long])]
)
def lab(request, tmp_path, monkeypatch):
    """On Monday A has 100 shares, and sells 10 to B."""
    location = Location(tmp_path / "store.db")
    if request.param == "postgres":
        server = request.getfixturevalue("postgres_server")
        url = server.url(server.new_database(), with_password=False)
        location = Location(Path(), url, server.password_file)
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


def test_a_day_stays_until_its_trades_have_settled(lab):
    lab.next_day(TUESDAY)
    lab.trade("A", "C", 5, "20.00", "BOLT"), lab.close(), lab.open(WEDNESDAY)
    kept, warnings = prune(lab, WEDNESDAY)
    assert (kept, traded(lab)) == (["2024-05-21"], [5])
    assert "from 2024-05-21 on stay, because trades wait for their settlement run" in warnings
    lab.settle(WEDNESDAY)
    assert "A has an unsettled trade in BOLT" in prune(lab, WEDNESDAY)[1]
    assert lab.statuses("A", status=FAILED) == [(-5, FAILED, 5, 0)]
    lab.give("A", 5, "BOLT"), lab.next_day(THURSDAY)
    assert (prune(lab, WEDNESDAY)[0], traded(lab)) == ([], [])


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_no_removal_changes_the_next_day_of_a_random_history(tmp_path, seed):
    play, location = Play(seed), Location(tmp_path / "store.db")
    play.compare = lambda: None
    play.run()
    write_ledger(location, play.lab)

    def statements(day):
        period = date_text(day)
        return [ask(location, "period_statement", account=each, period=period) for each in ACCOUNTS]

    with closing(connect(location, writes=True)) as database:
        days = sorted(day for (day,) in database.rows("SELECT day FROM days"))[1:]
        for day, before in [(day, statements(day)) for day in days]:
            database.begin()
            remove_days(database, day)
            database.commit()
            assert statements(day) == before
