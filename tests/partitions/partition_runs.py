"""Random runs of the state machines of several partitions, with unreliable relays.

Pages arrive late, twice or never, and partitions are away, start from snapshots and are restored.
Without restores, one undivided exchange repeats each trade and payout, and must allow it too.
"""

from __future__ import annotations

import random
from collections import Counter
from itertools import permutations

from support.partitioned import BUY, SELL, SYMBOLS, UNIT, Partitioned, common_data, names

from replicated_exchange.oms.accounts.limits import Limits, Scope, Setter, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import AccountBooked, BookingReason, OrderExecuted
from replicated_exchange.oms.state.partitions import Link

ACCOUNTS = {"ANN": ("cash", 10_000), "BOB": ("margin", 10_000), "CAT": ("cash", 3_000)}
STOPPED = {"SID": ("house", 0)}
PAYMENTS = (BookingReason.OPENING_CASH, BookingReason.DEPOSIT, BookingReason.WITHDRAWAL)
LIMIT, IMMEDIATE = 2, 3


def withdraw_quotes(exchange, number):
    exchange.orders += 1
    exchange.apply(number, (int(Kind.CANCEL_ORDERS), "MM", 1, f"C{exchange.orders}", "", 0))


class Run:
    def __init__(self, seed):
        self.chance, self.count = random.Random(seed), 2 + seed % 2
        self.has_restores = seed // 2 % 2 == 1
        settings = {"clearing": {"settled_cash": True}} if seed // 4 % 2 else {}
        self.exchange = Partitioned(ACCOUNTS | STOPPED, self.count, **settings)
        self.undivided = None if self.has_restores else Partitioned(ACCOUNTS, 1, **settings)
        self.prices = dict.fromkeys(SYMBOLS[self.count], 100)
        self.pages, self.backups, self.met = [], [], Counter()
        self.read = [len(log) for log in self.exchange.logs]
        self.comparable = set(ACCOUNTS)
        self.must_be_stopped, self.day = False, 20270302

    def run(self, steps):
        weights = {
            self.order: 25,
            self.read_page: 30,
            self.deliver: 35,
            self.wait: 10,
            self.move_price: 6,
            self.crash: 0.3,
            self.deposit: 2,
            self.withdraw: 4,
            self.lose_or_regain: 2,
            self.reload: 1,
            self.stop: 2,
            self.change_limits: 1,
            self.settle: 0.3,
            self.back_up: 2 * self.has_restores,
            self.restore: 1 * self.has_restores,
        }
        for step in self.chance.choices([*weights], [*weights.values()], k=steps):
            step()
            self.repeat_trades()
            self.check_cash()
        self.check_end()
        return self

    def pick(self):
        return self.chance.choice(sorted({*range(self.count)} - self.exchange.down))

    def everywhere(self, number, *command):
        """A command for one partition and for the undivided exchange."""
        self.exchange.operate(number, *command, relays=False)
        if self.undivided:
            self.undivided.operate(0, *command)

    # --- relays, time and faults ---

    def read_page(self):
        source = self.pick()
        target = self.chance.choice([each for each in range(self.count) if each != source])
        self.pages = [*self.pages[-30:], (target, self.exchange.page(source, target))]

    def deliver(self):
        if self.pages:
            recent = self.pages[-2:] if self.chance.random() < 0.8 else self.pages
            target, page = self.chance.choice(recent)
            if target not in self.exchange.down:
                self.exchange.apply(target, page)

    def wait(self, seconds=None):
        seconds = seconds or self.chance.choice((0.01, 0.01, 0.05, 0.3, 1.1, 3))
        self.exchange.advance(seconds, relays=False)
        if self.undivided:
            self.undivided.advance(seconds)

    def lose_or_regain(self):
        self.exchange.down = set() if self.exchange.down else {self.pick()}

    def reload(self):
        number = self.pick()
        before = self.exchange.services[number].state_hash()
        self.exchange.reload(number, self.exchange.backup(number))
        assert self.exchange.services[number].state_hash() == before

    def back_up(self):
        number = self.pick()
        self.backups.append((number, self.exchange.backup(number), [*self.exchange.logs[number]]))

    def restore(self):
        if self.backups:
            number, backup, log = self.chance.choice(self.backups)
            self.exchange.logs[number] = [*log]
            self.exchange.restore(number, backup)
            self.must_be_stopped = False
            self.met["restore"] += 1

    # --- members and operators ---

    def order(self):
        chance, exchange = self.chance, self.exchange
        number, account = self.pick(), chance.choice([*ACCOUNTS])
        symbol = SYMBOLS[self.count][number]
        position = exchange.part(number, account).positions.get(symbol)
        held, price = position.quantity if position else 0, self.prices[symbol]
        side = SELL if held > 0 and chance.random() < 0.5 else BUY
        quantity = chance.randint(1, held) if side == SELL else chance.choice((1, 5, 20, 60))
        quantity *= 2 if side == BUY and ACCOUNTS[account][0] == "margin" else 1
        exchange.order("MM", symbol, BUY + SELL - side, quantity, price, relays=False)
        exchange.orders += 1
        fields = f"O{exchange.orders}", symbol, side, LIMIT, IMMEDIATE, quantity, price * UNIT
        before = exchange.state(number).partitions.asked_ns
        exchange.apply(number, (int(Kind.ENTER_ORDER), account, exchange.orders, "", *fields))
        self.met["wait"] += exchange.state(number).partitions.asked_ns != before

    def move_price(self):
        number = self.pick()
        symbol = SYMBOLS[self.count][number]
        self.prices[symbol] = max(30, min(170, self.prices[symbol] + self.chance.randint(-35, 30)))
        withdraw_quotes(self.exchange, number)
        self.everywhere(number, Kind.SET_MARK, symbol, self.prices[symbol] * UNIT, True)

    def crash(self):
        """BOB borrows all that he can, and the price falls to a third."""
        exchange, number = self.exchange, self.pick()
        symbol = SYMBOLS[self.count][number]
        self.wait(1.1)
        price = self.prices[symbol]
        for _ in range(6):
            exchange.trade("BOB", symbol, BUY, 4_000 // price, price)
            self.repeat_trades()
        withdraw_quotes(exchange, number)
        self.prices[symbol] = max(30, price // 3)
        self.everywhere(number, Kind.SET_MARK, symbol, self.prices[symbol] * UNIT, True)

    def deposit(self):
        if 0 not in self.exchange.down:
            self.everywhere(0, Kind.ADJUST_CASH, self.chance.choice([*ACCOUNTS]), 2_000 * UNIT)

    def withdraw(self):
        """The search for free money: ask for a little more or less than one exchange pays."""
        chance, exchange = self.chance, self.exchange
        if 0 in exchange.down:
            return
        account = chance.choice([*ACCOUNTS])
        self.wait(1.1)  # the orders that wait get their verdict, and all marks are in force
        self.repeat_trades()
        if self.undivided and not exchange.down:
            for number, (symbol, price) in enumerate(self.prices.items()):
                self.everywhere(number, Kind.SET_MARK, symbol, price * UNIT, True)
        most = self.undivided.withdrawable(account) if self.undivided else 3_000 * UNIT
        amount = max(
            chance.choice((most + 100, most + 50 * UNIT, most, most // 3)) // 100 * 100, 100
        )
        first = len(exchange.logs[0])
        exchange.operate(0, Kind.ADJUST_CASH, account, -amount, relays=False)
        while exchange.state(0).tasks.open:
            for _ in range(chance.choice((3, 12))):
                self.read_page()
                self.deliver()
            self.wait(0.25)
        booked = (each for each in exchange.logs[0][first:] if isinstance(each, AccountBooked))
        is_paid = any(each.reason == BookingReason.WITHDRAWAL for each in booked)
        self.met["paid" if is_paid else "refused"] += 1
        self.repeat_trades()
        if is_paid and self.undivided and account in self.comparable:
            self.met["compared"] += 1
            assert self.undivided.operate(0, Kind.ADJUST_CASH, account, -amount) == ""

    def settle(self):
        if not self.exchange.down:
            self.wait(0.3)
            self.repeat_trades()
            self.everywhere(0, Kind.SETTLE, self.day)
            self.exchange.relay()

    def stop(self):
        number = self.pick()
        status = Status.ACTIVE if number == 0 and self.chance.random() < 0.7 else Status.HALTED
        command = Kind.SET_STATUS, Scope.ACCOUNT, "SID", "", status
        if not self.exchange.operate(number, *command, relays=False):
            self.must_be_stopped = status == Status.HALTED

    def change_limits(self):
        if 0 not in self.exchange.down:
            limits = Limits(max_long=self.chance.randint(1, 1_000))
            command = Kind.SET_LIMITS, Setter.EXCHANGE, Scope.ACCOUNT, "SID", limits
            self.exchange.operate(0, *command, relays=False)

    # --- checks ---

    def repeat_trades(self):
        """A loss lowers the credit of another part only later, so a margin account may buy what one
        exchange refuses. From then on it is not compared."""
        for number, log in enumerate(self.exchange.logs if self.undivided else ()):
            events, self.read[number] = log[self.read[number] :], len(log)
            for each in events:
                if isinstance(each, OrderExecuted) and each.account in self.comparable:
                    trade = each.symbol, each.side, each.last_qty, each.last_price / UNIT
                    if "OrderExecuted" not in self.undivided.trade(each.account, *trade):
                        assert ACCOUNTS[each.account][0] == "margin", each
                        self.comparable.remove(each.account)
                        withdraw_quotes(self.undivided, 0)

    def links(self, account):
        """Yield (giver, sent, received) for each direction."""
        for giver, taker in permutations(range(self.count), 2):
            ends = ((giver, taker), (taker, giver))
            there, back = (
                self.exchange.state(own).partitions.peers[other].links.get(account, Link())
                for own, other in ends
            )
            yield giver, there.sent, back.received

    def check_cash(self):
        """Cash leaves one part before it reaches another."""
        for account, (kind, _) in ACCOUNTS.items() if not self.met["restore"] else ():
            assert all(sent >= received for _, sent, received in self.links(account))
            assert kind == "margin" or min(self.exchange.cash(account)) >= 0

    def check_end(self):
        exchange = self.exchange
        exchange.down = set()
        for _ in range(4):
            exchange.advance(2)
        exchange.check()
        states = [exchange.state(number) for number in range(self.count)]
        assert not any(each.partitions.comparing or each.waiting.count for each in states)
        assert all(common_data(each) == common_data(states[0]) for each in states)
        (status,) = {each.statuses.of(Party(Scope.ACCOUNT, "SID", "")) for each in states}
        assert status == Status.HALTED or not self.must_be_stopped
        owed = Counter()
        for event in (each for log in exchange.logs for each in log):
            self.met.update(names([event]))
            if type(event) is AccountBooked and event.reason in PAYMENTS:
                owed[event.account] += event.amount
            elif isinstance(event, OrderExecuted):
                value = event.last_qty * event.last_price
                owed[event.account] += -value if event.side == BUY else value
        for account in ACCOUNTS:
            assert all(sent == received for _, sent, received in self.links(account))
            assert sum(each.ledger.accounts[account].cash for each in states) == owed[account]
