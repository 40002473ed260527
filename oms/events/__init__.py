"""The events of the exchange. An event is a tuple that starts with its kind and its owner.

Events are numbered (event_seq, from 1) in the order in which the state machine creates them. The
number is therefore a pure function of the log and serves as ExecID. `owner` is the trading session
that receives the event, or "" for market events. All events of a batch share the batch's timestamp,
which is sent once. Prices are Price(4).

Gateways hold no order state, so each order event carries the complete state of the order after the
event, at fixed positions (ORDER_FIELDS). `memo` repeats the memo of the request
(oms/commands.py); without one, the plain tuple omits it. `terms` holds the order's
oms.terms.Terms with the current stop price; plain orders omit it. Accepts, replaces and query
answers always carry the terms. Other events carry them, except under rules 3, if the order has a
stop price or an expire time, which FIX requires in every report. A `fee` of 0 is omitted, too.
All events of a linked order have its terms, and end with `link`, an oms.links.Link.

events/codes.py has the enumerations that events carry. events/table.py lists all events with their
categories, and events/schema.py gives them a form in JSON.
"""

from __future__ import annotations

from collections import namedtuple
from collections.abc import Callable
from enum import IntEnum
from typing import (
    Any,
    ClassVar,
    Final,
    NamedTuple,
    TypeAlias,
    TypeVar,
    cast,
    dataclass_transform,
    get_type_hints,
)

from oms.events.bookings import AccountBooked as AccountBooked
from oms.events.bookings import AccountsDefined as AccountsDefined
from oms.events.bookings import BalancesReported as BalancesReported
from oms.events.bookings import BalancesStated as BalancesStated
from oms.events.bookings import BookingReported as BookingReported
from oms.events.bookings import PayoutsBlocked as PayoutsBlocked
from oms.events.bookings import SessionsDefined as SessionsDefined
from oms.events.bookings import StatementEnded as StatementEnded
from oms.events.clearing import AllocationAnswered as AllocationAnswered
from oms.events.clearing import AllocatorSet as AllocatorSet
from oms.events.clearing import ClearingNoted as ClearingNoted
from oms.events.clearing import ClearingSwitchesSet as ClearingSwitchesSet
from oms.events.clearing import DividendAnnounced as DividendAnnounced
from oms.events.clearing import FailsStated as FailsStated
from oms.events.clearing import MarketMakerSet as MarketMakerSet
from oms.events.clearing import PenaltyCollected as PenaltyCollected
from oms.events.clearing import PenaltyRateSet as PenaltyRateSet
from oms.events.clearing import SettlementCreditSet as SettlementCreditSet
from oms.events.clearing import SettlementCycleSet as SettlementCycleSet
from oms.events.clearing import SettlementHolidaysSet as SettlementHolidaysSet
from oms.events.clearing import SettlementOrdered as SettlementOrdered
from oms.events.clearing import SettlementWeekendSet as SettlementWeekendSet
from oms.events.clearing import SharesAllocated as SharesAllocated
from oms.events.clearing import SharesBoughtIn as SharesBoughtIn
from oms.events.clearing import SharesLent as SharesLent
from oms.events.codes import BookingReason as BookingReason
from oms.events.codes import BustRefusal as BustRefusal
from oms.events.codes import CancelReason as CancelReason
from oms.events.codes import CancelRejectedResponseTo as CancelRejectedResponseTo
from oms.events.codes import ChangeEnding as ChangeEnding
from oms.events.codes import Liquidity as Liquidity
from oms.events.codes import Occasion as Occasion
from oms.events.codes import OrdStatus as OrdStatus
from oms.events.codes import RejectReason as RejectReason
from oms.events.codes import SystemEventCode as SystemEventCode
from oms.events.codes import TradingState as TradingState
from oms.events.corporate_actions import CorporateActionApplied as CorporateActionApplied
from oms.events.corporate_actions import RightsExercised as RightsExercised
from oms.events.disks import ShortDisksSet as ShortDisksSet
from oms.events.fair_access import AccessRuleSet as AccessRuleSet
from oms.events.faults import FaultOrdered as FaultOrdered
from oms.events.faults import OrderProvoked as OrderProvoked
from oms.events.fees import FeeRatesSet as FeeRatesSet
from oms.events.fees import FeesReported as FeesReported
from oms.events.fees import FeeTiersSet as FeeTiersSet
from oms.events.firms import AccountMoved as AccountMoved
from oms.events.firms import FirmRequestAnswered as FirmRequestAnswered
from oms.events.firms import SessionRemoved as SessionRemoved
from oms.events.identifiers import IdentifiersSet as IdentifiersSet
from oms.events.indices import IndexSet as IndexSet
from oms.events.kyc import KycReportAnswered as KycReportAnswered
from oms.events.kyc import KycRulesSet as KycRulesSet
from oms.events.kyc import KycStateSet as KycStateSet
from oms.events.lists import ListReported as ListReported
from oms.events.margin import AccountCalled as AccountCalled
from oms.events.margin import CallEnded as CallEnded
from oms.events.margin import LiquidationOrdered as LiquidationOrdered
from oms.events.margin import MarginRatesSet as MarginRatesSet
from oms.events.margin import MarginRulesSet as MarginRulesSet
from oms.events.marks import MarkRulesSet as MarkRulesSet
from oms.events.restores import ExchangeRestored as ExchangeRestored
from oms.events.restores import SessionRestored as SessionRestored
from oms.events.routing import ChildEnded as ChildEnded
from oms.events.routing import ChildRecalled as ChildRecalled
from oms.events.routing import OrderRouted as OrderRouted
from oms.events.routing import RoutingSet as RoutingSet
from oms.events.routing import VenueReportRefused as VenueReportRefused
from oms.events.tasks import TaskProgressed as TaskProgressed
from oms.events.users import UserRevoked as UserRevoked
from oms.events.users import UsersReported as UsersReported
from oms.events.waiting import SessionContinues as SessionContinues
from oms.events.waiting import SessionWaits as SessionWaits
from oms.events.watchlists import WatchlistsReported as WatchlistsReported

