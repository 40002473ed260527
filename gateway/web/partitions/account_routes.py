"""The routes of an account that need more than the merged lists and balances."""

from __future__ import annotations

import asyncio
import heapq
from contextlib import suppress
from itertools import islice
from weakref import WeakValueDictionary

from msgspec import Struct, structs

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Call
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.alpaca.activities import SHELVES, ActivityHandlers
from replicated_exchange.gateway.web.journal_queries import LAST, Page, Reach, Span
from replicated_exchange.gateway.web.partitions.links import Link, Links, away, from_all, lacks
from replicated_exchange.gateway.web.partitions.lookup import PartitionedLookup
from replicated_exchange.gateway.web.partitions.pages import merged, own_span
from replicated_exchange.gateway.web.v1.account import portfolio_of
from replicated_exchange.gateway.web.v1.allocations import AllocationHandlers
from replicated_exchange.gateway.web.v1.confirmations import (
    ConfirmationHandlers,
    ConfirmationList,
)
from replicated_exchange.gateway.web.v1.fees import FeeHandlers
from replicated_exchange.gateway.web.v1.models import Portfolio
from replicated_exchange.gateway.web.v1.statement import StatementHandlers
from replicated_exchange.oms.accounts.statement import OPENING_CASH, Line
from replicated_exchange.oms.commands import HOME, AllocateShares
from replicated_exchange.oms.events import AllocationAnswered, FeesReported
from replicated_exchange.oms.events.clearing import AllocationRefusal
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.partition_sums import account_report, fees_report
from replicated_exchange.oms.queries.used_ids import ALLOCATION_NAME
from replicated_exchange.protocols.event_positions import (
    numbers_in,
    partition_of,
    start_of,
    text_of,
)


class PortfolioQuery(Struct):
    """With `partial`, the answer leaves out the partitions that cannot be reached. Without it,
    the request is refused then."""

    partial: bool = False


class SummedPortfolio(Portfolio, omit_defaults=True):
    """Cash and holdings, summed over all partitions. `incomplete` names those that are left out."""

    incomplete: str = ""


class JoinedConfirmationList(ConfirmationList, omit_defaults=True):
    """Confirmations of all partitions, the newest first. The statuses include all events up to
    `sequence`, which has a position for each partition."""

    sequence: str  # type: ignore[assignment]


async def show_portfolio(links: Links, lookup: PartitionedLookup, call: Call) -> SummedPortfolio:
    """GET /v1/portfolio."""
    found, missing = await lookup.available_reports(call.identity.user.account, [*links])
    if missing and not (found and call.query.partial):
        raise away(missing)
    report = account_report([each for _, each in found], is_whole=not missing)
    return SummedPortfolio(**structs.asdict(portfolio_of(report)), incomplete=lacks(missing))


class PartitionedStatementHandlers(StatementHandlers):
    """The lines of all parts. The cash after a line is the sum of the parts' cash at its time, so a
    move has two lines, and the amounts add up."""

    def __init__(self, links: Links, lookup: PartitionedLookup, dates: Dates) -> None:
        super().__init__(lookup, links[HOME].post_trade, dates)
        self._of = {x: StatementHandlers(x.lookup, x.post_trade, dates) for x in links}

    async def read(self, account: str, span: Span) -> tuple[Reach | None, Page[list[Line]]]:
        async def read_part(link: Link) -> tuple[Reach | None, Page[list[Line]], int]:
            """The newest line before the period has the cash with which the part enters it."""
            own = own_span(span, link.number)._replace(after_ns=0)
            reach, page = await self._of[link].read(account, own)
            if page.rows or reach is None:
                return reach, page, page.rows[0][-1].cash if page.rows else 0
            kept, oldest = await link.lookup.statement(account, Span(is_ascending=True, limit=1))
            if kept is not None and reach.since_ns < kept.since_ns:
                return reach, page, 0  # the store has the part from its start on
            return reach, page, _cash_before(oldest.rows[0]) if oldest.rows else reach.cash

        parts = await from_all(self._of, read_part)
        reaches = [reach for reach, _, _ in parts if reach is not None]
        if not reaches:
            return None, Page([], False)
        if len(reaches) < len(parts):
            raise away([number for number, part in enumerate(parts) if part[0] is None])
        pages = {number: part[1] for number, part in enumerate(parts)}
        page = merged(pages, span, lambda lines: (lines[0].time_ns, lines[0].event_seq))
        cash, rows = [part[2] for part in parts], []
        for lines in page.rows:
            if span.after_ns and lines[0].time_ns // 1_000 <= span.after_ns // 1_000:
                page.has_more = False
                break
            number = partition_of(lines[0].event_seq)
            elsewhere, cash[number] = sum(cash) - cash[number], _cash_before(lines)
            if number == HOME or lines[0].reason != OPENING_CASH:
                rows.append([each._replace(cash=each.cash + elsewhere) for each in lines])
        page.rows = rows
        since_ns, total = max(x.since_ns for x in reaches), sum(x.cash for x in reaches)
        if all(each.is_whole for each in reaches):
            since_ns = reaches[HOME].since_ns
        return reaches[HOME]._replace(since_ns=since_ns, cash=total), page


