"""The commands of the exchange. A command is a tuple whose first field is its kind.

The log carries a command as a plain tuple (msgpack array) with the fields in the order given here.
Handlers unpack it by position, so later versions may only append fields. `session` names the
requesting trading session (a FIX CompID or an OUCH user name). `msg_seq_num` is the number of the
request on that session (FIX MsgSeqNum). The state machine stores the highest one per session, so a
gateway that restarts after a crash knows which messages became commands. Prices are Price(4)
integers; 0 means no limit.

A protocol without message numbers (OUCH) numbers its requests instead. `number` (OUCH UserRefNum)
must increase within (session, `channel`) (OUCH UserRefIdx, 0 to 255) with each request that creates
something. A number not above the last one used marks a retransmission, which is ignored without an
event (handlers/numbered_commands.py). Numbers restart each trading day, so the bits of `channel`
above CHANNEL_BITS hold the count of days before the intended one. This prevents a late request from
being taken for a new one, or from affecting the order that now has its number. `refusal` is 0, or
the RejectReason for a request that the gateway cannot express; `found` is the offending value.
`memo` is opaque data that the answer returns to the gateway.

A command that enters or replaces an order, numbered or not, may have one extra field: the tuple of
its terms (oms.terms). Plain orders omit it.

Queries go through the log, so their answers are never stale. `request_id` is the gateway's
identifier, which the answer repeats. It is not a ClOrdID and uses none. An undefined session gets
no answer to any query except QueryOrder.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple, TypeAlias

CHANNEL_BITS: Final = 8
HIGHEST_CHANNEL: Final = (1 << CHANNEL_BITS) - 1
NO_DAY: Final = (1 << 32) << CHANNEL_BITS
"""Added to a `channel`, it refers to a day that never occurs, so the request is ignored."""

ALL_GROUPS: Final = -1
"""The group of a MassCancel that cancels orders of all groups."""

WHOLE_POSITION: Final = 100 * 10**9
"""100 percent in ClosePosition."""

Command: TypeAlias = tuple[Any, ...]
"""Any of the tuples below, or the equivalent plain tuple from the log."""


def as_tuples(value: Any) -> Any:
    """Convert the lists that a codec has produced back to tuples, at any depth."""
    return tuple(map(as_tuples, value)) if isinstance(value, list | tuple) else value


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
    GRANT_ROLE = 105
    CHANGE_WATCHLIST = 75
    QUERY_WATCHLISTS = 76
    SET_MARK_RULES = 80
    TRANSFER_ASSETS = 95
    REVERSE_BOOKING = 96
    BLOCK_PAYOUTS = 97
    STATE_OPENING = 98
    SET_MARGIN_RULES = 85
    SET_MARGIN_RATES = 86
    SET_FEES = 90
    QUERY_FEES = 91
    CHANGE_FIRM_LIMITS = 110
    USE_KILL_SWITCH = 111
    MOVE_ACCOUNT = 112
    REMOVE_SESSIONS = 113
    SET_STATUS_AS_FIRM = 114
    PROVOKE = 120
    PROVOKE_ORDER = 121
    ENTER_FILLED_ORDER = 122
    SET_PASSWORD = 130
    ADD_TEAMS = 131
    CHANGE_ROUND = 132


CONFIGURATION_COMMANDS: Final = frozenset(
    {
        *(CommandKind.LOAD_REFERENCE_DATA, CommandKind.SET_PROTECTION, CommandKind.SET_APPROVALS),
        *(CommandKind.ADD_REFERENCE_DATA, CommandKind.REMOVE_SESSIONS, CommandKind.MOVE_ACCOUNT),
    }
)
"""The commands that change the contents of oms.state.replicated_configuration."""


class EnterOrder(NamedTuple):
    """Enter an order. May end with terms (or None), and then a memo (oms/attribution.py). Answered
    by OrderAccepted and the resulting events, or by OrderRejected."""

    kind: int
    session: str
    msg_seq_num: int
    account: str
    cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int


class ReplaceOrder(NamedTuple):
    """Change the price or quantity of an open order. `quantity` is the new total, including
    executed shares. Only a pure quantity decrease keeps priority.

    May end with terms, which replace the order's terms. Without them (or with None), a pegged order
    also keeps its limit if `price` is 0. An `order_id` may follow the terms (see CancelOrder).
    Symbol, side, type and time in force must be the order's, or the last SAME_TIME_IN_FORCE.
    Answered by OrderReplaced and the resulting events, or by CancelRejected.
    """

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    orig_cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int


SAME_TIME_IN_FORCE: Final = 127
"""In a ReplaceOrder: the order keeps its time in force, and its expire time unless the terms have
one."""

EnterLateOrder: TypeAlias = EnterOrder
ReplaceByLateOrder: TypeAlias = ReplaceOrder
"""An order and a replace that the exchange rejects because they waited too long."""


class CancelOrder(NamedTuple):
    """Cancel the remainder of an order. May end with the `order_id` that the client specified; the
    cancel is rejected if it identifies another order. Answered by OrderCanceled or
    CancelRejected."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    orig_cl_ord_id: str
    symbol: str
    side: int


