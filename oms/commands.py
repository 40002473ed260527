"""What may be asked of the exchange. A command is a tuple; its first field says which.

A command travels through the log as a plain tuple (msgpack array) of these fields in this order,
so a handler unpacks it by position and a later version only ever appends fields. `session` is the
name of the trading session (a FIX CompID or an OUCH user name) that asks. `msg_seq_num` is the
number of the message on that session which asked for it (FIX MsgSeqNum); the state machine
remembers the highest one per session, so a gateway that comes back after a crash knows which
messages have become commands. Prices are Price(4) integers, 0 where the order has no limit.

A protocol without message numbers of its own (OUCH) counts its requests instead: `number` (OUCH
UserRefNum) must rise within (session, `channel`) (OUCH UserRefIdx, 0 to 255) with everything that
creates something. It begins anew with each trading day, so the bits of `channel` above CHANNEL_BITS
say how many days there were before the one that is meant: a request that comes late must not become
another one, nor touch the order that has its number now. A number that is not above the last one
used is a request sent again and is ignored without an event (handlers/numbered_commands.py).
`refusal` is 0, or the RejectReason with which the gateway wants a request refused that it cannot
express, and `found` the fact that goes with it. `memo` is anything that the gateway wants back in
the answer.

A command to enter or replace an order, numbered or not, may have one field more than its tuple
here: its terms (oms.terms), themselves a tuple. Plain orders have none, and travel without.

A query goes through the log, so its answer is never stale. `request_id` is the gateway's name for
it, which the answer repeats; it is not a ClOrdID and uses up none. A session that nobody defined
gets no answer to a query other than QueryOrder.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple, TypeAlias

CHANNEL_BITS: Final = 8
HIGHEST_CHANNEL: Final = (1 << CHANNEL_BITS) - 1
NO_DAY: Final = (1 << 32) << CHANNEL_BITS
"""Added to a `channel` it makes a request one of a day that there never is: it is ignored."""

ALL_GROUPS: Final = -1
"""The group of a MassCancel that takes out orders whatever their group."""

Command: TypeAlias = tuple[Any, ...]
"""Any of the tuples below, or the plain tuple with the same fields that came out of the log."""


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
    CANCEL_MORE = 24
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


CONFIGURATION_COMMANDS: Final = frozenset(
    {int(CommandKind.LOAD_REFERENCE_DATA), int(CommandKind.SET_PROTECTION)}
)
"""Those that change what oms.state.replicated_configuration has."""


class EnterOrder(NamedTuple):
    """Enter an order. Answered by OrderAccepted (and what follows from it) or OrderRejected.
    May end with terms."""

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
    """Change price or quantity of an open order. `quantity` is the new total, executed shares
    included. A pure quantity decrease keeps priority, anything else loses it. May end with
    terms, which take the place of those that the order has; without them (or with None) a pegged
    order keeps its limit, too, when `price` is 0. Behind them may be an `order_id` (CancelOrder).
    Answered by OrderReplaced (and what follows) or CancelRejected."""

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


EnterLateOrder: TypeAlias = EnterOrder
ReplaceByLateOrder: TypeAlias = ReplaceOrder
"""An order, and a replace, that the exchange refuses because they have waited for too long."""


class CancelOrder(NamedTuple):
    """Cancel what is left of an order. May end with the `order_id` that the client has said: it is
    refused when that is of another order. Answered by OrderCanceled or CancelRejected."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    orig_cl_ord_id: str
    symbol: str
    side: int


class CancelOrders(NamedTuple):
    """Cancel the open orders of the session that fit all that is said (FIX OrderMassCancelRequest).
    Uses up `cl_ord_id`. Answered by OrdersCanceled, and an OrderCanceled for each under its own
    name, in the order of entry."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str  # "": all
    side: int  # 0: all; SELL: every kind of sale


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
    """Ask for a page of the open orders of the session that fit all that is said, in the order of
    order_id (FIX OrderMassStatusRequest). Answered by an OrderListed for each order of the page, at
    most oms.handlers.query_commands.ORDERS_PER_PAGE; who wants more asks again from the last one
    on."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all
    side: int  # 0: all; SELL: every kind of sale
    after_order_id: int  # the page begins behind this one; 0: with the first


