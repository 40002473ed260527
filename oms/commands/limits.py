"""Commands for limits, statuses and the protection of quotes."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetLimits(NamedTuple):
    """Operator command: replace the Limits that `setter` has set for a firm or an account. The
    lowest limit of all setters applies. None leaves a limit as it is. Answered by LimitsSet or
    CommandRefused."""

    kind: int
    setter: int
    scope: int
    name: str
    limits: tuple[int | None, ...]


class SetStatus(NamedTuple):
    """Operator command: set the status of all participants, a firm, an account or a session, in one
    instrument or in all (symbol ""). It lasts until another SetStatus for the same target. HALTED
    also cancels the open orders, which stop trading at once. Answered by StatusSet or
    CommandRefused."""

    kind: int
    scope: int
    name: str  # "" for EVERYBODY
    symbol: str
    status: int


class ProtectQuotes(NamedTuple):
    """Operator command: replace an account's QuoteRules in one instrument, or in all (symbol "").
    () removes them. Produces no events, or CommandRefused."""

    kind: int
    account: str
    symbol: str
    rules: tuple[int, ...]
