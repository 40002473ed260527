"""The trades that a TradeCaptureReportRequest(AD) selects.

A field that would narrow the answer is followed or refused, never ignored: a client that reconciles
must not take other trades for those that it has asked for.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.gateway.fix.application.instruments import NO_SYMBOL, Isins, symbol_of
from replicated_exchange.gateway.fix.application.terms import not_supported
from replicated_exchange.gateway.fix.capture.messages import (
    OTHER_RESULT,
    Trade,
    exec_type_of,
)
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import ExecutionBusted
from replicated_exchange.protocols import fix50sp2_tables
from replicated_exchange.protocols.fix import FixMessage, parse_utc_timestamp
from replicated_exchange.protocols.fix_tables import parse_layout
from replicated_exchange.protocols.fix_validation import FixDictionary, printable

_BAD_INSTRUMENT, _BAD_PARTIES, _BAD_TYPE = 1, 3, 8  # TradeRequestResult(749)
_ALL_OR_MATCHED: Final = ("0", "1")  # TradeRequestType(569)
_CUSTOMER_ACCOUNT: Final = "24"  # PartyRole(452)
_SIDES: Final = {"1": (1,), "2": (2, 5, 6), "5": (5,), "6": (6,)}
_EXEC_TYPES: Final = ("F", "H")
_FOLLOWED: Final = frozenset((
    568, 569, 263, 55, 48, 22, 54, 1, 453, 448, 447, 452, 37, 11, 17, 571, 880, 1003, 150, 580, 75,
    60, 58, 354, 355,
))  # fmt: skip
_OF_EVERY_TRADE: Final = {573: "0", 828: "0", 442: "1", 725: "0", 167: "CS", 460: "5"}
"""Values that hold for all trades: matched, regular, single, sent on this session, in shares."""
_ENVELOPE: Final = frozenset(
    each.tag
    for field in parse_layout(f"{fix50sp2_tables.TABLES.header} {fix50sp2_tables.TABLES.trailer}")
    for each in (field, *field.members)
)
_EARLIEST_DATE, _LATEST_DATE = 1970_01_02, 2200_01_01
"""Clients write dates such as 99991231 for an open end, which the calendar cannot continue."""
_NEVER: Final = 1 << 80
_NS_PER_MS: Final = 1_000_000


class Refused(NamedTuple):
    """TradeRequestResult(749) and Text(58)."""

    result: int
    text: str


class Moment(NamedTuple):
    """An entry of NoDates(580)."""

    date: int
    time_ns: int | None = None


class Selection(NamedTuple):
    """An empty field selects all trades."""

    symbol: str
    sides: tuple[int, ...]
    accounts: frozenset[str]
    order_id: str
    cl_ord_id: str
    exec_ids: frozenset[str]
    match_numbers: frozenset[str]
    exec_type: str
    moments: tuple[Moment, ...]

    def has(self, trade: Trade, event_seq: int) -> bool:
        """Whether all fields but the time select a trade. The ID of a trade also selects its bust,
        so that a busted trade never appears to stand."""
        busted_seq = trade.execution_seq if isinstance(trade, ExecutionBusted) else event_seq
        return (
            self.symbol in ("", trade.symbol)
            and (not self.sides or trade.side in self.sides)
            and (not self.accounts or trade.account in self.accounts)
            and self.order_id in ("", str(trade.order_id))
            and self.cl_ord_id in ("", trade.cl_ord_id)
            and self.exec_ids <= {str(event_seq), str(busted_seq)}
            and self.match_numbers <= {str(trade.match_number or "")}
            and self.exec_type in ("", exec_type_of(trade))
        )

    def period(self, calendar: Calendar, now_ns: int) -> range:
        """The selected times. Without NoDates(580) they start with the present trade date."""
        if not self.moments:
            return range(calendar.bounds(calendar.date_of(now_ns))[0], _NEVER)
        first, last = self.moments[0], self.moments[-1]
        start_ns, _ = calendar.bounds(first.date)
        _, end_ns = calendar.bounds(last.date)
        if first.time_ns is not None:
            start_ns = first.time_ns
        if len(self.moments) > 1 and last.time_ns is not None:
            # TransactTime(60) of a report is cut to the millisecond.
            end_ns = (last.time_ns // _NS_PER_MS + 1) * _NS_PER_MS
        return range(start_ns, end_ns)


def read_selection(
    request: FixMessage, dictionary: FixDictionary, isins: Isins
) -> Selection | Refused:
    """Read a validated request."""
    get = request.get
    moments = _moments(request)
    if refused := _unsupported(request, dictionary) or _wrong_period(moments):
        return refused
    symbol = symbol_of(request, isins) if get(48) else get(55) or ""
    if not isinstance(symbol, str):
        return Refused(_BAD_INSTRUMENT, symbol.text)
    return Selection(
        symbol="" if symbol == NO_SYMBOL else symbol,
        sides=_SIDES.get(get(54) or "", ()),
        accounts=_values(request, 1, 448),
        order_id=get(37) or "",
        cl_ord_id=get(11) or "",
        exec_ids=_values(request, 17, 571),
        match_numbers=_values(request, 880, 1003),
        exec_type=get(150) or "",
        moments=moments,
    )


def _values(request: FixMessage, *tags: int) -> frozenset[str]:
    return frozenset(value for tag, value in request.fields if tag in tags)


def _unsupported(request: FixMessage, dictionary: FixDictionary) -> Refused | None:
    get = request.get
    if get(569) not in _ALL_OR_MATCHED:
        advice = "use 0 (all trades) or 1 (matched trades)"
        return Refused(_BAD_TYPE, not_supported(569, get(569), advice).text)
    roles = [value for tag, value in request.fields if tag == 452]
    if roles != [_CUSTOMER_ACCOUNT] * request.tags.count(448):
        text = "Only parties with PartyRole(452) 24 (customer account) can select trades"
        return Refused(_BAD_PARTIES, f"{text}; leave the others out")
    for tag, allowed in ((54, _SIDES), (150, _EXEC_TYPES)):
        if get(tag) not in (None, *allowed):
            advice = f"leave it out, or use one of {' '.join(allowed)}"
            return Refused(OTHER_RESULT, not_supported(tag, get(tag), advice).text)
    for tag, value in request.fields:
        is_filter = tag in dictionary.names and tag not in _FOLLOWED and tag not in _ENVELOPE
        if is_filter and value != _OF_EVERY_TRADE.get(tag):
            found = f"{dictionary.field_name(tag)} {printable(value)}"
            return Refused(OTHER_RESULT, f"{found} cannot select trades; leave it out")
    return None


def _moments(request: FixMessage) -> tuple[Moment, ...]:
    moments: list[Moment] = []
    for tag, value in request.fields:
        if tag == 75:
            moments.append(Moment(min(max(int(value), _EARLIEST_DATE), _LATEST_DATE)))
        elif tag == 60:  # validation has ensured that TradeDate(75) starts its entry
            moments[-1] = moments[-1]._replace(time_ns=parse_utc_timestamp(value))
    return tuple(moments)


def _wrong_period(moments: tuple[Moment, ...]) -> Refused | None:
    if len(moments) > 2:
        text = f"NoDates(580) is {len(moments)}; send one date, or the first and the last one"
        return Refused(OTHER_RESULT, text)
    times = [each.time_ns for each in moments if each.time_ns is not None]
    dates = [each.date for each in moments]
    if times != sorted(times) or dates != sorted(dates):
        return Refused(OTHER_RESULT, "NoDates(580) ends before it starts; send the start first")
    return None
