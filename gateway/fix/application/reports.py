"""Translates events to FIX messages; application_message() selects the message type.

    orders  ExecutionReport(8), OrderCancelReject(9), OrderMassCancelReport(r), ListStatus(N)
    market  x -> SecurityList(y)                  e -> SecurityStatus(f)
            g -> TradingSessionStatus(h)          V -> MarketDataSnapshotFullRefresh(W), or Y

A report is a pure function of the event, its number, its time and the version of FIX, so a report
rebuilt after a crash differs only in the session header. ExecID(17) is the number of the event, 0
when the report answers a question.

Each version gets only its own fields and codes (dialects.py): the match number is
SecondaryExecID(527) in 4.4 and TrdMatchID(880) in 5.0 SP2; a trade is ExecType(150) F, in 4.2 1 or
2. A replaced order is 150=5 with the status that it has, or in 4.2 39=5 when it has not traded.

Terms have one notation, whichever the client chose, and only fields in the version's standard
dictionary. Reports of acceptance, replacement and status carry all terms. Other reports carry only
StopPx(99) and ExpireTime(126), which FIX requires in every report of such an order. The fields
that describe an order end each of its reports (echoes.py).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.gateway.fix.application.accounts import (
    collateral,
    limit_news,
    positions,
    status_news,
)
from replicated_exchange.gateway.fix.application.allocations import allocation_ack
from replicated_exchange.gateway.fix.application.bookings import booking_news
from replicated_exchange.gateway.fix.application.calls import (
    call_ended_news,
    call_news,
    liquidation_news,
)
from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.echoes import echo_text
from replicated_exchange.gateway.fix.application.instruments import NO_SYMBOL
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.terms import MIDPOINT_BOOK, terms_text
from replicated_exchange.gateway.fix.application.texts import (
    CANCEL_TEXTS,
    Facts,
    Message,
    foreign_account_text,
    money,
    news,
    reject_text,
)
from replicated_exchange.gateway.price_texts import average_text, price_text
from replicated_exchange.matching.types import OrderType
from replicated_exchange.oms import wire
from replicated_exchange.oms.attribution import FIX_MEMO, merged
from replicated_exchange.oms.events import (
    BEFORE_TERMS,
    AccountCalled,
    AccountReported,
    AdjustmentCause,
    AllocationAnswered,
    BookingReported,
    BookReported,
    CallEnded,
    CancelPending,
    CancelReason,
    CancelRejected,
    EmergencyClosed,
    Event,
    EventKind,
    ExecutionBusted,
    InstrumentsListed,
    InstrumentStatusReported,
    LimitNeared,
    LiquidationOrdered,
    Liquidity,
    MarketStatusReported,
    OrderAccepted,
    OrderAdjusted,
    OrderCanceled,
    OrderDelayed,
    OrderExecuted,
    OrderExecutedAway,
    OrderFields,
    OrderListed,
    OrderModified,
    OrderReduced,
    OrderRejected,
    OrderReleased,
    OrderReplaced,
    OrderRestated,
    OrdersCanceled,
    OrderStatusReported,
    OrderTriggered,
    OrdStatus,
    PositionListed,
    RejectReason,
    StatusSet,
    TradingState,
)
from replicated_exchange.oms.events.codes import ADDING, REMOVING
from replicated_exchange.oms.events.linked_orders import (
    ListMember,
    ListOccasion,
    ListReported,
    OrderActivated,
)
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries.instrument_names import security_desc
from replicated_exchange.oms.queries.trading_session import TRADING_SESSION, session_status
from replicated_exchange.oms.state.trading_state import DayStatistics
from replicated_exchange.oms.terms import Terms
from replicated_exchange.protocols.fix import format_utc_timestamp

EXECUTION_REPORT: Final = "8"
ORDER_CANCEL_REJECT: Final = "9"
ORDER_MASS_CANCEL_REPORT: Final = "r"
NO_ORDER_ID: Final = "NONE"
"""OrderID(37) where there is no order."""

_MARKET: Final = int(OrderType.MARKET)
_PEGGED: Final = int(OrderType.PEGGED)
_STOPS: Final = (int(OrderType.STOP), int(OrderType.STOP_LIMIT))
_OMITTED: Final = ("", "")
_CARRY_THE_LIMIT: Final = (
    int(EventKind.ORDER_ACCEPTED),
    int(EventKind.ORDER_REPLACED),
    int(EventKind.ORDER_REJECTED),
)
"""The events of a pegged order that carry its limit; the others carry its pegged price."""
_UNSOLICITED: Final = frozenset((
    CancelReason.SESSION_CLOSED,
    CancelReason.SYSTEM,
    CancelReason.PRICE_OUT_OF_BAND,
    CancelReason.EMERGENCY_CLOSED,
    CancelReason.HALTED_BY_STATUS,
    CancelReason.MARGIN_CALL,
    CancelReason.BUYING_POWER,
    CancelReason.RISK_LIMIT,
    CancelReason.FEES_RAISED,
    CancelReason.TRADING_STOPPED,
    CancelReason.TOO_MANY_WAITING,
    CancelReason.POSITION_REDUCED,
    CancelReason.SHARES_CLOSED_TWICE,
    CancelReason.TRADE_THROUGH,
))  # fmt: skip
"""Cancel reasons that neither the client nor the order's terms caused."""
_PARTIAL_DECLINE: Final = 5  # ExecRestatementReason(378)
_CORPORATE_ACTION: Final = 0
_STATUS_EXPIRED: Final = int(OrdStatus.EXPIRED)
_LAST_LIQUIDITY: Final = {
    **dict.fromkeys(ADDING, 1),
    **dict.fromkeys(REMOVING, 2),
    int(Liquidity.AUCTION): 4,
    int(Liquidity.OPENING_AUCTION): 4,
    int(Liquidity.CLOSING_AUCTION): 4,
}
"""LastLiquidityInd(851); FIX has no finer distinction."""
_EXPIRED: Final = chr(OrdStatus.EXPIRED)  # ExecType(150) and OrdStatus(39)
_RESTATED: Final = "D"  # ExecType(150)
_PENDING_CANCEL: Final = 6  # ExecType(150) and OrdStatus(39)
_ROUTED_OUT: Final = 3  # LastLiquidityInd(851)
_TRADE_CANCEL: Final = "H"
_NO_EXEC_ID: Final = 0
"""ExecID(17) of a status."""
_NEW_MESSAGE: Final = "20=0\x01"  # ExecTransType(20): 0 new, 1 cancel, 3 status
_CANCEL_MESSAGE: Final = "20=1\x01"
_STATUS_MESSAGE: Final = "20=3\x01"
_ALL_ORDERS: Final = 7  # MassCancelRequestType(530) and MassCancelResponse(531)
_ORDERS_OF_SYMBOL: Final = 1
_UNDISCLOSED: Final = 7
"""Side(54) of a report without a side."""


