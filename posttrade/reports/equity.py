"""The equity of one account over time, and the capital that has entered and left it.

At a close the exchange states the balances with their marks. Between two closes no event reports a
mark, so it is estimated from the trades that are large enough to move it
(docs/rules/marks.md).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final, NotRequired, TypedDict

from replicated_exchange.oms.accounts.paper_notes import note_and_mark
from replicated_exchange.oms.events import BookingReason, Occasion
from replicated_exchange.posttrade.reports.lists import both_sides
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Store, among
from replicated_exchange.posttrade.reports.statements import Account, Place, Stated
from replicated_exchange.posttrade.reports.valuation import (
    ARE_INDEPENDENT,
    IN_THE_LIT_BOOK,
    least_value_for_marks,
)

_MINUTE_NS: Final = 60 * 1_000_000_000
_LOOK_BACK_NS: Final = 7 * 1_440 * _MINUTE_NS
"""So far back a mark is searched for an instrument that the account did not hold at the close."""
_CAPITAL: Final = (
    *(BookingReason.OPENING_CASH, BookingReason.DEPOSIT, BookingReason.WITHDRAWAL),
    *(BookingReason.SHARES_IN, BookingReason.SHARES_OUT),
    *(BookingReason.TRANSFER, BookingReason.REVERSAL, BookingReason.CORRECTION),
    BookingReason.WRITE_OFF,
)
"""These bookings change the equity, and are no result."""


class _Marks:
    """The marks of instruments, as far as trades and corporate actions have set them."""

    def __init__(self, store: Store, *, by_minute: bool) -> None:
        self._store, self._by_minute = store, by_minute
        self._days = store.days(0, NEVER_NS)
        self._least = least_value_for_marks(store)
        self._actions: dict[str, list[tuple[int, int]]] = {}
        sql = "SELECT symbol, time_ns, price_after FROM corporate_actions WHERE price_after > 0"
        for symbol, time_ns, price in store.rows(f"{sql} ORDER BY event_seq"):
            self._actions.setdefault(symbol, []).append((time_ns, price))
        self._minutes: dict[str, tuple[int, list[tuple[int, int]]]] = {}
        """By symbol: a day, and the time and the price of the last trade of each of its minutes."""

    def latest(self, symbol: str, from_ns: int, to_ns: int) -> int | None:
        """The last mark that was set in a period."""
        if to_ns <= from_ns:
            return None
        found = [each for each in self._actions.get(symbol, ()) if from_ns <= each[0] < to_ns][-1:]
        first = bisect_left(self._days, self._store.day_of(from_ns))
        last = bisect_right(self._days, self._store.day_of(to_ns - 1))
        for day in reversed(self._days[first:last]):
            if (trade := self._last_trade(symbol, day, from_ns, to_ns)) is not None:
                found.append(trade)
                break
        return max(found)[1] if found else None

    def closing_price(self, symbol: str, time_ns: int) -> int:
        """The last one before a time, or 0."""
        sql = (
            "SELECT price FROM closing_prices WHERE symbol = ? AND time_ns < ? "
            "ORDER BY event_seq DESC LIMIT 1"
        )
        is_kept = self._store.database.has_table("closing_prices")
        return self._store.number(sql, symbol, time_ns) if is_kept else 0

    def first(self, symbol: str, reference_price: int | None, time_ns: int) -> int:
        """The mark of an instrument that has neither traded nor closed yet, or 0. A corporate
        action changes the reference price, so the day's first trade then takes its place."""
        if reference_price and symbol not in self._actions:
            return reference_price
        sql = f"SELECT t.price FROM {self._moving(self._store.day_of(time_ns))}"
        return self._store.number(f"{sql} ORDER BY t.match_number LIMIT 1", symbol)

    def _last_trade(
        self, symbol: str, day: int, from_ns: int, to_ns: int
    ) -> tuple[int, int] | None:
        if not self._by_minute or to_ns % _MINUTE_NS:
            sql = (
                f"SELECT t.time_ns, t.price FROM {self._moving(day)} AND t.time_ns >= ? "
                "AND t.time_ns < ? ORDER BY t.match_number DESC LIMIT 1"
            )
            row = self._store.one(sql, (symbol, from_ns, to_ns))
            return None if row is None else (row[0], row[1])
        if self._minutes.get(symbol, (0,))[0] != day:
            sql = (
                f"SELECT time_ns, price FROM trades WHERE {self._store.by_key('day', day)} AND "
                f"match_number IN (SELECT max(t.match_number) FROM {self._moving(day)} "
                f"GROUP BY t.time_ns / {_MINUTE_NS}) ORDER BY match_number"
            )
            self._minutes[symbol] = day, [(a, b) for a, b in self._store.rows(sql, (symbol,))]
        trades = self._minutes[symbol][1]
        count = bisect_left(trades, (to_ns,))
        return trades[count - 1] if count and trades[count - 1][0] >= from_ns else None

    def _moving(self, day: int) -> str:
        """The trades `t` of a day that move the mark of the symbol in the parameter."""
        return (
            f"trades AS t {both_sides(self._store, day)} WHERE t.day = {day:d} AND t.symbol = ? "
            f"AND t.is_busted = 0 AND t.quantity * t.price >= {self._least} AND {ARE_INDEPENDENT} "
            f"AND {IN_THE_LIT_BOOK}"
        )


