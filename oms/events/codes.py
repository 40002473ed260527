"""Enumerations that events carry as plain integers. The codecs define the wire characters.

The docstring of each cancel reason and reject reason is its row in
docs/reference/reject-reasons.md: the meaning, and after "Remedy:" what the client can do.
"""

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
    ADDED_IN_MIDPOINT_BOOK = 11  # the older order of a trade in the midpoint book
    REMOVED_IN_MIDPOINT_BOOK = 12  # the newer one


IN_MIDPOINT_BOOK: Final = (Liquidity.ADDED_IN_MIDPOINT_BOOK, Liquidity.REMOVED_IN_MIDPOINT_BOOK)
ADDING: Final = frozenset(int(each) for each in Liquidity if each.name.startswith("ADDED"))
REMOVING: Final = frozenset(int(each) for each in Liquidity if each.name.startswith("REMOVED"))
"""The liquidities of the two sides of a trade outside an auction."""


def book_of(liquidity: int) -> str:
    """The book of a trade, as the records name it."""
    return "midpoint" if liquidity in IN_MIDPOINT_BOOK else "lit"


class CancelReason(IntEnum):
    """Why an order or its remainder was canceled."""

    USER = 1
    """The client has canceled the order.
    Remedy: Nothing needs to be done."""
    IMMEDIATE_OR_CANCEL = 2
    """The rest of an IOC order could not trade at once.
    Remedy: Send a Day order if the rest should wait in the book."""
    FILL_OR_KILL = 3
    """The whole quantity of a FOK order was not available.
    Remedy: Lower the quantity, or send an IOC order to accept a partial fill."""
    NO_LIQUIDITY = 4
    """A market order has reached the edge of the price band, and the remaining shares of the other
    side lie beyond it.
    Remedy: Check the book, and send a limit order if you accept their price. A market order does
    not pass the band, however often it is sent."""
    SESSION_CLOSED = 5
    """The connection has ended, and the session has cancel on disconnect.
    Remedy: Log on and enter the order again. GTC and GTD orders survive a disconnect."""
    SYSTEM = 6
    """The exchange has canceled the order, for example because it has met a fault of the exchange,
    or because an operator has provoked that on a test exchange.
    Remedy: Enter the order again."""
    REPLACE_INVALID = 7
    """An OUCH Replace Order was invalid, which cancels the original order.
    Remedy: Correct the values, and enter a new order."""
    MASS_CANCEL = 8
    """A mass cancel of the session has covered the order.
    Remedy: Nothing needs to be done."""
    SELF_TRADE = 20
    """The order would have traded with an order of its own self-trade prevention group.
    Remedy: Cancel your opposite order first, or choose another self-trade action."""
    EXPIRED = 21
    """The trading day has ended, or the expire time of a GTD order has passed.
    Remedy: Send a GTC order if it should stay for later days."""
    AUCTION_OVER = 23
    """The auction has ended, and the order was a market order or valid only for that auction.
    Remedy: Enter a new order for the rest."""
    PRICE_OUT_OF_BAND = 22
    """The price band has moved past the order's limit price, or the order would have traded beyond
    the collar of an auction.
    Remedy: Enter the order again with a price within the band."""
    HALTED = 24
    """The order's next trade would have moved the price too far. This has caused a volatility halt,
    and the order may not rest.
    Remedy: Enter it again for the reopening auction."""
    EMERGENCY_CLOSED = 25
    """An operator has closed the instrument in an emergency, which cancels all its orders.
    Remedy: Enter the order again when the instrument has reopened."""
    POST_ONLY_WOULD_TRADE = 26
    """A post-only OUCH order would have traded at once. The other protocols reject such an order.
    Remedy: Choose a price that does not reach the other side."""
    NO_MORE_SHARES = 27
    """A market order, or a stop order that is no stop-loss, has found no more shares.
    Remedy: Send a limit order, which can wait in the book."""
    SHORT_SALE_RESTRICTED = 28
    """Short sales are restricted after a price decline, and this one could have traded at the best
    bid or below.
    Remedy: Sell short above the best bid, without a minimum quantity or all-or-none."""
    CORPORATE_ACTION = 29
    """A reverse split or another corporate action has changed the instrument, or the order cannot
    follow a split or a dividend.
    Remedy: Enter the order again at the adjusted price and quantity."""
    HALTED_BY_STATUS = 30
    """A kill switch, a risk limit or the market maker protection has halted the order's session,
    account or firm. Or the order's account has been taken from its session.
    Remedy: Ask the operator or your firm's risk user to reinstate it."""
    MARGIN_CALL = 31
    """The account has a margin call, and the order adds to a position or is in the way of a
    liquidation.
    Remedy: Deposit cash or reduce positions until the call ends."""
    BUYING_POWER = 35
    """The market has moved, and the account's cash or margin does not cover the price at which the
    order would now trade.
    Remedy: Enter a smaller order, or one with a limit price."""
    RISK_LIMIT = 36
    """The market has moved, and at the new price the order exceeds a limit on order value, gross
    value, concentration or sector.
    Remedy: Enter a smaller order."""
    FEES_RAISED = 40
    """Fees have risen, and the account's cash no longer covers this purchase.
    Remedy: Enter a smaller order, or deposit cash."""
    TRADING_STOPPED = 46
    """Continuous trading ended while the order waited for a speed bump or a batch.
    Remedy: Enter it again when the instrument accepts orders."""
    TOO_MANY_WAITING = 47
    """The firm has 1,000 delayed orders in the instrument.
    Remedy: Send fewer orders at a time."""
    LINKED = 55
    """Another order of the same bracket, OCO or OTO has been filled, triggered, canceled or busted.
    Remedy: Check whether your position still needs an exit."""
    POSITION_REDUCED = 56
    """The order is an exit, and its position no longer has these shares. Another order, a bust or a
    booking has reduced it.
    Remedy: Nothing needs to be done. The shares that are left keep their exits."""
    SHARES_CLOSED_TWICE = 57
    """The order and another one of the account would close the same shares. One of them is an exit,
    and both cannot stay.
    Remedy: Lower the exits before you enter another order for their shares."""
    TRADE_THROUGH = 50
    """Another venue displays a better price, which the exchange protects. That can also end a
    resting order that is hidden or an odd lot.
    Remedy: Send a routable order, or a limit price that does not pass the venue's price."""
    MIDPOINT_BOOK_REMOVED = 60
    """An operator has removed the instrument's midpoint book.
    Remedy: Send the order to the lit book, for example pegged to the midpoint."""