class CancelOrders(NamedTuple):
    """Cancel the session's open orders that match all filters (FIX OrderMassCancelRequest). Uses up
    `cl_ord_id`. Answered by OrdersCanceled, and an OrderCanceled for each order under its own
    ClOrdID, in entry order."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str  # "": all
    side: int  # 0: all; SELL: every kind of sale


class CancelOrderById(NamedTuple):
    """Cancel the remainder of an order of the session, whatever its name is by now. Uses up
    `cl_ord_id`. Answered by OrderCanceled or CancelRejected."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    order_id: int


class ChangeOrder(NamedTuple):
    """Replace an order of the session, whatever its name is by now. Uses up `cl_ord_id`, which
    becomes the order's name if `renames` is not 0. Answered by OrderReplaced and the resulting
    events, or by CancelRejected; both repeat `memo`.

    None keeps the order's present value, also in `terms` (oms.terms.change_terms). A new trail
    amount counts from the best trade so far, and is refused if the last trade has reached the
    resulting stop price. An order neither starts nor ceases to trail. The time in force can change
    among Day, GTC and GTD.

    The order keeps its priority if nothing changes, or if only the quantity decreases. With
    `is_late` the request has waited through an outage, and is rejected.
    """

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    order_id: int
    renames: int
    quantity: int | None
    price: int | None
    time_in_force: int | None
    terms: tuple[int | None, ...]
    memo: bytes
    is_late: int


class ClosePosition(NamedTuple):
    """Enter a market order that reduces the account's position. It is rejected if the position
    would pass zero with it and all open orders of its side. Answered as EnterOrder.

    `side` 0 is the side that reduces the position. With `quantity` 0 the order is for `percent` of
    the position, in billionths of a percent, rounded down to round lots. `is_late` is as in
    ChangeOrder.
    """

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str
    side: int
    time_in_force: int
    quantity: int
    percent: int
    is_late: int


class QueryAccountOrders(NamedTuple):
    """Ask for open orders of `of_session`, which is any session of the same account: those with
    `order_ids`, or without any the next ones after `after_order_id`. Answered by an OrderListed to
    `session` for each, at most oms.handlers.query_commands.ORDERS_PER_PAGE. In these events `price`
    is the limit, and `total` and `remaining` count this answer only."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    of_session: str
    after_order_id: int
    order_ids: tuple[int, ...]


class DescribeAccount(NamedTuple):
    """Ask for the sessions and positions of the session's account. Answered by one or more
    AccountDescribed."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str


class QueryOrder(NamedTuple):
    """Ask for the state of an order.
    Answered by OrderStatusReported; an unknown order is answered with order_id 0."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str
    side: int


class QueryOrders(NamedTuple):
    """Ask for a page of the session's open orders that match all filters, by order_id (FIX
    OrderMassStatusRequest). Answered by an OrderListed per order, at most
    oms.handlers.query_commands.ORDERS_PER_PAGE. The next page starts after the last order_id."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all
    side: int  # 0: all; SELL: every kind of sale
    after_order_id: int  # the page starts after this one; 0: first page


class QueryInstruments(NamedTuple):
    """Ask for the instruments of the exchange (FIX SecurityListRequest). Answered by one or more
    InstrumentsListed."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all


class QueryInstrumentStatus(NamedTuple):
    """Ask for the status of an instrument (FIX SecurityStatusRequest). Answered by
    InstrumentStatusReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str


