"""Every command of an operator has a text for the audit list."""

from __future__ import annotations

from typing import Any

import pytest

from replicated_exchange.oms.accounts.limits import BreachAction, Limits, Scope, Status
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.operators.table import DECLARED, command_text
from replicated_exchange.oms.submissions import OPERATOR_COMMANDS

LIMITS = Limits(max_long=150, max_gross_value=5_000_0000, breach_action=int(BreachAction.BLOCK))
TEXTS: dict[int, tuple[tuple[Any, ...], str]] = {
    CommandKind.SET_TRADING_STATE: (("AAPL", 1, "T1"), "market halt AAPL"),
    CommandKind.MOVE_ACCOUNT: (("ACC1", "F2", True), "accounts move ACC1 F2 --new-firm"),
    CommandKind.REMOVE_SESSIONS: ((("CLIENT1",),), "apply: remove CLIENT1"),
    CommandKind.SET_SESSION_ACCOUNTS: (("CLIENT1", ("ACC3",)), "apply: CLIENT1 trades for ACC3"),
    CommandKind.SET_STATUS_AS_FIRM: (
        (1, "F", "", 0),
        "kill-switch --firm F --status active --as firm",
    ),
    CommandKind.TRANSFER_ASSETS: (
        ("A", "B", 0, "AAPL", 5, "gift"),
        "accounts transfer A B --shares 5 AAPL --note 'gift'",
    ),
    CommandKind.SETTLE: ((20270105,), "clearing settle 2027-01-05"),
    CommandKind.SET_CLEARING_RULES: (
        ((("AAPL", 20271011, 1),), (), (), None, (), None, None, None),
        "clearing cycle T+1 --symbol AAPL --from 2027-10-11",
    ),
    CommandKind.DECIDE_FREEZES: (("ACC1", True), "clearing freezes --confirm ACC1"),
    CommandKind.EXPECT_LEDGER: ((False,), "clearing set --ledger no"),
    CommandKind.SET_CLEARING_MEMBER: (
        ("A", 5_0000, None, True),
        "clearing member A --credit 5.00 --allocates yes",
    ),
    CommandKind.ANNOUNCE_DIVIDEND: (
        ("AAPL", 20270105, 20270112),
        "clearing announce AAPL --record-date 2027-01-05 --payment-date 2027-01-12",
    ),
    CommandKind.LEND_SHARES: (("A", "B", "AAPL", 5, ""), "clearing lend A B AAPL 5"),
    CommandKind.SELL_OUT: (
        ("A", "AAPL", 40, 102_500, "S7"),
        "clearing sell-out A AAPL 40 --price 10.25 --reference 'S7'",
    ),
    CommandKind.BUY_IN: (
        ("A", "AAPL", 40, 10_2500, "B7"),
        "clearing buy-in A AAPL 40 --price 10.25 --reference 'B7'",
    ),
    CommandKind.COLLECT_PENALTIES: (((("A", -5), ("B", 5)), ""), "clearing collect (accounts: 2)"),
    CommandKind.NOTE_SURVEILLANCE: (
        ("close", "layering-7", "a test"),
        "alerts close layering-7",
    ),
    CommandKind.WORK_CASE: (
        ("close", "layering-7", "reported", "a test"),
        "alerts close layering-7 --outcome reported",
    ),
    CommandKind.NOTE_CLEARING: (
        ("bank", ("{}",), "A", "AAPL", -3, "b3e1"),
        "clearing correct A AAPL: A gives 3 AAPL ('bank')",
    ),
    CommandKind.REVERSE_BOOKING: ((7, True), "accounts reverse 7 --force"),
    CommandKind.BLOCK_PAYOUTS: (("A", False, ""), "accounts allow-payouts A"),
    CommandKind.SET_KYC_STATES: (((("A", 5),),), "kyc set A aml-review"),
    CommandKind.SET_KYC_RULES: ((True, None), "apply [kyc] --required yes"),
    CommandKind.SET_ROUTING: (
        (True, 5_000, (("B", 3_000, 0),)),
        "apply [routing]: 1 venue, protection on, answers in 5000 ms",
    ),
    CommandKind.CORRECT_FILL: ((7, 50, 10_0100), "routes correct 7 --quantity 50 --price 10.01"),
    CommandKind.RESOLVE_CHILD: ((7, 50, 10_0100), "routes resolve 7 --filled 50 --price 10.01"),
    CommandKind.NOTE_PERSONAL_DATA: (("A", 2), "kyc store A --replace"),
    CommandKind.END_DAY: ((), "market end-day"),
    CommandKind.POSTPONE_PHASES: ((20260102, 1, False), "market postpone-close"),
    CommandKind.SET_TIME_ZONE: (("Asia/Tokyo",), "market time-zone Asia/Tokyo"),
    CommandKind.RESUME_TRADING: (("", ""), "market resume"),
    CommandKind.ADD_REFERENCE_DATA: ((1, 0, 0), "apply"),
    CommandKind.SPLIT_SHARES: (("AAPL", 4, 1), "market split AAPL 4 1"),
    CommandKind.SET_PROTECTION: ((3, 8), "market protect"),
    CommandKind.SET_FEES: (
        ((), (("gold", 1, False, -2_900, 0), ("gold", 2, False, 0, 30)), (("A", "gold"),), True),
        "fees set --now --tier gold --add -0.0029 --remove 0.003% --account A",
    ),
    CommandKind.SET_MARGIN_RULES: (
        (5_000, None, 5_0000, None, None, 1, None, None),
        "risk margin --initial-bps 5000 --short-minimum 5.00 --liquidate yes",
    ),
    CommandKind.PROVOKE: (
        ("CLIENT1", "reject", "business", 2, 4, "cancel", "Not now"),
        "provoke reject CLIENT1 --of cancel --business --code 4 --count 2 --text 'Not now'",
    ),
    CommandKind.SET_MIDPOINT_BOOKS: (
        ((("AAPL", True),),),
        "instruments change AAPL --midpoint-book",
    ),
    CommandKind.SET_ACCESS_RULES: (((("AAPL", 3, None),),), "fair-access set AAPL --delay-ms 3"),
    CommandKind.SET_MARK_RULES: ((5_000_0000,), "risk marks --min-value 5,000.00"),
    CommandKind.SET_PRICE_RULES: ((None, 500), "risk marks --credit-step-bps 500"),
    CommandKind.SET_MARK: (("AAPL", 165_0000, True), "risk set-mark AAPL 165.00 --force"),
    CommandKind.ADD_INDEX: (
        ("TECH", "Tech", 2, True, 1000_0000, (("AAPL", 5_000, 8_550),)),
        "indices add TECH AAPL=5000@85.5% --by value --level 1000.00 --total-return --title 'Tech'",
    ),
    CommandKind.CHANGE_INDEX: (
        ("TECH", None, 0, (("AAPL", 0, 9_000),), ("MSFT",), False),
        "indices change TECH AAPL=@90% --remove MSFT",
    ),
    CommandKind.REMOVE_INDEX: (("TECH",), "indices remove TECH"),
    CommandKind.SET_IDENTIFIERS: (
        (20270105, (("exchange", "", "mic", "XMPL"),)),
        "reference exchange --mic 'XMPL' --from 2027-01-05",
    ),
    CommandKind.SET_MARGIN_RATES: (
        ((("AAPL", None, 4_000),),),
        "instruments change AAPL --short-bps 4000",
    ),
    CommandKind.SET_ACCOUNT_MARGIN: (
        ("ACC1", 1_500, None, -1, 100_000_0000),
        "accounts margin ACC1 --initial-bps 1500 --short-bps exchange --min-equity 100,000.00",
    ),
    CommandKind.BUST_TRADE: ((4711, ""), "bust 4711"),
    CommandKind.BUST_TRADES: ((6, 3, ""), "bust 3 trades"),
    CommandKind.START_LEDGER: ((0, 9), "risk start"),
    CommandKind.SET_ACCOUNT_TYPES: ((1,), "accounts type (1 row)"),
    CommandKind.BOOK_AGAIN: ((2, 0), "recovery confirm-restore (2 rows)"),
    CommandKind.RECORD_PAYMENT: (
        (19, "ACC1", 40, "AAPL", 21_0000, "B-1"),
        "recovery record-payment buy-in ACC1 40 --symbol AAPL --price 21.00 --reference 'B-1'",
    ),
    CommandKind.SET_PAYMENT_LIMIT: ((500_0000,), "accounts payment-limit 500.00"),
    CommandKind.CORRECT_DIVIDEND: (
        ("AAPL", 3, 25_000_000, 0, 2027_01_12, False),
        "instruments correct-dividend AAPL 0.25 --number 3 --payment-date 2027-01-12",
    ),
    CommandKind.WITHDRAW_ANNOUNCEMENT: (("AAPL",), "clearing announce AAPL --withdraw"),
    CommandKind.ADJUST_CASH: (("ACC1", -5_000_000), "accounts withdraw ACC1 500.00"),
    CommandKind.ADJUST_POSITIONS: ((7,), "accounts import-positions (7 rows)"),
    CommandKind.SET_LIMITS: (
        (1, int(Scope.FIRM), "FIRM1", LIMITS),
        "risk set FIRM1 --firm --max-long 150 --max-gross-value 5,000.00 --breach-action block",
    ),
    CommandKind.SET_STATUS: (
        (int(Scope.SESSION), "OUCH1", "AAPL", int(Status.SUSPENDED)),
        "kill-switch --session OUCH1 --symbol AAPL --status suspended",
    ),
    CommandKind.SET_SECURITIES: ((8,), "instruments import-risk (8 rows)"),
    CommandKind.LOCATE_SHARES: (("ACC1", "AAPL", 500), "accounts locate ACC1 AAPL 500"),
    CommandKind.APPLY_CORPORATE_ACTION: (
        ("T", 3, "WBD", 241_917, 1_000_000, 13_125_000, True),
        "instruments convert T WBD 0.241917 1 --cash 0.13125 --keep --force",
    ),
    CommandKind.EXERCISE_RIGHTS: (("ACC1", "AAPLR", 100), "instruments exercise ACC1 AAPLR 100"),
    CommandKind.CONVERT_SHARES: (
        ("OLDCO", "NEWCO", 1, 2, 35_000, False),
        "instruments convert OLDCO NEWCO 1 2 --cash 3.50",
    ),
    CommandKind.PROTECT_QUOTES: (("MM1", "", 4), "risk protect-quotes MM1"),
    CommandKind.CHANGE_INSTRUMENTS: ((1,), "instruments change (1 row)"),
    CommandKind.CHANGE_ACCOUNTS: ((2,), "accounts change (2 rows)"),
    CommandKind.CHANGE_NODES: ((1, (), (4, 5), True), "nodes remove 4 5"),
    CommandKind.SET_APPROVALS: ((2,), "approvals require 2"),
    CommandKind.APPROVE_CHANGE: ((7, False), "approvals reject 7"),
    CommandKind.ADD_USER: (("ann", "ACC1", 2, 3), "users add ann"),
    CommandKind.ADD_USER_KEY: (("ann", 2), "users key ann"),
    CommandKind.SET_PASSWORD: (("ann", 1), "users password ann"),
    CommandKind.RESET_FACTOR: (("ann",), "users reset-factor ann"),
    CommandKind.LINK_USER: (("ann", "https://id", "7"), "users link ann 7 --issuer https://id"),
    CommandKind.SET_USER_ROLE: (("ann", 4, "", "F1"), "users role ann risk --firm F1"),
    CommandKind.SET_RATE_CLASS: (("ann", ""), "users class ann --of-role"),
    CommandKind.ADD_TEAMS: (
        (5_0000, 0, 1, 2, 2, 2, 2),
        "competition teams (2 rows) --cash 5.00 --type cash",
    ),
    CommandKind.CHANGE_ROUND: ((3, True, 5_0000, 0), "competition reset --round 3 --cash 5.00"),
    CommandKind.CLOSE_ACCOUNT: (("C1",), "accounts close C1"),
    CommandKind.SET_MAX_RESETS: ((3,), "users signup resets 3"),
    CommandKind.REMOVE_TEAM: (("T1",), "competition remove T1"),
    CommandKind.NOTE_IDENTITIES: (
        ("compliance short-codes erase", "F 12"),
        "compliance short-codes erase F 12",
    ),
    CommandKind.SET_ROUND_TIMER: ((3, 5_400), "competition timer 1h30m --round 3"),
    CommandKind.SET_SIGNUP_RULES: (
        (2, 100, 1, 5_0000, False, "", 10, 10**9, 12),
        "apply [signup] --mode open --max-accounts 100 --type cash --cash 5.00",
    ),
    CommandKind.ADD_INVITATIONS: (
        (3, 20, 2_000_000_000, "May"),
        "users signup invite (3 rows) --uses 20",
    ),
    CommandKind.REVOKE_INVITATION: (("0a1b2c3d4e",), "users signup revoke 0a1b2c3d4e"),
    CommandKind.SET_USER_ADDRESS: (("ann", "", 2, True), "users signup address ann --new-key"),
    CommandKind.REVOKE_USER: (("ann",), "users revoke ann"),
    CommandKind.REVOKE_USER_KEY: (("K1",), "users revoke --key K1"),
    CommandKind.KEEP_CASH: (("A1", 5_000_0000), "partitions keep A1 5000.00"),
    CommandKind.END_QUARANTINE: ((), "recovery end-quarantine"),
    CommandKind.CATCH_UP: ((), "market close (no matching until a relay has brought it)"),
    CommandKind.RELEASE_PARTITION: ((), "partitions release"),
    CommandKind.SET_LIMIT_SHARES: (((3, 1),), "partitions shares 3 1"),
}


