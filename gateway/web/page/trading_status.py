"""The routes behind the page's banners and price changes: what blocks a user's orders, and the
closes of the day before. Each request is one short query to the leader."""

from __future__ import annotations

import asyncio
from itertools import starmap
from typing import Annotated, Any, Final, Literal, cast

from msgspec import Meta, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.price_texts import price_text
from replicated_exchange.gateway.web.market_data import MarketData
from replicated_exchange.gateway.web.page.status import Questions
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.public_facts import ListingFacts
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.state.users import web_session

CLOSES_MAX: Final = 500
FAILOVER_S: Final = 1.5
"""A change of the leader takes less than this, and is not reported."""
_PAUSE_S: Final = 0.05

Verification = Literal[
    "ACTIVE", "SUBMITTED", "ACTION_REQUIRED", "APPROVAL_PENDING", "REJECTED", "ACCOUNT_CLOSED"
]


class StatusQuery(Struct, forbid_unknown_fields=True):
    """The instrument; without it only restrictions in all instruments are listed."""

    symbol: Annotated[str, Meta(min_length=1, max_length=8, examples=["AAPL"])] | None = None


class Restriction(Struct):
    """A status that applies to the user's orders. `symbol` "": in all instruments."""

    scope: Literal["everybody", "firm", "account", "session"]
    name: str
    symbol: str
    status: Literal["REDUCING", "SUSPENDED", "HALTED"]


class CloseOut(Struct):
    """Shares that the account has failed to deliver, and must have by the opening of `date`.
    `isRestricted`: sales beyond its shares need a locate until it has them."""

    symbol: str
    lacking: int
    date: str
    isRestricted: bool


class InstrumentState(Struct, omit_defaults=True):
    """The trading state of an instrument. `isHeld`: only an operator changes it. `until` is
    the end of a pause or of its call, which may be extended once. `queuesOrders`: it is closed, but
    new orders are accepted and wait for the opening."""

    symbol: str
    state: str
    reason: str
    isHeld: bool
    until: str = ""
    queuesOrders: bool = False


class Phase(Struct):
    """A phase of the schedule, and its start."""

    timestamp: str
    state: str


class RoundState(Struct):
    """The round of the user's team. While a timer runs, `ends` is its end, and `remainingMs` the
    time until then, which does not depend on the client's clock."""

    number: int
    isOver: bool
    ends: str | None
    remainingMs: int | None


class TradingStatus(Struct):
    """Whether the user's orders are accepted. Without a leader none is, and the fields after
    `hasMarketData` are null or empty. `isCounted`: the exchange counts cash and positions.
    `instruments` is their number. `isDiskNearlyFull`: the exchange rejects all new orders,
    because a node is short of room. `verification` is the state of the account's verification;
    orders need ACTIVE. `round` is null unless the account is a team of a competition.
    `maxOrderQuantity` and `maxOrderValue` are the account's limits for one order."""

    user: str
    hasLeader: bool
    hasMarketData: bool
    isCounted: bool | None
    instruments: int | None
    restrictions: list[Restriction]
    instrument: InstrumentState | None
    nextPhase: Phase | None
    isDiskNearlyFull: bool | None
    closeOuts: list[CloseOut]
    verification: Verification | None = None
    round: RoundState | None = None
    maxOrderQuantity: int | None = None
    maxOrderValue: str | None = None


class ClosesQuery(Struct, forbid_unknown_fields=True):
    """Up to 500 symbols with commas between them."""

    symbols: Annotated[str, Meta(min_length=1, examples=["AAPL,MSFT"])]


class Close(Struct):
    """The last price of the day before, adjusted for corporate actions."""

    symbol: str
    close: str


class CloseList(Struct):
    """The closes of those symbols that are listed."""

    closes: list[Close]


