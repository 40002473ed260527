"""A broker who also objects if a gain leaves while the account that lost it is in debt."""

from __future__ import annotations

from collections import Counter, defaultdict

from replicated_exchange.harness.whole.broker import HOUSE, Broker, Objection
from replicated_exchange.harness.whole.holdings import MONEY, worth
from replicated_exchange.matching.types import BUY


class PartnersBroker(Broker):
    """It judges the day after a trade, at closing prices. No credit value is better than those, so
    the exchange must hold at least as much."""

    def __init__(self, *terms) -> None:
        super().__init__(*terms)
        self._traded = defaultdict(lambda: defaultdict(Counter))  # today, by symbol and account
        self._unclear: set[str] = set()  # accounts with a bust or a fill elsewhere today
        self._results: list[dict[str, int]] = []  # of the last day: one for each instrument
        self._debts = Counter()  # at the last close, less the deposits since

    def on_OrderExecuted(self, event) -> None:
        super().on_OrderExecuted(event)
        shares = event.last_qty if event.side == BUY else -event.last_qty
        moved = {MONEY: -shares * event.last_price, event.symbol: shares}
        self._traded[event.symbol][event.account].update(moved)

    def on_OrderExecutedAway(self, event) -> None:
        super().on_OrderExecutedAway(event)
        self._unclear.add(event.account)

    def on_ExecutionBusted(self, event) -> None:
        super().on_ExecutionBusted(event)
        self._unclear.add(event.account)

    def on_AccountBooked(self, event) -> None:
        super().on_AccountBooked(event)
        self._debts -= Counter({event.account: max(event.amount, 0)})

    def _end_day(self, ledger) -> None:
        self._results = [
            {name: worth(each[name], self.close) for name in each.keys() - self._unclear}
            for each in self._traded.values()
        ]
        self._traded.clear()
        self._unclear.clear()
        super()._end_day(ledger)
        customers = (name for name, each in self._members.items() if each.account_type != HOUSE)
        self._debts = -Counter({name: self.worth_of(name) for name in customers})

    def _check_payouts(self) -> None:
        for payer in self._payers:
            for results in self._results:
                debts = sum(self._debts[name] for name, result in results.items() if result < 0)
                if (kept := min(results.get(payer, 0), debts)) > 0:
                    self.seen["payouts beside a held gain"] += 1
                    if self.worth_of(payer) < kept:
                        facts = f"{payer} is worth {self.worth_of(payer)}, and must keep {kept}"
                        raise Objection("unpaid gain", facts)
        super()._check_payouts()