T = TypeVar("T")

Event: TypeAlias = tuple[Any, ...]
"""Any of the tuples below, or the equivalent plain tuple from the wire."""


class EventKind(IntEnum):
    """First field of an event; the numbers are part of the wire format."""

    ORDER_ACCEPTED = 1
    ORDER_EXECUTED = 2
    ORDER_CANCELED = 3
    ORDER_REPLACED = 4
    ORDER_REJECTED = 5
    CANCEL_REJECTED = 6
    ORDER_STATUS_REPORTED = 7
    ORDER_REDUCED = 8
    ORDER_MODIFIED = 9
    SESSION_OPENED = 10
    SESSION_CLOSED = 11
    SESSION_REFUSED = 12
    NUMBER_REJECTED = 13
    MASS_CANCELED = 14
    ORDER_ENTRY_SET = 15
    NUMBERS_REPORTED = 16
    ORDERS_CANCELED = 17
    ORDER_LISTED = 18
    INSTRUMENTS_LISTED = 19
    INSTRUMENT_ADDED = 20
    TRADING_ACTION = 21
    SYSTEM_EVENT = 22
    INSTRUMENT_STATUS_REPORTED = 24
    MARKET_STATUS_REPORTED = 25
    BOOK_REPORTED = 26
    ACCOUNT_DESCRIBED = 27
    BOOK_ADDED = 30
    BOOK_REDUCED = 31
    BOOK_DELETED = 32
    BOOK_REPLACED = 33
    BOOK_EXECUTED = 34
    AUCTION_EXECUTED = 35
    AUCTION_INDICATED = 36
    INSTRUMENT_DAY_ENDED = 37
    ORDER_TRIGGERED = 40
    ORDER_RESTATED = 41
    ORDER_DELAYED = 236
    ORDER_RELEASED = 237
    ACCESS_RULE_SET = 238
    ORDER_ACTIVATED = 180
    LIST_REPORTED = 181
    TRADING_DAY_STARTED = 50
    TRADING_DAY_ENDED = 51
    PRICE_BAND_SET = 60
    CIRCUIT_BREAKERS_SET = 61
    CIRCUIT_BREAKER_TRIPPED = 62
    TRADE_BUSTED = 63
    EXECUTION_BUSTED = 64
    BUST_REFUSED = 65
    EMERGENCY_CLOSED = 66
    AUCTION_COLLAR_SET = 67
    SHORT_SALES_RESTRICTED = 68
    OPERATOR_ACTED = 70
    POSITION_LISTED = 79
    ACCOUNT_REPORTED = 80
    CASH_ADJUSTED = 81
    POSITIONS_ADJUSTED = 82
    LIMITS_SET = 83
    STATUS_SET = 84
    LIMIT_NEARED = 85
    COMMAND_REFUSED = 86
    SHARES_CONVERTED = 87
    CORPORATE_ACTION_APPLIED = 125
    RIGHTS_EXERCISED = 126
    CHANGE_PROPOSED = 88
    APPROVALS_SET = 89
    CHANGE_ENDED = 130
    ROLE_GRANTED = 131
    OPENING_HELD = 132
    NODES_CHANGE_STARTED = 133
    USERS_REPORTED = 90
    USER_REVOKED = 185
    WATCHLISTS_REPORTED = 95
    MARK_RULES_SET = 100
    IDENTIFIERS_SET = 225
    INDEX_SET = 230
    SHORT_DISKS_SET = 158
    SESSION_WAITS = 140
    SESSION_CONTINUES = 141
    ACCOUNT_CALLED = 105
    CALL_ENDED = 106
    LIQUIDATION_ORDERED = 107
    MARGIN_RULES_SET = 108
    MARGIN_RATES_SET = 109
    FEE_RATES_SET = 110
    FEE_TIERS_SET = 111
    FEES_REPORTED = 112
    ACCOUNT_BOOKED = 115
    BOOKING_REPORTED = 116
    BALANCES_STATED = 117
    BALANCES_REPORTED = 118
    STATEMENT_ENDED = 119
    ACCOUNTS_DEFINED = 120
    SESSIONS_DEFINED = 121
    PAYOUTS_BLOCKED = 122
    KYC_STATE_SET = 175
    KYC_RULES_SET = 176
    KYC_REPORT_ANSWERED = 177
    SESSION_REMOVED = 135
    ACCOUNT_MOVED = 136
    TASK_PROGRESSED = 150
    FIRM_REQUEST_ANSWERED = 137
    EXCHANGE_RESTORED = 155
    SESSION_RESTORED = 156
    FAULT_ORDERED = 170
    ORDER_PROVOKED = 171
    SETTLEMENT_ORDERED = 190
    SETTLEMENT_CYCLE_SET = 191
    SETTLEMENT_HOLIDAYS_SET = 192
    SETTLEMENT_WEEKEND_SET = 193
    PENALTY_RATE_SET = 194
    SETTLEMENT_CREDIT_SET = 195
    MARKET_MAKER_SET = 196
    DIVIDEND_ANNOUNCED = 197
    SHARES_LENT = 198
    SHARES_BOUGHT_IN = 199
    PENALTY_COLLECTED = 200
    SHARES_ALLOCATED = 201
    CLEARING_NOTED = 202
    ALLOCATION_ANSWERED = 203
    CLEARING_SWITCHES_SET = 204
    FAILS_STATED = 205
    ALLOCATOR_SET = 206
    ROUTING_SET = 210
    ORDER_ROUTED = 211
    CHILD_RECALLED = 212
    CHILD_ENDED = 213
    VENUE_REPORT_REFUSED = 214
    ORDER_EXECUTED_AWAY = 215
    CANCEL_PENDING = 216
    SURVEILLANCE_NOTED = 249