class QueryInstruments(NamedTuple):
    """Ask for the instruments of the exchange (FIX SecurityListRequest). Answered by as many
    InstrumentsListed as it takes."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all


class QueryInstrumentStatus(NamedTuple):
    """Ask how an instrument trades (FIX SecurityStatusRequest). Answered by
    InstrumentStatusReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str


class QueryMarketStatus(NamedTuple):
    """Ask how the market trades (FIX TradingSessionStatusRequest). Answered by
    MarketStatusReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str


class QueryBook(NamedTuple):
    """Ask for the price levels of an instrument (FIX MarketDataRequest, snapshot). Answered by
    BookReported with the best `depth` levels of each side, at most
    oms.handlers.query_commands.BOOK_LEVELS_MAX; 0 or less: as many as that."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str
    depth: int


class EnterNumberedOrder(NamedTuple):
    """Enter an order on the account of the session; its name is that of its number. Answered by
    OrderAccepted (and what follows from it) or OrderRejected, and either way the number is used.

    With GTD `expire_time_ns` of its terms says for how long the order is to live: it becomes an
    order for the day that may end before. A post-only order that would trade is accepted and
    canceled. (In entries of rules 3 `expire_time_ns` is a time, and the other one is refused.)"""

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
    group_id: int  # 0 to 65,535; what MassCancel can choose by, 0: no group
    refusal: int
    found: int | str
    memo: bytes


class ReplaceNumberedOrder(NamedTuple):
    """Replace the live order whose number is `orig_number` by one with the number `number` and this
    quantity (the new total, executed shares included), price, type and time in force. It always
    loses its place.

    Answered by OrderReplaced (and what follows), or by NumberRejected, which leaves the order as it
    is. A quantity or price that no order may have cancels it instead (OrderCanceled,
    REPLACE_INVALID), and leaves the new number unused; a total that is executed already cancels the
    rest of it (USER). Ignored when no live order has the old number, or when the new one was used.

    Its terms are what changes (oms.terms.change_terms), and behind them may stand the new side.
    Without any the order is displayed, and else as it was. A pegged order, or one for an auction,
    stays one: `order_type` and `time_in_force` may then be those of a plain order.

    In entries of rules 3 another type or time in force cancels the order, as all does that is
    refused, and an order that only gets smaller keeps its place."""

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
    """Take shares off a live order, which keeps its place: `quantity` is the new total, executed
    shares included. Answered by OrderReduced, or by OrderCanceled when nothing is left (0: all);
    ignored when no live order has the number or it has no more shares than that."""

    kind: int
    session: str
    channel: int
    number: int
    quantity: int


class ModifyNumberedOrder(NamedTuple):
    """Mark a sale as another kind of sale, or take shares off as ReduceNumberedOrder does, or both.
    Answered by OrderModified, also when nothing changes, or by OrderCanceled when nothing is left;
    ignored for another side, for more shares, when no live order has the number, and when a short
    sale is to be one of shares that the account does not have."""

    kind: int
    session: str
    channel: int
    number: int
    side: int
    quantity: int


class MassCancel(NamedTuple):
    """Cancel the open orders of the session that fit all that is said. Uses up a number. Answered
    by MassCanceled and an OrderCanceled for each, in the order of entry, or by NumberRejected."""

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
    """A client has logged on. `reset` starts message numbers again at 1 (FIX 141=Y)."""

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
    """A gateway has been away for longer than the grace time: all its sessions are closed."""

    kind: int
    gateway_id: str


