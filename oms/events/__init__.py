"""The events of the exchange. An event is a tuple that starts with its kind and its owner.

Events are numbered (event_seq, from 1) in the order in which the state machine creates them. The
number is therefore a pure function of the log and serves as ExecID. `owner` is the trading session
that receives the event, or "" for market events. All events of a batch share the batch's timestamp,
which is sent once. Prices are Price(4).

Gateways hold no order state, so each order event carries the complete state of the order after the
event, at fixed positions (ORDER_FIELDS). `memo` repeats the memo of a numbered request
(oms/commands.py); the plain tuples of other orders omit it. `terms` holds the order's
oms.terms.Terms with the current stop price; plain orders omit it. Accepts, replaces and query
answers always carry the terms. Other events carry them, except under rules 3, if the order has a
stop price or an expire time, which FIX requires in every report.

    events/orders.py    changes of one order of the session
    events/sessions.py  the session: opened, closed, its mass cancels, its order entry
    events/answers.py   answers to the session's queries
    events/accounts.py  cash, positions, limits and statuses
    events/users.py     users of the web interfaces
    events/market.py    market data: instruments, trading states, the book
    events/codes.py     the enumerations used in events
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, TypeAlias

from oms.events.accounts import (
    AccountReported,
    ApprovalsSet,
    CashAdjusted,
    ChangeProposed,
    CommandRefused,
    LimitNeared,
    LimitsSet,
    PositionListed,
    PositionsAdjusted,
    SharesConverted,
    StatusSet,
)
from oms.events.answers import (
    BookReported,
    InstrumentsListed,
    InstrumentStatusReported,
    MarketStatusReported,
    NumbersReported,
    OrderListed,
    OrderStatusReported,
)
from oms.events.codes import (
    BustRefusal,
    CancelReason,
    CancelRejectedResponseTo,
    Liquidity,
    OrdStatus,
    RejectReason,
    SystemEventCode,
    TradingState,
)
from oms.events.market import (
    AuctionCollarSet,
    AuctionExecuted,
    AuctionIndicated,
    BookAdded,
    BookDeleted,
    BookExecuted,
    BookReduced,
    BookReplaced,
    BustRefused,
    CircuitBreakersSet,
    CircuitBreakerTripped,
    InstrumentAdded,
    InstrumentDayEnded,
    OperatorActed,
    PriceBandSet,
    ShortSalesRestricted,
    SystemEvent,
    TradeBusted,
    TradingAction,
)
from oms.events.orders import (
    ORDER_FIELDS,
    CancelRejected,
    ExecutionBusted,
    OrderAccepted,
    OrderCanceled,
    OrderExecuted,
    OrderModified,
    OrderReduced,
    OrderRejected,
    OrderReplaced,
    OrderRestated,
    OrderTriggered,
)
from oms.events.sessions import (
    EmergencyClosed,
    MassCanceled,
    NumberRejected,
    OrderEntrySet,
    OrdersCanceled,
    SessionClosed,
    SessionOpened,
    SessionRefused,
    TradingDayEnded,
    TradingDayStarted,
)
from oms.events.users import UsersReported

__all__ = [
    "BEFORE_TERMS",
    "ORDER_FIELDS",
    "AccountReported",
    "ApprovalsSet",
    "AuctionCollarSet",
    "AuctionExecuted",
    "AuctionIndicated",
    "BookAdded",
    "BookDeleted",
    "BookExecuted",
    "BookReduced",
    "BookReplaced",
    "BookReported",
    "BustRefusal",
    "BustRefused",
    "CancelReason",
    "CancelRejected",
    "CancelRejectedResponseTo",
    "CashAdjusted",
    "ChangeProposed",
    "CircuitBreakerTripped",
    "CircuitBreakersSet",
    "CommandRefused",
    "EmergencyClosed",
    "Event",
    "EventKind",
    "ExecutionBusted",
    "InstrumentAdded",
    "InstrumentDayEnded",
    "InstrumentStatusReported",
    "InstrumentsListed",
    "LimitNeared",
    "LimitsSet",
    "Liquidity",
    "MarketStatusReported",
    "MassCanceled",
    "NumberRejected",
    "NumbersReported",
    "OperatorActed",
    "OrdStatus",
    "OrderAccepted",
    "OrderCanceled",
    "OrderEntrySet",
    "OrderExecuted",
    "OrderListed",
    "OrderModified",
    "OrderReduced",
    "OrderRejected",
    "OrderReplaced",
    "OrderRestated",
    "OrderStatusReported",
    "OrderTriggered",
    "OrdersCanceled",
    "PositionListed",
    "PositionsAdjusted",
    "PriceBandSet",
    "RejectReason",
    "SessionClosed",
    "SessionOpened",
    "SessionRefused",
    "SharesConverted",
    "ShortSalesRestricted",
    "StatusSet",
    "SystemEvent",
    "SystemEventCode",
    "TradeBusted",
    "TradingAction",
    "TradingDayEnded",
    "TradingDayStarted",
    "TradingState",
    "UsersReported",
]

Event: TypeAlias = tuple[Any, ...]
"""Any of the tuples of these modules, or the equivalent plain tuple from the wire."""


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
    CHANGE_PROPOSED = 88
    APPROVALS_SET = 89
    USERS_REPORTED = 90


_REPORTS_WITH_LASTING_TERMS: Final[dict[EventKind, Any]] = {
    EventKind.ORDER_EXECUTED: OrderExecuted,
    EventKind.EXECUTION_BUSTED: ExecutionBusted,
    EventKind.ORDER_CANCELED: OrderCanceled,
    EventKind.ORDER_REDUCED: OrderReduced,
    EventKind.ORDER_MODIFIED: OrderModified,
    EventKind.ORDER_TRIGGERED: OrderTriggered,
    EventKind.ORDER_RESTATED: OrderRestated,
    EventKind.ORDER_REJECTED: OrderRejected,
}
BEFORE_TERMS: Final[dict[int, tuple[Any, ...]]] = {
    int(kind): tuple(event._field_defaults.get(name) for name in event._fields[:-1])
    for kind, event in _REPORTS_WITH_LASTING_TERMS.items()
}
"""For events that carry terms only when every report needs them: default values, by position, of
the optional fields before the terms."""
