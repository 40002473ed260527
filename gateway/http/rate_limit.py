"""How many requests a key may send: a token bucket for each. Pure."""

from __future__ import annotations

from math import ceil
from typing import Final, NamedTuple

_BUCKETS_MAX: Final = 100_000


class Allowance(NamedTuple):
    """The values of the rate headers. `reset_s` is when the whole burst is there again, in s
    since 1970; `wait_s` how long to wait before the next request, 0 when this one is allowed."""

    remaining: int
    reset_s: int
    wait_s: int


class RateLimit:
    """`per_minute` requests a minute, and up to `burst` at once, for each key."""

    def __init__(self, per_minute: float, burst: int) -> None:
        self.per_minute = per_minute
        self.burst = burst
        self._burst = float(burst)
        self._per_s = per_minute / 60
        self._buckets: dict[str, tuple[float, float]] = {}
        """Tokens left and the time of the last request, by key. A missing bucket is full."""

    def take(self, key: str, now_s: float) -> Allowance:
        """Count one request at this time, in s since 1970."""
        left, since_s = self._buckets.pop(key, (self._burst, now_s))
        left = min(self._burst, left + max(0.0, now_s - since_s) * self._per_s)
        wait_s = 0
        if left >= 1:
            left -= 1
        else:
            wait_s = ceil((1 - left) / self._per_s)
        self._buckets[key] = (left, now_s)
        if len(self._buckets) > _BUCKETS_MAX:
            del self._buckets[next(iter(self._buckets))]  # the one not used for longest
        return Allowance(int(left), ceil(now_s + (self._burst - left) / self._per_s), wait_s)
