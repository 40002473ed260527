"""Commands of a firm's risk users, and for the members of firms (docs/rules/risk-limits.md)."""

from __future__ import annotations

from typing import (
    Final,
    NamedTuple,
)


class SetStatusAsFirm(NamedTuple):
    """Operator command: as SetStatus, but it replaces the status that the firm's risk users set."""

    kind: int
    scope: int
    name: str
    symbol: str
    status: int


class ChangeFirmLimits(NamedTuple):
    """A risk user changes the Limits that the firm has set for itself or for one of its accounts.
    None leaves a limit as it is. `session` is TO_WEB_GATEWAYS, and `generation` that of the user
    whose credentials the gateway has checked. Answered by FirmRequestAnswered."""

    kind: int
    session: str
    change_id: str
    user: str
    generation: int
    reason: str
    scope: int
    name: str
    limits: tuple[int | None, ...]


class UseKillSwitch(NamedTuple):
    """A risk user sets the firm's own status of the firm, of an account or of a session. The fields
    are those of ChangeFirmLimits and SetStatus. Answered by FirmRequestAnswered."""

    kind: int
    session: str
    change_id: str
    user: str
    generation: int
    reason: str
    scope: int
    name: str
    symbol: str
    status: int


class MoveAccount(NamedTuple):
    """Operator command: an account changes its firm, which must exist unless `is_new_firm`.
    Answered by AccountMoved or CommandRefused."""

    kind: int
    account: str
    firm: str
    is_new_firm: bool


class RemoveSessions(NamedTuple):
    """Operator command: close these sessions, cancel all their orders, and refuse to open them
    until an AddReferenceData names them again. Answered by a SessionRemoved for each, or by
    CommandRefused."""

    kind: int
    sessions: tuple[str, ...]


class SetSessionAccounts(NamedTuple):
    """Operator command: the further accounts of its firm for which a session trades, or
    ALL_OF_THE_FIRM. Its open orders for any other account but its own are canceled. Answered by
    MandatesEnded and MandatesStarted as far as they apply, or by CommandRefused."""

    kind: int
    session_name: str
    accounts: tuple[str, ...]


ALL_OF_THE_FIRM: Final = ("*",)
"""The list that covers all accounts of the session's firm, also those that join it later."""
