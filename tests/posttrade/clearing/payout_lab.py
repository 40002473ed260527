"""The real state machine and the real ledger, whose statements reach the log on request."""

from __future__ import annotations

from clearing_lab import Lab, money

from replicated_exchange.oms.commands import CommandKind, SetClearingRules
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.queries.margin import payout_facts
from replicated_exchange.oms.trading.credit import refusal_of_removal
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind
from replicated_exchange.posttrade.ledger.fail_statements import commands_for

MONDAY = 2027_01_04


def refusal(events) -> str:
    return "".join(each.problem for each in events if each.kind == EventKind.COMMAND_REFUSED)


class PayoutLab(Lab):
    """The ledger reads each event at once, so it shows what a payout does to `held`. To the nodes
    it is paused between two calls of `confirm`."""

    def __init__(
        self,
        accounts,
        prices,
        readers=(),
        firms=None,
        has_ledger=True,
        version=RULES_VERSION,
        **rules,
    ) -> None:
        super().__init__(accounts, prices, readers, firms=firms, version=version)
        self.do(*SetClearingRules(CommandKind.SET_CLEARING_RULES, **{"settled_cash": True} | rules))
        if has_ledger:
            self.confirm()

    def statement(self) -> list:
        return commands_for(self.house.state, len(self.log))

    def confirm(self, statement=None) -> None:
        for command in statement or self.statement():
            self.do(*command)

    def restart(self) -> None:
        before = self.machine.state_hash()
        self.machine = type(self.machine).restore(list(self.machine.snapshot_parts()))
        assert self.machine.state_hash() == before

    def held(self, name: str, asset: str = CASH) -> int:
        return self.house.state.ledger.book(Kind.HELD, asset).of(name)

    def withdrawable(self, name: str) -> int:
        state = self.machine.state
        return payout_facts(state, state.ledger.accounts[name])["withdrawable"]

    def removable(self, name: str, symbol: str = "ACME") -> int:
        state = self.machine.state
        low, high = 0, max(self.as_traded(name).get(symbol, 0), 0)
        while low < high:
            shares = (low + high + 1) // 2
            is_refused = refusal_of_removal(state, state.ledger.accounts[name], symbol, shares)
            low, high = (low, shares - 1) if is_refused else (shares, high)
        return low

    def pay(self, name: str, amount) -> str:
        """Deposit an amount, or withdraw it if it is below 0. Return the refusal, or ""."""
        return refusal(self.do(CommandKind.ADJUST_CASH, name, money(str(amount))))

    def take_out(self, name: str, shares: int, symbol: str = "ACME") -> str:
        return refusal(self.give(name, -shares, symbol))
