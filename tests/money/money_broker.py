"""A broker who also objects if a gain leaves while the account that lost it is in debt."""

from __future__ import annotations

from collections import Counter, defaultdict

from replicated_exchange.harness.whole.broker import ANY_VALUE, HOUSE, Broker, Objection
from replicated_exchange.harness.whole.holdings import MONEY, worth
from replicated_exchange.matching.types import BUY


class PartnersBroker(Broker):
    """It judges the day after a trade. The gainers in an instrument share what its debtors have
    lost there, so each must keep what the others cannot carry. The ledger names the credit values,
    which bound the gains of these others."""

    def __init__(self, *terms) -> None:
        super().__init__(*terms)
        self._traded = defaultdict(lambda: defaultdict(Counter))  # today, by symbol and account
        self._unclear: set[str] = set()  # accounts with a bust or a fill elsewhere today
        self._values = defaultdict(set)  # today's pairs of credit values, by symbol
        self._results: list[dict] = []  # of the last day: see `_bounds`
        self._debts = Counter()  # at the last close, less the deposits since

    def take(self, first_seq, now_ns, events, ledger) -> None:
        super().take(first_seq, now_ns, events, ledger)
        for symbol in self._traded:
            security = ledger.securities[symbol]
            self._values[symbol].add((security.long_value, security.short_value))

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

    def _bounds(self, symbol: str, moved) -> tuple[int, int, int]:
        """The least gain, the least loss and the highest gain of these trades."""
        pairs = {*self._values[symbol], (self.close[symbol],)}
        results = [[worth(moved, {symbol: price}) for price in pair] for pair in pairs]
        return min(map(max, results)), max(-max(map(min, results)), 0), max(map(max, results))

    def _end_day(self, ledger) -> None:
        super()._end_day(ledger)
        self._results = []
        for symbol, traded in self._traded.items():
            results = {name: self._bounds(symbol, moved) for name, moved in traded.items()}
            self._results.append(results | dict.fromkeys(self._unclear, (0, 0, ANY_VALUE)))
        for each in (self._traded, self._values, self._unclear):
            each.clear()
        customers = (name for name, each in self._members.items() if each.account_type != HOUSE)
        self._debts = -Counter({name: self.worth_of(name) for name in customers})

    def _check_payouts(self) -> None:
        for payer in self._payers:
            for results in self._results:
                others = {name: best for name, (*_, best) in results.items() if name != payer}
                lost = sum(min(self._debts[name], results[name][1]) for name in others)
                carried = sum(
                    max(min(best, self._may_leave[name]), 0) for name, best in others.items()
                )
                if (kept := min(results.get(payer, (0, 0))[0], lost - carried)) > 0:
                    self.seen["payouts beside a held gain"] += 1
                    if self.worth_of(payer) < kept:
                        facts = f"{payer} is worth {self.worth_of(payer)}, and must keep {kept}"
                        raise Objection("unpaid gain", facts)
        super()._check_payouts()
