"""Statuses of all participants, a firm, an account or a session, in one instrument or in all.

Statuses need no ledger, so the exchange can block a firm even if it does not track positions.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.name_queue import NameQueue

_SCOPES: Final = tuple(map(int, Scope))
_SETTERS: Final = (False, True)
_ACTIVE: Final = int(Status.ACTIVE)


class Party(NamedTuple):
    """The target of a status, and its instrument ("": all)."""

    scope: int
    name: str
    symbol: str

    @property
    def account(self) -> str:
        """The account to whose orders it is limited, or ""."""
        return self.name if self.scope == Scope.ACCOUNT else ""

    def describe(self) -> str:
        """Return readable text, such as `firm FIRM1 in AAPL`."""
        who = f"{Scope(self.scope).name.lower()} {self.name}" if self.name else "everybody"
        return f"{who} in {self.symbol}" if self.symbol else who


class Statuses:
    """The statuses other than ACTIVE, by scope and name, then by symbol.

    The exchange and a firm's risk users each have their own status of a party, so neither lifts
    that of the other. `by_firm` selects the firm's."""

    __slots__ = ("_by_party", "_called")

    def __init__(self, rows: Sequence[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`. Lists are accepted for tuples."""
        self._by_party: dict[tuple[int, str, bool], dict[str, int]] = {}
        for scope, name, symbol, status, *by_firm in rows:
            self.set(Party(scope, name, symbol), status, by_firm=bool(by_firm))
        self._called: NameQueue[dict[str, int]] = NameQueue()

    def rows(self) -> tuple[tuple[Any, ...], ...]:
        """The argument of __init__: (scope, name, symbol, status), and True for a firm's."""
        return tuple(
            (scope, name, symbol, status, *((True,) if by_firm else ()))
            for (scope, name, by_firm), by_symbol in self._by_party.items()
            for symbol, status in by_symbol.items()
        )

    def parties(self) -> list[tuple[int, str, bool]]:
        """(scope, name, whether the firm has set them) of all that have statuses."""
        return list(self._by_party)

    def by_symbol(self, scope: int, name: str, by_firm: bool) -> dict[str, int]:
        """The statuses of one of the `parties`. The caller must not change them."""
        return self._by_party.get((scope, name, by_firm), {})

    def rows_of(self, scope: int, name: str) -> list[tuple[str, int, bool]]:
        """(symbol, status, whether the firm has set it) of one firm, account or session."""
        return [
            (symbol, status, by_firm)
            for by_firm in _SETTERS
            for symbol, status in self._by_party.get((scope, name, by_firm), {}).items()
        ]

    def set(self, party: Party, status: int, *, by_firm: bool = False) -> None:
        """Set a status, which lasts until the same setter sets another for the same party."""
        whose = (party.scope, party.name, by_firm)
        by_symbol = self._by_party.pop(whose, {})
        by_symbol.pop(party.symbol, None)
        if status != _ACTIVE:
            by_symbol[party.symbol] = status
        if by_symbol:
            self._by_party[whose] = by_symbol

    def of(self, party: Party, *, by_firm: bool = False) -> int:
        """The status that the exchange, or the firm, has set for exactly this party."""
        return self._by_party.get((party.scope, party.name, by_firm), {}).get(party.symbol, _ACTIVE)

    def in_force(self, party: Party) -> int:
        """The stricter of the two statuses of exactly this party."""
        return max(self.of(party), self.of(party, by_firm=True))

    def set_called(self, account: str, is_called: bool) -> None:
        """Add or remove the REDUCING of a call. It is apart from the statuses that operators set,
        and follows from the ledger's calls."""
        if is_called:
            self._called[account] = {"": int(Status.REDUCING)}
        elif account in self._called:
            del self._called[account]

    def is_called(self, account: str) -> bool:
        """Whether an account has a call, in this partition or in another."""
        return account in self._called

    def strictest(self, firm: str, account: str, session: str, symbol: str) -> tuple[int, Party]:
        """The strictest status that applies to this session's orders in this instrument, and its
        party. Of equally strict ones, the first that was set."""
        found = _ACTIVE, Party(0, "", "")
        for whose in _parties(firm, account, session):
            by_symbol = self._by_party.get(whose)
            if by_symbol is not None:
                for where in ("", symbol) if symbol else ("",):
                    status = by_symbol.get(where, _ACTIVE)
                    if status > found[0]:
                        found = status, Party(whose[0], whose[1], where)
        if found[0] == _ACTIVE and account in self._called:
            return int(Status.REDUCING), Party(int(Scope.ACCOUNT), account, "")
        return found

    def applying_to(self, firm: str, account: str, session: str) -> tuple[dict[str, int], ...]:
        """The statuses by symbol ("": all) of each party that has some and includes this session.
        The caller must not change them."""
        parties = _parties(firm, account, session)
        found = tuple(self._by_party[whose] for whose in parties if whose in self._by_party)
        return (*found, self._called[account]) if account in self._called else found


def _parties(firm: str, account: str, session: str) -> Iterator[tuple[int, str, bool]]:
    named = zip(_SCOPES, ("", firm, account, session), strict=True)
    return ((scope, name, by_firm) for scope, name in named for by_firm in _SETTERS)
