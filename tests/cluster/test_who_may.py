"""Who may do what on the client port of a node: one table for commands, queries and events.

It lists what is allowed. Everything else is tried, too, and must be refused; a new kind of command,
query or event has to be entered here.
"""

from __future__ import annotations

from types import NoneType, SimpleNamespace, UnionType
from typing import Any, Final, get_args, get_origin, get_type_hints

import pytest
from client_port_lab import Client, Lab
from node_stand_ins import FakeHost

from replicated_exchange.cluster.codec import (
    GRANT,
    IDENTIFY,
    MARK_STATE,
    OPERATE,
    TEMPORARY,
    FrameKind,
    pack,
)
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.members.access import Grant, Role
from replicated_exchange.cluster.node.node import known_queries
from replicated_exchange.cluster.server.tls import PeerRefused
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms import commands as oms_commands
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.events.partitions import OF_THE_RELAY
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS

GRANTS: Final = {
    "fix-1": Grant(Role.GATEWAY, ("CLIENT1", "CLIENT2")),
    "risk": Grant(Role.READER, ("CLIENT1",)),
    "tape": Grant(Role.READER, ("*",)),
    "posttrade": Grant(Role.RECORDER, ("*",)),
    "md-1": Grant(Role.READER),
    "web-1": Grant(Role.WEB),
    "page": Grant(Role.PAGE),
    "ann": Grant(Role.OPERATOR),
    "bob": Grant(Role.NOBODY),
}
CREDENTIALS: Final = {
    # who: (name in the certificate, names under which it says hello)
    "gateway": ("client-fix-1", ("fix-1", "admin-7", "ann")),
    "drop copy": ("client-risk", ("risk", "admin-7", "fix-1")),
    "tape": ("client-tape", ("tape", "admin-7", "fix-1")),
    "recorder": ("client-posttrade", ("posttrade", "admin-7", "fix-1")),
    "market data": ("client-md-1", ("md-1", "admin-7", "fix-1")),
    "web": ("client-web-1", ("web-1", "admin-7", "fix-1")),
    "page": ("client-page", ("page", "admin-7", "fix-1")),
    "operator": ("client-ann", ("admin-7", "fix-1")),
    "revoked": ("client-bob", ("bob", "admin-7", "fix-1")),
    "without a role": ("client-eve", ("eve", "admin-7", "fix-1")),
    "node": ("node-2", ("node-2", "admin-7", "fix-1")),
}
WITH_A_ROLE: Final = set(CREDENTIALS) - {"revoked", "without a role", "node"}

