"""The totals of a trading day that limits are compared with, and the meters that warn."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, NO_LIMITS, Limits
from replicated_exchange.oms.accounts.partition_limit_shares import Share

_LEVELS: Final = (50, 75, 90, 100)
_NEVER: Final = 2**63 - 1
_FALL: Final = 5
"""In percent of a limit."""
GROSS_VALUE: Final = "gross value"
NET_VALUE: Final = "net value"
ORDERS: Final = "orders"
DAY_LOSS: Final = "day loss"
CHECKED_AFTERWARDS: Final = (NET_VALUE, DAY_LOSS)
"""These limits reject no order. Reaching one leads to the breach action."""
EVERY_ACCOUNT: Final = 2**62


class Meter:
    """The usage of one limit. It reports 50, 75, 90 and 100 percent, each once until usage falls
    five points below that level. Usage between `down` and `up` needs no report. `used` is the usage
    at the last reading."""

    __slots__ = ("control", "down", "level", "most", "up", "used")

    def __init__(self, control: str, most: int) -> None:
        self.control = control
        self.most = most
        self.level = self.up = self.down = self.used = 0
        self.set_level(0)

    def set_level(self, level: int) -> None:
        """Record this level as the last one reported."""
        self.level = level
        above = next((each for each in _LEVELS if each > level), 0)
        self.up = -(-self.most * above // 100) if above else _NEVER
        self.down = self.most * (level - _FALL) // 100 if level else 0

    def read(self, used: int) -> int:
        """The level that is newly reached, in percent; 0 for none."""
        self.used = used
        if self.down <= used < self.up:
            return 0
        if used < self.down:
            while self.level and used < self.down:  # a bust may remove more than was counted
                self.set_level(max((each for each in _LEVELS if each < self.level), default=0))
            return 0
        percent = used * 100 // self.most
        self.set_level(max(each for each in _LEVELS if each <= percent))
        return self.level


@dataclass(slots=True, eq=False)
class DaySums:
    """Today's totals and limits of an account, or of all accounts of a firm."""

    scope: int
    name: str
    session: str = ""  # the first session, which receives the events about the whole
    bought_value: int = 0
    sold_value: int = 0
    gross_value: int = 0  # bought plus sold plus the value of open orders
    order_count: int = 0
    day_result: int = 0
    """As of the last AccountState.count_result, which keeps it current under a limit on the loss.
    That of a firm is the sum over its accounts."""
    watched_below: int = 0
    """Of a firm: its accounts with a lower number keep their result current for its limit on the
    loss. It is EVERY_ACCOUNT with such a limit and 0 without, except during a change."""
    limits: Limits = NO_LIMITS
    most_gross_value: int = HIGHEST_VALUE  # the `most_...` fields are the limits in comparable form
    most_orders: int = HIGHEST_VALUE
    meters: tuple[Meter, ...] = ()
    alert_below: int = 0  # a meter reports only beyond one of the `alert_...` bounds
    alert_from: int = _NEVER
    alert_orders: int = _NEVER

    def set_limits(self, limits: Limits) -> None:
        self.limits = limits
        self.most_gross_value = limits.max_gross_value or HIGHEST_VALUE
        self.most_orders = limits.max_orders or HIGHEST_VALUE
        highest = limits.max_gross_value, limits.max_net_value, limits.max_orders
        names = GROSS_VALUE, NET_VALUE, ORDERS, DAY_LOSS
        controls = zip(names, (*highest, limits.max_day_loss), strict=True)
        self.meters = tuple(Meter(control, most) for control, most in controls if most)
        self.set_alert_bounds()

    def divide_limits(self, share: Share) -> None:
        """Allow one partition's share of the gross value and of the orders."""
        limits = self.limits
        for meter in self.meters:
            if meter.control == GROSS_VALUE:
                self.most_gross_value = share.of(limits.max_gross_value)
                meter.most = max(self.most_gross_value, 1)
            elif meter.control == ORDERS:
                self.most_orders = share.of(limits.max_orders)
                meter.most = max(self.most_orders, 1)
            meter.set_level(meter.level)
        self.set_alert_bounds()

    def set_alert_bounds(self) -> None:
        """Compute the range outside which a meter must be read again. Every trade reads them."""
        self.alert_below = 0
        self.alert_from = self.alert_orders = _NEVER
        for meter in self.meters:
            if meter.control == GROSS_VALUE:
                self.alert_below, self.alert_from = meter.down, meter.up
            elif meter.control == ORDERS:
                self.alert_orders = meter.up

    def used(self, control: str) -> int:
        """The value that a meter measures."""
        if control == GROSS_VALUE:
            return self.gross_value
        if control == NET_VALUE:
            return abs(self.bought_value - self.sold_value)
        if control == DAY_LOSS:
            return max(-self.day_result, 0)
        return self.order_count

    def add(self, other: DaySums, sign: int) -> None:
        """Add the totals of an account that joins a firm (1), or subtract them (-1)."""
        self.bought_value += sign * other.bought_value
        self.sold_value += sign * other.sold_value
        self.gross_value += sign * other.gross_value
        self.order_count += sign * other.order_count
        self.day_result += sign * other.day_result

    def end_day(self) -> None:
        """Start the warnings about the day's loss again."""
        for meter in self.meters:
            if meter.control == DAY_LOSS:
                meter.read(0)
                meter.set_level(0)

    def start_day(self) -> None:
        """Reset the day's totals. Open orders still count."""
        self.gross_value -= self.bought_value + self.sold_value
        self.bought_value = self.sold_value = self.order_count = 0
        for meter in self.meters:
            meter.set_level(0)
        self.set_alert_bounds()
