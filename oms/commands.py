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
    REOPEN_MARKET = 248
    START_AUDIT_TREE = 71
    GRANT_ROLE = 105
    CHANGE_NODES = 106
    CHANGE_WATCHLIST = 75
    QUERY_WATCHLISTS = 76
    SET_MARK_RULES = 80
    SET_IDENTIFIERS = 175
    ADD_INDEX = 230
    CHANGE_INDEX = 231
    REMOVE_INDEX = 232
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
    SET_FACTOR = 133
    USE_CODE = 134
    RESET_FACTOR = 135
    LINK_USER = 136
    SET_RATE_CLASS = 137
    SET_KYC_STATES = 170
    SET_KYC_RULES = 171
    REPORT_KYC = 172
    NOTE_PERSONAL_DATA = 173
    SET_ACCESS_RULES = 200
    RELEASE_ORDERS = 201
    ENTER_LINKED_ORDERS = 180
    ENTER_NOTIONAL_ORDER = 181
    QUERY_LIST = 182
    CANCEL_LIST = 183
    SET_ROUTING = 210
    RESOLVE_CHILD = 211
    REPORT_VENUE = 212
    FILL_CHILD = 213
    END_CHILD = 214


CONFIGURATION_COMMANDS: Final = frozenset(
    {
        *(CommandKind.LOAD_REFERENCE_DATA, CommandKind.SET_PROTECTION, CommandKind.SET_APPROVALS),
        *(CommandKind.ADD_REFERENCE_DATA, CommandKind.REMOVE_SESSIONS, CommandKind.MOVE_ACCOUNT),
        CommandKind.SET_KYC_RULES,
        CommandKind.SET_ACCESS_RULES,
        CommandKind.SET_ROUTING,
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


class Leg(NamedTuple):
    """One order of EnterLinkedOrders, with the fields of an EnterOrder."""

    cl_ord_id: str
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    terms: tuple[int, ...]
    memo: bytes


class EnterLinkedOrders(NamedTuple):
    """Enter all orders of a bracket, an OCO or an OTO, or none. `legs` are Leg tuples in the order
    that oms.links.OrderClass gives. Uses up all their names. Answered by an OrderAccepted for each
    and the resulting events, or by an OrderRejected for each. `is_late` is as in ChangeOrder.

    May end with `is_reported`. If that is true, the command also uses up `list_id`, and a
    ListReported precedes the first event of the list and follows its last one.
    """

    kind: int
    session: str
    msg_seq_num: int
    list_id: str
    order_class: int
    legs: tuple[tuple[str, str, str, int, int, int, int, int, tuple[int, ...], bytes], ...]
    is_late: int


class QueryList(NamedTuple):
    """Ask for a list that was entered with `is_reported`. Answered by ListReported."""

    kind: int
    session: str
    msg_seq_num: int
    list_id: str


class CancelList(NamedTuple):
    """Cancel the open orders of a list that was entered with `is_reported`. Answered by their
    events and a ListReported."""

    kind: int
    session: str
    msg_seq_num: int
    list_id: str


class EnterNotionalOrder(NamedTuple):
    """Enter an order for the round lots that the amount `notional` pays: at its limit, or else at
    its stop price, or else at the displayed prices. Answered as EnterOrder. `is_late` is as in
    ChangeOrder."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    notional: int
    price: int
    terms: tuple[int, ...] | None
    memo: bytes
    is_late: int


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
    ChangeOrder. May end with a memo, as EnterOrder does.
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
    """A client has logged on. `reset` restarts message numbers at 1 (FIX 141=Y). May end with the
    client's address, which SessionOpened repeats."""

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


class SetKycStates(NamedTuple):
    """Operator command: set the KYC states of accounts. `rows` are (account, KycState). A stricter
    state cancels the open orders. Answered by a KycStateSet for each, or by CommandRefused."""

    kind: int
    rows: tuple[tuple[str, int], ...]


class SetKycRules(NamedTuple):
    """Operator command: whether new accounts start as SUBMITTED, and whether ReportKyc has an
    effect. None leaves a value unchanged. Answered by KycRulesSet."""

    kind: int
    is_required: bool | None
    has_provider: bool | None


class NotePersonalData(NamedTuple):
    """Operator command: record in the audit list that the personal data of an account is being
    changed. `change` is a DataChange. The command changes no state. An erasure is refused for an
    account that is neither closed nor rejected."""

    kind: int
    account: str
    change: int


class ReportKyc(NamedTuple):
    """A web gateway has checked the signature of a provider's webhook. `session` is
    TO_WEB_GATEWAYS, and `time_ns` the time of the provider's result. Answered by
    KycReportAnswered, and by KycStateSet unless it is refused."""

    kind: int
    session: str
    report_id: str
    delivery_id: str
    account: str
    kyc_state: int
    time_ns: int


class BlockPayouts(NamedTuple):
    """Operator command: refuse all withdrawals, deliveries and transfers out of an account, or
    allow them again. Answered by PayoutsBlocked or CommandRefused."""

    kind: int
    account: str
    is_blocked: bool
    note: str


class StartAuditTree(NamedTuple):
    """The leader's command: a Merkle tree starts at this event, and its leaves are salted with this
    key. `number` counts these commands from 1 on. It has no answer."""

    kind: int
    number: int
    first_event_seq: int
    salt_key: bytes


class ReopenMarket(NamedTuple):
    """The first command after the loss of a site: no instrument trades before an auction call of
    `call_ns` has ended. With 0 they are halted until an operator resumes them."""

    kind: int
    call_ns: int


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


class SetAccessRules(NamedTuple):
    """Operator command: rows of (symbol, delay_ms, batch_ms), of which at least one time is 0. None
    leaves a time as it is. Answered by an AccessRuleSet for each row, or by CommandRefused."""

    kind: int
    rules: tuple[tuple[str, int | None, int | None], ...]


class ReleaseOrders(NamedTuple):
    """Leader command: give their turns to the waiting orders whose release time has come.
    `random_number` is new in each command, and decides the sequence of the firms in a batch. With
    `is_new_leader`, all waiting orders first get one more delay."""

    kind: int
    random_number: bytes
    is_new_leader: bool


class SetIdentifiers(NamedTuple):
    """Operator command: set reference data of oms/identifiers.py from a date on, which is YYYYMMDD.
    `rows` are (scope, name, field, value). Answered by IdentifiersSet or CommandRefused."""

    kind: int
    date: int
    rows: tuple[tuple[str, str, str, str], ...]


class AddIndex(NamedTuple):
    """Operator command: start an index at `level`, in 1/10,000. `weighting` is a Weighting, and
    `members` are (symbol, shares, free float in bps). An index by price has 0 for both numbers; a
    free float of 0 means all shares. Answered by IndexSet or CommandRefused."""

    kind: int
    name: str
    title: str
    weighting: int
    is_total_return: bool
    level: int
    members: tuple[tuple[str, int, int], ...]


class ChangeIndex(NamedTuple):
    """Operator command: add or change `members` as in AddIndex, and remove others: those of
    `removed`, or with `replaces_members` all. A number of 0, and a title of None, stay as they are.
    Answered by IndexSet or CommandRefused."""

    kind: int
    name: str
    title: str | None
    level: int
    members: tuple[tuple[str, int, int], ...]
    removed: tuple[str, ...]
    replaces_members: bool


class RemoveIndex(NamedTuple):
    """Operator command: end an index. Answered by IndexSet or CommandRefused."""

    kind: int
    name: str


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


class ChangeNodes(NamedTuple):
    """Operator command: add and remove nodes, or with neither, end the change under way. `serial`
    is that of the membership which the operator has seen. Answered by NodesChangeStarted or
    CommandRefused."""

    kind: int
    serial: int
    added: tuple[tuple[int, str, int, int, int, str], ...]
    """(id, host, port for nodes, port for clients, HTTP port, site)."""
    removed: tuple[int, ...]
    vote: bool
    """Whether the added nodes become voters."""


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


class SetFactor(NamedTuple):
    """Give a user a second factor or new recovery codes, and end all logins. `secret` is encrypted,
    and "" removes the factor. `step` is that of the code which confirmed it, and `digests` are
    those of the recovery codes. Answered as UseCode is."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    step: int
    secret: str
    digests: tuple[bytes, ...]


class UseCode(NamedTuple):
    """Use up the code of a time step and all earlier ones, or the recovery code whose digest is
    `key`. Answered by UsersReported with `attempt_id` as its `request_id`, or by nothing if the
    code is used already or `generation` is not the user's."""

    kind: int
    session: str
    name: str
    generation: int
    attempt_id: str
    step: int
    key: bytes


class ResetFactor(NamedTuple):
    """Operator command: remove the second factor of a user, and end all logins. Answered by
    UsersReported or CommandRefused."""

    kind: int
    name: str


class LinkUser(NamedTuple):
    """Operator command: let a subject of an OpenID provider log in as a user, who loses the
    password and all logins. SetPassword undoes it. Answered by UsersReported or CommandRefused."""

    kind: int
    name: str
    issuer: str
    subject: str


class SetRateClass(NamedTuple):
    """Operator command: name the class whose rate limit the web gateways apply to a user; "" is
    the class of the user's role. Answered by UsersReported or CommandRefused."""

    kind: int
    name: str
    rate_class: str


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


# --- clearing; dates are YYYYMMDD, and a command with a `reference` is booked only once -----------


class Settle(NamedTuple):
    """Operator or leader command: settle all that is due on `date` or earlier; 0 is the next date
    on which something is due. Answered by SettlementOrdered or CommandRefused."""

    kind: int
    date: int


class SetClearingRules(NamedTuple):
    """Operator command: change rules of settlement; None and () leave one as it is. `cycles` are
    rows of (symbol, first trade date or 0 for now, days), and `penalty_rates` of (symbol,
    millionths a day); the symbol "" stands for all others. Answered by an event for each rule, or
    by CommandRefused."""

    kind: int
    cycles: tuple[tuple[str, int, int], ...] = ()
    holidays: tuple[int, ...] = ()
    no_holidays: tuple[int, ...] = ()
    weekend: tuple[int, ...] | None = None
    penalty_rates: tuple[tuple[str, int], ...] = ()
    settled_cash: bool | None = None
    automatic: bool | None = None
    restrict_fails: bool | None = None


class SetClearingMember(NamedTuple):
    """Operator command: set an account's terms of settlement; None leaves one as it is. Answered by
    an event for each that changes, or by CommandRefused."""

    kind: int
    account: str
    credit: int | None
    is_market_maker: bool | None
    allocates: bool | None


class AnnounceDividend(NamedTuple):
    """Operator command: set the dates of an instrument's next dividend. Answered by
    DividendAnnounced or CommandRefused."""

    kind: int
    symbol: str
    record_date: int
    payment_date: int


class LendShares(NamedTuple):
    """Operator command: lend or return settled shares. Answered by SharesLent or CommandRefused."""

    kind: int
    lender: str
    borrower: str
    symbol: str
    quantity: int
    reference: str


class BuyIn(NamedTuple):
    """Operator command: book shares that were bought for an account that fails to deliver them.
    Answered by SharesBoughtIn or CommandRefused."""

    kind: int
    account: str
    symbol: str
    quantity: int
    price: int
    reference: str


class CollectPenalties(NamedTuple):
    """Operator command: turn accrued penalties into cash. `amounts` are rows of (account, amount),
    below 0 for an account that pays. Answered by a PenaltyCollected each, or by CommandRefused."""

    kind: int
    amounts: tuple[tuple[str, int], ...]
    reference: str


class NoteClearing(NamedTuple):
    """Operator command: record a note on a reconciliation, and with an `amount` the transfer that
    closes a break. The record of the command leaves the text out, because it is in a tuple.
    Answered by ClearingNoted or CommandRefused."""

    kind: int
    subject: str
    text: tuple[str]
    account: str = ""
    asset: str = ""
    amount: int = 0
    reference: str = ""


class NoteSurveillance(NamedTuple):
    """Operator command: record a decision for surveillance, which reads it from the log. `topic` is
    one of oms.operators.surveillance.TOPICS. Answered by SurveillanceNoted or CommandRefused."""

    kind: int
    topic: str
    subject: str
    text: str


class StateFails(NamedTuple):
    """The post-trade process states the failed deliveries that its ledger has after event
    `event_seq`, of the accounts from `first_account` to before `end_account` ("": the end). `fails`
    are rows of (account, symbol, open value, shares that it lacks, close-out date, shares that it
    awaits or has lent). `session` is OF_THE_LEDGER. Answered by FailsStated if lacking shares or a
    date change."""

    kind: int
    session: str
    event_seq: int
    first_account: str
    end_account: str
    fails: tuple[tuple[str, str, int, int, int, int], ...]


class AllocateShares(NamedTuple):
    """Move the executed shares of finished orders to accounts of the firm, at their average price.
    `orders` are rows of (order_id, or 0 and a ClOrdID), and `shares` of (account, quantity).
    `replaces` is an earlier `alloc_id` or ""; without `shares` that allocation is canceled. The
    fields from `symbol` on are compared with the orders unless they are 0 or "", and `avg_price`
    may differ by `tolerance`. Answered by AllocationAnswered."""

    kind: int
    session: str
    msg_seq_num: int
    alloc_id: str
    replaces: str
    orders: tuple[tuple[int, str], ...]
    shares: tuple[tuple[str, int], ...]
    symbol: str = ""
    side: int = 0
    quantity: int = 0
    avg_price: int = 0
    tolerance: int = 0
    trade_date: int = 0


class SetRouting(NamedTuple):
    """Operator command: replace the settings of routing. `venues` are rows of a name and the Rate
    of the venue's fee; without any, routing is off. `protects` forbids trades at a worse price than
    a venue's. A child is overdue after `answer_ms`. Answered by RoutingSet or CommandRefused."""

    kind: int
    protects: bool
    answer_ms: int
    venues: tuple[tuple[str, int, int], ...]


class ResolveChild(NamedTuple):
    """Operator command: end an overdue child, of which its venue has filled `filled_qty` shares in
    all. Those that are not yet booked have traded at `price`. Answered as EndChild, or by
    CommandRefused."""

    kind: int
    child_id: int
    filled_qty: int
    price: int


class ReportVenue(NamedTuple):
    """The router's sign of life for a venue, with the best prices that have changed: rows of
    (symbol, bid, its shares, offer, its shares). Without `is_up`, all its prices are void.
    `session` is OF_THE_ROUTER. It has no answer."""

    kind: int
    session: str
    venue: str
    is_up: bool
    latency_us: int
    quotes: tuple[tuple[str, int, int, int, int], ...]


class FillChild(NamedTuple):
    """A venue has reported a fill. Answered by OrderExecutedAway and the resulting events, or by
    VenueReportRefused. Ignored if the child already has a fill with this `exec_id`."""

    kind: int
    session: str
    venue: str
    child_id: int
    exec_id: str
    quantity: int
    price: int


class EndChild(NamedTuple):
    """A venue has ended a child with `cum_qty` filled shares. The child stays open until fills of
    so many shares have come, unless `cum_value`, their value, gives the price of the missing ones.
    Answered by ChildEnded and the order's turn, or by VenueReportRefused. Ignored for a child that
    is not open."""

    kind: int
    session: str
    venue: str
    child_id: int
    cum_qty: int
    cum_value: int