MAY_SUBMIT: Final[dict[int, str | None]] = {
    # None: the leader alone
    CommandKind.ENTER_ORDER: "gateway",
    CommandKind.REPLACE_ORDER: "gateway",
    CommandKind.CANCEL_ORDER: "gateway",
    CommandKind.CANCEL_ORDER_BY_ID: "gateway",
    CommandKind.CHANGE_ORDER: "gateway",
    CommandKind.CLOSE_POSITION: "gateway",
    CommandKind.ENTER_LINKED_ORDERS: "gateway",
    CommandKind.QUERY_LIST: "gateway",
    CommandKind.CANCEL_LIST: "gateway",
    CommandKind.ENTER_NOTIONAL_ORDER: "gateway",
    CommandKind.QUERY_ACCOUNT_ORDERS: "gateway",
    CommandKind.DESCRIBE_ACCOUNT: "gateway",
    CommandKind.QUERY_ORDER: "gateway",
    CommandKind.ENTER_NUMBERED_ORDER: "gateway",
    CommandKind.REPLACE_NUMBERED_ORDER: "gateway",
    CommandKind.REDUCE_NUMBERED_ORDER: "gateway",
    CommandKind.MODIFY_NUMBERED_ORDER: "gateway",
    CommandKind.MASS_CANCEL: "gateway",
    CommandKind.OPEN_SESSION: "gateway",
    CommandKind.CLOSE_SESSION: "gateway",
    CommandKind.SET_ORDER_ENTRY: "gateway",
    CommandKind.QUERY_NUMBERS: "gateway",
    CommandKind.CANCEL_ORDERS: "gateway",
    CommandKind.QUERY_ORDERS: "gateway",
    CommandKind.QUERY_INSTRUMENTS: "gateway",
    CommandKind.QUERY_INSTRUMENT_STATUS: "gateway",
    CommandKind.QUERY_MARKET_STATUS: "gateway",
    CommandKind.QUERY_BOOK: "gateway",
    CommandKind.ENTER_LATE_ORDER: "gateway",
    CommandKind.REPLACE_BY_LATE_ORDER: "gateway",
    CommandKind.SET_TRADING_STATE: "operator",
    CommandKind.END_DAY: "operator",
    CommandKind.RESUME_TRADING: "operator",
    CommandKind.POSTPONE_PHASES: "operator",
    CommandKind.SET_TIME_ZONE: "operator",
    CommandKind.ADD_REFERENCE_DATA: "operator",
    CommandKind.SPLIT_SHARES: "operator",
    CommandKind.SET_PROTECTION: "operator",
    CommandKind.BUST_TRADE: "operator",
    CommandKind.BUST_TRADES: "operator",
    CommandKind.START_LEDGER: "operator",
    CommandKind.SET_ACCOUNT_TYPES: "operator",
    CommandKind.ADJUST_CASH: "operator",
    CommandKind.SET_PAYMENT_LIMIT: "operator",
    CommandKind.BOOK_AGAIN: "operator",
    CommandKind.RECORD_PAYMENT: "operator",
    CommandKind.CORRECT_DIVIDEND: "operator",
    CommandKind.WITHDRAW_ANNOUNCEMENT: "operator",
    CommandKind.TRANSFER_ASSETS: "operator",
    CommandKind.REVERSE_BOOKING: "operator",
    CommandKind.BLOCK_PAYOUTS: "operator",
    CommandKind.SET_KYC_STATES: "operator",
    CommandKind.SET_KYC_RULES: "operator",
    CommandKind.NOTE_PERSONAL_DATA: "operator",
    CommandKind.SET_ROUTING: "operator",
    CommandKind.RESOLVE_CHILD: "operator",
    CommandKind.REPORT_VENUE: "gateway",  # these three: only under the session OF_THE_ROUTER
    CommandKind.FILL_CHILD: "gateway",
    CommandKind.CORRECT_CHILD_FILL: "gateway",
    CommandKind.CORRECT_FILL: "operator",
    CommandKind.END_CHILD: "gateway",
    CommandKind.REPORT_KYC: "gateway",  # without effect under any session but TO_WEB_GATEWAYS
    CommandKind.SET_CLEARING_RULES: "operator",
    CommandKind.SET_CLEARING_MEMBER: "operator",
    CommandKind.ANNOUNCE_DIVIDEND: "operator",
    CommandKind.LEND_SHARES: "operator",
    CommandKind.COLLECT_PENALTIES: "operator",
    CommandKind.SETTLE: "operator",
    CommandKind.BUY_IN: "operator",
    CommandKind.SELL_OUT: "operator",
    CommandKind.STATE_DEBTS: "gateway",  # as STATE_FAILS
    CommandKind.STATE_LOANS: "gateway",
    CommandKind.SESSION_RECORD: "gateway",  # without effect under the name of a trading session
    CommandKind.NOTE_CLEARING: "operator",
    CommandKind.NOTE_SURVEILLANCE: "operator",
    CommandKind.WORK_CASE: "operator",
    CommandKind.ALLOCATE_SHARES: "gateway",
    CommandKind.STATE_FAILS: "gateway",  # without effect under any session but OF_THE_LEDGER
    CommandKind.STATE_RECEIVABLES: "gateway",  # the same
    CommandKind.DECIDE_FREEZES: "operator",
    CommandKind.EXPECT_LEDGER: "operator",
    CommandKind.ADJUST_POSITIONS: "operator",
    CommandKind.SET_LIMITS: "operator",
    CommandKind.SET_STATUS: "operator",
    CommandKind.SET_SECURITIES: "operator",
    CommandKind.LOCATE_SHARES: "operator",
    CommandKind.SET_FEES: "operator",
    CommandKind.SET_PASSWORD: "operator",
    CommandKind.RESET_FACTOR: "operator",
    CommandKind.LINK_USER: "operator",
    CommandKind.SET_RATE_CLASS: "operator",
    CommandKind.SET_USER_ROLE: "operator",
    CommandKind.SET_SIGNUP_RULES: "operator",
    CommandKind.ADD_INVITATIONS: "operator",
    CommandKind.REVOKE_INVITATION: "operator",
    CommandKind.SET_USER_ADDRESS: "operator",
    CommandKind.SIGN_UP: "gateway",  # without effect under any session but TO_WEB_GATEWAYS
    CommandKind.ADD_TEAMS: "operator",
    CommandKind.CHANGE_ROUND: "operator",
    CommandKind.REMOVE_TEAM: "operator",
    CommandKind.NOTE_IDENTITIES: "operator",
    CommandKind.SET_ROUND_TIMER: "operator",
    CommandKind.SET_MARK_RULES: "operator",
    CommandKind.SET_PRICE_RULES: "operator",
    CommandKind.SET_MARK: "operator",
    CommandKind.SET_MIDPOINT_BOOKS: "operator",
    CommandKind.SET_ACCESS_RULES: "operator",
    CommandKind.SET_IDENTIFIERS: "operator",
    CommandKind.ADD_INDEX: "operator",
    CommandKind.CHANGE_INDEX: "operator",
    CommandKind.REMOVE_INDEX: "operator",
    CommandKind.PROVOKE: "operator",
    CommandKind.PROVOKE_ORDER: "gateway",
    CommandKind.ENTER_FILLED_ORDER: "gateway",
    CommandKind.SET_MARGIN_RULES: "operator",
    CommandKind.SET_MARGIN_RATES: "operator",
    CommandKind.SET_ACCOUNT_MARGIN: "operator",
    CommandKind.QUERY_FEES: "gateway",
    CommandKind.QUERY_ACCOUNT: "gateway",
    CommandKind.QUERY_POSITIONS: "gateway",
    CommandKind.CHANGE_WATCHLIST: "gateway",
    CommandKind.QUERY_WATCHLISTS: "gateway",
    CommandKind.CONVERT_SHARES: "operator",
    CommandKind.APPLY_CORPORATE_ACTION: "operator",
    CommandKind.EXERCISE_RIGHTS: "operator",
    CommandKind.PROTECT_QUOTES: "operator",
    CommandKind.CHANGE_INSTRUMENTS: "operator",
    CommandKind.CHANGE_ACCOUNTS: "operator",
    CommandKind.SET_APPROVALS: "operator",
    CommandKind.CHANGE_NODES: "operator",
    CommandKind.APPROVE_CHANGE: "operator",
    CommandKind.ADD_USER: "operator",
    CommandKind.ADD_USER_KEY: "operator",
    CommandKind.REVOKE_USER: "operator",
    CommandKind.REVOKE_USER_KEY: "operator",
    CommandKind.MOVE_ACCOUNT: "operator",
    CommandKind.REMOVE_SESSIONS: "operator",
    CommandKind.SET_SESSION_ACCOUNTS: "operator",
    CommandKind.SET_STATUS_AS_FIRM: "operator",
    CommandKind.CHANGE_FIRM_LIMITS: "gateway",
    CommandKind.USE_KILL_SWITCH: "gateway",
    CommandKind.QUERY_USERS: "gateway",
    CommandKind.END_LOGIN: "gateway",
    CommandKind.CHANGE_PASSWORD: "gateway",
    CommandKind.SET_FACTOR: "gateway",
    CommandKind.USE_CODE: "gateway",
    CommandKind.ADD_PASSKEY: "gateway",
    CommandKind.USE_PASSKEY: "gateway",
    CommandKind.RENAME_PASSKEY: "gateway",
    CommandKind.REMOVE_PASSKEY: "gateway",
    CommandKind.ADD_OWN_KEY: "gateway",
    CommandKind.REVOKE_OWN_KEY: "gateway",
    CommandKind.CHANGE_OWN_ADDRESS: "gateway",
    CommandKind.RESET_OWN_ACCOUNT: "gateway",
    CommandKind.CLOSE_OWN_ACCOUNT: "gateway",
    CommandKind.CLOSE_ACCOUNT: "operator",
    CommandKind.SET_MAX_RESETS: "operator",
    CommandKind.KEEP_CASH: "operator",
    CommandKind.CATCH_UP: "operator",
    CommandKind.RELEASE_PARTITION: "operator",
    CommandKind.END_QUARANTINE: "operator",
    CommandKind.SET_LIMIT_SHARES: "operator",
    CommandKind.TAKE_MESSAGES: "gateway",  # without effect under any session but OF_THE_RELAY
    CommandKind.SET_PARTITIONS: None,
    CommandKind.QUARANTINE_COMMANDS: None,
    CommandKind.REJECT_COMMAND: None,
    CommandKind.WITHDRAW_WORK: None,
    GRANT: "operator",
    MARK_STATE: "operator",
    CommandKind.GRANT_ROLE: None,
    CommandKind.GATEWAY_LOST: None,
    CommandKind.SET_SHORT_DISKS: None,
    CommandKind.START_TRADE_DATE: None,
    CommandKind.SET_NIGHT_ORDERS: None,
    CommandKind.REOPEN_MARKET: None,
    CommandKind.START_AUDIT_TREE: None,
    CommandKind.CLOCK_TICK: None,
    CommandKind.CONTINUE_WORK: None,
    CommandKind.WORK_BRIEFLY: None,
    CommandKind.RELEASE_ORDERS: None,
    CommandKind.STATE_OPENING: None,
    CommandKind.LOAD_REFERENCE_DATA: None,
    CommandKind.SCHEDULE_TRADING_DAY: None,
    IDENTIFY: None,
}
MAY_ASK: Final = {
    "ping": CREDENTIALS.keys(),
    "exchange": CREDENTIALS.keys(),
    "status": CREDENTIALS.keys(),
    "market": WITH_A_ROLE | {"node"},
    "entry_status": WITH_A_ROLE | {"node"},
    "firm": WITH_A_ROLE | {"node"},  # without values; with them, only a web gateway
    "signup": WITH_A_ROLE | {"node"},  # the same
    "customer": WITH_A_ROLE | {"node"},  # the same
    "address_of": WITH_A_ROLE | {"node"},  # the same
    "ranking": WITH_A_ROLE | {"node"},  # the same
    "ranked_code": WITH_A_ROLE | {"node"},  # the same
    "code_ranking": WITH_A_ROLE | {"node"},  # the same
    "shown_sessions": WITH_A_ROLE | {"node"},  # the same
    "credentials": WITH_A_ROLE | {"node"},  # with values, only the process of these users
    "outline": WITH_A_ROLE | {"node"},
    "named_accounts": WITH_A_ROLE | {"node"},
    "active_users": WITH_A_ROLE | {"node"},  # with values, only a reader of all sessions
    "officers": WITH_A_ROLE | {"node"},  # the same
    "web_gateways": WITH_A_ROLE | {"node"},  # the same
    "session_accounts": WITH_A_ROLE | {"node"},  # the same
    "has_mandate": WITH_A_ROLE | {"node"},  # the same
    "children": WITH_A_ROLE | {"node"},  # with values, only a router
    "venue_fills": WITH_A_ROLE | {"node"},  # the same
    "messages": WITH_A_ROLE | {"node"},  # with values, only a relay
    "messages_read": WITH_A_ROLE | {"node"},
    "partition": WITH_A_ROLE | {"node"},
    "placed": WITH_A_ROLE | {"node"},
    "used_ids": WITH_A_ROLE | {"node"},  # with values, only a reader of that session
    "use_of_ids": WITH_A_ROLE | {"node"},  # the same
    "common": {"operator", "page"},
    "moved": {"operator", "page"},
    "part": {"operator", "page"},
    "account_rows": {"operator", "page"},
    "holders": WITH_A_ROLE | {"node"},
    "recorders": WITH_A_ROLE | {"node"},
    "limit_shares": {"operator", "page"},
    "live_instruments": WITH_A_ROLE | {"node"},
    "hours": WITH_A_ROLE | {"node"},
    "listings": WITH_A_ROLE | {"node"},
    "named_listings": WITH_A_ROLE | {"node"},
    "indices": WITH_A_ROLE | {"node"},
    "index": WITH_A_ROLE | {"node"},
    "stock_locates": WITH_A_ROLE | {"node"},
    "calendar": WITH_A_ROLE | {"node"},
    "settlement_days": WITH_A_ROLE | {"node"},
    "takes_receivables": WITH_A_ROLE | {"node"},
    "has_customers": WITH_A_ROLE | {"node"},
    "adjustments": WITH_A_ROLE | {"node"},
    "trading_day": WITH_A_ROLE | {"node"},
    "restored_s": WITH_A_ROLE | {"node"},
    "lost_history": WITH_A_ROLE | {"node"},
    "currency": WITH_A_ROLE | {"node"},
    "instrument_names": WITH_A_ROLE | {"node"},
    "instrument_isins": WITH_A_ROLE | {"node"},
    "commits": WITH_A_ROLE | {"node"},
    "operators": WITH_A_ROLE | {"node"},
    "losses": WITH_A_ROLE | {"node"},
    "nodes": WITH_A_ROLE | {"node"},
    "change_nodes": {"operator"},
    "cpu": WITH_A_ROLE | {"node"},
    "elections": WITH_A_ROLE | {"node"},
    "log_tail": WITH_A_ROLE | {"node"},
    "configuration": WITH_A_ROLE | {"node"},
    "mark": WITH_A_ROLE | {"node"},
    "accounts": {"operator", "page"},
    "account": {"operator", "page"},
    "balances": {"operator", "page"},
    "deliveries": {"operator", "page"},
    "dividends": {"operator", "page"},
    "payment": {"operator", "page"},
    "lost_payments": {"operator", "page"},
    "lost_cancels": {"operator", "page"},
    "close_out_warning": {"operator", "page"},
    "left_out": {"operator", "page"},
    "payment_limit": {"operator", "page"},
    "instruments": {"operator", "page"},
    "identifiers": {"operator", "page"},
    "positions": {"operator", "page"},
    "limits": {"operator", "page"},
    "fees": {"operator", "page"},
    "fee_accounts": {"operator", "page"},
    "statuses": {"operator", "page"},
    "proposals": {"operator", "page"},
    "action_effect": {"operator", "page"},
    "proposal": {"operator", "page"},
    "near_limits": {"operator", "page"},
    "calls": {"operator", "page"},
    "margin_rules": {"operator", "page"},
    "competition": {"operator", "page"},
    "round": {"operator", "page"},
    "marks": {"operator", "page"},
    "fair_access": {"operator", "page"},
    "routing": {"operator", "page"},
    "clearing": {"operator", "page"},
    "freezes": {"operator", "page"},
    "kyc": {"operator", "page"},
    "kyc_of": {"operator", "page"},
    "signups": {"operator", "page"},
    "customers": {"operator", "page"},
    "invitations": {"operator", "page"},
    "user_at_address": {"operator", "page"},
    "open_orders": {"operator", "page", "recorder"},
    "withheld": {"operator", "page", "recorder"},
    "known_orders": {"operator", "page"},
    "selected_sessions": {"operator", "page"},
    "busts": {"operator", "page"},
    "session": {"operator", "page"},
    "account_sessions": {"operator", "page"},
    "users": {"operator"},
    "named_users": {"operator"},
    "credential_digests": {"operator"},
    "linked_users": {"operator"},
    "grants": {"operator"},
    "found_accounts": {"operator", "page"},
    "timings": {"operator", "page"},
    "audit": {"operator", "page"},
    "transfer": {"operator"},
    "snapshot": {"operator"},
    "check": {"operator"},
    "bootstrap": {"operator"},
    "accept_clock": {"operator"},
    "ignore": {"operator"},
}
MAY_HEAR: Final = {
    # whose events: who gets them
    "CLIENT1": {"gateway", "drop copy", "tape", "recorder", "operator"},
    "CLIENT2": {"gateway", "tape", "recorder", "operator"},
    "CLIENT9": {"tape", "recorder", "web", "operator"},  # its account has a user
    "web-ACC9": {"tape", "recorder", "web", "operator"},
    "": {"tape", "recorder", "page", "operator"},  # of the market
    TO_WEB_GATEWAYS: {"web"},
    TO_OPERATIONS_PAGES: {"page"},
}