class QueryMarketStatus(NamedTuple):
    """Ask for the status of the market (FIX TradingSessionStatusRequest). Answered by
    MarketStatusReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str


class QueryBook(NamedTuple):
    """Ask for the price levels of an instrument (FIX MarketDataRequest, snapshot). Answered by
    BookReported with the best `depth` levels of each side, at most
    oms.handlers.query_commands.BOOK_LEVELS_MAX. A `depth` of 0 or less requests that maximum."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str
    depth: int


class EnterNumberedOrder(NamedTuple):
    """Enter an order for the session's account. Its name derives from its number. Answered by
    OrderAccepted and the resulting events, or by OrderRejected; both use up the number.

    With GTD, `expire_time_ns` in the terms is a duration: the order becomes a day order that may
    expire earlier. A post-only order that would trade is accepted and canceled. Under rules 3,
    `expire_time_ns` is an absolute time and such a post-only order is rejected.
    """

    kind: int
    session: str
    channel: int
    number: int
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    group_id: int  # 0 to 65,535; a filter for MassCancel; 0: no group
    refusal: int
    found: int | str
    memo: bytes


class ReplaceNumberedOrder(NamedTuple):
    """Replace the live order `orig_number` by an order with `number` and this quantity (the new
    total, including executed shares), price, type and time in force. It always loses priority.

    Answered by OrderReplaced and the resulting events, or by NumberRejected, which leaves the order
    unchanged. A quantity or price that is invalid for any order cancels the order instead
    (OrderCanceled, REPLACE_INVALID) and leaves the new number unused. A total that is already
    executed cancels the remainder (USER). Ignored if no live order has the old number, or if the
    new number was used.

    The terms specify only the changes (oms.terms.change_terms) and may be followed by the new side.
    Without terms, the order becomes displayed and is otherwise unchanged. A pegged or auction order
    remains one; `order_type` and `time_in_force` may then be those of a plain order.

    Under rules 3, any refusal cancels the order, as does a different type or time in force, and a
    pure quantity decrease keeps priority.
    """

    kind: int
    session: str
    channel: int
    orig_number: int
    number: int
    time_in_force: int
    quantity: int
    price: int
    order_type: int
    refusal: int
    found: int | str
    memo: bytes


class ReduceNumberedOrder(NamedTuple):
    """Reduce a live order, keeping its priority. `quantity` is the new total, including executed
    shares; 0 cancels the order. Answered by OrderReduced, or by OrderCanceled if nothing is left.
    Ignored if no live order has the number, or if `quantity` is not a decrease."""

    kind: int
    session: str
    channel: int
    number: int
    quantity: int


class ModifyNumberedOrder(NamedTuple):
    """Change the kind of a sale, reduce the order as ReduceNumberedOrder does, or both. Answered by
    OrderModified, even if nothing changes, or by OrderCanceled if nothing is left.

    Ignored for the opposite side, for a quantity increase, if no live order has the number, or if a
    short sale would become a long sale of shares that the account does not hold.
    """

    kind: int
    session: str
    channel: int
    number: int
    side: int
    quantity: int


class MassCancel(NamedTuple):
    """Cancel the session's open orders that match all filters. Uses up a number. Answered by
    MassCanceled and an OrderCanceled for each order in entry order, or by NumberRejected."""

    kind: int
    session: str
    channel: int
    number: int
    symbol: str  # "": all
    side: int  # 0: all
    group_id: int  # 0: orders without a group; ALL_GROUPS: all
    only_channel: int  # -1: all
    refusal: int
    found: int | str
    memo: bytes


class OpenSession(NamedTuple):
    """A client has logged on. `reset` restarts message numbers at 1 (FIX 141=Y)."""

    kind: int
    session: str
    gateway_id: str
    cancel_on_disconnect: bool
    reset: bool


class CloseSession(NamedTuple):
    """A client's connection ended. Ignored unless `gateway_id` is the one that opened it last.
    Cancels the session's open orders when it was opened with cancel_on_disconnect."""

    kind: int
    session: str
    gateway_id: str


class GatewayLost(NamedTuple):
    """A gateway has been disconnected for longer than the grace time. Closes all its sessions."""

    kind: int
    gateway_id: str


class SetOrderEntry(NamedTuple):
    """Disable or enable order entry for a session. While it is disabled, new orders and replaces
    are rejected in all protocols. The setting persists across logons until it is changed. Uses up a
    number. Answered by OrderEntrySet or NumberRejected."""

    kind: int
    session: str
    channel: int
    number: int
    enabled: bool
    refusal: int
    found: int | str
    memo: bytes


