"""Commands for corporate actions (docs/rules/corporate-actions.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class ApplyCorporateAction(NamedTuple):
    """Operator command: apply an action (oms.accounts.corporate_action_entitlements.ActionKind) to
    a closed instrument. For every `old_shares`, a holder receives `new_shares` of `into` (in a
    split, of `symbol`), plus `cash` per share in 1/100,000,000. Short positions deliver the same. A
    rights issue gives one `into` per share, and `old_shares` of those buy `new_shares` at `cash`
    each.

    An implausible or repeated action needs `force`. Answered by CorporateActionApplied, bookings
    and OrdersCanceled with the owner "" (StatusSet if the instrument ends), or by CommandRefused.
    """

    kind: int
    symbol: str
    action: int
    into: str  # "" without shares of another instrument
    new_shares: int  # 0 for 1 without shares
    old_shares: int
    cash: int
    force: bool


class CorrectDividend(NamedTuple):
    """Operator command: give dividend `number` another `cash` per share, in 1/100,000,000, or other
    dates. A `cash` of 0 reverses it; None, and a date of 0, leave a value as it is. Implausible
    terms need `force`. Answered by DividendCorrected and bookings, or by CommandRefused."""

    kind: int
    symbol: str
    number: int
    cash: int | None
    record_date: int
    payment_date: int
    force: bool


class WithdrawAnnouncement(NamedTuple):
    """Operator command: drop the dates that wait for an instrument's next dividend. Answered by
    DividendAnnounced or CommandRefused."""

    kind: int
    symbol: str


class ExerciseRights(NamedTuple):
    """Operator command: an account gives up `quantity` rights, and buys the shares to which they
    entitle it. Answered by RightsExercised and bookings, or by CommandRefused."""

    kind: int
    account: str
    symbol: str  # of the rights
    quantity: int


class SplitShares(NamedTuple):
    """Operator command: ApplyCorporateAction for a split, without `force`. Rules 3 and 4 answer
    only with OrdersCanceled, and ignore a wrong one."""

    kind: int
    symbol: str
    new_shares: int
    old_shares: int


class ConvertShares(NamedTuple):
    """Operator command: ApplyCorporateAction without `force`, and with `cash` in 1/10,000. With
    `keeps` it is a spin-off, or without new shares a dividend. Otherwise it is a merger, or without
    new shares an expiry. Rules 3 and 4 answer with SharesConverted instead."""

    kind: int
    symbol: str
    into: str  # "" without new shares
    new_shares: int
    old_shares: int
    cash: int
    keeps: bool
