"""How many requests a key may send: a token bucket for each. Pure."""

from __future__ import annotations

from math import ceil
from typing import Final

from msgspec import Struct

_BUCKETS_MAX: Final = 100_000


class Allowance(Struct, gc=False):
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
        buckets, burst = self._buckets, self._burst
        left, since_s = buckets.pop(key, (burst, now_s))
        if now_s > since_s:
            left += (now_s - since_s) * self._per_s
            left = left if left < burst else burst
        wait_s = 0
        if left >= 1:
            left -= 1
        else:
            wait_s = ceil((1 - left) / self._per_s)
        buckets[key] = (left, now_s)
        if len(buckets) > _BUCKETS_MAX:
            del buckets[next(iter(buckets))]  # the one not used for longest
        return Allowance(int(left), ceil(now_s + (burst - left) / self._per_s), wait_s)
