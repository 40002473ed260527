"""Scenarios: what happens to the market, and when (docs/simulated-market.md, "Scenarios")."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple, TypeAlias


class Kind(StrEnum):
    """The values of `kind` in a file."""

    NEWS = "news"
    CRASH = "crash"
    HALT = "halt"
    THIN = "thin"
    SPOOFING = "spoofing"


class Episode(NamedTuple):
    """One event of a scenario. `at_ns` counts from the start. No `symbols` means all."""

    kind: Kind
    at_ns: int
    symbols: tuple[str, ...] = ()
    lasts_ns: int = 0
    percent: float = 0.0
    recovery_ns: int = 0
    is_buy: bool = True

    def concerns(self, symbol: str) -> bool:
        return not self.symbols or symbol in self.symbols


Scenario: TypeAlias = tuple[Episode, ...]
