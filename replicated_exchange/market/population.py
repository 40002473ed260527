"""The traders of a market, and their accounts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from replicated_exchange.market.actors import HaltOperator, Spoofer
from replicated_exchange.market.floor import Floor
from replicated_exchange.market.makers import FleetingQuoter, MarketMaker
from replicated_exchange.market.scenario import Kind, Scenario
from replicated_exchange.market.takers import MomentumTrader, NoiseTrader, Slicer, ValueTrader
from replicated_exchange.market.trader import Setting
from replicated_exchange.market.value import HiddenValue

REALISTIC_PACE: Final = 1.0
"""About 25 requests a second in each instrument, as in a busy share."""

_WIDEST_SPREAD: Final = 0.01
"""The midpoint of a wider spread says little about the price."""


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
    """Add the traders of `symbols`, or of all instruments, and return the hidden values.

    Each value starts at the instrument's present midpoint, or else at its last price. `pace`
    scales the rates at which the traders wake. The scenario's times count from now.
    """
    assert pace > 0, f"the pace is {pace}"
    values, now_ns = {}, floor.now_ns
    for symbol in floor.tickers if symbols is None else symbols:
        quote = floor.tickers[symbol].latest
        is_narrow = quote.ask - quote.bid <= _WIDEST_SPREAD * quote.bid
        price = quote.middle if is_narrow else quote.last
        value = values[symbol] = HiddenValue(symbol, price, seed, now_ns, scenario)
        setting = Setting(floor, symbol, value, seed, pace)
        MarketMaker(setting, accounts.makers, 0)
        MarketMaker(setting, accounts.makers, 1)
        FleetingQuoter(setting, accounts.makers)
        ValueTrader(setting, accounts.value)
        MomentumTrader(setting, accounts.momentum)
        NoiseTrader(setting, accounts.noise)
        Slicer(setting, accounts.slicer)
        for episode in scenario:
            if episode.kind is Kind.SPOOFING and episode.concerns(symbol):
                Spoofer(setting, accounts.slicer, episode, now_ns)
    for episode in scenario:
        if episode.kind is Kind.HALT:
            HaltOperator(floor, list(filter(episode.concerns, values)), episode, now_ns)
    return values