def service_with_users() -> ExchangeService:
    """kim trades for ACC9, and olga is an operator of the page."""
    service = ExchangeService()
    accounts = tuple((f"ACC{number}", "FIRM1", 1_000, 10**12) for number in (1, 2, 9))
    sessions = tuple((f"CLIENT{number}", f"ACC{number}") for number in (1, 2, 9))
    users = (("kim", "ACC9", 2), ("olga", "", 3))
    load = (CommandKind.LOAD_REFERENCE_DATA, (), accounts, sessions)
    service.apply([load, *((CommandKind.ADD_USER, *user, ("", "", b"")) for user in users)], 1, 1)
    assert len(service.state.users) == 2
    return service


SERVICE: Final = service_with_users()


class Leader(FakeHost):
    """It notes what would go into the log."""

    grants = GRANTS
    members = SimpleNamespace(
        known=SimpleNamespace(nodes=[SimpleNamespace(id=node_id) for node_id in (1, 2, 3)])
    )

    def __init__(self) -> None:
        self.submitted: list[Any] = []
        self.service = SERVICE

    def submit(self, frame: Any) -> None:
        self.submitted.append(frame)


def port() -> tuple[Lab, Leader]:
    lab, leader = Lab(), Leader()
    lab.port.host = leader  # type: ignore[assignment]
    lab.port.has_roles = True
    return lab, leader


