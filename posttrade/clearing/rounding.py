"""Rounding that keeps a sum."""

from __future__ import annotations

from collections.abc import Sequence

from replicated_exchange.oms.accounts.cost import share


def scaled(rows: Sequence[tuple[str, int]], new: int, old: int) -> list[tuple[str, int]]:
    """Multiply each amount by new / old, so that the sum is exact. It must be a whole number. Each
    result is rounded down, and the largest fractions get the rest, the first rows among equal ones.

    >>> scaled([("A", 1), ("B", 1), ("C", -2)], 3, 2)
    [('A', 2), ('B', 1), ('C', -3)]
    """
    parts = [divmod(amount * new, old) for _, amount in rows]
    rest, fraction = divmod(sum(part for _, part in parts), old)
    assert not fraction, f"the sum of the rows times {new} / {old} is no whole number"
    favored = set(sorted(range(len(rows)), key=lambda place: -parts[place][1])[:rest])
    return [(name, parts[place][0] + (place in favored)) for place, (name, _) in enumerate(rows)]


def converted(rows: Sequence[tuple[str, int]], new: int, old: int) -> list[tuple[str, int]]:
    """Multiply obligations that sum to 0 by new / old. Each is rounded towards 0, as a position is.
    If one side then has fewer shares, its largest fractions are rounded up, the first rows among
    equal ones.

    >>> converted([("A", -7), ("B", 7)], 1, 10)
    [('A', 0), ('B', 0)]
    >>> converted([("A", 1), ("B", 1), ("C", -2)], 3, 2)
    [('A', 2), ('B', 1), ('C', -3)]
    """
    assert not sum(amount for _, amount in rows), "the obligations do not sum to 0"
    shares = [share(amount, new, old) for _, amount in rows]
    excess = sum(shares)
    smaller_side = [place for place, (_, amount) in enumerate(rows) if amount * excess < 0]
    smaller_side.sort(key=lambda place: -(abs(rows[place][1]) * new % old))
    for place in smaller_side[: abs(excess)]:
        shares[place] += 1 if excess < 0 else -1
    return [(name, each) for (name, _), each in zip(rows, shares, strict=True)]