class Present(TypedDict):
    """A report of the account, which stands for all later times."""

    event_seq: int
    time_ns: int
    equity: int
    marks: Mapping[str, int]
    reference_prices: NotRequired[Mapping[str, int]]


class EquityHistory(TypedDict):
    """`equity` is None before the store's first balances. `capital` is the value of the cash and
    the shares that have entered the account since the previous time, and `peaks` the highest value
    that this sum has had meanwhile. `first_capital` is its first part. `cash_flows` are rows of
    (index of a time, BookingReason, whether shares moved, amount)."""

    equity: list[int | None]
    capital: list[int]
    peaks: list[int]
    first_capital: NotRequired[int]
    cash_flows: list[tuple[int, int, bool, int]]


class _Valuation:
    """Values one account."""

    def __init__(self, store: Store, name: str, present: Present, marks: _Marks) -> None:
        self._store, self._name, self._marks = store, name, marks
        self._present: Mapping[str, int] = present["marks"]
        self._references: Mapping[str, int] = present.get("reference_prices", {})
        self.account = Account(store, name)
        self._stated = self.account.stated()
        self._times = [*map(self._true_at, self._stated)]

    def _true_at(self, stated: Stated) -> int:
        """A close at midnight is stated just after it, and has the prices of the date before."""
        midnight_ns, _ = self._store.calendar.bounds(self._store.day_of(stated.time_ns))
        if stated.occasion != Occasion.CLOSING or stated.time_ns > midnight_ns + _MINUTE_NS:
            return stated.time_ns
        since = self.account.during(midnight_ns, stated.time_ns + 1)
        has_moved = any(self.account.changes(since.add("event_seq < ?", stated.event_seq)))
        return stated.time_ns if has_moved else midnight_ns - 1

    def equities(self, origin: Place, times: Sequence[int]) -> Iterator[int]:
        """The equity just before each of these ascending times, which follow the origin."""
        for count, run in groupby(times, lambda each: bisect_left(self._times, each)):
            yield from self._after(self._stated[count - 1] if count else None, origin, list(run))

    def _after(self, stated: Stated | None, origin: Place, times: list[int]) -> Iterator[int]:
        """No balances are stated between `stated` and the last time."""
        start = origin if stated is None else Place(*stated[:2])
        cash, held = 0, Counter[str]()
        marks: dict[str, int] = {}
        if stated is not None:
            cash = stated.cash
            for symbol, quantity, _, mark in self.account.positions(stated):
                held[symbol], marks[symbol] = quantity, mark
        where = self.account.during(start.time_ns, times[-1]).add("event_seq >= ?", start.event_seq)
        step_ns = _MINUTE_NS * (1 if any(each % (15 * _MINUTE_NS) for each in times) else 15)
        period = f"CASE WHEN time_ns < {times[0]:d} THEN 0 ELSE time_ns / {step_ns} END"
        changes = deque(sorted(self.account.changes(where, period)))
        sql = "SELECT time_ns FROM executions WHERE event_seq > ? ORDER BY event_seq LIMIT 1"
        next_trade_ns = self._store.number(sql, start.event_seq) or NEVER_NS
        sql = "SELECT min(time_ns) FROM corporate_actions WHERE event_seq > ?"
        quiet_ns = min(next_trade_ns, self._store.number(sql, start.event_seq) or NEVER_NS)
        checked: dict[str, int] = {}
        for time_ns in times:
            while changes and changes[0][0] < time_ns:
                _, symbol, shares, amount = changes.popleft()
                held[symbol] += shares
                cash += amount
            equity = cash
            for symbol, quantity in held.items():
                if quantity and symbol not in marks:
                    marks[symbol] = self.mark(symbol, time_ns)
                elif quantity:
                    from_ns = max(checked.get(symbol, 0), quiet_ns)
                    marks[symbol] = self._marks.latest(symbol, from_ns, time_ns) or marks[symbol]
                if quantity:
                    checked[symbol] = time_ns
                    equity += quantity * marks[symbol]
            yield equity

    def mark(self, symbol: str, time_ns: int) -> int:
        """The mark of an instrument that the account need not have held at the previous close."""
        count = bisect_left(self._times, time_ns)
        close_ns = self._times[count - 1] if count else 0
        if (found := self._marks.latest(symbol, close_ns, time_ns)) is not None:
            return found
        for stated in self._stated[max(count - 1, 0) : count]:
            if found := self._stated_mark(stated, symbol):
                return found
        following = self._stated[count] if count < len(self._stated) else None
        later = self._stated_mark(following, symbol) if following else self._present.get(symbol)
        until_ns = following.time_ns if following else NEVER_NS
        if later and self._marks.latest(symbol, time_ns, until_ns) is None:
            return later  # nothing has moved it since
        return (
            self._marks.closing_price(symbol, time_ns)
            or self._marks.latest(symbol, max(close_ns - _LOOK_BACK_NS, 0), close_ns)
            or self._marks.first(symbol, self._references.get(symbol), time_ns)
            or self._own_price(symbol, close_ns, time_ns)
            or later
            or 0
        )

    def _stated_mark(self, stated: Stated, symbol: str) -> int:
        return next((row[3] for row in self.account.positions(stated) if row[0] == symbol), 0)

    def _own_price(self, symbol: str, from_ns: int, to_ns: int) -> int:
        """The price of the account's last trade, or else the cost of its last booking."""
        where = self.account.during(from_ns, to_ns).add("symbol = ? AND quantity != 0", symbol)
        end = f"WHERE {where} ORDER BY event_seq DESC LIMIT 1"
        prices = (
            f"SELECT price FROM (SELECT * FROM executions WHERE match_number > 0) AS x {end}",
            f"SELECT cost / quantity FROM bookings {end}",
        )
        return next(filter(None, (self._store.number(sql, *where.parameters) for sql in prices)), 0)


