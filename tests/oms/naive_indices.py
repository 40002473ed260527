"""Indices, as plainly as they can be said: the oracle of test_indices.py.

It imports nothing of ours and has no divisor. An index is a chain of returns in exact fractions,
computed from the start out of everything that has happened except the busted trades.
"""

from __future__ import annotations

from fractions import Fraction
from math import floor

SPLIT, DIVIDEND, SPIN_OFF, MERGER, EXPIRY, RIGHTS = range(1, 7)
TICK = 100


class NaiveIndices:
    """`happened` has the name of a method below with its values; `busted` has match numbers."""

    def __init__(self, prices: dict[str, int], happened: list[tuple], busted: set[int]):
        self.prices, self.busted, self.indices = dict(prices), busted, {}
        for what, *values in happened:
            getattr(self, what)(*values)

    def worth(self, index):
        members = index["members"].items()
        return sum(self.prices[symbol] * shares * part for symbol, (shares, part) in members)

    def move(self, symbol, price, felt_by):
        """Change a price. Only the indices `felt_by` have a return from it."""
        before = [(index, self.worth(index)) for index in felt_by if index["members"]]
        self.prices[symbol] = price
        for index, worth in before:
            index["level"] *= Fraction(self.worth(index), worth)

    def trade(self, match, symbol, price):
        if match not in self.busted:
            self.move(symbol, price, self.indices.values())

    def add(self, name, by_value, total_return, level, members):
        terms = {"by_value": by_value, "total_return": total_return, "members": dict(members)}
        self.indices[name] = terms | {"level": Fraction(level), "close": Fraction(level)}

    def change(self, name, level, members):
        index = self.indices[name]
        index["members"] = dict(members)
        if level:
            index.update(close=index["close"] * level / index["level"], level=Fraction(level))

    def close(self):
        for index in self.indices.values():
            index["close"] = index["level"]

    def delist(self, symbol):
        for index in self.indices.values():
            index["members"].pop(symbol, None)

    def action(self, symbol, kind, into, ratio, payout, is_special):
        """`payout` and `is_special` are as they were found at the time: a bust keeps both."""
        for index in self.indices.values():
            members, grows = index["members"], symbol if kind == SPLIT else into
            if index["by_value"] and kind in (SPLIT, MERGER) and {symbol, grows} <= set(members):
                shares = floor(members[symbol][0] * ratio) + (kind == MERGER) * members[grows][0]
                members[grows] = max(shares, 1), members[grows][1]
        if kind in (MERGER, EXPIRY):
            self.delist(symbol)
        elif kind == SPLIT:
            self.move(symbol, floor(self.prices[symbol] / ratio / TICK + Fraction(1, 2)) * TICK, ())
        else:
            lowers = kind == DIVIDEND and not is_special
            felt_by = [i for i in self.indices.values() if lowers and not i["total_return"]]
            self.move(symbol, (self.prices[symbol] - payout) // TICK * TICK, felt_by)