def _round_state(number: int, is_over: bool, ends_ns: int) -> RoundState:
    if not ends_ns:
        return RoundState(number, is_over, None, None)
    remaining_ms = max(0, ends_ns - system.time_ns()) // 1_000_000
    return RoundState(number, is_over, time_text(ends_ns), remaining_ms)


class TradingStatusHandlers:
    """The routes that the trading page needs for its banners and its list of instruments."""

    def __init__(self, cluster: Questions, market_data: MarketData) -> None:
        self._cluster = cluster
        self._market_data = market_data

    def routes(self) -> list[Route]:
        """The routes of this file."""
        return [
            Route(
                *("GET", "/v1/trading-status", self.status, "Show what blocks the user's orders"),
                Access.VIEWER,
                query=StatusQuery,
                answer=TradingStatus,
            ),
            Route(
                *("GET", "/v1/closes", self.closes, "List the previous closing prices"),
                Access.VIEWER,
                query=ClosesQuery,
                answer=CloseList,
            ),
        ]

    async def status(self, call: Call) -> TradingStatus:
        """GET /v1/trading-status."""
        user, symbol = call.identity.user, call.query.symbol or ""
        facts = await catalog.ENTRY_STATUS.ask(self.ask_leader, web_session(user.account), symbol)
        has_market_data = not self._market_data.is_interrupted
        if facts is None:
            return TradingStatus(
                user.name, False, has_market_data, None, None, [], None, None, None, []
            )
        instrument, phase = facts["instrument"], facts["next_phase"]
        if symbol and instrument is None:
            detail = f"symbol {symbol!r} is not listed: GET /v1/instruments lists all"
            raise ApiError(Code.NOT_FOUND, detail)
        limits = facts.get("order_limits")
        until = time_text(ends_ns) if (ends_ns := facts.get("pause_ends_ns")) else ""
        queues_orders = facts.get("awaits_opening", False)
        return TradingStatus(
            user=user.name,
            hasLeader=True,
            hasMarketData=has_market_data,
            isCounted=facts["is_counted"],
            instruments=facts["instruments"],
            restrictions=[*starmap(Restriction, facts["restrictions"])],
            instrument=instrument and InstrumentState(*instrument, until, queues_orders),
            nextPhase=phase and Phase(time_text(phase[0]), phase[1]),
            isDiskNearlyFull=facts.get("is_short_of_disk", False),  # an older node has no such fact
            closeOuts=[
                CloseOut(name, lacking, date_text(date), is_restricted)
                for name, lacking, date, is_restricted in facts.get("close_outs", ())
            ],
            verification=cast("Any", facts.get("verification", "ACTIVE")),
            round=_round_state(*own_round) if (own_round := facts.get("round")) else None,
            maxOrderQuantity=limits[0] if limits else None,
            maxOrderValue=price_text(limits[1]) if limits else None,
        )

    async def closes(self, call: Call) -> CloseList:
        """GET /v1/closes."""
        symbols = dict.fromkeys(call.query.symbols.split(","))
        if len(symbols) > CLOSES_MAX or max(map(len, symbols)) > 8:
            detail = f"symbols must be at most {CLOSES_MAX} symbols of up to 8 characters"
            raise ApiError(Code.INVALID_FIELD, detail)
        rows = await catalog.NAMED_LISTINGS.ask(self.ask_leader, *symbols)
        if rows is None:
            raise ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"})
        listings = (ListingFacts(*row) for row in rows)
        return CloseList([Close(each.symbol, price_text(each.previous_close)) for each in listings])

    async def ask_leader(self, *question: str) -> Any:
        """The answer; None if no leader gives one within FAILOVER_S."""
        cluster = self._cluster
        try:
            async with asyncio.timeout(FAILOVER_S):
                while True:
                    if cluster.leader_id is not None:
                        try:
                            return await cluster.query("node", question)
                        except TimeoutError, ValueError:
                            pass  # the leader is lost, or refuses this gateway
                    await asyncio.tasks.sleep(_PAUSE_S)
        except TimeoutError:
            return None
