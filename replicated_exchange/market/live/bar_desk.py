"""The traders of one instrument that follows bars.

The market maker quotes around the path, and two other accounts trade with each other on it. They
trade half of each volume in each direction, so their positions stay near zero for any number of
bars. All orders are ordinary limit orders, which meet those of users on the way.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from itertools import count
from math import copysign, sqrt
from typing import Final

from replicated_exchange.bars.series import Bar, Series
from replicated_exchange.bars.shape import RECENT_BARS, RecentVolume
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.exchange.config.simulated_traders import SEATS
from replicated_exchange.market.live.bar_path import BarPath, on_tick
from replicated_exchange.market.live.bar_times import OwnTimes, PacedTimes, closing_ns
from replicated_exchange.market.live.desk import Tick
from replicated_exchange.market.live.driver import Session
from replicated_exchange.market.messages import SECOND_NS, Cancel, Enter, Report, ReportKind
from replicated_exchange.marketdata.http.ticks import SWEEP_S
from replicated_exchange.matching.types import BUY, SELL, OrderType, TimeInForce
from replicated_exchange.oms.events import RejectReason, TradingState
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.reference_data import Instrument

_MAKER, _ONE, _OTHER = (SEATS[each].account for each in ("maker", "value", "noise"))
_ASK, _BID = 1, -1
_ORDERS_MAX: Final = 50
"""For one side of one trade. Volume that does not fit waits for the next step of its bar."""
_ANSWER_S: Final = 10.0
_FILL_S: Final = 0.2
_TICK_DELAY_S: Final = 2 * SWEEP_S
_SMALL_GAP: Final = 0.001
_IMPACT: Final = 0.02
"""The price moves by this times the root of the share of a day's volume that users have taken."""
_HALF_LIFE_NS: Final = 60 * SECOND_NS


@dataclass
class Play:
    """The bars, and the state that their desks share. While an embedded exchange jumps, the desks
    move only in `BarDesk.catch_up`."""

    series: Mapping[str, Series]
    times: OwnTimes | PacedTimes
    desks: dict[str, BarDesk] = field(default_factory=dict)
    is_jumping: bool = False


class _Interrupted(Exception):
    """A session is away. Its next login cancels its orders."""


@dataclass(slots=True)
class _Order:
    request: Enter
    leaves: int
    filled: int = 0
    is_answered: bool = False


