"""The events of corporate actions (docs/rules/corporate-actions.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class CorporateActionApplied(NamedTuple):
    """A corporate action was applied to this many positions. `action` is 1 for a split, 2 for a
    dividend, 3 for a spin-off, 4 for a merger, 5 for an expiry and 6 for a rights issue. The terms
    are those of ApplyCorporateAction: `cash` is per share in 1/100,000,000. The prices are those at
    which positions are valued. `paid` is the total, net of payments from short positions.
    AccountBooked follows for each account."""

    kind: int
    owner: str
    symbol: str
    action: int
    into: str
    new_shares: int
    old_shares: int
    cash: int
    price_before: int
    price_after: int
    positions: int
    paid: int


class DividendCorrected(NamedTuple):
    """Dividend `number` has new terms. `cash` is per share in 1/100,000,000, and 0 reverses it. The
    payment dates are 0 if it is paid. The prices are those at which positions are valued; they
    differ only if the instrument has not traded since the dividend. `paid` is the sum of the
    differences for its `positions`. AccountBooked with the reason DIVIDEND follows for each."""

    kind: int
    owner: str
    symbol: str
    number: int
    cash_before: int
    cash: int
    record_date: int
    payment_date_before: int
    payment_date: int
    price_before: int
    price_after: int
    positions: int
    paid: int


class RightsExercised(NamedTuple):
    """An account has given up `quantity` rights, and paid `paid` for `shares` of `into`.
    AccountBooked follows for both instruments."""

    kind: int
    owner: str
    account: str
    symbol: str
    quantity: int
    into: str
    shares: int
    paid: int


class SharesConverted(NamedTuple):
    """A corporate action other than a split was applied to this many positions. `cash` is per
    share, rounded down; `paid` is the total, net of payments from short positions. Except under
    rules 3 and 4, CorporateActionApplied follows with the exact terms."""

    kind: int
    owner: str
    symbol: str
    into: str
    new_shares: int
    old_shares: int
    cash: int
    keeps: bool
    positions: int
    paid: int