# --- one order, to its session --------------------------------------------------------------------


class _Tuple(tuple[Any, ...]):
    """For the type checker: a class that `_named_tuple` has made."""

    _fields: ClassVar[tuple[str, ...]]
    _asdict: ClassVar[Callable[[Any], dict[str, Any]]]


@dataclass_transform(frozen_default=True)
def _named_tuple(cls: type[T]) -> type[T]:
    """Make a named tuple of a class's inherited and own fields. NamedTuple cannot inherit any."""
    hints = {name: hint for name, hint in get_type_hints(cls).items() if not name.startswith("_")}
    defaults = [vars(cls)[name] for name in hints if name in vars(cls)]
    made: Any = namedtuple(cls.__name__, hints, defaults=defaults)  # type: ignore[misc]
    made.__annotations__, made.__doc__ = hints, cls.__doc__
    return cast(type[T], made)


@_named_tuple
class OrderFields(_Tuple):
    """The leading fields of every order event."""

    kind: int
    owner: str
    cl_ord_id: str
    order_id: int
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    cum_qty: int
    leaves_qty: int
    cum_value: int  # sum of last_qty * last_price; the average price is cum_value / cum_qty
    ord_status: int
    order_reference_number: int


ORDER_FIELDS: Final = OrderFields._fields


