"""The exchange of firm_lab.py with margin accounts."""

from __future__ import annotations

from firm_lab import BUY, SELL, Firms
from support.account_script import amount_of
from support.driver import SECOND_NS, of_kind

from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.commands import CommandKind, SetMarginRules
from replicated_exchange.oms.events import RejectReason

SHORT, IOC = 5, 3


class Broker(Firms):
    """Account A is of this type and has this cash. Without `us` each instrument has one rate."""

    def __init__(self, cash: str, kind: str = "margin", us: bool = True, **rules: int) -> None:
        super().__init__(is_counted=False)
        self.do(CommandKind.END_DAY)
        self.say(f"accounts: A {kind} {cash}")
        values = US_RULES._replace(liquidates=0)._asdict() if us else {}
        self.set_rules(**values | rules)
        self.open()

    def set_rules(self, **rules: int) -> list:
        return self.do(*SetMarginRules(CommandKind.SET_MARGIN_RULES, **rules))

    def report(self, session: str = "A1"):
        return self.do(CommandKind.QUERY_ACCOUNT, session, 1, "R")[0]

    def sums(self, *names: str) -> tuple[float, ...]:
        """Amounts of A's report, in units of the currency."""
        report = self.report()
        return tuple(getattr(report, name) / 10_000 for name in names)

    def status(self) -> Status:
        return Status(self.report().status)

    def shares(self, symbol: str = "AAPL") -> int:
        return sum(row[1] for row in self.report().positions if row[0] == symbol)

    def refusal_of(self, side: int, quantity: int, price="100.00", symbol="AAPL", session="A1"):
        """Why an order is rejected, or None. It does not stay."""
        rejected = of_kind(
            self.order(session, side, quantity, price, symbol, IOC), "ORDER_REJECTED"
        )
        return RejectReason(rejected[0].reason) if rejected else None

    def most(self, side: int, quantity: int, price="100.00", symbol="AAPL", reason="BUYING_POWER"):
        """Assert that this is the largest order that passes."""
        assert self.refusal_of(side, quantity + 1, price, symbol) == RejectReason[reason]
        assert quantity == 0 or self.refusal_of(side, quantity, price, symbol) is None

    def sell_short(self, quantity: int, price="100.00", symbol="AAPL") -> None:
        self.order("X1", BUY, quantity, price, symbol)
        assert of_kind(self.order("A1", SHORT, quantity, price, symbol), "ORDER_EXECUTED")

    def tick(self) -> list:
        return self.do(CommandKind.CLOCK_TICK)

    def stays_at(self, price: str, symbol: str = "AAPL") -> list:
        """The events of two revaluations at a price."""
        return self.market_moves(price, symbol) + self.tick()

    def closes_at(self, *prices: str) -> None:
        """The price moves by these steps, each within the band, and stays until it gives credit."""
        for price in prices:
            self.order("M1", SELL, 5_000, price)
            self.order("Y1", BUY, 5_000, price)
        self.next_day()
        security = self.state.ledger.securities["AAPL"]
        while security.long_value != security.short_value:
            self.now_ns += 86_400 * SECOND_NS
            self.next_day()

    def wait(self, seconds: int) -> list:
        self.now_ns += seconds * SECOND_NS
        return self.tick()

    def withdraws(self, amount: str, account: str = "A") -> bool:
        events = self.do(CommandKind.ADJUST_CASH, account, -amount_of(amount))
        return bool(of_kind(events, "CASH_ADJUSTED"))
