"""A basket: a NewOrderList(E) without ContingencyType(1385), whose orders are independent.

The gateway enters each order as a NewOrderSingle(D) with the ListID(66) in its memo. The exchange
keeps no list, so each fragment of a basket stands alone.

Exactly once: a crash may separate the commands of one message, and the nodes remember only the
highest MsgSeqNum of a session. The commands of a basket therefore carry none. Until a later message
is in the log, or the store has all answers, the client is asked for the basket again. Its ClOrdIDs
then decide: a new one is entered, and a used one gets the status of its order.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.linked_orders import unsupported_instruction
from replicated_exchange.gateway.fix.application.reports import EXECUTION_REPORT, LIST_STATUS
from replicated_exchange.gateway.fix.application.requests import (
    MAX_ID_LENGTH,
    REQUESTS,
    Answer,
    Outcome,
    Sender,
    order_rejected,
    query,
    refusal_of_age,
    third_party_text,
    translate,
)
from replicated_exchange.gateway.fix.application.terms import OTHER_REASON, Refusal
from replicated_exchange.oms import wire
from replicated_exchange.oms.attribution import FIX_MEMO, LONGEST_FIX_MEMO
from replicated_exchange.oms.commands import Command, CommandKind, FullEnterOrder, QueryOrder
from replicated_exchange.protocols.fix import FixMessage, encode_body, parse_quantity
from replicated_exchange.protocols.fix_dictionary import FIX44

NEW_ORDER_LIST: Final = "E"
MAX_ORDERS: Final = 100
"""In one message. They enter the queue at once, and no other session's request can pass them."""
_NEW_ORDER_SINGLE: Final = "D"
_ACK: Final = 1  # ListStatusType(429)
_RECEIVED: Final = 2  # ListOrderStatus(431)
_PENDING_NEW: Final = "A"  # OrdStatus(39)
_OF_A_COPY: Final = "This list may be a copy; the ExecutionReports have the state of its orders"
_LONG_MEMO: Final = (
    "The fields that describe the order leave no room for its ListID(66): send fewer"
)


class BasketOrder(FixMessage):
    """One order of a basket, as a NewOrderSingle(D). `place` counts from 1 in its message."""

    __slots__ = ("place",)

    def __init__(self, entry: FixMessage, place: int) -> None:
        values = [_NEW_ORDER_SINGLE if tag == 35 else value for tag, value in entry.fields]
        super().__init__(entry.tags, values, entry.is_plain)
        self.place = place


def is_basket(order_list: FixMessage) -> bool:
    return order_list.get(1385) is None


def is_copy(message: FixMessage) -> bool:
    """Whether a basket, or that of an order, has PossDupFlag(43) or PossResend(97)."""
    return "Y" in (message.get(43), message.get(97))


def read_orders(basket: FixMessage, sender: Sender) -> list[BasketOrder] | str:
    """The orders of a validated basket; or Text(58) of the reason why none is entered."""
    entries = basket.entries(11, with_head=True)
    if text := unsupported_instruction(basket):
        return text
    if not 0 < len(entries) <= MAX_ORDERS:
        advice = "send a larger list in fragments, each with its ListID(66) and TotNoOrders(68)"
        return f"NoOrders(73) is {len(entries)}, and 1 to {MAX_ORDERS} are allowed; {advice}"
    if (parse_quantity(basket.get(68) or "") or 0) < len(entries):
        return "TotNoOrders(68) is less than NoOrders(73); it counts the orders of all fragments"
    if text := third_party_text(basket, sender):
        return text
    # An ExecutionReport could not repeat such a value.
    limits = {66: MAX_ID_LENGTH, **dict(REQUESTS[_NEW_ORDER_SINGLE][1])}
    for tag, value in basket.fields:
        if tag in limits and len(value) > limits[tag]:
            found = f"{FIX44.field_name(tag)} has {len(value)} characters"
            return f"{found}, at most {limits[tag]} are allowed"
    # Engines that sort by tag put the ListID first, but it may also follow the orders.
    return [BasketOrder(_with_list_id(e, basket), place) for place, e in enumerate(entries, 1)]