class SetOrderEntry(NamedTuple):
    """Disable or enable order entry of a session: while it is disabled no order is entered and none
    replaced, whatever the protocol. Uses up a number. Answered by OrderEntrySet or NumberRejected.
    Stays so until said otherwise, whoever opens the session."""

    kind: int
    session: str
    channel: int
    number: int
    enabled: bool
    refusal: int
    found: int | str
    memo: bytes


class QueryNumbers(NamedTuple):
    """Ask which number comes next. Answered by NumbersReported."""

    kind: int
    session: str
    channel: int


class ClockTick(NamedTuple):
    """Time passes although nobody trades."""

    kind: int


class CancelMore(NamedTuple):
    """The leader's command while cancels of many orders are under way: carry out their next part.
    Nothing happens when there is none, so it may come once too often."""

    kind: int


class LoadReferenceData(NamedTuple):
    """Instruments, accounts and sessions of a new cluster: the first command in its log.

    The tuples are those of oms.state.reference_data. Ignored when reference data is already there,
    so a configuration file that differs from node to node cannot make replicas differ."""

    kind: int
    instruments: tuple[tuple[Any, ...], ...]
    accounts: tuple[tuple[Any, ...], ...]
    sessions: tuple[tuple[Any, ...], ...]


class AddReferenceData(NamedTuple):
    """Operator command: instruments, accounts and sessions that the exchange does not have yet. An
    instrument is closed until the schedule or an operator opens it.

    The tuples are those of oms.state.reference_data, an instrument without its stock_locate. At its
    end the command may have `funds`: (account, type, cash) with which new accounts begin where cash
    and positions are counted. Without it they are house accounts without cash."""

    kind: int
    instruments: tuple[tuple[str, int, int, int, int, int], ...]
    accounts: tuple[tuple[str, str, int, int], ...]
    sessions: tuple[tuple[str, str], ...]


class ChangeAccounts(NamedTuple):
    """Operator command: rows of (account, max_order_quantity, max_order_value), the limits of one
    order. Open orders stay. Without events, or answered by CommandRefused."""

    kind: int
    accounts: tuple[tuple[str, int, int], ...]


class SplitShares(NamedTuple):
    """Operator command: `new_shares` take the place of `old_shares` of a closed instrument. Its
    open orders are canceled, and what the next day is measured by follows. Answered by
    OrdersCanceled with owner "", for everyone; ignored while the instrument is not closed."""

    kind: int
    symbol: str
    new_shares: int
    old_shares: int


class SetTradingState(NamedTuple):
    """Operator command: put one instrument, or all (symbol ""), into a TradingState. What is halted
    by it stays so, whatever the schedule says, until an operator puts it into another state; what
    is closed, for the rest of the day."""

    kind: int
    symbol: str
    trading_state: int
    reason: str


class SetProtection(NamedTuple):
    """Operator command: the rules that protect against prices which run away, from now on, in place
    of those before. `rules` is a ProtectionRules, `instruments` has an InstrumentProtection for
    each instrument that has any (oms.state.protection_rules)."""

    kind: int
    rules: tuple[int, ...]
    instruments: tuple[tuple[str, int, int, int], ...]


class BustTrade(NamedTuple):
    """Operator command: declare a trade void. Answered by TradeBusted and an ExecutionBusted for
    each side, or by BustRefused. `reason` is any text, for the record."""

    kind: int
    match_number: int
    reason: str


class ExecutedSide(NamedTuple):
    """One side of a trade, for BustTrades: number and facts of its OrderExecuted, and the order as
    it was after its last execution, which has `last_match_number`."""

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


class BustTrades(NamedTuple):
    """Operator command: declare trades void that the state need not remember any more, of this day
    or the day before. Answered for each as BustTrade.

    `sides` are the fields of an ExecutedSide each, two for a trade. `prices` are for the statistics
    of the day: (symbol, match number up to which trades are counted, number of trades that are left
    by then, price of the first, highest, lowest and last of them)."""

    kind: int
    sides: tuple[
        tuple[
            int, str, str, int, str, str,
            int, int, int, int, int, int, int, int, int, int, int, int,
        ],
        ...,
    ]  # fmt: skip
    prices: tuple[tuple[str, int, int, int, int, int, int], ...]
    reason: str


