"""The types of the answers to queries. oms/queries/catalog.py says which query has which.

The answering functions explain the fields. A list arrives as a tuple, so it is a Sequence here. A
node of an earlier release may lack the newer fields. Import this module only for type checking.
"""

from collections.abc import Sequence
from typing import Any, NotRequired, TypeAlias, TypedDict

Rows: TypeAlias = Sequence[tuple[Any, ...]]
"""The fields of a NamedTuple or an event, which arrive without their names."""


# --- accounts and instruments ---------------------------------------------------------------------


class Counted(TypedDict):
    """`is_counted` is False while the exchange counts no cash."""

    is_counted: bool


class Paged(TypedDict):
    """`total` counts the rows of all pages."""

    total: int


class DaySums(TypedDict, total=False):
    gross_value: int
    net_value: int
    orders: int


class OfSubAccount(TypedDict, total=False):
    """Only one of several partitions states it."""

    moved: int
    figures: Sequence[int]  # oms.accounts.figures.Figures.numbers


class AccountSums(DaySums, OfSubAccount, total=False):
    """Only where cash is counted."""

    type: str
    cash: int
    available: int
    equity: int
    day_result: int
    margin: int
    maintenance: int
    has_call: bool


class AccountRow(AccountSums):
    account: str
    firm: str
    max_order_quantity: int
    max_order_value: int
    status: str
    kyc: NotRequired[str]


class Payout(TypedDict, total=False):
    buying_power: int
    withdrawable: int
    settled_cash: int
    withheld: dict[str, int]  # by reason, in the order of AccountReported
    waits: Rows  # as in AccountReported


class Freeze(TypedDict):
    debtor: str
    shortfall: int
    account: str
    amount: int
    until: int  # its last date; 0 once an operator has confirmed it


class Freezes(TypedDict):
    total: int
    freezes: list[Freeze]


class Rates(TypedDict, total=False):
    """Only a margin account has them."""

    initial_bps: int
    maintenance_bps: int
    short_bps: int
    min_equity: int
    own_rates: Sequence[str]
    raised_from: dict[str, int]


class Account(AccountRow, Payout, Rates, total=False):
    payouts: str
    realized: int
    unrealized: int


class Accounts(Counted, Paged):
    accounts: Sequence[AccountRow]


class Firm(Counted):
    """A firm as its risk users see it."""

    net_value: int
    firm: str
    accounts: int
    limits: Rows
    statuses: Rows


class FirmTotals(TypedDict):
    cash: int
    equity: int
    day_result: int
    calls: int
    next: str


class FirmAccount(AccountRow):
    limits: Rows
    call: tuple[int | str, ...]
    sessions: Sequence[tuple[str, bool, int]]
    statuses: Rows


class FirmAccounts(Paged):
    accounts: Sequence[FirmAccount]
    next: str


class Continued(TypedDict, total=False):
    """`next` is the place of the following part of a long search."""

    next: int


class FoundAccounts(Accounts, Continued):
    found: int


class Balances(Counted, OfSubAccount, total=False):
    sessions: Sequence[str]
    cash: int
    equity: int
    positions: dict[str, int]


class Deliveries(Paged):
    deliveries: Sequence[tuple[str, str, int, int]]


class Position(TypedDict):
    symbol: str
    quantity: int
    cost: int
    average_cost: int
    value: int
    mark: int
    result: int
    realized: int
    unrealized: int
    open_buys: int
    open_sales: int
    traded_today: int
    located: int
    sold_short: int


class Positions(Paged):
    positions: Sequence[Position]


class Payment(TypedDict):
    warnings: Sequence[str]
    by_limit: str
    may_be_repeat: NotRequired[bool]


