"""Run a trading strategy in virtual time, on bars, simulated traders or recorded order flow.

These are the public names (docs/use/backtest.md).
"""

import sys
from importlib import import_module
from types import ModuleType

from replicated_exchange.backtest.indicators import Indicator, crossover
from replicated_exchange.backtest.orders import Order
from replicated_exchange.backtest.result import Result
from replicated_exchange.backtest.round_trips import RoundTrip, TradeStatistics
from replicated_exchange.backtest.run import Settings, StrategyError, backtest
from replicated_exchange.backtest.strategy import Strategy
from replicated_exchange.backtest.sweeps import sweep
from replicated_exchange.backtest.views import Bar, Fill, Quote, Trade
from replicated_exchange.bars.caveats import Caveat

__all__ = [
    "Bar",
    "Caveat",
    "Fill",
    "Indicator",
    "Order",
    "Quote",
    "Result",
    "RoundTrip",
    "Settings",
    "Strategy",
    "StrategyError",
    "Trade",
    "TradeStatistics",
    "backtest",
    "crossover",
    "sweep",
]


class _CallablePackage(ModuleType):
    """`from replicated_exchange import backtest` finds this package, so it acts as the function."""

    __call__ = staticmethod(backtest)

    def __reduce__(self) -> tuple[object, tuple[str]]:
        """A pool of processes pickles the function that it is given."""
        return import_module, (__name__,)


sys.modules[__name__].__class__ = _CallablePackage
