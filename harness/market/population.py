"""The traders of a market, and their accounts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from harness.market.floor import Floor
from harness.market.scenario import Scenario
from harness.market.traders import MarketMaker, NoiseTrader
from harness.market.value import HiddenValue

REALISTIC_PACE: Final = 1.0
"""About 25 requests a second in each instrument, as in a busy share."""
LIVE_PACE: Final = 0.2


class Accounts(NamedTuple):
    """The account of each kind of trader. They are house accounts: the traders sell short."""

    makers: str = "SIMMAKER"
    value: str = "SIMVALUE"
    momentum: str = "SIMTREND"
    noise: str = "SIMNOISE"
    slicer: str = "SIMSLICE"


ACCOUNTS: Final = Accounts()


def populate(
    floor: Floor,
    seed: int,
    pace: float = REALISTIC_PACE,
    scenario: Scenario = (),
    accounts: Accounts = ACCOUNTS,
    symbols: Sequence[str] | None = None,
) -> Mapping[str, HiddenValue]:
    """Add the traders of `symbols`, or of all instruments, and return the hidden values. Each value
    starts at the instrument's present midpoint, or else at its last price."""
    values = {}
    for symbol in floor.tickers if symbols is None else symbols:
        price = floor.tickers[symbol].latest.middle
        value = values[symbol] = HiddenValue(symbol, price, seed, floor.now_ns, scenario)
        MarketMaker(floor, accounts.makers, symbol, value, f"{seed} maker {symbol}", pace)
        NoiseTrader(floor, accounts.noise, symbol, value, f"{seed} noise {symbol}", pace)
    return values
