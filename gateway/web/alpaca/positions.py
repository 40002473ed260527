"""Positions over `/v2`: shown and closed."""

from __future__ import annotations

import asyncio
import re
from typing import Final, NamedTuple

from msgspec import Raw, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.endpoint import Access, Answer, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.fields import quantity
from replicated_exchange.gateway.price_texts import average_text, price_text
from replicated_exchange.gateway.web.alpaca.assets import ASSET_CLASS, EXCHANGE, is_marginable
from replicated_exchange.gateway.web.alpaca.day_costs import DayCosts, DayPosition
from replicated_exchange.gateway.web.alpaca.facts import Facts
from replicated_exchange.gateway.web.alpaca.ids import named_uuid
from replicated_exchange.gateway.web.alpaca.models import Name, order_answer
from replicated_exchange.gateway.web.alpaca.parameters import Json, invalid
from replicated_exchange.gateway.web.alpaca.texts import in_alpacas_terms
from replicated_exchange.gateway.web.order_entry import Unanswered
from replicated_exchange.gateway.web.sources import OrderSources
from replicated_exchange.gateway.web.trading import Entered, Trading
from replicated_exchange.oms.commands import WHOLE_POSITION
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.queries.public_facts import ListingFacts
from replicated_exchange.oms.state.reference_data import is_symbol
from replicated_exchange.oms.state.repeats import REPEAT_NS

VENUES_WITHIN_S = 5.0
"""The longest wait for pending cancels before all positions are closed."""
_PERCENTAGE: Final = re.compile(r"([0-9]{1,3})(?:\.([0-9]{0,9}))?")
_CLOSED_AT_ONCE: Final = 100
_DOUBTS_MAX: Final = 10_000
_IN_ONE_CURRENCY: Final = dict.fromkeys(
    ("swap_rate", "avg_entry_swap_rate", "prev_swap_rate", "usd")
)


class Held(NamedTuple):
    """A row of AccountReported.positions."""

    symbol: str
    quantity: int
    cost: int
    paid: int
    mark: int
    open_buy: int
    open_sell: int
    traded: int


class CloseQuery(Struct):
    """How much of a position is closed; all of it without either parameter. `client_order_id` is an
    addition to Alpaca's API, and makes a retry safe."""

    qty: str | None = None
    percentage: str | None = None
    client_order_id: Name | None = None


class _Part(NamedTuple):
    """The content of a request that closes a part of a position."""

    account: str
    symbol: str
    shares: int
    percent: int


class _Doubt(NamedTuple):
    """The client order ID of a request whose outcome its client does not know, and its time."""

    name: str
    sent_ns: int


class CloseAllQuery(Struct):
    """Whether open orders are canceled first. They hold the shares that they would close."""

    cancel_orders: bool = False


