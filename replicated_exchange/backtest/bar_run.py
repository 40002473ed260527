"""Plays the bars of all instruments in the order of their times, and tells the strategy."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from heapq import merge
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from replicated_exchange.backtest.bar_book import BarBook
from replicated_exchange.backtest.bar_market import BarMarket
from replicated_exchange.backtest.bar_result import BarRecorder
from replicated_exchange.backtest.desk import BARS_KEPT, Desk
from replicated_exchange.backtest.played import Played
from replicated_exchange.backtest.strategy import Strategy
from replicated_exchange.backtest.views import bar_view
from replicated_exchange.bars.series import DAY_S, Bar
from replicated_exchange.market.messages import Quote, Trade

_END: Final = -1
"""The step with which a bar ends. Steps 0 to 3 are its turning points."""
_PROGRESS_STEPS: Final = 5_000


def _steps(played: Played) -> Iterator[tuple[int, int, str, Bar, int]]:
    """Time on the floor, step, symbol, bar, and the start of the following bar."""
    return merge(*(_steps_of(played, x) for x in played.series), key=itemgetter(0, 1))


def _steps_of(played: Played, symbol: str) -> Iterator[tuple[int, int, str, Bar, int]]:
    series, shift_ns, places = (
        played.series[symbol],
        played.timeline.shift_ns,
        played.places[symbol],
    )
    bars = map(series.__getitem__, places)
    bar = next(bars, None)
    while bar is not None:
        later = next(bars, None)
        next_ns = later.start_ns + shift_ns if later else 2**63
        start_ns, quarter_ns = bar.start_ns + shift_ns, (bar.end_ns - bar.start_ns) // 4
        for step in range(4):
            yield start_ns + step * quarter_ns, step, symbol, bar, next_ns
        yield bar.end_ns + shift_ns, _END, symbol, bar, next_ns
        bar = later


class BarDesk(Desk):
    """Makes a quote only when it is read."""

    def __init__(self, books: Mapping[str, BarBook], *arguments: Any, **options: Any) -> None:
        self._books = books
        super().__init__(*arguments, **options)

    def quote(self, symbol: str) -> Quote:
        return self._books[symbol].quote(self.floor.now_ns, self.floor.tickers[symbol].depth)


class BarRun:
    def __init__(
        self,
        played: Played,
        market: BarMarket,
        recorder: BarRecorder,
        desk: BarDesk,
        strategy: Strategy,
    ) -> None:
        self._played, self._market, self._recorder, self._desk = played, market, recorder, desk
        self._hears_quotes, self._hears_trades = (
            getattr(getattr(strategy, name), "__func__", None) is not getattr(Strategy, name)
            for name in ("on_quote", "on_trade")
        )
        self._day_end_ns = 0
        self._next_ns: dict[str, int] = {}
        """The start of the present or the next bar of each instrument."""
        self._opened_today: set[str] = set()
        self._started_today: set[str] = set()
        """Those that have had the bar of their opening auction."""
        self._regular_hours = 0, 0
        for symbol, series in played.series.items():
            places, book = played.places[symbol], market.books[symbol]
            for place in range(max(places.start - BARS_KEPT, 0), places.start):
                desk.bars[symbol].append(bar_view(symbol, bar := series[place], series.zone))
                book.recent.add(bar)
            book.price = played.earlier_close(symbol)
            if places:
                self._next_ns[symbol] = series[places.start].start_ns + played.timeline.shift_ns

    def run(self, on_progress: Callable[[float], None] | None) -> None:
        played, market, books = self._played, self._market, self._market.books
        for number, ((now_ns, step), rows) in enumerate(groupby(_steps(played), itemgetter(0, 1))):
            market.floor.now_ns = now_ns
            if step == 0:
                self._open([(books[symbol], bar) for _, _, symbol, bar, _ in rows])
            elif step == _END:
                self._close([(books[symbol], next_ns) for _, _, symbol, _, next_ns in rows])
            else:
                market.pass_to(now_ns)
                for _, _, symbol, bar, _ in rows:
                    books[symbol].step(step)
                    self._show(books[symbol], bar, step)
                market.pass_to(now_ns)
            if on_progress and number % _PROGRESS_STEPS == 0:
                on_progress((now_ns - played.start_ns) / (played.end_ns - played.start_ns))
        if on_progress:
            on_progress(1.0)

    def _open(self, opening: Sequence[tuple[BarBook, Bar]]) -> None:
        now_ns, starting = self._market.floor.now_ns, []
        if not self._opened_today:
            self._day_end_ns = self._played.timeline.next_midnight_ns(now_ns)
            self._regular_hours = self._played.regular_hours(now_ns) or (0, self._day_end_ns)
            self._started_today.clear()
        for book, bar in opening:
            if book.symbol not in self._opened_today:
                self._opened_today.add(book.symbol)
                book.day_volume = 0
            end_ns = now_ns + bar.end_ns - bar.start_ns
            if book.symbol not in self._started_today and end_ns > self._regular_hours[0]:
                self._started_today.add(book.symbol)
                starting.append(book.symbol)
            book.open(bar)
            self._recorder.note_open(book)
            self._show(book, bar, 0)
        self._market.trade_at_open([book for book, _ in opening], starting)

    def _close(self, closing: Sequence[tuple[BarBook, int]]) -> None:
        market, desk, now_ns = self._market, self._desk, self._market.floor.now_ns
        is_long, bars = self._played.length_s >= DAY_S, []
        for book, next_ns in closing:
            self._next_ns[book.symbol] = next_ns
            is_last = is_long or next_ns >= self._day_end_ns
            if is_long or book.opened_ns < self._regular_hours[1] <= next_ns:
                market.trade_at_close(book)
            zone = self._played.series[book.symbol].zone
            bars.append(bar_view(book.symbol, book.close(is_last), zone))
        if ends_day := min(self._next_ns.values()) >= self._day_end_ns:
            market.end_day(self._opened_today)
            self._opened_today.clear()
        market.pass_to(now_ns)
        self._recorder.note_close(ends_day)
        desk.take_bars(bars)
        market.pass_to(now_ns)

    def _show(self, book: BarBook, bar: Bar, step: int) -> None:
        """The volume comes with the close, so that no earlier trade tells of it."""
        floor, desk = self._market.floor, self._desk
        if self._hears_trades:
            shares = max(bar.volume - step, 1) if step == 3 else 1
            trade = Trade(floor.now_ns, book.symbol, shares, book.price, 0)
            floor.schedule(floor.now_ns, desk.on_trade, (trade,))
        if self._hears_quotes:
            floor.schedule(floor.now_ns, desk.on_quote, (desk.quote(book.symbol),))
