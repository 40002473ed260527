"""Runs a strategy on a running exchange (docs/use/backtest.md).

The floor, the desk and the recorder are those of a backtest; this file is their live driver. The
strategy runs in the caller's thread, so slow code or a debugger does not hold up the connections.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Final

from replicated_exchange.arguments import DECIMALS, UNIT
from replicated_exchange.backtest import Bar, Fill, Result, Strategy
from replicated_exchange.backtest.desk import Desk
from replicated_exchange.backtest.orders import Order
from replicated_exchange.backtest.result import Recorder
from replicated_exchange.backtest.run import MOST_SYMBOLS
from replicated_exchange.backtest.strategy import attach, check_new
from replicated_exchange.backtest.trade_bars import check_interval
from replicated_exchange.backtest.views import Timeline, day_seconds, ns_of
from replicated_exchange.bars.symbols import shortened
from replicated_exchange.clients import values
from replicated_exchange.clients.async_trader import AsyncTrader
from replicated_exchange.clients.errors import ExchangeError, OutcomeUnknown
from replicated_exchange.clients.loop_thread import Run
from replicated_exchange.clients.orders import Update
from replicated_exchange.cluster.machine import system
from replicated_exchange.live.strategy_bars import Ended
from replicated_exchange.live.strategy_books import LAG_NS, OthersBooks
from replicated_exchange.live.strategy_link import (
    WOULD_TRADE,
    News,
    Refusal,
    Statement,
    StrategyLink,
)
from replicated_exchange.market import messages
from replicated_exchange.market.floor import Floor
from replicated_exchange.market.messages import (
    SECOND_NS,
    Enter,
    Replace,
    Report,
    ReportKind,
    Request,
)
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import Liquidity, TradingState
from replicated_exchange.oms.settlement_dates import as_date
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.protocols.event_positions import Position, later, reaches

STREAMED_LEVELS: Final = 20
_EARLY_NS: Final = 1_000
"""A loop may wake a little before its time, and a float is less exact than the floor's clock."""
_JUMP_NS: Final = 5 * SECOND_NS
"""An exchange's clock that is so far ahead has jumped, which the loop's clock does not."""

logger = system.logger(__name__)


