"""Enumerations that events carry as plain integers. The codecs define the wire characters."""

from __future__ import annotations

from enum import IntEnum
from typing import Final


class OrdStatus(IntEnum):
    """Order status (FIX 39). Letter values are stored as their ASCII codes."""

    NEW = 0
    PARTIALLY_FILLED = 1
    FILLED = 2
    CANCELED = 4
    REJECTED = 8
    EXPIRED = ord("C")  # canceled by its own time in force


class Liquidity(IntEnum):
    """Whether an execution added or removed liquidity (FIX 851, extended)."""

    ADDED = 1
    REMOVED = 2
    AUCTION = 4  # both sides of a trade in an auction other than the two below
    ADDED_HIDDEN = 5  # added by an order that is not displayed
    OPENING_AUCTION = 6
    CLOSING_AUCTION = 7
    ADDED_RESERVE = 8  # added by the undisplayed shares of an iceberg
    ADDED_AT_MIDPOINT = 9  # added by an order that is pegged to the midpoint
    REMOVED_AT_MIDPOINT = 10  # the other side of that trade


class CancelReason(IntEnum):
    """Why an order or its remainder was canceled."""

    USER = 1
    IMMEDIATE_OR_CANCEL = 2
    FILL_OR_KILL = 3
    NO_LIQUIDITY = 4  # a market order: the remaining liquidity is outside the band
    SESSION_CLOSED = 5  # cancel on disconnect
    SYSTEM = 6
    REPLACE_INVALID = 7  # a numbered order: the replacement was invalid
    MASS_CANCEL = 8
    SELF_TRADE = 20  # it would have traded with an order of its own group
    EXPIRED = 21
    AUCTION_OVER = 23  # the remainder of an auction-only or market order after the auction
    PRICE_OUT_OF_BAND = 22  # its limit is outside the band when it triggers or the band moves
    HALTED = 24  # it would have moved the price too far, and its remainder cannot rest
    EMERGENCY_CLOSED = 25
    POST_ONLY_WOULD_TRADE = 26  # a numbered order; other orders are rejected
    NO_MORE_SHARES = 27  # a market order found no more liquidity at any price
    SHORT_SALE_RESTRICTED = 28  # a short sale that could trade at the best bid after a decline
    CORPORATE_ACTION = 29  # a corporate action changed the shares
    HALTED_BY_STATUS = 30  # an operator or a limit halted the owner
    MARGIN_CALL = 31  # the account has a call, and the order adds or hinders a liquidation
    BUYING_POWER = 35  # cash or margin does not cover the price at which the order would now trade
    RISK_LIMIT = 36  # at the price at which the order would now trade, it exceeds a limit in money
    FEES_RAISED = 40  # a purchase whose new fees the cash does not cover
    TRADING_STOPPED = 46  # continuous trading ended while the order waited for its release
    TOO_MANY_WAITING = 47  # its firm has too many waiting orders, or its account too many pegged
    LINKED = 55  # another order of its list has been filled, triggered, canceled or busted
    TRADE_THROUGH = 50  # it would have traded through, or crossed, a price of another venue


class RejectReason(IntEnum):
    """The reason for a rejection. The event's `found` and `limit` supply values for the text."""

    UNKNOWN_SYMBOL = 1  # found: symbol
    UNKNOWN_ACCOUNT = 2  # found: account; limit: the session's own account
    DUPLICATE_CL_ORD_ID = 3  # found: cl_ord_id
    INVALID_SIDE = 4  # found: side
    INVALID_ORDER_TYPE = 5  # found: order_type
    INVALID_TIME_IN_FORCE = 6  # found: time_in_force
    INVALID_QUANTITY = 7  # found: quantity (zero or negative)
    QUANTITY_NOT_ROUND_LOT = 8  # found: quantity; limit: lot size
    QUANTITY_TOO_LARGE = 9  # found: quantity; limit: the maximum
    INVALID_PRICE = 10  # found: price (zero, negative, above the highest price)
    PRICE_OFF_GRID = 11  # found: price; limit: tick size
    PRICE_OUT_OF_BAND = 12  # found: price; limit: "low-high" of the band as Price(4) integers
    ORDER_VALUE_TOO_LARGE = 13  # found: value; limit: the maximum
    MARKET_CLOSED = 14  # found: trading state
    HALTED = 15  # found: trading state
    UNKNOWN_ORDER = 16  # found: orig_cl_ord_id
    TOO_LATE = 17  # found: ord_status of an order that is filled or canceled
    ORDER_MISMATCH = 18  # found: the request's value; limit: the order's value
    UNKNOWN_SESSION = 20  # found: session
    INVALID_DISPLAY = 21  # found: display; gateways also use 21 to 28
    INVALID_MAX_FLOOR = 22  # found: e.g. "max_floor 7"
    INVALID_PEG = 23  # found: price type
    INTERMARKET_SWEEP_NOT_ALLOWED = 24  # found: e.g. "intermarket sweep 'Y'"
    FIRM_NOT_AUTHORIZED = 25  # found: e.g. "firm NOPE"
    INVALID_MIN_QUANTITY = 26  # found: minimum quantity
    INVALID_CROSS_TYPE = 27  # found: e.g. "cross type 'H'"
    ROUTING_NOT_ALLOWED = 28  # found: e.g. "route SCAN"
    ORDER_ENTRY_DISABLED = 29  # found: session
    INVALID_INSTRUCTION = 30  # found: e.g. "group_id 70000"
    POST_ONLY_WOULD_TRADE = 31  # found: price
    INVALID_STOP_PRICE = 40  # found: stop price, or "trail_amount 5"; limit: tick size
    INVALID_EXPIRE_TIME = 41  # found: expire time; limit: current time
    NOT_IN_THIS_STATE = 43  # found: the requested value; limit: trading state
    INVALID_SELF_TRADE = 42  # found: e.g. "self_trade_action 9"
    EMERGENCY_CLOSED = 44  # found: trading state
    TOO_MANY_OF_A_KIND = 45  # found: the account's count in the instrument; limit: the maximum
    EXCHANGE_WAS_AWAY = 46  # the request waited too long during an outage
    ORDER_IS_ROUTED = 110  # found: its shares at other venues
    DISK_NEARLY_FULL = 95  # a node is short of room for the log
    INVALID_LINK = 100  # found: a sentence with the rule that the linked orders break
    NOTIONAL_TOO_SMALL = 101  # found: the amount; limit: the price of one lot
    DUPLICATE_LIST_ID = 102  # found: the id
    # Account limits. found: e.g. "ACC1 in AAPL: 900 held and open, 200 more"; limit: the maximum.
    BUYING_POWER = 50
    POSITION_LIMIT = 51
    CONCENTRATION_LIMIT = 52
    SECTOR_LIMIT = 53
    GROSS_VALUE_LIMIT = 54
    ORDER_COUNT_LIMIT = 55
    ORDER_RATE_LIMIT = 56
    VOLUME_LIMIT = 57
    DUPLICATE_ORDER = 58
    SHORT_SALE_NOT_MARKED = 59  # a sale of more shares than the account has
    SHORT_SALE_NOT_ALLOWED = 60
    SHARES_NOT_LOCATED = 61
    STATUS_SUSPENDED = 62  # found: the target, e.g. "firm FIRM1 in AAPL"; limit: Status
    STATUS_REDUCING = 63
    RESTRICTED = 64  # suspended in this instrument only
    NO_POSITION = 65  # ClosePosition; found: e.g. "ACC1 in AAPL"
    CLOSES_TOO_MUCH = 66  # ClosePosition; found: the facts; limit: the shares that can be closed
    TOO_MANY_MASS_CANCELS = 67  # found: the session's unanswered ones; limit: the maximum
    ACCOUNT_NOT_ACTIVE = 68  # found: the account; limit: the name of its KycState, never a review