def sample(hint: Any) -> Any:
    """A value of a type that a field of a command has."""
    if get_origin(hint) is UnionType:
        return sample(next(each for each in get_args(hint) if each is not NoneType))
    if get_origin(hint) is tuple and Ellipsis not in get_args(hint):
        return tuple(map(sample, get_args(hint)))
    return {str: "AAPL", int: 1, bool: False, bytes: b""}.get(get_origin(hint) or hint, ())


def command(kind: int, session: str = "CLIENT1") -> tuple[Any, ...]:
    """Some command of this kind."""
    own = {
        GRANT: (GRANT, "carl", "operator", ()),
        MARK_STATE: (MARK_STATE, "mark"),
        IDENTIFY: (IDENTIFY, "prod", ()),
    }
    if kind in own:
        return own[kind]
    name = "".join(word.capitalize() for word in CommandKind(kind).name.split("_"))
    fields = get_type_hints(getattr(oms_commands, name))
    values = {field: sample(hint) for field, hint in fields.items()} | {"kind": int(kind)}
    return tuple((values | ({"session": session} if "session" in fields else {})).values())


def submits(who: str, commands: list[tuple[Any, ...]]) -> bool:
    """Whether a command comes into the log, under whatever name this client introduces itself, as
    it is or as that of an operator."""
    certificate, names = CREDENTIALS[who]
    for name in names:
        for each in commands:
            lab, leader = port()
            client = Client(lab.port, frozenset({certificate}))
            client.hello(name)
            if not client.is_gone:
                client.say((FrameKind.SUBMIT, 1, pack([each])))
            if leader.submitted:
                return True
    return False