class Instrument(TypedDict):
    symbol: str
    stock_locate: int
    tick_size: int
    lot_size: int
    reference_price: int
    price_band_bps: int
    max_quantity: int
    status: str
    midpoint_book: NotRequired[bool]
    sector: NotRequired[str]
    margin_bps: NotRequired[int]
    initial_bps: NotRequired[int]
    short_bps: NotRequired[int]
    average_volume: NotRequired[int]
    hard_to_borrow: NotRequired[bool]


class Instruments(Counted, Paged):
    instruments: Sequence[Instrument]


class Identifiers(Paged):
    identifiers: Sequence[tuple[str, str, str, Sequence[tuple[int, str]]]]


class Dividend(TypedDict):
    number: int
    symbol: str
    date: int
    cash: int
    record_date: int
    payment_date: int


class Dividends(Paged):
    dividends: Sequence[Dividend]


class ActionEffect(TypedDict, total=False):
    """It has `problem`, or `continue_with`, or all other fields."""

    problem: str
    continue_with: str
    not_yet: str
    doubts: Sequence[str]
    price_before: int
    price_after: int
    into_price: int
    open_orders: int
    long: dict[str, int]
    short: dict[str, int]


# --- limits, margin and fees ----------------------------------------------------------------------


class Used(DaySums):
    day_loss: int


class SplitLimits(TypedDict):
    symbol: str
    max_long: int | None
    max_short: int | None


class QuoteProtection(TypedDict):
    symbol: str
    window_ns: int
    max_quantity: int
    max_value: int
    frozen_ns: int


class DayResult(TypedDict, total=False):
    """Only one of several partitions states it."""

    day_result: int


class Limits(Counted, DayResult):
    is_known: bool
    limits: NotRequired[dict[str, int]]
    set_by: NotRequired[dict[str, dict[str, int]]]
    used: NotRequired[Used]
    limits_after_splits: NotRequired[Sequence[SplitLimits]]
    quote_protection: NotRequired[Sequence[QuoteProtection]]


class MostUsed(TypedDict):
    limit: str
    used: int
    most: int
    used_bps: int


class NearLimit(MostUsed):
    scope: str
    name: str


class NearLimits(Counted):
    near: Sequence[NearLimit]
    next: int


class Status(TypedDict):
    scope: str
    name: str
    symbol: str
    status: str
    set_by: NotRequired[str]


class Call(TypedDict):
    account: str
    firm: str
    reason: str
    equity: int
    maintenance: int
    amount: int
    since_ns: int
    deadline_ns: int


class Calls(Counted, Paged):
    issued: int
    liquidation_orders: int
    calls: Sequence[Call]


class MarginRules(Counted, total=False):
    initial_bps: int
    short_bps: int
    short_minimum: int
    low_price_minimum: int
    min_equity: int
    liquidates: int
    call_deadline_s: int
    collar_bps: int


class Mark(TypedDict):
    symbol: str
    last_price: int
    mark_price: int
    closing_price: int
    long_value: int
    short_value: int
    venue_price: NotRequired[int]


class Marks(Counted):
    min_value: int
    quote_s: int
    credit_step_bps: int
    firms: int
    total: int
    instruments: Sequence[Mark]


class FeeRate(TypedDict):
    tier: str
    liquidity: str
    below_one: bool
    per_share: int
    per_value: int
    is_set: bool


class FeeSums(TypedDict):
    today: int
    total: int


class FeeAccount(FeeSums):
    account: str
    tier: str
    next_tier: str
    held: int


class Fees(Counted):
    fee_account: FeeSums
    rates: Sequence[FeeRate]
    next_rates: Sequence[FeeRate] | None
    account: FeeAccount | None


class FeeAccounts(Paged):
    fee_accounts: Sequence[FeeAccount]


