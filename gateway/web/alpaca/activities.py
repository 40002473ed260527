"""The fills, fees and bookings of an account as Alpaca's activities."""

from __future__ import annotations

from operator import itemgetter
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Access, Answer, Call, Route
from replicated_exchange.gateway.price_texts import price_text
from replicated_exchange.gateway.web.alpaca.ids import named_uuid, order_uuid, version_of
from replicated_exchange.gateway.web.alpaca.models import STATUS_NAMES, side_name
from replicated_exchange.gateway.web.alpaca.parameters import (
    LAST_NS,
    Json,
    date_at,
    date_of,
    day_of,
    invalid,
    listed,
    time_of,
)
from replicated_exchange.gateway.web.journal_queries import Fill, Span
from replicated_exchange.gateway.web.journal_statements import shelf_of
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.old_lists import plain_list
from replicated_exchange.oms.accounts.statement import Line
from replicated_exchange.oms.events import BookingReason
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import money_text

_NON_TRADE: Final = 1 << 60
"""Added to the number of its event, it numbers an activity that is not a fill."""
_TYPES: Final = {
    BookingReason.OPENING_CASH: "CSD",
    BookingReason.DEPOSIT: "CSD",
    BookingReason.WITHDRAWAL: "CSW",
    BookingReason.SHARES_IN: "ACATS",
    BookingReason.SHARES_OUT: "ACATS",
    BookingReason.SPLIT: "SPLIT",
    BookingReason.DIVIDEND: "DIV",
    BookingReason.MERGER: "MA",
    BookingReason.SPIN_OFF: "SPIN",
    BookingReason.CASH_IN_LIEU: "CIL",
    BookingReason.RIGHTS_EXERCISE: "REORG",
    BookingReason.RIGHTS_ASSIGNMENT: "REORG",
    BookingReason.RIGHTS_ISSUE: "SPIN",
    BookingReason.EXPIRY: "REORG",
    BookingReason.FEE: "FEE",
}
"""Any other booking is a journal entry, of shares or else of cash."""
_TYPE_OF_SHELF: Final = {
    shelf_of(reason, moves_shares=moves): _TYPES.get(reason, "JNLS" if moves else "JNLC")
    for reason in BookingReason
    if reason != BookingReason.PARTITION_MOVE  # the cash stays in the account
    for moves in (False, True)
}
SHELVES: Final = tuple(_TYPE_OF_SHELF)
_OUR_TYPES: Final = frozenset(("FILL", *_TYPE_OF_SHELF.values()))
_OTHER_NAMES: Final = {
    "TRANS": ("CSD", "CSW"),
    "JNL": ("JNLC", "JNLS"),
    "SSP": ("SPLIT",),
    "SSO": ("SPIN",),
}
_NEVER_BOOKED: Final = """
    ACATC CFEE CGD DIVCGL DIVCGS DIVFEE DIVFT DIVNRA DIVROC DIVTW DIVTXEX DIVWH EXTRD FOPT FXTRD INT
    INTNRA INTPNL INTTW MEM MISC NC OCT OPASN OPCA OPCSH OPEXC OPEXP OPTRD OPXRC PTC PTR SC SWP VOF
    WH
"""
_KNOWN_TYPES: Final = frozenset((*_OUR_TYPES, *_OTHER_NAMES, *_NEVER_BOOKED.split()))


class ActivityQuery(Struct, kw_only=True):
    """Which rows are listed. `after` and `until` are exclusive; `date` is one at the exchange."""

    activity_types: str = ""
    category: Literal["trade_activity", "non_trade_activity", ""] = ""
    date: str = ""
    after: str = ""
    until: str = ""
    direction: Literal["asc", "desc", ""] = "desc"
    page_size: Annotated[int, Meta(ge=1, le=100)] = 100
    page_token: str = ""