def _with_list_id(entry: FixMessage, basket: FixMessage) -> FixMessage:
    if entry.get(66) is not None:
        return entry
    return FixMessage((*entry.tags, 66), (*entry.values, basket.get(66) or ""), entry.is_plain)


def acknowledgement(
    basket: FixMessage, orders: list[BasketOrder], now: str, dialect: Dialect
) -> Answer:
    """The ListStatus(N) that precedes the ExecutionReports of these orders."""
    get = basket.get
    fields: list[tuple[int, object]] = [(66, get(66)), (429, _ACK), (82, 1), (431, _RECEIVED)]
    fields += [(83, 1), *([(444, _OF_A_COPY)] if is_copy(basket) else [])]
    fields += [(60, now), (68, get(68))]
    if get(893) is not None and dialect.defines(893):
        fields.append((893, get(893)))
    fields.append((73, len(orders)))
    for order in orders:
        quantity = parse_quantity(order.get(38) or "") or 0
        fields += [(11, order.get(11)), (14, 0), (39, _PENDING_NEW), (151, quantity)]
        fields += [(84, 0), (6, 0)]
    return Answer(LIST_STATUS, encode_body(fields))


def translate_order(order: FixMessage, seq: int, now: str, sender: Sender) -> Outcome:
    """The Handler of a BasketOrder."""
    assert isinstance(order, BasketOrder), f"{order} is of no basket"
    if order.get(40) is None:
        return _rejected(order, seq, now, sender, "OrdType(40) is missing")
    name = order.get(11) or ""
    if stale := refusal_of_age(order, now, sender):
        # The original may have entered this order, so only the nodes can say that it has not.
        outcome = query(order, seq, now, sender)
        if not isinstance(outcome, Answer):
            sender.notes.add(f"D{name}", stale.text)
    else:
        outcome = translate(order, seq, now, _sender_of(order, sender))
    if isinstance(outcome, Answer):
        return _in_list(outcome, order)
    (command,) = outcome
    if command[0] == CommandKind.QUERY_ORDER:
        return (wire.read(QueryOrder, command)._replace(msg_seq_num=0),)
    entered = _with_memo(wire.read(FullEnterOrder, command), order)
    if entered is None:
        return _rejected(order, seq, now, sender, _LONG_MEMO)
    if is_copy(order):
        sender.notes.copies[name] = seq
    return (entered,)


def _with_memo(command: FullEnterOrder, order: BasketOrder) -> Command | None:
    """The command of an order with its ListID(66), and without a MsgSeqNum; None if too long."""
    memo = (command.memo or FIX_MEMO) + f"66={order.get(66)}\x01".encode("latin-1")
    if len(memo) > LONGEST_FIX_MEMO:
        return None
    return wire.trimmed(command._replace(msg_seq_num=0, memo=memo))


def refusal_text(message: FixMessage, why: str) -> str:
    """Text(58) for a basket, or an order of one, that cannot be passed on at present."""
    if message.get(43) == "Y":
        advice = "Send it again later with PossResend(97)=Y"
        return f"{why}; this copy was not entered, but the original may have been. {advice}"
    return f"{why}; the request was not entered. Send it again later"


def not_entered(order: BasketOrder, seq: int, now: str, sender: Sender, why: str) -> Answer:
    """The rejection of an order that cannot be passed on at present."""
    return _rejected(order, seq, now, sender, refusal_text(order, why))


def _rejected(order: BasketOrder, seq: int, now: str, sender: Sender, text: str) -> Answer:
    return rejected(order, seq, now, sender, Refusal(OTHER_REASON, text))


def rejected(order: BasketOrder, seq: int, now: str, sender: Sender, refusal: Refusal) -> Answer:
    """The gateway's own rejection of one order."""
    return _in_list(order_rejected(order, seq, now, _sender_of(order, sender), refusal), order)


def _sender_of(order: BasketOrder, sender: Sender) -> Sender:
    """The rejections of one message need ExecIDs(17) that differ."""
    return sender._replace(exec_id_prefix=f"{sender.exec_id_prefix}{order.place}.")


def _in_list(answer: Answer, order: BasketOrder) -> Answer:
    """A rejection with the ListID(66)."""
    field = f"66={order.get(66)}\x01"
    if answer.msg_type != EXECUTION_REPORT:
        return answer
    return answer._replace(body=answer.body + field)
