"""Compares the statement of a custodian or a bank with the ledger, and names likely causes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from decimal import Decimal
from enum import StrEnum
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.posttrade.clearing.ledger import CASH

Key: TypeAlias = tuple[str, str]
"""An account and an asset. The asset CASH is in 1/10,000."""

CENT: Final = 100


class Cause(StrEnum):
    """The likely cause of a difference. The first one that applies counts."""

    FRACTION = "fraction"  # of a share, which no account can hold
    UNSETTLED = "unsettled"  # the statement has the balance as traded
    SIGN = "sign"
    OTHER_ACCOUNT = "other_account"  # another account has the opposite difference
    ONLY_THEIRS = "only_theirs"
    ONLY_OURS = "only_ours"
    AMOUNT = "amount"


class Statement(NamedTuple):
    """The balances that another party reports for the end of a date. It covers all cash if it has a
    balance of cash, and all shares if it has one of shares. Only shares may be a Decimal."""

    date: int
    balances: Mapping[Key, int | Decimal]

    @property
    def has_cash(self) -> bool:
        return any(asset == CASH for _, asset in self.balances)

    @property
    def has_shares(self) -> bool:
        return any(asset != CASH for _, asset in self.balances)


class Holding(NamedTuple):
    """A balance of the ledger at the end of a date. `booked_later` are the deposits, withdrawals
    and corrections since then."""

    settled: int = 0
    unsettled: int = 0
    booked_later: tuple[int, ...] = ()


class Difference(NamedTuple):
    """`theirs` has the whole shares, and `fraction` the rest with its sign, such as "0.25"."""

    account: str
    asset: str
    ours: int
    theirs: int
    cause: str
    fraction: str = ""


class Comparison(NamedTuple):
    """`booked_later` are differences that a later booking has removed. They count as matched."""

    matched: int
    differences: list[Difference]
    booked_later: list[Key]


def as_kept_there(
    ours: Iterable[tuple[Key, Holding]], accounts: Mapping[str, str]
) -> dict[Key, Holding]:
    """Give balances the names that the other party has for the accounts. Accounts with the same
    name there are one omnibus account. Those without a name there are left out."""
    parts: dict[Key, list[Holding]] = {}
    for (account, asset), holding in ours:
        if account in accounts:
            parts.setdefault((accounts[account], asset), []).append(holding)
    return {
        key: Holding(
            sum(each.settled for each in holdings),
            sum(each.unsettled for each in holdings),
            tuple(amount for each in holdings for amount in each.booked_later),
        )
        for key, holdings in parts.items()
    }


def compare(statement: Statement, ours: Mapping[Key, Holding]) -> Comparison:
    """A balance that one side lacks is 0 there. The differences are sorted by account and asset."""
    theirs = statement.balances
    covers = {True: statement.has_cash, False: statement.has_shares}
    keys = theirs.keys() | {key for key in ours if ours[key].settled and covers[key[1] == CASH]}
    found, fractions, booked_later = [], [], []
    for key in sorted(keys):
        holding, other = ours.get(key, Holding()), int(theirs.get(key, 0))
        if rest := Decimal(theirs.get(key, 0) - other):
            cause = str(Cause.FRACTION), f"{rest.normalize():f}"
            fractions.append(Difference(*key, holding.settled, other, *cause))
            continue
        if _agree(key[1], holding.settled, other):
            continue
        later = (*holding.booked_later, sum(holding.booked_later))
        if any(_agree(key[1], holding.settled + amount, other) for amount in later):
            booked_later.append(key)
        else:
            found.append((key, holding, other))
    gaps = {(key[1], _gap(key[1], holding.settled, other)) for key, holding, other in found}
    differences = [
        Difference(*key, holding.settled, other, str(_cause(key[1], holding, other, gaps)))
        for key, holding, other in found
    ]
    differences = sorted(differences + fractions)
    return Comparison(len(keys) - len(differences), differences, booked_later)


def _agree(asset: str, ours: int, theirs: int) -> bool:
    """Fees leave fractions of a cent in the ledger, which a statement in whole cents lacks."""
    if asset == CASH and theirs % CENT == 0:
        return abs(ours - theirs) < CENT
    return ours == theirs


def _gap(asset: str, ours: int, theirs: int) -> int:
    """The difference in shares or in whole cents."""
    return round((theirs - ours) / CENT) if asset == CASH else theirs - ours


def _cause(asset: str, holding: Holding, theirs: int, gaps: Collection[tuple[str, int]]) -> Cause:
    ours, gap = holding.settled, _gap(asset, holding.settled, theirs)
    if holding.unsettled and _agree(asset, ours + holding.unsettled, theirs):
        return Cause.UNSETTLED
    if _agree(asset, -ours, theirs):
        return Cause.SIGN
    if gap and (asset, -gap) in gaps:
        return Cause.OTHER_ACCOUNT
    if not ours:
        return Cause.ONLY_THEIRS
    return Cause.AMOUNT if theirs else Cause.ONLY_OURS