class RejectReason(IntEnum):
    """The reason for a rejection. The event's `found` and `limit` supply values for the text."""

    UNKNOWN_SYMBOL = 1  # found: symbol
    """The symbol is not listed.
    Remedy: Check its spelling and case. `GET /v1/instruments` lists all symbols."""
    UNKNOWN_ACCOUNT = 2  # found: account; limit: the session's own account
    """The order names an account that does not belong to this session.
    Remedy: Name the session's own account, or leave the account out."""
    DUPLICATE_CL_ORD_ID = 3  # found: cl_ord_id
    """The session has used this client order ID today, or an open order has it.
    Remedy: Use a new ID for each order, replace and cancel. If you have resent a request, look up
    the result of the first one."""
    INVALID_SIDE = 4  # found: side
    """The side is not supported.
    Remedy: Use buy, sell or sell short."""
    INVALID_ORDER_TYPE = 5  # found: order_type
    """The order type is not supported.
    Remedy: Use limit, market, market-to-limit, stop, stop-limit, trailing stop or pegged."""
    INVALID_TIME_IN_FORCE = 6  # found: time_in_force
    """The order type does not allow this time in force, or a replace tries to change it.
    Remedy: Use Day, which every type allows. To change the time in force, cancel the order and
    enter a new one."""
    INVALID_QUANTITY = 7  # found: quantity (zero or negative)
    """The quantity is 0 or negative.
    Remedy: Send a whole number of shares above 0."""
    QUANTITY_NOT_ROUND_LOT = 8  # found: quantity; limit: lot size
    """The quantity is not a multiple of the instrument's lot size.
    Remedy: Round it to whole lots."""
    QUANTITY_TOO_LARGE = 9  # found: quantity; limit: the maximum
    """The quantity is above the maximum for one order in this instrument or account.
    Remedy: Split the order, or ask the operator to raise `max_quantity` or `max_order_quantity`."""
    INVALID_PRICE = 10  # found: price (zero, negative, above the highest price)
    """A limit order has no price between 0.0001 and 199,999.99, or a market or stop order has a
    limit price.
    Remedy: Correct the price or the order type."""
    PRICE_OFF_GRID = 11  # found: price; limit: tick size
    """The price is not a multiple of the instrument's tick size.
    Remedy: Round it to a tick."""
    PRICE_OUT_OF_BAND = 12  # found: price; limit: "low-high" of the band as Price(4) integers
    """A buy order is priced above the price band, or a sell order below it.
    Remedy: Check the price. If the other side has no order within the band, send a Day or GTC order
    again after 5 s to let it rest, or to start an auction with an order that it crosses."""
    ORDER_VALUE_TOO_LARGE = 13  # found: value; limit: the maximum
    """Price times quantity is above the account's limit for one order.
    Remedy: Split the order, or ask the operator to raise the limit with `exchange accounts
    change`."""
    MARKET_CLOSED = 14  # found: trading state
    """The instrument is closed.
    Remedy: Wait until it opens. Without a schedule, an operator types `exchange market open`. With
    `trading_day.night_orders`, orders from the web are accepted once the day has ended."""
    HALTED = 15  # found: trading state
    """Trading in the instrument is halted.
    Remedy: Wait until it resumes; you can still cancel orders. `exchange market status` shows the
    reason."""
    UNKNOWN_ORDER = 16  # found: orig_cl_ord_id
    """The session has no order with this client order ID.
    Remedy: Use the ID of the order's last accepted replace, in the session that entered it."""
    TOO_LATE = 17  # found: ord_status of an order that is filled or canceled
    """The order has already been filled or canceled, or has expired.
    Remedy: Read its final state before you enter another order."""
    ORDER_MISMATCH = 18  # found: the request's value; limit: the order's value
    """A cancel or replace names another symbol, side, type, time in force or order ID than the
    order has.
    Remedy: Repeat the values of the original order."""
    UNKNOWN_SESSION = 20  # found: session
    """The session is not open at the exchange: it is unknown, removed, or closed by cancel on
    disconnect.
    Remedy: Log on again. If that does not help, ask the operator to check `exchange sessions`."""
    INVALID_DISPLAY = 21  # found: display; gateways also use 21 to 28
    """The display instruction or the displayed quantity of an iceberg is invalid.
    Remedy: Display whole lots and at least 1/20 of the open quantity, on an order that can rest and
    is not hidden."""
    INVALID_MAX_FLOOR = 22  # found: e.g. "max_floor 7"
    """The MaxFloor of an OUCH order is above its quantity.
    Remedy: Lower the MaxFloor, or leave it out."""
    INVALID_PEG = 23  # found: price type
    """A pegged order lacks a supported peg, another type has one, or the offset is not a multiple
    of the tick size.
    Remedy: Peg to the primary, market or midpoint price, with an offset in whole ticks."""
    INTERMARKET_SWEEP_NOT_ALLOWED = 24  # found: e.g. "intermarket sweep 'Y'"
    """The order cannot be an intermarket sweep, or the exchange has no other venue.
    Remedy: Leave the instruction out, or send a limit order that is Day, GTC, GTD or IOC."""
    FIRM_NOT_AUTHORIZED = 25  # found: e.g. "firm NOPE"
    """An OUCH order names a firm for which this user may not trade.
    Remedy: Name your own firm, or leave the Firm tag out."""
    INVALID_MIN_QUANTITY = 26  # found: minimum quantity
    """The minimum quantity is above the order's quantity, or the order's other terms do not allow
    one.
    Remedy: Lower it, or leave it out."""
    INVALID_CROSS_TYPE = 27  # found: e.g. "cross type 'H'"
    """The Cross Type of an OUCH order is not supported.
    Remedy: Use the continuous market, the opening cross, the closing cross, or E for the midpoint
    book."""
    ROUTING_NOT_ALLOWED = 28  # found: e.g. "route SCAN"
    """The order's terms or its route exclude routing, or the exchange has no other venue.
    Remedy: Send the order without routing, or remove the term that the text names."""
    ORDER_ENTRY_DISABLED = 29  # found: session
    """The client has switched its own order entry off with an OUCH Disable Order Entry request.
    Remedy: Send an Enable Order Entry request."""
    INVALID_INSTRUCTION = 30  # found: e.g. "group_id 70000"
    """An instruction is not supported, or cannot be combined with the order's type, time in force
    or other instructions.
    Remedy: Remove the instruction that the text names."""
    POST_ONLY_WOULD_TRADE = 31  # found: price
    """A post-only order would trade at once, possibly with a hidden order.
    Remedy: Choose a price that does not reach the other side."""
    INVALID_STOP_PRICE = 40  # found: see stop_faults.py; limit: tick size
    """The stop price or the trail is missing, out of range or not a multiple of the tick size, or
    the order type allows none. Neither can change after the order has been triggered.
    Remedy: Correct the value that the text names."""
    INVALID_EXPIRE_TIME = 41  # found: expire time; limit: current time
    """A GTD order has no expire time in the future, or another order has an expire time.
    Remedy: Send GTD and a future expire time together, and check your clock."""
    NOT_IN_THIS_STATE = 43  # found: the requested value; limit: trading state
    """The instrument does not accept this kind of order in its present phase, such as an IOC order
    during an auction call.
    Remedy: Send a plain limit or market order, or wait for the right phase."""
    INVALID_SELF_TRADE = 42  # found: e.g. "self_trade_action 9"
    """Self-trade prevention has only a group or only an action, or the action is unknown.
    Remedy: Send both, or neither."""
    EMERGENCY_CLOSED = 44  # found: trading state
    """An operator has closed the instrument in an emergency.
    Remedy: Wait until an operator reopens it. The schedule does not."""
    TOO_MANY_OF_A_KIND = 45  # found: the account's count in the instrument; limit: the maximum
    """In this instrument the account already has 100 pegged orders, or 20 resting orders with a
    minimum quantity or all-or-none.
    Remedy: Cancel one of them, or send a plain limit order. These two limits cannot be raised."""
    EXCHANGE_WAS_AWAY = 46
    """The request waited during an outage, and its price may be stale.
    Remedy: Check the price, and send the request again with a new client order ID."""
    ORDER_IS_ROUTED = 110  # found: its shares at other venues
    """Shares of the order or its list are at another venue. Until it answers, the order accepts one
    cancel and no replace.
    Remedy: Wait for the next report of the order, and send the request again."""
    QUARANTINED = 96
    """This request, or an equal one of the session, has met a fault of the exchange.
    Remedy: Contact the exchange's operator. The same request is rejected until the fault is
    corrected."""
    DISK_NEARLY_FULL = 95
    """The disk of a node is nearly full, so the exchange accepts only cancels and reductions.
    Remedy: Send the order later with a new client order ID. The operator must free disk space."""
    PARTITION_AWAY = 97  # found: the partition that has not been heard
    """The partition of the instrument needs the halts or the cash of another one, and cannot reach
    it. Cancels and reductions are accepted.
    Remedy: Send the order later with a new client order ID. `exchange status` shows the outage."""
    INVALID_LINK = 100  # found: a sentence with the rule that the linked orders break
    """The orders of a bracket, OCO or OTO do not fit together.
    Remedy: Follow the rule that the text names."""
    NOTIONAL_TOO_SMALL = 101  # found: the amount; limit: the price of one lot
    """The amount of a notional order does not pay for one lot.
    Remedy: Raise the amount. There are no fractional shares."""
    DUPLICATE_LIST_ID = 102  # found: the id
    """The session has used this FIX ListID today, or an open list has it.
    Remedy: Use a new ListID."""
    MIDPOINT_BOOK = 105  # found: a sentence with the rule that the order breaks
    """The instrument has no midpoint book, the book does not take this kind of order, or the
    account already has 100 orders in it.
    Remedy: Follow the rule that the text names. The book takes limit and market orders that are
    Day, GTC, GTD or IOC."""
    # Account limits. found: e.g. "ACC1 in AAPL: 900 held and open, 200 more"; limit: the maximum.
    BUYING_POWER = 50
    """The account's cash or margin does not cover the order and its fees.
    Remedy: Lower the quantity, cancel open orders, or have cash deposited with `exchange accounts
    deposit`."""
    POSITION_LIMIT = 51
    """The position and its open orders would exceed `max_long` or `max_short`.
    Remedy: Lower the quantity or cancel open orders. `exchange risk show` lists the limits."""
    CONCENTRATION_LIMIT = 52
    """One position would exceed the share of the account's credit that `max_concentration_bps`
    allows.
    Remedy: Lower the quantity, or cancel open orders in this instrument."""
    SECTOR_LIMIT = 53
    """The positions in one sector would exceed the share of the account's credit that
    `max_sector_bps` allows.
    Remedy: Lower the quantity, or reduce another position in this sector."""
    GROSS_VALUE_LIMIT = 54
    """Today's purchases, sales and open orders of the account or its firm would exceed
    `max_gross_value`.
    Remedy: Cancel open orders, or have the limit raised with `exchange risk set`. Orders that only
    close a position still pass."""
    ORDER_COUNT_LIMIT = 55
    """The account or its firm has entered `max_orders` orders today.
    Remedy: Wait for the next day, or have the limit raised with `exchange risk set`. Orders that
    only close a position still pass."""
    ORDER_RATE_LIMIT = 56
    """The session has sent more orders and replaces in a second than `max_orders_per_s` allows.
    Remedy: Slow down, and send the request again with a new client order ID."""
    VOLUME_LIMIT = 57
    """Today's traded and open shares would exceed the part of the average daily volume that
    `max_volume_bps` allows.
    Remedy: Lower the quantity, or cancel open orders in this instrument."""
    DUPLICATE_ORDER = 58
    """The session has sent the same order more than `max_repeats` times in a row within a second.
    Remedy: Check your program for a loop, and wait a second."""
    SHORT_SALE_NOT_MARKED = 59
    """This sale and the open ones are for more shares than the account holds.
    Remedy: Lower the quantity. To sell short, send a separate order with the side sell short from a
    margin account."""
    SHORT_SALE_NOT_ALLOWED = 60  # limit: the shares of exits that are in the way, or ""
    """A cash account cannot sell short. A strategy's sale is short if exits hold its shares.
    Remedy: Cancel those exits, or ask the operator to make it a margin account with `exchange
    accounts type`."""
    SHARES_NOT_LOCATED = 61
    """The instrument is hard to borrow, and the short sale exceeds the account's locate.
    Remedy: Ask the operator for a locate, which `exchange accounts locate` gives."""
    STATUS_SUSPENDED = 62  # found: the target, e.g. "firm FIRM1 in AAPL"; limit: Status
    """A kill switch or a risk limit has suspended or halted the session, the account, the firm or
    everybody.
    Remedy: Ask the operator or your firm's risk user. `exchange risk kill-switch --list` shows who
    is stopped, and `exchange risk reinstate` ends it."""
    STATUS_REDUCING = 63
    """The account may only reduce positions, for example because of a margin call, a risk limit or
    a kill switch.
    Remedy: Send only orders that bring a position closer to zero. Meet the margin call, or ask the
    operator to reinstate the account."""
    RESTRICTED = 64
    """The instrument is on the restricted list of the account, the firm or everybody.
    Remedy: Ask the operator, who can lift the restriction."""
    NO_POSITION = 65  # ClosePosition; found: e.g. "ACC1 in AAPL"
    """An order that may only close a position has found none to reduce.
    Remedy: Check the position and the side of the order."""
    CLOSES_TOO_MUCH = 66  # ClosePosition; found: the facts; limit: the shares that can be closed
    """An order that may only close a position is for more shares than the position has outside open
    orders.
    Remedy: Lower the quantity, or cancel open orders."""
    TOO_MANY_MASS_CANCELS = 67  # found: the session's unanswered ones; limit: the maximum
    """The session has 1,000 mass cancels that are not answered yet.
    Remedy: Wait for their answers before you send another."""
    ACCOUNT_NOT_ACTIVE = 68  # found: the account; limit: the name of its KycState, never a review
    """The account's KYC state does not allow trading.
    Remedy: Contact the exchange's operator, who sees the state in `exchange compliance kyc
    list`."""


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
    PARTITION_MOVE = 24  # cash between two partitions; the reference is the other one
    WRITE_OFF = 25  # a debt that the exchange bears; below 0: the reversal of that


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
LOSS_REASON: Final = "O1"  # an operations halt: a site or the end of the history is lost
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
