"""The former place of replicated_exchange.backtest, for existing strategies."""

from replicated_exchange.backtest import (
    Fill,
    Order,
    Quote,
    Result,
    Settings,
    Strategy,
    StrategyError,
    Trade,
    backtest,
)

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
