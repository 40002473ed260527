"""Translates FIX application messages to commands; translate() selects the handler.

The gateway rejects a value that no command can carry, except in a replace or cancel:
OrderCancelReject(9) must report the order's status, which only the cluster knows. Such a value
becomes NOT_REPRESENTABLE, the state machine rejects it, and a note keeps Text(58) until the
rejection arrives.

Market queries pass through the log like orders, so each answer describes a definite point between
the client's orders. They are answered once; continuous updates come from the ITCH feed.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import tzinfo
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.gateway.fix.application.accounts import (
    COLLATERAL_ACK,
    NOT_SUPPORTED,
    POSITIONS_ACK,
    collateral_refused,
    positions_refused,
)
from replicated_exchange.gateway.fix.application.allocations import (
    Rejection,
    read_allocation,
    rejected,
)
from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.echoes import echo_text
from replicated_exchange.gateway.fix.application.instruments import (
    MAX_NAME_LENGTH,
    NO_SYMBOL,
    Isins,
    named_symbol,
    symbol_of,
)
from replicated_exchange.gateway.fix.application.linked_orders import arranged, read_entries
from replicated_exchange.gateway.fix.application.open_requests import MAX_SYMBOLS, Notes
from replicated_exchange.gateway.fix.application.order_fields import (
    CFI_CODE,
    COMMON_SHARES,
    CURRENCIES,
    ON_BEHALF_OF,
    REFUSED,
    RESTATING,
    SECURITY_EXCHANGE,
    USUAL_VALUES,
    memo_of,
    refusal_of_size,
)
from replicated_exchange.gateway.fix.application.reports import (
    ENTRY_TYPES,
    EXECUTION_REPORT,
    NO_ORDER_ID,
    ORDER_MASS_CANCEL_REPORT,
    SECURITY_LIST,
    market_data_reject,
    mass_cancel_head,
)
from replicated_exchange.gateway.fix.application.terms import (
    A_PRICE,
    DESTINATIONS,
    INCORRECT_QUANTITY,
    OTHER_REASON,
    SHARES,
    SIDES,
    TERM_TAGS,
    TOO_LATE_TO_ENTER,
    USE_A_SIDE,
    Refusal,
    not_supported,
    read_terms,
)
from replicated_exchange.gateway.fix.application.texts import NOT_REPRESENTABLE
from replicated_exchange.matching.types import OrderType, TimeInForce
from replicated_exchange.oms import wire
from replicated_exchange.oms.attribution import LONGEST_FIX_MEMO, RESENT_MEMO
from replicated_exchange.oms.commands import (
    SAME_SIDE,
    SAME_TIME_IN_FORCE,
    CancelList,
    Command,
    CommandKind,
    FullCancelOrder,
    FullCancelOrders,
    FullEnterLinkedOrders,
    FullEnterOrder,
    FullQueryAccount,
    FullQueryOrders,
    FullQueryPositions,
    FullReplaceOrder,
    Leg,
    QueryBook,
    QueryInstruments,
    QueryInstrumentStatus,
    QueryList,
    QueryMarketStatus,
    QueryOrder,
)
from replicated_exchange.oms.identifiers import DEFAULT_CURRENCY
from replicated_exchange.oms.queries.trading_session import unknown_session
from replicated_exchange.oms.terms import SAME_AT_MIDPOINT, Terms
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixMessage,
    encode_body,
    parse_fix_price,
    parse_quantity,
    parse_utc_timestamp,
)
from replicated_exchange.protocols.fix_dictionary import FIX44
from replicated_exchange.protocols.fix_validation import printable

BUSINESS_MESSAGE_REJECT: Final = "j"
REJECTS: Final = frozenset(("3", BUSINESS_MESSAGE_REJECT))
"""Logged but not answered, or both sides would keep rejecting each other's rejects."""
MAX_ID_LENGTH: Final = 64

OTHER: Final = 0  # BusinessRejectReason(380)
UNSUPPORTED_MESSAGE: Final = 3
NOT_AVAILABLE: Final = 4
CONDITIONAL_FIELD_MISSING: Final = 5
NOT_AUTHORIZED: Final = 6

_REQUEST_NAMES: Final = (66, 11, 584, 262, 320, 324, 335, 710, 909)
"""The tags that identify a request, for BusinessRejectRefID(379). A list's ID precedes the IDs of
its orders."""


