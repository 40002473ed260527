"""Cash, positions and open orders of all accounts, and the sums that limits are compared with.

Sums change by differences, so an order costs the same whatever its account has. All amounts are
integers in 1/10,000. Trades change cash and position at the price of the trade; open orders hold
shares and value at the price that they were accepted with.

    account.equity    cash and positions at the marks
    position.need     margin for the worst that open orders can make of the position, rounded up
    account.need      sum of these

A mark is the price at which positions count: the last one, taken at a revaluation
(oms/trading/revaluation.py), so that an order does not make everybody's sums move.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from oms.accounts.limits import HIGHEST_VALUE, NO_LIMITS, AccountType, Limits, Scope, lowest
from oms.accounts.quote_guard import QuoteGuard

DEFAULT_RATE_BPS: Final = 2_500
"""Margin of an instrument that says nothing else: 25 % of its value (FINRA rule 4210)."""
_BASIS_POINTS: Final = 10_000
_LEVELS: Final = (50, 75, 90, 100)
_NEVER: Final = 2**63 - 1
_FALL: Final = 5
"""In percent of a limit."""
GROSS_VALUE: Final = "gross value"
NET_VALUE: Final = "net value"
ORDERS: Final = "orders"
_WIDEST: Final = 2**63
"""A snapshot carries integers below it, larger ones as text."""


class Security:
    """What risk needs to know of an instrument. `mark` is the price at which positions count,
    `volume` the average daily volume (0: unknown), `is_hard_to_borrow` says that short sales need
    a locate. `positions` are by account. `splits` are (last match number before it, new shares, old
    shares): a trade from before one may be busted behind it."""

    __slots__ = (
        "is_hard_to_borrow",
        "mark",
        "marked_ns",
        "positions",
        "rate_bps",
        "sector",
        "splits",
        "symbol",
        "volume",
    )

    def __init__(self, symbol: str, mark: int) -> None:
        self.symbol = symbol
        self.mark = mark
        self.marked_ns = 0
        self.rate_bps = DEFAULT_RATE_BPS
        self.sector = ""
        self.volume = 0
        self.is_hard_to_borrow = False
        self.positions: dict[str, Position] = {}
        self.splits: list[tuple[int, int, int]] = []

    def set_terms(self, sector: str, rate_bps: int, volume: int, is_hard_to_borrow: bool) -> None:
        """Take other terms; O(positions)."""
        for position in self.positions.values():
            position.leave_sector()
        self.sector = sector
        self.rate_bps = rate_bps
        self.volume = volume
        self.is_hard_to_borrow = is_hard_to_borrow
        for position in self.positions.values():
            if position.account.weighs:
                position.weigh()

    def split(self, new_shares: int, old_shares: int, price: int, last_match_number: int) -> None:
        """`new_shares` take the place of `old_shares`, and count at `price` from now on. Parts of a
        share are paid in cash. O(positions)."""
        self.splits.append((last_match_number, new_shares, old_shares))
        for position in self.positions.values():
            position.split(new_shares, old_shares, price)
        self.volume = self.volume * new_shares // old_shares
        self.mark = price
        for position in self.positions.values():
            if position.account.weighs:
                position.weigh()

    def shares_now(self, quantity: int, match_number: int) -> int:
        """What the shares of a trade have become by splits, rounded down."""
        for last_match_number, new_shares, old_shares in self.splits:
            if match_number <= last_match_number:
                quantity = quantity * new_shares // old_shares
        return quantity

    def set_mark(self, price: int, now_ns: int) -> None:
        """Let positions count at another price; O(positions)."""
        change = price - self.mark
        self.mark = price
        self.marked_ns = now_ns
        for position in self.positions.values():
            account = position.account
            account.equity += position.quantity * change
            if account.weighs:
                position.weigh()


class Meter:
    """How much of one limit is used. It reports 50, 75, 90 and 100 percent, each once until the use
    has fallen five points below. Between `down` and `up` there is nothing to report. `used` is
    the use at the last reading."""

    __slots__ = ("control", "down", "level", "most", "up", "used")

    def __init__(self, control: str, most: int) -> None:
        self.control = control
        self.most = most
        self.level = self.up = self.down = self.used = 0
        self.set_level(0)

    def set_level(self, level: int) -> None:
        """Have reported this level last."""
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
            while self.level and used < self.down:  # a bust may take more off than was counted
                self.set_level(max((each for each in _LEVELS if each < self.level), default=0))
            return 0
        percent = used * 100 // self.most
        self.set_level(max(each for each in _LEVELS if each <= percent))
        return self.level


class DaySums:
    """What an account, or all accounts of a firm, have traded today, and the limits on it. `scope`
    is a Scope, `session` the first one, which is told what concerns the whole.

    `gross_value` is bought and sold, with the value of open orders. The `most_...` are the limits
    as numbers to compare with; the `quiet_...` are the values between which no meter has anything
    to report."""

    __slots__ = (
        "bought_value",
        "gross_value",
        "limits",
        "meters",
        "most_gross_value",
        "most_orders",
        "name",
        "order_count",
        "quiet_from",
        "quiet_net",
        "quiet_orders",
        "quiet_until",
        "scope",
        "session",
        "sold_value",
    )

    def __init__(self, scope: int, name: str) -> None:
        self.scope = scope
        self.name = name
        self.session = ""
        self.bought_value = 0
        self.sold_value = 0
        self.gross_value = 0
        self.order_count = 0
        self.limits = NO_LIMITS
        self.most_gross_value = HIGHEST_VALUE
        self.most_orders = HIGHEST_VALUE
        self.meters: tuple[Meter, ...] = ()
        self.quiet_from = 0
        self.quiet_until = self.quiet_net = self.quiet_orders = _NEVER

    def set_limits(self, limits: Limits) -> None:
        """Take other limits."""
        self.limits = limits
        self.most_gross_value = limits.max_gross_value or HIGHEST_VALUE
        self.most_orders = limits.max_orders or HIGHEST_VALUE
        self.meters = tuple(
            Meter(control, most)
            for control, most in (
                (GROSS_VALUE, limits.max_gross_value),
                (NET_VALUE, limits.max_net_value),
                (ORDERS, limits.max_orders),
            )
            if most
        )
        self.set_quiet_range()

    def set_quiet_range(self) -> None:
        """Find out when a meter must be read again. (That of the net value is read after each trade
        once it has reported anything, since the value may fall.)"""
        self.quiet_from = 0
        self.quiet_until = self.quiet_net = self.quiet_orders = _NEVER
        for meter in self.meters:
            if meter.control == GROSS_VALUE:
                self.quiet_from, self.quiet_until = meter.down, meter.up
            elif meter.control == NET_VALUE:
                self.quiet_net = 0 if meter.level else meter.up
            else:
                self.quiet_orders = meter.up

    def used(self, control: str) -> int:
        """What a meter measures."""
        if control == GROSS_VALUE:
            return self.gross_value
        if control == NET_VALUE:
            return abs(self.bought_value - self.sold_value)
        return self.order_count

    def restore_day(
        self,
        bought_value: int | str,
        sold_value: int | str,
        order_count: int,
        levels: Sequence[int],
    ) -> None:
        """Go on with the sums of a day; `levels` are those of the meters."""
        self.bought_value = int(bought_value)
        self.sold_value = int(sold_value)
        self.gross_value = self.bought_value + self.sold_value
        self.order_count = order_count
        for meter, level in zip(self.meters, levels, strict=True):
            meter.set_level(level)
            meter.used = self.used(meter.control)
        self.set_quiet_range()

    def start_day(self) -> None:
        """The sums of the day begin again; open orders still count."""
        self.gross_value -= self.bought_value + self.sold_value
        self.bought_value = self.sold_value = self.order_count = 0
        for meter in self.meters:
            meter.set_level(0)
        self.set_quiet_range()


class AccountState(DaySums):
    """One account. `held_buys` is the value of open purchases. `weighs` says that margin and
    exposure are kept up to date: nobody looks at them otherwise. `is_paced` says that there is a
    limit on how fast orders come, `is_measured` that there is one on a share. `equity_before` is
    the equity at the end of the day before, with what was paid in and out since. `quotes` protect a
    market maker, by symbol ("": in all). `touched` is where the account enters itself when its
    meters must be read: see Ledger."""

    __slots__ = (
        "account_type",
        "cash",
        "equity",
        "equity_before",
        "firm",
        "held_buys",
        "is_measured",
        "is_paced",
        "most_long",
        "most_short",
        "need",
        "positions",
        "quotes",
        "sectors",
        "touched",
        "weighs",
    )

    def __init__(
        self,
        name: str,
        firm: DaySums,
        account_type: int,
        cash: int,
        touched: list[AccountState],
    ) -> None:
        super().__init__(int(Scope.ACCOUNT), name)
        self.firm = firm
        self.touched = touched
        self.account_type = account_type
        self.cash = cash
        self.equity = cash
        self.equity_before = cash
        self.need = 0
        self.held_buys = 0
        self.positions: dict[str, Position] = {}
        self.quotes: dict[str, QuoteGuard] = {}
        self.sectors: dict[str, int] = {}
        self.is_measured = False
        self.is_paced = False
        self.most_long = HIGHEST_VALUE
        self.most_short = HIGHEST_VALUE
        self.weighs = False
        self._decide_whether_it_weighs()

    def set_limits(self, limits: Limits) -> None:
        """Take other limits; O(positions) when these are the first that need margin or exposure."""
        super().set_limits(limits)
        self.most_long = limits.max_long or HIGHEST_VALUE
        self.most_short = limits.max_short or HIGHEST_VALUE
        self.is_paced = limits.max_orders_per_s > 0 or limits.max_repeats > 0
        self._decide_whether_it_weighs()

    def set_type(self, account_type: int) -> None:
        """Become another kind of account."""
        self.account_type = account_type
        self._decide_whether_it_weighs()

    def _decide_whether_it_weighs(self) -> None:
        limits = self.limits
        has_shares = limits.max_concentration_bps > 0 or limits.max_sector_bps > 0
        weighs = self.account_type == AccountType.MARGIN or has_shares
        self.is_measured = weighs or limits.max_volume_bps > 0
        if weighs == self.weighs:
            return
        self.weighs = weighs
        for position in self.positions.values():
            if weighs:
                position.weigh()
            else:
                position.need = position.exposure = 0
        if not weighs:
            self.need = 0
            self.sectors = {}

    def position_in(self, security: Security) -> Position:
        """The position in an instrument, a new one if there is none."""
        position = self.positions.get(security.symbol)
        if position is None:
            position = Position(self, security)
            self.positions[security.symbol] = position
            security.positions[self.name] = position
        return position

    def count_order(self) -> None:
        """An order was accepted."""
        firm = self.firm
        self.order_count += 1
        firm.order_count += 1
        if self.order_count >= self.quiet_orders or firm.order_count >= firm.quiet_orders:
            self.touched.append(self)

    def count_for_quotes(self, symbol: str, quantity: int, value: int) -> None:
        """Count a trade in the protection of its instrument, and in that of all instruments."""
        for where in (symbol, ""):
            guard = self.quotes.get(where)
            if guard is not None:
                guard.count(quantity, value)

    def pay(self, amount: int) -> None:
        """Book cash that comes in (below 0: goes out) and is no result of trading."""
        self.cash += amount
        self.equity += amount
        self.equity_before += amount


class Position:
    """Shares of one instrument on one account; `quantity` is below 0 for shares sold short.

    `paid` is what they have cost in all, less what sales brought; `cost` the part of it that the
    shares at hand have cost on average. So quantity * mark - paid is the whole profit since the
    position was opened first, and cost - paid the part of it that is realized. `located` are shares
    that may be sold short, `traded_qty` those traded today."""

    __slots__ = (
        "account",
        "cost",
        "exposure",
        "located",
        "need",
        "open_buy",
        "open_sell",
        "paid",
        "quantity",
        "security",
        "traded_qty",
    )

    def __init__(self, account: AccountState, security: Security) -> None:
        self.account = account
        self.security = security
        self.quantity = 0
        self.paid = 0
        self.cost = 0
        self.open_buy = 0
        self.open_sell = 0
        self.located = 0
        self.traded_qty = 0
        self.need = 0
        self.exposure = 0

    def hold(self, is_buy: bool, quantity: int, value: int) -> None:
        """Change what open orders hold by so many shares and so much value."""
        account = self.account
        firm = account.firm
        if is_buy:
            self.open_buy += quantity
            account.held_buys += value
        else:
            self.open_sell += quantity
        gross_value = account.gross_value + value
        account.gross_value = gross_value
        firm.gross_value += value
        if not (
            account.quiet_from <= gross_value < account.quiet_until
            and firm.quiet_from <= firm.gross_value < firm.quiet_until
        ):
            account.touched.append(account)
        if account.weighs:
            self.weigh()

    def trade(self, is_buy: bool, quantity: int, price: int) -> None:
        """Book a trade of the day."""
        value = quantity * price
        account = self.account
        firm = account.firm
        if is_buy:
            account.bought_value += value
            firm.bought_value += value
        else:
            account.sold_value += value
            firm.sold_value += value
        account.gross_value += value
        firm.gross_value += value
        self.traded_qty += quantity
        if account.meters or firm.meters or account.quotes:
            account.touched.append(account)
            if account.quotes:
                account.count_for_quotes(self.security.symbol, quantity, value)
        self.book(quantity if is_buy else -quantity, value if is_buy else -value)

    def bust(self, is_buy: bool, quantity: int, value: int, is_of_today: bool) -> None:
        """Take a trade back that was declared void, with its shares as they are now. They do not
        return to the order."""
        account = self.account
        if is_of_today:
            self.traded_qty -= quantity
            for sums in (account, account.firm):
                if is_buy:
                    sums.bought_value -= value
                else:
                    sums.sold_value -= value
                sums.gross_value -= value
        if account.meters or account.firm.meters:
            account.touched.append(account)  # what is left may be a higher net value
        self.book(-quantity if is_buy else quantity, -value if is_buy else value)

    def book(self, quantity: int, value: int) -> None:
        """Add shares that were paid with `value`; both are below 0 for a sale."""
        account = self.account
        account.cash -= value
        account.equity += quantity * self.security.mark - value
        self.paid += value
        held = self.quantity
        self.quantity = held + quantity
        if held == 0 or (held > 0) == (quantity > 0):
            self.cost += value
        elif abs(quantity) <= abs(held):
            self.cost -= share(self.cost, abs(quantity), abs(held))
        else:  # it has turned: what is left of the trade opens a position on the other side
            self.cost = share(value, abs(self.quantity), abs(quantity))
        if account.weighs:
            self.weigh()

    def transfer(self, quantity: int, cost: int) -> None:
        """Add shares that were not traded here, and have cost so much; below 0: they go elsewhere.
        Cash stays as it is, and the result of the day too."""
        self.book(quantity, cost)
        account = self.account
        account.cash += cost
        account.equity += cost
        account.equity_before += quantity * self.security.mark

    def split(self, new_shares: int, old_shares: int, price: int) -> None:
        """See Security.split, which brings margin and exposure up to date."""
        account = self.account
        account.equity -= self.quantity * self.security.mark
        quantity = share(self.quantity, new_shares, old_shares)
        parts = self.quantity * new_shares - quantity * old_shares
        cash = share(price, abs(parts), old_shares)
        cash = cash if parts >= 0 else -cash
        self.quantity = quantity
        self.paid -= cash
        self.cost -= cash
        self.located = self.located * new_shares // old_shares
        self.traded_qty = self.traded_qty * new_shares // old_shares
        account.cash += cash
        account.equity += quantity * price + cash

    def worst_quantity(self, more_bought: int = 0, more_sold: int = 0) -> int:
        """The most shares, held or owed, that open orders can lead to, with more of them."""
        bought = self.quantity + self.open_buy + more_bought
        sold = self.open_sell + more_sold - self.quantity
        return max(bought, sold, -bought, -sold)

    def need_of(self, shares: int) -> int:
        """The margin for so many shares."""
        security = self.security
        return -(-shares * security.mark * security.rate_bps // _BASIS_POINTS)

    def weigh(self) -> None:
        """Bring margin and exposure up to date after a change."""
        worst = self.worst_quantity()
        account, security = self.account, self.security
        need = self.need_of(worst)
        account.need += need - self.need
        self.need = need
        exposure = worst * security.mark
        sector = security.sector
        if sector:
            sectors = account.sectors
            sectors[sector] = sectors.get(sector, 0) + exposure - self.exposure
        self.exposure = exposure

    def leave_sector(self) -> None:
        """The instrument is about to get another sector."""
        sector = self.security.sector
        if sector and self.exposure:
            self.account.sectors[sector] -= self.exposure
        self.exposure = 0

    @property
    def is_empty(self) -> bool:
        """Whether it says nothing that a new position would not."""
        numbers = (self.quantity, self.paid, self.cost, self.located, self.traded_qty)
        return not (any(numbers) or self.open_buy or self.open_sell)


class SessionGuard:
    """What the rate of one session is measured by, and its account."""

    __slots__ = ("account", "free_ns", "last_order", "ledger", "repeated_ns", "repeats")

    def __init__(self, ledger: Ledger, account: AccountState) -> None:
        self.ledger = ledger
        self.account = account
        self.free_ns = 0
        """When the session would have used up nothing of its rate."""
        self.last_order: tuple[Any, ...] = ()
        self.repeats = 0
        self.repeated_ns = 0

    def values(self) -> tuple[Any, ...]:
        """What `restore` takes."""
        return self.free_ns, self.last_order, self.repeats, self.repeated_ns

    def restore(self, values: Sequence[Any]) -> None:
        """Go on with what `values` gave."""
        self.free_ns, last_order, self.repeats, self.repeated_ns = values
        self.last_order = tuple(last_order)


class Ledger:
    """All accounts of an exchange that has risk control."""

    __slots__ = ("accounts", "firms", "frozen", "limits", "revalue_ns", "securities", "touched")

    def __init__(self, revalue_ns: int) -> None:
        self.revalue_ns = revalue_ns
        self.securities: dict[str, Security] = {}
        self.firms: dict[str, DaySums] = {}
        self.accounts: dict[str, AccountState] = {}
        self.frozen: dict[tuple[str, str], tuple[int, int]] = {}
        """Until when market makers are blocked, and their Status then, by account and symbol."""
        self.touched: list[AccountState] = []
        """Accounts with limits for which something has changed by the command at hand."""
        self.limits: dict[tuple[int, str], dict[int, Limits]] = {}
        """As they were set: by scope and name, then by setter."""

    def add_account(self, name: str, firm_name: str, account_type: int, cash: int) -> AccountState:
        """Open an account."""
        firm = self.firms.get(firm_name)
        if firm is None:
            firm = self.firms[firm_name] = DaySums(int(Scope.FIRM), firm_name)
        account = AccountState(name, firm, account_type, cash, self.touched)
        self.accounts[name] = account
        return account

    def set_limits(self, scope: int, name: str, setter: int, limits: Limits) -> None:
        """Set the limits of a firm or an account, which must exist; the lowest ones hold."""
        by_setter = self.limits.setdefault((scope, name), {})
        by_setter[setter] = limits
        holding = lowest(by_setter.values())
        if scope == Scope.FIRM:
            self.firms[name].set_limits(holding)
        else:
            self.accounts[name].set_limits(holding)

    def start_day(self) -> None:
        """Sums of the day begin again. Open orders may use much of a limit already."""
        for account in self.accounts.values():
            account.start_day()
            if account.meters or account.firm.meters:
                self.touched.append(account)
        for firm in self.firms.values():
            firm.start_day()
        for security in self.securities.values():
            for position in security.positions.values():
                position.traded_qty = 0

    def end_day(self) -> None:
        """What accounts are worth now is what the next day is measured by. Located shares were for
        this day: those that are located from now on are for the next one."""
        for account in self.accounts.values():
            account.equity_before = account.equity
            for position in account.positions.values():
                position.located = 0

    def positions(self) -> Iterator[Position]:
        """All positions that say anything, by account, then by instrument in the order of
        listing."""
        places = {symbol: place for place, symbol in enumerate(self.securities)}
        for account in self.accounts.values():
            held = [each for each in account.positions.values() if not each.is_empty]
            held.sort(key=lambda position: places[position.security.symbol])
            yield from held


def share(value: int, part: int, whole: int) -> int:
    """`part` of `whole` of a value, rounded towards 0; `part` and `whole` are not below 0."""
    return value * part // whole if value >= 0 else -(-value * part // whole)


def as_number(value: int) -> int | str:
    """A sum as a snapshot carries it."""
    return value if -_WIDEST < value < _WIDEST else str(value)
