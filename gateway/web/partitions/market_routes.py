"""The routes about the market that name partitions, or join what each of them keeps."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec
from msgspec import Struct, structs

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.currency import Currency
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Call
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.alpaca.ticks import TickHandlers
from replicated_exchange.gateway.web.page.status import ExchangeStatus
from replicated_exchange.gateway.web.page.trading_status import TradingStatus, TradingStatusHandlers
from replicated_exchange.gateway.web.partitions.links import Link, Links, away, from_all, lacks
from replicated_exchange.gateway.web.partitions.market import (
    Json,
    PartitionedInstruments,
    page_by_symbol,
)
from replicated_exchange.gateway.web.v1.days import DayHandlers
from replicated_exchange.gateway.web.v1.market import (
    BookList,
    HistoryList,
    MarketHandlers,
    QuoteList,
)
from replicated_exchange.gateway.web.v1.models import InstrumentAnswer
from replicated_exchange.oms.commands import HOME

_FILE: Final = re.compile(r"(?:partition-([1-7])-)?(.*)", re.DOTALL)


class PlacedInstrument(InstrumentAnswer, omit_defaults=True, kw_only=True):
    """An instrument, and the partition in which it trades. Prices are multiples of `tickSize`,
    quantities of `lotSize`."""

    partition: int


class PlacedInstrumentList(Struct, omit_defaults=True):
    """All instruments. `incomplete` names the partitions whose instruments are missing."""

    instruments: list[PlacedInstrument]
    incomplete: str = ""


class JoinedQuoteList(QuoteList):
    """Quotes of several instruments. `incomplete` names the partitions that are missing."""

    incomplete: str = ""


class JoinedBookList(BookList):
    """Books of several instruments. `incomplete` names the partitions that are missing."""

    incomplete: str = ""


class JoinedHistoryList(HistoryList):
    """Candles of several instruments. `incomplete` names the partitions that are missing."""

    incomplete: str = ""


class PartitionedStatus(TradingStatus, kw_only=True):
    """Whether the user's orders are accepted in the `partition` of the instrument. `partitions`
    is their number, and `missingPartitions` are those that cannot be reached."""

    partition: int
    partitions: int
    missingPartitions: list[int]


async def list_instruments(
    links: Links, handlers: MarketHandlers, instruments: PartitionedInstruments, call: Call
) -> PlacedInstrumentList:
    """GET /v1/instruments."""
    _, missing = await instruments.by_partition(fresh_s=0.5)
    rows = [
        PlacedInstrument(*structs.astuple(each), partition=links.placement.of(each.symbol))
        for each in (await handlers.instruments(call)).instruments
    ]
    return PlacedInstrumentList(rows, lacks(missing))


class PartitionedStatusHandlers(TradingStatusHandlers):
    """The page's banners and its status view."""

    def __init__(self, links: Links, nodes: Sequence[Mapping[int, Address]]) -> None:
        self._links = links
        self._of = {each: TradingStatusHandlers(each, each.market_data) for each in links}
        self.states = [
            ExchangeStatus(link, own, partial(link.market_data.read, "/status", {}))
            for link, own in zip(links, nodes, strict=True)
        ]

    async def state(self, call: Call) -> Json:
        """GET /v1/status: that of home, and those of all partitions."""
        found = await asyncio.gather(*(each.read() for each in self.states))
        return {**found[HOME], "partitions": [{"partition": n, **x} for n, x in enumerate(found)]}

    async def status(self, call: Call) -> PartitionedStatus:
        links, symbol = self._links, call.query.symbol
        link = await links.find(symbol) if symbol else links.any()
        others = [] if symbol else [x for x in links if x is not link and x.entry.is_current]
        own, *rest = await from_all([link, *others], lambda x: self._of[x].status(call))
        for each in rest:
            own.closeOuts += each.closeOuts
            own.isDiskNearlyFull = own.isDiskNearlyFull or each.isDiskNearlyFull
        own.instruments = len(links.placement.partitions) if own.hasLeader else None
        asked = zip([link, *others], [own, *rest], strict=True)
        missing = {*links.missing(), *(x.number for x, status in asked if not status.hasLeader)}
        return PartitionedStatus(
            *structs.astuple(own),
            partition=link.number,
            partitions=len(links),
            missingPartitions=sorted(missing),
        )

    async def ask_leader(self, *question: str) -> Any:
        """The listings of some symbols, for GET /v1/closes."""
        own = await self._links.divide(question[1:])

        async def ask(link: Link) -> Any:
            link.require()
            rows = await self._of[link].ask_leader(question[0], *own[link])
            if rows is None:
                raise away([link.number])
            return rows

        return [row for rows in await from_all(own, ask) for row in rows]


class PartitionedTickHandlers(TickHandlers):
    """Past trades and quotes from the post-trade process of each instrument."""

    def __init__(self, links: Links, dates: Dates, currency: Currency) -> None:
        super().__init__(links[HOME].post_trade, dates, currency)
        self._links = links

    async def _page(self, series: str, asked: dict[str, str]) -> bytes:
        async def ask(link: Link, own: dict[str, str]) -> bytes:
            return await link.post_trade.call("GET", f"/history/{series}", own)

        if "single" in asked:
            link = await self._links.find(asked["symbols"])
            with link.naming():
                return await ask(link, asked)
        page = await page_by_symbol(self._links, asked, series, "token", "next_page_token", ask)
        return msgspec.json.encode(page)


class PartitionedDayHandlers(DayHandlers):
    """A day has the files of all partitions. Those of partition 1 start with `partition-1-`."""

    def __init__(self, links: Links, bytes_per_s: int) -> None:
        super().__init__(links[HOME].post_trade, bytes_per_s)
        self._links = links

    async def _list(self, query: dict[str, str]) -> bytes:
        bodies = await from_all(
            self._links, lambda link: link.post_trade.call("GET", "/history/days", query)
        )
        lists, days = [*map(msgspec.json.decode, bodies)], dict[str, Json]()
        for number, listed in enumerate(lists):
            for day in listed["days"]:
                for file in day["files"]:
                    file["name"] = _prefix(number) + file["name"]
                days[day["date"]] = _joined(days[day["date"]], day) if day["date"] in days else day
        dates = sorted({*days, *filter(None, (each["next"] for each in lists))}, reverse=True)
        limit, gaps = int(query["limit"]), [x for each in lists for x in each.get("gaps", ())]
        found = {
            "days": [days[each] for each in dates[:limit]],
            "next": dates[limit] if len(dates) > limit else None,
        }
        return msgspec.json.encode(lists[HOME] | found | ({"gaps": gaps} if gaps else {}))

    async def file(self, call: Call) -> web.StreamResponse:
        found = _FILE.fullmatch(call.path("name")[:100])
        assert found is not None, "the pattern takes any name"
        if (number := int(found[1] or HOME)) >= len(self._links):
            detail = f"the exchange has no partition {number}: GET /v1/days lists the files"
            raise ApiError(Code.NOT_FOUND, detail)
        link = self._links[number]
        with link.naming():
            return await self._downloads.send(call, link.post_trade, found[2], _prefix(number))


def _prefix(number: int) -> str:
    return "" if number == HOME else f"partition-{number}-"


def _joined(day: Json, other: Json) -> Json:
    return day | {
        "complete": day["complete"] and other["complete"],
        "first": min(day["first"], other["first"]),
        "last": max(day["last"], other["last"]),
        **{key: day[key] + other[key] for key in ("revision", "messages", "files")},
    }