class QueryNumbers(NamedTuple):
    """Ask for the next unused number. Answered by NumbersReported."""

    kind: int
    session: str
    channel: int


class ClockTick(NamedTuple):
    """Advance the time when no other command does."""

    kind: int


class ContinueWork(NamedTuple):
    """Leader command: perform the next piece of the pending mass cancels and jobs (oms.state.work).
    Has no effect if none is pending, so a surplus command is harmless."""

    kind: int


class LoadReferenceData(NamedTuple):
    """Instruments, accounts and sessions of a new cluster: the first command in its log.

    The tuples are those of oms.state.reference_data. Ignored if reference data is already loaded,
    so replicas cannot diverge when the nodes' configuration files differ.
    """

    kind: int
    instruments: tuple[tuple[Any, ...], ...]
    accounts: tuple[tuple[Any, ...], ...]
    sessions: tuple[tuple[Any, ...], ...]


class AddReferenceData(NamedTuple):
    """Operator command: add instruments, accounts and sessions. A new instrument is closed until
    the schedule or an operator opens it.

    The tuples are those of oms.state.reference_data; an instrument has no stock_locate. The command
    may end with `funds`: rows of (account, type, initial cash), used if the ledger is enabled.
    Without them, new accounts are house accounts without cash.
    """

    kind: int
    instruments: tuple[tuple[str, int, int, int, int, int], ...]
    accounts: tuple[tuple[str, str, int, int], ...]
    sessions: tuple[tuple[str, str], ...]


class ChangeAccounts(NamedTuple):
    """Operator command: set per-order limits, in rows of (account, max_order_quantity,
    max_order_value). None leaves a value as it is. Open orders stay.
    Produces no events, or CommandRefused."""

    kind: int
    accounts: tuple[tuple[str, int | None, int | None], ...]


class SplitShares(NamedTuple):
    """Operator command: ApplyCorporateAction for a split, without `force`. Rules 3 and 4 answer
    only with OrdersCanceled, and ignore a wrong one."""

    kind: int
    symbol: str
    new_shares: int
    old_shares: int


class SetTradingState(NamedTuple):
    """Operator command: set the TradingState of one instrument, or of all (symbol ""). A halt
    overrides the schedule until an operator sets another state. A close overrides it for the rest
    of the day."""

    kind: int
    symbol: str
    trading_state: int
    reason: str


class SetProtection(NamedTuple):
    """Operator command: replace the price protection rules. `rules` is a ProtectionRules;
    `instruments` has an InstrumentProtection for each protected instrument
    (oms.state.protection_rules)."""

    kind: int
    rules: tuple[int, ...]
    instruments: tuple[tuple[str, int, int, int], ...]


class BustTrade(NamedTuple):
    """Operator command: void a trade. Answered by TradeBusted and an ExecutionBusted for each side,
    or by BustRefused. `reason` is free text for the record."""

    kind: int
    match_number: int
    reason: str


class ExecutedSide(NamedTuple):
    """One side of a trade, for BustTrades: the number and fields of its OrderExecuted, and the
    state of the order after its last execution (`last_match_number`)."""

    event_seq: int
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
    cum_value: int
    order_reference_number: int
    last_match_number: int
    last_qty: int
    last_price: int
    match_number: int
    fee: int = 0  # entries of rules 4 have none


class EarlierTrade(NamedTuple):
    """A trade that stands, for BustTrades. A close or a mark may return to its price."""

    symbol: str
    match_number: int
    last_qty: int
    last_price: int
    account: str
    other_account: str


class BustTrades(NamedTuple):
    """Operator command: void trades of the current or the previous day, which the state may no
    longer hold. Each trade is answered as for BustTrade.

    `sides` holds two ExecutedSide tuples per trade. `prices` corrects the day's statistics:
    (symbol, last match number counted, number of trades remaining up to it, and their first,
    highest, lowest and last price). The command may end with a tuple of EarlierTrade tuples: the
    last trades of these instruments before each close and start of market hours, and until now.
    """

    kind: int
    sides: tuple[
        tuple[
            int, str, str, int, str, str,
            int, int, int, int, int, int, int, int, int, int, int, int, int,
        ],
        ...,
    ]  # fmt: skip
    prices: tuple[tuple[str, int, int, int, int, int, int], ...]
    reason: str