class EndDay(NamedTuple):
    """Operator command: close every instrument, and cancel what lives for the day."""

    kind: int


class ScheduleTradingDay(NamedTuple):
    """The leader's command: when the phases of a day begin; ClockTick then begins them, and the
    last one does what EndDay does. The terms are those of oms.state.trading_day.

    A schedule that has not begun gives way to another; while a day is running, and for a day that
    has been, the command is ignored. So a leader may say it again, and a configuration that differs
    from node to node cannot make replicas differ.

    `market_hours` are the times that protection counts from (oms.state.trading_day). Entries of
    rules 3 do not have this field."""

    kind: int
    date: int  # YYYYMMDD
    phases: tuple[tuple[int, int], ...]  # (ns since the epoch, TradingState)
    market_hours: tuple[int, ...] = ()


class PostponePhases(NamedTuple):
    """Phases of a day begin later. The leader's command after an outage, for auction calls to go on
    for longer; and an operator's, for the close.

    `phases` are (number in the schedule, counted from 0; ns since the epoch before which neither it
    nor a later one begins). Ignored for another day; and for a phase that has begun, or begins
    later anyway, so the command may come twice, or late. `awaits_gateways`: the first of them is to
    be postponed again when gateways are back."""

    kind: int
    date: int  # YYYYMMDD
    phases: tuple[tuple[int, int], ...]
    awaits_gateways: bool


class ResumeTrading(NamedTuple):
    """Operator command: put one instrument, or all (symbol ""), into the state that the trading day
    is in now; without a schedule into TRADING."""

    kind: int
    symbol: str
    reason: str


class StartLedger(NamedTuple):
    """Cash and positions of all accounts are counted from now on, and their limits hold. Answered
    by CommandRefused while any instrument is not closed; ignored when they are counted already.

    Accounts that `accounts` does not name, in rows of (account, AccountType, cash), are of type
    HOUSE and begin with nothing. Positions count at the last price, which is taken again after each
    `revalue_ns` in which it has changed."""

    kind: int
    revalue_ns: int
    accounts: tuple[tuple[str, int, int], ...]


class SetAccountTypes(NamedTuple):
    """Operator command: rows of (account, AccountType)."""

    kind: int
    accounts: tuple[tuple[str, int], ...]


class AdjustCash(NamedTuple):
    """Operator command: a deposit, or with an amount below 0 a withdrawal, which may not take
    what open orders and positions need. Answered by CashAdjusted or CommandRefused."""

    kind: int
    account: str
    amount: int


class AdjustPositions(NamedTuple):
    """Operator command: shares that come from elsewhere, or go there (below 0), and what they have
    cost: rows of (account, symbol, quantity, cost). Cash stays as it is. Answered by
    PositionsAdjusted or CommandRefused; with one row that is wrong all are."""

    kind: int
    positions: tuple[tuple[str, str, int, int], ...]


class SetLimits(NamedTuple):
    """Operator command: the Limits of a firm or an account in place of those that `setter` has set
    before. The lowest of all setters hold. Answered by LimitsSet or CommandRefused."""

    kind: int
    setter: int
    scope: int
    name: str
    limits: tuple[int, ...]


class SetStatus(NamedTuple):
    """Operator command: what everybody, a firm, an account or a session may do, in one instrument
    or in all (symbol ""). Only another SetStatus for the same ends it. HALTED also cancels the open
    orders: none of them trades any more. Answered by StatusSet or CommandRefused."""

    kind: int
    scope: int
    name: str  # "" for EVERYBODY
    symbol: str
    status: int