@_named_tuple
class OrderAccepted(OrderFields):
    """The order is live. If it traded at once, executions follow. `attribution_of(memo)` of
    oms.attribution gives its capacity and parties, which JSON has as fields of their own."""

    memo: bytes = b""
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderExecuted(OrderFields):
    """One side of a trade. Two of them share a match number, resting side first. `fee` has left
    the account's cash with this execution; a rebate is below 0."""

    last_qty: int
    last_price: int
    match_number: int
    liquidity: int
    terms: tuple[Any, ...] = ()
    fee: int = 0
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderExecutedAway(OrderFields):
    """A fill of a child at another venue. It starts with the fields of OrderExecuted, but has no
    other side, and its `match_number` is 0. `fee` is the venue's. `exec_id` is the venue's ExecID,
    or "status" or "operator" for shares that an answer to a query or an operator has stated."""

    last_qty: int
    last_price: int
    match_number: int
    liquidity: int
    terms: tuple[Any, ...]
    fee: int
    venue: str
    child_id: int
    exec_id: str
    link: tuple[Any, ...] = ()


@_named_tuple
class CancelPending(OrderFields):
    """The order trades no more here, and is canceled when its children at other venues have ended.
    `request` is the ClOrdID of a cancel request, or "". If the children fill the order, the request
    gets a CancelRejected."""

    request: str
    reason: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class ExecutionBusted(OrderFields):
    """One side of a voided trade, with the state of the order without that trade. `execution_seq`
    is the event number of its OrderExecuted. `days_before` is 1 for a trade of the previous day,
    whose order's number may have been reused. `fee` is that of the OrderExecuted, and has returned
    to the account's cash."""

    last_qty: int
    last_price: int
    match_number: int
    execution_seq: int
    days_before: int = 0
    terms: tuple[Any, ...] = ()
    fee: int = 0
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderCanceled(OrderFields):
    """The order was canceled; `canceled_qty` is the quantity removed. For a requested cancel,
    `cl_ord_id` identifies the request and `orig_cl_ord_id` the order. Otherwise `orig_cl_ord_id` is
    "".

    `prevented` is present after self-trade prevention: the shares that would have traded, their
    price, the Liquidity of this side, and the SelfTradeAction.
    """

    orig_cl_ord_id: str
    canceled_qty: int
    reason: int
    prevented: tuple[int, ...] = ()
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderReplaced(OrderFields):
    """The order has the new price and quantity, and is now identified by `cl_ord_id`."""

    orig_cl_ord_id: str
    memo: bytes = b""
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderRejected(OrderFields):
    """The order was not accepted. `order_reference_number` and `order_id` are 0. For
    DUPLICATE_CL_ORD_ID, however, all fields up to these describe the original order, as long as the
    session remembers it."""

    reason: int
    found: int | str
    limit: int | str
    memo: bytes = b""
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderReduced(OrderFields):
    """The order was reduced by `canceled_qty` and keeps its priority. `prevented` is present after
    self-trade prevention (see OrderCanceled). An exit is also reduced with the rest of its list."""

    canceled_qty: int
    prevented: tuple[int, ...] = ()
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderModified(OrderFields):
    """The order has the requested side and total, and keeps its priority. It was reduced by
    `canceled_qty`, which may be 0."""

    canceled_qty: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


class CancelRejected(NamedTuple):
    """A cancel or replace was rejected. The order, if it exists, remains in `ord_status`."""

    kind: int
    owner: str
    cl_ord_id: str
    orig_cl_ord_id: str
    order_id: int
    account: str
    symbol: str
    ord_status: int
    response_to: int
    reason: int
    found: int | str
    limit: int | str
    memo: bytes = b""


@_named_tuple
class OrderTriggered(OrderFields):
    """A trade triggered a stop order, which is now a market or limit order."""

    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderActivated(OrderFields):
    """The entry of a bracket or an OTO is filled, so this exit is no longer held. It now trades or
    waits like a newly arrived order, under a new order reference number."""

    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderRestated(OrderFields):
    """An iceberg's displayed part has traded. It now displays `shown_qty` shares, last in its
    level, under a new order reference number."""

    shown_qty: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderDelayed(OrderFields):
    """The order could trade now, and waits under the instrument's rule of fair access until
    `release_ns` or a little later. It is open, but not in the book."""

    release_ns: int
    is_batched: bool
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@_named_tuple
class OrderReleased(OrderFields):
    """The wait that started at `arrived_ns` and was due to end at `release_ns` is over. The order
    has its turn now, under a new order reference number. `is_marketable` says whether its price
    still reaches an order of the other side."""

    arrived_ns: int
    release_ns: int
    firm: str
    is_marketable: bool
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


