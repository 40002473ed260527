"""Plays the bars of all instruments in the order of their times, and tells the strategy."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from heapq import heappop, heappush, merge
from itertools import chain, groupby, pairwise, repeat
from operator import attrgetter
from typing import Any, Final, NamedTuple

from replicated_exchange.backtest.bar_book import BarBook
from replicated_exchange.backtest.bar_market import BarMarket
from replicated_exchange.backtest.bar_result import BarRecorder
from replicated_exchange.backtest.desk import Desk
from replicated_exchange.backtest.history import BARS_KEPT, History
from replicated_exchange.backtest.played import Played
from replicated_exchange.backtest.strategy import Strategy
from replicated_exchange.backtest.views import bar_view
from replicated_exchange.bars.series import DAY_S, Bar, Series, maker_of
from replicated_exchange.market.messages import Quote, Trade

_END: Final = -1
"""The step with which a bar ends. Steps 0 to 3 are its turning points."""
_NEVER_NS: Final = 2**63
_PROGRESS_BARS: Final = 1_000


class _Turn(NamedTuple):
    """A bar with its times on the floor. `next_ns` is the start of the instrument's following bar,
    and `rank` the place of the instrument, which orders the bars of one time."""

    start_ns: int
    rank: int
    end_ns: int
    next_ns: int
    book: BarBook
    bar: Bar


def _turns(played: Played, rank: int, book: BarBook) -> Iterator[_Turn]:
    series, places = played.series[book.symbol], played.places[book.symbol]
    columns, shifted = series.columns(), played.timeline.shift_ns.__add__
    starts_ns, ends_ns = (
        array("q", map(shifted, columns[name][places.start : places.stop]))
        for name in ("start_ns", "end_ns")
    )
    nexts_ns, bars = chain(starts_ns[1:], [_NEVER_NS]), series.part(places)
    rows = zip(starts_ns, repeat(rank), ends_ns, nexts_ns, repeat(book), bars, strict=False)
    return map(maker_of(_Turn), rows)


def _are_aligned(series: Collection[Series]) -> bool:
    """Whether no bar starts or ends within another one."""
    if len(series) == 1:
        return True
    spans = set[tuple[int, int]]()
    for columns in (each.columns() for each in series):
        spans.update(zip(columns["start_ns"], columns["end_ns"], strict=True))
    return all(end_ns <= start_ns for (_, end_ns), (start_ns, _) in pairwise(sorted(spans)))


class BarDesk(Desk):
    """Makes a quote only when it is read."""

    def __init__(
        self, played: Played, books: Mapping[str, BarBook], *arguments: Any, **options: Any
    ) -> None:
        self._played, self._books = played, books
        super().__init__(*arguments, **options)

    def _new_history(self, symbol: str) -> History:
        return History(symbol, self._played.series[symbol], self._played.places[symbol].stop)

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
        zones, is_aligned = (
            {x.zone for x in played.series.values()},
            _are_aligned(played.series.values()),
        )
        self._has_one_bar_a_day = played.length_s >= DAY_S and is_aligned and len(zones) == 1
        hears_path = self._hears_quotes or self._hears_trades
        self._may_skip_paths = is_aligned and not hears_path
        self._agenda: list[tuple[int, int, int, _Turn]] = []
        """A heap of the steps of the open bars: time, step, rank and bar."""
        self._day_end_ns = 0
        self._next_ns: dict[str, int] = {}
        """The start of the present or the next bar of each instrument."""
        self._opened_today: set[str] = set()
        self._started_today: set[str] = set()
        """Those that have had the bar of their opening auction."""
        self._regular_hours = 0, 0
        for symbol, series in played.series.items():
            places, book = played.places[symbol], market.books[symbol]
            history = desk.histories[symbol]
            history.count = max(places.start - BARS_KEPT, 0)
            book.has_volumes = any(series.columns()["volume"])
            for bar in series.part(range(history.count, places.start)):
                history.add(bar_view(symbol, bar, series.zone))
                book.recent.add(bar)
            book.price = played.earlier_close(symbol)
            if places:
                self._next_ns[symbol] = series[places.start].start_ns + played.timeline.shift_ns

    def run(self, on_progress: Callable[[float], None] | None) -> None:
        played, books = self._played, self._market.books.values()
        turns = merge(*(_turns(played, rank, book) for rank, book in enumerate(books)))
        for number, (now_ns, group) in enumerate(groupby(turns, attrgetter("start_ns"))):
            if self._agenda:
                self._pass_to((now_ns, 0))
            self._market.floor.now_ns = now_ns
            self._open(opening := list(group))
            self._plan(opening)
            if on_progress and number % _PROGRESS_BARS == 0:
                on_progress((now_ns - played.start_ns) / (played.end_ns - played.start_ns))
        self._pass_to((_NEVER_NS, 0))
        if on_progress:
            on_progress(1.0)

    def _plan(self, opened: Sequence[_Turn]) -> None:
        """Most bars have no order and no timer, and so need no path."""
        floor, end_ns = self._market.floor, opened[0].end_ns
        if self._may_skip_paths and not floor.orders and floor.next_ns > end_ns:
            floor.now_ns = end_ns
            for turn in opened:
                turn.book.skip_path()
            self._close(opened)
            return
        for turn in opened:
            quarter_ns = (turn.end_ns - turn.start_ns) // 4
            for step in (1, 2, 3):
                heappush(self._agenda, (turn.start_ns + step * quarter_ns, step, turn.rank, turn))
            heappush(self._agenda, (turn.end_ns, _END, turn.rank, turn))

    def _pass_to(self, until: tuple[int, int]) -> None:
        """Take the planned steps before this time and step."""
        agenda, market = self._agenda, self._market
        while agenda and (due := agenda[0][:2]) < until:
            (now_ns, step), turns = due, []
            while agenda and agenda[0][:2] == due:
                turns.append(heappop(agenda)[-1])
            market.floor.now_ns = now_ns
            if step == _END:
                self._close(turns)
                continue
            market.pass_to(now_ns)
            for turn in turns:
                turn.book.step(step)
                self._show(turn, step)
            market.pass_to(now_ns)

    def _open(self, opening: Sequence[_Turn]) -> None:
        now_ns, starting = self._market.floor.now_ns, []
        if not self._opened_today:
            self._day_end_ns = opening[0].end_ns
            if not self._has_one_bar_a_day:
                self._day_end_ns = self._played.timeline.next_midnight_ns(now_ns)
            self._regular_hours = self._played.regular_hours(now_ns) or (0, self._day_end_ns)
            self._started_today.clear()
        for turn in opening:
            book = turn.book
            if book.symbol not in self._opened_today:
                self._opened_today.add(book.symbol)
                book.day_volume = 0
            if book.symbol not in self._started_today and turn.end_ns > self._regular_hours[0]:
                self._started_today.add(book.symbol)
                starting.append(book.symbol)
            book.open(turn.bar)
            self._recorder.note_open(book)
            self._show(turn, 0)
        self._market.trade_at_open([each.book for each in opening], starting)

    def _close(self, closing: Sequence[_Turn]) -> None:
        market, desk, now_ns = self._market, self._desk, self._market.floor.now_ns
        is_long, bars = self._played.length_s >= DAY_S, []
        for turn in closing:
            book, next_ns = turn.book, turn.next_ns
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
        desk.take_bars(bars, ends_day)
        market.pass_to(now_ns)

    def _show(self, turn: _Turn, step: int) -> None:
        """The volume comes with the close, so that no earlier trade tells of it."""
        floor, desk, book = self._market.floor, self._desk, turn.book
        if self._hears_trades:
            shares = max(turn.bar.volume - step, 1) if step == 3 else 1
            trade = Trade(floor.now_ns, book.symbol, shares, book.price, 0)
            floor.schedule(floor.now_ns, desk.on_trade, (trade,))
        if self._hears_quotes:
            floor.schedule(floor.now_ns, desk.on_quote, (desk.quote(book.symbol),))