class EndDay(NamedTuple):
    """Operator command: close every instrument and cancel the day orders."""

    kind: int


class ScheduleTradingDay(NamedTuple):
    """Leader command: set the start times of a day's phases. ClockTick starts each phase; the last
    one acts as EndDay. See oms.state.trading_day for the terminology.

    The command replaces a schedule that has not started. It is ignored while a day is running, and
    for a past day. A leader may therefore repeat it, and replicas cannot diverge when the nodes'
    configurations differ.

    `market_hours` are the times on which price protection is based (oms.state.trading_day). Entries
    of rules 3 do not have this field.
    """

    kind: int
    date: int  # YYYYMMDD
    phases: tuple[tuple[int, int], ...]  # (ns since the epoch, TradingState)
    market_hours: tuple[int, ...] = ()


class PostponePhases(NamedTuple):
    """Delay phases of a day. The leader uses it to extend auction calls after an outage; an
    operator uses it to postpone the close.

    `phases` are (index in the schedule, from 0; earliest start of this and all later phases, in ns
    since the epoch). The command is ignored for another day, and for a phase that has started or
    already starts later, so it may be repeated or arrive late. With `awaits_gateways`, the first of
    these phases is postponed again when gateways reconnect.
    """

    kind: int
    date: int  # YYYYMMDD
    phases: tuple[tuple[int, int], ...]
    awaits_gateways: bool


class ResumeTrading(NamedTuple):
    """Operator command: put one instrument, or all (symbol ""), into the state of the current
    phase, or into TRADING if there is no schedule."""

    kind: int
    symbol: str
    reason: str


class StartLedger(NamedTuple):
    """Start tracking the cash and positions of all accounts and enforcing their limits. Answered by
    CommandRefused unless all instruments are closed. Ignored if the ledger is already enabled.

    `accounts` has rows of (account, AccountType, cash). Other accounts have type HOUSE and start
    empty. Positions count at the mark price, which is refreshed every `revalue_ns` if it has
    changed.
    """

    kind: int
    revalue_ns: int
    accounts: tuple[tuple[str, int, int], ...]


class SetAccountTypes(NamedTuple):
    """Operator command: rows of (account, AccountType)."""

    kind: int
    accounts: tuple[tuple[str, int], ...]


class AdjustCash(NamedTuple):
    """Operator command: a deposit, or a withdrawal if the amount is negative. A withdrawal must
    leave the cash that open orders and positions need. Answered by CashAdjusted or
    CommandRefused."""

    kind: int
    account: str
    amount: int


class AdjustPositions(NamedTuple):
    """Operator command: transfer shares in, or out if negative, in rows of (account, symbol,
    quantity, cost). Cash is unchanged. Answered by PositionsAdjusted or CommandRefused; one invalid
    row rejects all rows."""

    kind: int
    positions: tuple[tuple[str, str, int, int], ...]


class TransferAssets(NamedTuple):
    """Operator command: move an `amount` of cash, or else `quantity` shares of `symbol`, to another
    account. The source must be able to withdraw them. Answered by two AccountBooked or
    CommandRefused."""

    kind: int
    source: str
    target: str
    amount: int
    symbol: str
    quantity: int
    note: str


class ReverseBooking(NamedTuple):
    """Operator command: book the opposite of a deposit, a withdrawal, a delivery or both halves of
    a transfer, once. Without `force`, an account gives back only what it could withdraw. Answered
    by AccountBooked or CommandRefused."""

    kind: int
    number: int
    force: bool


class BlockPayouts(NamedTuple):
    """Operator command: refuse all withdrawals, deliveries and transfers out of an account, or
    allow them again. Answered by PayoutsBlocked or CommandRefused."""

    kind: int
    account: str
    is_blocked: bool
    note: str


class SetShortDisks(NamedTuple):
    """The leader's command: the disks of these nodes are nearly full. While there is such a node,
    no session takes new orders. A change is answered by ShortDisksSet."""

    kind: int
    nodes: tuple[int, ...]


class StateOpening(NamedTuple):
    """The leader's command: record all accounts, sessions and balances as events, in parts. It is
    given for a new exchange, after an upgrade, and when the ledger has started. In the last two
    cases the leader repeats it until it is applied, so `only_if_due` makes the copies void."""

    kind: int
    only_if_due: bool


