"""TradeCaptureReport(AE) and TradeCaptureReportRequestAck(AQ).

A report describes one side of a trade, and follows from the event of that side alone. It therefore
cannot name the counterparty. TradeReportID(571) is the number of the event, as is ExecID(17) here
and in the ExecutionReport.
"""

from __future__ import annotations

from enum import IntEnum
from functools import cache
from typing import Final

from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.echoes import echoed_fields
from replicated_exchange.gateway.fix.application.instruments import NO_SYMBOL
from replicated_exchange.gateway.fix.application.terms import MIDPOINT_BOOK
from replicated_exchange.gateway.fix.application.texts import Message
from replicated_exchange.gateway.price_texts import price_text
from replicated_exchange.oms.events import (
    EventKind,
    ExecutionBusted,
    OrderExecuted,
    OrderExecutedAway,
)
from replicated_exchange.oms.events.codes import ADDING, REMOVING
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.terms import Terms
from replicated_exchange.protocols.fix import FixMessage, encode_body, format_utc_timestamp
from replicated_exchange.protocols.fix_tables import parse_layout, tags_of
from replicated_exchange.protocols.fix_validation import FixDictionary

type Trade = OrderExecuted | OrderExecutedAway | ExecutionBusted
TRADE_KINDS: Final = (
    int(EventKind.ORDER_EXECUTED),
    int(EventKind.ORDER_EXECUTED_AWAY),
    int(EventKind.EXECUTION_BUSTED),
)

TRADE_CAPTURE_REPORT: Final = "AE"
_NO_SIDES: Final = 552
SUCCESSFUL, OTHER_RESULT = 0, 99  # TradeRequestResult(749)
_NEW: Final = "487=0\x01856=0\x01"  # TradeReportTransType, TradeReportType
_CANCEL: Final = "487=1\x01856=6\x01"
_AGGRESSOR: Final = dict.fromkeys(ADDING, "N") | dict.fromkeys(REMOVING, "Y")


class RequestStatus(IntEnum):
    """TradeRequestStatus(750)."""

    ACCEPTED = 0
    COMPLETED = 1
    REJECTED = 2


def request_ack(
    request: FixMessage,
    status: RequestStatus,
    result: int = SUCCESSFUL,
    text: str = "",
    count: int | None = None,
) -> Message:
    """An answer to a request. `count` is the number of reports in its snapshot."""
    get = request.get
    fields = [
        (568, get(568)),
        (569, get(569)),
        (263, get(263)),
        (748, count),
        (749, result),
        (750, int(status)),
        (55, get(55) or NO_SYMBOL),  # some dictionaries of FIX 4.4 require an instrument
        (58, text or None),
    ]
    return "AQ", encode_body([(tag, value) for tag, value in fields if value is not None])


def exec_type_of(trade: Trade) -> str:
    """ExecType(150)."""
    return "H" if isinstance(trade, ExecutionBusted) else "F"


def report_body(trade: Trade, event_seq: int, time_ns: int, date: int, dialect: Dialect) -> str:
    """The fields of a report that do not depend on the request."""
    is_bust = isinstance(trade, ExecutionBusted)
    body = f"571={event_seq}\x01{_CANCEL if is_bust else _NEW}150={exec_type_of(trade)}\x01"
    if isinstance(trade, ExecutionBusted):
        body += f"572={trade.execution_seq}\x01"
    if trade.match_number:
        body += f"880={trade.match_number}\x01{dialect.optional(1003, trade.match_number)}"
    body += f"17={event_seq}\x01570=N\x0155={trade.symbol}\x01"
    body += f"32={trade.last_qty}\x0131={price_text(trade.last_price)}\x01{_last_market(trade)}"
    body += f"75={date}\x0160={format_utc_timestamp(time_ns)}\x01"
    return f"{body}552=1\x01{_side_entry(trade, dialect)}"


def _last_market(trade: Trade) -> str:
    """LastMkt(30) of a fill at another venue or in the midpoint book."""
    if not isinstance(trade, OrderExecuted) and trade.venue:
        return f"30={trade.venue}\x01"
    return f"30={MIDPOINT_BOOK}\x01" if Terms(*trade.terms).in_midpoint_book else ""


def _side_entry(trade: Trade, dialect: Dialect) -> str:
    """The entry of NoSides(552), with the fields that describe the order and have a place there."""
    fields = [(54, str(trade.side)), (37, str(trade.order_id)), (11, trade.cl_ord_id)]
    fields.append((1, trade.account))
    list_id = Link(*trade.link).list_id if trade.link else ""
    if list_id:
        fields.append((66, list_id))
    if trade.fee:
        fields += [(12, f"{'-' if trade.fee < 0 else ''}{price_text(abs(trade.fee))}"), (13, "3")]
    if isinstance(trade, OrderExecuted) and trade.liquidity in _AGGRESSOR:
        fields.append((1057, _AGGRESSOR[trade.liquidity]))
    own = dict(fields)
    echoed = echoed_fields(trade.echo, dialect, TRADE_CAPTURE_REPORT)
    fields += [(tag, value) for tag, value in echoed if tag not in own]
    # The fields of a group have a fixed sequence, which differs between the versions.
    places = _places_in_a_side(dialect.dictionary)
    known = [(tag, value) for tag, value in fields if tag in places]
    return encode_body(sorted(known, key=lambda field: places[field[0]]))


@cache
def _places_in_a_side(dictionary: FixDictionary) -> dict[int, int]:
    """The fields of an inner group all have the place of that group."""
    layout = parse_layout(dictionary.tables.messages[TRADE_CAPTURE_REPORT])
    side = next(field.members for field in layout if field.tag == _NO_SIDES)
    return {tag: place for place, field in enumerate(side) for tag in tags_of((field,))}