# --- a session ------------------------------------------------------------------------------------


class SessionOpened(NamedTuple):
    """`last_msg_seq_num` is the highest message number of this session that became a command.
    `address` is the client's host:port. It and `gateway_id` are the source of the session's orders
    until the next SessionOpened."""

    kind: int
    owner: str
    gateway_id: str
    last_msg_seq_num: int
    address: str = ""


class SessionClosed(NamedTuple):
    """The session ended, which canceled `canceled` orders."""

    kind: int
    owner: str
    gateway_id: str
    canceled: int


class SessionRefused(NamedTuple):
    """The session was not opened: the gateway refuses the logon. `reason` is a RejectReason."""

    kind: int
    owner: str
    gateway_id: str
    reason: int


class NumberRejected(NamedTuple):
    """A numbered request other than an order was rejected. Its number is used up, unless the
    session is undefined. `number` is 0 if the request has none. `reason` is a RejectReason."""

    kind: int
    owner: str
    channel: int
    number: int
    reason: int
    found: int | str
    memo: bytes


class MassCanceled(NamedTuple):
    """A MassCancel canceled `canceled` orders. The OrderCanceled events follow, or precede this
    event if there were many (docs/trading-rules.md, "Cancel")."""

    kind: int
    owner: str
    channel: int
    number: int
    symbol: str
    canceled: int
    memo: bytes


class OrdersCanceled(NamedTuple):
    """Answer to CancelOrders; also sent with owner "" (all sessions) after an emergency close. If
    `reason` is 0, `canceled` orders were canceled; the OrderCanceled events follow, or precede this
    event if there were many. Otherwise nothing was canceled, and `reason` is a RejectReason with
    `found` and `limit`."""

    kind: int
    owner: str
    cl_ord_id: str
    symbol: str
    side: int
    canceled: int
    reason: int
    found: int | str
    limit: int | str


class OrderEntrySet(NamedTuple):
    """Order entry of the session is enabled or disabled from now on."""

    kind: int
    owner: str
    channel: int
    number: int
    enabled: bool
    memo: bytes


class TradingDayStarted(NamedTuple):
    """A new trading day starts for the session (OUCH System Event S). Omitted on the first day."""

    kind: int
    owner: str


class EmergencyClosed(NamedTuple):
    """Emergency close of one instrument, or of all (symbol ""). Sent to every session, including
    those without orders."""

    kind: int
    owner: str
    symbol: str
    reason: str


class TradingDayEnded(NamedTuple):
    """The trading day is over for the session (OUCH System Event E)."""

    kind: int
    owner: str


# --- answers to queries, which change no state ----------------------------------------------------


@_named_tuple
class OrderStatusReported(OrderFields):
    """Answer to QueryOrder. order_id 0 and ord_status REJECTED for an unknown order.
    `is_waiting_stop_loss` is 1 for the open stop-loss of a list until it is triggered."""

    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    is_waiting_stop_loss: int = 0


@_named_tuple
class OrderListed(OrderFields):
    """One order in the answer to QueryOrders. `total` open orders currently match the query;
    `remaining` of them follow this one, in this answer or on later pages.

    If no order above `after_order_id` matches, the answer is one event with the requested symbol
    and side, ord_status REJECTED, and 0 in order_id, `total` and `remaining`.
    """

    request_id: str
    total: int
    remaining: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    is_waiting_stop_loss: int = 0


class NumbersReported(NamedTuple):
    """Answer to QueryNumbers: the next unused number of the channel."""

    kind: int
    owner: str
    channel: int
    next_number: int


class InstrumentsListed(NamedTuple):
    """Part of the answer to QueryInstruments: `rows` of (symbol, stock_locate, lot_size, tick_size,
    reference_price, TradingState), in loading order. Of `total` matching rows, `remaining` follow
    in later events. For an unknown symbol, `total` is 0 and `rows` is empty."""

    kind: int
    owner: str
    request_id: str
    total: int
    remaining: int
    rows: tuple[tuple[str, int, int, int, int, int], ...]