class SetLimits(NamedTuple):
    """Operator command: replace the Limits that `setter` has set for a firm or an account. The
    lowest limit of all setters applies. None leaves a limit as it is. Answered by LimitsSet or
    CommandRefused."""

    kind: int
    setter: int
    scope: int
    name: str
    limits: tuple[int | None, ...]


class SetStatus(NamedTuple):
    """Operator command: set the status of all participants, a firm, an account or a session, in one
    instrument or in all (symbol ""). It lasts until another SetStatus for the same target. HALTED
    also cancels the open orders, which stop trading at once. Answered by StatusSet or
    CommandRefused."""

    kind: int
    scope: int
    name: str  # "" for EVERYBODY
    symbol: str
    status: int


class SetStatusAsFirm(NamedTuple):
    """Operator command: as SetStatus, but it replaces the status that the firm's risk users set."""

    kind: int
    scope: int
    name: str
    symbol: str
    status: int


class ChangeFirmLimits(NamedTuple):
    """A risk user changes the Limits that the firm has set for itself or for one of its accounts.
    None leaves a limit as it is. `session` is TO_WEB_GATEWAYS, and `generation` that of the user
    whose credentials the gateway has checked. Answered by FirmRequestAnswered."""

    kind: int
    session: str
    change_id: str
    user: str
    generation: int
    reason: str
    scope: int
    name: str
    limits: tuple[int | None, ...]


class UseKillSwitch(NamedTuple):
    """A risk user sets the firm's own status of the firm, of an account or of a session. The fields
    are those of ChangeFirmLimits and SetStatus. Answered by FirmRequestAnswered."""

    kind: int
    session: str
    change_id: str
    user: str
    generation: int
    reason: str
    scope: int
    name: str
    symbol: str
    status: int


class MoveAccount(NamedTuple):
    """Operator command: an account changes its firm, which must exist unless `is_new_firm`.
    Answered by AccountMoved or CommandRefused."""

    kind: int
    account: str
    firm: str
    is_new_firm: bool


class RemoveSessions(NamedTuple):
    """Operator command: close these sessions, cancel all their orders, and refuse to open them
    until an AddReferenceData names them again. Answered by a SessionRemoved for each, or by
    CommandRefused."""

    kind: int
    sessions: tuple[str, ...]


class SetSecurities(NamedTuple):
    """Operator command: rows of (symbol, sector, margin in 1/100 percent, average daily volume or
    0, whether short sales need a locate). None leaves a value as it is."""

    kind: int
    securities: tuple[tuple[str, str | None, int | None, int | None, bool | None], ...]


class SetMarginRules(NamedTuple):
    """Operator command: change the MarginRules of the exchange (oms.accounts.margin). None leaves a
    value as it is. Answered by MarginRulesSet or CommandRefused."""

    kind: int
    initial_bps: int | None = None
    short_bps: int | None = None
    short_minimum: int | None = None
    low_price_minimum: int | None = None
    min_equity: int | None = None
    liquidates: int | None = None
    call_deadline_s: int | None = None
    collar_bps: int | None = None


class SetMarginRates(NamedTuple):
    """Operator command: rows of (symbol, initial rate, short rate) in 1/100 percent. 0 is the rate
    of the exchange, and None leaves a rate as it is. Answered by a MarginRatesSet for each row, or
    by CommandRefused."""

    kind: int
    rates: tuple[tuple[str, int | None, int | None], ...]


class SetMarkRules(NamedTuple):
    """Operator command: set the smallest value of a trade that moves a mark, in 1/10,000. Answered
    by MarkRulesSet or CommandRefused."""

    kind: int
    min_value: int


class Provoke(NamedTuple):
    """Operator command: make the session `target` meet a fault. The other fields are those of
    oms.faults.Fault. Answered by FaultOrdered, to that session, or by CommandRefused."""

    kind: int
    target: str
    name: str
    variant: str
    times: int
    amount: int
    subject: str
    text: str


class ProvokeOrder(NamedTuple):
    """Cancel an open order as the exchange, or let the test counterparty trade `quantity` shares
    with it (0: all). The last event is OrderProvoked, which repeats `fault_number`."""

    kind: int
    session: str
    fault_number: int
    cl_ord_id: str
    quantity: int
    is_cancel: bool


