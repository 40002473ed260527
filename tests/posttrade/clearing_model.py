"""Clearing as plain sums, after docs/rules/clearing.md. It has no transfers, steps or saved
state, and shares no code with the package."""

from __future__ import annotations

from collections import Counter, defaultdict
from copy import copy, deepcopy
from dataclasses import replace
from datetime import datetime, timedelta
from fractions import Fraction
from math import ceil, floor

MONEY, CCP = "", "clearing=ccp"
SPLIT, DIVIDEND, SPIN_OFF, MERGER, EXPIRY, RIGHTS = range(1, 7)


def next_day(date: int) -> int:
    return int(f"{datetime.strptime(str(date), '%Y%m%d') + timedelta(1):%Y%m%d}")


def whole(exact: dict) -> dict:
    """Round fractions by their largest remainders."""
    result = {name: floor(each) for name, each in exact.items()}
    by_rest = sorted(exact, key=lambda name: (result[name] - exact[name], name))
    for name in by_rest[: int(sum(exact.values()) - sum(result.values()))]:
        result[name] += 1
    return result


def whole_shares(exact: dict) -> dict:
    """Drop the fractions, and add shares to the smaller side until both are equal."""
    result = {name: int(each) for name, each in exact.items()}
    while excess := sum(result.values()):
        sign = 1 if excess < 0 else -1
        name = min(exact, key=lambda name: (sign * (result[name] - exact[name]), name))
        result[name] += sign
    return result


def becomes(action) -> dict:
    """What one share turns into."""
    ratio = Fraction(action.new_shares, action.old_shares)
    return {
        SPLIT: {action.symbol: ratio},
        DIVIDEND: {action.symbol: 1},
        SPIN_OFF: {action.symbol: 1, action.into: ratio},
        MERGER: {action.into: ratio},
        EXPIRY: {},
        RIGHTS: {action.symbol: 1, action.into: 1},
    }[action.action]


def convert(shares: Counter, action) -> None:
    quantity = shares.pop(action.symbol, 0)
    shares.update({each: floor(quantity * ratio) for each, ratio in becomes(action).items()})


