"""A scripted market for the tests of surveillance: the real state machine, and a clock."""

from itertools import count

from surveillance_twins import Twins

from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.market.offline import START_NS
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Terms
from replicated_exchange.posttrade.surveillance import notes
from replicated_exchange.posttrade.surveillance.monitor import KINDS

BUY, SELL = 1, 2
DAY, GTC, IOC, GTD, AT_THE_CLOSE = 0, 1, 3, 6, 7
FOR_THE_FIRM, FOR_A_CLIENT = b"F528=P", b"F528=A"
FIRMS = {"DESK": "BANK", "CLIENTS": "BANK"} | {
    name: name for name in ("ANN", "BOB", "MAKER", "CROWD", "FUND", "OTHER")
}
DAY_S = 86_400


def units(amount):
    return round(amount * 10_000)


class Market:
    """One instrument, ACME, with a tick of 0.01. Each account has a FIX session of its name."""

    def __init__(self, price=100.00):
        self.machine, self.batches = ExchangeStateMachine(), []
        self.now_ns, self._event_seq, self._numbers = START_NS, 1, count(2)
        self._orders = {}
        instrument = ("ACME", 1, 100, 1, units(price), 1_000, 999_999)
        accounts = tuple((name, firm, 10**6, 10**15) for name, firm in FIRMS.items())
        self.apply(
            (
                Kind.LOAD_REFERENCE_DATA,
                (instrument,),
                accounts,
                tuple(zip(FIRMS, FIRMS, strict=True)),
            )
        )
        self.apply((Kind.START_LEDGER, 10**9, ()))
        self.apply((Kind.STATE_OPENING, True))
        self.open()
        for name in FIRMS:
            self.log_on(name)

    def apply(self, command):
        """Every command takes a millisecond."""
        found = []
        while command is not None:
            self.now_ns += 1_000_000
            events = self.machine.apply(command, self.now_ns, self._event_seq)
            numbered = [each for each in enumerate(events, self._event_seq) if each[1][0] in KINDS]
            self._event_seq += len(events)
            position = Position(0, 1, self._event_seq - 1)
            if events:
                self.batches.append(
                    ReadBatch(len(self.batches), self.now_ns, numbered, position, 0)
                )
            found += events
            command = self.machine.continuation()
        refusals = (EventKind.COMMAND_REFUSED, EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED)
        assert not [each for each in found if each[0] in refusals], found
        return found

    def wait(self, seconds):
        self.now_ns += int(seconds * 10**9)

    def log_on(self, account):
        self.apply((Kind.OPEN_SESSION, account, "fix-1", True, False))

    def disconnect(self, account):
        self.apply((Kind.CLOSE_SESSION, account, "fix-1"))

    def enter(self, account, side, quantity, price, time_in_force=DAY, memo=b"", **terms):
        number = next(self._numbers)
        order = (
            f"o{number}",
            "ACME",
            side,
            2 if price else 1,
            time_in_force,
            quantity,
            units(price),
        )
        self._orders[order[0]] = account, side
        self.apply(
            (
                Kind.ENTER_ORDER,
                account,
                number,
                "",
                *order,
                tuple(Terms(**terms)) if terms else None,
                memo,
            )
        )
        return order[0]

    def cancel(self, *orders):
        for name in orders:
            (account, side), number = self._orders[name], next(self._numbers)
            self.apply((Kind.CANCEL_ORDER, account, number, f"c{number}", name, "ACME", side))

    def replace(self, name, quantity, price):
        (account, side), number = self._orders[name], next(self._numbers)
        terms = "ACME", side, 2, DAY, quantity, units(price)
        self._orders[f"r{number}"] = account, side
        self.apply((Kind.REPLACE_ORDER, account, number, f"r{number}", name, *terms))
        return f"r{number}"

    def cancel_all(self, account):
        number = next(self._numbers)
        self.apply((Kind.CANCEL_ORDERS, account, number, f"c{number}", "", 0))

    def trade(self, buyer, seller, quantity, price, taker=BUY, memo=b""):
        """`memo` is that of the taker."""
        sides = [(seller, SELL), (buyer, BUY)][:: 1 if taker == BUY else -1]
        self.enter(*sides[0], quantity, price)
        self.enter(*sides[1], quantity, price, IOC, memo)

    def quote(self, account, bid, ask, quantity=100, levels=1):
        return [
            self.enter(account, side, quantity, price + sign * level / 100)
            for level in range(levels)
            for side, price, sign in ((BUY, bid, -1), (SELL, ask, 1))
        ]

    def pay(self, account, amount):
        """Return the number of the booking."""
        events = self.apply((Kind.ADJUST_CASH, account, units(amount)))
        return next(each[2] for each in events if each[0] == EventKind.ACCOUNT_BOOKED)

    def transfer(self, source, target, amount):
        """Return the number of the first booking."""
        events = self.apply((Kind.TRANSFER_ASSETS, source, target, units(amount), "", 0, ""))
        return next(each[2] for each in events if each[0] == EventKind.ACCOUNT_BOOKED)

    def give(self, account, shares):
        self.apply((Kind.ADJUST_POSITIONS, ((account, "ACME", shares, 0),)))

    def note(self, command):
        self.apply(tuple(command))

    def set(self, name, value):
        self.note(notes.setting(name, str(value)))

    def open(self):
        self.apply((Kind.RESUME_TRADING, "", ""))

    def tick(self):
        """Let orders expire, and an auction publish its indicative result."""
        self.apply((Kind.CLOCK_TICK,))

    def call_the_opening(self):
        self.apply((Kind.SET_TRADING_STATE, "", int(TradingState.OPENING_AUCTION), ""))

    def call_the_close(self):
        self.apply((Kind.SET_TRADING_STATE, "", int(TradingState.CLOSING_AUCTION), ""))

    def end_day(self):
        self.apply((Kind.END_DAY,))

    def alerts(self):
        """All that the events raise if the market then stays silent. The core must agree."""
        twins = Twins()
        for batch in self.batches:
            twins.take(batch.time_ns, batch.events)
        twins.check()
        monitor = twins.compiled
        early = monitor.pending()
        raised = len(monitor.alerts)
        monitor.take(self.now_ns + 3_600 * 10**9, [])
        assert [each[:-1] for each in monitor.alerts[raised:]] == [each[:-1] for each in early]
        return monitor.alerts

    def found(self):
        return [(alert.rule, *alert.accounts) for alert in self.alerts()]


def layer(market, account="ANN"):
    """Three large sales above a small purchase, which then trades. Return the sales."""
    market.enter(account, BUY, 100, 100.00)
    loud = [market.enter(account, SELL, 1_000, price) for price in (100.04, 100.03, 100.02)]
    market.wait(0.3)
    market.enter("CROWD", SELL, 100, 100.00, IOC)
    return loud