class InstrumentStatusReported(NamedTuple):
    """Answer to QueryInstrumentStatus. `last_price` is 0 before the first trade. `band_low` is the
    lowest allowed sell limit and `band_high` the highest allowed buy limit. `day` is (open, high,
    low, volume, value, trades) of DayStatistics. For an unknown symbol, all numbers are 0 and `day`
    is ()."""

    kind: int
    owner: str
    request_id: str
    symbol: str
    is_known: bool
    trading_state: int
    last_price: int
    band_low: int
    band_high: int
    day: tuple[int, ...]


class MarketStatusReported(NamedTuple):
    """Answer to QueryMarketStatus: how many instruments are in each TradingState."""

    kind: int
    owner: str
    request_id: str
    closed: int
    halted: int
    trading: int
    pre_open: int
    opening_auction: int
    closing_auction: int
    auction_call: int
    emergency_closed: int


class BookReported(NamedTuple):
    """Answer to QueryBook: levels of (price, shares, number of orders), best first. `last_price` is
    0 before the first trade; `day` is as in InstrumentStatusReported. For an unknown symbol, all
    values are 0 or empty."""

    kind: int
    owner: str
    request_id: str
    symbol: str
    is_known: bool
    last_price: int
    bids: tuple[tuple[int, int, int], ...]
    asks: tuple[tuple[int, int, int], ...]
    day: tuple[int, ...]


# --- accounts, limits and statuses; amounts are in 1/10,000 ---------------------------------------


class AccountReported(NamedTuple):
    """Answer to QueryAccount. `is_counted` is False while the ledger is disabled; all sums are then
    0 and the account is unlimited. `equity_before` is the equity at the previous close plus
    deposits since, so the day's result is equity - equity_before. `available` is the cash or
    credit that nothing needs, or -1 if unlimited. `margin` is the initial margin.

    `buying_power` is the value that `available` buys at the rate `initial_bps`. `call` is (), or
    the fields of AccountCalled from `reason` on. Rules 4 leave out all from `maintenance` on.
    `unsettled` is the part of the cash that has not settled, or -1 if the exchange lets it leave.

    `positions` are rows of (symbol, quantity, cost, paid, mark, shares of open buy orders, of open
    sell orders, traded today). `remaining` more follow in later events.
    """

    kind: int
    owner: str
    request_id: str
    account: str
    firm: str
    account_type: int
    status: int
    is_counted: bool
    cash: int
    available: int
    equity: int
    equity_before: int
    margin: int
    bought_value: int
    sold_value: int
    order_count: int
    remaining: int
    positions: tuple[tuple[str, int, int, int, int, int, int, int], ...]
    maintenance: int = 0
    buying_power: int = 0
    initial_bps: int = 0
    withdrawable: int = 0
    call: tuple[int, ...] = ()
    unsettled: int = -1


class AccountDescribed(NamedTuple):
    """Part of the answer to DescribeAccount: all sessions of the account, and `positions` as rows
    of (symbol, quantity). `is_counted` is False while the ledger is disabled. Otherwise an answer
    has the account's `cash`, and `remaining` positions follow in later events.

    The account's web session also gets this event, with `request_id` "", when a session is added,
    when the ledger starts, and with the positions that have changed without a trade.
    """

    kind: int
    owner: str
    request_id: str
    sessions: tuple[str, ...]
    is_counted: bool
    positions: tuple[tuple[str, int], ...]
    cash: int = 0
    remaining: int = 0


class PositionListed(NamedTuple):
    """One position in the answer to QueryPositions. The first event has no symbol; its `total` is
    the number of positions that follow, or -1 if the ledger is disabled. `omitted` counts those
    that do not fit into one answer."""

    kind: int
    owner: str
    request_id: str
    account: str
    firm: str
    account_type: int
    symbol: str
    quantity: int
    cost: int
    mark: int
    previous_close: int
    total: int
    remaining: int
    omitted: int = 0


class CashAdjusted(NamedTuple):
    """Cash was deposited or withdrawn. `cash` is the new balance."""

    kind: int
    owner: str
    account: str
    amount: int
    cash: int


class PositionsAdjusted(NamedTuple):
    """Shares were transferred in or out of this many positions."""

    kind: int
    owner: str
    positions: int


class LimitsSet(NamedTuple):
    """The effective limits of a firm or an account, over all setters."""

    kind: int
    owner: str
    scope: int
    name: str
    limits: tuple[int, ...]