def _cash_before(lines: list[Line]) -> int:
    return lines[0].cash - lines[0].amount


class PartitionedActivityHandlers(ActivityHandlers):
    """Activities in the order of their times. Within a microsecond the fills come first."""

    _lookup: PartitionedLookup

    def _rank(self, time_ns: int, seq: int, is_other: bool) -> tuple[int, ...]:
        return time_ns // 1_000, is_other, partition_of(seq), seq

    async def _behind(self, account: str, span: Span, seq: int, is_fill: bool) -> tuple[Span, Span]:
        if is_fill:
            time_ns = await self._lookup.fill_ns(account, seq)
        else:
            time_ns = await self._lookup.booking_ns(account, SHELVES, seq)
        if span.is_ascending:
            own = span._replace(after_seq=seq)
            other = span._replace(after_ns=max(span.after_ns, time_ns - 1_000 * is_fill))
        else:
            own = span._replace(before_seq=seq)
            other = span._replace(until_ns=min(span.until_ns, time_ns + 1_000 * (not is_fill)))
        return (own, other) if is_fill else (other, own)


class PartitionedConfirmationHandlers(ConfirmationHandlers):
    """Each post-trade process has the records of its partition."""

    def __init__(self, links: Links) -> None:
        self._of = {each: ConfirmationHandlers(each.entry, each.post_trade) for each in links}
        self._links = links

    async def confirmations(self, call: Call) -> ConfirmationList:
        query = call.query
        links = [await self._links.find(query.symbol)] if query.symbol else [*self._links]
        ends = numbers_in(query.cursor) if query.cursor else {}
        pages = await from_all(links, lambda x: self._of[x].page(call, ends.get(x.number, LAST)))
        lists = [each.confirmations for each in pages]
        rows = [*islice(heapq.merge(*lists, key=lambda x: x.timestamp, reverse=True), query.limit)]
        for link, own in zip(links, lists, strict=True):
            ends[link.number] = 1 + (int(own[0].confirmationId) if own else start_of(link.number))
        ends |= {partition_of(seq): seq for seq in (int(each.confirmationId) for each in rows)}
        has_more = sum(map(len, lists)) > len(rows) or any(each.nextCursor for each in pages)
        return JoinedConfirmationList(
            account=pages[0].account,
            isCleared=pages[0].isCleared,
            timeZone=pages[0].timeZone,
            sequence=text_of(each.sequence for each in pages),
            confirmations=rows,
            nextCursor=text_of(ends.values()) if has_more else None,
            removedThrough=max(filter(None, (x.removedThrough for x in pages)), default=None),
            hasGap=any(each.hasGap for each in pages),
        )

    async def statement(self, call: Call) -> web.Response:
        """The post-trade process of home makes the statement of the whole account."""
        return await self._of[self._links[HOME]].statement(call)


class PartitionedFeeHandlers(FeeHandlers):
    """The rates are common, and each partition counts its own fees."""

    def __init__(self, links: Links) -> None:
        self._links = links

    async def report(self, account: str) -> FeesReported:
        if missing := self._links.missing():
            raise away(missing)
        parts = await from_all(self._links, lambda link: FeeHandlers(link.entry).report(account))
        return fees_report(parts)


class PartitionedAllocationHandlers(AllocationHandlers):
    """An allocation has one instrument, and so one partition."""

    def __init__(self, links: Links) -> None:
        self._links = links
        self._turns = WeakValueDictionary[tuple[str, str], asyncio.Lock]()
        """By session and ID, so that a request sees the outcome of the one before it."""

    async def answer(self, command: AllocateShares) -> AllocationAnswered:
        """A cancel names no order, so the partitions are asked in turn until one knows it."""
        links = {self._links.of_number(order_id): None for order_id, _ in command.orders}
        if len(links) > 1:
            detail = "orderIds are of several instruments: send one allocation for each"
            raise ApiError(Code.INVALID_FIELD, detail)
        async with self._turns.setdefault((command.session, command.alloc_id), asyncio.Lock()):
            holders = [each for each in self._links if await _has_id(each, command)]
            if holders and links.keys().isdisjoint(holders):
                links = {holders[0]: None}  # it answers a copy, and refuses any other request
            for link in links or self._links:
                with link.naming():
                    answer = await AllocationHandlers(link.entry).answer(command)
                if answer.refusal != AllocationRefusal.UNKNOWN_ALLOCATION:
                    break
        return answer


async def _has_id(link: Link, command: AllocateShares) -> bool:
    """False also if the partition cannot say."""
    with suppress(TimeoutError, ValueError):
        asked = command.session, 0, ALLOCATION_NAME + command.alloc_id
        return bool(await catalog.USE_OF_IDS.send(link.ask, *asked))
    return False
