"""Each row of the audit trail names the action and its objects."""

import re
from typing import get_args, get_origin, get_type_hints

import pytest
from operator_lab import Operators
from test_command_texts import TEXTS

from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.exchange.command_line.command_index import with_new_name
from replicated_exchange.exchange.command_line.command_list import COMMANDS
from replicated_exchange.gateway.operations.described import described
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import ExecutedSide
from replicated_exchange.oms.operators.records import begin_record
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION
from replicated_exchange.oms.submissions import OPERATOR_COMMANDS

TWO, ACCOUNTS = ("AAPL", "INTC"), ("LONG", "SHORT")
KEYS = ("hash",), ("K1",), (bytes(32),)
ACME = ("ACME", 100, 1, 12_5000, 1_000, 999_999)


def rows(names, *values):
    return tuple((name, *values) for name in names)


def side(account):
    blank = ExecutedSide(*(kind() for kind in get_type_hints(ExecutedSide).values()))
    return tuple(blank._replace(match_number=1, symbol="AAPL", side=1, account=account))


TABLES = {
    Kind.ADD_REFERENCE_DATA: (
        ((ACME,), rows("AB", "F", 1, 1), (("S9", "A"),), rows("AB", 1, 5_0000)),
        ("ACME at 12.50", "account A with 5.00", "account B with 5.00", "session S9"),
    ),
    Kind.BOOK_AGAIN: ((tuple((7, 3, 2, name, 5) for name in ACCOUNTS), (88,)), (*ACCOUNTS, "88")),
    Kind.START_LEDGER: ((0, rows(ACCOUNTS, 1, 0)), ACCOUNTS),
    Kind.SET_ACCOUNT_TYPES: ((rows(ACCOUNTS, 1),), ACCOUNTS),
    Kind.ADJUST_POSITIONS: ((rows(ACCOUNTS, "AAPL", 5, 0),), (*ACCOUNTS, "AAPL")),
    Kind.SET_CLEARING_RULES: ((rows(TWO, 20271011, 1), (), (), None, (), None, None, None), TWO),
    Kind.COLLECT_PENALTIES: (((("LONG", -5), ("SHORT", 5)), ""), ACCOUNTS),
    Kind.ADD_TEAMS: (
        (5_0000, (("AAPL", 100),), 1, (("Bulls", "T1", "T1", "t1"),), *KEYS),
        ("100 AAPL", "Bulls", "T1"),
    ),
    Kind.CHANGE_ROUND: ((3, True, 5_0000, (("AAPL", 100),)), ("--round 3", "100 AAPL")),
    Kind.ADD_INVITATIONS: ((((b"a" * 16, "T1"), (b"b" * 16, "")), 5, 2**31, ""), ("T1", "62" * 5)),
    Kind.SET_MIDPOINT_BOOKS: ((rows(TWO, True),), TWO),
    Kind.SET_ACCESS_RULES: ((rows(TWO, 3, 0),), TWO),
    Kind.SET_FEES: (((), (), rows(ACCOUNTS, "gold"), True), (*ACCOUNTS, "gold")),
    Kind.REMOVE_SESSIONS: ((("S1", "S2"),), ("S1", "S2")),
    Kind.SET_SESSION_ACCOUNTS: (("S1", ("ACC1", "ACC2")), ("ACC1", "ACC2")),
    Kind.SET_IDENTIFIERS: ((20270105, tuple(("instrument", s, "name", "x") for s in TWO)), TWO),
    Kind.ADD_INDEX: (("TECH", "", 2, True, 1, rows("ABCDEFGHIJKLM", 5, 1)), ("TECH", "A=5", "B=5")),
    Kind.CHANGE_INDEX: (("TECH", None, 0, (), tuple("ABCDEFGHIJKLM"), False), ("TECH", "B leaves")),
    Kind.SET_KYC_STATES: ((rows(ACCOUNTS, 5),), ACCOUNTS),
    Kind.SET_MARGIN_RATES: ((rows(TWO, None, 4_000),), TWO),
    Kind.POSTPONE_PHASES: ((20260102, ((4, 10**18),), False), ("20260102",)),
    Kind.SET_PROTECTION: ((tuple(NO_PROTECTION), rows(TWO, 500, 0, 0)), TWO),
    Kind.CHANGE_NODES: ((1, ((4, "db4", 1, 2, 3, ""),), (), True), ("node 4", "db4")),
    Kind.CHANGE_ACCOUNTS: ((rows(ACCOUNTS, 5, None),), ACCOUNTS),
    Kind.CHANGE_INSTRUMENTS: ((rows(TWO, None, 5, None, None),), TWO),
    Kind.SET_SECURITIES: ((rows(TWO, "Tech", None, None, None),), TWO),
    Kind.SET_ROUTING: ((True, 5_000, rows(("EAST", "WEST"), 3_000, 0)), ("EAST", "WEST")),
    Kind.BUST_TRADES: ((tuple(map(side, ACCOUNTS)), (), ""), ("trade 1", "LONG", "SHORT", "AAPL")),
    Kind.ADD_USER: (("ann", "LONG", 2, ("hash", "K1", bytes(32))), ("ann", "LONG")),
    Kind.NOTE_CLEARING: (TEXTS[Kind.NOTE_CLEARING][0], ("A", "AAPL", "bank")),
    Kind.NOTE_SURVEILLANCE: (TEXTS[Kind.NOTE_SURVEILLANCE][0], ("layering-7",)),
    Kind.WORK_CASE: (TEXTS[Kind.WORK_CASE][0], ("layering-7", "reported")),
    Kind.SET_TRADING_STATE: (("", 1, "T1"), ("all instruments",)),
}
"""Commands with the objects that their row must name. All others must name each of their texts."""
UNNAMED = {
    Kind.SET_LIMITS: "numbers",
    Kind.PROTECT_QUOTES: "numbers",
    Kind.SET_LIMIT_SHARES: "numbers",
    Kind.ADD_USER_KEY: "a secret",
    Kind.SET_PASSWORD: "a secret",
    Kind.SET_SIGNUP_RULES: "numbers",
    Kind.SET_USER_ADDRESS: "digests",
}
"""Their tables hold no objects."""