class StatusSet(NamedTuple):
    """A status has changed. Sent with owner "" to subscribers of all events, and to each affected
    session. `orders` is the number of open orders being canceled; a session's event counts only
    that session's orders. `status` is the stricter of those that the exchange and the firm have set
    for the party, and `by_firm` says that it is the firm's."""

    kind: int
    owner: str
    scope: int
    name: str
    symbol: str
    status: int
    orders: int
    by_firm: bool = False


class LimitNeared(NamedTuple):
    """A firm or an account has used `percent` of a limit. `used` and `limit` are values or order
    counts. Sent to its first session."""

    kind: int
    owner: str
    scope: int
    name: str
    control: str
    used: int
    limit: int
    percent: int


class CommandRefused(NamedTuple):
    """An operator command had no effect. The text gives the reason."""

    kind: int
    owner: str
    problem: str


class SharesConverted(NamedTuple):
    """A corporate action other than a split was applied to this many positions. `cash` is per
    share, rounded down; `paid` is the total, net of payments from short positions. Except under
    rules 3 and 4, CorporateActionApplied follows with the exact terms."""

    kind: int
    owner: str
    symbol: str
    into: str
    new_shares: int
    old_shares: int
    cash: int
    keeps: bool
    positions: int
    paid: int


class ChangeProposed(NamedTuple):
    """An operator command awaits approval by a second operator (ApproveChange)."""

    kind: int
    owner: str
    number: int
    operator: str


class ChangeEnded(NamedTuple):
    """A proposal no longer waits. `ending` is a ChangeEnding. The OperatorActed before it names the
    operator who has ended it. A proposal that expires has no such event."""

    kind: int
    owner: str
    number: int
    proposed_by: str
    ending: int


class RoleGranted(NamedTuple):
    """A certificate has a new role; `nobody` revokes it."""

    kind: int
    owner: str
    name: str
    role: str
    sessions: tuple[str, ...]


class NodesChangeStarted(NamedTuple):
    """The cluster starts to add and remove these nodes; with neither, it ends the change under way.
    A row of `added` is (id, host, port for nodes, port for clients, HTTP port, site)."""

    kind: int
    owner: str
    added: tuple[tuple[int, str, int, int, int, str], ...]
    removed: tuple[int, ...]
    vote: bool


class OpeningHeld(NamedTuple):
    """An instrument has not opened, because its corporate action waits as change `number`."""

    kind: int
    owner: str
    symbol: str
    number: int


class ApprovalsSet(NamedTuple):
    """The number of operators now required for a command that may not pass alone."""

    kind: int
    owner: str
    approvals: int


# --- market data, with the owner "" ---------------------------------------------------------------


class InstrumentAdded(NamedTuple):
    """An instrument was loaded (ITCH Stock Directory)."""

    kind: int
    owner: str
    symbol: str
    stock_locate: int
    lot_size: int
    tick_size: int
    reference_price: int


class TradingAction(NamedTuple):
    """An instrument changed its trading state (ITCH Stock Trading Action)."""

    kind: int
    owner: str
    symbol: str
    stock_locate: int
    trading_state: int
    reason: str


class PriceBandSet(NamedTuple):
    """The limit-up-limit-down band around an instrument's `reference_price`. Nothing trades below
    `band_low` or above `band_high`. All values are 0 when the band is removed."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    reference_price: int
    band_low: int
    band_high: int


class AuctionCollarSet(NamedTuple):
    """The inclusive price range of an instrument's next auction (ITCH J). Outside it, the call is
    extended; `extension` counts the extensions."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    reference_price: int
    lowest_price: int
    highest_price: int
    extension: int


class CircuitBreakersSet(NamedTuple):
    """The index values that trip the day's market-wide circuit breakers (ITCH V). The index is
    1,000,000 at the previous close."""

    kind: int
    owner: str
    level_1: int
    level_2: int
    level_3: int


class CircuitBreakerTripped(NamedTuple):
    """The index has fallen to a level of the circuit breakers, 1 to 3 (ITCH W)."""

    kind: int
    owner: str
    level: int
    index_ppm: int


class ShortSalesRestricted(NamedTuple):
    """Short sales cannot trade at the best bid for `days` trading days, including the current one
    (ITCH Reg SHO Short Sale Price Test). 0 lifts the restriction."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    days: int


class TradeBusted(NamedTuple):
    """A trade was voided (ITCH Broken Trade)."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    match_number: int
    quantity: int
    price: int
    reason: str