class Answer(NamedTuple):
    """An application message that the gateway sends by itself."""

    msg_type: str
    body: str


class Sender(NamedTuple):
    """The session that sent a message, and its FIX version.

    `exec_id_prefix` and the MsgSeqNum form the ExecID(17) of a report that has no event; it is
    unique and reproducible. `zone` is the market's time zone. A resent order must have been first
    sent at most `max_resent_order_age_s` ago and not before `day_began_ns`, the start of the
    trading day (0: unknown).
    """

    session: str
    account: str
    exec_id_prefix: str
    dialect: Dialect
    zone: tzinfo
    max_resent_order_age_s: int
    day_began_ns: int
    notes: Notes
    currency: str = DEFAULT_CURRENCY
    isins: Isins = Isins()


Outcome: TypeAlias = tuple[Command, ...] | Answer
"""The result of a message: commands, or an answer from the gateway."""

Handler: TypeAlias = Callable[[FixMessage, int, str, Sender], Outcome]
"""(message, its MsgSeqNum, TransactTime(60) of an answer, sender) -> Outcome."""


def business_reject(message: FixMessage, seq: int, reason: int, text: str) -> Answer:
    """BusinessMessageReject(j)."""
    fields: list[tuple[int, object]] = [(45, seq), (372, message.msg_type)]
    tags = (70,) if message.msg_type == "J" else _REQUEST_NAMES  # an order may have an AllocID, too
    named = next((value for tag in tags if (value := message.get(tag))), None)
    # Unsupported messages are not validated. A truncated ID could match another request.
    if named and len(named) <= MAX_ID_LENGTH and named.isascii() and named.isprintable():
        fields.append((379, named))
    return Answer(BUSINESS_MESSAGE_REJECT, encode_body([*fields, (380, reason), (58, text)]))


def _too_long(message: FixMessage, seq: int, tag: int, value: str, limit: int) -> Answer:
    found = f"{FIX44.field_name(tag)} has {len(value)} characters"
    return business_reject(message, seq, OTHER, f"{found}, at most {limit} are allowed")


def missing_id_reject(message: FixMessage, seq: int, tag: int) -> Answer:
    """Reject a request that identifies its order by OrderID(37) alone, as FIX 5.0 allows. `tag` is
    the required field."""
    text = f"{FIX44.field_name(tag)} is missing; OrderID(37) alone is not sufficient"
    return business_reject(message, seq, CONDITIONAL_FIELD_MISSING, text)


_ENTER: Final = int(CommandKind.ENTER_ORDER)
_REPLACE: Final = int(CommandKind.REPLACE_ORDER)
_CANCEL: Final = int(CommandKind.CANCEL_ORDER)
_QUERY: Final = int(CommandKind.QUERY_ORDER)
_EX_DESTINATION: Final = 100
_CHECKED: Final = REFUSED | RESTATING | {_EX_DESTINATION}
"""The fields that are refused unless they have the value of `_usual`."""
_CHECKED_IN_ALLOCATIONS: Final = _CHECKED - {64, 336, 625}
"""In an allocation, SettlDate(64) and the trading session only report what the client expects."""
_POSS_DUP_FLAG: Final = 43
_POSS_RESEND: Final = 97
_NOT_PLAIN: Final = _CHECKED | TERM_TAGS | {_POSS_DUP_FLAG}
_MANUAL: Final = "3"
"""HandlInst(21) of a manual order."""
_LIMITED: Final = (int(OrderType.LIMIT), int(OrderType.STOP_LIMIT))
_DAY: Final = int(TimeInForce.DAY)
_AT_THE_CLOSE: Final = int(TimeInForce.AT_THE_CLOSE)
_OF_AN_EARLIER_DAY: Final = (
    "TransactTime(60) is before this trading day, so this copy was not entered. The first order "
    "may have traded: check the reports of its day before you send a new order"
)


class _Asked(NamedTuple):
    """The order of a D or G, or one order of an E."""

    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    """0: the order has none."""
    terms: Terms | None


