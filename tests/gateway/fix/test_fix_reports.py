"""Codes and sentences of reports: one for every reason, all of them known to their version."""

from __future__ import annotations

from decimal import ROUND_HALF_UP, Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.reports import (
    REPORTED_KINDS,
    application_message,
)
from replicated_exchange.gateway.fix.application.texts import CANCEL_TEXTS, Facts, reject_text
from replicated_exchange.gateway.price_texts import average_text
from replicated_exchange.oms.events import (
    CancelReason,
    EventKind,
    OrderRejected,
    OrdStatus,
    RejectReason,
)
from replicated_exchange.oms.state.trading_state import DayStatistics
from replicated_exchange.protocols.fix import parse_offset, parse_quantity
from replicated_exchange.protocols.fix_dictionary import VERSIONS

FOUND = {
    RejectReason.TOO_LATE: 2,
    RejectReason.HALTED: 1,
    RejectReason.MARKET_CLOSED: 0,
    RejectReason.PRICE_OUT_OF_BAND: 1_000_000,
    RejectReason.ORDER_MISMATCH: "side 1",
    RejectReason.NOT_IN_THIS_STATE: "order_type 80",
    RejectReason.INVALID_INSTRUCTION: "HIDDEN with order_type 1",
}
LIMITS = {RejectReason.PRICE_OUT_OF_BAND: "900000-1100000", RejectReason.NOT_IN_THIS_STATE: 4}
TAGGED = (
    "(99)",
    "(110)",
    "(111)",
    "(211)",
    "(18)",
    "(126)",
    "(2362)",
    "(55)",
    "(1)",
    "(11)",
    "(54)",
    "(40)",
    "(59)",
    "(38)",
    "(44)",
    "(41)",
    "(66)",
    "(100)",
    "session",
    " of ACC1",  # whose limit it is
    "account ACC1",
    "from ACC1",
    "for ACC1",
    "short: ACC1",
)


@pytest.mark.parametrize("reason", RejectReason)
def test_every_reason_has_codes_and_a_sentence_with_its_tag(reason):
    for name, dialect in DIALECTS.items():
        known = VERSIONS[name].enumerations
        assert str(dialect.ord_rej_reason(reason)) in known[103]
        assert str(dialect.cxl_rej_reason(reason)) in known[102]
    limit = LIMITS.get(reason, 100)
    usual = "ACC1" if reason >= RejectReason.BUYING_POWER else 7
    text = reject_text(reason, Facts(FOUND.get(reason, usual), limit, "AAPL", "a"))
    assert any(tag in text for tag in TAGGED), text
    assert text.isprintable()
    assert text.isascii()


@pytest.mark.parametrize("has_packs", [True, False])
def test_the_update_time_of_a_book_follows_the_dictionary_of_the_client(has_packs):
    book = int(EventKind.BOOK_REPORTED), "C", "r", "AAPL", True, 0, (), (), DayStatistics().values()
    notes = Notes(has_extension_packs=has_packs)
    _, body = application_message(book, 1, "20240102-09:30:00", DIALECTS["FIX.5.0SP2"], notes)
    assert ("\x01779=" in body) == has_packs


def test_a_copy_says_once_what_ouch_has_asked_for():
    firm = reject_text(RejectReason.FIRM_NOT_AUTHORIZED, Facts("firm NOPE"))
    assert firm == "This session may not trade for firm NOPE"
    cross = reject_text(RejectReason.INVALID_CROSS_TYPE, Facts("cross type 'H'"))
    assert cross == "The cross type 'H' is not supported in this session"


@pytest.mark.parametrize("reason", [*RejectReason, 99])
@pytest.mark.parametrize("found", ["nonsense", "", 2**64])
def test_whatever_another_gateway_has_found_there_is_a_sentence(reason, found):
    assert len(reject_text(reason, Facts(found, "", "AAPL", "a"))) > 10


@pytest.mark.parametrize("reason", CancelReason)
def test_every_cancel_reason_has_a_text_and_only_the_clients_own_none(reason):
    assert bool(CANCEL_TEXTS[reason]) == (reason != CancelReason.USER)