_Order: TypeAlias = (
    OrderAccepted | OrderExecuted | OrderExecutedAway | CancelPending | OrderCanceled
    | ExecutionBusted | OrderReplaced | OrderReduced | OrderModified | OrderTriggered
    | OrderActivated | OrderRestated | OrderAdjusted | OrderDelayed | OrderReleased
    | OrderRejected | OrderStatusReported | OrderListed
)  # fmt: skip
"""The events of an ExecutionReport(8). Besides the OrderFields, each has `terms` and `link`."""


class _Occasion(NamedTuple):
    """The arguments of application_message() besides the event."""

    event_seq: int
    transact_time: str
    dialect: Dialect
    notes: Notes


def _order_report(
    order: _Order,
    exec_id: int,
    exec_type: str,
    transact_time: str,
    orig: str,
    more: str,
    dialect: Dialect,
) -> str:
    """The ExecutionReport of an event. `orig` is OrigClOrdID(41) or ""; `more` holds the fields
    specific to the event."""
    orig_text = f"41={orig}\x01" if orig else ""
    if order.price <= 0:
        price_field = ""
    elif order.order_type == _PEGGED and order.kind not in _CARRY_THE_LIMIT:
        price_field = dialect.optional(839, price_text(order.price))
    else:
        price_field = f"44={price_text(order.price)}\x01"
    status = _EXPIRED if order.ord_status == _STATUS_EXPIRED else order.ord_status
    type_and_time = order.order_type, order.time_in_force
    type_text, time_text = dialect.type_and_time.get(type_and_time, _OMITTED)
    average = average_text(order.cum_value, order.cum_qty) if order.cum_qty else "0"
    return (
        f"37={order.order_id or NO_ORDER_ID}\x0111={order.cl_ord_id}\x01{orig_text}"
        f"17={exec_id}\x01150={exec_type}\x0139={status}\x011={order.account}\x01"
        f"55={order.symbol or NO_SYMBOL}\x0154={order.side or _UNDISCLOSED}\x01"
        f"38={order.quantity}\x01{type_text}{price_field}{time_text}"
        f"{_lasting_terms_text(order)}{more}{_list_id(order)}"
        f"151={order.leaves_qty}\x0114={order.cum_qty}\x016={average}\x0160={transact_time}\x01"
        f"{_echo(order, dialect)}"
    )


def _echo(order: _Order, dialect: Dialect) -> str:
    """The fields that describe the order, and those of the request that the event answers."""
    echo: bytes = getattr(order, "echo", b"")
    memo: bytes = getattr(order, "memo", b"")
    if echo and memo.startswith(FIX_MEMO):
        return echo_text(merged(echo, memo), dialect)
    return echo_text(echo or memo, dialect) if echo or memo else ""


def _lasting_terms_text(order: _Order) -> str:
    """The terms that every report of an order carries."""
    if not order.terms or order.kind not in BEFORE_TERMS:
        return ""
    terms = Terms(*order.terms)
    stop = f"99={format_price(max(terms.stop_price, 0))}\x01" if terms.stop_price else ""
    end = format_utc_timestamp(terms.expire_time_ns) if terms.expire_time_ns else ""
    book = f"30={MIDPOINT_BOOK}\x01" if terms.in_midpoint_book else ""
    return f"{stop}126={end}\x01{book}" if end else stop + book


def _list_id(order: _Order) -> str:
    """ListID(66) of a linked order."""
    list_id = Link(*order.link).list_id if order.link else ""
    return f"66={list_id}\x01" if list_id else ""


def _not_working(order: _Order, dialect: Dialect) -> str:
    """WorkingIndicator(636) and Text(58) of an exit that is held."""
    if not (order.link and Link(*order.link).is_held):
        return ""
    return f"{dialect.optional(636, 'N')}58=The order is held until the entry is filled\x01"