def enter(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """NewOrderSingle(D)."""
    get = message.get
    asked = _asked(message, now, sender, _DAY)
    if isinstance(asked, Refusal):
        return order_rejected(message, seq, now, sender, asked)
    memo = _memo_of_order(message, message)
    if memo and _is_of_an_earlier_day(message, sender):  # every copy has a memo
        sender.notes.add(f"D{get(11)}", _OF_AN_EARLIER_DAY)
        return query(message, seq, now, sender)
    if refusal := refusal_of_size(message, memo):
        return order_rejected(message, seq, now, sender, refusal)
    command = FullEnterOrder(
        _ENTER,
        sender.session,
        seq,
        account=get(1) or sender.account,
        cl_ord_id=get(11) or "",
        symbol=asked.symbol,
        side=asked.side,
        order_type=asked.order_type,
        time_in_force=asked.time_in_force,
        quantity=asked.quantity,
        price=asked.price,
        terms=None if asked.terms is None else tuple(asked.terms),
        memo=memo,
    )
    return (wire.trimmed(command),)


def enter_list(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """NewOrderList(E): a bracket, an OCO or an OTO."""
    entries = read_entries(message)
    if isinstance(entries, str):
        return business_reject(message, seq, OTHER, entries)
    legs = []
    for entry in entries:
        name, memo = entry.get(11) or "", _memo_of_order(entry, message)
        for tag, limit in REQUESTS["D"][1]:
            if len(value := entry.get(tag) or "") > limit:
                return _too_long(message, seq, tag, value, limit)
        asked = _asked(entry, now, sender, _DAY)
        if entry.get(40) is None:
            asked = Refusal(OTHER_REASON, "OrdType(40) is missing")
        asked = refusal_of_size(entry, memo) or asked
        if isinstance(asked, Refusal):
            return business_reject(message, seq, OTHER, f"ClOrdID(11) {name}: {asked.text}")
        leg = Leg(
            cl_ord_id=name,
            account=entry.get(1) or sender.account,
            symbol=asked.symbol,
            side=asked.side,
            order_type=asked.order_type,
            time_in_force=asked.time_in_force,
            quantity=asked.quantity,
            price=asked.price,
            terms=tuple(asked.terms or ()),
            memo=memo,
        )
        legs.append(leg)
    if _is_of_an_earlier_day(message, sender):
        sender.notes.add(f"E{message.get(66)}", _OF_AN_EARLIER_DAY)
        return query_list(message, seq, now, sender)
    if message.get(_POSS_RESEND) == "Y":
        sender.notes.copies.update(dict.fromkeys((leg.cl_ord_id for leg in legs), seq))
    order_class, arranged_legs = arranged(message, legs)
    command = FullEnterLinkedOrders(
        int(CommandKind.ENTER_LINKED_ORDERS),
        sender.session,
        seq,
        list_id=message.get(66) or "",
        order_class=order_class,
        legs=arranged_legs,
        is_late=0,
        is_reported=True,
    )
    return (wire.trimmed(command),)


def query_list(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """ListStatusRequest(M)."""
    return (QueryList(int(CommandKind.QUERY_LIST), sender.session, seq, message.get(66) or ""),)


def cancel_list(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """ListCancelRequest(K)."""
    return (CancelList(int(CommandKind.CANCEL_LIST), sender.session, seq, message.get(66) or ""),)


def _memo_of_order(order: FixMessage, message: FixMessage) -> bytes:
    """The memo of a D, or of one order of an E; empty if it needs none."""
    memo = memo_of(order)
    if "Y" not in (message.get(_POSS_RESEND), message.get(_POSS_DUP_FLAG)):
        return memo
    marked = RESENT_MEMO + memo[1:]
    return marked if len(marked) <= LONGEST_FIX_MEMO else memo


def _asked(message: FixMessage, now: str, sender: Sender, default_time: int) -> _Asked | Refusal:
    """Parse the order in a D or G, or return why no command can carry it. `default_time` is the
    time in force of a message without TimeInForce(59)."""
    get = message.get
    dialect = sender.dialect
    side = SIDES.get(get(54) or "")
    order_type = dialect.order_types.get(get(40) or "")
    time_text = get(59)
    time_in_force = dialect.times_in_force.get(time_text) if time_text else default_time
    terms = None
    is_plain = not message.has_any(_NOT_PLAIN)
    if not is_plain:
        if refusal := refusal_of_age(message, now, sender):
            return refusal
        for tag, found in message.fields:
            is_unusual = tag in _CHECKED and found != _usual(tag, message, sender)
            if is_unusual and tag != _EX_DESTINATION:
                return not_supported(tag, found, "leave it out")
            if is_unusual and found not in DESTINATIONS:
                return not_supported(
                    tag, found, f"leave it out, or use {' or '.join(DESTINATIONS)}"
                )
    symbol = symbol_of(message, sender.isins)
    if isinstance(symbol, Refusal):
        return symbol
    if get(21) == _MANUAL:
        return not_supported(21, _MANUAL, "use 1 or 2 (automated)")
    if side is None:
        return not_supported(54, get(54), USE_A_SIDE)
    if order_type is None:
        order_type = dialect.types_at_the_close.get(get(40) or "")
        if order_type is None:
            supported = (*dialect.order_types, *dialect.types_at_the_close)
            return not_supported(40, get(40), f"use {' '.join(supported)}")
        if time_text and time_in_force:
            return not_supported(59, get(59), f"use 0 with OrdType(40) {get(40)}")
        time_in_force = _AT_THE_CLOSE
    elif time_in_force is None:
        return not_supported(59, get(59), f"use {' '.join(dialect.times_in_force)}")
    if not is_plain:
        reading = read_terms(
            message, order_type, sender.zone, is_tolerant=bool(dialect.custom_tags)
        )
        if isinstance(reading, Refusal):
            return reading
        order_type, terms = reading
    quantity_text, price_text = get(38), get(44)
    if quantity_text is None:
        return Refusal(INCORRECT_QUANTITY, "OrderQty(38) is missing")
    if (quantity := parse_quantity(quantity_text)) is None:
        return Refusal(INCORRECT_QUANTITY, f"OrderQty(38) {quantity_text[:40]} is not {SHARES}")
    price: int | None
    if price_text is None:
        if order_type in _LIMITED:
            return Refusal(OTHER_REASON, f"Price(44) is missing; OrdType(40) {get(40)} needs one")
        price = 0
    elif (price := parse_fix_price(price_text)) is None:
        return Refusal(OTHER_REASON, f"Price(44) {price_text[:40]} is not {A_PRICE}")
    return _Asked(symbol, side, order_type, time_in_force, quantity, price, terms)


def _is_of_an_earlier_day(message: FixMessage, sender: Sender) -> bool:
    """Whether a copy was first sent before this trading day, which has freed its ID. It is answered
    as a status request, so an order that is still known is not reported as rejected."""
    if "Y" not in (message.get(_POSS_RESEND), message.get(_POSS_DUP_FLAG)):
        return False
    first_sent_ns = parse_utc_timestamp(message.get(60) or "")
    return first_sent_ns is not None and first_sent_ns < sender.day_began_ns


def refusal_of_age(message: FixMessage, now: str, sender: Sender) -> Refusal | None:
    """Reject a resent order that is stale, or was meant for an earlier trading day."""
    if message.get(_POSS_DUP_FLAG) != "Y":
        return None
    original = message.get(122) or ""
    first_sent_ns = parse_utc_timestamp(original) or 0
    now_ns = parse_utc_timestamp(now)
    assert now_ns is not None, f"{now} is not a timestamp"
    max_age_s = sender.max_resent_order_age_s
    if first_sent_ns < now_ns - max_age_s * NS_PER_SECOND:
        limit, how = f"more than {max_age_s} s ago", ""
    elif first_sent_ns < sender.day_began_ns:
        limit, how = "before this trading day", " with PossResend(97)=Y"
    else:
        return None
    text = f"OrigSendingTime(122) {original} is {limit}; the order was not entered. Send it again"
    return Refusal(TOO_LATE_TO_ENTER, text + how)


def _usual(tag: int, message: FixMessage, sender: Sender) -> str | None:
    """The only accepted value of a field in _CHECKED; None if it has none."""
    if tag in CURRENCIES:
        return sender.currency
    if tag in (_EX_DESTINATION, SECURITY_EXCHANGE):
        return message.get(56)
    if tag == CFI_CODE and (message.get(tag) or "").startswith(COMMON_SHARES):
        return message.get(tag)
    return USUAL_VALUES.get(tag)


def order_rejected(
    message: FixMessage, seq: int, now: str, sender: Sender, refusal: Refusal
) -> Answer:
    """ExecutionReport of an order that did not become a command."""
    get = message.get
    echoed = [
        (tag, value) for tag in (38, 40, 44, 99, 59, 126, 432) if (value := get(tag)) is not None
    ]
    fields: list[tuple[int, object]] = [
        (37, NO_ORDER_ID),
        (11, get(11)),
        (17, f"{sender.exec_id_prefix}{seq}"),
        *([(20, "0")] if sender.dialect.exec_trans_type else []),
        (150, "8"),
        (39, "8"),
        (1, get(1) or sender.account),
        (55, named_symbol(message, sender.isins)),
        (54, get(54)),
        *echoed,
        (103, sender.dialect.code(103, refusal.ord_rej_reason)),
        (58, refusal.text),
        (151, 0),
        (14, 0),
        (6, 0),
        (60, now),
    ]
    memo = memo_of(message)
    echo = "" if refusal_of_size(message, memo) else echo_text(memo, sender.dialect)
    return Answer(EXECUTION_REPORT, encode_body(fields) + echo)


def replace(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """OrderCancelReplaceRequest(G)."""
    get = message.get
    if get(41) is None:
        return missing_id_reject(message, seq, 41)
    cl_ord_id = get(11) or ""
    asked = _asked(message, now, sender, SAME_TIME_IN_FORCE)
    memo = memo_of(message)
    if refusal := refusal_of_size(message, memo):
        asked, memo = refusal, b""
    if isinstance(asked, Refusal):
        sender.notes.add(f"9{cl_ord_id}", asked.text)
        asked = _not_representable(message, sender)
    terms = asked.terms
    if terms and terms.in_midpoint_book and not message.has_any(TERM_TAGS):
        terms = SAME_AT_MIDPOINT
    command = FullReplaceOrder(
        _REPLACE,
        sender.session,
        seq,
        cl_ord_id=cl_ord_id,
        orig_cl_ord_id=get(41) or "",
        symbol=asked.symbol,
        side=asked.side,
        order_type=asked.order_type,
        time_in_force=asked.time_in_force,
        quantity=asked.quantity,
        price=asked.price,
        terms=None if terms is None else tuple(terms),
        order_id=_given_order_id(message),
        memo=memo,
        account=_named_account(message),
    )
    return (wire.trimmed(command),)


def _not_representable(message: FixMessage, sender: Sender) -> _Asked:
    """A replace that the state machine will reject; its other fields follow the message."""
    get = message.get
    types = {**sender.dialect.order_types, **sender.dialect.types_at_the_close}
    order_type = types.get(get(40) or "", 0)
    time_in_force = sender.dialect.times_in_force.get(get(59) or "", SAME_TIME_IN_FORCE)
    side = SIDES.get(get(54) or "", 0)
    kind = named_symbol(message, sender.isins), side, order_type, time_in_force
    return _Asked(*kind, NOT_REPRESENTABLE, NOT_REPRESENTABLE, None)


def cancel(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """OrderCancelRequest(F)."""
    get = message.get
    if get(41) is None:
        return missing_id_reject(message, seq, 41)
    side = SAME_SIDE if get(54) is None else SIDES.get(get(54) or "", 0)
    if side == 0:
        sender.notes.add(f"9{get(11)}", not_supported(54, get(54), USE_A_SIDE).text)
    memo = memo_of(message)
    if refusal_of_size(message, memo):  # a cancel must not fail for what describes it
        memo = b""
    command = FullCancelOrder(
        _CANCEL,
        sender.session,
        seq,
        cl_ord_id=get(11) or "",
        orig_cl_ord_id=get(41) or "",
        symbol=named_symbol(message, sender.isins),
        side=side,
        order_id=_given_order_id(message),
        memo=memo,
        account=_named_account(message),
    )
    return (wire.trimmed(command),)


def _named_account(message: FixMessage) -> str:
    """Account(1) as the optional last field of a command, which the exchange judges. No account has
    a name that is long enough to be cut."""
    return (message.get(1) or "")[:MAX_NAME_LENGTH]


def _given_order_id(message: FixMessage) -> str:
    """The optional OrderID(37) beside OrigClOrdID(41); "" if absent."""
    said = message.get(37) or ""
    return "" if said == NO_ORDER_ID else said


def query(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """OrderStatusRequest(H)."""
    get = message.get
    if get(11) is None:
        return missing_id_reject(message, seq, 11)
    side = SIDES.get(get(54) or "", 0)
    if side == 0:
        return business_reject(message, seq, OTHER, not_supported(54, get(54), USE_A_SIDE).text)
    sender.notes.add(f"I{get(11)}", get(790) or "")
    symbol = named_symbol(message, sender.isins)
    return (QueryOrder(_QUERY, sender.session, seq, get(11) or "", symbol, side),)


_SIDES_OF_MANY: Final = {"1": 1, "2": 2, "5": 2, "6": 2}
"""Side(54) of a mass request: all kinds of sale count as one side."""
_OF_SYMBOL: Final = "1"  # MassCancelRequestType(530), MassStatusReqType(585)
_ALL: Final = "7"
_TYPE_NOT_SUPPORTED, _OTHER_REASON = 0, 99  # MassCancelRejectReason(532)
_SNAPSHOT: Final = "0"  # SubscriptionRequestType(263)
_POSITIONS: Final = "0"  # PosReqType(724)
_LIST_OF_SYMBOL, _LIST_OF_ALL = "0", "4"  # SecurityListRequestType(559)
_INVALID_LIST_REQUEST: Final = 1  # SecurityRequestResult(560)
# MDReqRejReason(281)
_TOO_MUCH, _NO_SUBSCRIPTION, _BAD_DEPTH, _NO_SINGLE_ORDERS, _BAD_ENTRY_TYPE = 2, 4, 5, 7, 8
_MAX_DEPTH_DIGITS: Final = 9


def cancel_orders(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """OrderMassCancelRequest(q)."""
    cl_ord_id, scope = message.get(11) or "", message.get(530)
    choice = _choice(message, 530, sender)
    if isinstance(choice, str):
        report_id = f"{sender.exec_id_prefix}{seq}"
        head = mass_cancel_head(report_id, cl_ord_id, scope or _ALL, sender.dialect)
        code = _TYPE_NOT_SUPPORTED if scope not in (_OF_SYMBOL, _ALL) else _OTHER_REASON
        body = f"{head}531=0\x01532={code}\x0158={choice}\x0160={now}\x01"
        return Answer(ORDER_MASS_CANCEL_REPORT, body)
    symbol, side = choice
    kind = int(CommandKind.CANCEL_ORDERS)
    account = _named_account(message)
    command = FullCancelOrders(kind, sender.session, seq, cl_ord_id, symbol, side, account)
    return (wire.trimmed(command),)


def query_orders(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """OrderMassStatusRequest(AF)."""
    choice = _choice(message, 585, sender)
    if isinstance(choice, str):
        return business_reject(message, seq, OTHER, choice)
    symbol, side = choice
    command = FullQueryOrders(
        int(CommandKind.QUERY_ORDERS),
        sender.session,
        seq,
        request_id=message.get(584) or "",
        symbol=symbol,
        side=side,
        after_order_id=0,
        account=_named_account(message),
    )
    return (wire.trimmed(command),)


def _choice(message: FixMessage, tag: int, sender: Sender) -> tuple[str, int] | str:
    """The symbol and side that a mass request selects ("" and 0: all), or why it is not supported.
    `tag` is the field with its scope."""
    scope, symbol, side = message.get(tag), _optional_symbol(message, sender), message.get(54)
    if scope not in (_OF_SYMBOL, _ALL):
        return not_supported(tag, scope, "use 1 (orders of a symbol) or 7 (all orders)").text
    if scope == _OF_SYMBOL and not symbol:
        return f"{FIX44.field_name(tag)} 1 needs a Symbol(55)"
    if side is not None and side not in _SIDES_OF_MANY:
        return not_supported(54, side, "leave it out, or use 1 (buy) or 2 (sell)").text
    return symbol if scope == _OF_SYMBOL else "", 0 if side is None else _SIDES_OF_MANY[side]


def _optional_symbol(message: FixMessage, sender: Sender) -> str:
    """Empty if a request names no instrument."""
    symbol = named_symbol(message, sender.isins)
    return (message.get(55) or "") if symbol == NO_SYMBOL else symbol


def query_instruments(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """SecurityListRequest(x)."""
    get = message.get
    symbol = _optional_symbol(message, sender) if get(559) == _LIST_OF_SYMBOL else ""
    if not (symbol or get(559) == _LIST_OF_ALL) or _subscription(message):
        response = f"{sender.exec_id_prefix}{seq}"
        body = f"320={get(320)}\x01322={response}\x01560={_INVALID_LIST_REQUEST}\x01"
        return Answer(SECURITY_LIST, body)
    kind = int(CommandKind.QUERY_INSTRUMENTS)
    return (QueryInstruments(kind, sender.session, seq, get(320) or "", symbol),)


def query_instrument_status(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """SecurityStatusRequest(e)."""
    if text := _subscription(message):
        return business_reject(message, seq, OTHER, text)
    kind = int(CommandKind.QUERY_INSTRUMENT_STATUS)
    symbol = _optional_symbol(message, sender)
    return (QueryInstrumentStatus(kind, sender.session, seq, message.get(324) or "", symbol),)


def query_market_status(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """TradingSessionStatusRequest(g)."""
    get = message.get
    if text := _subscription(message) or unknown_session(get(336)):
        return business_reject(message, seq, OTHER, text)
    kind = int(CommandKind.QUERY_MARKET_STATUS)
    return (QueryMarketStatus(kind, sender.session, seq, get(335) or ""),)


def _subscription(message: FixMessage) -> str:
    """Text(58) if a query asks for more than a snapshot, else ""."""
    said = message.get(263)
    return "" if said in (None, _SNAPSHOT) else not_supported(263, said, "use 0 (snapshot)").text


def query_books(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """MarketDataRequest(V): one snapshot for each symbol."""
    get = message.get
    request_id = get(262) or ""
    symbols = list(dict.fromkeys(named_symbol(each, sender.isins) for each in message.entries(55)))
    if len(longest := max(symbols, key=len, default="")) > MAX_NAME_LENGTH:
        return _too_long(message, seq, 55, longest, MAX_NAME_LENGTH)
    entry_types = [value for tag, value in message.fields if tag == 269]
    depth = get(264) or ""
    reason = _TOO_MUCH
    if text := _subscription(message):
        reason = _NO_SUBSCRIPTION
    elif not depth.isdigit() or len(depth) > _MAX_DEPTH_DIGITS:
        reason, text = _BAD_DEPTH, f"MarketDepth(264) {depth} is not a number of levels (0: all)"
    elif get(266) == "N":
        reason = _NO_SINGLE_ORDERS
        text = not_supported(266, "N", "the ITCH feed has individual orders").text
    elif not ENTRY_TYPES.keys() >= set(entry_types):
        reason = _BAD_ENTRY_TYPE
        known = ", ".join(f"{entry_type} ({what})" for entry_type, what in ENTRY_TYPES.items())
        text = f"MDEntryType(269) may be {known}"
    elif len(symbols) > MAX_SYMBOLS:
        text = f"NoRelatedSym(146): {len(symbols)} symbols, at most {MAX_SYMBOLS} are allowed"
    if text:
        return Answer(*market_data_reject(request_id, reason, text))
    for symbol in symbols:
        sender.notes.add(f"W{request_id}:{symbol}", "".join(entry_types))
    kind = int(CommandKind.QUERY_BOOK)
    levels = int(depth)
    return tuple(
        QueryBook(kind, sender.session, seq, request_id, symbol, levels) for symbol in symbols
    )


def query_positions(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """RequestForPositions(AN)."""
    get = message.get
    text = _subscription(message)
    if get(724) != _POSITIONS:
        text = not_supported(724, get(724), "use 0").text
    if text:
        names = f"{sender.exec_id_prefix}{seq}", get(710) or "", get(1) or "", get(581) or ""
        return Answer(POSITIONS_ACK, positions_refused(*names, NOT_SUPPORTED, text))
    command = FullQueryPositions(
        int(CommandKind.QUERY_POSITIONS),
        sender.session,
        seq,
        request_id=get(710) or "",
        symbol=_optional_symbol(message, sender) if get(55) else "",
        account=_further_account(message, sender),
    )
    return (wire.trimmed(command),)


def query_collateral(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """CollateralInquiry(BB)."""
    get = message.get
    inquiry_id, text = get(909) or "", _subscription(message)
    if text:
        return Answer(COLLATERAL_ACK, collateral_refused(inquiry_id, text))
    kind = int(CommandKind.QUERY_ACCOUNT)
    account = _further_account(message, sender)
    return (wire.trimmed(FullQueryAccount(kind, sender.session, seq, inquiry_id, account)),)


def _further_account(message: FixMessage, sender: Sender) -> str:
    return "" if message.get(1) == sender.account else _named_account(message)


def allocate(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """AllocationInstruction(J)."""
    symbol = symbol_of(message, sender.isins)
    found: Command | Rejection
    if isinstance(symbol, Refusal):
        found = Rejection.of(symbol)
    else:
        found = read_allocation(message, seq, sender.session, symbol)
    for tag, value in message.fields:
        if tag in _CHECKED_IN_ALLOCATIONS and value != _usual(tag, message, sender):
            found = Rejection.of(not_supported(tag, value, "leave it out"))
            break
    if isinstance(found, Rejection):
        names = message.get(70) or "", message.get(75) or ""
        return Answer(*rejected(*names, now, found, sender.dialect))
    return (found,)


def _lengths(*tags: int) -> tuple[tuple[int, int], ...]:
    """These tags with their limits in a command: Symbol(55), Account(1), or else an ID."""
    return tuple((tag, MAX_NAME_LENGTH if tag in (55, 1) else MAX_ID_LENGTH) for tag in tags)


REQUESTS: Final[dict[str, tuple[Handler, tuple[tuple[int, int], ...]]]] = {
    "D": (enter, _lengths(11, 55, 1)),
    "E": (enter_list, _lengths(66)),
    "F": (cancel, _lengths(11, 41, 37, 55)),
    "G": (replace, _lengths(11, 41, 37, 55, 1)),
    "H": (query, _lengths(11, 790, 55)),
    "K": (cancel_list, _lengths(66)),
    "M": (query_list, _lengths(66)),
    "q": (cancel_orders, _lengths(11, 55)),
    "AF": (query_orders, _lengths(584, 55)),
    "V": (query_books, _lengths(262)),
    "x": (query_instruments, _lengths(320, 55)),
    "e": (query_instrument_status, _lengths(324, 55)),
    "g": (query_market_status, _lengths(335)),
    "AN": (query_positions, _lengths(710, 55, 1)),
    "BB": (query_collateral, _lengths(909, 1)),
    "J": (allocate, _lengths(70, 72, 55)),
}
"""The MsgTypes that become commands."""
_THIRD_PARTY: Final = (115, 128)  # OnBehalfOfCompID, DeliverToCompID
_MARKS: Final = frozenset((*_THIRD_PARTY, _POSS_RESEND))


def third_party_text(message: FixMessage, sender: Sender) -> str:
    """Text(58) if a request is from or for another firm. Some venues want the member's own name in
    OnBehalfOfCompID(115), so a tolerant session only keeps that field."""
    for tag in _THIRD_PARTY:
        is_kept = tag == ON_BEHALF_OF and sender.dialect.custom_tags
        if (value := message.get(tag)) is not None and not is_kept:
            found = f"{FIX44.field_name(tag)} {printable(value)}"
            return f"{found}: third-party routing is not supported"
    return ""


def translate(message: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """Translate a validated message; the arguments are those of a Handler. Returns no command for a
    message in REJECTS."""
    get, msg_type = message.get, message.msg_type
    if msg_type not in REQUESTS:
        if msg_type in REJECTS:
            return ()
        taken = " ".join(filter(sender.dialect.dictionary.supports, (*REQUESTS, "AD", "AR")))
        text = f"MsgType(35)={msg_type} is not supported; this session accepts {taken}"
        return business_reject(message, seq, UNSUPPORTED_MESSAGE, text)
    handler, lengths = REQUESTS[msg_type]
    for tag, limit in lengths:
        if (value := get(tag)) is not None and len(value) > limit:
            return _too_long(message, seq, tag, value, limit)
    if message.has_any(_MARKS):
        if msg_type == "D" and get(_POSS_RESEND) == "Y":
            sender.notes.copies[get(11) or ""] = seq
        if text := third_party_text(message, sender):
            return business_reject(message, seq, OTHER, text)
    return handler(message, seq, now, sender)
