"""The risk report from the positions of all partitions, and the returns that each of them has."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.exposure.report import (
    STRESS_BPS,
    WINDOW,
    Level,
    Position,
    Scenarios,
)
from replicated_exchange.posttrade.exposure.returns import Returns
from replicated_exchange.posttrade.merged.asking import Ask, moves_from_ns
from replicated_exchange.posttrade.reports import risk as of_one
from replicated_exchange.posttrade.reports.risk import (
    BacktestRow,
    Day,
    PortfolioRow,
    PortfoliosHead,
    RiskHead,
    StoredRecords,
)
from replicated_exchange.posttrade.reports.selection import Store
from replicated_exchange.posttrade.reports.sub_accounts import moved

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
    events = [each.event_seq for each in records.days]
    for index in range(first, len(events)):
        for position in records.positions(events.index(events[index])):
            symbols[position.symbol] = None
            yield "position", index, *position
    for symbol in symbols:
        yield "returns", symbol, records.returns(symbol), records.imported[symbol]
    if wants_equities and records.days:
        moved_in = moved(store, moves_from_ns, records.days[-1].event_seq)
        for account, firm, equity in records.all_equities(len(records.days) - 1):
            yield "equity", account, firm, equity - moved_in[account]


# --- their merged answers ---


def _aligned(of_home: Sequence[Any], answer: Sequence[Any]) -> tuple[list[Day], int]:
    """The close of a partition for each of home's, and the last date that it has yet to close, or
    0. A date may have several closes, so each belongs to the nearest one of home. A partition that
    was away at a close has the event of its previous one."""
    started_ns, *rows = answer
    by_date: defaultdict[int, list[tuple[int, int]]] = defaultdict(list)
    for place, (_, _, date, _, time_ns) in enumerate(of_home):
        by_date[date] += [(time_ns, place)] * (time_ns >= started_ns)
    own = {
        min((abs(time_ns - row[-1]), place) for time_ns, place in near)[1]: Day(*row[:-1])
        for row in rows
        if (near := by_date[row[2]])
    }
    days, lacking = list[Day](), 0
    for place, (_, day, date, _, time_ns) in enumerate(of_home):
        days.append(own.get(place) or Day(days[-1].event_seq if days else 0, day, date, 0))
        lacking = date if place not in own and time_ns >= started_ns else 0
    return days, lacking


class _Records:
    """Like StoredRecords. `first_of` gives the first close whose positions are needed, from the
    number of closes."""

    def __init__(
        self,
        partitions: Sequence[Ask],
        first_of: Callable[[int], int],
        wants_equities: bool,
        selected: dict[str, Any],
    ) -> None:
        answers = [list(ask("closes", date=selected.get("date", 0))) for ask in partitions]
        self.days = [Day(*row[:-1]) for row in answers[0][1:]]
        self.imported: dict[str, int] = {}
        self._head: RiskHead
        self._positions: defaultdict[int, list[Position]] = defaultdict(list)
        self._equities: defaultdict[Level, Counter[str]] = defaultdict(Counter)
        first, returns = max(first_of(len(self.days)), 0), dict[str, Returns]()
        asked = {"first": first, "wants_equities": wants_equities, **selected}
        asked["moves_from_ns"] = moves_from_ns(partitions)
        for number, ask in reversed(list(enumerate(partitions))):
            days, lacking = _aligned(answers[0][1:], answers[number])
            if lacking:
                raise Unavailable(
                    f"partition {number} has no close of {date_text(lacking)}, so its positions "
                    "are unknown: ask again later, or choose an earlier --date"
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

    def head(self) -> RiskHead:
        return self._head.copy()


def risk(
    partitions: Sequence[Ask],
    levels: Sequence[str],
    limit: int = 0,
    stress_bps: int = STRESS_BPS,
    **selected: Any,
) -> Iterator[PortfoliosHead | PortfolioRow]:
    records = _Records(partitions, lambda count: count - 1, True, selected)
    return of_one.portfolio_rows(records, levels, limit, stress_bps)


def risk_backtest(partitions: Sequence[Ask], **selected: Any) -> Iterator[RiskHead | BacktestRow]:
    return of_one.backtest_rows(
        _Records(partitions, lambda count: count - WINDOW - 1, False, selected)
    )