class BustRefused(NamedTuple):
    """A bust was refused. `refusal` is a BustRefusal."""

    kind: int
    owner: str
    match_number: int
    refusal: int


class SystemEvent(NamedTuple):
    """A milestone of the day (ITCH System Event)."""

    kind: int
    owner: str
    code: int


class BookAdded(NamedTuple):
    """An order came to rest in the book with `quantity` shares (ITCH Add Order)."""

    kind: int
    owner: str
    stock_locate: int
    order_reference_number: int
    side: int
    quantity: int
    price: int


class BookReduced(NamedTuple):
    """A resting order was reduced by `canceled_qty` and keeps its priority (ITCH X)."""

    kind: int
    owner: str
    stock_locate: int
    order_reference_number: int
    canceled_qty: int


class BookDeleted(NamedTuple):
    """A resting order left the book without trading (ITCH D)."""

    kind: int
    owner: str
    stock_locate: int
    order_reference_number: int


class BookReplaced(NamedTuple):
    """A resting order has a new reference number, price and quantity, and lost priority (ITCH
    U)."""

    kind: int
    owner: str
    stock_locate: int
    original_reference_number: int
    new_reference_number: int
    quantity: int
    price: int


class BookExecuted(NamedTuple):
    """Displayed shares of an order traded in an auction, at its price (ITCH C)."""

    kind: int
    owner: str
    stock_locate: int
    order_reference_number: int
    quantity: int
    price: int
    match_number: int


class AuctionExecuted(NamedTuple):
    """An auction ended; `quantity` shares traded at `price` (ITCH Q). If nothing traded, both are
    0, as is the match number. `auction` is the TradingState of the auction."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    quantity: int
    price: int
    match_number: int
    auction: int


class AuctionIndicated(NamedTuple):
    """The indicative auction result (ITCH I): `paired_qty` shares would trade at `price` (0: none).
    `imbalance_qty` is positive for excess buys and negative for excess sells."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    paired_qty: int
    imbalance_qty: int
    price: int
    reference_price: int
    auction: int


class InstrumentDayEnded(NamedTuple):
    """The statistics of an instrument's day: prices in 1/10,000, 0 without a trade; `value` is the
    sum of shares times price, which divided by `volume` is the average price (VWAP)."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    open_price: int
    high_price: int
    low_price: int
    volume: int
    value: int
    trade_count: int
    last_price: int


class SurveillanceNoted(NamedTuple):
    """A decision for surveillance. With the `topic` "close", `subject` is an alert and `text` the
    reason. With "parameter" they are its name and value, with "related" a group and its accounts,
    and with "omnibus" an account and "yes" or "no"."""

    kind: int
    owner: str
    topic: str
    subject: str
    text: str
    operator: str


class OperatorActed(NamedTuple):
    """An operator submitted a command, whose events follow. In `command`, each table, such as the
    sessions of a role, is replaced by its length. `certificate` is the name in the sender's
    certificate, such as that of the operations page; it is missing without TLS. For the action of a
    firm's risk user it is `risk user of FIRM`."""

    kind: int
    owner: str
    operator: str
    reason: str
    command: tuple[Any, ...]
    certificate: str = ""


_REPORTS_WITH_LASTING_TERMS: Final[dict[EventKind, Any]] = {
    EventKind.ORDER_EXECUTED: OrderExecuted,
    EventKind.EXECUTION_BUSTED: ExecutionBusted,
    EventKind.ORDER_CANCELED: OrderCanceled,
    EventKind.ORDER_REDUCED: OrderReduced,
    EventKind.ORDER_MODIFIED: OrderModified,
    EventKind.ORDER_TRIGGERED: OrderTriggered,
    EventKind.ORDER_RESTATED: OrderRestated,
    EventKind.ORDER_DELAYED: OrderDelayed,
    EventKind.ORDER_RELEASED: OrderReleased,
    EventKind.ORDER_ACTIVATED: OrderActivated,
    EventKind.ORDER_REJECTED: OrderRejected,
}
BEFORE_TERMS: Final[dict[int, tuple[Any, ...]]] = {
    int(kind): tuple(map(event._field_defaults.get, event._fields[: event._fields.index("terms")]))
    for kind, event in _REPORTS_WITH_LASTING_TERMS.items()
}
"""For events that carry terms only when every report needs them: default values, by position, of
the optional fields before the terms."""
