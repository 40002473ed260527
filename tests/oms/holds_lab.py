"""A thin market for the tests of holds, limits, marks and locates."""

from __future__ import annotations

from dataclasses import dataclass

from support.account_script import amount_of
from twins import Twins

import native
from oms.accounts.limits import AccountType, Limits, Scope, Setter
from oms.commands import CommandKind as Kind
from oms.events import CancelReason, EventKind, RejectReason, TradingState
from oms.events.table import decode
from oms.state_machine import ExchangeStateMachine
from oms.terms import Terms

SECOND_NS = 10**9
BUY, SELL, SHORT = 1, 2, 5
MARKET, LIMIT, STOP, STOP_LIMIT, PEGGED = 1, 2, 3, 4, 80
DAY, GTC, AT_THE_OPEN, IOC, FOK, AT_THE_CLOSE = 0, 1, 2, 3, 4, 7
FIRMS = {"A": "F", "B": "F", "X": "G", "Y": "H"}


def money(amount: float) -> int:
    return amount_of(f"{amount:.2f}")


@dataclass
class Lab:
    """A is the account under test, and B another one of its firm. X and Y make the market, in which
    the last price is 100.00 and the band 10 %. Each account has a session of its own name. Where
    there is a compiled core, every command runs in it and in Python."""

    account_type: int = AccountType.HOUSE
    cash: float = 0
    order_value: float = 10**10
    is_counted: bool = True

    def __post_init__(self) -> None:
        self.machine = Twins() if native.IS_COMPILED else ExchangeStateMachine()
        self.now_ns = self.number = 0
        self.events: list = []
        most = {"A": money(self.order_value)}
        accounts = tuple((name, firm, 10**7, most.get(name, 2**62)) for name, firm in FIRMS.items())
        instrument = ("AAPL", 1, 100, 1, money(100), 1_000, 10**7)
        sessions = tuple((name, name) for name in FIRMS)
        self.do(Kind.LOAD_REFERENCE_DATA, (instrument,), accounts, sessions)
        if self.is_counted:
            self.do(Kind.START_LEDGER, SECOND_NS, (("A", self.account_type, money(self.cash)),))
        self.put(TradingState.TRADING)

    def do(self, *command) -> list:
        """The events of a command and of the work that continues it. The state must equal that of
        its snapshot afterwards."""
        self.now_ns += SECOND_NS
        events = []
        while command:
            first = len(self.events) + len(events) + 1
            events += map(decode, self.machine.apply_all([command], self.now_ns, first))
            self.machine.check_invariants()
            restored = ExchangeStateMachine.restore(self.machine.snapshot_parts())
            assert restored.state_hash() == ExchangeStateMachine(self.machine.state).state_hash()
            command = restored.continuation()
        self.events += events
        return events

    @property
    def account(self):
        return self.machine.state.ledger.accounts["A"]

    @property
    def listing(self):
        return self.machine.state.listings["AAPL"]

    def put(self, trading_state: TradingState) -> list:
        return self.do(Kind.SET_TRADING_STATE, "", trading_state, "")

    def next_day(self) -> None:
        self.do(Kind.END_DAY)
        self.put(TradingState.TRADING)

    def limit(self, scope: Scope = Scope.ACCOUNT, **limits) -> None:
        name = "A" if scope == Scope.ACCOUNT else "F"
        self.do(Kind.SET_LIMITS, Setter.EXCHANGE, scope, name, Limits(**limits).values())

    def give(self, quantity: int) -> None:
        self.do(Kind.ADJUST_POSITIONS, (("A", "AAPL", quantity, quantity * money(100)),))

    def order(self, session, side, quantity, price=0.0, kind=None, tif=DAY, **terms) -> str:
        """Enter an order named `self.name`. Return the reason of its rejection, or ""."""
        self.number += 1
        self.name = f"N{self.number}"
        self.asked = side, kind or (LIMIT if price else MARKET), tif
        more = (tuple(Terms(**terms)),) if terms else ()
        head = Kind.ENTER_ORDER, session, 1, "", self.name, "AAPL"
        return refusal(self.do(*head, *self.asked, quantity, money(price), *more))

    def replace(self, quantity: int, price: float) -> str:
        """Replace A's last order. Return the reason of the rejection, or ""."""
        (order,) = self.machine.state.sessions["A"].open_orders.values()
        self.number += 1
        head = Kind.REPLACE_ORDER, "A", 1, f"N{self.number}", order.cl_ord_id, "AAPL"
        kind = order.side, order.order_type, order.time_in_force
        return refusal(self.do(*head, *kind, quantity, money(price)))

    def trade(self, buyer: str, seller: str, quantity: int, price: float, side: int = SELL) -> int:
        """Return the last match number."""
        assert self.order(seller, side, quantity, price) == ""
        before = self.machine.state.match_numbers.last
        assert self.order(buyer, BUY, quantity, price) == ""
        assert self.machine.state.match_numbers.last > before
        return self.machine.state.match_numbers.last

    def walk(self, price: float, buyer: str = "X", seller: str = "Y", quantity: int = 100) -> None:
        """Move the last price in steps within the band."""
        while (last := self.listing.auction_reference / 10_000) != price:
            step = min(max(price, round(last * 0.91, 2)), round(last * 1.09, 2))
            self.trade(buyer, seller, quantity, step)

    def fills(self) -> list[tuple[int, float]]:
        """(shares, price) of A's executions."""
        mine = self._of_a(EventKind.ORDER_EXECUTED)
        return [(each.last_qty, each.last_price / 10_000) for each in mine]

    def cancels(self) -> list[tuple[int, str]]:
        """(shares, reason) of A's canceled orders."""
        mine = self._of_a(EventKind.ORDER_CANCELED)
        return [(each.canceled_qty, CancelReason(each.reason).name) for each in mine]

    def _of_a(self, kind: EventKind) -> list:
        return [each for each in self.events if each.kind == kind and each.owner == "A"]


def refusal(events: list) -> str:
    kinds = EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED, EventKind.NUMBER_REJECTED
    return RejectReason(events[0].reason).name if events[0].kind in kinds else ""
