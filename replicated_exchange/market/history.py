"""Trades of a past that no exchange has seen, to fill a chart.

They come from the hidden values directly, without orders or matching, which is far faster. Prices
move as in the simulated market, and the number of trades follows its activity.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from heapq import merge
from random import Random
from typing import Final

from replicated_exchange.market.messages import SECOND_NS, Trade
from replicated_exchange.market.population import REALISTIC_PACE
from replicated_exchange.market.takers import TAKERS_PACE_POWER
from replicated_exchange.market.trader import clip_of, usual_clips
from replicated_exchange.market.value import HALF_SPREAD, HiddenValue
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.reference_data import Instrument

_TRADES_PER_S: Final = 1.1
"""In the simulated market at pace 1."""
_STEP_S: Final = 3


def history(
    instruments: Sequence[Instrument],
    seed: int,
    end_ns: int,
    seconds: int,
    pace: float = REALISTIC_PACE,
) -> list[Trade]:
    """The trades of the `seconds` before `end_ns`, the oldest first. The last trade of each
    instrument is at its reference price."""
    start_ns = end_ns - seconds * SECOND_NS
    return list(merge(*(_trades(each, seed, start_ns, end_ns, pace) for each in instruments)))


def _trades(
    instrument: Instrument, seed: int, start_ns: int, end_ns: int, pace: float
) -> Iterator[Trade]:
    symbol, _, tick, lot, last_price, _, _ = instrument
    # With the seed itself, the market that follows would repeat the moves of its past.
    value = HiddenValue(symbol, last_price, ~seed, start_ns, (), _STEP_S)
    random, time_ns, past = Random(f"{seed} history {symbol}"), start_ns, []
    trades_per_s = _TRADES_PER_S * pace**TAKERS_PACE_POWER
    while time_ns < end_ns:
        value.advance(time_ns)
        side = random.choice((BUY, SELL))
        price = value.price * (1 + HALF_SPREAD if side == BUY else 1 - HALF_SPREAD)
        quantity = max(int(usual_clips(random) * clip_of(instrument)) // lot, 1) * lot
        past.append((time_ns, quantity, price, side))
        time_ns += int(random.expovariate(trades_per_s * value.activity) * SECOND_NS) + 1
    for time_ns, quantity, price, side in past:
        ticks = round(price * last_price / past[-1][2] / tick)
        ticks = max(min(ticks, HIGHEST_PRICE // tick), 1)
        yield Trade(time_ns, symbol, quantity, ticks * tick, side)
