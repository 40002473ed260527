"""The risk report from the positions of all partitions, and the returns that each of them has."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from oms.settlement_dates import date_text
from posttrade.consumer import Unavailable
from posttrade.exposure.report import STRESS_BPS, WINDOW, Level, Position, Scenarios
from posttrade.exposure.returns import Returns
from posttrade.merged.asking import Ask, moves_from_ns
from posttrade.reports import risk as of_one
from posttrade.reports.parts import moved
from posttrade.reports.risk import Day, StoredRecords
from posttrade.reports.selection import Store

# --- the questions to each store ---


def closes(store: Store, date: int) -> Iterator[Any]:
    """First the time at which the partition has started, or 0 if the store lacks that event. Then
    the fields of each Day that the report reads, with its time."""
    yield store.state.first_time_ns if store.state.first_event_seq == 1 else 0
    for day in StoredRecords(store, date=date).days:
        yield *day, store.number("SELECT time_ns FROM closes WHERE event_seq = ?", day.event_seq)


def risk_part(
    store: Store, first: int, wants_equities: bool, moves_from_ns: int, **selected: Any
) -> Iterator[Any]:
    """Rows that start with their kind: the positions from the close `first` on, the returns of
    their instruments, and the equities at the last close."""
    records, symbols = StoredRecords(store, **selected), dict[str, None]()
    yield "head", records.head(), records.earlier
    for index in range(first, len(records.days)):
        for position in records.positions(index):
            symbols[position.symbol] = None
            yield "position", index, *position
    for symbol in symbols:
        yield "returns", symbol, records.returns(symbol), records.imported[symbol]
    if wants_equities and records.days:
        moved_in = moved(store, moves_from_ns, records.days[-1].event_seq)
        for account, firm, equity in records.all_equities(len(records.days) - 1):
            yield "equity", account, firm, equity - moved_in[account]


# --- their merged answers ---


def _aligned(of_home: Sequence[Any], answer: Sequence[Any]) -> tuple[list[Day], list[int]]:
    """The close of a partition for each of home's, and the places of those that it has missed. An
    exchange without a schedule may have several on one date."""
    started_ns, *rows = answer
    by_date: defaultdict[int, list[Day]] = defaultdict(list)
    for row in rows:
        by_date[row[2]].append(Day(*row[:-1]))
    days, missed = list[Day](), list[int]()
    for place, (_, day, date, _, time_ns) in enumerate(of_home):
        if time_ns >= started_ns and by_date[date]:
            days.append(by_date[date].pop(0))
        else:
            days.append(Day(days[-1].event_seq if days else 0, day, date, 0))
            missed += [place] * (time_ns >= started_ns)
    return days, missed


class _Records:
    """Like StoredRecords. `first_of` gives the first close whose positions are needed, from the
    number of closes."""

    def __init__(
        self,
        parts: Sequence[Ask],
        first_of: Callable[[int], int],
        wants_equities: bool,
        selected: dict[str, Any],
    ) -> None:
        answers = [list(ask("closes", date=selected.get("date", 0))) for ask in parts]
        self.days = [Day(*row[:-1]) for row in answers[0][1:]]
        self.imported: dict[str, int] = {}
        self._positions: defaultdict[int, list[Position]] = defaultdict(list)
        self._equities: defaultdict[Level, Counter[str]] = defaultdict(Counter)
        first, returns = max(first_of(len(self.days)), 0), dict[str, Returns]()
        asked = {"first": first, "wants_equities": wants_equities, **selected}
        asked["moves_from_ns"] = moves_from_ns(parts)
        for number, ask in reversed(list(enumerate(parts))):
            days, missed = _aligned(answers[0][1:], answers[number])
            if missed and missed[-1] >= first:
                raise Unavailable(
                    f"partition {number} has no close of {date_text(days[missed[-1]].trading_date)}"
                    ", so its positions are unknown: ask again later, or choose an earlier --date"
                )
            for kind, *row in ask("risk_part", days=days, **asked):
                if kind == "head":  # that of home comes last
                    self._head, self.earlier = row
                elif kind == "position":
                    self._positions[row[0]].append(Position(*row[1:]))
                elif kind == "returns":
                    returns[row[0]], self.imported[row[0]] = row[1:]
                else:
                    self._equities[Level.ACCOUNT][row[0]] += row[2]
                    self._equities[Level.FIRM][row[1]] += row[2]
        self.scenarios = Scenarios(self.earlier + len(self.days), returns.__getitem__)

    def positions(self, index: int) -> Iterator[Position]:
        return iter(self._positions[index])

    def equities(self, index: int, level: Level) -> Counter[str]:
        return self._equities[level]

    def head(self) -> dict[str, Any]:
        return dict(self._head)


def risk(
    parts: Sequence[Ask],
    levels: Sequence[str],
    limit: int = 0,
    stress_bps: int = STRESS_BPS,
    **selected: Any,
) -> Iterator[dict[str, Any]]:
    records = _Records(parts, lambda count: count - 1, True, selected)
    return of_one.portfolio_rows(records, levels, limit, stress_bps)


def risk_backtest(parts: Sequence[Ask], **selected: Any) -> Iterator[dict[str, Any]]:
    return of_one.backtest_rows(_Records(parts, lambda count: count - WINDOW - 1, False, selected))
