"""Every query about the exchange: the types of its answer and its values, and its partitions.

table.py has the function that answers each, which explains the values. The names and the answers
are shared with the nodes of earlier releases, so they must not change.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

from replicated_exchange.oms.queries import partition_sums as sums
from replicated_exchange.oms.queries.partition_sums import distinct, joined, row
from replicated_exchange.oms.queries.query import Query, Where

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

Names: TypeAlias = tuple[str, ...]
Fields: TypeAlias = tuple[Any, ...]


# --- accounts and instruments ---------------------------------------------------------------------

ACCOUNTS: Query[answers.Accounts, int] = Query("accounts", Where.ACCOUNTS)
FOUND_ACCOUNTS: Query[answers.FoundAccounts, str, int] = Query("found_accounts", Where.ACCOUNTS)
ACCOUNT_ROWS: Query[Sequence[answers.AccountRow], *Names] = Query("account_rows", Where.CHOSEN)
ACCOUNT: Query[answers.Account | None, str] = Query("account", Where.ACCOUNT)
BALANCES: Query[answers.Balances | None, str] = Query("balances", Where.ACCOUNT, needs_all=True)
"""The checks before an erasure rely on all sub-accounts."""
POSITIONS: Query[answers.Positions, str, int] = Query("positions", Where.EACH_PAGED, sums.POSITIONS)
DELIVERIES: Query[answers.Deliveries, int] = Query(
    "deliveries", Where.EACH_PAGED, row(deliveries=joined), needs_all=True
)
PAYMENT: Query[answers.Payment, *Fields] = Query("payment", Where.OF_PAYMENT)
PAYMENT_LIMIT: Query[int] = Query("payment_limit", Where.HOME)
LOST_PAYMENTS: Query[Sequence[str], *Fields] = Query("lost_payments", Where.CHOSEN)
LOST_CANCELS: Query[Sequence[str], *Fields] = Query("lost_cancels", Where.CHOSEN)
CLOSE_OUT_WARNING: Query[str, *Fields] = Query("close_out_warning", Where.CHOSEN)
LEFT_OUT: Query[Sequence[int], *tuple[int, ...]] = Query("left_out", Where.CHOSEN)
INSTRUMENTS: Query[answers.Instruments, int] = Query(
    "instruments", Where.EACH_PAGED, row(instruments=joined)
)
IDENTIFIERS: Query[answers.Identifiers, int] = Query(
    "identifiers", Where.EACH_PAGED, row(identifiers=distinct)
)
ValuesOfInstruments: TypeAlias = Query[tuple[str, int, Sequence[tuple[str, str]]], str, int]
INSTRUMENT_NAMES: ValuesOfInstruments = Query("instrument_names", Where.CHOSEN)
INSTRUMENT_ISINS: ValuesOfInstruments = Query("instrument_isins", Where.CHOSEN)
LISTINGS: Query[answers.Rows, int] = Query("listings", Where.CHOSEN)
NAMED_LISTINGS: Query[answers.Rows, *Names] = Query("named_listings", Where.CHOSEN)
LIVE_INSTRUMENTS: Query[Sequence[str], *Names] = Query("live_instruments", Where.CHOSEN)
STOCK_LOCATES: Query[Sequence[tuple[int, str]], int] = Query("stock_locates", Where.CHOSEN)
ADJUSTMENTS: Query[answers.Rows, *Names] = Query("adjustments", Where.CHOSEN)
DIVIDENDS: Query[answers.Dividends, str, int] = Query(
    "dividends", Where.EACH_PAGED, row(dividends=joined)
)
ACTION_EFFECT: Query[answers.ActionEffect, *Fields] = Query("action_effect", Where.OF_ACTION)
CURRENCY: Query[str, int] = Query("currency", Where.HOME)
CONFIGURATION: Query[Fields | None] = Query("configuration", Where.CHOSEN)
OUTLINE: Query[Fields | None] = Query("outline", Where.CHOSEN)
NAMED_ACCOUNTS: Query[Sequence[tuple[str, str, int, int]], *Names] = Query(
    "named_accounts", Where.HOME
)


# --- limits, margin, fees and clearing ------------------------------------------------------------

LIMITS: Query[answers.Limits, int, str] = Query("limits", Where.EACH, sums.limits)
NEAR_LIMITS: Query[answers.NearLimits, int] = Query("near_limits", Where.CHOSEN)
STATUSES: Query[Sequence[answers.Status]] = Query("statuses", Where.EACH, distinct)
FIRM: Query[Any, str, str, int, str, *Fields] = Query("firm", Where.CHOSEN)
"""The answer depends on the view. The web gateway pages, and merges with `sums.firm_or_account`."""
CALLS: Query[answers.Calls, int] = Query("calls", Where.EACH_PAGED, sums.CALLS)
MARGIN_RULES: Query[answers.MarginRules] = Query("margin_rules", Where.HOME)
MARKS: Query[answers.Marks] = Query("marks", Where.EACH, row(instruments=joined, total=sum))
FEES: Query[answers.Fees, str] = Query("fees", Where.EACH, sums.FEES)
FEE_ACCOUNTS: Query[answers.FeeAccounts, int] = Query(
    "fee_accounts", Where.EACH_PAGED, sums.FEE_ACCOUNTS
)
CLEARING: Query[answers.Clearing] = Query("clearing", Where.EACH, sums.CLEARING)
FREEZES: Query[answers.Freezes, int] = Query("freezes", Where.EACH_PAGED, row(freezes=joined))
WITHHELD: Query[answers.Rows | None, str] = Query("withheld", Where.CHOSEN)
TAKES_RECEIVABLES: Query[bool] = Query("takes_receivables", Where.CHOSEN)


# --- the market, orders and routing ---------------------------------------------------------------

MARKET: Query[answers.Market] = Query("market", Where.EACH, sums.MARKET)
HOURS: Query[tuple[bool, bool, int, int, int, Fields | None]] = Query("hours", Where.CHOSEN)
CALENDAR: Query[tuple[int, int, Sequence[Sequence[Any]]]] = Query("calendar", Where.HOME)
SETTLEMENT_DAYS: Query[tuple[Sequence[int], Sequence[int], Sequence[tuple[int, int]]]] = Query(
    "settlement_days", Where.HOME
)
TRADING_DAY: Query[tuple[int, Sequence[tuple[str, str]]], *Names] = Query(
    "trading_day", Where.CHOSEN
)
RESTORED_S: Query[int] = Query("restored_s", Where.CHOSEN)
LOST_HISTORY: Query[answers.LostHistory] = Query("lost_history", Where.CHOSEN)
INDICES: Query[tuple[bool, answers.Rows]] = Query("indices", Where.HOME)
INDEX: Query[Sequence[tuple[Fields, answers.Rows]], str] = Query("index", Where.HOME)
ENTRY_STATUS: Query[answers.EntryStatus, str, str] = Query("entry_status", Where.CHOSEN)
FAIR_ACCESS: Query[Sequence[answers.AccessRule]] = Query("fair_access", Where.EACH, joined)
OPEN_ORDERS: Query[answers.OpenOrders, str, str, str, str, int, str, int, int] = Query(
    "open_orders", Where.EACH, row(orders=joined, has_more=any, total=sum), needs_all=True
)
KNOWN_ORDERS: Query[answers.Rows, str, str, str, int, str] = Query("known_orders", Where.CHOSEN)
SELECTED_SESSIONS: Query[Sequence[str], str, str, str, str] = Query(
    "selected_sessions", Where.CHOSEN
)
BUSTS: Query[answers.Busts, *tuple[int, ...]] = Query("busts", Where.OF_TRADES)
SESSION: Query[answers.Session | None, str] = Query("session", Where.EACH, sums.SESSION)
ACCOUNT_SESSIONS: Query[answers.Sessions, str] = Query(
    "account_sessions", Where.EACH, sums.SESSIONS
)
SESSION_ACCOUNTS: Query[Sequence[tuple[str, str]], str, *Names] = Query(
    "session_accounts", Where.HOME
)
HAS_MANDATE: Query[bool, str, str, str] = Query("has_mandate", Where.HOME)
SHOWN_SESSIONS: Query[Sequence[tuple[str, str]], str] = Query("shown_sessions", Where.HOME)
ROUTING: Query[answers.Routing, str] = Query("routing", Where.EACH, sums.ROUTING)
CHILDREN: Query[Sequence[answers.Child], str, int] = Query("children", Where.EACH, sums.first_set)
"""The numbers of children ascend with their partition, so the first page that has any is next."""
VENUE_FILLS: Query[Sequence[answers.VenueFill], str, int, int] = Query(
    "venue_fills", Where.OF_FILL, joined
)


# --- approvals, users and competitions ------------------------------------------------------------

PROPOSALS: Query[answers.Proposals] = Query("proposals", Where.PROPOSALS)
PROPOSAL: Query[answers.Proposal | None, int] = Query("proposal", Where.OF_PROPOSAL)
USERS: Query[tuple[answers.Rows, int], str, int] = Query("users", Where.HOME)
CREDENTIALS: Query[tuple[answers.Rows, int], str, int] = Query("credentials", Where.HOME)
NAMED_USERS: Query[answers.Rows, *Names] = Query("named_users", Where.HOME)
CREDENTIAL_DIGESTS: Query[answers.Rows, *Names] = Query("credential_digests", Where.HOME)
LINKED_USERS: Query[answers.Rows, str, str] = Query("linked_users", Where.HOME)
ACTIVE_USERS: Query[Sequence[tuple[str, str, int]], str, *Names] = Query("active_users", Where.HOME)
OFFICERS: Query[Sequence[tuple[str, str, int]], str, *Names] = Query("officers", Where.HOME)
WEB_GATEWAYS: Query[Sequence[str], str, *Names] = Query("web_gateways", Where.HOME)
KYC: Query[answers.Kyc, str, int] = Query("kyc", Where.HOME)
KYC_OF: Query[answers.KycRecord | None, str] = Query("kyc_of", Where.HOME)
SIGNUP: Query[answers.Signup, str, str, str, str, str, str] = Query("signup", Where.HOME)
SIGNUPS: Query[answers.Signups] = Query("signups", Where.HOME)
CUSTOMER: Query[answers.SelfService | None, str, str] = Query("customer", Where.HOME)
ADDRESS_OF: Query[str, str, str] = Query("address_of", Where.HOME)
HAS_CUSTOMERS: Query[bool] = Query("has_customers", Where.CHOSEN)
INVITATIONS: Query[answers.Invitations, int] = Query("invitations", Where.HOME)
USER_AT_ADDRESS: Query[tuple[str, str] | None, str] = Query("user_at_address", Where.HOME)
COMPETITION: Query[answers.Competition] = Query("competition", Where.HOME)
ROUND: Query[answers.Round, int] = Query("round", Where.HOME)
RANKING: Query[answers.Ranking, str, int] = Query("ranking", Where.HOME)
RANKED_CODE: Query[str, str, str] = Query("ranked_code", Where.HOME)
CODE_RANKING: Query[answers.Ranking, str, str] = Query("code_ranking", Where.HOME)
CUSTOMERS: Query[answers.Customers, str, str, int, str] = Query("customers", Where.HOME)


# --- partitions -----------------------------------------------------------------------------------

PARTITION: Query[answers.Partition] = Query("partition", Where.CHOSEN)
PLACED: Query[answers.Placed, int] = Query("placed", Where.CHOSEN)
USED_IDS: Query[tuple[Sequence[str], int], str, int] = Query("used_ids", Where.CHOSEN)
USE_OF_IDS: Query[int, str, int, *Names] = Query("use_of_ids", Where.CHOSEN)
MESSAGES: Query[Fields | None, str, int, int, int, *tuple[int, ...]] = Query(
    "messages", Where.CHOSEN
)
MESSAGES_READ: Query[tuple[int, ...] | None, str, int] = Query("messages_read", Where.CHOSEN)
COMMON: Query[answers.Common, int, int] = Query("common", Where.CHOSEN)
MOVED: Query[answers.Moved, int, int] = Query("moved", Where.CHOSEN)
PART: Query[answers.SubAccount, str] = Query("part", Where.CHOSEN)
LIMIT_SHARES: Query[answers.LimitShares] = Query("limit_shares", Where.HOME)


# --- answered by the node itself, and not from the state of the exchange --------------------------

STATUS: Query[dict[str, Any]] = Query("status", Where.CHOSEN)
AUDIT: Query[answers.Rows] = Query("audit", Where.CHOSEN)
