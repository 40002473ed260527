"""The replicated state of a competition: its terms, its teams, and the rankings of past rounds. See
docs/use/competition.md."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.commands import as_tuples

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
    round with `cash` and with `shares`, which are rows of (symbol, quantity). `ends_ns` is
    the time at which the running round ends, and `next_duration_s` the length of the one that is
    being started; each is 0 without a timer."""

    __slots__ = (
        "cash",
        "ends_ns",
        "next_duration_s",
        "past",
        "round",
        "shares",
        "started_ns",
        "teams",
    )

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without a competition, or restore from the result of `rows`."""
        rest = map(as_tuples, rows)
        self.round: int
        self.started_ns: int
        self.cash: int
        self.shares: tuple[tuple[str, int], ...]
        head = next(rest, (0, 0, 0, (), ()))
        self.round, self.started_ns, self.cash, self.shares, times = head[:5]
        self.ends_ns: int
        self.next_duration_s: int
        self.ends_ns, self.next_duration_s = head[5:] or (0, 0)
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
        timer = self.ends_ns, self.next_duration_s  # the nodes of rules 5 know none
        yield self.round, self.started_ns, self.cash, self.shares, times, *(timer * any(timer))
        for account, team in self.teams.items():
            yield 0, account, team.name, team.user, team.capital
        for number, each in self.past.items():
            yield from ((number, *standing) for standing in each.standings)

    @property
    def has_ended(self) -> bool:
        return self.round in self.past

    def set_timer(self, now_ns: int, duration_s: int) -> None:
        """0 stops the timer."""
        self.ends_ns = duration_s and now_ns + duration_s * 10**9

    def time_is_up(self, now_ns: int) -> bool:
        return 0 < self.ends_ns <= now_ns

    def end_round(self, now_ns: int, standings: list[Standing]) -> None:
        """Keep the final ranking, and forget the oldest one beyond the bound."""
        self.past[self.round] = PastRound(self.started_ns, now_ns, standings)
        self.ends_ns = 0
        self.past.pop(self.round - ROUNDS_KEPT, None)
