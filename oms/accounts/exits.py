"""The active exits of one position. They are derived from the open orders, so no snapshot has
them."""

from __future__ import annotations

from bisect import bisect_left, insort


class Exits:
    """Of each list, the one exit that holds its shares. Both fields have the sales first, and then
    the purchases."""

    __slots__ = ("orders", "shares")

    def __init__(self) -> None:
        self.orders: tuple[list[tuple[int, str]], ...] = [], []  # (order_id, session), ascending
        self.shares = [0, 0]

    def count(self, is_buy: bool, order: tuple[int, str], before: int, after: int) -> None:
        """Note that an exit holds `after` shares instead of `before`."""
        self.shares[is_buy] += after - before
        if not before:
            insort(self.orders[is_buy], order)
        elif not after:
            del self.orders[is_buy][bisect_left(self.orders[is_buy], order)]

    def exceed(self, quantity: int) -> bool:
        """Whether they could close more than a position of this quantity."""
        return self.shares[False] > max(quantity, 0) or self.shares[True] > max(-quantity, 0)