def test_every_command_query_and_event_is_in_the_table() -> None:
    assert set(MAY_SUBMIT) == {*CommandKind, GRANT, MARK_STATE, IDENTIFY}
    assert set(MAY_ASK) == set(known_queries(ExchangeService))


@pytest.mark.slow
@pytest.mark.parametrize("who", CREDENTIALS)
def test_a_credential_submits_the_commands_of_its_role_and_no_other(who: str) -> None:
    allowed = {
        kind
        for kind in MAY_SUBMIT
        if submits(
            who,
            [
                command(kind),
                *((OPERATE, name, "why", command(kind)) for name in ("ann", "fix-1")),
            ],
        )
    }
    assert allowed == {kind for kind, role in MAY_SUBMIT.items() if role == who}


def test_a_gateway_submits_nothing_of_sessions_that_are_not_its_own() -> None:
    of_sessions = [kind for kind, who in MAY_SUBMIT.items() if who == "gateway"]
    assert not submits("gateway", [command(kind, "CLIENT9") for kind in of_sessions])
    assert submits("gateway", [command(kind, "CLIENT2") for kind in of_sessions])


@pytest.mark.parametrize(("name", "who"), [("fix-1", "gateway"), ("risk", "drop copy")])
def test_only_the_gateway_itself_leaves_records_for_its_spare(name: str, who: str) -> None:
    record = command(CommandKind.SESSION_RECORD, f"spare={name}")
    assert [each for each in CREDENTIALS if submits(each, [record])] == [who]