class CancelRejectedResponseTo(IntEnum):
    """The kind of request that was rejected (FIX 434)."""

    CANCEL = 1
    REPLACE = 2


class BustRefusal(IntEnum):
    """Why a bust was refused."""

    UNKNOWN_TRADE = 1  # no trade has this number, or it is too old
    BUSTED_ALREADY = 2
    RIGHTS_EXERCISED = 3  # the buyer has since exercised rights to which the trade has led
    FRACTION_UNKNOWN = 4  # a split under rules 3 or 4 has made a fraction of the trade's shares


class BookingReason(IntEnum):
    """Why cash or shares moved without a trade."""

    OPENING_CASH = 1  # the account's first booking: before it, the account has nothing
    DEPOSIT = 2
    WITHDRAWAL = 3
    SHARES_IN = 4
    SHARES_OUT = 5
    TRANSFER = 6  # one half of a transfer between two accounts
    REVERSAL = 7
    SPLIT = 8
    DIVIDEND = 9
    MERGER = 10  # also a takeover for cash
    SPIN_OFF = 11
    CASH_IN_LIEU = 12  # for a fraction of a share
    RIGHTS_EXERCISE = 13
    BUST_ADJUSTMENT = 14  # what a bust moves beyond the shares, value and fee of the trade
    FEE = 15  # only in statements: the event of an execution has its fee
    EXPIRY = 16  # rights or shares end without a payment
    RIGHTS_ISSUE = 17
    RIGHTS_ASSIGNMENT = 18  # a short position in rights delivers for an exercise
    BUY_IN = 19  # shares that were bought for a failed delivery
    PENALTY = 20  # for a failed delivery, or for waiting for one
    ALLOCATION = 21  # trades that move to another account of the firm
    CORRECTION = 22  # the transfer that closes a break of a reconciliation
    SELL_OUT = 23  # shares that were sold for a buyer that does not pay


class Occasion(IntEnum):
    """Why balances are stated."""

    OPENING = 1  # from here on, events explain every change of the account
    CLOSING = 2  # a trading day has ended


class TradingState(IntEnum):
    """State of an instrument."""

    CLOSED = 0
    HALTED = 1
    TRADING = 2
    PRE_OPEN = 3  # orders are collected
    OPENING_AUCTION = 4  # orders are collected, and the indicative result is published
    CLOSING_AUCTION = 5
    AUCTION_CALL = 6  # after a halt, or at any time of the day
    EMERGENCY_CLOSED = 7  # all orders are canceled; only an operator can reopen


DELISTING_REASON: Final = "D"
"""In a SetTradingState, it ends an instrument that is halted for everybody. ITCH has no such code,
so the feed shows a halt without a reason."""
HALT_REASON: Final = "T1"
"""The ITCH reason code of an operator's halt: news pending."""
EMERGENCY_REASON: Final = "T6"
"""The ITCH reason code of an emergency close: extraordinary market activity."""


class ChangeEnding(IntEnum):
    """How a proposal has ended."""

    APPROVED = 1
    REFUSED = 2  # it was approved, but could not be carried out
    REJECTED = 3
    WITHDRAWN = 4
    OVERTAKEN = 5  # it would have undone or repeated a later command


class SystemEventCode(IntEnum):
    """Milestones of the day (ITCH System Event). The codec defines the characters."""

    START_OF_MESSAGES = 1
    START_OF_SYSTEM_HOURS = 2
    START_OF_MARKET_HOURS = 3
    END_OF_MARKET_HOURS = 4
    END_OF_SYSTEM_HOURS = 5
    END_OF_MESSAGES = 6
