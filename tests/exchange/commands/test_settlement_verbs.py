"""The dates that the verbs of settlement accept."""

import pytest

from replicated_exchange.exchange.commands.clearing.settlement import doubt_about_run
from replicated_exchange.exchange.config.clearing import HolidayRow, InstrumentRow
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import read_table


@pytest.mark.parametrize(
    ("date", "due_dates", "needs_force"),
    [
        (2027_01_05, [], False),
        (2027_01_06, [], True),
        (2027_01_07, [2027_01_07, 2027_01_08], False),
        (2027_01_08, [2027_01_07, 2027_01_08], True),
    ],
)
def test_a_run_beyond_the_next_due_date_needs_force(date, due_dates, needs_force):
    rules = {"today": 2027_01_04, "last_run": 2027_01_05, "next_run": 2027_01_05}
    rules |= {"due_dates": due_dates, "has_schedule": False}
    for facts in (rules, rules | {"may_run_ahead": True}):  # of older nodes, and of these
        assert ("--force" in doubt_about_run(date, facts)) == needs_force
    for facts in (rules | {"has_schedule": True}, rules | {"may_run_ahead": False}):
        assert ("--force" in doubt_about_run(date, facts)) == (date > rules["last_run"])


@pytest.mark.parametrize("cell", ["2027-12-24", "12/24/2027", "24.12.2027", "24-Dec-27"])
def test_files_may_have_the_usual_forms_of_dates(cell):
    assert read_table("line 2", HolidayRow, {"date": cell}).date == "2027-12-24"
    row = read_table("line 2", InstrumentRow, {"symbol": "AAPL", "first_date": cell})
    assert row.first_date == "2027-12-24"


@pytest.mark.parametrize("cell", ["03/04/2027", "Christmas"])
def test_a_date_with_two_meanings_or_none_is_refused(cell):
    with pytest.raises(ConfigError, match="an unambiguous date"):
        read_table("line 2", HolidayRow, {"date": cell})
