"""Reference data for regulators: its checks, its dates and its operator command."""

import pytest
from operator_lab import Operators
from sample_commands import SAMPLES, open_exchange, spoiled

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.identifiers import isin_problem, lei_problem, value_problem
from replicated_exchange.oms.operators.identifiers import DATES_MAX
from replicated_exchange.oms.queries import instrument_names
from replicated_exchange.oms.queries.table import QUERIES
from replicated_exchange.oms.state.identifiers import Identifiers

SET = CommandKind.SET_IDENTIFIERS
ISIN = "instrument", "AAPL", "isin"


@pytest.mark.parametrize("isin", ["US0378331005", "DE000BAY0017", "AU0000XVGZA3", "GB0002634946"])
def test_an_isin_has_one_right_check_digit(isin):
    assert [n for n in "0123456789" if not isin_problem(isin[:-1] + n)] == [isin[-1]]


@pytest.mark.parametrize("lei", ["HWUPKR0MPOU8FGXBT394", "506700GE1G29325QX363"])
def test_an_lei_has_one_right_pair_of_check_digits(lei):
    assert [n for n in range(100) if not lei_problem(f"{lei[:-2]}{n:02}")] == [int(lei[-2:])]


@pytest.mark.parametrize(
    ("scope", "field", "value"),
    [
        *(("instrument", "isin", "us0378331005"), ("instrument", "isin", "US0378331005\n")),
        *(("instrument", "name", "A\x00"), ("instrument", "kind", "future")),
        *(("exchange", "currency", "EUX"), ("exchange", "mic", "XNASD"), ("firm", "imid", "ABCD")),
        *(("session", "client", "John Doe"), ("firm", "isin", ""), ("account", "lei", "")),
    ],
)
def test_a_wrong_value_is_refused(scope, field, value):
    assert value_problem(scope, field, value)
    (event,) = open_exchange().apply((SET, 20270105, ((scope, "", field, value),)), 3)
    assert event[0] == EventKind.COMMAND_REFUSED


def test_a_value_holds_from_its_date_until_the_next_one():
    machine = open_exchange()
    for date, value in ((20270110, "DE000BAY0017"), (20270105, "US0378331005"), (20270120, "")):
        (event,) = machine.apply((SET, date, ((*ISIN, value),)), 3)
        assert event == (EventKind.IDENTIFIERS_SET, "", date, ((*ISIN, value),))
    known = Identifiers(machine.state.identifiers.rows())
    found = [known.value(*ISIN, 20270100 + day)[:2] for day in (4, 5, 9, 10, 19, 20)]
    assert found == ["", "US", "US", "DE", "DE", ""]
    assert machine.state_hash() != open_exchange().state_hash()


def test_one_unknown_name_refuses_the_whole_command():
    machine = open_exchange()
    rows = (*ISIN, "US0378331005"), ("firm", "NOBODY", "lei", "")
    (event,) = machine.apply((SET, 20270105, rows), 3)
    assert "there is no firm 'NOBODY'" in event[2]
    assert not list(machine.state.identifiers.rows())


def test_the_history_of_a_field_is_bounded():
    machine, dates = open_exchange(), [(2000 + n) * 10_000 + 101 for n in range(DATES_MAX + 1)]
    kinds = [machine.apply((SET, date, ((*ISIN, ""),)), 3)[0][0] for date in (*dates, dates[0])]
    assert kinds[-3:] == [kinds[0], EventKind.COMMAND_REFUSED, kinds[0]]


def test_no_value_stops_the_exchange():
    machine = open_exchange()
    for fields in spoiled(SAMPLES[SET][1:]):
        machine.apply((SET, *fields), 3)
    machine.check_invariants()


async def test_a_copy_of_the_names_follows_changes_and_dates(monkeypatch):
    monkeypatch.setattr(instrument_names, "LISTINGS_PER_PAGE", 1)
    exchange, questions = Operators(approvals=1), []

    async def ask(question):
        questions.append(question)
        return QUERIES[question[0]](exchange.state, *question[1:])

    def set_name(date, symbol, name):
        exchange.do(CommandKind.SET_IDENTIFIERS, date, (("instrument", symbol, "name", name),))
        exchange.state.dates.date = 20270105

    names = instrument_names.InstrumentNames(ask, {"AAPL": "Of the file"})
    set_name(20270105, "INTC", "Intel")
    set_name(20270106, "AAPL", "Tomorrow's")
    assert await names.read() == {"AAPL": "Of the file", "INTC": "Intel"}
    questions.clear()
    set_name(20270105, "INTC", "Intel")  # and the state is restored from its snapshot
    await names.read()
    assert len(questions) == 1
    set_name(20270105, "INTC", "")
    assert await names.read() == {"AAPL": "Of the file"}
    exchange.state.dates.date = 20270106
    assert await names.read() == {"AAPL": "Tomorrow's"}
