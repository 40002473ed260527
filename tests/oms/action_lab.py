"""An exchange for tests of corporate actions and busts. After each command its events must add up
to the cash and shares of every account."""

from __future__ import annotations

from collections import Counter
from decimal import Decimal

from firm_lab import BUY, Firms
from support.account_script import amount_of
from support.driver import of_kind

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind, ExecutedSide
from replicated_exchange.oms.events import EventKind

SPLIT, DIVIDEND, SPIN_OFF, MERGER, EXPIRY, RIGHTS = map(int, ActionKind)


def money(text: str) -> int:
    return int(Decimal(text) * 10_000)


class Actions(Firms):
    """A is a cash account with 20,000.00. Each other account is a house account."""

    def __init__(self, funds_of_a: str = "cash 20000.00") -> None:
        self.sums: Counter = Counter()  # by account and symbol; "" is the cash
        self.executions: dict[int, list] = {}
        super().__init__(is_counted=False)
        self.do(CommandKind.END_DAY)
        self.say(f"accounts: A {funds_of_a}")
        self.open()

    def do(self, *command) -> list:
        events = super().do(*command)
        for event in events:
            self._add(event)
        if self.state.ledger is not None and self.state.rules.version >= 5:
            held = Counter()
            for name, account in self.state.ledger.accounts.items():
                held[name, ""] = account.cash
                for symbol, position in account.positions.items():
                    held[name, symbol] = position.quantity
            assert self.sums == held, "the events do not explain the balances"
        return events

    def _add(self, event) -> None:
        if event.kind == EventKind.ACCOUNT_BOOKED:
            self.sums[event.account, ""] += event.amount
            self.sums[event.account, event.symbol] += event.quantity
        elif event.kind in (EventKind.ORDER_EXECUTED, EventKind.EXECUTION_BUSTED):
            stands = 1 if event.kind == EventKind.ORDER_EXECUTED else -1
            bought = event.last_qty if event.side == BUY else -event.last_qty
            self.sums[event.account, ""] -= stands * (bought * event.last_price + event.fee)
            self.sums[event.account, event.symbol] += stands * bought
            if stands > 0:
                self.executions.setdefault(event.match_number, []).append(event)

    def list(self, symbol: str, price: str, lot_size: int = 1) -> None:
        row = symbol, 100, lot_size, amount_of(price), 5_000, 10**6
        self.do(CommandKind.ADD_REFERENCE_DATA, (row,), (), ())

    def give(self, account: str, quantity: int, cost: str, symbol: str = "AAPL") -> None:
        self.do(CommandKind.ADJUST_POSITIONS, ((account, symbol, quantity, money(cost)),))

    def buy(self, quantity: int, price: str = "100.00", symbol: str = "AAPL") -> int:
        """A buys from X. Return the match number."""
        self.trade("A1", "X1", quantity, price, symbol)
        return self.state.match_numbers.last

    def sell(self, quantity: int, price: str = "100.00", symbol: str = "AAPL") -> int:
        self.trade("X1", "A1", quantity, price, symbol)
        return self.state.match_numbers.last

    def action(self, kind, new=0, old=1, into="", cash="0", symbol="AAPL", force=False) -> list:
        terms = symbol, kind, into, new, old, int(Decimal(cash) * 10**8)
        return self.do(CommandKind.APPLY_CORPORATE_ACTION, *terms, force)

    def carry_out(self, *terms, **more) -> list:
        events = self.action(*terms, **more)
        assert of_kind(events, "CORPORATE_ACTION_APPLIED"), events
        return events

    def try_to_bust(self, match_number: int) -> list:
        """As the verb does it for a trade that the nodes no longer hold."""
        sides = []
        for side in self.executions[match_number]:
            values = side._asdict() | {"event_seq": 1, "last_match_number": match_number}
            sides.append(tuple(values[name] for name in ExecutedSide._fields))
        return self.do(CommandKind.BUST_TRADES, tuple(sides), (), "")

    def bust(self, match_number: int) -> list:
        events = self.try_to_bust(match_number)
        assert of_kind(events, "TRADE_BUSTED"), events
        return events

    def cash(self, account: str = "A") -> int:
        return self.state.ledger.accounts[account].cash

    def positions(self, account: str = "A") -> dict[str, tuple[int, int, int]]:
        """(shares, cost, realized result) by symbol, without the empty ones."""
        positions = self.state.ledger.accounts[account].positions.items()
        rows = {name: (each.quantity, each.cost, each.cost - each.paid) for name, each in positions}
        return {name: row for name, row in rows.items() if any(row)}

    def day_result(self, account: str = "A") -> int:
        found = self.state.ledger.accounts[account]
        return found.equity - found.equity_before
