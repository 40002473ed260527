"""What users import: the embedded exchange, clients, strategies and simulated traders.

Each name is imported at its first use, so importing the package takes no time.
"""

TYPE_CHECKING = False  # type checkers take it as True, and `typing` need not be imported
if TYPE_CHECKING:
    from replicated_exchange.backtest import (
        Settings,
        Strategy,
        StrategyError,
        backtest,
        crossover,
        sweep,
    )
    from replicated_exchange.bars.reading import read_bars
    from replicated_exchange.bars.series import BarsError
    from replicated_exchange.clients.async_trader import AsyncTrader
    from replicated_exchange.clients.errors import (
        ExchangeError,
        OutcomeUnknown,
        Rejected,
        Unavailable,
        UpdatesLost,
    )
    from replicated_exchange.clients.orders import Order
    from replicated_exchange.embedded.exchange import CommandFailed, Exchange
    from replicated_exchange.embedded.services import EmbeddedError
    from replicated_exchange.live.trader import Trader, connect

_MODULES = {
    "AsyncTrader": "clients.async_trader",
    "BarsError": "bars.series",
    "CommandFailed": "embedded.exchange",
    "EmbeddedError": "embedded.services",
    "Exchange": "embedded.exchange",
    "ExchangeError": "clients.errors",
    "Order": "clients.orders",
    "OutcomeUnknown": "clients.errors",
    "Rejected": "clients.errors",
    "Settings": "backtest",
    "Strategy": "backtest",
    "StrategyError": "backtest",
    "Trader": "live.trader",
    "Unavailable": "clients.errors",
    "UpdatesLost": "clients.errors",
    "backtest": "backtest",
    "connect": "live.trader",
    "crossover": "backtest",
    "read_bars": "bars.reading",
    "sweep": "backtest",
}
__all__ = [
    "AsyncTrader",
    "BarsError",
    "CommandFailed",
    "EmbeddedError",
    "Exchange",
    "ExchangeError",
    "Order",
    "OutcomeUnknown",
    "Rejected",
    "Settings",
    "Strategy",
    "StrategyError",
    "Trader",
    "Unavailable",
    "UpdatesLost",
    "backtest",
    "connect",
    "crossover",
    "read_bars",
    "sweep",
]


def _load(name: str) -> object:
    from importlib import import_module

    if name not in _MODULES:
        raise AttributeError(f"{__name__} has no name {name!r}: it has {', '.join(_MODULES)}")
    module = import_module(f"{__name__}.{_MODULES[name]}")
    return globals().setdefault(name, getattr(module, name))


def __dir__() -> list[str]:
    return [*globals(), *_MODULES.keys() - globals().keys()]


if not TYPE_CHECKING:  # a type checker would accept any name
    __getattr__ = _load