class EnterFilledOrder(NamedTuple):
    """An EnterOrder with which the test counterparty trades `fill_quantity` shares at once (0:
    all). The last event is OrderProvoked, which repeats `fault_number`."""

    kind: int
    session: str
    fault_number: int
    fill_quantity: int
    msg_seq_num: int
    account: str
    cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int


class LocateShares(NamedTuple):
    """Operator command: set how many hard-to-borrow shares an account may sell short today, or on
    the next day if this one has ended. The number is the day's total: sales so far have used a
    part of it."""

    kind: int
    account: str
    symbol: str
    quantity: int


class QueryAccount(NamedTuple):
    """Ask for the cash and positions of the session's account. Answered by one or more
    AccountReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str


class WatchlistAction(IntEnum):
    """What a ChangeWatchlist does. The numbers are part of the log format."""

    CREATE = 1
    UPDATE = 2  # the symbols replace those of the list
    ADD = 3
    REMOVE = 4
    DELETE = 5


class ChangeWatchlist(NamedTuple):
    """Create, change or delete a watchlist of the session's account. `number` identifies the list,
    or `name` does if that is 0. None leaves the name or the symbols as they are. Answered by
    WatchlistsReported, which repeats `change_id`."""

    kind: int
    session: str
    change_id: str
    action: int
    number: int
    name: str
    new_name: str | None
    symbols: tuple[str, ...] | None


class QueryWatchlists(NamedTuple):
    """Ask for a watchlist of the session's account as in ChangeWatchlist, or with 0 and "" for all.
    Answered by WatchlistsReported."""

    kind: int
    session: str
    request_id: str
    number: int
    name: str


class QueryPositions(NamedTuple):
    """Ask for the positions of the session's account. Answered by one PositionListed with the
    count, then one per position, at most oms.handlers.account_commands.POSITIONS_LISTED."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all


class ApplyCorporateAction(NamedTuple):
    """Operator command: apply an action (oms.accounts.entitlements.ActionKind) to a closed
    instrument. For every `old_shares`, a holder receives `new_shares` of `into` (in a split, of
    `symbol`), plus `cash` per share in 1/100,000,000. Short positions deliver the same. A rights
    issue gives one `into` per share, and `old_shares` of those buy `new_shares` at `cash` each.

    An implausible or repeated action needs `force`. Answered by CorporateActionApplied, bookings
    and OrdersCanceled with the owner "" (StatusSet if the instrument ends), or by CommandRefused.
    """

    kind: int
    symbol: str
    action: int
    into: str  # "" without shares of another instrument
    new_shares: int  # 0 for 1 without shares
    old_shares: int
    cash: int
    force: bool


class ExerciseRights(NamedTuple):
    """Operator command: an account gives up `quantity` rights, and buys the shares to which they
    entitle it. Answered by RightsExercised and bookings, or by CommandRefused."""

    kind: int
    account: str
    symbol: str  # of the rights
    quantity: int


class ConvertShares(NamedTuple):
    """Operator command: ApplyCorporateAction without `force`, and with `cash` in 1/10,000. With
    `keeps` it is a spin-off, or without new shares a dividend. Otherwise it is a merger, or without
    new shares an expiry. Rules 3 and 4 answer with SharesConverted instead."""

    kind: int
    symbol: str
    into: str  # "" without new shares
    new_shares: int
    old_shares: int
    cash: int
    keeps: bool


class ProtectQuotes(NamedTuple):
    """Operator command: replace an account's QuoteRules in one instrument, or in all (symbol "").
    () removes them. Produces no events, or CommandRefused."""

    kind: int
    account: str
    symbol: str
    rules: tuple[int, ...]


class SetFees(NamedTuple):
    """Operator command: change the fee schedule from the next trading day on, or `at_once`. The
    `cleared` tiers lose their rates first. `rates` are rows of (tier, Liquidity, whether it is for
    prices below 1.00, millionths a share, millionths of the value), and `tiers` rows of (account,
    tier). Answered by FeeRatesSet and FeeTiersSet for what changes, or by CommandRefused."""

    kind: int
    cleared: tuple[str, ...]
    rates: tuple[tuple[str, int, bool, int, int], ...]
    tiers: tuple[tuple[str, str], ...]
    at_once: bool


