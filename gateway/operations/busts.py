"""The bust of one trade, with the commands and the rules of `exchange market bust`."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct

from replicated_exchange.gateway.days import DAY_EVENTS, start_of_day
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.actions import Actions, Outcome, Reason
from replicated_exchange.gateway.operations.lookup import Lookup
from replicated_exchange.gateway.records.log_search import Readers
from replicated_exchange.gateway.records.trade_history import KINDS, WHY_NOT, TradeHistory
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import BustTrade, Command, CommandKind
from replicated_exchange.oms.events import BustRefusal, BustRefused, Event, EventKind, TradeBusted
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.queries import catalog

_READING_S: Final = 120.0


class Bust(Struct, forbid_unknown_fields=True):
    """The match number of the trade."""

    match: Annotated[int, Meta(ge=1, le=2**63 - 1)]
    reason: Reason


class _Refused(ApiError):
    def __init__(self, number: int, refusal: int) -> None:
        super().__init__(Code.COMMAND_REFUSED, f"trade {number} {WHY_NOT[refusal]}")
        self.is_unknown = refusal == BustRefusal.UNKNOWN_TRADE


class Busts:
    """POST /v1/busts."""

    def __init__(self, actions: Actions, lookup: Lookup, readers: Readers) -> None:
        self._actions = actions
        self._lookup = lookup
        self._readers = readers

    def routes(self) -> list[Route]:
        """The routes of this file."""
        summary = "Bust a trade"
        return [
            Route("POST", "/v1/busts", self._bust, summary, Access.OPERATOR, Bust, answer=Outcome)
        ]

    async def _bust(self, call: Call) -> Outcome:
        number, reason = call.body.match, call.body.reason.strip()
        short = BustTrade(CommandKind.BUST_TRADE, number, reason)
        async with self._lookup.searching():
            _, proposals = await catalog.PROPOSALS.read(self._readers().ask)
            _, busts = await catalog.BUSTS.read(self._readers().ask)
        # A bust that waits carries its trade, which the nodes may forget and the approver must see.
        # A bust of a trade that they have forgotten would stand in the audit list as refused.
        if proposals["approvals"] == 1 and 0 < busts["oldest_remembered"] <= number:
            try:
                return await self._actions.give(call, short, _done, _check)
            except _Refused as refused:
                if not refused.is_unknown:
                    raise
        command = await self._with_sides(number, reason, busts.get("days_back", 1)) or short
        return await self._actions.give(call, command, _done, _check)

    async def _with_sides(self, number: int, reason: str, days_back: int) -> Command | None:
        history, days = TradeHistory({number}), self._readers(**DAY_EVENTS)
        async with self._lookup.searching(_READING_S):
            end, after = (await days.extent()).end, await start_of_day(days, days_back)
            async for batch in self._readers(kinds=KINDS).batches(after, end):
                for event_seq, event in batch.events:
                    history.take(event_seq, event)
        return next(history.commands(reason), None)


def _check(events: list[Event]) -> None:
    for event in events:
        if event[0] == EventKind.BUST_REFUSED:
            refused = wire.read(BustRefused, event)
            raise _Refused(refused.match_number, refused.refusal)


def _done(events: list[Event]) -> str:
    trade = next(
        wire.read(TradeBusted, each) for each in events if each[0] == EventKind.TRADE_BUSTED
    )
    what = f"{trade.quantity:,} {trade.symbol} at {money_text(trade.price)}"
    return f"trade {trade.match_number} is busted: {what}"
