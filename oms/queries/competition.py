"""The ranking of a competition, and the other facts about it that verbs and gateways read."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import AddTeams, CommandKind
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.competition import Standing
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.competition import standings_now

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_CENT: Final = 100


class Ranked(NamedTuple):
    """`return_bps` is the result in 1/100 percent of the capital; None without capital."""

    rank: int
    team: str
    account: str
    result: int
    return_bps: int | None
    value: int
    capital: int


def ranked(standings: Iterable[Sequence[Any]]) -> list[Ranked]:
    """Sort rows of Standing by their result. Results that are equal to the cent share a rank, and
    the next rank is left out: 1, 2, 2, 4."""

    def order(each: Standing) -> tuple[int, str]:
        return -_rounded(each.value - each.capital, _CENT), each.team.casefold()

    rows: list[Ranked] = []
    rank, before = 0, None
    for place, each in enumerate(sorted(map(Standing._make, standings), key=order), 1):
        if (cents := order(each)[0]) != before:
            rank, before = place, cents
        result = each.value - each.capital
        share = _rounded(result * BASIS_POINTS, each.capital) if each.capital > 0 else None
        rows.append(Ranked(rank, each.team, each.account, result, share, *each[2:]))
    return rows


def _rounded(dividend: int, divisor: int) -> int:
    """Halves are rounded away from zero, as in all amounts that are shown."""
    size = (2 * abs(dividend) + divisor) // (2 * divisor)
    return -size if dividend < 0 else size


def round_facts(state: ExchangeState, number: int) -> answers.Round:
    """The standings of a round, 0 being the latest. `round` is 0 if the state has no such round."""
    competition = state.competition
    number = number or competition.round
    rounds = [*competition.past, *([competition.round] * bool(competition.round))]
    rounds = sorted(set(rounds))
    if number not in rounds:
        return {"round": 0, "rounds": rounds, "standings": []}
    if (past := competition.past.get(number)) is None:
        return {
            "round": number,
            "rounds": rounds,
            "started_ns": competition.started_ns,
            "ended_ns": None,
            "ends_ns": competition.ends_ns or None,
            "standings": [*map(tuple, standings_now(state))],
        }
    return {
        "round": number,
        "rounds": rounds,
        "started_ns": past.started_ns,
        "ended_ns": past.ended_ns,
        "standings": [*map(tuple, past.standings)],
    }


def round_for_teams(state: ExchangeState, owner: str, number: int) -> answers.Ranking:
    """The same for a web gateway, with the accounts whose users may see it. `owner` is
    TO_WEB_GATEWAYS, which only a web gateway's certificate may name."""
    if owner != TO_WEB_GATEWAYS:
        raise ValueError("only a web gateway asks for the ranking")
    return {**round_facts(state, number), "accounts": list(state.competition.teams), "resets": ()}


def competition_facts(state: ExchangeState) -> answers.Competition:
    """The terms and the teams. `proposed` has the teams that wait for a second operator or for
    their turn. Both have rows of (name, account, user, ids of keys)."""
    competition = state.competition
    teams = [
        (team.name, account, team.user, [key for key, _ in user.keys] if user else [])
        for account, team in competition.teams.items()
        for user in [state.users.get(team.user)]
    ]
    proposed: list[tuple[Any, ...]] = []
    waiting = [(n, each.command) for n, each in state.proposals.pending(state.last_time_ns)]
    numbers = []
    for number, command in chain(waiting, ((0, t.command) for t in state.tasks.open.values())):
        if command and command[0] == CommandKind.ADD_TEAMS:
            asked = wire.read(AddTeams, command)
            rows = zip(asked.teams, asked.key_ids, strict=False)
            proposed += [(name, account, user, [key]) for (name, account, _, user), key in rows]
            numbers += [number] * bool(number)
    return {
        "round": competition.round,
        "has_ended": competition.has_ended,
        "ends_ns": competition.ends_ns or None,
        "is_changing": state.work.has(JobKind.CHANGE_ROUND),
        "cash": competition.cash,
        "shares": competition.shares,
        "teams": teams,
        "proposed": proposed,
        "proposals": numbers,
        "highest_mark": max((each.mark_price for each in state.listings.values()), default=0),
    }