def test_only_a_web_gateway_reports_kyc_results() -> None:
    reported = command(CommandKind.REPORT_KYC, TO_WEB_GATEWAYS)
    assert [who for who in CREDENTIALS if submits(who, [reported])] == ["web"]


def test_no_gateway_but_a_relay_brings_cash(monkeypatch) -> None:
    brought = command(CommandKind.TAKE_MESSAGES, OF_THE_RELAY)
    monkeypatch.setitem(GRANTS, "fix-1", Grant(Role.GATEWAY, ("*",)))
    assert [who for who in CREDENTIALS if submits(who, [brought])] == []
    monkeypatch.setitem(GRANTS, "fix-1", Grant(Role.GATEWAY, (OF_THE_RELAY,)))
    assert [who for who in CREDENTIALS if submits(who, [brought])] == ["gateway"]


def test_only_the_recorder_states_fails() -> None:
    stated = command(CommandKind.STATE_FAILS, OF_THE_LEDGER)
    assert [who for who in CREDENTIALS if submits(who, [stated])] == ["recorder"]


def test_a_web_gateway_submits_for_web_sessions_only() -> None:
    of_sessions = [kind for kind, who in MAY_SUBMIT.items() if who == "gateway"]
    for session in ("CLIENT9", "web-ACC1", "", TO_OPERATIONS_PAGES):
        assert not submits("web", [command(kind, session) for kind in of_sessions]), session
    assert submits("web", [command(CommandKind.ENTER_ORDER, "web-ACC9")])
    assert submits("web", [command(CommandKind.END_LOGIN, TO_WEB_GATEWAYS)])