class BarDesk:
    """`tick` gives the latest one, or None while the traders cannot trade. `set_state` starts or
    ends an auction call as an operator, and returns whether it has."""

    def __init__(
        self,
        play: Play,
        instrument: Instrument,
        seed: int,
        sessions: Mapping[str, Session],
        tick: Callable[[], Tick | None],
        set_state: Callable[[TradingState], Awaitable[bool]],
    ) -> None:
        self.instrument, self.tick = instrument, tick
        self.series = play.series[instrument.symbol]
        self.ended = -1
        """The number of bars that are over, once the desk has looked."""
        self._play, self._seed, self._sessions, self._set_state = play, seed, sessions, set_state
        self._numbers = count(1)
        self._open: dict[int, _Order] = {}
        self._quotes: dict[tuple[int, int], _Order] = {}
        """By side and level."""
        self._has_report, self._turn = asyncio.Event(), asyncio.Lock()
        self._path: BarPath | None = None
        self._done = -1
        """The last place of the path that has been played."""
        self._depth = RecentVolume().depth(instrument.reference_price)
        self._price = self._volume = self._position = 0
        """The middle of the quotes; the shares that _ONE has traded in this bar, and holds."""
        self._taken, self._taken_ns = 0.0, 0
        """The shares that users have recently bought from the maker, less those sold."""
        self._has_met_band = False

    def path_of(self, bar: Bar, index: int) -> BarPath:
        return BarPath(bar, f"{self._seed} {self.series.symbol} {index}")

    async def run(self) -> None:
        """Follow the clock until it is canceled. Raises CannotTrade."""
        while True:
            if not self._play.is_jumping:
                await self.catch_up()
            now_ns = system.time_ns()
            next_ns = now_ns - now_ns % SECOND_NS + SECOND_NS
            if (path := self._path) and (due_ns := path.time_of(self._done + 1)) > now_ns:
                next_ns = min(next_ns, due_ns)
            await asyncio.tasks.sleep((next_ns - now_ns) / SECOND_NS + 0.001)

    async def catch_up(self, until_ns: int = 0, *, has_strides: bool = True) -> None:
        """Play the running bar up to the present, or ahead to a time. A step that fails is tried
        again by the next call, unless its bar has ended."""
        async with self._turn:
            with contextlib.suppress(_Interrupted):
                if (tick := self.tick()) and tick.state != TradingState.HALTED:
                    is_call = tick.state == TradingState.AUCTION_CALL
                    self._find_bar(is_call)
                    until_ns = max(until_ns, system.time_ns())
                    await (self._call(until_ns) if is_call else self._trade(until_ns, has_strides))

    # ---- the path ----

    def _find_bar(self, is_call: bool) -> None:
        ended, bar = self._play.times.due(self.series, system.time_ns(), is_call=is_call)
        if ended != self.ended:
            self.ended, recent = ended, RecentVolume()
            for index in range(max(ended - RECENT_BARS, 0), ended):
                recent.add(self.series[index])
            self._depth = recent.depth(self._last_close or self.series[0].open)
        if bar != (self._path.bar if self._path else None):
            self._path = self.path_of(bar, ended) if bar else None
            self._done, self._volume = -1, 0

    @property
    def _last_close(self) -> int:
        return self.series[self.ended - 1].close if self.ended else 0

    async def _trade(self, until_ns: int, has_strides: bool) -> None:
        await self._cancel()
        if (path := self._path) is None:
            if self._last_close:
                await self._step(self._last_close, 0)
            return
        due = path.place_at(until_ns)
        if self._done >= max(due, 0):
            await self._step(path.prices[self._done], 0)
        for goal in path.landmarks(self._done, due, self.instrument.lot_size):
            while self._done < goal and system.time_ns() < path.bar.end_ns:
                place = path.next_place(self._done, goal, has_strides=has_strides)
                shares = self._shares_for(path, place)
                if not await self._step(path.prices[place], shares, is_open=not place):
                    return
                self._done = place

    def _shares_for(self, path: BarPath, place: int) -> int:
        lot = self.instrument.lot_size
        return max(path.volume_by(place, lot) - self._volume, lot * (place in path.turns))

    async def _call(self, until_ns: int) -> None:
        """Take part in an auction of the schedule, a pause or an operator."""
        if (path := self._path) is not None:
            is_closing = closing_ns(path.bar) <= system.time_ns()
            due = path.last if is_closing else max(path.place_at(until_ns), 0)
            place = due if self._done >= 0 or due == path.last else 0
            price, shares = self._moved(path.prices[place]), self._shares_for(path, place)
            if not self._is_in_call(price, shares):  # a new pair could miss the auction
                await self._enter_call(price, shares)
        elif self._last_close:
            await self._quote(self._moved(self._last_close))

    def _is_in_call(self, price: int, shares: int) -> bool:
        """Whether `_enter_call` has entered these orders already."""
        pair = [each for each in self._open.values() if each.request.account != _MAKER]
        waiting = sum(each.leaves for each in pair if each.request.price == price)
        return waiting == 2 * max(shares, self.instrument.lot_size)

    def _moved(self, price: int) -> int:
        """A price of the path, with the impact of users. The size of the best quote has none."""
        self._add_taken(0)
        tick, daily = self.instrument.tick_size, self._depth.daily_shares
        (_, free), *_ = self._depth.levels(price, _ASK, tick)
        root = sqrt(abs(self._taken) / daily) - sqrt(free / daily)
        return on_tick(price * (1 + _IMPACT) ** copysign(min(max(root, 0), 10), self._taken), tick)

    def _add_taken(self, shares: int) -> None:
        now_ns = system.time_ns()
        decay = 0.5 ** (max(now_ns - self._taken_ns, 0) / _HALF_LIFE_NS)
        self._taken, self._taken_ns = self._taken * decay + shares, now_ns

    # ---- one step ----

    async def _step(self, price: int, shares: int, *, is_open: bool = False) -> bool:
        """Move the quotes, and trade between them. Returns whether that has succeeded."""
        price, self._has_met_band = self._moved(price), False
        if is_open and await self._gap_passes_orders(price) and await self._auction(price, shares):
            return True
        await self._quote(price)
        has_traded = not shares or await self._cross(price, shares)
        if self._has_met_band and not (shares and has_traded):
            # Under four-eyes approval this fails, and the repeated orders start the call.
            return await self._auction(price, shares)
        return has_traded

    async def _gap_passes_orders(self, price: int) -> bool:
        """Whether orders of users lie in a gap. They are owed the open, not their own limits."""
        if abs(price - self._price) <= _SMALL_GAP * price:
            return False
        if self._price:
            await self._answers(self._quote_side(price, _ASK if price > self._price else _BID))
            await asyncio.tasks.sleep(_TICK_DELAY_S)
        bid, _, ask, _ = tick.best if (tick := self.tick()) else (0, 0, 0, 0)
        return bid > price or 0 < ask < price

    async def _auction(self, price: int, shares: int) -> bool:
        if not await self._set_state(TradingState.AUCTION_CALL):
            return False
        try:
            orders = await self._enter_call(price, shares)
        except _Interrupted:
            await self._set_state(TradingState.TRADING)
            raise
        await self._set_state(TradingState.TRADING)
        await asyncio.tasks.sleep(_TICK_DELAY_S)
        return await self._finish(orders)

    async def _enter_call(self, price: int, shares: int) -> list[_Order]:
        await self._cancel()
        await self._quote(price)
        shares = max(shares, self.instrument.lot_size)
        orders = self._pair(price, shares, one_buys=self._position <= 0)
        await self._answers(orders)
        return orders

    async def _cross(self, price: int, shares: int) -> bool:
        lot = self.instrument.lot_size
        bought = min(max((shares - self._position) // (2 * lot) * lot, 0), shares)
        has_bought = await self._finish(self._pair(price, bought, one_buys=True))
        return await self._finish(self._pair(price, shares - bought, one_buys=False)) or has_bought

    def _pair(self, price: int, shares: int, *, one_buys: bool) -> list[_Order]:
        most = self._size(shares)
        sizes = [min(rest, most) for rest in range(shares, 0, -most)[:_ORDERS_MAX]]
        sides = zip((_ONE, _OTHER), (BUY, SELL) if one_buys else (SELL, BUY), strict=True)
        return [self._enter(who, side, size, price) for who, side in sides for size in sizes]

    async def _finish(self, orders: list[_Order]) -> bool:
        """Cancel the shares that do not trade. Returns whether any have traded."""
        await self._answers(orders)
        if len({each.request.side for each in orders if each.leaves}) > 1:
            await self._until(lambda: not any(each.leaves for each in orders), _FILL_S)
        await self._cancel()
        return any(each.filled for each in orders)

    async def _quote(self, price: int) -> None:
        """The side that is in the way moves first, so the maker never trades with itself."""
        asks = (each for (sign, _), each in self._quotes.items() if sign == _ASK and each.leaves)
        first = _ASK if any(each.request.price <= price for each in asks) else _BID
        self._price = price
        await self._answers(self._quote_side(price, first) + self._quote_side(price, -first))

    def _quote_side(self, price: int, sign: int) -> list[_Order]:
        """Replace the levels that have traded or are out of place. One level moves at a time, so
        the side is never empty."""
        levels = self._depth.levels(price, sign, self.instrument.tick_size)
        wanted = {(sign, n): each for n, each in enumerate(levels) if each[0] <= HIGHEST_PRICE}
        for key in [key for key in self._quotes if key[0] == sign and key not in wanted]:
            self._send_cancel(self._quotes.pop(key))
        entered = []
        for key, (limit, shares) in wanted.items():
            size = self._size(shares)
            if old := self._quotes.get(key):
                slack = abs(limit - levels[0][0]) / 4
                if abs(old.request.price - limit) <= slack and abs(old.leaves - size) <= size / 10:
                    continue
                self._send_cancel(old)
            self._quotes[key] = self._enter(_MAKER, SELL if sign == _ASK else BUY, size, limit)
            entered.append(self._quotes[key])
        return entered

    def _size(self, shares: int) -> int:
        lot = self.instrument.lot_size
        return max(min(shares, self.instrument.max_quantity) // lot, 1) * lot

    # ---- orders ----

    def _send(self, request: Enter | Cancel) -> None:
        if not all(each.is_ready for each in self._sessions.values()):
            raise _Interrupted
        self._sessions[request.account].blotter.send(self, request)

    def _enter(self, account: str, side: int, shares: int, price: int) -> _Order:
        terms = (side, shares, price, TimeInForce.DAY, OrderType.LIMIT, None)
        self._send(request := Enter(account, next(self._numbers), self.series.symbol, *terms))
        self._open[request.order] = _Order(request, shares)
        return self._open[request.order]

    def _send_cancel(self, order: _Order) -> None:
        if order.leaves:
            self._send(Cancel(order.request.account, order.request.order))

    async def _cancel(self) -> None:
        """Cancel all orders but the quotes."""
        orders = [each for each in self._open.values() if each.request.account != _MAKER]
        for each in orders:
            self._send_cancel(each)
        await self._expect(lambda: not any(each.leaves for each in orders))

    async def _answers(self, orders: list[_Order]) -> None:
        await self._expect(lambda: all(each.is_answered for each in orders))

    async def _expect(self, is_met: Callable[[], bool]) -> None:
        if not await self._until(is_met, _ANSWER_S):
            for session in self._sessions.values():
                if session.is_ready:
                    session.client.move()
            raise _Interrupted

    async def _until(self, is_met: Callable[[], bool], seconds: float) -> bool:
        for session in self._sessions.values():
            session.flush()
        deadline_s = system.monotonic() + seconds
        while not is_met() and (left_s := deadline_s - system.monotonic()) > 0:
            self._has_report.clear()
            await wait_at_most(self._has_report, left_s)
        return is_met()

    def report(self, now_ns: int, report: Report) -> None:
        """Take an event of an order from its blotter."""
        order = self._open[report.order]
        order.is_answered = True
        has_ended = report.kind in (ReportKind.CANCELED, ReportKind.REJECTED)
        order.leaves = 0 if has_ended else order.leaves - report.quantity
        self._has_met_band |= report.code == RejectReason.PRICE_OUT_OF_BAND
        if report.kind == ReportKind.EXECUTED:
            order.filled += report.quantity
            bought = report.quantity if order.request.side == BUY else -report.quantity
            if order.request.account == _MAKER:
                self._add_taken(-bought)
            elif order.request.account == _ONE:
                self._position += bought
                self._volume += report.quantity
        if not order.leaves:
            del self._open[report.order]
        self._has_report.set()