class PositionHandlers:
    """The positions of the account."""

    def __init__(self, trading: Trading, sources: OrderSources, facts: Facts) -> None:
        self._trading = trading
        self._sources = sources
        self._facts = facts
        self._day_costs = DayCosts(trading.lookup)
        self._in_doubt: dict[_Part, _Doubt] = {}

    def routes(self) -> list[Route]:
        """The routes of this file."""
        trader, path = Access.TRADER, "/v2/positions"
        one = f"{path}/{{symbol}}"
        return [
            Route("GET", path, self.positions, "List positions", Access.VIEWER, answer=list[Json]),
            Route(
                *("DELETE", path, self.close_all, "Close all positions", trader),
                query=CloseAllQuery,
                answer=list[Json],
                status=207,
            ),
            Route("GET", one, self.position, "Show a position", Access.VIEWER, answer=Json),
            Route("DELETE", one, self.close, "Close a position", trader, None, CloseQuery, Json),
        ]

    async def positions(self, call: Call) -> list[Json]:
        """GET /v2/positions."""
        return await self._positions(call.identity.user.account, None)

    async def position(self, call: Call) -> Json:
        """GET /v2/positions/{symbol or id}."""
        symbol = await self._facts.symbol_of(call.path("symbol"))
        for found in await self._positions(call.identity.user.account, symbol):
            return found
        raise _no_position()

    async def close(self, call: Call) -> Json:
        """DELETE /v2/positions/{symbol or id}. The state machine decides the side and the quantity
        of the market order."""
        shares, percent = _part(call.query)
        memo = self._sources.memo(call)
        symbol = await self._facts.symbol_of(call.path("symbol"))
        if not is_symbol(symbol):
            raise _no_position()
        part = _Part(call.identity.user.account, symbol, shares, percent)
        with in_alpacas_terms():
            entered = await self._close_once(part, call.query.client_order_id or None, memo)
        return order_answer(entered.order)

    async def _close_once(self, part: _Part, name: str | None, memo: bytes) -> Entered:
        """Alpaca's clients cannot name this request. So the next equal one after an unknown outcome
        counts as its retry, and gets the same name."""
        if name or not (part.shares or part.percent):  # a whole position cannot be closed twice
            return await self._trading.close_position(*part, name, memo=memo)
        now_ns, doubt = system.time_ns(), self._in_doubt.get(part)
        name = doubt.name if doubt and now_ns < doubt.sent_ns + REPEAT_NS else None
        try:
            entered = await self._trading.close_position(*part, name, memo=memo)
        except Unanswered as error:
            self._note(part, _Doubt(error.name, now_ns))
            raise
        except ApiError as error:
            if name:
                self._note(part, _Doubt(name, now_ns) if error.status in (429, 503) else None)
            raise
        if name:
            self._note(part, None)
        return entered

    def _note(self, part: _Part, doubt: _Doubt | None) -> None:
        self._in_doubt.pop(part, None)
        if doubt is not None:
            self._in_doubt[part] = doubt
        if len(self._in_doubt) > _DOUBTS_MAX:
            del self._in_doubt[next(iter(self._in_doubt))]

    async def close_all(self, call: Call) -> Answer:
        """DELETE /v2/positions."""
        account, memo = call.identity.user.account, self._sources.memo(call)
        routed: list[str] = []
        if call.query.cancel_orders:
            canceled = await self._trading.cancel_all(account)
            pending = await self._trading.still_open(account, canceled.routed, VENUES_WITHIN_S)
            routed = [order.symbol for order in pending]

        async def close(symbol: str) -> Json:
            try:
                if symbol in routed:
                    raise ApiError(
                        Code.BUYING_POWER,
                        f"an order in {symbol} has shares at another venue, so its cancel is "
                        "pending and the position was not closed: send this request again",
                    )
                order = await self._close(account, symbol, memo)
            except ApiError as error:
                body = {"code": int(error.code), "message": error.detail, "symbol": symbol}
                return {"symbol": symbol, "status": error.status, "order_id": None, "body": body}
            return {"symbol": symbol, "status": 200, "order_id": order["id"], "body": order}

        rows = map(Held._make, (await self._trading.lookup.report(account)).positions)
        symbols = list(dict.fromkeys([each.symbol for each in rows if each.quantity] + routed))
        closed: list[Json] = []
        for first in range(0, len(symbols), _CLOSED_AT_ONCE):
            closed += await asyncio.gather(*map(close, symbols[first : first + _CLOSED_AT_ONCE]))
        return Answer(closed, 207)

    async def _close(self, account: str, symbol: str, memo: bytes) -> Json:
        with in_alpacas_terms():
            entered = await self._trading.close_position(account, symbol, memo=memo)
        return order_answer(entered.order)

    async def _positions(self, account: str, symbol: str | None) -> list[Json]:
        reports = await self._trading.lookup.reports(account, symbol or "")
        seqs = {row[0]: seq for seq, report in reports for row in report.positions}
        rows = sorted(Held._make(row) for _, report in reports for row in report.positions)
        held = [each for each in rows if each.quantity and symbol in (None, each.symbol)]
        listings = await self._facts.listings([each.symbol for each in held])
        # Between two days the last day's closing price is the base, and its trades are past.
        is_over = any(each.traded for each in held) and (await self._facts.hours()).is_over
        found = []
        for each in held:
            listing = listings[each.symbol]
            traded = 0 if is_over else each.traded
            today = DayPosition(
                seqs[each.symbol],
                each.quantity,
                traded,
                listing.previous_close,
                listing.adjusted_through,
            )
            day_cost = await self._day_costs.of(account, each.symbol, today)
            found.append(_position(each, listing, day_cost))
        return found


def _position(held: Held, listing: ListingFacts, day_cost: int | None) -> Json:
    value, before = held.quantity * held.mark, listing.previous_close
    if held.quantity > 0:
        available = max(held.quantity - held.open_sell, 0)
    else:
        available = min(held.quantity + held.open_buy, 0)
    return {
        "asset_id": named_uuid("asset", held.symbol),
        "symbol": held.symbol,
        "exchange": EXCHANGE,
        "asset_class": ASSET_CLASS,
        "asset_marginable": is_marginable(listing),
        "qty": str(held.quantity),
        "qty_available": str(available),
        "side": "long" if held.quantity > 0 else "short",
        "avg_entry_price": average_text(abs(held.cost), abs(held.quantity)),
        "cost_basis": money_text(held.cost),
        "market_value": money_text(value),
        "current_price": price_text(held.mark),
        "lastday_price": price_text(before),
        "change_today": _change(held.mark, before),
        "unrealized_pl": money_text(value - held.cost),
        "unrealized_plpc": _change(value, held.cost),
        "unrealized_intraday_pl": None if day_cost is None else money_text(value - day_cost),
        "unrealized_intraday_plpc": None if day_cost is None else _change(value, day_cost),
        **_IN_ONE_CURRENCY,
    }


def _change(value: int, base: int) -> str:
    """As a part of the base: 0.010000 is one percent."""
    return f"{(value - base) / abs(base):.6f}" if base else "0"


def _part(query: CloseQuery) -> tuple[int, int]:
    """Shares, and the percentage as ClosePosition counts it. An empty value is refused here,
    because leaving it out would close everything."""
    if query.qty is not None and query.percentage is not None:
        raise invalid("qty and percentage exclude each other: send one of them")
    if query.qty is not None:
        shares = quantity("qty", Raw(query.qty.encode("ascii", "replace")))
        if not shares:
            raise invalid("qty must be above 0: leave it out to close the whole position")
        return shares, 0
    if query.percentage is None:
        return 0, 0
    found = _PERCENTAGE.fullmatch(query.percentage)
    percent = int(found[1] + (found[2] or "").ljust(9, "0")) if found else 0
    if not 0 < percent <= WHOLE_POSITION:
        raise invalid("percentage must be above 0 and at most 100, with up to 9 decimals")
    return 0, percent


def _no_position() -> ApiError:
    return ApiError(Code.NOT_FOUND, "position does not exist")
