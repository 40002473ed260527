"""Seeded days of trading and settlement, beside a model of plain sums."""

from __future__ import annotations

from collections import Counter
from decimal import Decimal
from random import Random

from clearing_lab import CASH_ACCOUNT, HOUSE, MARGIN, Lab, money
from clearing_model import Model

from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import Liquidity, TradingState
from replicated_exchange.oms.settlement_dates import as_date, plus_days
from replicated_exchange.posttrade.clearing import debts, fails, inputs, views
from replicated_exchange.posttrade.clearing.ledger import Kind

DAYS = 12
ACCOUNTS = {
    "BANK": (HOUSE, 500_000),  # the name of a common book must not matter
    "DESK": (HOUSE, 20_000),
    "POOR": (HOUSE, 500),
    "MARGIN1": (MARGIN, 20_000),
    "MARGIN2": (MARGIN, 5_000),
    "CASH1": (CASH_ACCOUNT, 50_000),
    "CASH2": (CASH_ACCOUNT, 8_000),
}
FIRM = "BANK", "DESK", "POOR", "MARGIN1"
PRICES = {"ACME": 100, "BOLT": 20, "CORE": 45}
MODEL_BOOKS = {
    **dict.fromkeys((Kind.HELD, Kind.BORROWED, Kind.CONVERSION), "settled"),
    **dict.fromkeys((Kind.BANK, Kind.ISSUER), "outside"),
    **{kind: kind.name.lower() for kind in (Kind.DUE, Kind.OPEN, Kind.LOAN, Kind.PENALTY)},
    Kind.CLAIM: "owed",
    Kind.COLLATERAL: "collateral",
    Kind.FEES: "fees",
    Kind.DIVIDEND_CLAIM: "claim",
    Kind.DIVIDEND_OF_RECORD: "of record",
}


