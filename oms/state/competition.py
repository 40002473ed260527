"""The replicated state of a competition: its terms, its teams, and the rankings of past rounds. See
docs/use/competition.md."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from oms.commands import as_tuples

TEAMS_MAX: Final = 2_000
"""The end of a round and a ranking read one sum of each team, in one step."""
ROUNDS_KEPT: Final = 20


class Standing(NamedTuple):
    """`value` is the equity of a team, and `capital` the part of it that is no result."""

    account: str
    team: str
    value: int
    capital: int


@dataclass(slots=True)
class Team:
    """`capital` is the equity at the start of the round, plus the cash and the shares that
    operators have put in since, less those that they have taken out."""

    name: str
    user: str
    capital: int


class PastRound(NamedTuple):
    started_ns: int
    ended_ns: int
    standings: list[Standing]


class Competition:
    """`round` is 0 until there is a team. A round has ended if it is in `past`. Each team starts a
    round with `cash` and with `shares`, which are rows of (symbol, quantity)."""

    __slots__ = ("cash", "past", "round", "shares", "started_ns", "teams")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without a competition, or restore from the result of `rows`."""
        rest = map(as_tuples, rows)
        self.round: int
        self.started_ns: int
        self.cash: int
        self.shares: tuple[tuple[str, int], ...]
        self.round, self.started_ns, self.cash, self.shares, times = next(rest, (0, 0, 0, (), ()))
        self.teams: dict[str, Team] = {}
        """By account, in the order in which they have joined."""
        self.past = {number: PastRound(start, end, []) for number, start, end in times}
        for number, *fields in rest:
            if number:
                self.past[number].standings.append(Standing(*fields))
            else:
                self.teams[fields[0]] = Team(*fields[1:])

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if not self.round:
            return
        times = tuple((number, *each[:2]) for number, each in self.past.items())
        yield self.round, self.started_ns, self.cash, self.shares, times
        for account, team in self.teams.items():
            yield 0, account, team.name, team.user, team.capital
        for number, each in self.past.items():
            yield from ((number, *standing) for standing in each.standings)

    @property
    def has_ended(self) -> bool:
        return self.round in self.past

    def end_round(self, now_ns: int, standings: list[Standing]) -> None:
        """Keep the final ranking, and forget the oldest one beyond the bound."""
        self.past[self.round] = PastRound(self.started_ns, now_ns, standings)
        self.past.pop(self.round - ROUNDS_KEPT, None)
