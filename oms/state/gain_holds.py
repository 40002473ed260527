"""The gains that wait for uncovered accounts. oms/trading/gain_holds.py has the rule."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple, TypeAlias

Market: TypeAlias = tuple[str, int]
"""The trades of one instrument before one close: the symbol, and the number of that close."""


class Stake(NamedTuple):
    """What an account has gained in a market, and what it leaves uncovered there. `value` is that
    of its bought shares at the latest short value, and `rest` the result without them."""

    gain: int = 0
    lack: int = 0
    value: int = 0
    rest: int = 0


class GainHolds:
    """It is empty after a close at which every account is covered."""

    __slots__ = ("closes", "lacks", "rises", "stakes", "total", "uncovered")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.closes = 0  # since it was last empty
        self.stakes: dict[str, dict[Market, Stake]] = {}  # by account
        self.lacks: dict[str, Counter[int]] = {}
        """By symbol and close: the sum over the stakes. A market that is not here has ended."""
        self.uncovered: dict[str, int] = {}  # by account, without the gains that it must keep
        self.total = 0  # of `uncovered`
        self.rises: dict[str, int] = {}
        """By account: what the steps of the credit values have given it while it was uncovered."""
        for row in rows:  # amounts are texts, as they may exceed 64 bits
            match row:
                case "closes", number:
                    self.closes = number
                case "stake", name, symbol, close, *amounts:
                    self.stakes.setdefault(name, {})[symbol, close] = Stake(*map(int, amounts))
                case "lack", symbol, close, amount:
                    self.lacks.setdefault(symbol, Counter())[close] = int(amount)
                case "uncovered", name, amount:
                    self.set_uncovered(name, int(amount))
                case "rise", name, amount:
                    self.rises[name] = int(amount)
                case _:
                    raise ValueError(f"the held gains have a wrong row: {row}")

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.closes:
            yield "closes", self.closes
        for name, stakes in self.stakes.items():
            yield from (("stake", name, *at, *map(str, each)) for at, each in stakes.items())
        for symbol, lacks in self.lacks.items():
            yield from (("lack", symbol, close, str(n)) for close, n in lacks.items())
        yield from (("uncovered", name, str(n)) for name, n in self.uncovered.items())
        yield from (("rise", name, str(n)) for name, n in self.rises.items())

    def stakes_of(self, name: str) -> dict[Market, Stake]:
        """The stakes of an account in the markets that have not ended."""
        stakes = self.stakes.get(name, {})
        return {at: each for at, each in stakes.items() if at[1] in self.lacks.get(at[0], ())}

    def set_uncovered(self, name: str, amount: int) -> None:
        self.total += max(amount, 0) - self.uncovered.pop(name, 0)
        if amount > 0:
            self.uncovered[name] = amount

    def note_deposit(self, name: str, amount: int) -> None:
        """A deposit covers its amount at once. O(stakes of the account)."""
        self.set_uncovered(name, self.uncovered.get(name, 0) - amount)
        for (symbol, close), each in self.stakes_of(name).items():
            self.lacks[symbol][close] -= min(amount, each.lack)
            self.stakes[name][symbol, close] = each._replace(lack=max(each.lack - amount, 0))

    def check(self) -> None:
        """Assert that the sums are those of their parts."""
        sums = Counter[Market]()
        for stakes in self.stakes.values():
            sums.update({at: each.lack for at, each in stakes.items()})
        kept = {(name, close): n for name, each in self.lacks.items() for close, n in each.items()}
        assert sums == Counter(kept), f"the markets lack {sums}, not {kept}"
        assert self.total == sum(self.uncovered.values()), f"{self.total} are uncovered"