class Play:
    def __init__(self, seed: int, lab=Lab) -> None:
        self.random, self.model = Random(seed), Model()
        self.lab = lab(ACCOUNTS, PRICES, [self.model], firms=dict.fromkeys(FIRM, "ONE"))
        self.symbols, self.rights, self.date = list(PRICES), [], 2024_05_20
        rates = (Liquidity.REMOVED, 3_000, 30), (Liquidity.ADDED, -2_000, 0)
        rows = tuple(("standard", kind, False, *rate) for kind, *rate in rates)
        self.lab.do(CommandKind.SET_FEES, ("standard",), rows, (), True)
        self.lab.must(inputs.SetHolidays((2024_05_27, 2024_05_30)))
        for _ in range(12):
            self.lab.give(self.account(), self.random.randint(1, 400), self.symbol())

    def account(self) -> str:
        return self.random.choice(list(ACCOUNTS))

    def symbol(self) -> str:
        return self.random.choice(self.symbols + self.rights)

    def price(self, symbol: str) -> int:
        last = self.lab.machine.state.listings[symbol].auction_reference
        return max(round(last * self.random.uniform(0.97, 1.03) / 100), 1) * 100

    def run(self, upgrade_on: int = 0) -> None:
        """A lab of older rules gets the current ones on the day `upgrade_on`."""
        for day in range(DAYS):
            if day == upgrade_on:
                self.lab.upgrade()
            self.day()
            self.date = plus_days(self.date, 3 if as_date(self.date).isoweekday() == 5 else 1)

    def day(self) -> None:
        random, lab = self.random, self.lab
        lab.open(self.date)
        by_day = {
            self.trade: 24, self.auction: 1, self.bust: 3, self.pay: 2, self.deliver: 2,
            self.transfer: 1, self.exercise: 2, self.close_out: 1, self.lend: 1, self.settle: 1,
            self.change_terms: 1.5, self.allocate: 2,
        }  # fmt: skip
        by_night = {self.action: 4, self.bust: 4, self.settle: 3, self.close_out: 1}
        by_night |= {self.collect: 1, self.allocate: 1}
        for moves, most in ((by_day, 30), (by_night, 5)):
            for move in random.choices(list(moves), list(moves.values()), k=most):
                move()
                if move != self.trade:
                    self.compare()
            if moves is by_day:
                lab.close()
        if random.random() < 0.8:
            self.settle()
        self.compare()

    def compare(self) -> None:
        self.lab.check()
        ours: Counter = Counter()
        for kind, asset, symbol, serial, account, amount in self.lab.house.state.ledger.balances():
            name = "waiting" if kind == Kind.CONVERSION and not asset else MODEL_BOOKS[kind]
            ours[name, asset, symbol, serial * (kind == Kind.DUE), account] += amount
        assert {key: amount for key, amount in ours.items() if amount} == self.model.balances()
        found = debts.open_debts(self.lab.house.state)
        if not any(book.asset for book in self.lab.house.state.ledger.books(Kind.CONVERSION)):
            # The model counts as settled the fractions that a bust leaves until the next run.
            assert {each.account: each[1:3] for each in found} == self.model.debts()

    def trade(self) -> None:
        symbol, quantity = self.symbol(), self.random.randint(1, 150)
        price, (first, second) = self.price(symbol), self.random.sample((BUY, SELL), 2)
        self.lab.order(self.account(), symbol, first, quantity, price)
        self.lab.order(self.account(), symbol, second, quantity, price, TimeInForce.IOC)

    def auction(self) -> None:
        symbol = self.symbol()
        self.lab.do(CommandKind.SET_TRADING_STATE, symbol, TradingState.AUCTION_CALL, "")
        for side in (BUY, SELL) * 2:
            quantity = self.random.randint(1, 80)
            self.lab.order(self.account(), symbol, side, quantity, self.price(symbol))
        self.lab.do(CommandKind.RESUME_TRADING, symbol, "")

    def bust(self) -> None:
        self.lab.bust(self.lab.machine.state.match_numbers.last - self.random.randint(0, 25))

    def allocate(self) -> None:
        done = [each for each in self.lab.fills(99) if each.account in FIRM and not each.leaves_qty]
        if done:
            fill, (first, second) = self.random.choice(done), self.random.sample(FIRM, 2)
            rows = (first, fill.cum_qty - fill.cum_qty // 3), (second, fill.cum_qty // 3)
            name = f"X{len(self.lab.log)}"
            self.lab.allocate(fill.account, fill.order_id, rows, name)
            if self.random.random() < 0.2:
                self.lab.allocate(fill.account, 0, (), replaces=name)

    def pay(self) -> None:
        amount = self.random.randint(-money(5_000), money(9_000))
        self.lab.do(CommandKind.ADJUST_CASH, self.account(), amount)

    def deliver(self) -> None:
        self.lab.give(self.account(), self.random.randint(-100, 200), self.symbol())

    def transfer(self) -> None:
        what = self.random.choice(((money(700), "", 0), (0, self.symbol(), 25)))
        self.lab.do(CommandKind.TRANSFER_ASSETS, self.account(), self.account(), *what, "")
        if self.random.random() < 0.3:
            last = self.lab.machine.state.bookings.last_number
            self.lab.do(CommandKind.REVERSE_BOOKING, last, True)

    def exercise(self) -> None:
        for symbol in self.rights:
            name = self.account()
            quantity = self.lab.as_traded(name).get(symbol, 0) // 4 * 4
            self.lab.do(CommandKind.EXERCISE_RIGHTS, name, symbol, quantity)

    def settle(self) -> None:
        if self.model.settles_on(self.date) and self.model.day > 1:
            self.lab.settle(self.date)

    def close_out(self) -> None:
        late = [each for each in fails.open_fails(self.lab.house.state) if each.close_out_date]
        if late:
            fail = self.random.choice(late)
            quantity = self.random.choice((fail.lacking, fail.lacking // 2 + 1))
            terms = fail.account, fail.symbol, quantity
            if fail.quantity < 0:
                self.lab.must(inputs.BuyIn(*terms, fail.price + 700))
            else:
                self.lab.apply(inputs.SellOut(*terms, max(fail.price - 700, 100)))

    def lend(self) -> None:
        loan = self.account(), self.account(), self.symbol(), self.random.randint(1, 60)
        self.lab.apply(inputs.Lend(*loan))

    def collect(self) -> None:
        for row in views.accrued_penalties(self.lab.house.state):
            self.lab.must(inputs.CollectPenalty(*row))

    def change_terms(self) -> None:
        random, symbol = self.random, self.random.choice(("", self.symbol()))
        cycle = inputs.SetCycle(
            symbol, plus_days(self.date, random.randint(0, 2)), random.randint(0, 2)
        )
        rate = inputs.SetPenaltyRate(symbol, random.choice((0, 50, 333)))
        credit = inputs.SetCredit(self.account(), money(random.choice((0, 3_000))))
        self.lab.must(random.choice((cycle, cycle, rate, credit)))

    def action(self) -> None:
        random, lab = self.random, self.lab
        if self.rights and random.random() < 0.4:
            lab.action(ActionKind.EXPIRY, symbol=self.rights.pop())
            return
        symbol = random.choice(self.symbols)
        price = Decimal(self.price(symbol)) / 10_000
        kind = random.choice((*ActionKind, *(ActionKind.SPLIT, ActionKind.DIVIDEND) * 2))
        into = f"S{len(lab.log)}"
        if kind == ActionKind.SPLIT:
            ratios = ((3, 2), (2, 1), (105, 100)) if price > 30 else ((1, 3), (2, 3))
            lab.action(kind, *random.choice(ratios), symbol=symbol)
        elif kind == ActionKind.DIVIDEND:
            record = plus_days(self.date, random.randint(1, 2))
            if random.random() < 0.8:
                payment = plus_days(record, random.randint(1, 5))
                lab.apply(inputs.AnnounceDividend(symbol, record, payment))
            lab.action(kind, cash="0.13125", symbol=symbol)
        elif kind == ActionKind.RIGHTS:
            lab.list(into, max(money(price / 20) // 100, 1) * 100)
            self.rights += [into] * lab.action(kind, 1, 4, into, price * 3 / 4, symbol)
        elif kind == ActionKind.SPIN_OFF:
            lab.list(into, money(price))
            self.symbols += [into] * lab.action(kind, 241_917, 10**6, into, symbol=symbol)
        elif len(self.symbols) > 2:
            others = [each for each in self.symbols if each != symbol]
            terms = (2, 3, random.choice(others), "0.50") if kind == ActionKind.MERGER else ()
            if lab.action(kind, *(terms or (0, 1, "", price)), symbol=symbol):
                self.symbols.remove(symbol)