class Model:
    def __init__(self) -> None:
        # Each of these has a Counter of accounts for each asset.
        self.settled, self.open, self.open_money, self.loans = (
            defaultdict(Counter) for _ in range(4)
        )
        self.due = defaultdict(lambda: defaultdict(Counter))  # by day and traded instrument
        self.penalties, self.fees, self.outside = Counter(), 0, Counter()
        self.dividends, self.called, self.types = [], set(), {}
        # These have a Counter of accounts for each instrument, and for "" that of no instrument.
        self.owed, self.collateral, self.waiting = (defaultdict(Counter) for _ in range(3))
        self.of_busts = defaultdict(Counter)  # by the trade's day and the instrument
        self.debtors, self.last_run, self.is_guaranteed = {}, 0, False
        self.day, self.dates, self.prices = 1, {}, {}
        self.trades = {}  # day, and the shares that the trade has become
        self.actions_after = {}  # by trade
        self.since, self.charged, self.bought_in = {}, {}, set()
        self.on_margin, self.credit, self.announced, self.paying = set(), Counter(), {}, {}
        self.holidays, self.cycles, self.rates = set(), [], {"": 100}

    def take(self, event) -> None:
        getattr(self, f"on_{type(event).__name__}", lambda event: None)(event)

    apply = take

    def settles_on(self, date: int) -> bool:
        return date not in self.holidays and datetime.strptime(str(date), "%Y%m%d").weekday() < 5

    # ---- events ----

    def on_AccountsDefined(self, event) -> None:
        for name, _, kind, *_ in event.accounts:
            (self.on_margin.add if kind == 2 else self.on_margin.discard)(name)
            self.types[name] = kind

    def on_AccountCalled(self, event) -> None:
        if event.reason != 1:
            self.on_CallEnded(event)
        elif not event.owner:
            self.called.add(event.account)

    def on_CallEnded(self, event) -> None:
        if not event.owner:
            self.called.discard(event.account)
            self.let_pay(event.account)

    def on_SettlementOrdered(self, event) -> None:
        self.is_guaranteed = event.is_guaranteed

    def on_InstrumentAdded(self, event) -> None:
        self.prices.setdefault(event.symbol, event.reference_price)

    def on_InstrumentDayEnded(self, event) -> None:
        if event.trade_count:
            self.prices[event.symbol] = event.last_price

    def on_ClosingPricesStated(self, event) -> None:
        self.prices.update(row[:2] for row in event.prices)

    def on_OrderExecuted(self, event) -> None:
        bought = event.last_qty * (1 if event.side == 1 else -1)
        due = self.due[self.day, event.symbol]
        due[event.symbol][event.account] += bought
        due[MONEY][event.account] -= bought * event.last_price
        self.settled[MONEY][event.account] -= event.fee
        self.fees += event.fee
        self.trades[event.match_number] = self.day, Counter({event.symbol: event.last_qty})

    def on_ExecutionBusted(self, event) -> None:
        sign, (day, shares) = 1 if event.side == 1 else -1, self.trades[event.match_number]
        due = self.due[day if (day, event.symbol) in self.due else 0, event.symbol]
        for symbol, quantity in shares.items():
            due[symbol][event.account] -= sign * quantity
            self.settled[symbol][event.account] += sign * quantity
        self.settled[event.symbol][event.account] -= sign * event.last_qty
        due[MONEY][event.account] += sign * event.last_qty * event.last_price
        self.settled[MONEY][event.account] += event.fee
        self.fees -= event.fee

    def on_SharesAllocated(self, event) -> None:
        due = self.due[event.day if (event.day, event.symbol) in self.due else 0, event.symbol]
        for name, quantity, amount in event.shares:
            shares = Counter({event.symbol: abs(quantity)})
            for action in self.actions_after.get(event.match_number, ()):
                convert(shares, action)
            for account, sign in ((name, 1), (event.account, -1)):
                due[MONEY][account] += sign * amount
                self.settled[event.symbol][account] += sign * quantity
                for symbol, today in shares.items():
                    moved = sign * today * (1 if quantity > 0 else -1)
                    due[symbol][account] += moved
                    self.settled[symbol][account] -= moved

    def on_AccountBooked(self, event) -> None:
        self.book(event)
        if event.reason in (2, 3, 6, 7, 22):  # a payment
            self.let_pay(event.account)

    def book(self, event) -> None:
        if event.reason in (19, 20, 21, 23):  # of a buy-in, a penalty, an allocation, a sell-out
            return
        dividend = self.paying.get(event.symbol) if event.reason == 9 else None
        if event.reason == 14 and event.note:  # a bust moves a dividend that is not yet paid
            wanted = event.symbol, int(event.note[-10:].replace("-", ""))
            unpaid = {(d["terms"].symbol, d["terms"].payment_date): d for d in self.dividends}
            dividend = unpaid[wanted]
        is_correction = event.reason == 9 and event.note.startswith("correction")
        waits = is_correction or event.reason in (14, 18)
        cash = self.waiting[event.symbol] if waits else self.settled[MONEY]
        if event.reason == 14:
            cash = self.of_busts[self.trades[event.reference][0], event.symbol]
        (dividend["all"] if dividend else cash)[event.account] += event.amount
        if event.reason in (9, 10, 11, 12, 16):
            self.settled[MONEY][event.account] += self.waiting[""].pop(event.account, 0)
        self.settled[event.symbol][event.account] += event.quantity
        self.outside[MONEY] -= event.amount
        self.outside[event.symbol] -= event.quantity

    def on_StatementEnded(self, event) -> None:
        if event.occasion != 2:
            return
        for day, symbol in self.due:
            if day == self.day:
                rules = [
                    row for row in self.cycles if row[0] in (symbol, "") and row[1] <= event.date
                ]
                days = max(rules, default=(0, 0, 1))[2]
                date = event.date
                for _ in range(days):
                    date = next_day(date)
                    while not self.settles_on(date):
                        date = next_day(date)
                while not self.settles_on(date):
                    date = next_day(date)
                self.dates[day, symbol] = date
        self.day += 1

    def on_CorporateActionApplied(self, event) -> None:
        symbol, into, ratios = event.symbol, event.into, becomes(event)
        self.paying.pop(symbol, None)
        if event.action == DIVIDEND and (dates := self.announced.pop(symbol, None)):
            dividend = {"terms": dates, "cash": event.cash, "all": Counter(), "of record": None}
            self.dividends.append(dividend)
            self.paying[symbol] = dividend
        if event.action in (SPLIT, MERGER, EXPIRY):
            self.record(lambda terms: terms.symbol == symbol)
        self.reprice(event, ratios)
        for number, (_, shares) in self.trades.items():
            convert(shares, event)
            self.actions_after.setdefault(number, []).append(event)
        failing = {name: n for name, n in self.open[symbol].items() if name != CCP}
        signs = {each: Counter(self.open[each]) for each in ratios}
        for sums in (self.open, self.loans, *self.due.values()):
            old = sums.pop(symbol, Counter())
            if symbol not in self.paying and any(old.values()):
                is_due = sums is not self.open and sums is not self.loans
                self.add_cash(event, old, sums[MONEY] if is_due else self.open_money[symbol])
            self.settled[symbol].update(old)
            for each, ratio in ratios.items():
                new = whole_shares({name: quantity * ratio for name, quantity in old.items()})
                sums[each].update(new)
                self.settled[each].subtract(new)
        for name in (name for name, quantity in failing.items() if quantity):
            if into and self.open[into][name] * signs[into][name] <= 0:
                self.forget(into, name)
                if self.open[into][name]:
                    self.since[into, name] = self.since[symbol, name]
                    self.charged[into, name] = self.charged[symbol, name]
                    if (symbol, name) in self.bought_in:
                        self.bought_in.add((into, name))
            if not self.open[symbol][name]:
                self.forget(symbol, name)
        if event.action == MERGER:
            for sums in (self.open_money, self.owed, self.collateral):
                sums[into].update(sums.pop(symbol, {}))

    def on_DividendCorrected(self, event) -> None:
        self.paying.pop(event.symbol, None)
        self.prices[event.symbol] += event.price_after - event.price_before
        known = event.symbol, event.cash_before, event.payment_date_before
        for each in reversed(self.dividends):
            if (each["terms"].symbol, each["cash"], each["terms"].payment_date) == known:
                dates = {"record_date": event.record_date, "payment_date": event.payment_date}
                each["terms"], each["cash"] = replace(each["terms"], **dates), event.cash
                for name, amount in (each["of record"] or {}).items():
                    each["of record"][name] = int(Fraction(amount * event.cash, known[1] or 1))
                self.paying[event.symbol] = each
                break

    def add_cash(self, event, shares: dict, money: Counter) -> None:
        if event.action == RIGHTS:
            return
        ratio = Fraction(event.new_shares, event.old_shares)
        price = self.prices[event.into] if event.into else event.price_after
        new = whole_shares({name: quantity * ratio for name, quantity in shares.items()})
        for exact in (
            {name: Fraction(quantity * event.cash, 10_000) for name, quantity in shares.items()},
            {name: (quantity * ratio - new[name]) * price for name, quantity in shares.items()},
        ):
            money.update(whole_shares(exact))
            self.waiting[""].subtract(whole_shares(exact))

    def reprice(self, event, ratios) -> None:
        stays = event.symbol in ratios
        if event.into and event.into not in self.prices:
            cash = 0 if event.action == RIGHTS else event.cash // 10_000
            value = event.price_before - stays * event.price_after - cash
            self.prices[event.into] = max(floor(value / Fraction(ratios[event.into])), 1)
        if stays:
            close = self.prices.get(event.symbol, event.price_before)
            self.prices[event.symbol] = max(close * event.price_after // event.price_before, 1)

    # ---- inputs ----

    def on_SetCycle(self, given) -> None:
        self.cycles = [row for row in self.cycles if row[:2] != (given.symbol, given.first_date)]
        self.cycles.append((given.symbol, given.first_date, given.days))

    def on_SetHolidays(self, given) -> None:
        self.holidays = self.holidays - set(given.removed) | set(given.added)

    def on_SetPenaltyRate(self, given) -> None:
        self.rates[given.symbol] = given.ppm

    def on_SetCredit(self, given) -> None:
        if self.credit[given.account] != given.amount:
            self.credit[given.account] = given.amount
            self.let_pay(given.account)

    def on_AnnounceDividend(self, given) -> None:
        self.announced[given.symbol] = given

    def on_Lend(self, given) -> None:
        moved = {given.lender: given.quantity, given.borrower: -given.quantity}
        self.loans[given.symbol].update(moved)
        self.settled[given.symbol].subtract(moved)
        self.secure(given.symbol)

    def on_PenaltyCollected(self, given) -> None:
        self.penalties[given.account] -= given.amount
        self.owed[""][given.account] += given.amount
        self.pay_claims("")
        if (self.settled[MONEY] if self.is_guaranteed else self.owed[""])[given.account] < 0:
            self.find_debtors([given.account])

    def on_SharesBoughtIn(self, given) -> None:
        name, symbol = given.account, given.symbol
        for asset, amount in ((symbol, given.quantity), (MONEY, -given.quantity * given.price)):
            self.settled[asset][name] += amount
            self.outside[asset] -= amount
        if self.open[symbol][name] < 0 and self.is_guaranteed:
            self.settle_alone(symbol, name, -self.able(symbol, name))
        elif self.open[symbol][name] < 0:
            self.bought_in.add((symbol, name))
            self.mark(symbol)
            self.deliver(symbol, [name])
            self.pay_claims(symbol, at_fault=True)
        self.find_debtors()

    def on_SharesSoldOut(self, event) -> None:
        buyer, symbol, price = event.account, event.symbol, self.prices[event.symbol]
        rest = min(event.quantity, self.open[symbol][buyer])
        if not self.is_guaranteed:
            self.mark(symbol)
        elif rest > 0:
            self.settle_alone(symbol, buyer, rest)
            rest = 0
        for seller in self.queue(symbol, -self.open[symbol]) if rest > 0 else ():
            rest -= (quantity := min(rest, self.able(symbol, seller)))
            for name, shares in ((seller, -quantity), (buyer, quantity)):
                self.receive(symbol, name, shares)
                self.owed[symbol][name] -= shares * price
        paid_into = self.settled[MONEY] if self.is_guaranteed else self.owed[symbol]
        paid_into[buyer] += event.quantity * event.price
        self.settled[symbol][buyer] -= event.quantity
        self.outside.update({MONEY: -event.quantity * event.price, symbol: event.quantity})
        if not self.is_guaranteed:
            self.pay_claims(symbol, at_fault=True)
        self.find_debtors()

    def on_Settle(self, given) -> None:
        date = self.last_run = given.date
        for key in list(self.of_busts):
            if key not in self.due or self.dates.get(key, date + 1) <= date:
                self.waiting[key[1]].update(self.of_busts.pop(key))
        for symbol in list(self.waiting):
            waits = symbol and not self.is_guaranteed
            (self.owed[symbol] if waits else self.settled[MONEY]).update(self.waiting.pop(symbol))
        self.record(lambda terms: terms.record_date < date)
        for dividend in [each for each in self.dividends if each["terms"].payment_date <= date]:
            self.settled[MONEY].update(dividend["of record"])
            dividend["all"].subtract(dividend["of record"])
            self.pass_on(dividend["terms"].symbol, dividend["all"])
            self.dividends = [each for each in self.dividends if each is not dividend]
            self.paying = {key: each for key, each in self.paying.items() if each is not dividend}
        for day, traded in sorted(self.due):
            if day == 0 or self.dates.get((day, traded), date + 1) <= date:
                due = self.due.pop((day, traded))
                money = due.pop(MONEY, {})
                assets = sorted(symbol for symbol, sums in due.items() if any(sums.values()))
                assets.sort(key=lambda each: -(+due[each]).total() * self.prices[each])
                paid_for = traded if traded in assets else [*assets, traded][0]
                self.open_money[paid_for].update(money)
                claims = self.owed.pop(traded, {})
                self.owed[paid_for].update(claims)
                for symbol, sums in due.items():
                    for name, quantity in sums.items():
                        before = self.open[symbol][name]
                        self.open[symbol][name] += quantity
                        if before * (before + quantity) <= 0:
                            self.forget(symbol, name)
        symbols = sorted(self.prices)
        (self.run if self.is_guaranteed else self.run_of_rules_6)(symbols)
        for symbol in symbols:
            self.pay_claims(symbol, at_fault=True)
            self.charge(symbol, date)
        self.record(lambda terms: terms.record_date <= date)
        self.pay_claims("")
        self.find_debtors()

    # ---- claims, loans and debts ----

    def borrows(self, name: str) -> bool:
        return name == CCP or (
            name in self.on_margin and (self.is_guaranteed or name not in self.called)
        )

    def pay(self, symbol: str, name: str, amount: int) -> None:
        means = amount if self.borrows(name) else self.settled[MONEY][name] + self.credit[name]
        paid = max(min(amount, means), 0)
        self.owed[symbol][name] += paid
        self.settled[MONEY][name] -= paid

    def pass_on(self, symbol: str, amounts: Counter) -> None:
        """A dividend on undelivered shares is paid at once if nothing else is owed, and all can."""
        cash = self.settled[MONEY]
        if self.is_guaranteed:
            cash.update(amounts)
            return
        short = [name for name, n in (-amounts).items() if cash[name] + self.credit[name] < n]
        is_paid = not any(self.owed[symbol].values()) and all(map(self.borrows, short))
        (cash if is_paid else self.owed[symbol]).update(amounts)
        self.pay_claims(symbol)

    def pay_claims(self, symbol: str, at_fault: bool = False) -> None:
        owed, cash = self.owed[symbol], self.settled[MONEY]
        if self.is_guaranteed and not symbol:
            cash.update(self.owed.pop(symbol))
            return
        for name, amount in owed.items():
            shares = 0 if self.is_guaranteed else abs(self.open[symbol][name])
            if not shares or (at_fault and self.able(symbol, name, amount) < shares):
                self.pay(symbol, name, -amount)
        unpaid = (-owed).total()
        if not symbol:
            unpaid += max(-self.penalties.total(), 0)
        for name, amount in owed.items():
            paid = max(amount - unpaid, 0)
            owed[name], cash[name] = amount - paid, cash[name] + paid

    def to_secure(self, symbol: str, name: str) -> int:
        back = self.settled[symbol][name] - min(self.settled[symbol][name], 0)
        gone = -self.loans[symbol][name] - back - max(self.open[symbol][name], 0)
        needed = 0 if self.borrows(name) else max(gone, 0) * self.prices[symbol]
        return needed - self.collateral[symbol][name]

    def secure(self, symbol: str) -> None:
        for name in {*self.loans[symbol], *self.collateral[symbol]}:
            amount = min(self.to_secure(symbol, name), max(self.settled[MONEY][name], 0))
            self.collateral[symbol][name] += amount
            self.settled[MONEY][name] -= amount

    def recall(self, symbol: str) -> None:
        loans, shares = self.loans[symbol], self.open[symbol]
        before = Counter(shares)
        for lender in sorted(+loans):
            for borrower in sorted(-loans):
                lacking = -shares[lender] - self.able(symbol, lender) if shares[lender] < 0 else 0
                quantity = min(lacking, loans[lender], -loans[borrower])
                loans.update({lender: -quantity, borrower: quantity})
                shares.update({lender: quantity, borrower: -quantity})
        for name in shares:
            if shares[name] * before[name] <= 0:
                self.forget(symbol, name)

    def debt(self, name: str, expected: int = 0) -> int:
        means = self.settled[MONEY][name] + self.credit[name]
        means = max(means, 0 if name in self.on_margin else min(means + expected, 0))
        means += min(self.owed[""][name], 0)
        for symbol, price in self.prices.items():
            lacking = max(-self.open[symbol][name] - max(self.settled[symbol][name], 0), 0)
            value = self.open_money[symbol][name] - lacking * price
            if lacking and self.is_guaranteed:
                ready = 1 + Fraction(lacking, self.open[symbol][name])
                value = min(value, floor(self.open_money[symbol][name] * ready))
            value -= self.to_secure(symbol, name)
            claim = self.owed[symbol][name]
            means += value + (claim if claim < 0 else min(claim, max(-value, 0)))
        return 0 if self.borrows(name) else max(-means, 0)

    def find_debtors(self, names=None) -> None:
        for name in list(names or self.settled[MONEY]) if self.last_run else ():
            expected = sum(due[MONEY][name] for due in self.due.values())
            if self.debt(name, max(expected, self.awaited(name) * self.is_guaranteed)):
                self.debtors.setdefault(name, self.last_run)
            elif not self.debt(name):
                self.debtors.pop(name, None)

    def let_pay(self, name: str) -> None:
        if name not in self.debtors:
            return
        for symbol in sorted(each for each in self.loans if self.loans[each][name] < 0):
            self.secure(symbol)
        for symbol in sorted(each for each in self.owed if self.owed[each][name] < 0):
            self.pay(symbol, name, -self.owed[symbol][name])
            self.pay_claims(symbol)
        self.find_debtors([name])

    def debts(self) -> dict:
        found = {name: (self.debt(name), since) for name, since in self.debtors.items()}
        return {name: each for name, each in found.items() if each[0]}

    # ---- the parts of a run ----

    def run(self, symbols: list) -> None:
        self.pay_claims("")
        for symbol in symbols:
            self.recall(symbol)
            for name in self.types:
                shares = self.open[symbol][name]
                if shares > 0:
                    shares *= self.open_money[symbol][name] >= 0
                elif self.types[name] != 1 or self.position(name, symbol) < 0:
                    shares = -self.able(symbol, name)
                self.settle_alone(symbol, name, shares)
            self.secure(symbol)
        for symbol in symbols:
            self.secure(symbol)
            for name in set(+self.open[symbol]) - {CCP}:
                self.settle_alone(symbol, name, self.able(symbol, name, self.awaited(name)))

    def settle_alone(self, symbol: str, name: str, shares: int) -> None:
        price, quantity = self.prices[symbol], self.open[symbol][name]
        gain = self.open_money[symbol][name] + quantity * price
        paid = min(gain, floor(gain * Fraction(shares, quantity))) if quantity else gain
        for account, sign in ((name, 1), (CCP, -1)):
            self.receive(symbol, account, sign * shares)
            self.open_money[symbol][account] -= sign * paid
            self.settled[MONEY][account] += sign * (paid - shares * price)

    def position(self, name: str, symbol: str) -> int:
        books = self.settled, self.open, self.loans, *self.due.values()
        return sum(each[symbol][name] for each in books)

    def awaited(self, name: str) -> int:
        rows = [(symbol, due[MONEY][name]) for (_, symbol), due in self.due.items()]
        rows += [(symbol, each[name]) for (_, symbol), each in self.of_busts.items()]
        rows += [
            (symbol, each[name]) for symbol, each in (*self.waiting.items(), *self.owed.items())
        ]
        for each in self.dividends if self.types.get(name) == 1 else ():
            symbol, recorded = each["terms"].symbol, (each["of record"] or {}).get(name, 0)
            rows += [(symbol, recorded), (symbol, each["all"][name] - recorded)]
        sure = (n for symbol, n in rows if n < 0 or not symbol or self.position(name, symbol) >= 0)
        return max(sum(sure), 0)

    def run_of_rules_6(self, symbols: list) -> None:
        for symbol in symbols:
            self.recall(symbol)
            self.secure(symbol)
        for _ in range(20):
            before = self.balances()
            for symbol in symbols:
                self.deliver(symbol, list(self.open[symbol]))
            if self.balances() == before:
                break

    def record(self, is_due) -> None:
        for each in self.dividends:
            if each["of record"] is None and is_due(each["terms"]):
                held = self.settled[each["terms"].symbol].items()
                each["of record"] = {
                    name: int(Fraction(quantity * each["cash"], 10_000)) for name, quantity in held
                }

    def forget(self, symbol: str, name: str) -> None:
        self.since.pop((symbol, name), None)
        self.charged.pop((symbol, name), None)
        self.bought_in.discard((symbol, name))

    def mark(self, symbol: str) -> None:
        marked = {name: -each * self.prices[symbol] for name, each in self.open[symbol].items()}
        self.owed[symbol].update(self.open_money[symbol])
        self.owed[symbol].subtract(marked)
        self.open_money[symbol] = Counter(marked)

    def able(self, symbol: str, name: str, claim: int = 0) -> int:
        quantity = self.open[symbol][name]
        means = (self.settled[MONEY][name] + self.credit[name] + claim) // self.prices[symbol]
        if self.is_guaranteed and quantity > 0:
            each = Fraction(-self.open_money[symbol][name], quantity)
            cash = self.settled[MONEY][name] + self.credit[name] + claim
            means = cash // each if each > 0 else quantity
        most = means if quantity > 0 else self.settled[symbol][name]
        return abs(quantity) if self.borrows(name) else max(min(abs(quantity), most), 0)

    def deliver(self, symbol: str, sellers: list) -> None:
        """Try it on a copy in which all claims are paid, and see whether all is delivered and the
        debtors bear it. Otherwise each account pays its mark with each share."""
        self.secure(symbol)
        self.mark(symbol)
        owed, trial = self.owed[symbol], copy(self)
        for table in ("settled", "open", "open_money", "since", "charged", "bought_in"):
            setattr(trial, table, deepcopy(getattr(self, table)))
        trial.settled[MONEY].update(owed)
        trial.match(symbol, sellers, Counter())
        before, after = self.settled[MONEY], trial.settled[MONEY]
        short = [name for name in -owed if after[name] < min(before[name], -self.credit[name])]
        if not any(trial.open[symbol].values()) and all(map(self.borrows, short)):
            before.update(self.owed.pop(symbol))
        self.pay_claims(symbol)
        losses, shares = -self.owed[symbol], Counter(self.open[symbol])
        price, lost = self.prices[symbol], 0
        for name in (name for name in losses if not self.borrows(name)):
            proceeds = self.able(symbol, name) * price if shares[name] < 0 else 0
            lost += max(losses[name] - proceeds - max(before[name] + self.credit[name], 0), 0)
        self.match(symbol, sellers, losses, waiting=+self.owed[symbol] if lost > 10**7 else ())
        for name in (name for name in losses if shares[name]):
            moved = shares[name] - self.open[symbol][name]
            loss = ceil(losses[name] * Fraction(moved, shares[name]))
            kept = min(loss, max(-moved, 0) * price)
            self.owed[symbol][name] += kept
            before[name] -= kept
            self.pay(symbol, name, loss - kept)
        self.secure(symbol)
        self.pay_claims(symbol)

    def match(self, symbol: str, sellers: list, losses: Counter, waiting=()) -> None:
        """Match the first seller with the first buyer, until one of the queues is empty."""
        quantities = Counter({n: each for n, each in self.open[symbol].items() if n not in waiting})
        sellers = self.queue(symbol, (name for name in sellers if quantities[name] < 0))
        buyers = self.queue(symbol, +quantities)
        while sellers and buyers:
            quantity = min(
                self.able(symbol, each[0], -losses[each[0]]) for each in (sellers, buyers)
            )
            for names, shares in ((sellers, -quantity), (buyers, quantity)):
                self.receive(symbol, names[0], shares)
                self.settled[MONEY][names[0]] -= shares * self.prices[symbol]
                if not self.able(symbol, names[0], -losses[names[0]]):
                    names.pop(0)

    def queue(self, symbol: str, names) -> list:
        def rank(name):
            key = symbol, name
            return key not in self.bought_in, self.since.get(key, 10**9), name

        return [name for name in sorted(names, key=rank) if self.able(symbol, name)]

    def receive(self, symbol: str, name: str, shares: int) -> None:
        self.open[symbol][name] -= shares
        self.settled[symbol][name] += shares
        self.open_money[symbol][name] += shares * self.prices[symbol]
        if not self.open[symbol][name]:
            self.forget(symbol, name)

    def charge(self, symbol: str, date: int) -> None:
        rate = Fraction(self.rates.get(symbol, self.rates[""]), 10**6)
        failing = {name: each for name, each in self.open[symbol].items() if each and name != CCP}
        for sign in (1, -1):
            total = 0
            for name in (name for name, each in failing.items() if each * sign > 0):
                self.since.setdefault((symbol, name), date)
                last, days = self.charged.get((symbol, name)), 0
                while last is not None and last < date:
                    days += self.settles_on(last := next_day(last))
                claim = 0 if self.is_guaranteed else self.owed[symbol][name]
                lacking = abs(failing[name]) - self.able(symbol, name, claim)
                penalty = floor(lacking * self.prices[symbol] * rate) * (days if last else 1)
                self.charged[symbol, name] = date
                self.penalties[name] -= penalty
                total += penalty
            if self.is_guaranteed:
                self.outside[MONEY] += total
                continue
            others = {name: abs(each) for name, each in failing.items() if each * sign < 0}
            parts = {name: Fraction(total * n, sum(others.values())) for name, n in others.items()}
            self.penalties.update(whole(parts))

    def balances(self) -> dict:
        """By (book, asset, instrument, day, account)."""
        sums = Counter({("fees", MONEY, "", 0, ""): self.fees})

        def add(head: tuple, amounts: dict, sign: int = 1) -> None:
            sums.update({(*head, name): sign * amount for name, amount in amounts.items()})

        for asset, amount in self.outside.items():
            sums["outside", asset, "", 0, ""] = amount
        for name, each in (("settled", self.settled), ("loan", self.loans)):
            for asset, amounts in each.items():
                add((name, asset, "", 0), amounts)
        for symbol, amounts in self.open.items():
            add(("open", symbol, symbol, 0), amounts)
        for symbol, amounts in self.open_money.items():
            add(("open", MONEY, symbol, 0), amounts)
        for (day, symbol), due in self.due.items():
            for asset, amounts in due.items():
                add(("due", asset, symbol, day), amounts)
        for book in ("owed", "collateral", "waiting"):
            for symbol, amounts in getattr(self, book).items():
                add((book, MONEY, symbol, 0), amounts)
        for (_, symbol), amounts in self.of_busts.items():
            add(("waiting", MONEY, symbol, 0), amounts)
        add(("penalty", MONEY, "", 0), self.penalties)
        for each in self.dividends:
            symbol, of_record = each["terms"].symbol, each["of record"] or {}
            add(("claim", MONEY, symbol, 0), each["all"])
            add(("claim", MONEY, symbol, 0), of_record, -1)
            add(("of record", MONEY, symbol, 0), of_record)
        return {key: amount for key, amount in sums.items() if amount}