def _waiting_exit(order: OrderStatusReported | OrderListed, dialect: Dialect) -> str:
    """Like `_not_working`, and also for an active stop-loss that is not triggered."""
    waits = dialect.optional(636, "N") if order.is_waiting_stop_loss else ""
    return _not_working(order, dialect) or waits


def _plain(dialect: Dialect) -> str:
    return _NEW_MESSAGE if dialect.exec_trans_type else ""


def _accepted(order: OrderAccepted, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    more = _plain(dialect)
    if order.terms or order.link:
        more += terms_text(order.terms, dialect)
        if held := _not_working(order, dialect):
            more += held
        elif order.order_type in _STOPS:
            more += dialect.optional(636, "N")
    return _order_report(order, exec_id, "0", transact_time, "", more, dialect)


def _commission(fee: int) -> str:
    """The fee of one execution as an absolute amount, CommType(13) 3. A rebate is below 0."""
    return f"12={'-' if fee < 0 else ''}{price_text(abs(fee))}\x0113=3\x01" if fee else ""


def _executed(fill: OrderExecuted, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    more = f"32={fill.last_qty}\x0131={price_text(fill.last_price)}\x01{_commission(fill.fee)}"
    if dialect.exec_trans_type:
        exec_type = "1" if fill.leaves_qty else "2"
        more = _NEW_MESSAGE + more
        return _order_report(fill, exec_id, exec_type, transact_time, "", more, dialect)
    last_liquidity = _LAST_LIQUIDITY[fill.liquidity]
    more += f"{dialect.match_number_tag}={fill.match_number}\x01"
    if last_liquidity <= dialect.highest_last_liquidity:
        more += f"851={last_liquidity}\x01"
    return _order_report(fill, exec_id, "F", transact_time, "", more, dialect)


def _executed_away(
    fill: OrderExecutedAway, exec_id: int, transact_time: str, dialect: Dialect
) -> str:
    """A fill at the venue LastMkt(30). It has no match number."""
    more = f"{_plain(dialect)}32={fill.last_qty}\x0131={price_text(fill.last_price)}\x01"
    more += f"30={fill.venue}\x01{_commission(fill.fee)}{dialect.optional(851, _ROUTED_OUT)}"
    in_4_2 = "2" if fill.ord_status == OrdStatus.FILLED else "1"
    exec_type = in_4_2 if dialect.exec_trans_type else "F"
    return _order_report(fill, exec_id, exec_type, transact_time, "", more, dialect)


def _cancel_pending(
    pending: CancelPending, exec_id: int, transact_time: str, dialect: Dialect
) -> str:
    orig = pending.cl_ord_id if pending.request else ""
    cl_ord_id = pending.request or pending.cl_ord_id
    pending = pending._replace(cl_ord_id=cl_ord_id, ord_status=_PENDING_CANCEL)
    more = f"{_plain(dialect)}58=The order ends when the other venues have answered\x01"
    return _order_report(pending, exec_id, str(_PENDING_CANCEL), transact_time, orig, more, dialect)


def _busted(busted: ExecutionBusted, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    """Trade Cancel, in 4.2 by ExecTransType(20). ExecRefID(19) is the ExecID of the trade's
    report."""
    more = f"19={busted.execution_seq}\x0132={busted.last_qty}\x01"
    more += f"31={price_text(busted.last_price)}\x01{_commission(busted.fee)}"
    text = "The exchange has busted the trade; its quantity is not restored to the order"
    if busted.venue:
        more += f"30={busted.venue}\x01"
        text = f"The fill at {busted.venue} is busted; its quantity is not restored to the order"
    if busted.is_corrected:
        text = f"The fill at {busted.venue} is corrected; the next report has the right values"
    more += f"58={text}\x01"
    if dialect.exec_trans_type:
        more = _CANCEL_MESSAGE + more
        exec_type = status_text(busted.ord_status)
        return _order_report(busted, exec_id, exec_type, transact_time, "", more, dialect)
    if not busted.venue:
        more += f"{dialect.match_number_tag}={busted.match_number}\x01"
    return _order_report(busted, exec_id, _TRADE_CANCEL, transact_time, "", more, dialect)


def _canceled(canceled: OrderCanceled, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    text = CANCEL_TEXTS[canceled.reason]
    more = f"58={text}\x01" if text else ""
    if canceled.prevented:
        _, _, _, self_trade_action = canceled.prevented
        more = f"378={dialect.self_trade_reasons[self_trade_action]}\x01{more}"
    elif canceled.reason == CancelReason.HALTED:
        more = f"378={dialect.halt_reason}\x01{more}"
    elif canceled.reason == CancelReason.CORPORATE_ACTION:
        more = f"378={_CORPORATE_ACTION}\x01{more}"
    elif canceled.reason in _UNSOLICITED:
        more = f"378={dialect.unsolicited_reason}\x01{more}"
    more = _plain(dialect) + more
    exec_type = status_text(canceled.ord_status)
    orig = canceled.orig_cl_ord_id
    return _order_report(canceled, exec_id, exec_type, transact_time, orig, more, dialect)


def status_text(ord_status: int) -> str:
    """OrdStatus(39), which is also the ExecType(150) of an order's final report."""
    return _EXPIRED if ord_status == OrdStatus.EXPIRED else str(ord_status)


def _replaced(order: OrderReplaced, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    more = _plain(dialect)
    if order.terms or order.link:
        more += terms_text(order.terms, dialect) + _not_working(order, dialect)
    if dialect.replaced_status and order.ord_status == OrdStatus.NEW:
        order = order._replace(ord_status=dialect.replaced_status)
    return _order_report(order, exec_id, "5", transact_time, order.orig_cl_ord_id, more, dialect)


def _modified(
    order: OrderModified | OrderReduced, exec_id: int, transact_time: str, dialect: Dialect
) -> str:
    """An OUCH client reduced the order or changed its kind of sale."""
    return _order_report(order, exec_id, "5", transact_time, "", _plain(dialect), dialect)


def _reduced(order: OrderReduced, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    """Self-trade prevention, the position, another order of the list or the client reduced the
    order."""
    if order.prevented:
        text = CANCEL_TEXTS[CancelReason.SELF_TRADE]
    elif order.reason:
        text = CANCEL_TEXTS[CancelReason(order.reason)]
    elif order.link:
        text = "The order has been reduced with another order of its list"
    else:
        return _modified(order, exec_id, transact_time, dialect)
    more = f"{_plain(dialect)}378={_PARTIAL_DECLINE}\x0158={text}\x01"
    return _order_report(order, exec_id, _RESTATED, transact_time, "", more, dialect)


def _triggered(order: OrderTriggered, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    """A stop order is a market or limit order from now on."""
    more = _plain(dialect)
    if dialect.triggered == _RESTATED:
        more += f"378={dialect.unsolicited_reason}\x01"
    more += f"{dialect.optional(636, 'Y')}58=A trade has triggered the stop order\x01"
    return _order_report(order, exec_id, dialect.triggered, transact_time, "", more, dialect)


def _activated(order: OrderActivated, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    """An exit is no longer held. A stop order still waits for its trigger."""
    more = _plain(dialect)
    if dialect.triggered == _RESTATED:
        more += f"378={dialect.unsolicited_reason}\x01"
    more += dialect.optional(636, "N" if order.order_type in _STOPS else "Y")
    more += "58=The entry has got its shares, so the order is active\x01"
    return _order_report(order, exec_id, dialect.triggered, transact_time, "", more, dialect)


def _restated(order: OrderRestated, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    """An iceberg displays its next part."""
    shown_qty = order.shown_qty
    more = f"{_plain(dialect)}378={dialect.refresh_reason}\x01"
    more += dialect.optional(1138, shown_qty)
    more += f"58={shown_qty} shares are displayed now, last in the queue of their price\x01"
    return _order_report(order, exec_id, _RESTATED, transact_time, "", more, dialect)


def _adjusted(order: OrderAdjusted, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    """A corporate action has changed the order, or a triggered stop starts or stops waiting."""
    cause = order.cause
    reason, text = dialect.unsolicited_reason, "The stop-loss enters the book with its limit"
    if cause == AdjustmentCause.WAITS:
        text = "The stop-loss stays open, and waits for shares within the price band"
    elif cause == AdjustmentCause.DIVIDEND:
        reason, text = _CORPORATE_ACTION, "The prices of the order are adjusted for a dividend"
    elif cause == AdjustmentCause.SPLIT:
        reason, text = _CORPORATE_ACTION, "The prices and the open shares are adjusted for a split"
    more = f"{_plain(dialect)}378={reason}\x0158={text}\x01"
    return _order_report(order, exec_id, _RESTATED, transact_time, "", more, dialect)


def _delayed(order: OrderDelayed, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    """An order that could trade waits under fair access."""
    wait = "end of its batch" if order.is_batched else "delay of this instrument"
    more = f"{_plain(dialect)}378={dialect.unsolicited_reason}\x01{dialect.optional(636, 'N')}"
    more += f"58=The order could trade at once, and waits for the {wait}\x01"
    return _order_report(order, exec_id, _RESTATED, transact_time, "", more, dialect)


def _released(order: OrderReleased, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    more = f"{_plain(dialect)}378={dialect.unsolicited_reason}\x01{dialect.optional(636, 'Y')}"
    more += "58=The order has waited, and enters the book now\x01"
    return _order_report(order, exec_id, _RESTATED, transact_time, "", more, dialect)


def _rejected(rejected: OrderRejected, exec_id: int, transact_time: str, dialect: Dialect) -> str:
    text = reject_text(rejected.reason, Facts(rejected.found, rejected.limit, rejected.symbol))
    if rejected.failed_order:
        text = f"The list is rejected because of {rejected.failed_order}: {text}"
    elif rejected.reason == RejectReason.INVALID_PRICE and rejected.order_type == _MARKET:
        text = f"Price(44) {money(rejected.price)} on a market order: leave it out"
    code = dialect.ord_rej_reason(rejected.reason)
    more = f"{_plain(dialect)}103={code}\x0158={text}\x01"
    return _order_report(rejected, exec_id, "8", transact_time, "", more, dialect)


def _status(order: OrderStatusReported | OrderListed, at: _Occasion, more: str) -> str:
    exec_type = "I"
    if at.dialect.exec_trans_type:
        exec_type = status_text(order.ord_status)
        more = _STATUS_MESSAGE + more
    return _order_report(order, _NO_EXEC_ID, exec_type, at.transact_time, "", more, at.dialect)


def _no_order(asked: OrderFields, at: _Occasion, name: str, more: str) -> str:
    """A status report without an order. `name` is the requested ClOrdID(11)."""
    exec_type, transaction = ("8", _STATUS_MESSAGE) if at.dialect.exec_trans_type else ("I", "")
    name_text = f"11={name}\x01" if name else ""
    symbol, side = asked.symbol, asked.side
    return (
        f"37={NO_ORDER_ID}\x01{name_text}17={_NO_EXEC_ID}\x01{transaction}150={exec_type}\x01"
        f"39={asked.ord_status}\x01{more}55={symbol or NO_SYMBOL}\x0154={side or _UNDISCLOSED}\x01"
        f"38=0\x01151=0\x0114=0\x016=0\x0160={at.transact_time}\x01"
    )


def _status_reported(order: OrderStatusReported, at: _Occasion) -> Message:
    name = order.cl_ord_id
    note = at.notes.take(f"D{name}")
    if order.order_id:
        more = terms_text(order.terms, at.dialect) + _waiting_exit(order, at.dialect)
        body = _status(order, at, more)
    else:
        text = note or f"ClOrdID(11) {name} matches no order that this session can still query"
        body = _no_order(order, at, name, f"103=5\x0158={text}\x01")
    request_id = at.notes.take(f"I{name}")
    return EXECUTION_REPORT, f"{body}790={request_id}\x01" if request_id else body


def _listed(listed: OrderListed, at: _Occasion) -> Message:
    """One order of the answer to an OrderMassStatusRequest(AF). An answer that is joined from
    several partitions has the total -1 until all have answered."""
    total = f"911={listed.total}\x01" if listed.total >= 0 else ""
    is_last = "N" if listed.remaining else "Y"
    more = f"584={listed.request_id}\x01{total}912={is_last}\x01"
    if listed.order_id:
        if listed.terms:
            more = terms_text(listed.terms, at.dialect) + _waiting_exit(listed, at.dialect) + more
        return EXECUTION_REPORT, _status(listed, at, more)
    further = "further " if listed.total else ""
    if listed.account and not listed.total:
        more += f"103={at.dialect.ord_rej_reason(RejectReason.UNKNOWN_ACCOUNT)}\x01"
        more += f"58={foreign_account_text(listed.account)}\x01"
    else:
        more += f"58=No {further}open order of this session matches the request\x01"
    return EXECUTION_REPORT, _no_order(listed, at, "", more)


_NOTE_APPLIES: Final = frozenset(
    (RejectReason.INVALID_QUANTITY, RejectReason.INVALID_PRICE, RejectReason.ORDER_MISMATCH)
)
"""The rejections that a note can explain: see requests.py."""


def _cancel_rejected(refused: CancelRejected, at: _Occasion) -> Message:
    text = at.notes.take(f"9{refused.cl_ord_id}")
    if not text or refused.reason not in _NOTE_APPLIES:
        facts = Facts(refused.found, refused.limit, refused.symbol, refused.orig_cl_ord_id)
        text = reject_text(refused.reason, facts)
    account = f"1={refused.account}\x01" if refused.account else ""
    return ORDER_CANCEL_REJECT, (
        f"37={refused.order_id or NO_ORDER_ID}\x0111={refused.cl_ord_id}\x01"
        f"41={refused.orig_cl_ord_id}\x0139={status_text(refused.ord_status)}\x01{account}"
        f"60={at.transact_time}\x01434={refused.response_to}\x01"
        f"102={at.dialect.cxl_rej_reason(refused.reason)}\x0158={text}\x01"
        f"{echo_text(refused.memo, at.dialect, ORDER_CANCEL_REJECT)}"
    )


def _mass_canceled(canceled: OrdersCanceled, at: _Occasion) -> Message:
    """The reports of the orders follow it."""
    asked = _ORDERS_OF_SYMBOL if canceled.symbol else _ALL_ORDERS
    result = f"531={asked}\x01533={canceled.canceled}\x01"
    if canceled.reason:
        text = reject_text(canceled.reason, Facts(canceled.found, canceled.limit, canceled.symbol))
        code = 1 if canceled.reason == RejectReason.UNKNOWN_SYMBOL else 99
        result = f"531=0\x01532={code}\x0158={text}\x01"
    symbol = f"55={canceled.symbol}\x01" if canceled.symbol else ""
    side = f"54={canceled.side}\x01" if canceled.side else ""
    head = mass_cancel_head(str(at.event_seq), canceled.cl_ord_id, asked, at.dialect)
    return ORDER_MASS_CANCEL_REPORT, f"{head}{result}{symbol}{side}60={at.transact_time}\x01"


def mass_cancel_head(report_id: str, cl_ord_id: str, asked: int | str, dialect: Dialect) -> str:
    """The first fields of every OrderMassCancelReport(r). `asked` is MassCancelRequestType(530)."""
    return f"11={cl_ord_id}\x0137={report_id}\x01{dialect.optional(1369, report_id)}530={asked}\x01"


LIST_STATUS: Final = "N"
_LIST_STATUS_TYPES: Final[dict[int, int]] = {ListOccasion.ENTERED: 1, ListOccasion.ENDED: 5}
_RESPONSE: Final = 2  # ListStatusType(429) of the other occasions
_EXECUTING, _CANCELING, _ALL_DONE, _LIST_REJECTED = 3, 4, 6, 7  # ListOrderStatus(431)
_OTHER, _UNKNOWN_ID = 0, 1  # BusinessRejectReason(380)


def _list_status(listed: ListReported, at: _Occasion) -> Message:
    """A repeated ListID(66) gets the status of the first list, which may still be open."""
    note = at.notes.take(f"E{listed.list_id}")
    if not listed.orders:
        return _unknown_list(listed, note)
    members = [ListMember(*each) for each in listed.orders]
    live, text = [each for each in members if each.leaves_qty], ""
    if live:
        status = _CANCELING if all(each.is_canceling for each in live) else _EXECUTING
    else:
        status = _LIST_REJECTED if members[0].ord_status == OrdStatus.REJECTED else _ALL_DONE
    if listed.occasion == ListOccasion.REPEATED:
        text = (
            "ListID(66) is already used, so no order was entered. This is the status of the "
            "original list"
        )
    elif status == _LIST_REJECTED:
        text = "The list was rejected; the ExecutionReports of its orders have the reason"
    elif status == _CANCELING:
        text = "The list ends when the other venues have answered"
    elif listed.occasion == ListOccasion.CANCEL_REQUESTED:
        text = "Too late to cancel: all orders of the list have ended"
    body = f"66={listed.list_id}\x01429={_LIST_STATUS_TYPES.get(listed.occasion, _RESPONSE)}\x01"
    body += f"82=1\x01431={status}\x0183=1\x01" + (f"444={text}\x01" if text else "")
    body += f"60={at.transact_time}\x0168={len(members)}\x0173={len(members)}\x01"
    return LIST_STATUS, body + "".join(_list_member(each, at.dialect) for each in members)


def _list_member(order: ListMember, dialect: Dialect) -> str:
    status = _PENDING_CANCEL if order.is_canceling else status_text(order.ord_status)
    waits = dialect.optional(636, "N") if order.is_waiting else ""
    return (
        f"11={order.cl_ord_id}\x0114={order.cum_qty}\x0139={status}\x01{waits}"
        f"151={order.leaves_qty}\x0184={order.quantity - order.cum_qty - order.leaves_qty}\x01"
        f"6={average_text(order.cum_value, order.cum_qty)}\x01"
    )


def _unknown_list(listed: ListReported, note: str | None) -> Message:
    """BusinessMessageReject(j), because a ListStatus(N) needs at least one order."""
    msg_type, reason = "M" if listed.occasion == ListOccasion.QUERIED else "K", _UNKNOWN_ID
    single = "OrderStatusRequest(H)" if msg_type == "M" else "OrderCancelRequest(F)"
    text = (
        f"ListID(66) {listed.list_id} matches no open or recent list of this session. For a list "
        f"without ContingencyType(1385), send {single} for each order"
    )
    if listed.occasion == ListOccasion.REPEATED:
        msg_type, reason = "E", _OTHER
        text = reject_text(RejectReason.DUPLICATE_LIST_ID, Facts(listed.list_id))
    elif note:
        msg_type, text = "E", note
    head = f"45={listed.msg_seq_num}\x01372={msg_type}\x01379={listed.list_id}\x01"
    return "j", f"{head}380={reason}\x0158={text}\x01"


SECURITY_LIST: Final = "y"
SECURITY_STATUS: Final = "f"
TRADING_SESSION_STATUS: Final = "h"
MARKET_DATA_SNAPSHOT: Final = "W"
MARKET_DATA_REQUEST_REJECT: Final = "Y"

_BID, _OFFER, _TRADE = "0", "1", "2"
_OPENING, _HIGH, _LOW, _AVERAGE, _VOLUME = "4", "7", "8", "9", "B"
ENTRY_TYPES: Final = {
    _BID: "bid",
    _OFFER: "offer",
    _TRADE: "the last trade",
    _OPENING: "opening price",
    _HIGH: "highest",
    _LOW: "lowest",
    _AVERAGE: "VWAP",
    _VOLUME: "volume of the day",
}
"""Supported MDEntryType(269) values of a MarketDataRequest(V)."""
"""TradingSessionID(336) of the only trading session, the day."""

_NO_INSTRUMENT: Final = 2  # SecurityRequestResult(560)
_SECURITY_TRADING_STATUS: Final = {
    TradingState.CLOSED: 18,  # not available for trading
    TradingState.HALTED: 2,
    TradingState.TRADING: 17,  # ready to trade
    TradingState.PRE_OPEN: 21,
    TradingState.OPENING_AUCTION: 22,  # opening rotation
    TradingState.CLOSING_AUCTION: 5,  # price indication
    TradingState.AUCTION_CALL: 5,
    TradingState.EMERGENCY_CLOSED: 18,
}
_UNKNOWN_SECURITY: Final = 20
_ROUND_LOT: Final = 2  # LotType(1093)
_UNKNOWN_SYMBOL: Final = 0  # MDReqRejReason(281)


def _security_list(listed: InstrumentsListed, at: _Occasion) -> Message:
    """A long list comes in several messages."""
    body = f"320={listed.request_id}\x01322={at.event_seq}\x01"
    if not listed.rows:
        return SECURITY_LIST, f"{body}560={_NO_INSTRUMENT}\x01"
    is_last = "N" if listed.remaining else "Y"
    body += f"560=0\x01393={listed.total}\x01893={is_last}\x01146={len(listed.rows)}\x01"
    where = f"partition {at.event_seq // SHARD_NUMBERS}" if at.notes.names_partitions else ""
    for symbol, _, lot_size, tick_size, _, _ in listed.rows:
        tick = format_price(tick_size)
        body += f"55={symbol}\x01{security_desc(at.notes.names.get(symbol, ''))}"
        if at.dialect.defines(1205):  # groups for ticks and lots
            body += f"1205=1\x011206=0\x011208={tick}\x01"
            body += f"1234=1\x011093={_ROUND_LOT}\x011231={lot_size}\x01"
            body += where and f"58={where}\x01"
        else:
            body += f"561={lot_size}\x0158=tick {tick}{where and ', '}{where}\x01"
    return SECURITY_LIST, body


def _security_status(status: InstrumentStatusReported, at: _Occasion) -> Message:
    body = f"324={status.request_id}\x0155={status.symbol}\x01"
    if status.is_known:
        code = _SECURITY_TRADING_STATUS[TradingState(status.trading_state)]
        body += f"326={at.dialect.code(326, code)}\x01"
        day = DayStatistics(status.day)
        if day.trade_count:
            body += f"332={format_price(day.high_price)}\x01333={format_price(day.low_price)}\x01"
        if status.last_price:
            body += f"31={format_price(status.last_price)}\x01"
        body += f"60={at.transact_time}\x01"
        text = f"price band {format_price(status.band_low)} to {format_price(status.band_high)}"
    else:
        body += f"326={_UNKNOWN_SECURITY}\x01"
        text = f"Symbol(55) {status.symbol} is not listed here"
    return SECURITY_STATUS, f"{body}58={text}\x01" if at.dialect.security_status_text else body


def instrument_counts(status: MarketStatusReported) -> tuple[int, ...]:
    """The number of instruments in each TradingState, in the order of the states."""
    return (
        status.closed,
        status.halted,
        status.trading,
        status.pre_open,
        status.opening_auction,
        status.closing_auction,
        status.auction_call,
        status.emergency_closed,
    )


def _trading_session_status(status: MarketStatusReported, at: _Occasion) -> Message:
    code, text = session_status(instrument_counts(status))
    body = f"335={status.request_id}\x01336={TRADING_SESSION}\x01340={code}\x0158={text}\x01"
    return TRADING_SESSION_STATUS, body


def _emergency(closed: EmergencyClosed, at: _Occasion) -> Message:
    what = f"Symbol(55) {closed.symbol}" if closed.symbol else "Every symbol"
    line = "Open orders are canceled and new orders are rejected until the exchange reopens it"
    return news(f"{what} is closed in an emergency", line)


def _book(book: BookReported, at: _Occasion) -> Message:
    """The requested entries, or a rejection."""
    asked = at.notes.take(f"W{book.request_id}:{book.symbol}")
    if not book.is_known:
        text = f"Symbol(55) {book.symbol} is not listed here"
        return market_data_reject(book.request_id, _UNKNOWN_SYMBOL, text)
    entries = [
        (side, f"270={format_price(price)}\x01271={quantity}\x01346={orders}\x01290={position}")
        for side, levels in ((_BID, book.bids), (_OFFER, book.asks))
        for position, (price, quantity, orders) in enumerate(levels, start=1)
    ]
    if book.last_price:
        entries.append((_TRADE, f"270={format_price(book.last_price)}"))
    day = DayStatistics(book.day)
    if day.trade_count:
        entries += [
            (_OPENING, f"270={format_price(day.open_price)}"),
            (_HIGH, f"270={format_price(day.high_price)}"),
            (_LOW, f"270={format_price(day.low_price)}"),
            (_AVERAGE, f"270={format_price(day.value // day.volume)}"),
            (_VOLUME, f"271={day.volume}"),
        ]
    rows = [f"269={kind}\x01{row}\x01" for kind, row in entries if asked is None or kind in asked]
    has_time = at.dialect.snapshot_time and at.notes.has_extension_packs
    time = f"779={at.transact_time}\x01" if has_time else ""
    head = f"262={book.request_id}\x0155={book.symbol}\x01{time}268={len(rows)}\x01"
    return MARKET_DATA_SNAPSHOT, head + "".join(rows)


def market_data_reject(request_id: str, reason: int, text: str) -> Message:
    """MarketDataRequestReject(Y)."""
    return MARKET_DATA_REQUEST_REJECT, f"262={request_id}\x01281={reason}\x0158={text}\x01"


def _status_of_copy(rejected: OrderRejected, at: _Occasion) -> Message:
    """A PossResend copy of a known order gets its status (FIX, order state changes, F.1.b)."""
    order = OrderStatusReported(
        int(EventKind.ORDER_STATUS_REPORTED),
        rejected.owner,
        rejected.cl_ord_id,
        rejected.order_id,
        rejected.account,
        rejected.symbol,
        rejected.side,
        rejected.order_type,
        rejected.time_in_force,
        rejected.quantity,
        rejected.price,
        rejected.cum_qty,
        rejected.leaves_qty,
        rejected.cum_value,
        rejected.ord_status,
        rejected.order_reference_number,
        link=rejected.link,
        echo=rejected.memo,
    )
    more = ""
    if rejected.link:
        more = terms_text(rejected.terms, at.dialect) + _not_working(order, at.dialect)
    return EXECUTION_REPORT, _status(order, at, more)


_OrderReport: TypeAlias = Callable[[Event, int, str, Dialect], str]
_OtherReport: TypeAlias = Callable[[Event, _Occasion], Message]


def _of_order[Record: wire.EventRecord](
    event_class: Callable[..., Record], report: Callable[[Record, int, str, Dialect], str]
) -> _OrderReport:
    """A report that takes the plain event. The type checker compares the class with `report`."""
    return lambda event, exec_id, time, dialect: report(
        wire.read(event_class, event), exec_id, time, dialect
    )


def _of[Record: wire.EventRecord](
    event_class: Callable[..., Record], report: Callable[[Record, _Occasion], Message]
) -> _OtherReport:
    """The same for the other events."""
    return lambda event, at: report(wire.read(event_class, event), at)


def _news_of[Record: wire.EventRecord](
    event_class: Callable[..., Record], report: Callable[[Record], Message]
) -> _OtherReport:
    """The same for a News(B), which depends on the event alone."""
    return lambda event, at: report(wire.read(event_class, event))


ORDER_REPORTS: Final[dict[int, _OrderReport]] = {
    EventKind.ORDER_ACCEPTED: _of_order(OrderAccepted, _accepted),
    EventKind.ORDER_EXECUTED: _of_order(OrderExecuted, _executed),
    EventKind.ORDER_EXECUTED_AWAY: _of_order(OrderExecutedAway, _executed_away),
    EventKind.CANCEL_PENDING: _of_order(CancelPending, _cancel_pending),
    EventKind.ORDER_CANCELED: _of_order(OrderCanceled, _canceled),
    EventKind.EXECUTION_BUSTED: _of_order(ExecutionBusted, _busted),
    EventKind.ORDER_REPLACED: _of_order(OrderReplaced, _replaced),
    EventKind.ORDER_REDUCED: _of_order(OrderReduced, _reduced),
    EventKind.ORDER_MODIFIED: _of_order(OrderModified, _modified),
    EventKind.ORDER_TRIGGERED: _of_order(OrderTriggered, _triggered),
    EventKind.ORDER_ACTIVATED: _of_order(OrderActivated, _activated),
    EventKind.ORDER_RESTATED: _of_order(OrderRestated, _restated),
    EventKind.ORDER_ADJUSTED: _of_order(OrderAdjusted, _adjusted),
    EventKind.ORDER_DELAYED: _of_order(OrderDelayed, _delayed),
    EventKind.ORDER_RELEASED: _of_order(OrderReleased, _released),
    EventKind.ORDER_REJECTED: _of_order(OrderRejected, _rejected),
}
"""The events in the life of an order: each gives the body of an ExecutionReport(8)."""

_OTHERS: Final[dict[int, _OtherReport]] = {
    EventKind.ORDER_STATUS_REPORTED: _of(OrderStatusReported, _status_reported),
    EventKind.ORDER_LISTED: _of(OrderListed, _listed),
    EventKind.LIST_REPORTED: _of(ListReported, _list_status),
    EventKind.CANCEL_REJECTED: _of(CancelRejected, _cancel_rejected),
    EventKind.ORDERS_CANCELED: _of(OrdersCanceled, _mass_canceled),
    EventKind.INSTRUMENTS_LISTED: _of(InstrumentsListed, _security_list),
    EventKind.INSTRUMENT_STATUS_REPORTED: _of(InstrumentStatusReported, _security_status),
    EventKind.MARKET_STATUS_REPORTED: _of(MarketStatusReported, _trading_session_status),
    EventKind.BOOK_REPORTED: _of(BookReported, _book),
    EventKind.EMERGENCY_CLOSED: _of(EmergencyClosed, _emergency),
    EventKind.POSITION_LISTED: _of(
        PositionListed, lambda listed, at: positions(listed, at.event_seq, at.transact_time)
    ),
    EventKind.ACCOUNT_REPORTED: _of(
        AccountReported, lambda account, at: collateral(account, at.event_seq)
    ),
    EventKind.BOOKING_REPORTED: _news_of(BookingReported, booking_news),
    EventKind.STATUS_SET: _news_of(StatusSet, status_news),
    EventKind.ACCOUNT_CALLED: _news_of(AccountCalled, call_news),
    EventKind.CALL_ENDED: _news_of(CallEnded, call_ended_news),
    EventKind.LIQUIDATION_ORDERED: _news_of(LiquidationOrdered, liquidation_news),
    EventKind.LIMIT_NEARED: _news_of(LimitNeared, limit_news),
    EventKind.ALLOCATION_ANSWERED: _of(
        AllocationAnswered, lambda answer, at: allocation_ack(answer, at.transact_time, at.dialect)
    ),
}
REPORTED_KINDS: Final = frozenset((*ORDER_REPORTS, *_OTHERS))
"""The events that are reported to a client."""
_REJECTED: Final = int(EventKind.ORDER_REJECTED)


def application_message(
    event: Event, event_seq: int, transact_time: str, dialect: Dialect, notes: Notes
) -> Message:
    """The message of an event of REPORTED_KINDS with the number `event_seq`, which happened at
    `transact_time`."""
    if event[0] == _REJECTED and notes.copies:
        rejected = wire.read(OrderRejected, event)
        if rejected.cl_ord_id in notes.copies and rejected.order_id:
            return _status_of_copy(rejected, _Occasion(event_seq, transact_time, dialect, notes))
    report = ORDER_REPORTS.get(event[0])
    if report is not None:
        return EXECUTION_REPORT, report(event, event_seq, transact_time, dialect)
    return _OTHERS[event[0]](event, _Occasion(event_seq, transact_time, dialect, notes))
