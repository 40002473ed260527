"""An exchange of two firms for tests of rules. Where there is a compiled core, every command runs
in it and in Python, and after each command the state is compared with that of its snapshot."""

from __future__ import annotations

from support.account_script import amount_of, operator_command
from support.driver import SECOND_NS, Check, Driver, of_kind

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind

BUY, SELL = 1, 2
LIMIT = 2
FIRMS = {"A": "F", "B": "F", "X": "G", "Y": "G", "M": "H"}
SESSIONS = (("A1", "A"), ("A2", "A"), ("B1", "B"), ("X1", "X"), ("Y1", "Y"), ("M1", "M"))
LOAD = (
    CommandKind.LOAD_REFERENCE_DATA,
    (("AAPL", 1, 100, 1, 100_0000, 5_000, 10**6), ("MSFT", 2, 100, 1, 100_0000, 5_000, 10**6)),
    tuple((name, firm, 10**6, 10**15) for name, firm in FIRMS.items()),
    SESSIONS,
)


class Firms(Driver):
    """Accounts A and B belong to firm F, X and Y to G, and M to H. All are house accounts."""

    def __init__(self, is_counted: bool = True) -> None:
        super().__init__(step_ns=SECOND_NS, check=Check.SNAPSHOT, continues=True)
        self.do(*LOAD)
        if is_counted:
            self.say("accounts: A house 0.00")
        self.open()

    def act(self, operator: str, *command) -> list:
        """Give a command in the name of an operator."""
        for state in self.states:
            state.operator = operator
        return self.do(*command)

    def say(self, line: str) -> list:
        """Give a command of tests/support/account_script.py."""
        return self.do(*operator_command(line))

    def order(self, session, side, quantity, price="100.00", symbol="AAPL", tif=0, **terms) -> list:
        limit = amount_of(price)
        return self.do(*self.new_order(session, side, quantity, limit, symbol, LIMIT, tif, **terms))

    def trade(self, buyer, seller, quantity, price="100.00", symbol="AAPL") -> list:
        self.order(seller, SELL, quantity, price, symbol)
        events = self.order(buyer, BUY, quantity, price, symbol)
        assert of_kind(events, "ORDER_EXECUTED"), events
        return events

    def market_moves(self, price: str, symbol: str = "AAPL") -> list:
        """Two other firms trade at this price, and the positions are valued at it."""
        events = self.trade("Y1", "M1", 1_000, price, symbol)
        self.now_ns += SECOND_NS
        return events + self.do(CommandKind.CLOCK_TICK)

    def may_trade(self, session: str, symbol: str = "AAPL") -> bool:
        """Whether an order that adds to a position is accepted. It does not stay."""
        events = self.order(session, BUY, 1, "60.00", symbol, tif=3)
        return events[0].kind == EventKind.ORDER_ACCEPTED


def refusal(events: list) -> str:
    """The sentence of a command that has had no other effect."""
    (refused,) = events
    assert refused.kind == EventKind.COMMAND_REFUSED
    return refused.problem
