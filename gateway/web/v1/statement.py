"""The statement of the account over `/v1`."""

from __future__ import annotations

import asyncio
import re
from contextlib import suppress
from datetime import date
from typing import Final

from msgspec import Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.amounts import parse_time
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.price_texts import price_text
from replicated_exchange.gateway.web.journal_queries import Page, Reach, Span
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.old_statement import closing_value, continued
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.v1.account import HistoryQuery, span_of
from replicated_exchange.gateway.web.v1.models import TimeText
from replicated_exchange.oms.accounts.statement import Line
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.settlement_dates import as_number

_PATIENCE_S: Final = 2.0
"""How long the lines wait for the present value."""
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")


class StatementQuery(
    HistoryQuery, forbid_unknown_fields=True, rename={"from_": "from"}, kw_only=True
):
    """Which lines are listed. Dates are the first and the last day, in the time zone of the
    exchange. Of RFC 3339 times, `from` is included and `to` excluded."""


class StatementLine(Struct):
    """One movement. `amount` is added to the cash and `quantity` to the position in `symbol`;
    `cashBalance` and `position` are the balances after it. A trade and its fee are two lines with
    one `sequence`. `reference` is the match number of a trade, or the number of a related
    booking."""

    sequence: int
    timestamp: TimeText
    reason: str
    symbol: str | None
    quantity: int
    price: str | None
    amount: str
    cashBalance: str
    position: int | None
    booking: int | None
    reference: int | None
    note: str


class AccountStatement(Struct, omit_defaults=True):
    """Lines, the newest first. `limit` counts their events. The gateway has all lines from `since`
    on, and `cashBalance` is the cash after the newest one. Both are null while the exchange does
    not count cash and positions. The first page has the `totalValue` of the account: at the present
    marks, or at the closing prices if `to` ends a past date. It is null where it is not known."""

    account: str
    since: TimeText | None
    cashBalance: str | None
    totalValue: str | None
    lines: list[StatementLine]
    nextCursor: str | None
    stale: bool = False


class StatementHandlers:
    """Trades, fees, busts and all other bookings, with running balances."""

    def __init__(self, lookup: Lookup, post_trade: PostTrade, dates: Dates) -> None:
        self._lookup = lookup
        self._post_trade = post_trade
        self._dates = dates

    def routes(self) -> list[Route]:
        """The routes of this file."""
        head = "GET", "/v1/statement", self.statement, "List all movements of cash and shares"
        return [Route(*head, Access.VIEWER, query=StatementQuery, answer=AccountStatement)]

    async def statement(self, call: Call) -> AccountStatement:
        """GET /v1/statement."""
        account = call.identity.user.account
        first = start_of_day(call.query.from_, 0, self._dates.calendar)
        end = start_of_day(call.query.to, 1, self._dates.calendar)
        span = span_of(first, end, call.query.cursor, call.query.limit)
        await self._lookup.check_cursor(account, call.query.cursor)
        reach, page = await self.read(account, span)
        has_value = reach is not None and call.query.cursor is None
        value = await self._value(account, span.until_ns) if has_value else None
        return AccountStatement(
            account=account,
            since=None if reach is None else time_text(reach.since_ns),
            cashBalance=None if reach is None else money_text(reach.cash),
            totalValue=None if value is None else money_text(value),
            lines=[_line(line) for lines in page.rows for line in reversed(lines)],
            nextCursor=page.next_cursor(lambda lines: lines[0].event_seq),
            stale=page.is_stale,
        )

    async def read(self, account: str, span: Span) -> tuple[Reach | None, Page[list[Line]]]:
        """The lines of the journal, and older ones from the store."""
        reach, page = await self._lookup.statement(account, span)
        if reach is not None:
            return await continued(self._post_trade, account, span, reach, page)
        return reach, page

    async def closing_value(self, account: str, until_ns: int) -> int | None:
        return await closing_value(self._post_trade, account, until_ns)

    async def _value(self, account: str, until_ns: int) -> int | None:
        """The lines stay readable without a majority, and without the store."""
        if until_ns <= system.time_ns():
            return await self.closing_value(account, until_ns)
        if self._lookup.is_current:
            with suppress(ApiError, TimeoutError):
                async with asyncio.timeout(_PATIENCE_S):
                    return (await self._lookup.report(account)).equity
        return None


def start_of_day(text: str | None, days_later: int, calendar: Calendar) -> str | None:
    """Turn a date into the time at which it, or with `days_later` 1 the next day, starts.
    Other texts stay, so that `span_of` reads or refuses them."""
    if text is None or not _DATE.fullmatch(text) or parse_time(text) is None:
        return text
    return time_text(calendar.bounds(as_number(date.fromisoformat(text)))[days_later])


def _line(line: Line) -> StatementLine:
    return StatementLine(
        sequence=line.event_seq,
        timestamp=time_text(line.time_ns),
        reason=line.reason.upper(),
        symbol=line.symbol or None,
        quantity=line.quantity,
        price=price_text(line.price) if line.price else None,
        amount=money_text(line.amount),
        cashBalance=money_text(line.cash),
        position=line.position if line.symbol else None,
        booking=line.booking or None,
        reference=line.reference or None,
        note=line.note,
    )
