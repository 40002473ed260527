"""The risk report: positions and prices out of the store. See docs/rules/value-at-risk.md."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple, Protocol, TypedDict

from replicated_exchange.oms.events import Occasion
from replicated_exchange.posttrade.exposure.report import (
    STRESS_BPS,
    WINDOW,
    Level,
    Portfolio,
    Position,
    Scenarios,
    portfolios,
)
from replicated_exchange.posttrade.exposure.returns import (
    Action,
    Close,
    Returns,
    daily_returns,
    with_imported,
)
from replicated_exchange.posttrade.reports.selection import Store, Where


class Day(NamedTuple):
    """A row of the table `closes`."""

    event_seq: int
    day: int
    trading_date: int
    accounts: int


class RiskHead(TypedDict):
    """`date` is that of the last close, and 0 before the first one."""

    date: int
    is_counted: bool
    history_days: int


class PortfoliosHead(RiskHead):
    """`totals` has the number of portfolios of each level."""

    totals: dict[str, int]


class PortfolioRow(TypedDict):
    """exposure/report.py explains the figures."""

    level: str
    name: str
    equity: int | None
    long: int
    short: int
    net: int
    gross: int
    var: int | None
    worst_loss: int | None
    history_days: int
    without_history: list[str]
    backtest_days: int
    exceedances: int
    zone: str | None
    estimate: int
    stress_loss: int | None
    basis: str
    imported_days: int


class BacktestRow(TypedDict):
    """The loss of a day, and the VaR of the evening before it."""

    date: int
    gross: int
    var: int
    loss: int
    is_exceeded: bool


class Records(Protocol):
    """What the report reads: of one store, or of those of all partitions (posttrade/merged)."""

    days: list[Day]
    earlier: int
    scenarios: Scenarios
    imported: dict[str, int]

    def positions(self, index: int) -> Iterator[Position]: ...
    def equities(self, index: int, level: Level) -> Counter[str]: ...
    def head(self) -> RiskHead: ...


class StoredRecords:
    """The closes up to a trading date, and the selected positions at each of them. `sectors` has
    the symbols of each sector. `prices` has imported closes by symbol, one for each of
    `price_dates`, or 0. Those of these dates that precede the store's first close are scenarios,
    too: close number n is scenario `earlier` + n. `days` replaces the closes."""

    def __init__(
        self,
        store: Store,
        *,
        date: int = 0,
        sectors: Mapping[str, Sequence[str]] | None = None,
        firm: str = "",
        account: str = "",
        sector: str = "",
        price_dates: Sequence[int] = (),
        prices: Mapping[str, Sequence[float]] | None = None,
        days: Sequence[Sequence[int]] | None = None,
    ) -> None:
        self._store, self._firm, self._account, self._sector = store, firm, account, sector
        self._sectors = {each: name for name, all_ in (sectors or {}).items() for each in all_}
        sql = f"SELECT {', '.join(Day._fields)} FROM closes WHERE trading_date <= ?"
        rows = store.rows(
            f"{sql} ORDER BY event_seq DESC LIMIT {2 * WINDOW + 1}", (date or 9999_12_31,)
        )
        self.days = sorted(map(Day._make, rows)) if days is None else [*map(Day._make, days)]
        self._actions: defaultdict[str, list[Action]] = defaultdict(list)
        sql = "SELECT symbol, event_seq, action, new_shares, old_shares, price_before, price_after"
        for symbol, *terms in store.rows(f"{sql} FROM corporate_actions"):
            self._actions[symbol].append(Action(*terms))
        self._firms: dict[str, list[tuple[int, str]]] = {}
        self._ends = [each.event_seq for each in self.days]
        self._price_dates, self._prices = price_dates, prices or {}
        own = [each.trading_date for each in self.days]
        before = sorted({each for each in price_dates if own and each < own[0]})
        self._dates = [*before, *own][-2 * WINDOW - 1 :]
        self.earlier = len(self._dates) - len(own)
        self.scenarios = Scenarios(len(self._dates), self.returns)
        self.imported: dict[str, int] = {}
        """By symbol, once its returns are read: how many of the last 250 are imported."""

    def returns(self, symbol: str) -> Returns:
        own = [*[None] * self.earlier, *self._own_returns(self._ends, symbol)]
        given = zip(self._price_dates, self._prices.get(symbol, ()), strict=False)
        returns = with_imported(own, self._dates, {day: price for day, price in given if price > 0})
        self.imported[symbol] = own[-WINDOW:].count(None) - returns[-WINDOW:].count(None)
        return returns

    def _own_returns(self, ends: Sequence[int], symbol: str) -> Returns:
        price = "CASE WHEN trade_count > 0 THEN close_price ELSE 0 END"
        sql = f"SELECT event_seq, {price} FROM instrument_days WHERE symbol = ? AND"
        first, last = self.days[0].day, self.days[-1].day
        rows = [*self._store.rows(f"{sql} day BETWEEN ? AND ?", (symbol, first, last))]
        rows += self._store.rows(
            f"{sql} day < ? AND trade_count > 0 ORDER BY day DESC, event_seq DESC LIMIT 1",
            (symbol, first),
        )
        return daily_returns([*map(Close._make, rows), *self._actions[symbol]], ends)

    def _stated(self, index: int) -> Where:
        """The rows `b` of the table `balances` that belong to a close."""
        day = self.days[index]  # `days` may leave out the close before it
        sql = "SELECT max(event_seq) FROM closes WHERE event_seq < ?"
        after = self._store.number(sql, day.event_seq)
        where = Where().add("b.day = ? AND b.occasion = ?", day.trading_date, int(Occasion.CLOSING))
        where.add("b.event_seq > ? AND b.event_seq < ?", after, day.event_seq)
        return where.add("b.account = ?", self._account) if self._account else where

    def _firm_of(self, account: str, index: int) -> str:
        """A store that starts after an account was defined has its firm only in its trades."""
        if account not in self._firms:
            sql = "SELECT event_seq, firm FROM account_history WHERE account = ? ORDER BY 1 DESC"
            self._firms[account] = [(row[0], row[1]) for row in self._store.rows(sql, (account,))]
        end, firms = self.days[index].event_seq, self._firms[account]
        if not firms or firms[-1][0] >= end:
            sql = "SELECT firm FROM executions WHERE day IN (SELECT day FROM days) AND account = ?"
            (firm,) = self._store.one(f"{sql} LIMIT 1", (account,)) or ("",)
            firms.append((0, firm))
        return next(firm for event_seq, firm in firms if event_seq < end)

    def positions(self, index: int) -> Iterator[Position]:
        where = self._stated(index)
        for account, symbol, quantity, mark in self._store.rows(
            "SELECT b.account, p.symbol, p.quantity, p.mark FROM balances AS b JOIN positions AS p "
            f"ON p.account = b.account AND p.event_seq = b.event_seq WHERE {where}",
            where.parameters,
        ):
            firm, sector = self._firm_of(account, index), self._sectors.get(symbol, "")
            if self._firm in ("", firm) and self._sector in ("", sector):
                yield Position(account, firm, sector, symbol, quantity * mark)

    def equities(self, index: int, level: Level) -> Counter[str]:
        """By account or by firm; none for sectors."""
        sums, has_idle = Counter[str](), level is Level.FIRM and not self._account
        for account, firm, equity in self.all_equities(index, with_idle=has_idle):
            sums[account if level is Level.ACCOUNT else firm] += equity
        return Counter() if level is Level.SECTOR else sums

    def all_equities(self, index: int, *, with_idle: bool = True) -> Iterator[tuple[str, str, int]]:
        """The account, the firm and the equity of each selected account."""
        where = self._stated(index)
        sql = f"SELECT account, equity FROM balances AS b WHERE {where}"
        for account, equity in self._store.rows(sql, where.parameters):
            if self._firm in ("", firm := self._firm_of(account, index)):
                yield account, firm, equity
        for account, firm, cash in self._idle_cash(index) if with_idle else ():
            if self._firm in ("", firm) and self._account in ("", account):
                yield account, firm, cash or 0

    def _idle_cash(self, index: int) -> Iterator[tuple[Any, ...]]:
        """Account, firm and cash of those that a close has left out. The cash is that of the
        last booking or balances, whichever is later. O(accounts)."""
        end = self.days[index].event_seq
        start = self.days[index - 1].event_seq if index else 0

        def last(column: str, table: str) -> str:
            rows = f"{table} AS x WHERE x.account = h.account AND x.event_seq < {end:d}"
            return f"(SELECT x.{column} FROM {rows} ORDER BY x.event_seq DESC LIMIT 1)"

        is_booked = (
            f"{last('event_seq', 'bookings')} > coalesce({last('event_seq', 'balances')}, 0)"
        )
        booked, closed = (last("cash", table) for table in ("bookings", "balances"))
        cash = f"CASE WHEN {is_booked} THEN {booked} ELSE {closed} END"
        stated = (
            f"SELECT 1 FROM balances AS b WHERE b.account = h.account AND b.event_seq > {start:d} "
            f"AND b.event_seq < {end:d} AND b.occasion = {Occasion.CLOSING:d}"
        )
        sql = (
            f"SELECT h.account, h.firm, {cash} FROM account_history AS h "
            f"WHERE NOT EXISTS ({stated}) AND h.event_seq = {last('event_seq', 'account_history')}"
        )
        return self._store.rows(sql)

    def head(self) -> RiskHead:
        last = self.days[-1] if self.days else Day(0, 0, 0, 0)
        known = min(max(len(self._dates) - 1, 0), WINDOW)
        return {"date": last.trading_date, "is_counted": last.accounts > 0, "history_days": known}


def risk(
    store: Store,
    levels: Sequence[str],
    limit: int = 0,
    stress_bps: int = STRESS_BPS,
    **selected: Any,
) -> Iterator[PortfoliosHead | PortfolioRow]:
    """First the `date`, and the `totals` of the portfolios of each level. Then those portfolios,
    up to `limit` of each level, with the largest gross exposure first."""
    return portfolio_rows(StoredRecords(store, **selected), levels, limit, stress_bps)


def portfolio_rows(
    records: Records, levels: Sequence[str], limit: int, stress_bps: int
) -> Iterator[PortfoliosHead | PortfolioRow]:
    last = len(records.days) - 1
    positions = list(records.positions(last)) if records.days else []
    grouped = {level: portfolios(positions, level) for level in map(Level, levels)}
    totals = {str(level): len(each) for level, each in grouped.items()}
    head: PortfoliosHead = {**records.head(), "totals": totals}
    yield head
    for level, by_name in grouped.items() if positions else ():
        equities = records.equities(last, level)
        for name, each in islice(by_name.items(), limit or None):
            found = records.scenarios.risk_of(each.values)
            estimate = records.scenarios.estimate_of(each.values, found, stress_bps)
            yield {
                "level": str(level),
                "name": name,
                "equity": equities.get(name),
                "long": each.long,
                "short": each.short,
                "net": each.long - each.short,
                "gross": each.long + each.short,
                "var": found.var,
                "worst_loss": found.worst_loss,
                "history_days": found.history_days,
                "without_history": found.without_history,
                "backtest_days": found.backtest.days,
                "exceedances": found.backtest.exceedances,
                "zone": found.backtest.zone,
                "estimate": estimate.estimate,
                "stress_loss": estimate.stress_loss,
                "basis": estimate.basis,
                "imported_days": max(
                    (records.imported[s] for s, v in each.values.items() if v), default=0
                ),
            }


def risk_backtest(store: Store, **selected: Any) -> Iterator[RiskHead | BacktestRow]:
    """First the `date`. Then each of the last 250 days that follows an evening with a VaR: that VaR
    of the selected positions as they were held, and their loss on this day."""
    return backtest_rows(StoredRecords(store, **selected))


def backtest_rows(records: Records) -> Iterator[RiskHead | BacktestRow]:
    yield records.head()
    for day in range(max(WINDOW + 1 - records.earlier, 1), len(records.days)):
        held, scenario = Portfolio(), records.earlier + day
        for position in records.positions(day - 1):
            held.add(position)
        var = records.scenarios.var_on(held.values, scenario - 1)
        if var is not None and held.values:
            (loss,) = records.scenarios.losses(held.values, scenario, scenario + 1)
            yield BacktestRow(
                date=records.days[day].trading_date,
                gross=held.long + held.short,
                var=var,
                loss=loss,
                is_exceeded=loss > var,
            )