def equity_history(
    store: Store,
    account: str,
    times: Sequence[int],
    *,
    is_intraday: bool,
    wants_cash_flows: bool,
    present: Present,
) -> Iterator[EquityHistory]:
    """One item, with a value for each of the ascending `times`, which are whole minutes."""
    valuation = _Valuation(store, account, present, _Marks(store, by_minute=is_intraday))
    origin = valuation.account.origin()
    if origin is None:
        zeros = [0] * len(times)
        yield {"equity": [None] * len(times), "capital": zeros, "peaks": zeros, "cash_flows": []}
        return
    first, last = bisect_right(times, origin.time_ns), bisect_right(times, present["time_ns"])
    past = valuation.equities(origin, times[first:last])
    equity = [*[None] * first, *past, *[present["equity"]] * (len(times) - max(first, last))]
    capital, flows = [0] * len(times), Counter[tuple[int, int, bool]]()
    if 0 < first < len(times):  # balances with which the store starts are no result either
        sql = "SELECT equity FROM balances WHERE account = ? AND event_seq = ?"
        capital[first] = store.number(sql, account, origin.event_seq)
    peaks, first_capital = [max(each, 0) for each in capital], sum(capital)
    where = valuation.account.during(times[0], times[-1])
    where.add("event_seq >= ? AND event_seq < ?", origin.event_seq, present["event_seq"])
    reasons = "1 = 1" if wants_cash_flows else among("reason", _CAPITAL)
    sql = f"SELECT time_ns, reason, amount, symbol, quantity, note FROM bookings WHERE {where}"
    movements = Counter[tuple[int, str]]()  # the bookings of a reset share their time and note
    for time_ns, reason, amount, symbol, shares, text in store.rows(
        f"{sql} AND {reasons} ORDER BY event_seq", where.parameters
    ):
        index = bisect_right(times, time_ns)
        flows[index, reason, shares != 0] += amount
        if reason in _CAPITAL:
            note, mark = note_and_mark(text)
            if mark is None:
                mark = valuation.mark(symbol, time_ns + 1) if shares else 0
            movements[time_ns, note] += amount + shares * mark
    for (time_ns, _), value in movements.items():
        index = bisect_right(times, time_ns)
        capital[index] += value
        peaks[index] = max(peaks[index], capital[index])
        first_capital = first_capital or capital[index]
    for table, sign in (("executions", -1), ("busts", 1)) if wants_cash_flows else ():
        sql = f"SELECT min(time_ns), sum(fee) FROM {table} WHERE {where} AND fee != 0"
        for time_ns, fees in store.rows(f"{sql} GROUP BY time_ns / {_MINUTE_NS}", where.parameters):
            flows[bisect_right(times, time_ns), int(BookingReason.FEE), False] += sign * fees
    rows = [(*key, amount) for key, amount in flows.items() if amount and wants_cash_flows]
    yield {
        "equity": equity,
        "capital": capital,
        "peaks": peaks,
        "first_capital": first_capital,
        "cash_flows": rows,
    }
