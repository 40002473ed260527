"""What users import: the embedded exchange, clients, strategies and simulated traders.

Each name is imported at its first use, so importing the package takes no time.
"""

TYPE_CHECKING = False  # type checkers take it as True, and `typing` need not be imported
if TYPE_CHECKING:
    from replicated_exchange.backtest import Strategy as Strategy
    from replicated_exchange.backtest import StrategyError as StrategyError
    from replicated_exchange.backtest import backtest as backtest
    from replicated_exchange.clients.async_trader import AsyncTrader as AsyncTrader
    from replicated_exchange.clients.errors import ExchangeError as ExchangeError
    from replicated_exchange.clients.errors import OutcomeUnknown as OutcomeUnknown
    from replicated_exchange.clients.errors import Rejected as Rejected
    from replicated_exchange.clients.errors import Unavailable as Unavailable
    from replicated_exchange.clients.errors import UpdatesLost as UpdatesLost
    from replicated_exchange.clients.orders import Order as Order
    from replicated_exchange.embedded.exchange import CommandFailed as CommandFailed
    from replicated_exchange.embedded.exchange import Exchange as Exchange
    from replicated_exchange.embedded.services import EmbeddedError as EmbeddedError
    from replicated_exchange.live.trader import Trader as Trader
    from replicated_exchange.live.trader import connect as connect

_MODULES = {
    "AsyncTrader": "clients.async_trader",
    "CommandFailed": "embedded.exchange",
    "EmbeddedError": "embedded.services",
    "Exchange": "embedded.exchange",
    "ExchangeError": "clients.errors",
    "Order": "clients.orders",
    "OutcomeUnknown": "clients.errors",
    "Rejected": "clients.errors",
    "Strategy": "backtest",
    "StrategyError": "backtest",
    "Trader": "live.trader",
    "Unavailable": "clients.errors",
    "UpdatesLost": "clients.errors",
    "backtest": "backtest",
    "connect": "live.trader",
}
__all__ = list(_MODULES)


def __getattr__(name: str) -> object:
    from importlib import import_module

    if name not in _MODULES:
        raise AttributeError(f"{__name__} has no name {name!r}: it has {', '.join(_MODULES)}")
    module = import_module(f"{__name__}.{_MODULES[name]}")
    return globals().setdefault(name, getattr(module, name))


def __dir__() -> list[str]:
    return [*globals(), *_MODULES.keys() - globals().keys()]