class ActivityHandlers:
    def __init__(self, lookup: Lookup, dates: Dates) -> None:
        self._lookup = lookup
        self._dates = dates

    def routes(self) -> list[Route]:
        """The routes of this file."""
        what = self.activities, "List fills, fees and bookings"
        return [
            Route("GET", path, *what, Access.VIEWER, query=ActivityQuery, answer=list[Json])
            for path in ("/v2/account/activities", "/v2/account/activities/{activity_type}")
        ]

    async def activities(self, call: Call) -> Answer:
        """GET /v2/account/activities[/TYPE]."""
        query: ActivityQuery = call.query
        types = _wanted_types(call.request.match_info.get("activity_type", ""), query)
        account, number = call.identity.user.account, version_of(query.page_token)
        await self._lookup.check_cursor(account, number and number % _NON_TRADE)
        of_fills, of_others = await self._spans(account, query)
        found: list[tuple[tuple[int, ...], Json]] = []
        incomplete, rank = "", self._rank
        if "FILL" in types:
            fills = await self._lookup.fills(account, of_fills)
            found += [
                (rank(fill.time_ns, fill.seq, False), _activity(account, fill))
                for fill in fills.rows
            ]
            incomplete = fills.incomplete
        if shelves := [shelf for shelf, name in _TYPE_OF_SHELF.items() if name in types]:
            lines = await self._lookup.bookings(account, of_others, shelves)
            found += [
                (rank(x.time_ns, x.event_seq, True), self._non_trade(account, x))
                for x in lines.rows
            ]
            incomplete = incomplete or lines.incomplete
        found.sort(key=itemgetter(0), reverse=query.direction != "asc")
        return plain_list([activity for _, activity in found[: query.page_size]], incomplete)

    def _rank(self, time_ns: int, seq: int, is_other: bool) -> tuple[int, ...]:
        """The place of an activity in the list. The fee of a fill follows the fill."""
        return seq, is_other

    async def _spans(self, account: str, query: ActivityQuery) -> tuple[Span, Span]:
        """Those of the fills and of the other activities."""
        after_ns = time_of("after", query.after, 0, self._dates.calendar)
        until_ns = time_of("until", query.until, LAST_NS, self._dates.calendar)
        if query.date:
            day = day_of(date_of("date", query.date), self._dates.calendar)
            after_ns, until_ns = max(after_ns, day.start - 1), min(until_ns, day.stop)
        is_ascending = query.direction == "asc"
        span = Span(after_ns, until_ns, is_ascending=is_ascending, limit=query.page_size)
        # Both lists end at one event, or the next page would skip a fill that comes between.
        span = await self._lookup.until_now(account, span)
        if not query.page_token:
            return span, span
        number = version_of(query.page_token)
        if number is None:
            raise invalid("page_token must be the id of the last activity of the previous page")
        return await self._behind(account, span, number % _NON_TRADE, number < _NON_TRADE)

    async def _behind(self, account: str, span: Span, seq: int, is_fill: bool) -> tuple[Span, Span]:
        """The same for the activities that follow one in the list."""
        if span.is_ascending:
            return span._replace(after_seq=seq), span._replace(after_seq=seq - is_fill)
        return span._replace(before_seq=seq + (not is_fill)), span._replace(before_seq=seq)

    def _non_trade(self, account: str, line: Line) -> Json:
        reason = BookingReason[line.reason.upper()]
        description = line.reason.replace("_", " ").capitalize()
        activity = {
            "id": order_uuid(_NON_TRADE + line.event_seq),
            "account_id": named_uuid("account", account),
            "activity_type": _TYPE_OF_SHELF[shelf_of(reason, moves_shares=line.quantity != 0)],
            "date": date_at(line.time_ns, self._dates.calendar).isoformat(),
            "created_at": time_text(line.time_ns),
            "net_amount": money_text(line.amount),
            "description": f"{description}: {line.note}" if line.note else description,
            "status": "executed",
        }
        shares = {"qty": str(line.quantity)} if line.quantity else {}
        return activity | ({"symbol": line.symbol} if line.symbol else {}) | shares


def type_of_booking(reason: int, *, moves_shares: bool) -> str:
    """Empty for a booking that is no activity."""
    return _TYPE_OF_SHELF.get(shelf_of(reason, moves_shares=moves_shares), "")


def types_named(text: str) -> set[str]:
    """The types in a list; all for an empty one. Raises ApiError for one that Alpaca lacks."""
    types: set[str] = set()
    for name in listed(text.upper()):
        if name not in _KNOWN_TYPES:
            ours = ", ".join(sorted(_OUR_TYPES))
            raise invalid(f"activity type {name[:20]} is not supported: use {ours}")
        types.update(_OTHER_NAMES.get(name, (name,)))
    return types or set(_OUR_TYPES)


def _wanted_types(in_path: str, query: ActivityQuery) -> set[str]:
    types = types_named(f"{in_path},{query.activity_types}")
    if query.category:
        return types & {"FILL"} if query.category == "trade_activity" else types - {"FILL"}
    return types


def _activity(account: str, fill: Fill) -> Json:
    return {
        "id": order_uuid(fill.seq),
        "account_id": named_uuid("account", account),
        "activity_type": "FILL",
        "type": "partial_fill" if fill.leaves_qty else "fill",
        "order_id": order_uuid(fill.version),
        "order_status": STATUS_NAMES[fill.status],
        "symbol": fill.symbol,
        "side": side_name(fill.side),
        "qty": str(fill.quantity),
        "price": price_text(fill.price),
        "cum_qty": str(fill.cum_qty),
        "leaves_qty": str(fill.leaves_qty),
        "transaction_time": time_text(fill.time_ns),
        **({"venue": fill.venue} if fill.venue else {}),
    }
