"""Run a trading strategy in virtual time, against simulated traders or recorded order flow.

These are the public names (docs/backtest.md).
"""

from harness.backtest.desk import Order
from harness.backtest.result import Result
from harness.backtest.run import Settings, StrategyError, backtest
from harness.backtest.strategy import Strategy
from harness.backtest.views import Fill, Quote, Trade

__all__ = [
    "Fill",
    "Order",
    "Quote",
    "Result",
    "Settings",
    "Strategy",
    "StrategyError",
    "Trade",
    "backtest",
]
