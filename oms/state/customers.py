"""The accounts that sign-ups have opened. Most of them are idle, and are then only a few numbers.

oms/state/customers_idle.py moves a customer between the two forms. See
docs/internals/state-machine.md, "Idle customers".
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from replicated_exchange.oms.accounts.limits import Limits
from replicated_exchange.oms.state.big_dict import BigDict


class Standing(NamedTuple):
    """The part of an idle account that it has in common with many others."""

    account_type: int
    limits: tuple[tuple[int, Limits], ...]  # by setter
    split_limits: tuple[tuple[str, tuple[int, int]], ...]
    splits_seen: int  # `split_limits` includes so many of Customers.splits


class IdleAccount(NamedTuple):
    """An account without shares, orders and unsettled trades."""

    standing: Standing
    cash: int
    fees_paid: int
    paid: tuple[tuple[str, int], ...]  # by symbol: Position.paid, which has the realized result


@lru_cache(maxsize=256)
def _shared(standing: Standing) -> Standing:
    return standing


@lru_cache(maxsize=256)
def idle_account(
    standing: Standing, cash: int, fees_paid: int, paid: tuple[tuple[str, int], ...]
) -> IdleAccount:
    """Equal accounts usually get the same object."""
    return IdleAccount(_shared(standing), cash, fees_paid, paid)


@dataclass(slots=True, eq=False)
class Customers:
    accounts: BigDict[str, IdleAccount | None] = field(default_factory=BigDict)
    """All of them by name; None while the ledger has the account. The web session of a customer is
    idle unless ExchangeState.session_list has it."""
    splits: list[tuple[str, int, int]] = field(default_factory=list)
    """(symbol, new shares, old shares) of the splits since the first customer came."""
    wakes: bool = False
    """Whether a lookup wakes an idle customer. Not replicated: it holds while commands run."""

    def idle(self, account: str) -> IdleAccount | None:
        """None for an account that is awake, of a member, or unknown."""
        return self.accounts.get(account)
