"""Random commands of which nearly all are plain orders that pass: the compiled core's own work.

Books get deep, limits come near, sums pass 64 bits, and days end. A few commands are special, so
orders change between records and objects all the time.
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

from random_fees import random_fees

from replicated_exchange.oms.accounts.limits import Limits
from replicated_exchange.oms.commands import CHANNEL_BITS, SAME_TIME_IN_FORCE
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.state.price_protection_rules import ProtectionRules
from replicated_exchange.oms.terms import Terms

STEP_NS = 3_000_000
MIDDLES = {"AAPL": 100_0000, "PENNY": 300, "DEAR": 199_990_0000}
TICKS = {"AAPL": 100, "PENNY": 1, "DEAR": 10_000}
SESSIONS = {
    "S1": "A1",
    "S2": "A2",
    "S3": "A3",
    "S4": "A1",
    "a session with a name of 35 letters": "A4",
}
MOST = 2**32 - 1


class PlainCommands:
    """Yields (time, command) without end."""

    def __init__(self, seed: int) -> None:
        self._random = random = Random(seed)
        self._has_ledger = random.random() < 0.75
        self._width = random.choice((3, 20, 250))
        self._large = random.choice((0, 0, 0.05))
        self._special = random.choice((0, 0.002, 0.02))
        self._count = self._days = 0
        self._orders: list[tuple] = []

    def __iter__(self) -> Iterator[tuple[int, tuple]]:
        for number, command in enumerate(self._commands()):
            yield number * STEP_NS, (int(command[0]), *command[1:])

    def _commands(self) -> Iterator[tuple]:
        yield from self._start()
        random = self._random
        while True:
            self._count += 1
            draw = random.random()
            if draw < 0.0004:
                yield from self._next_day()
            elif draw < 0.012:
                yield self._of_operator()
            elif draw < 0.55 or not self._orders:
                yield self._enter()
            else:
                yield self._change()

    def _start(self) -> Iterator[tuple]:
        instruments = tuple(
            (symbol, place, TICKS[symbol], 1 + 9 * (symbol == "PENNY"), middle, 900, MOST)
            for place, (symbol, middle) in enumerate(MIDDLES.items(), 1)
        )
        accounts = tuple((f"A{n}", f"F{n % 2}", MOST, 2**63 - 1) for n in range(1, 5))
        yield Kind.LOAD_REFERENCE_DATA, instruments, accounts, tuple(SESSIONS.items())
        if self._has_ledger:
            cash = self._random.choice((10**12, 10**14, 10**17))
            yield Kind.START_LEDGER, 50 * STEP_NS, (("A1", 1, cash), ("A2", 2, cash))
            held = tuple((name, each, 200_000, 10**9) for name in ("A1", "A2") for each in MIDDLES)
            yield Kind.ADJUST_POSITIONS, held
            if self._random.random() < 0.7:
                yield random_fees(self._random, ["A1", "A3"])
        yield Kind.SET_TRADING_STATE, "", 2, ""

    def _next_day(self) -> Iterator[tuple]:
        yield (Kind.END_DAY,)
        for _ in range(3):
            yield (Kind.CONTINUE_WORK,)
        yield Kind.SET_TRADING_STATE, "", 2, ""
        self._days += 1

    def _of_operator(self) -> tuple:
        random = self._random
        symbol, account = random.choice(tuple(MIDDLES)), f"A{random.randint(1, 4)}"

        def rarely(*values: int) -> int:
            return random.choice(values) if random.random() < 0.25 else 0

        limits = Limits(
            *(rarely(210_000, 10**7), rarely(3_000, 10**7), rarely(10**14, 10**15, 10**18)),
            *(rarely(10**11, 10**13), rarely(500, 5_000), rarely(20, 500), rarely(1, 3)),
            *(rarely(3_000), rarely(6_000, 9_999), rarely(8_000), 1, rarely(10**7, 10**9)),
        )
        of_firm = Limits(max_gross_value=limits.max_gross_value, max_orders=limits.max_orders)
        of_firm = of_firm._replace(max_day_loss=limits.max_day_loss)
        security = (symbol, random.choice(("", "tech")), random.choice((2_500, 10_000)))
        protection = tuple(ProtectionRules(300 * STEP_NS, 15 * STEP_NS, 5 * STEP_NS, 5 * STEP_NS))
        return random.choice(
            (
                *[(Kind.CLOCK_TICK,)] * 4,
                (Kind.SET_TRADING_STATE, "", 2, ""),
                (Kind.SET_LIMITS, 1, 2, account, tuple(limits)),
                (Kind.SET_LIMITS, 1, 2, account, tuple(limits)),
                (Kind.SET_LIMITS, 1, 1, f"F{random.randrange(2)}", tuple(of_firm)),
                (Kind.SET_SECURITIES, ((*security, rarely(10**5), random.random() < 0.3),)),
                (Kind.LOCATE_SHARES, account, symbol, 2_000),
                random_fees(random, [account]),
                (Kind.SET_PROTECTION, protection, ((symbol, rarely(10, 500), rarely(300), 0),)),
                (Kind.BUST_TRADE, random.randint(1, 1 + self._count // 4), "why"),
                (Kind.QUERY_ORDERS, "S1", self._count, "q", symbol, random.randrange(3), 0),
            )
        )

    def _price(self, symbol: str, side: int) -> int:
        away = self._random.randint(-2, self._width)
        return MIDDLES[symbol] + TICKS[symbol] * (-away if side == 1 else away)

    def _quantity(self) -> int:
        random = self._random
        if random.random() < self._large:
            return random.randrange(MOST // 10) * 10
        return random.choice((100, 100, 200, 500, 70_000, 10 * random.randint(1, 90)))

    def _name(self) -> str:
        """Mostly short; sometimes long, or one that a number has too."""
        lengths = (0,) * 40 + (23, 31, 250, 300)
        prefix = self._random.choice(("", *"N" * 20)) + "n" * self._random.choice(lengths)
        return f"{prefix}{self._count + 5}"

    def _enter(self) -> tuple:
        random = self._random
        session, symbol = random.choice(tuple(SESSIONS)), random.choice(tuple(MIDDLES))
        side, time_in_force = random.choice((1, 1, 1, 2, 2, 5, 6)), random.choice((0, 0, 0, 1, 3))
        order_type, price, more = 2, self._price(symbol, side), ()
        if random.random() < self._special:
            order_type, terms = random.choice(
                (
                    (2, Terms(display_qty=100)),
                    (2, Terms(instructions=1)),
                    (80, Terms(peg=random.choice((1, 3)))),
                    (2, Terms(self_trade_group=1, self_trade_action=1)),
                    (4, Terms(stop_price=self._price(symbol, 1 + (side == 1)))),
                )
            )
            more = (tuple(terms),)
        asked = (symbol, side, order_type, time_in_force, self._quantity(), price)
        if random.random() < 0.5:
            name = self._name()
            self._orders.append((session, name, *asked))
            account = random.choice(("", SESSIONS[session]))
            return Kind.ENTER_ORDER, session, self._count, account, name, *asked, *more
        channel = random.choice((0, 0, 3, 255)) + (self._days << CHANNEL_BITS)
        self._orders.append((session, (channel, self._count), *asked))
        head = (Kind.ENTER_NUMBERED_ORDER, session, channel, self._count)
        return *head, *asked, random.randrange(2), 0, "", b"O" * random.choice((22, 300)), *more

    def _change(self) -> tuple:
        random = self._random
        place = random.randrange(
            max(0, len(self._orders) - random.choice((5, 500))), len(self._orders)
        )
        session, name, symbol, side, order_type, time_in_force, quantity, price = self._orders[
            place
        ]
        if random.random() < 0.6:
            if random.random() < 0.9:
                del self._orders[place]
            if isinstance(name, str):
                head = (Kind.CANCEL_ORDER, session, self._count, self._name(), name)
                return *head, symbol, side, *random.choice(((), (), ("",), ("7",)))
            return Kind.REDUCE_NUMBERED_ORDER, session, *name, random.choice((0, 0, 0, 50, 150))
        quantity = random.choice((quantity, max(10, quantity - 50), self._quantity()))
        price = random.choice((price, self._price(symbol, side)))
        new = self._name() if isinstance(name, str) else (name[0], self._count)
        asked = (symbol, side, order_type, time_in_force, quantity, price)
        self._orders[place] = (session, new, *asked)
        if isinstance(name, str):
            if self._count % 3 == 0:
                asked = (symbol, side, order_type, SAME_TIME_IN_FORCE, quantity, price)
            return (
                Kind.REPLACE_ORDER,
                session,
                self._count,
                new,
                name,
                *asked,
                *random.choice(((), (), (None, ""), (None, "7"))),
            )
        head = (Kind.REPLACE_NUMBERED_ORDER, session, *name, self._count)
        return *head, time_in_force, quantity, price, order_type, 0, "", b"U" * 20
