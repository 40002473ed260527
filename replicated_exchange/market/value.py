"""The hidden value of an instrument, and the level of activity around it.

Both follow from the seed, the scenario and the time alone. No order changes them, so two strategies
that run with one seed meet the same news.
"""

from __future__ import annotations

from math import exp, log, sqrt
from random import Random
from typing import Final

from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.scenario import Episode, Kind, Scenario

HALF_SPREAD: Final = 1.4e-4
"""Half of the usual spread, as a share of the price."""
VOLATILITY: Final = 0.75e-4
"""Standard deviation of the value's relative change in a second of usual activity."""
COMMON_SHARE: Final = 0.4
"""The share of the variance, of value and of activity, that all instruments have in common."""
_MEMORY_S: Final = 5 * 86_400
"""The value returns to its start with this time constant, which bounds it."""
_JUMP_EVERY_S: Final = 250
_JUMP_SIZE: Final = 8 * VOLATILITY
_JUMP_EXCITES: Final = 1.2
"""A jump adds this to the logarithm of activity."""
_MOODS: Final = ((6.0, 0.75), (300.0, 0.35))
"""The logarithm of activity is the sum of two processes: (time constant in s, deviation)."""
_MOOD_OFFSET: Final = sum(deviation**2 for _, deviation in _MOODS) / 2
"""It makes the mean activity 1."""
_MOST_STEPS: Final = 3_600
"""The time that is made up after a pause."""
_NEWS_ACTIVITY: Final = 3.0
_NEWS_FADES_NS: Final = 30 * SECOND_NS
_CRASH_LIQUIDITY: Final = 0.3


class _Factor:
    """One source of chance: a value with jumps, whose speed depends on a slowly changing mood."""

    def __init__(self, seed: str) -> None:
        self._random = Random(seed)
        self._moods = [0.0] * len(_MOODS)
        self.level = self.mood = 0.0

    def step(self, seconds: int) -> None:
        random, moods = self._random, self._moods
        for place, (memory_s, deviation) in enumerate(_MOODS):
            kept = exp(-seconds / memory_s)
            moods[place] = kept * moods[place] + random.gauss(0, deviation * sqrt(1 - kept * kept))
        self.mood = sum(moods)
        change = random.gauss(0, VOLATILITY * sqrt(seconds * exp(self.mood - _MOOD_OFFSET)))
        if random.random() * _JUMP_EVERY_S < seconds:
            change += random.gauss(0, _JUMP_SIZE)
            moods[0] += _JUMP_EXCITES
        self.level += change - self.level * seconds / _MEMORY_S


class HiddenValue:
    """Call `advance`, then read `price`, `activity` (1 on average) and `liquidity` (1 unless a
    scenario thins the market). They change every `step_s` seconds."""

    def __init__(
        self, symbol: str, price: int, seed: int, start_ns: int, scenario: Scenario, step_s: int = 1
    ) -> None:
        self.price, self.activity, self.liquidity = float(price), 1.0, 1.0
        self._base = float(price)
        self._own, self._common = _Factor(f"{seed} value {symbol}"), _Factor(f"{seed} market")
        self._start_ns = self._next_ns = start_ns
        self._step_s = step_s
        self._episodes = [each for each in scenario if each.concerns(symbol)]

    def move_to(self, price: int) -> None:
        """Continue from another price, such as that after a split."""
        self._base *= price / self.price
        self.price = float(price)

    def advance(self, now_ns: int) -> None:
        if now_ns < self._next_ns:
            return
        own, common, step_ns = self._own, self._common, self._step_s * SECOND_NS
        steps = (now_ns - self._next_ns) // step_ns + 1
        self._next_ns += steps * step_ns
        for _ in range(min(steps, _MOST_STEPS)):
            own.step(self._step_s)
            common.step(self._step_s)
        own_weight, common_weight = sqrt(1 - COMMON_SHARE), sqrt(COMMON_SHARE)
        level = own_weight * own.level + common_weight * common.level
        self.activity = exp(own_weight * own.mood + common_weight * common.mood - _MOOD_OFFSET)
        self.liquidity, excitement = 1.0, 1.0
        for episode in self._episodes:
            since_ns = self._next_ns - step_ns - self._start_ns - episode.at_ns
            if since_ns >= 0:
                shift, activity, liquidity = _effect(episode, since_ns)
                level += shift
                excitement = max(excitement, activity)
                self.liquidity = min(self.liquidity, liquidity)
        self.activity *= excitement
        self.price = self._base * exp(max(-20.0, min(level, 20.0)))


def _effect(episode: Episode, since_ns: int) -> tuple[float, float, float]:
    """An episode's change of the value's logarithm, and its factors of activity and liquidity."""
    after_ns = since_ns - episode.lasts_ns
    if episode.kind is Kind.THIN:
        return 0.0, 1.0, episode.percent / 100 if after_ns < 0 else 1.0
    if episode.kind not in (Kind.NEWS, Kind.CRASH):
        return 0.0, 1.0, 1.0
    done = since_ns / episode.lasts_ns if after_ns < 0 else 1.0
    fading = exp(-max(after_ns, 0) / _NEWS_FADES_NS)
    activity = 1 + (_NEWS_ACTIVITY - 1) * fading
    if episode.kind is Kind.NEWS:
        return done * log(1 + episode.percent / 100), activity, 1.0
    if episode.recovery_ns and after_ns > 0:
        done = max(1 - after_ns / episode.recovery_ns, 0.0)
    return done * log(1 - episode.percent / 100), activity, 1 - (1 - _CRASH_LIQUIDITY) * fading