class Clearing(TypedDict):
    settled_cash: bool
    automatic: bool
    restrict_fails: bool
    has_ledger: bool
    unconfirmed_event_seq: int
    has_schedule: bool
    has_time_zone: bool
    may_run_ahead: bool
    today: int
    cycle: int
    holidays: Sequence[int]
    weekend: Sequence[int]
    last_run: int
    last_trade_date: int
    due_dates: Sequence[int]
    next_run: int
    cycles: Sequence[tuple[str, int, int]]
    penalty_rates: Sequence[tuple[str, int]]
    members: Rows
    announcements: Sequence[tuple[str, int, int]]
    close_outs: Sequence[tuple[str, str, int, int, bool]]
    is_whole: bool


# --- the market, orders and routing ---------------------------------------------------------------


class Auction(TypedDict):
    price: int
    paired_qty: int
    imbalance_qty: int
    reference_price: int
    extensions: int


class Day(TypedDict):
    open: int
    high: int
    low: int
    average: int
    volume: int
    trades: int


class InstrumentStatus(TypedDict):
    symbol: str
    trading_state: str
    reason: str
    is_held: bool
    has_ended: bool
    last_price: int
    day: Day
    auction: Auction | None


class Market(TypedDict):
    time_ns: int
    date: int
    trade_date: int
    date_ends_ns: int
    time_zone: str
    is_changing_date: bool
    phase: str | None
    is_over: bool
    next_phase: tuple[int, str] | None
    postponed: tuple[int, bool] | None
    to_come: Sequence[tuple[int, int, str]]
    instruments: Sequence[InstrumentStatus]


class EntryStatus(Counted):
    round: tuple[int, bool, int] | None
    instruments: int
    restrictions: Sequence[tuple[str, str, str, str]]
    order_limits: tuple[int, int]
    verification: str
    close_outs: Sequence[tuple[str, int, int, bool]]
    is_short_of_disk: bool
    instrument: tuple[str, str, str, bool] | None
    pause_ends_ns: int
    awaits_opening: bool
    next_phase: tuple[int, str] | None


class AccessRule(TypedDict):
    symbol: str
    delay_ms: int
    batch_ms: int
    waiting_orders: int


class OpenOrders(TypedDict):
    orders: Rows
    has_more: bool
    total: int | None


class Busts(TypedDict):
    busted: Sequence[int]
    too_old: int
    oldest_remembered: int
    days_back: NotRequired[int]


class Session(TypedDict):
    session: str
    account: str
    accounts: NotRequired[Sequence[str]]
    """The list of its further accounts, if it has one."""
    firm: str
    status: str
    is_open: bool
    is_removed: bool
    gateway_id: str
    cancel_on_disconnect: bool
    order_entry_enabled: bool
    open_orders: int


class Sessions(Paged):
    sessions: Sequence[Session]


class Routed(TypedDict):
    child_id: int
    venue: str
    session: str
    order_id: int
    symbol: str
    side: int
    quantity: int
    price: int


class Child(Routed):
    filled_qty: int
    routed_ns: int
    is_recalled: bool
    is_overdue: bool
    problem: str


class VenueFill(Routed):
    fill_number: int
    exec_id: str
    account: str


class VenueQuote(TypedDict):
    symbol: str
    bid: int
    bid_qty: int
    ask: int
    ask_qty: int
    deeper_bids: Sequence[tuple[int, int]]
    deeper_asks: Sequence[tuple[int, int]]


class Venue(TypedDict):
    venue: str
    fee: str
    is_usable: bool
    alive_ns: int
    latency_us: int
    open_children: int
    refused_reports: int
    instruments: int
    quotes: Sequence[VenueQuote]


class Routing(TypedDict):
    protects: bool
    answer_ms: int
    default_round_lot_qty: int
    round_lot_qty: dict[str, int]
    venues: Sequence[Venue]


# --- approvals, customers and competitions --------------------------------------------------------


class Proposal(TypedDict):
    """The last two fields exist only with several partitions."""

    number: int
    operator: str
    time_ns: int
    command: str
    details: Sequence[str] | None
    audience: str
    reason: str
    certificate: str
    keeps_closed: Sequence[str]
    expires_ns: int | None
    is_followed: NotRequired[bool]
    closes_market: NotRequired[bool]
    partition: NotRequired[int]