class SetSecurities(NamedTuple):
    """Operator command: rows of (symbol, sector, margin in 1/100 percent, average daily volume or
    0, whether short sales need a locate)."""

    kind: int
    securities: tuple[tuple[str, str, int, int, bool], ...]


class LocateShares(NamedTuple):
    """Operator command: so many shares that are hard to borrow may an account sell short today, or
    after the end of the day on the next one; in place of what was located before."""

    kind: int
    account: str
    symbol: str
    quantity: int


class QueryAccount(NamedTuple):
    """Ask for cash and positions of the account of the session. Answered by as many AccountReported
    as it takes."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str


class QueryPositions(NamedTuple):
    """Ask for the positions of the account of the session. Answered by PositionListed: one says how
    many there are, and one follows for each, at most
    oms.handlers.account_commands.POSITIONS_LISTED."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all


class ConvertShares(NamedTuple):
    """Operator command: a corporate action between two trading days. Each holder of `old_shares` of
    a closed instrument gets `new_shares` of the instrument `into`, and `cash` per share held; who
    owes shares gives as much. Parts of a share are paid in cash. `keeps`: the old shares stay.

    A dividend is 0 new shares and cash; a merger does not keep the old shares, which nobody can
    trade any more; a spin-off and rights keep them; an expiry neither keeps nor gives any. Open
    orders of the instrument are canceled, and its reference prices fall by what is paid out.
    Answered by SharesConverted, then OrdersCanceled; or by CommandRefused."""

    kind: int
    symbol: str
    into: str  # "" without new shares
    new_shares: int
    old_shares: int
    cash: int
    keeps: bool


class ProtectQuotes(NamedTuple):
    """Operator command: QuoteRules of an account in one instrument, or in all (symbol ""), in place
    of those before; () ends them. Without events, or answered by CommandRefused."""

    kind: int
    account: str
    symbol: str
    rules: tuple[int, ...]


class ChangeInstruments(NamedTuple):
    """Operator command: rows of (symbol, tick_size, lot_size, price_band_bps, max_quantity) for
    instruments that are closed. Open orders that are not on the new grid are canceled. Answered by
    InstrumentAdded of each, or by CommandRefused."""

    kind: int
    instruments: tuple[tuple[str, int, int, int, int], ...]


class SetApprovals(NamedTuple):
    """Operator command: how many operators a command takes that adds risk, 1 or 2. Answered by
    ApprovalsSet or CommandRefused; to lower it adds risk."""

    kind: int
    approvals: int


class ApproveChange(NamedTuple):
    """Operator command: agree to a command that another operator has proposed, or drop it. Answered
    by the events of that command, or by CommandRefused."""

    kind: int
    number: int
    is_approved: bool


class AddUser(NamedTuple):
    """Operator command: somebody trades for an account, or looks on, over the web (UserRole). The
    session of the account for that is made with its first user. A user who was revoked can be added
    again. Answered by UsersReported or CommandRefused.

    `credentials` are (hash of the password, id of an API key, SHA-256 of its secret), each empty
    for none. They are together in a tuple because reports of what operators did have only the
    lengths of tuples."""

    kind: int
    name: str
    account: str
    role: int
    credentials: tuple[str, str, bytes]


class AddUserKey(NamedTuple):
    """Operator command: a user gets another API key, (id, SHA-256 of the secret). Answered by
    UsersReported or CommandRefused."""

    kind: int
    name: str
    key: tuple[str, bytes]


class RevokeUser(NamedTuple):
    """Operator command: the password and all keys of a user open nothing any more. Open orders
    stay. Answered by UsersReported or CommandRefused."""

    kind: int
    name: str


class RevokeUserKey(NamedTuple):
    """Operator command: an API key opens nothing any more. Answered by UsersReported or
    CommandRefused."""

    kind: int
    key_id: str


class QueryUsers(NamedTuple):
    """Ask for all users. Answered by as many UsersReported as it takes. `session` is that of the
    gateway's grant; it need not exist."""

    kind: int
    session: str
    request_id: str
