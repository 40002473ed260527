"""What users of backtesting.py, backtrader and zipline write by habit: it works, or gets a hint."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final, cast

from replicated_exchange.backtest.orders import Order


def _by_name(advice: dict[str, str]) -> dict[str, str]:
    return {name: text for names, text in advice.items() for name in names.split()}


_ORDER: Final = (
    'An order is self.buy(bar.symbol, 100, "market", stop_loss=95, take_profit=110), with a limit '
    'in the place of "market". For a part of the equity, call self.target_weight(bar.symbol, 0.5).'
)
_ATTRIBUTES: Final = _by_name(
    {
        "data datas data0 data1 dataclose history": "on_bar gets the latest bar, as in bar.close. "
        "self.bars(bar.symbol, 20) returns the last 20.",
        "I": "Call self.indicator(lambda bars: bars.close.rolling(20).mean()) in on_start.",
        "p params": "Parameters are class attributes: write days = 20, and read self.days.",
        "broker portfolio": "The account is self.cash, self.equity and self.position(symbol).",
        "getposition get_position positions": "Call self.position(symbol).",
        "close liquidate sell_all": "Call self.close_position(symbol).",
        "order_target_percent set_holdings": "Call self.target_weight(symbol, 0.5).",
        "order_target_size order_target": "Call self.target_position(symbol, 100).",
        "order_target_value": "Call self.target_weight(symbol, value / self.equity).",
        "buy_bracket sell_bracket": _ORDER,
        "trades closed_trades": "on_fill gets each fill, and the result has the round_trips.",
        "datetime": "The present date and time are self.time.",
        "schedule_function add_timer": 'Call self.every("month", self.rebalance) in on_start.',
    }
)
HANDLERS: Final = _by_name(
    {
        "next handle_data on_data on_trading_iteration": "write on_bar(self, bar) instead",
        "init initialize": "write on_start(self) instead",
        "notify_order notify_trade": "write on_fill(self, order, fill) instead",
        "on_date on_day": 'call self.every("day", action) in on_start instead',
    }
)
"""Methods that other backtesters call, with their remedies."""
OF_SWEEPS: Final = {
    "constraint": "a sweep has no constraint: write where=lambda fast, slow: fast < slow",
    "maximize": 'a sweep returns all runs: leave out maximize, and call .sort_values("sharpe")',
    "commission": 'a commission is two settings: give add_fee="0.1%" and remove_fee="0.1%"',
}
"""Arguments of backtesting.py's search for parameters, with their refusals."""
_WRONG_ORDER: Final = re.compile(
    r"Strategy\.(buy|sell)\(\)|has no option '(size|sl|tp|limit|stop|exectype|valid)'"
)


def hint_for(error: BaseException, strategy: object) -> str:
    """A sentence with this program's way to do what has failed, or ""."""
    if isinstance(error, AttributeError) and error.obj is strategy:
        return _ATTRIBUTES.get(error.name or "", "")
    if isinstance(error, TypeError) and _WRONG_ORDER.search(str(error)):
        return _ORDER
    return ""


class _Method:
    """A method that other backtesters have as a property. A plain method would always be true."""

    __slots__ = ("_function", "_strategy")

    def __init__(self, function: Callable[..., Any], strategy: Any) -> None:
        self._function, self._strategy = function, strategy

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        return self._function(self._strategy, *arguments, **options)

    def __reduce__(self) -> tuple[object, tuple[object, str]]:
        return getattr, (self._strategy, self._function.__name__)


class OpenOrders(_Method):
    """`self.orders` without a call stands for all open orders."""

    __slots__ = ()

    def __len__(self) -> int:
        return len(self())

    def __getitem__(self, place: int) -> Order:
        order: Order = self()[place]
        return order

    def __iter__(self) -> Any:
        return iter(self())


class OnlyPosition(_Method):
    """`self.position` without a call stands for the position in the only instrument."""

    __slots__ = ()

    @property
    def size(self) -> int:
        shares: int = self()
        return shares

    @property
    def is_long(self) -> bool:
        return self.size > 0

    @property
    def is_short(self) -> bool:
        return self.size < 0

    def close(self) -> list[Order]:
        strategy = self._strategy
        orders: list[Order] = strategy._running.targets.set({strategy._chosen(None): 0})
        return orders

    def __bool__(self) -> bool:
        return self.size != 0

    def __eq__(self, other: object) -> bool:
        return isinstance(other, int | float) and self.size == other

    def __lt__(self, other: float) -> bool:
        return self.size < other

    def __le__(self, other: float) -> bool:
        return self.size <= other

    def __gt__(self, other: float) -> bool:
        return self.size > other

    def __ge__(self, other: float) -> bool:
        return self.size >= other

    __hash__ = object.__hash__


def also_uncalled[F: Callable[..., Any]](bound: type[_Method]) -> Callable[[F], F]:
    """Bind a method of Strategy with this class. The class Strategy still has the function."""

    class Descriptor:
        def __init__(self, function: F) -> None:
            self._function = function

        def __get__(self, strategy: object, owner: type) -> object:
            return self._function if strategy is None else bound(self._function, strategy)

    return cast(Callable[[F], F], Descriptor)
