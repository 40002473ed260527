"""Commands for the teams and the rounds of a competition (docs/use/competition.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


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


class ChangeRound(NamedTuple):
    """Operator command: end a round of the competition, keep its ranking, and halt the teams. With
    `starts_next`, book each team to `cash` and `shares`, and let it trade again. Answered by
    StatusSet and bookings, or by CommandRefused."""

    kind: int
    round: int
    starts_next: bool
    cash: int
    shares: tuple[tuple[str, int], ...]