def test_each_operator_command_is_declared() -> None:
    submitted = {each.__struct_config__.tag for each in OPERATOR_COMMANDS}
    assert set(DECLARED) == submitted | {CommandKind.GRANT_ROLE}


@pytest.mark.parametrize("command", OPERATOR_COMMANDS, ids=lambda command: command.__name__)
def test_each_command_reads_like_the_verb_that_gives_it(command: Any) -> None:
    kind = command.__struct_config__.tag
    fields, text = TEXTS[kind]
    assert len(fields) >= len(command.__struct_fields__) - len(command.__struct_defaults__)
    assert command_text((kind, *fields)) == text


def test_limits_without_an_action_have_a_text_too() -> None:
    limits = tuple(Limits(max_orders=7))
    command = (CommandKind.SET_LIMITS, 1, int(Scope.ACCOUNT), "ACC1", limits)
    assert command_text(command) == "risk set ACC1 --max-orders 7"


@pytest.mark.parametrize(
    ("command", "text"),
    [
        ((CommandKind.SET_ACCOUNT_TYPES, (("ACC1", 3),)), "accounts type ACC1 house"),
        (
            (CommandKind.ADD_REFERENCE_DATA, (), (("N", "F", 1, 1),), (), (("N", 1, 5_0000),)),
            "apply N cash with 5.00",
        ),
        (
            (CommandKind.ADJUST_POSITIONS, (("A", "X", -1_000, 0),) * 7),
            "accounts import-positions (7 rows)",
        ),
        (
            (CommandKind.SET_LIMITS, 2, 2, "ACC1", tuple(Limits(max_long=7))),
            "risk set ACC1 --as clearing-firm --max-long 7",
        ),
        (
            (CommandKind.PROTECT_QUOTES, "MM1", "AAPL", (5 * 10**8, 100, 0, 10**9)),
            "risk protect-quotes MM1 --symbol AAPL --window-ms 500 --shares 100 --value 0.00 "
            "--pause-ms 1000",
        ),
        ((CommandKind.CONVERT_SHARES, "R", "", 0, 1, 0, False), "instruments expire R"),
        ((CommandKind.ADD_USER, "olga", "", 3, 3), "users add olga --role operator"),
    ],
)
def test_a_second_operator_reads_what_is_to_be_approved(command: Any, text: str) -> None:
    assert command_text(command) == text
