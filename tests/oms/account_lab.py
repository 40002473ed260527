"""A market of three accounts whose cash and positions are counted."""

from __future__ import annotations

from support.driver import SECOND_NS, Check, Driver

from replicated_exchange.oms.accounts.limits import AccountType, Limits, Scope, Setter
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import AccountReported, EventKind

AAPL = 100_0000
"""The reference price of AAPL."""
CASH = 1_000_000_0000
BUY, SELL, SHORT = 1, 2, 5
LIMIT = 2
LOAD = (
    CommandKind.LOAD_REFERENCE_DATA,
    (("AAPL", 1, 100, 1, AAPL, 1_000, 1_000_000), ("MSFT", 2, 100, 1, 50_0000, 1_000, 1_000_000)),
    tuple((name, firm, 1_000_000, 10**15) for name, firm in (("A", "F"), ("B", "G"), ("C", "F"))),
    (("A1", "A"), ("A2", "A"), ("B1", "B"), ("C1", "C")),
)


class Accounts(Driver):
    """An exchange that counts: A has the type that is asked for, B and C are house accounts."""

    def __init__(self, account_type: int = AccountType.MARGIN, counts_later: bool = False) -> None:
        super().__init__(twins=False, step_ns=SECOND_NS, check=Check.INVARIANTS)
        self.do(*LOAD)
        self.start = (CommandKind.START_LEDGER, SECOND_NS, (("A", account_type, CASH),))
        if not counts_later:
            self.do(*self.start)
        self.open()

    def new_order(self, session, side, quantity, price=AAPL, tif=0, symbol="AAPL") -> tuple:
        return super().new_order(session, side, quantity, price, symbol, LIMIT, tif)

    def order(self, *terms, **more) -> list[tuple]:
        return self.do(*self.new_order(*terms, **more))

    def trade(self, buyer, seller, quantity, price=AAPL, symbol="AAPL") -> int:
        """Let two sessions trade; return the match number."""
        self.order(seller, SELL, quantity, price, symbol=symbol)
        events = self.order(buyer, BUY, quantity, price, symbol=symbol)
        return next(event[18] for event in events if event[0] == EventKind.ORDER_EXECUTED)

    def give(self, account, quantity, symbol="AAPL", price=AAPL) -> None:
        """Let shares come from elsewhere."""
        row = (account, symbol, quantity, quantity * price)
        self.do(CommandKind.ADJUST_POSITIONS, (row,))

    def limit(self, account="A", scope=Scope.ACCOUNT, **limits) -> None:
        self.do(CommandKind.SET_LIMITS, Setter.EXCHANGE, scope, account, tuple(Limits(**limits)))

    def stop(self, name, status, scope=Scope.SESSION, symbol="") -> list[tuple]:
        return self.do(CommandKind.SET_STATUS, scope, name, symbol, status)

    def report(self, session="A1") -> AccountReported:
        (event,) = self.do(CommandKind.QUERY_ACCOUNT, session, 1, "R")
        return event

    def position(self, session="A1", symbol="AAPL") -> tuple[int, ...]:
        """(shares, cost, paid, mark, open purchases, open sales, traded today)."""
        rows = {row[0]: row[1:] for row in self.report(session).positions}
        return rows.get(symbol, (0,) * 7)


def reasons(events: list[tuple]) -> list[int]:
    """The reasons of refusals."""
    place = {EventKind.ORDER_REJECTED: 16, EventKind.CANCEL_REJECTED: 9}
    return [event[place[event[0]]] for event in events if event[0] in place]
