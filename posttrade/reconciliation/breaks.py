"""Breaks: the differences that statements have shown, with age, owner and reason.

They follow from the compared statements and the notes in the log, in that order of events. Only a
transfer or another statement closes a break.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Sequence
from functools import cache
from typing import NamedTuple, TypedDict

from replicated_exchange.oms.settlement_dates import Calendar, date_text
from replicated_exchange.posttrade.clearing.ledger import CASH
from replicated_exchange.posttrade.reconciliation.comparison import Difference, Key


class Compared(NamedTuple):
    """A statement that was compared. `owner` gets its new breaks."""

    source: str
    date: int
    has_cash: bool
    has_shares: bool
    matched: int
    owner: str
    file: str


class Break(NamedTuple):
    """`since` is the date of the first statement that has shown it. The balances and the reason are
    those of the latest one, whose date is `seen_on`. `closed_on` is 0 while it is open."""

    source: str
    account: str
    asset: str
    ours: int
    theirs: int
    reason: str
    since: int
    owner: str
    note: str = ""
    closed_on: int = 0
    closed_by: str = ""
    seen_on: int = 0
    fraction: str = ""  # as in Difference


class BreakFacts(TypedDict):
    """A Break for a report, with its dates as text."""

    source: str
    account: str
    asset: str
    ours: int
    theirs: int
    reason: str
    since: str
    owner: str
    note: str
    closed_on: str | None
    closed_by: str
    fraction: str
    difference: int
    age: int


class Outcome(NamedTuple):
    opened: list[Break]
    remaining: list[Break]
    closed: list[Break]


class Breaks:
    """The breaks of all sources, and the latest statement of each source."""

    def __init__(self, breaks: Iterable[Break] = (), latest: Iterable[Compared] = ()) -> None:
        self.latest = {each.source: each for each in latest}
        self._open: defaultdict[str, dict[Key, Break]] = defaultdict(dict)
        self._closed: defaultdict[tuple[str, Key], list[Break]] = defaultdict(list)
        for each in sorted(breaks, key=lambda each: each.since):
            self._put(each)

    def _put(self, each: Break) -> Break:
        key = each.account, each.asset
        if each.closed_on:
            self._open[each.source].pop(key, None)
            self._closed[each.source, key].append(each)
        else:
            self._open[each.source][key] = each
        return each

    def open(self) -> list[Break]:
        """The oldest first."""
        found = (each for of_source in self._open.values() for each in of_source.values())
        return sorted(found, key=lambda each: (each.since, each[:3]))

    def closed(self) -> list[Break]:
        """The most recently closed first."""
        found = (each for of_key in self._closed.values() for each in of_key)
        return sorted(found, key=lambda each: (-each.closed_on, each[:3]))

    def take_statement(
        self,
        statement: Compared,
        differences: Sequence[Difference],
        listed: Container[str] | None = None,
    ) -> Outcome:
        """The same statement again changes nothing, and neither does one that is older than the
        latest of its source. With `listed`, it closes only breaks of these accounts."""
        source, date, outcome = statement.source, statement.date, Outcome([], [], [])
        if source in self.latest and date < self.latest[source].date:
            return outcome
        self.latest[source] = statement
        absent = {
            key: each
            for key, each in self._open[source].items()
            if (statement.has_cash if each.asset == CASH else statement.has_shares)
        }
        for account, asset, ours, theirs, cause, fraction in differences:
            key = account, asset
            if earlier := absent.pop(key, None) or self._reopened(source, key, date):
                now = earlier._replace(ours=ours, theirs=theirs, reason=cause, seen_on=date)
                outcome.remaining.append(self._put(now._replace(fraction=fraction)))
            else:
                new = Break(source, *key, ours, theirs, cause, date, statement.owner, seen_on=date)
                outcome.opened.append(self._put(new._replace(fraction=fraction)))
        for each in absent.values():
            if listed is None or each.account in listed:
                closed = each._replace(closed_on=date, closed_by="statement")
                outcome.closed.append(self._put(closed))
        return outcome

    def _reopened(self, source: str, key: Key, date: int) -> Break | None:
        """A break that a statement shows for the date of its closing keeps its age and its note."""
        closed = self._closed.get((source, key))
        if not closed or closed[-1].closed_on < date:
            return None
        return closed.pop()._replace(closed_on=0, closed_by="")

    def take_note(
        self, date: int, source: str, key: Key, owner: str, note: str, booked: int
    ) -> None:
        """Empty texts change nothing. `booked` was added to the ledger's balance, and closes the
        break if no difference remains."""
        if (each := self._open[source].get(key)) is None:
            return
        each = each._replace(owner=owner or each.owner, note=note or each.note)
        if each.ours + booked == each.theirs and not each.fraction:
            self._put(each._replace(closed_on=max(date, each.since), closed_by="transfer"))
        else:
            self._put(each._replace(ours=each.ours + booked))


def describer(calendar: Calendar, today: int) -> Callable[[Break], BreakFacts]:
    """Makes the facts of breaks. The age counts the settlement days after `since`."""
    days_between = cache(calendar.days_between)

    def describe(each: Break) -> BreakFacts:
        return {
            "source": each.source,
            "account": each.account,
            "asset": each.asset,
            "ours": each.ours,
            "theirs": each.theirs,
            "reason": each.reason,
            "since": date_text(each.since),
            "owner": each.owner,
            "note": each.note,
            "closed_on": date_text(each.closed_on) if each.closed_on else None,
            "closed_by": each.closed_by,
            "fraction": each.fraction,
            "difference": each.theirs - each.ours,
            "age": days_between(each.since, each.closed_on or today),
        }

    return describe