class Proposals(TypedDict):
    approvals: int
    waiting: Sequence[Proposal]


class KycRow(TypedDict):
    account: str
    firm: str
    state: str
    shown_to_member: str
    changed_ns: int | None
    decided_ns: int | None
    reported_ns: int | None
    delivery_id: str | None
    last_finding: str | None


class KycFinding(TypedDict):
    state: str
    delivery_id: str
    result_ns: int
    received_ns: int


class KycRecord(KycRow):
    findings: Sequence[KycFinding]


class Kyc(Paged, Continued):
    required: bool
    provider: bool
    kyc: Sequence[KycRow]


class Signup(TypedDict):
    mode: int
    cash: int
    needs_kyc: bool
    team: str
    of_entry: str
    of_person: str
    user: str
    key_id: str


class SelfService(TypedDict):
    """Each `of_...` is the sentence with which that request would be refused, or ""."""

    is_paper: bool
    is_closed: bool
    awaits_write_off: bool
    cash: int
    resets_ns: Sequence[int]
    max_resets: int
    of_key: str
    of_address: str
    of_reset: str
    of_closing: str


class Signups(TypedDict):
    max_resets: int
    mode: str
    rules: tuple[Any, ...]
    accounts: int
    addresses: int
    key_id: str


class Invitation(TypedDict):
    id: str
    is_usable: bool
    uses: int
    used: int
    end_s: int
    account: str
    team: str
    note: str
    has_ranking: NotRequired[bool]


class Customer(TypedDict):
    user: str
    account: str
    digest: str
    code_id: str
    note: str
    joined_s: int | None
    alias: str
    keys: int
    value: int | None
    result: int | None
    rank: int | None
    resets: int
    is_closed: bool


class Customers(Paged):
    can_rank: bool
    key_id: str
    customers: Sequence[Customer]


class Invitations(Paged):
    invitations: Sequence[Invitation]


class Round(TypedDict):
    round: int
    rounds: Sequence[int]
    started_ns: NotRequired[int]
    ended_ns: NotRequired[int | None]
    ends_ns: NotRequired[int | None]
    standings: Rows


class Ranking(Round):
    accounts: Sequence[str]
    resets: NotRequired[Sequence[int]]  # of each of `accounts`


class Competition(TypedDict):
    round: int
    has_ended: bool
    ends_ns: int | None
    is_changing: bool
    cash: int
    shares: Sequence[tuple[str, int]]
    teams: Sequence[tuple[str, str, str, Sequence[str]]]
    proposed: Sequence[tuple[str, str, str, Sequence[str]]]
    proposals: Sequence[int]
    highest_mark: int


class LostHistory(TypedDict):
    unconfirmed: Sequence[tuple[int, int]]
    cause: str
    halted: int
    elsewhere: Sequence[int]
    uncompared: Sequence[int]
    call_s: int
    text: str


# --- partitions -----------------------------------------------------------------------------------


class Peer(TypedDict):
    number: int
    posted: int
    read: tuple[int, int]


class Partition(TypedDict):
    number: int
    since_ns: int
    comparing: Sequence[int]
    peers: Sequence[Peer]
    is_changing: bool
    unread: NotRequired[Sequence[int]]  # only while it catches up
    day_ended_ns: NotRequired[int]  # only if it takes the end of a day from an operator


class Placed(Paged):
    placed: Sequence[tuple[str, int]]


class Common(Paged):
    common: Sequence[tuple[str, Any]]


class Moved(Paged):
    moved: Sequence[tuple[str, str, str]]


class SubAccount(TypedDict):
    keeps: int
    moved: Sequence[tuple[int, int]]


class LimitShares(TypedDict):
    in_force: Sequence[Sequence[int]]
    next_day: Sequence[int]