def test_the_page_submits_its_actions_and_no_other() -> None:
    given = {kind for kind in MAY_SUBMIT if submits("page", [(OPERATE, "olga", "", command(kind))])}
    assert given == {
        CommandKind.CATCH_UP,  # after a close that no relay delivers
        *(CommandKind.SET_TRADING_STATE, CommandKind.RESUME_TRADING, CommandKind.SET_STATUS),
        *(CommandKind.APPROVE_CHANGE, CommandKind.ADJUST_CASH, CommandKind.SET_LIMITS),
        *(CommandKind.RESET_FACTOR, CommandKind.ADD_INVITATIONS, CommandKind.REVOKE_INVITATION),
        *(CommandKind.SET_STATUS_AS_FIRM, CommandKind.BUST_TRADE, CommandKind.BUST_TRADES),
        *(CommandKind.SETTLE, CommandKind.BUY_IN, CommandKind.NOTE_CLEARING),
        CommandKind.SELL_OUT,
        CommandKind.SET_KYC_STATES,
        CommandKind.NOTE_SURVEILLANCE,
    }
    assert not submits("page", [command(kind, "") for kind in MAY_SUBMIT])


def test_an_operator_asks_for_no_session_and_changes_nothing_by_it() -> None:
    of_sessions = [kind for kind, who in MAY_SUBMIT.items() if who == "gateway"]
    assert {kind for kind in of_sessions if submits("operator", [command(kind, "")])} == {
        CommandKind.QUERY_ORDERS,
        CommandKind.QUERY_ACCOUNT_ORDERS,
        CommandKind.DESCRIBE_ACCOUNT,
        CommandKind.QUERY_INSTRUMENTS,
        CommandKind.QUERY_INSTRUMENT_STATUS,
        CommandKind.QUERY_MARKET_STATUS,
        CommandKind.QUERY_ACCOUNT,
        CommandKind.QUERY_POSITIONS,
        CommandKind.QUERY_FEES,
        CommandKind.QUERY_WATCHLISTS,
        CommandKind.QUERY_BOOK,
        CommandKind.QUERY_USERS,
    }


