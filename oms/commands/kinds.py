"""The numbers of all commands, and the plain form of a command."""

from __future__ import annotations

from enum import IntEnum
from typing import (
    Any,
    Final,
    TypeAlias,
)

Command: TypeAlias = tuple[Any, ...]
"""Any named tuple of this package, or the equivalent plain tuple from the log."""

_SEQUENCES: Final = list, tuple


def as_tuples(value: Any) -> Any:
    """Convert the lists that a codec has produced back to tuples, at any depth."""
    if not isinstance(value, _SEQUENCES):
        return value
    return tuple([as_tuples(each) if isinstance(each, _SEQUENCES) else each for each in value])


def split_account(command: Command, fields: tuple[str, ...]) -> tuple[Command, str]:
    """A command with these fields, and the account with which it may end ("": none)."""
    return (command[:-1], command[-1]) if len(command) > len(fields) else (command, "")


class CommandKind(IntEnum):
    """First field of a command; the numbers are part of the log format."""

    ENTER_ORDER = 1
    REPLACE_ORDER = 2
    CANCEL_ORDER = 3
    QUERY_ORDER = 4
    ENTER_NUMBERED_ORDER = 5
    REPLACE_NUMBERED_ORDER = 6
    REDUCE_NUMBERED_ORDER = 7
    MODIFY_NUMBERED_ORDER = 8
    MASS_CANCEL = 9
    OPEN_SESSION = 10
    CLOSE_SESSION = 11
    GATEWAY_LOST = 12
    SESSION_RECORD = 123
    SET_ORDER_ENTRY = 13
    QUERY_NUMBERS = 14
    CANCEL_ORDERS = 15
    QUERY_ORDERS = 16
    QUERY_INSTRUMENTS = 17
    QUERY_INSTRUMENT_STATUS = 18
    QUERY_MARKET_STATUS = 19
    CLOCK_TICK = 20
    QUERY_BOOK = 21
    ENTER_LATE_ORDER = 22
    REPLACE_BY_LATE_ORDER = 23
    CONTINUE_WORK = 24
    WORK_BRIEFLY = 233
    CANCEL_ORDER_BY_ID = 25
    CHANGE_ORDER = 26
    CLOSE_POSITION = 27
    QUERY_ACCOUNT_ORDERS = 28
    DESCRIBE_ACCOUNT = 29
    LOAD_REFERENCE_DATA = 30
    SET_TRADING_STATE = 31
    END_DAY = 32
    SCHEDULE_TRADING_DAY = 33
    RESUME_TRADING = 34
    POSTPONE_PHASES = 35
    ADD_REFERENCE_DATA = 36
    SPLIT_SHARES = 37
    CHANGE_ACCOUNTS = 38
    SET_PROTECTION = 40
    BUST_TRADE = 41
    BUST_TRADES = 42
    START_LEDGER = 45
    SET_ACCOUNT_TYPES = 46
    ADJUST_CASH = 47
    ADJUST_POSITIONS = 48
    SET_LIMITS = 49
    SET_STATUS = 50
    SET_SECURITIES = 51
    LOCATE_SHARES = 52
    QUERY_ACCOUNT = 53
    CONVERT_SHARES = 54
    APPLY_CORPORATE_ACTION = 100
    EXERCISE_RIGHTS = 101
    CORRECT_DIVIDEND = 102
    WITHDRAW_ANNOUNCEMENT = 103
    PROTECT_QUOTES = 55
    CHANGE_INSTRUMENTS = 56
    SET_APPROVALS = 57
    APPROVE_CHANGE = 58
    QUERY_POSITIONS = 59
    ADD_USER = 60
    ADD_USER_KEY = 61
    REVOKE_USER = 62
    REVOKE_USER_KEY = 63
    QUERY_USERS = 64
    END_LOGIN = 65
    CHANGE_PASSWORD = 66
    SET_SHORT_DISKS = 70
    REOPEN_MARKET = 248
    START_AUDIT_TREE = 71
    GRANT_ROLE = 105
    CHANGE_NODES = 106
    CHANGE_WATCHLIST = 75
    QUERY_WATCHLISTS = 76
    SET_MARK_RULES = 80
    SET_PRICE_RULES = 81
    SET_MARK = 82
    SET_IDENTIFIERS = 175
    NOTE_IDENTITIES = 179
    ADD_INDEX = 230
    CHANGE_INDEX = 231
    REMOVE_INDEX = 232
    BOOK_AGAIN = 94
    TRANSFER_ASSETS = 95
    REVERSE_BOOKING = 96
    BLOCK_PAYOUTS = 97
    STATE_OPENING = 98
    SET_PAYMENT_LIMIT = 99
    SET_MARGIN_RULES = 85
    SET_MARGIN_RATES = 86
    SET_ACCOUNT_MARGIN = 87
    SET_FEES = 90
    QUERY_FEES = 91
    CHANGE_FIRM_LIMITS = 110
    USE_KILL_SWITCH = 111
    MOVE_ACCOUNT = 112
    REMOVE_SESSIONS = 113
    SET_SESSION_ACCOUNTS = 115
    SET_STATUS_AS_FIRM = 114
    PROVOKE = 120
    PROVOKE_ORDER = 121
    ENTER_FILLED_ORDER = 122
    SET_PASSWORD = 130
    ADD_TEAMS = 131
    CHANGE_ROUND = 132
    REMOVE_TEAM = 138
    SET_ROUND_TIMER = 139
    SETTLE = 140
    SET_CLEARING_RULES = 141
    SET_CLEARING_MEMBER = 142
    ANNOUNCE_DIVIDEND = 143
    LEND_SHARES = 144
    BUY_IN = 145
    COLLECT_PENALTIES = 146
    NOTE_CLEARING = 147
    STATE_FAILS = 148
    NOTE_SURVEILLANCE = 149
    ALLOCATE_SHARES = 150
    WORK_CASE = 151
    SELL_OUT = 155
    STATE_DEBTS = 156
    STATE_LOANS = 157
    STATE_RECEIVABLES = 158
    EXPECT_LEDGER = 159
    SET_FACTOR = 133
    USE_CODE = 134
    RESET_FACTOR = 135
    LINK_USER = 136
    SET_RATE_CLASS = 137
    SET_USER_ROLE = 129
    ADD_PASSKEY = 205
    USE_PASSKEY = 206
    RENAME_PASSKEY = 207
    REMOVE_PASSKEY = 208
    SET_KYC_STATES = 170
    SET_KYC_RULES = 171
    REPORT_KYC = 172
    NOTE_PERSONAL_DATA = 173
    SET_SIGNUP_RULES = 190
    ADD_INVITATIONS = 191
    REVOKE_INVITATION = 192
    SIGN_UP = 193
    SET_USER_ADDRESS = 194
    SET_ACCESS_RULES = 200
    RELEASE_ORDERS = 201
    SET_MIDPOINT_BOOKS = 202
    ENTER_LINKED_ORDERS = 180
    ENTER_NOTIONAL_ORDER = 181
    QUERY_LIST = 182
    CANCEL_LIST = 183
    SET_ROUTING = 210
    RESOLVE_CHILD = 211
    REPORT_VENUE = 212
    FILL_CHILD = 213
    END_CHILD = 214
    CORRECT_CHILD_FILL = 218
    CORRECT_FILL = 219
    START_TRADE_DATE = 160
    SET_TIME_ZONE = 161
    ADD_OWN_KEY = 220
    REVOKE_OWN_KEY = 221
    CHANGE_OWN_ADDRESS = 222
    RESET_OWN_ACCOUNT = 223
    CLOSE_OWN_ACCOUNT = 224
    CLOSE_ACCOUNT = 225
    SET_MAX_RESETS = 226
    SET_PARTITIONS = 240
    TAKE_MESSAGES = 241
    KEEP_CASH = 242
    RELEASE_PARTITION = 243
    SET_LIMIT_SHARES = 244
    CATCH_UP = 245
    QUARANTINE_COMMANDS = 250
    REJECT_COMMAND = 251
    WITHDRAW_WORK = 252
    END_QUARANTINE = 253


CONFIGURATION_COMMANDS: Final = frozenset(
    {
        *(CommandKind.LOAD_REFERENCE_DATA, CommandKind.SET_PROTECTION, CommandKind.SET_APPROVALS),
        *(CommandKind.ADD_REFERENCE_DATA, CommandKind.REMOVE_SESSIONS, CommandKind.MOVE_ACCOUNT),
        CommandKind.SET_SESSION_ACCOUNTS,
        CommandKind.SET_KYC_RULES,
        CommandKind.SET_ACCESS_RULES,
        CommandKind.SET_MIDPOINT_BOOKS,
        CommandKind.SET_ROUTING,
        *(CommandKind.QUARANTINE_COMMANDS, CommandKind.END_QUARANTINE),
    }
)
"""The commands that decide on the contents of oms.state.replicated_configuration."""
