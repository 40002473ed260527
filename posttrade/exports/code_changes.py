"""Works out the entries that register an identity, and the periods whose orders that changes. Pure.

An order names the holder that its short code had when the order was sent. A new identity for a code
is either a correction, which changes the earlier orders too, or a new holder, which does not.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from enum import StrEnum
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.posttrade.exports.records import ROLES, stated_parties
from replicated_exchange.posttrade.exports.short_codes import ERASED, Entry, ShortCodes

Moment: TypeAlias = tuple[int, int]
"""A date, and a time on it or 0 for its start."""

_NEVER: Final = (99_999_999, 0)


class Intent(StrEnum):
    """The values are the options of the commands."""

    UNSTATED = ""
    CORRECTION = "--correct"
    NEW_HOLDER = "--new-holder"


class Change(NamedTuple):
    """`entries` are empty if the code has this identity already. `period` is the time for which
    another identity is registered."""

    code: str
    entries: list[Entry]
    period: tuple[Moment, Moment] | None = None


def change_for(codes: ShortCodes, wanted: Entry, intent: Intent, now: Moment) -> Change:
    """`wanted.from_date` is 0 if the operator has named no date."""
    firm, code = wanted[:2]
    moment = (wanted.from_date, 0) if wanted.from_date else now
    old = codes.holding(firm, code, moment)
    if old is not None and old.holder == wanted.holder:
        return Change(code, [])
    start = wanted.from_date or now[0], 0
    if old is None or old.kind == "retired":
        return Change(code, [_from(wanted, max(start, old.start) if old else start)])
    start = now if intent is Intent.NEW_HOLDER else max(start, old.start)
    periods, starts = codes.periods(firm, code), [start]
    if intent is Intent.CORRECTION:
        # Erased entries look alike, and may be those of several persons.
        wrong = [old] if old.kind == ERASED else [e for e in periods if e.holder == old.holder]
        starts = [each.start for each in wrong]
        if wanted.from_date:
            starts = [start, *(each for each in starts if each > start)]
    end = min((each.start for each in periods if each.start > start), default=_NEVER)
    return Change(code, [_from(wanted, each) for each in starts], (start, end))


def _from(entry: Entry, start: Moment) -> Entry:
    return entry._replace(from_date=start[0], from_ns=start[1])


def used_codes(
    changes: Iterable[Change],
    uses: Iterable[Sequence[Any]],
    default: Callable[[str, str, int], str],
) -> list[str]:
    """The codes that orders have named in the period of their change. `uses` are the rows of
    `named_parties`, and `default` takes a session, a role and a date."""
    periods = {each.code: each.period for each in changes if each.period}
    used = set()
    for day, session, parties, first_ns, last_ns in uses:
        for role, number in ROLES.items():
            code, _ = stated_parties(parties).get(number) or (default(session, role, day), "")
            period = periods.get(code)
            if period and (day, last_ns) >= period[0] and (day, first_ns) < period[1]:
                used.add(code)
    return sorted(used)