class StrategyRun:
    """One run of a strategy. The constructor reads the market; `result` is set when `run` ends,
    also by an exception. Both raise ValueError and ExchangeError."""

    def __init__(
        self,
        trader: AsyncTrader,
        call: Run,
        strategy: Strategy,
        symbols: Sequence[str],
        minutes: float | None,
        seed: int,
        interval: str | None = None,
    ) -> None:
        check_new(strategy, interval is not None)
        check_interval(interval)
        _check(strategy, symbols, minutes)
        self.result: Result | None = None
        self._link, self._call, self._seed = StrategyLink(trader), call, seed
        listed = call(self._link.listed([*map(shortened, symbols)]))
        if len(listed) > MOST_SYMBOLS:
            raise ValueError(f"there are {len(listed):,} symbols: select at most {MOST_SYMBOLS}")
        wants_trades = type(strategy).on_trade is not Strategy.on_trade
        start = call(self._link.start(listed, wants_trades, interval))
        timeline = Timeline(start.time)
        start_ns = timeline.time_ns(start.time)
        self._start_s, self._position = start.loop_s, start.statement.sequence
        self._end_ns = math.inf if minutes is None else start_ns + round(minutes * 60 * SECOND_NS)
        self._floor = Floor(map(_instrument, listed), start_ns, has_delays=False)
        self._depth = strategy.depth
        self._books = OthersBooks(self._floor)
        self._numbers: dict[str, int] = {}
        """The number on the floor of each open order of the strategy, by its ID."""
        self._fills: dict[tuple[str, str], tuple[Fill, Order]] = {}
        """By order ID and trade ID, for busts."""
        self._last_fill: Position = 0
        self._statement: Statement | None = None
        self._reason = ""
        self._is_finished = False
        self._requests: list[Request] = []

        news = call(self._link.news(self._position))
        for quote, book in news.markets:
            self._take_market(quote, book)
        self._recorder = Recorder(self._floor, self._books.levels)
        answers = lambda _: self._reason, self._equity
        self._desk = Desk(
            self._floor, strategy, 0, 0, strategy.depth, *answers, timeline, has_bars=bool(interval)
        )
        for bar in start.bars:
            self._desk.histories[bar.symbol].add(bar)
        self._take_statement(start.statement)
        # The statement has the fills so far, or the next one corrects it.
        self._position = news.position
        attach(strategy, self._desk, self._end_ns, seed)

    def run(self, keep_orders: bool) -> Result:
        """Trade until the end or Ctrl-C. Raises StrategyError, OutcomeUnknown, and after a second
        Ctrl-C a KeyboardInterrupt whose text says that orders may be open."""
        try:
            self._trade_and_finish(keep_orders)
        except KeyboardInterrupt:
            if self._is_finished:
                raise
            raise KeyboardInterrupt(self._link.warning("the shutdown was interrupted")) from None
        self._desk.stop()
        assert self.result is not None, "_finish sets it"
        return self.result

    def _trade_and_finish(self, keep_orders: bool) -> None:
        try:
            self._trade()
        except KeyboardInterrupt:
            self._finish(keep_orders, is_interrupted=True)
        except BaseException as failure:
            try:
                self._finish(keep_orders)
            except OutcomeUnknown as unknown:
                raise unknown from failure
            raise
        else:
            self._finish(keep_orders, is_time_over=True)

    def _trade(self) -> None:
        floor = self._floor
        self._act(floor.now_ns)
        while floor.now_ns < self._end_ns:
            next_ns = min(floor.next_ns, self._end_ns)
            until_s = self._start_s + (next_ns - floor.start_ns) / SECOND_NS
            requests, self._requests = self._requests, []
            news = self._call(self._link.step(requests, self._position, until_s))
            now_ns = self._time_of(news)
            if 0 < next_ns - now_ns < _EARLY_NS:
                now_ns = int(next_ns)
            self._take(news, int(min(now_ns, self._end_ns)))

    def _finish(
        self, keep_orders: bool, *, is_interrupted: bool = False, is_time_over: bool = False
    ) -> None:
        """The last fills reach the account and the result, but no longer the strategy."""
        desk = self._desk
        try:
            try:
                self._call(self._link.finish(self._requests, keep_orders))
            except KeyboardInterrupt:
                if is_interrupted:
                    raise
                self._call(self._link.finish([], keep_orders))  # only a second one stops it
            self._is_finished = True
            if is_time_over:
                self._call(self._link.close())
                for trade in self._call(self._link.last_trades()):
                    self._take_trade(trade)
        finally:
            desk.is_stopped = True
            with suppress(ExchangeError):
                self._call(self._link.close())
                news = self._call(self._link.news(self._position))
                self._take(news, self._time_of(news))
                if self._is_finished and self._fills:  # the books must show the last cancels
                    self._call(self._link.pause(1.1 * LAG_NS / SECOND_NS))
                    news = self._call(self._link.news(self._position))
                    self._take(news, self._time_of(news))
            self.result = self._recorder.result(self._seed, desk, desk.cash, None)

    def _equity(self) -> int:
        desk, worth_of = self._desk, self._recorder.worth_of
        return desk.cash + sum(worth_of(each, desk.holding(each).position) for each in desk.symbols)

    def _time_of(self, news: News | Ended) -> int:
        return self._floor.start_ns + round((news.loop_s - self._start_s) * SECOND_NS)

    def _act(self, now_ns: int) -> None:
        """Let the strategy do all that is due."""
        self._books.note(self._desk.open_orders.values())
        self._requests += self._floor.run(now_ns)
        self._floor.unanswered.clear()  # the trader repeats a request, so no order counts as lost

    def _take(self, news: News, now_ns: int) -> None:
        """Timers that are due see the present market."""
        floor = self._floor
        floor.now_ns = max(floor.now_ns, now_ns)
        notes = [self._link.notes.popleft() for _ in range(news.notes)]
        refusals = deque(each for each in notes if isinstance(each, Refusal))
        for update in news.updates:
            while refusals and not reaches(refusals[0].sequence, update.sequence):
                floor.schedule(now_ns, self._take_refusal, (refusals.popleft(),))
            self._position = later(self._position, update.sequence)
            floor.schedule(now_ns, self._take_update, (update,))
        for refusal in refusals:
            floor.schedule(now_ns, self._take_refusal, (refusal,))
        self._position = news.position
        for quote, book in news.markets:
            self._take_market(quote, book)
        for note in notes:
            if isinstance(note, values.Trade):
                floor.schedule(now_ns, self._take_trade, (note,))
            elif isinstance(note, Ended):
                floor.schedule(now_ns, self._take_bars, (note,))
        self._act(now_ns)
        if news.statement is not None and news.statement is not self._statement:
            self._take_statement(news.statement)

    # ---- the market ----

    def _take_market(self, quote: values.Quote, book: values.Book) -> None:
        floor, symbol = self._floor, quote.symbol
        ticker, now_ns = floor.tickers[symbol], floor.now_ns
        last = _units(quote.last) or ticker.latest.last
        ticker.set_last(now_ns, last, quote.volume - ticker.latest.volume)
        bids, asks = (
            tuple((_units(each.price), each.quantity) for each in levels)
            for levels in (book.bids, book.asks)
        )
        self._books.set_book(symbol, bids, asks)
        best = _units(quote.bid), quote.bid_size, _units(quote.ask), quote.ask_size
        if self._depth:
            best = *(bids[0] if bids else (0, 0)), *(asks[0] if asks else (0, 0))
        floor.set_book(now_ns, symbol, best, bids[: self._depth], asks[: self._depth])
        floor.set_state(now_ns, symbol, TradingState[quote.state.upper()])

    def _take_trade(self, trade: values.Trade) -> None:
        now_ns, price = self._floor.now_ns, _units(trade.price)
        self._desk.on_trade(
            messages.Trade(now_ns, trade.symbol, side=0, quantity=trade.quantity, price=price)
        )

    def _take_bars(self, ended: Ended) -> None:
        """Of the bars that an outage has held up, only the last one of each instrument is an event.
        The orders for the others would be late, and could not see each other's fills."""
        timeline = self._desk.timeline
        if (jump_ns := timeline.time_ns(ended.time) - self._time_of(ended)) > _JUMP_NS:
            timeline.shift_ns -= jump_ns
        latest: dict[str, Bar] = {}
        for bar in ended.bars:
            if bar.symbol in latest:
                self._desk.histories[bar.symbol].add(latest[bar.symbol])
            latest[bar.symbol] = bar
        self._desk.take_bars(list(latest.values()))
        if ended.takes_orders:  # as in a backtest, the orders for a date trade at the next open
            today = Calendar(timeline.zone).date_of(ns_of(ended.time))
            self._desk.bar_events.pass_to(as_date(today))

    # ---- orders ----

    def _take_refusal(self, refusal: Refusal) -> None:
        request = refusal.request
        is_new, order = isinstance(request, Enter), self._floor.orders.get(request.order)
        if order is None:
            return
        if refusal.reason == WOULD_TRADE:  # no rejection in a backtest: the order is canceled
            if isinstance(request, Replace):  # the link has sent the cancel
                report = Report(ReportKind.REPLACED, request.order, order.leaves, request.price)
            else:
                report = Report(ReportKind.CANCELED, request.order)
        else:
            if is_new:
                self._recorder.add_rejection(refusal.reason, refusal.text)
            order.is_canceling, self._reason = False, refusal.text
            kind = ReportKind.REJECTED if is_new else ReportKind.CHANGE_REJECTED
            report = Report(kind, request.order)
        self._floor.deliver(report)

    def _take_update(self, update: Update) -> None:
        order_id, fill = update.order.id, update.fill
        number = self._numbers.pop(order_id, 0) or self._link.number_of(update.order)
        is_open = update.status in ("open", "partially_filled")
        if number and is_open:
            self._numbers[order_id] = number
            if (first := self._desk.open_orders.get(number)) and first.status == "sent":
                exits = (each._order.number for each in first.exits)
                self._numbers.update(zip(update.order.linked_ids, exits, strict=False))
        if fill is not None:
            self._last_fill = later(self._last_fill, update.sequence)
            self._take_fill(number, fill, is_busted=update.event == "busted")
        elif update.event != "rejected":  # its refusal has the sentence
            kind = ReportKind.REPLACED if is_open else ReportKind.CANCELED
            leaves = update.quantity - update.filled
            stop_price = _units(update.order.stop_price) if is_open else 0
            self._floor.deliver(Report(kind, number, leaves, _units(update.price), 0, stop_price))

    def _take_fill(self, number: int, fill: values.Fill, *, is_busted: bool) -> None:
        price, fee = _units(fill.price), _units(fill.fee)
        key = fill.order_id, fill.trade_id or f"{fill.quantity} at {price}"  # at another venue
        side, order = "buy" if fill.side == "buy" else "sell", self._desk.open_orders.get(number)
        if order is not None and not is_busted:
            liquidity = fill.liquidity or "removed"  # an older gateway does not report it
            time = day_seconds(self._floor.now_ns)
            shown = Fill(
                time, fill.symbol, side, fill.quantity, price / UNIT, fee / UNIT, liquidity
            )
            self._fills[key] = shown, order
            self._recorder.add_fill(shown, fill.trade_id, number)
            facts = fill.quantity, price, fee, Liquidity[liquidity.upper()]
            self._floor.deliver(Report(ReportKind.EXECUTED, number, *facts))
            return
        if is_busted and key in self._fills:
            shown, order = self._fills.pop(key)
            self._recorder.remove_fill(shown)
            self._desk.take_bust(order, fill.quantity, price)
        sign = -1 if is_busted else 1
        bought = sign * (fill.quantity if side == "buy" else -fill.quantity)
        self._desk.holding(fill.symbol).position += bought
        self._desk.other_cash -= bought * price + sign * fee

    def _take_statement(self, statement: Statement) -> None:
        """Take the exchange's positions and cash, unless a fill may be missing in them."""
        is_first, self._statement = self._statement is None, statement
        desk, portfolio = self._desk, statement.portfolio
        is_counted = bool(portfolio.cash or portfolio.positions)
        if not reaches(statement.sequence, self._last_fill) or not is_counted:
            return
        desk.other_cash += _units(portfolio.cash) - desk.cash
        for symbol in desk.symbols:
            holding, held = desk.holding(symbol), portfolio.positions.get(symbol)
            before, holding.position = holding.position, held.quantity if held else 0
            if before != holding.position and not is_first:
                logger.warning(
                    "the position in %s has changed from %d to %d without a trade, as by a split: "
                    "the profit in the result does not include that",
                    *(symbol, before, holding.position),
                )


def _check(strategy: Strategy, symbols: Sequence[str], minutes: float | None) -> None:
    if not 0 <= strategy.depth <= STREAMED_LEVELS:
        raise ValueError(
            f"depth is {strategy.depth}, and a running exchange streams {STREAMED_LEVELS} levels: "
            f"give 0 to {STREAMED_LEVELS}"
        )
    if isinstance(symbols, str):
        raise ValueError(f"symbols is a string: give a list, such as [{symbols!r}]")
    if isinstance(symbols, Mapping) and any(symbols.values()):
        raise ValueError("a running exchange has its own prices: name only the symbols")
    if minutes is not None and not (isinstance(minutes, int | float) and 0 < minutes < math.inf):
        raise ValueError(f"minutes is {minutes!r}: give a number above 0, or leave it out")


def _instrument(listed: values.Instrument) -> Instrument:
    tick_size, price = _units(listed.tick_size), _units(listed.reference_price)
    return Instrument(listed.symbol, 0, tick_size, listed.lot_size, price, 0, listed.max_quantity)


def _units(amount: Decimal | None) -> int:
    return round(DECIMALS.multiply(amount or 0, UNIT))