def test_a_client_is_told_of_everything_but_what_the_gateway_or_another_protocol_needs():
    assert {kind.name for kind in EventKind if kind not in REPORTED_KINDS} == {
        "SESSION_OPENED",
        "SESSION_CLOSED",
        "SESSION_REFUSED",
        "SESSION_RECORDED",
        "SESSION_WAITS",
        "MESSAGES_DUE",
        "SESSION_CONTINUES",
        "LOGON_PASSED",
        "SESSION_REMOVED",
        "SESSION_RESTORED",
        "EXCHANGE_RESTORED",
        "TRADE_DATE_STARTED",
        "ACCOUNT_MOVED",
        "FIRM_REQUEST_ANSWERED",
        "NUMBER_REJECTED",
        "MASS_CANCELED",
        "ORDER_ENTRY_SET",
        "NUMBERS_REPORTED",
        "MARK_RULES_SET",
        "PRICE_RULES_SET",
        "MARK_SET",
        "CLOSING_PRICES_STATED",
        "ACCESS_RULE_SET",
        "MIDPOINT_BOOK_SET",
        "HALT_LOCKED",
        "IDENTIFIERS_SET",
        "INDEX_SET",
        "FAULT_ORDERED",
        "ORDER_PROVOKED",
        "SHORT_DISKS_SET",
        "TASK_PROGRESSED",
        "MARGIN_RULES_SET",
        "MARGIN_RATES_SET",
        "ACCOUNT_MARGIN_SET",
        "FEE_RATES_SET",
        "FEE_TIERS_SET",
        "FEES_REPORTED",
        "ACCOUNT_DESCRIBED",
        "ACCOUNT_BOOKED",
        "BALANCES_STATED",
        "BALANCES_REPORTED",
        "STATEMENT_ENDED",
        "ACCOUNTS_DEFINED",
        "SESSIONS_DEFINED",
        "MANDATES_STARTED",
        "MANDATES_ENDED",
        "PAYOUTS_BLOCKED",
        "KYC_STATE_SET",
        "KYC_RULES_SET",
        "KYC_FINDING_REPORTED",
        "ROUTING_SET",
        "ORDER_ROUTED",
        "CHILD_RECALLED",
        "CHILD_ENDED",
        "VENUE_REPORT_REFUSED",
        "KYC_REPORT_ANSWERED",
        "SETTLEMENT_ORDERED",
        "SETTLEMENT_CYCLE_SET",
        "SETTLEMENT_HOLIDAYS_SET",
        "SETTLEMENT_WEEKEND_SET",
        "PENALTY_RATE_SET",
        "SETTLEMENT_CREDIT_SET",
        "MARKET_MAKER_SET",
        "DIVIDEND_ANNOUNCED",
        "SHARES_LENT",
        "SHARES_BOUGHT_IN",
        "SHARES_SOLD_OUT",
        "LOAN_REFUSED",
        "PENALTY_COLLECTED",
        "SHARES_ALLOCATED",
        "CLEARING_NOTED",
        "SURVEILLANCE_NOTED",
        "CASE_WORKED",
        "TURNOVER_STATED",
        "CLEARING_SWITCHES_SET",
        "FAILS_STATED",
        "ALLOCATOR_SET",
        "USER_REVOKED",
        "WATCHLISTS_REPORTED",
        "INSTRUMENT_ADDED",
        "TRADING_ACTION",
        "SYSTEM_EVENT",
        "BOOK_ADDED",
        "BOOK_REDUCED",
        "BOOK_DELETED",
        "BOOK_REPLACED",
        "BOOK_EXECUTED",
        "AUCTION_EXECUTED",
        "AUCTION_INDICATED",
        "INSTRUMENT_DAY_ENDED",
        "SHORT_SALES_RESTRICTED",
        "TRADING_DAY_STARTED",
        "TRADING_DAY_ENDED",
        "PRICE_BAND_SET",
        "AUCTION_COLLAR_SET",
        "OPERATOR_ACTED",
        "CIRCUIT_BREAKERS_SET",
        "CIRCUIT_BREAKER_TRIPPED",
        "TRADE_BUSTED",
        "BUST_REFUSED",
        "CASH_ADJUSTED",
        "POSITIONS_ADJUSTED",
        "LIMITS_SET",
        "COMMAND_REFUSED",
        "SHARES_CONVERTED",
        "CORPORATE_ACTION_APPLIED",
        "DIVIDEND_CORRECTED",
        "RIGHTS_EXERCISED",
        "CHANGE_PROPOSED",
        "CHANGE_ENDED",
        "ROLE_GRANTED",
        "NODES_CHANGE_STARTED",
        "OPENING_HELD",
        "APPROVALS_SET",
        "USERS_REPORTED",
    }


@given(
    st.lists(
        st.tuples(st.integers(1, 1_000_000), st.integers(1, 1_999_999_900)), min_size=1, max_size=9
    )
)
def test_average_price_is_exact_to_six_decimals(fills):
    cum_qty = sum(quantity for quantity, _ in fills)
    cum_value = sum(quantity * price for quantity, price in fills)
    exact = Decimal(cum_value) / cum_qty / 10_000
    expected = exact.quantize(Decimal("0.000001"), ROUND_HALF_UP)
    assert Decimal(average_text(cum_value, cum_qty)) == expected


def test_average_price_before_the_first_fill_is_zero():
    assert average_text(0, 0) == "0"


@pytest.mark.parametrize(
    ("text", "quantity"),
    [("100", 100), ("100.0", 100), ("100.", 100), ("0", 0), ("-5", -5), ("007", 7),
     ("0" * 30 + "5", 5),
     ("999999999999", 999_999_999_999), ("1000000000000", None), ("1.5", None), (".5", None),
     ("", None), ("1e3", None), ("+1", None), ("\u0661", None), ("9" * 5_000, None)],
)  # fmt: skip
def test_quantities(text, quantity):
    assert parse_quantity(text) == quantity


@pytest.mark.parametrize(
    ("text", "offset"),
    [("0.05", 500), ("-0.05", -500), ("0", 0), ("-0", 0), ("--1", None), ("+1", None),
     ("-", None), ("1e3", None), (".5", 5_000), ("-.05", -500), ("5.", 50_000), (".", None),
     (".5.", None), ("1..", None), ("0.00001", None)],
)  # fmt: skip
def test_offsets(text, offset):
    assert parse_offset(text) == offset


@pytest.mark.parametrize("dialect", DIALECTS.values(), ids=list(DIALECTS))
def test_the_copy_of_an_ouch_order_with_a_blank_symbol_has_no_field_without_value(dialect):
    order = ("ACC1", "", 1, 2, 0, 100, 1_000_000, 0, 0, 0, int(OrdStatus.REJECTED), 0)
    kind, reason = int(EventKind.ORDER_REJECTED), int(RejectReason.UNKNOWN_SYMBOL)
    rejected = OrderRejected(kind, "OUCH1", "5", 0, *order, reason, "", "")
    _, body = application_message(rejected, 7, "20240102-09:30:00", dialect, Notes())
    assert "55=[N/A]\x01" in body
    assert all(field.partition("=")[2] for field in body.split("\x01")[:-1])