@pytest.fixture(scope="module")
def state():
    return Operators(approvals=1).state


def has_table(hint):
    return get_origin(hint) is tuple or any(map(has_table, get_args(hint)))


@pytest.mark.parametrize("command", OPERATOR_COMMANDS, ids=lambda command: command.__name__)
def test_each_command_names_its_action_and_its_objects(command, state):
    kind = command.__struct_config__.tag
    if kind in TABLES:
        fields, objects = TABLES[kind]
    else:
        assert kind in UNNAMED or not any(map(has_table, command.__annotations__.values()))
        fields = TEXTS[kind][0]
        objects = [each for each in fields if isinstance(each, str)]
    record = begin_record(state, (kind, *fields), 0)
    row = described(Action(0, "ann", "", (kind, *fields), "", record))
    assert [each for each in objects if each not in row["summary"]] == [], row
    assert (row["action"], row["details"]) == (record.text, list(record.details))
    words = re.split(r"[ :]", row["summary"])
    assert with_new_name(words) == words
    assert words[0] in {*COMMANDS, "add"}


def test_an_approval_names_what_it_approves_and_a_long_list_is_cut():
    exchange = Operators()
    exchange.agree(Kind.ADD_REFERENCE_DATA, (ACME,), (), ())
    exchange.act("ann", Kind.ADD_REFERENCE_DATA, (), (), rows("ABCDEFGH", "LONG"))
    proposed, approved, long = exchange.audit()[-3:]
    assert (proposed["action"], proposed["summary"]) == ("apply", "add instrument ACME at 12.50")
    assert approved["summary"] == "compliance approvals approve 1: add instrument ACME at 12.50"
    assert long["summary"].endswith("session F of account LONG; and 2 more")


@pytest.mark.parametrize(
    ("command", "line"),
    [
        ((Kind.ADD_USER, *TABLES[Kind.ADD_USER][0]), "users add ann: trader of account LONG"),
        ((Kind.ADD_TEAMS, *TABLES[Kind.ADD_TEAMS][0]), "in cash, 100 AAPL; Bulls (T1)"),
        (
            (Kind.SET_IDENTIFIERS, 20270105, (("instrument", "AAPL", "name", "A Co"),)),
            "name instrument AAPL 'A Co' from 2027-01-05",
        ),
    ],
)
def test_a_summary_says_each_thing_once(command, line, state):
    row = described(Action(0, "ann", "", command, "", begin_record(state, command, 0)))
    assert row["summary"].endswith(line)


def test_a_command_of_which_only_the_event_is_left_names_what_that_has():
    row = described(Action(0, "ann", "", (Kind.ADD_REFERENCE_DATA, (ACME,), 5, ())))
    assert row["summary"] == "add instrument ACME at 12.50; 5 accounts"
