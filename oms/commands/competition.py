"""Commands for the teams and the rounds of a competition (docs/use/competition.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


class AddTeams(NamedTuple):
    """Operator command: add teams to the competition, each with a new account that has `cash` and
    `shares`, and with a user. `shares` are rows of (symbol, quantity), and `teams` of (name,
    account, firm, user). The last three fields have one value for each team, as in AddUser.
    Answered by the events of accounts, users and bookings, or by CommandRefused."""

    kind: int
    cash: int
    shares: tuple[tuple[str, int], ...]
    account_type: int
    teams: tuple[tuple[str, str, str, str], ...]
    passwords: tuple[str, ...]
    key_ids: tuple[str, ...]
    digests: tuple[bytes, ...]


@named_tuple
class ChangeRound(Fields):
    """Operator command: end a round of the competition, keep its ranking, and halt the teams. With
    `starts_next`, book each team to `cash` and `shares`, and let it trade again. Answered by
    StatusSet and bookings, or by CommandRefused."""

    kind: int
    round: int
    starts_next: bool
    cash: int
    shares: tuple[tuple[str, int], ...]


@named_tuple
class FullChangeRound(ChangeRound):
    """`duration_s` is the timer of the round that starts; 0 is none."""

    duration_s: int = 0


class RemoveTeam(NamedTuple):
    """Operator command: take the team with this account out of the competition, halt the account
    and revoke its users. Answered by StatusSet and the events of users, or by CommandRefused."""

    kind: int
    account: str


class SetRoundTimer(NamedTuple):
    """Operator command: let the leader end a round `duration_s` after this command is carried out;
    0 stops the timer. Answered by no event of its own, or by CommandRefused."""

    kind: int
    round: int
    duration_s: int