def test_an_operator_gives_no_command_in_the_name_of_another() -> None:
    halt = command(CommandKind.SET_TRADING_STATE)
    assert submits("operator", [(OPERATE, "ann", "why", halt)])
    assert not submits("operator", [halt, (OPERATE, "carl", "why", halt)])


@pytest.mark.parametrize("who", CREDENTIALS)
def test_a_credential_asks_a_node_what_its_role_needs_and_nothing_else(who: str) -> None:
    lab, _ = port()
    client = Client(lab.port, frozenset({CREDENTIALS[who][0]}))
    for kind in MAY_ASK:
        client.say((FrameKind.QUERY, 1, "node", (kind,)))
    answers = dict(zip(MAY_ASK, client.heard(FrameKind.ANSWER), strict=True))
    assert {kind for kind, (_, is_answered, _) in answers.items() if is_answered} == {
        kind for kind, allowed in MAY_ASK.items() if who in allowed
    }
    client.say((FrameKind.QUERY, 1, "itch", ("messages", "DAY1", 1, 1)))
    assert client.heard(FrameKind.ANSWER)[-1][1] is (who in WITH_A_ROLE | {"node"})


@pytest.mark.parametrize("who", CREDENTIALS)
def test_a_query_about_a_session_needs_the_right_to_its_events(who: str) -> None:
    lab, _ = port()
    client = Client(lab.port, frozenset({CREDENTIALS[who][0]}))
    for session in ("CLIENT1", "CLIENT2", "CLIENT9", "web-ACC9"):
        client.say((FrameKind.QUERY, 1, "node", ("entry_status", session, "AAPL")))
        assert client.heard(FrameKind.ANSWER)[-1][1] is (who in MAY_HEAR[session]), session


@pytest.mark.parametrize("who", CREDENTIALS)
def test_a_credential_hears_of_its_sessions_and_of_no_other(who: str) -> None:
    certificate, names = CREDENTIALS[who]
    heard = set()
    for owner in MAY_HEAR:
        for name in names:
            for owners in ((owner,), None):  # these events, or all
                lab, _ = port()
                client = Client(lab.port, frozenset({certificate}))
                client.hello(name, owners=owners)
                lab.runtime.advance(0)
                lab.port.publish(AppliedBatch(1, 1, 1, 1, [(EventKind.ORDER_ACCEPTED, owner)]), [])
                events = [frame[3] for frame in client.heard(FrameKind.EVENTS)]
                heard |= {event[1] for flat in events for event in flat[1::2]}
    assert heard == {owner for owner, allowed in MAY_HEAR.items() if who in allowed}


def test_before_the_first_leader_has_given_the_roles_a_gateway_comes_back() -> None:
    lab, leader = port()
    leader.grants = {}
    client = Client(lab.port, frozenset({"client-fix-1"}))
    client.hello("fix-1")
    ((why, term, _),) = client.heard(FrameKind.REFUSED)
    assert "no roles yet" in why
    assert term == TEMPORARY


@pytest.mark.parametrize("certificate", ["members", "node-9", "localhost", "fix-1"])
def test_other_certificates_of_the_authority_open_nothing(certificate: str) -> None:
    lab, _ = port()
    with pytest.raises(PeerRefused):
        lab.port.connection(frozenset({certificate}))