class QueryFees(NamedTuple):
    """Ask for the rates and the fees of the session's account. Answered by FeesReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str


class ChangeInstruments(NamedTuple):
    """Operator command: rows of (symbol, tick_size, lot_size, price_band_bps, max_quantity) for
    closed instruments. Open orders off the new tick grid are canceled. Answered by an
    InstrumentAdded for each, or by CommandRefused. None leaves a value as it is."""

    kind: int
    instruments: tuple[tuple[str, int | None, int | None, int | None, int | None], ...]


class SetApprovals(NamedTuple):
    """Operator command: set how many operators, 1 or 2, must agree to a command that may not
    pass alone. Lowering the number is one. Answered by ApprovalsSet or CommandRefused."""

    kind: int
    approvals: int


class ApproveChange(NamedTuple):
    """Operator command: approve or drop a command that another operator has proposed. Answered by
    the events of that command and ChangeEnded, or by CommandRefused."""

    kind: int
    number: int
    is_approved: bool


class GrantRole(NamedTuple):
    """Operator command: give a certificate a role. Clients submit the cluster's own command for it
    (cluster.codec.GRANT), which arrives here in this form. Answered by RoleGranted or
    CommandRefused."""

    kind: int
    name: str
    role: str
    sessions: tuple[str, ...]


class AddUser(NamedTuple):
    """Operator command: add a web user who trades for an account or views it (UserRole). The
    account's web session is created with its first user. A revoked user can be added again.
    Answered by UsersReported or CommandRefused.

    `credentials` are (password hash, API key id, SHA-256 of the key's secret), each empty if
    absent. They form a tuple because reports of operator actions show only the length of a tuple.
    The command for a risk user ends with the user's firm.
    """

    kind: int
    name: str
    account: str
    role: int
    credentials: tuple[str, str, bytes]


class AddUserKey(NamedTuple):
    """Operator command: add an API key, (id, SHA-256 of the secret), to a user. Answered by
    UsersReported or CommandRefused."""

    kind: int
    name: str
    key: tuple[str, bytes]


class RevokeUser(NamedTuple):
    """Operator command: invalidate the password and all keys of a user. Open orders stay. Answered
    by UsersReported or CommandRefused."""

    kind: int
    name: str


class RevokeUserKey(NamedTuple):
    """Operator command: invalidate an API key. Answered by UsersReported or CommandRefused."""

    kind: int
    key_id: str


class QueryUsers(NamedTuple):
    """Ask for users. Answered by one or more UsersReported. `session` is TO_WEB_GATEWAYS or
    TO_OPERATIONS_PAGES for the users who log in there, or "" for all users without their hashes."""

    kind: int
    session: str
    request_id: str


class EndLogin(NamedTuple):
    """End one login of a user at all processes. `session` is the owner of the user's events.
    Answered by UsersReported, or by nothing if the login has ended already."""

    kind: int
    session: str
    name: str
    generation: int
    login: int


class ChangePassword(NamedTuple):
    """Give a user a new password hash, and end all logins. `session` is the owner of the user's
    events. Answered by UsersReported, or by nothing if `generation` is not the user's, because the
    password that the sender has checked is then out of date."""

    kind: int
    session: str
    name: str
    generation: int
    password: str


class SetPassword(NamedTuple):
    """Operator command: give a user a new password hash, and end all logins. The record of the
    command leaves the hash out, because it is in a tuple. Answered by UsersReported or
    CommandRefused."""

    kind: int
    name: str
    password: tuple[str]


class AddTeams(NamedTuple):
    """Operator command: add teams to the competition, each with a new account that has `cash` and
    `shares`, and with a user. `shares` are rows of (symbol, quantity), and `teams` of (name,
    account, firm, user). The last three fields have one value for each team, as in AddUser.
    Answered by the events of accounts, users and bookings, or by CommandRefused."""

    kind: int
    cash: int
    shares: tuple[tuple[str, int], ...]
    account_type: int
    teams: tuple[tuple[str, str, str, str], ...]
    passwords: tuple[str, ...]
    key_ids: tuple[str, ...]
    digests: tuple[bytes, ...]


class ChangeRound(NamedTuple):
    """Operator command: end a round of the competition, keep its ranking, and halt the teams. With
    `starts_next`, book each team to `cash` and `shares`, and let it trade again. Answered by
    StatusSet and bookings, or by CommandRefused."""

    kind: int
    round: int
    starts_next: bool
    cash: int
    shares: tuple[tuple[str, int], ...]
