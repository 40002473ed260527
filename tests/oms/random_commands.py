"""Seeded random commands: mostly sensible, often wrong, now and then hostile."""

from __future__ import annotations

import ast
from pathlib import Path
from random import Random

from replicated_exchange.gateway.records.trade_history import TradeHistory
from replicated_exchange.oms.commands import CHANNEL_BITS, CommandKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine

INSTRUMENTS = (
    ("AAPL", 1, 100, 1, 100_0000, 1_000, 10_000),
    ("INTC", 2, 500, 10, 31_2500, 80, 500),
    ("ZVZZT", 3, 1, 1, 100, 9_999, 4_294_967_295),
)
ACCOUNTS = (
    ("ACC1", "FIRM", 5_000, 3_800_0000),
    ("ACC2", "FIRM", 4_294_967_295, 2**63 - 1),
)
SESSIONS = (("S1", "ACC1"), ("S2", "ACC2"), ("S3", "ACC2"))
NUMBERED = (5, 6, 7, 8, 9, 13, 14)
WITH_ROWS = (30, 33, 35, 45, 46, 48, 51)
"""Commands with tables, which no program fills with nonsense."""
GATEWAY_REFUSALS = (*range(21, 29), 30, 31)
LOAD = (30, INSTRUMENTS, ACCOUNTS, SESSIONS)
OPEN_MARKET = (CommandKind.SET_TRADING_STATE, "", 2, "")

WEIGHTS = {
    **{1: 100, 2: 80, 3: 25, 4: 10},
    **{5: 70, 6: 40, 7: 12, 8: 15, 9: 1},
    **{10: 4, 11: 0.7, 12: 0.4, 13: 2, 14: 2},
    **{15: 2, 16: 6, 17: 2, 18: 3, 19: 2, 21: 6, 24: 4},
    **{20: 10, 30: 0.3, 31: 6, 32: 0.3, 33: 1.2, 34: 0.5, 35: 0.6, 40: 0.7, 41: 2},
}
"""How often each kind of command comes, against each other."""

HOSTILE_INTEGERS = (-(2**63), -1, 0, 1, 3, 2**31, 2**32, 199_999_9901, 2**63 - 1, 2**64 - 1)
HOSTILE_BYTES = (b"", b"\x00\xff", b"m" * 300)
HOSTILE_STRINGS = (
    "",
    " ",
    "\x01",
    "\u00e9\u4e2d",
    "\ud800",
    "A" * 300,
    "aapl",
    "None",
    "\x00'\"\\",
)


def stored_commands() -> list[tuple]:
    """The commands of rules.commands, which do not change with this module: random ones of all
    kinds of rules 3. A line is the kind and the fields."""
    text = Path(__file__).with_name("rules.commands").read_text(encoding="ascii")
    lines = (line.partition(" ") for line in text.splitlines())
    return [(int(CommandKind[kind]), *ast.literal_eval(f"[{fields}]")) for kind, _, fields in lines]


def _rank(state: int) -> int:
    """Place of a phase in the day."""
    return (3, 4, 2, 6, 5).index(state)


class RandomCommands:
    """An endless stream of commands. It remembers a few names, to speak of orders that exist.

    `hostile` is the share of fields that are replaced by nonsense, `special` that of orders which
    want more than plain ones, `protected` how often the clock ticks and rules of protection come,
    against other runs. The time of a command is how many there were before, times `step_ns`.
    """

    start: tuple[tuple, ...] = (LOAD, OPEN_MARKET)
    sessions: tuple[str, ...] = ("S1", "S2", "S3")
    step_ns = 1

    def __init__(
        self, seed: int, hostile: float = 0.01, special: float = 0.4, protected: float = 1
    ) -> None:
        self._random = Random(seed)
        self._weights = WEIGHTS | {kind: WEIGHTS[kind] * protected for kind in (20, 40)}
        self._hostile = hostile
        self._special = special
        self._count = 0
        self._next_name = 0
        self._next_msg_seq_num = 0
        self._is_night = False
        self._date = 20260101
        self._orders: list[tuple[str, str, str, int, int, int, int]] = []
        # The latest number said by session and channel; orders as (session, channel, number, ...).
        self._last_numbers: dict[tuple[str, int], int] = {}
        self._numbered: list[tuple[str, int, int, str, int, int, int, int]] = []

    def time_of(self, number: int) -> int:
        """The time of a command, counted from 0."""
        return number * self.step_ns

    def next(self) -> tuple:
        """A command that a log could hold."""
        random = self._random
        self._count += 1
        kind = random.choices(
            tuple(self._weights),
            tuple(self._weights.values()),
        )[0]
        command = getattr(self, f"_command_{kind}")()
        if kind in (1, 2) and random.random() < 0.01:
            command = (kind + 21, *command[1:])
        if kind in WITH_ROWS:
            return command
        # A channel would not recover from a number beyond all others: nothing more happens in it.
        fixed = (0, {5: 3, 6: 4, 9: 3, 13: 3}.get(kind, 0))
        return tuple(
            field if position in fixed or random.random() >= self._hostile else self._spoil(field)
            for position, field in enumerate(command)
        )

    def _spoil(self, field):
        random = self._random
        if isinstance(field, tuple):
            place = random.randrange(len(field) + 1)
            return (*field[:place], random.choice(HOSTILE_INTEGERS), *field[place + 1 :])[:11]
        if isinstance(field, bool):
            return not field
        if isinstance(field, bytes):
            return random.choice(HOSTILE_BYTES)
        return random.choice(HOSTILE_INTEGERS if isinstance(field, int) else HOSTILE_STRINGS)

    def _name(self) -> str:
        random = self._random
        if self._orders and random.random() < 0.02:
            return random.choice(self._orders)[1]
        if self._numbered and random.random() < 0.02:
            _, channel, number, *_ = random.choice(self._numbered)
            number += random.randint(0, 20)
            return f"{channel}:{number}" if channel else str(number)
        self._next_name += 1
        return f"N{self._next_name}"

    def _msg_seq_num(self) -> int:
        self._next_msg_seq_num += self._random.randint(-1, 3)
        return max(self._next_msg_seq_num, 1)

    def _price(self, symbol: str) -> int:
        random = self._random
        middle, tick = {"AAPL": (100_0000, 100), "INTC": (31_2500, 500), "ZVZZT": (100, 1)}[symbol]
        if random.random() < 0.01:
            return 3 * middle
        return max(1, middle + tick * random.randint(-6, 6) + (random.random() < 0.01))

    def _quantity(self, symbol: str) -> int:
        random = self._random
        lot = 10 if symbol == "INTC" else 1
        return lot * random.randint(1, 40) + (random.random() < 0.01)

    def _command_1(self) -> tuple:
        random = self._random
        session = random.choice(self.sessions)
        symbol = random.choice(("AAPL", "AAPL", "INTC", "ZVZZT"))
        side = random.choice((1, 1, 1, 2, 5, 6))
        order_type = random.choice((2, 2, 2, 2, 1))
        tif = random.choice((0, 0, 0, 1, 1, 3, 4))
        quantity = self._quantity(symbol)
        end: tuple = ()
        if random.random() < self._special:
            order_type, tif, end = self._special_terms(symbol, side, quantity)
        price = self._price(symbol) if order_type in (2, 4) else 0
        if order_type == 80 and random.random() < 0.3:
            price = self._price(symbol)
        name = self._name()
        if order_type != 1 and tif in (0, 1, 6):
            self._orders.append((session, name, symbol, side, order_type, tif, price))
            del self._orders[:-25]
        number = self._msg_seq_num()
        terms = (symbol, side, order_type, tif, quantity, price)
        return (1, session, number, "", name, *terms, *end)

    def _special_terms(self, symbol: str, side: int, quantity: int) -> tuple[int, int, tuple]:
        """Order type, time in force and (terms,) of an order that wants more; sometimes too much,
        or what does not go together."""
        random = self._random
        tick = {"AAPL": 100, "INTC": 500, "ZVZZT": 1}[symbol]
        lot = 10 if symbol == "INTC" else 1
        kind = random.choices((2, 1, 3, 4, 75, 80), (60, 4, 14, 10, 7, 20))[0]
        tif = random.choice((0, 0, 1, 6))
        if random.random() < 0.15:
            tif = random.choice((2, 2, 3, 4, 7, 7))
        terms = [0] * 11
        if kind in (3, 4):
            terms[0] = self._price(symbol)
        if kind == 3 and random.random() < 0.4:
            terms[1] = tick * random.randint(1, 5)
            terms[0] = terms[0] if random.random() < 0.5 else 0
        if kind == 80:
            terms[6] = random.choice((1, 2, 3))
            terms[7] = tick * random.choice((0, 0, 0, -1, 1, -2, 2))
        what = random.choices(("", "display", "min", "bits"), (20, 35, 20, 35))[0]
        if what == "display" and kind in (2, 4):
            shown = max(quantity // lot // random.randint(2, 6), 1) * lot
            terms[2] = shown
            if random.random() < 0.4:
                terms[3] = lot * random.randint(0, max(shown // lot - 1, 0))
        elif what == "min":
            terms[4] = random.randint(1, max(quantity, 1))
        elif what == "bits" and kind in (2, 4, 80):
            terms[5] = random.choice((1, 1, 4, 4) if kind != 2 else (1, 2, 2, 3, 4, 4, 5))
        if random.random() < 0.4:
            terms[8], terms[9] = random.choice((1, 1, 2)), random.choice((1, 2, 3, 4))
        if tif == 6:
            terms[10] = (self._count + random.randint(1, 400)) * self.step_ns
        if random.random() < 0.03:
            terms[random.randrange(11)] = random.randint(-1, 8)
        while terms and terms[-1] == 0 and random.random() < 0.9:
            terms.pop()
        return kind, tif, (tuple(terms),) if terms or random.random() < 0.5 else ()

    def _order(self) -> tuple[str, str, str, int, int, int, int]:
        if not self._orders:
            return ("S1", "N0", "AAPL", 1, 2, 0, 100_0000)
        return self._random.choice(self._orders)

    def _command_2(self) -> tuple:
        session, orig, symbol, side, kind, tif, price = self._order()
        name = self._name()
        if self._random.random() < 0.5 and kind != 3:
            price = self._price(symbol)
        self._orders.append((session, name, symbol, side, kind, tif, price))
        number, quantity = self._msg_seq_num(), self._quantity(symbol)
        end: tuple = ()
        if self._random.random() < self._special / 8:
            _, _, end = self._special_terms(symbol, side, quantity)
        if self._count % 3 == 0:
            tif = 127  # the order's own
        return (2, session, number, name, orig, symbol, side, kind, tif, quantity, price, *end)

    def _command_3(self) -> tuple:
        session, orig, symbol, side, *_ = self._order()
        return (3, session, self._msg_seq_num(), self._name(), orig, symbol, side)

    def _command_4(self) -> tuple:
        session, name, symbol, side, *_ = self._order()
        return (4, session, self._msg_seq_num(), name, symbol, side)

    def _request(self) -> tuple[str, int, str]:
        """Session, message number and request_id of a query."""
        session = self._random.choices(("S1", "S2", "S3", "S9"), (32, 32, 32, 4))[0]
        return session, self._msg_seq_num(), self._random.choice(("R", "Q1"))

    def _symbol(self, *others: str) -> str:
        return self._random.choice(("AAPL", "AAPL", "INTC", "ZVZZT", "aapl", *others))

    def _command_15(self) -> tuple:
        random = self._random
        session, number, _ = self._request()
        side = random.choice((0, 0, 0, 1, 2, 5))
        return (15, session, number, self._name(), self._symbol("", ""), side)

    def _command_16(self) -> tuple:
        random = self._random
        side, after = random.choice((0, 0, 1, 2, 5)), random.choice((0, 0, 1, 3))
        if after == 3:
            after = random.randint(0, self._next_name)  # about as many as there are orders
        return (16, *self._request(), self._symbol("", "", ""), side, after)

    def _command_17(self) -> tuple:
        return (17, *self._request(), self._symbol("", ""))

    def _command_18(self) -> tuple:
        return (18, *self._request(), self._symbol())

    def _command_19(self) -> tuple:
        return (19, *self._request())

    def _command_21(self) -> tuple:
        return (21, *self._request(), self._symbol(), self._random.choice((0, 1, 2, 3, 9)))

    def _port(self) -> tuple[str, int]:
        random = self._random
        session = random.choice(self.sessions) if random.random() < 0.98 else "S9"
        return session, random.choice((0, 0, 0, 1, 255))

    def _number(self, session: str, channel: int) -> int:
        """The next number of a channel; now and then one that was said before, or one beyond."""
        random = self._random
        step = random.choices((1, 0, -1, -9, 3), (90, 2, 2, 2, 4))[0]
        number = self._last_numbers.get((session, channel), 0) + step
        if step > 0:
            self._last_numbers[session, channel] = number
        return number

    def _end(self) -> tuple[int, int | str, bytes]:
        """Refusal of the gateway, what it found, memo."""
        random = self._random
        memo = random.choice((b"", b"m", b"\x00\xff"))
        if random.random() < 0.97:
            return 0, "", memo
        return random.choice(GATEWAY_REFUSALS), random.choice((7, "Z")), memo

    def _command_5(self) -> tuple:
        random = self._random
        session, channel = self._port()
        number = self._number(session, channel)
        symbol = random.choice(("AAPL", "AAPL", "INTC", "ZVZZT"))
        side = random.choice((1, 1, 1, 2, 5, 6))
        order_type = random.choice((2, 2, 2, 2, 2, 1))
        tif = random.choice((0, 0, 0, 0, 3))
        quantity = self._quantity(symbol)
        end: tuple = ()
        if random.random() < self._special:
            order_type, tif, end = self._special_terms(symbol, side, quantity)
            end = tuple(self._with_lifetime(terms) for terms in end)
        price = self._price(symbol) if order_type in (2, 4) else 0
        if order_type != 1 and tif in (0, 1, 6):
            self._numbered.append((session, channel, number, symbol, side, order_type, tif, price))
            del self._numbered[:-25]
        terms = (symbol, side, order_type, tif, quantity, price, random.choice((0, 0, 1, 65535)))
        return (5, session, channel, number, *terms, *self._end(), *end)

    def _numbered_order(self) -> tuple[str, int, int, str, int, int, int, int]:
        if not self._numbered or self._random.random() < 0.02:
            return ("S9", 0, 1, "AAPL", 1, 2, 0, 100_0000)
        return self._random.choice(self._numbered)

    def _command_6(self) -> tuple:
        session, channel, orig, symbol, side, kind, tif, price = self._numbered_order()
        random = self._random
        number = self._number(session, channel)
        if random.random() < 0.5 and kind != 3:
            price = self._price(symbol)
        self._numbered.append((session, channel, number, symbol, side, kind, tif, price))
        if random.random() < 0.1:
            tif = random.choice((0, 0, 1, 3, 3, 6))
        order_type = kind if random.random() < 0.95 else random.choice((1, 2))
        if random.random() < 0.8:
            price = 0 if order_type == 1 else price or self._price(symbol)
        quantity = self._quantity(symbol)
        terms = (tif, quantity, price, order_type)
        end: tuple = ()
        if random.random() < self._special / 8:
            _, _, end = self._special_terms(symbol, side, quantity)
            end = tuple(self._change(self._with_lifetime(terms)) for terms in end)
        if random.random() < 0.04:
            change = (None,) * 11 if not end else (*end[0], *(None,) * 11)[:11]
            end = ((*change, random.choice((0, side, 1, 2, 5, 6))),)
        return (6, session, channel, orig, number, *terms, *self._end(), *end)

    def _with_lifetime(self, terms: tuple) -> tuple:
        """Terms that say for how long the order lives, not until when."""
        if len(terms) < 11 or terms[10] < self._count * self.step_ns:
            return terms
        return (*terms[:10], self._random.randint(1, 400) * self.step_ns)

    def _change(self, terms: tuple) -> tuple:
        """Some of the terms, the others are to stay."""
        random = self._random
        change = [None if random.random() < 0.5 else value for value in terms]
        if len(change) > 5 and change[5] is not None and random.random() < 0.5:
            change[5] |= random.choice((1, 2, 4, 6, 7)) << 16
        return tuple(change)

    def _command_7(self) -> tuple:
        session, channel, number, symbol, *_ = self._numbered_order()
        quantity = self._random.choice((0, self._quantity(symbol), self._quantity(symbol)))
        return (7, session, channel, number, quantity)

    def _command_8(self) -> tuple:
        session, channel, number, symbol, side, *_ = self._numbered_order()
        random = self._random
        if random.random() < 0.5:
            side = random.choice((1, 2, 5, 6))
        return (8, session, channel, number, side, self._quantity(symbol))

    def _command_9(self) -> tuple:
        random = self._random
        session, channel = self._port()
        chosen = (
            random.choice(("", "", "AAPL", "INTC", "aapl")),
            random.choice((0, 0, 0, 1, 2, 5)),
            random.choice((-1, -1, 0, 1, 65535)),
            random.choice((-1, -1, 0, 1, 255)),
        )
        return (9, session, channel, self._number(session, channel), *chosen, *self._end())

    def _command_13(self) -> tuple:
        session, channel = self._port()
        enabled = self._random.random() < 0.85
        return (13, session, channel, self._number(session, channel), enabled, *self._end())

    def _command_14(self) -> tuple:
        return (14, *self._port())

    def _command_10(self) -> tuple:
        random = self._random
        session = random.choice(self.sessions)
        return (10, session, random.choice("AB"), random.random() < 0.4, random.random() < 0.3)

    def _command_11(self) -> tuple:
        return (11, self._random.choice(self.sessions), self._random.choice("AB"))

    def _command_12(self) -> tuple:
        return (12, self._random.choice("AB"))

    def _command_20(self) -> tuple:
        return (20,)

    def _command_24(self) -> tuple:
        return (24,)

    def _command_30(self) -> tuple:
        return LOAD

    def _command_32(self) -> tuple:
        self._is_night = True
        return (32,)

    def _command_33(self) -> tuple:
        """A day: phases a few commands long, the first ones overdue now and then."""
        random = self._random
        time, phases = self._count + random.randint(-60, 20), []
        for state in sorted(random.sample((2, 3, 4, 6, 2, 5), random.randint(2, 6)), key=_rank):
            phases.append((max(time, 0) * self.step_ns, state))
            time += random.randint(0, 600 if state == 2 else 40)
        date = 20260101 + self._count // 40 - random.randint(0, 3)
        self._date = date
        schedule = (33, date, (*phases, (max(time, 0) * self.step_ns, 0)))
        start = self._count + random.randint(-60, 100)
        hours = (start * self.step_ns, (start - random.choice((0, 0, 50))) * self.step_ns)
        return (*schedule, hours) if random.random() < 0.7 else schedule

    def _command_35(self) -> tuple:
        """Some phases begin later, often of the day that is scheduled."""
        random = self._random
        phases = [
            (random.randint(0, 7), (self._count + random.randint(-30, 60)) * self.step_ns)
            for _ in range(random.randint(0, 2))
        ]
        date = self._date if random.random() < 0.9 else 20260101
        return (35, date, tuple(phases), random.random() < 0.5)

    def _command_34(self) -> tuple:
        random = self._random
        return (34, random.choice(("", "AAPL", "INTC", "ZVZZT", "aapl")), random.choice(("", "R4")))

    def _command_31(self) -> tuple:
        random = self._random
        symbol = random.choice(("", "AAPL", "INTC", "ZVZZT"))
        states = (0, 1, 3, 4, 5, 6, 2, 2, 2, 2, 2, 2) + (7,) * (random.random() < 0.3)
        state = random.choice(states)
        if self._is_night and 2 <= state < 7:  # another day: clients count from 1 again
            self._is_night = False
            self._last_numbers.clear()
            self._next_name = max(self._next_name - 40, 0)
        return (31, symbol, state, random.choice(("", "T1")))

    def _command_41(self) -> tuple:
        """About as many trades as there have been; some of them long ago, some twice."""
        random = self._random
        return (41, int(self._count * random.uniform(0.02, 0.12)), random.choice(("", "erroneous")))

    def _command_40(self) -> tuple:
        """Protection in distances that the prices of these runs do cover, and in times of a few
        commands; often none."""
        random = self._random
        if random.random() < 0.4:
            return (40, (*self._times(300, 15, 30, 20), *[0] * 5, *self._times(40, 900)), ())
        times = (random.choice((300, 90, 10)), random.choice((0, 15, 60)), 30, 20)
        wide = (random.choice((0, 0, 150)), random.choice((0, 0, 400)))
        breakers = random.choice(((0, 0, 0), (30, 60, 90), (100, 200, 400), (5, 10, 300)))
        rows = [
            (symbol, random.choice(bands), random.choice(moves), random.choice((0, 1, 3)))
            for symbol, bands, moves in (
                ("AAPL", (0, 2, 4), (0, 4, 7)),
                ("INTC", (0, 40, 80), (0, 70, 120)),
                ("ZVZZT", (0, 200, 400), (0, 400, 800)),
                ("NONE", (0, 1), (0, 1)),
            )
            if random.random() < 0.8
        ]
        if random.random() < 0.05:
            rows += rows[:1]
        halt = (40, random.choice((0, 300, 5_000)))
        shorts = random.choice(((), (0,), (20,), (100,)))
        times = self._times(*times, *wide)
        return (40, (*times, *breakers, *self._times(*halt), *shorts), tuple(rows))

    def _times(self, *commands: int) -> tuple[int, ...]:
        """How long so many commands take."""
        return tuple(count * self.step_ns for count in commands)


def busts(told: list[tuple], last_match_number: int, random: Random) -> tuple:
    """Declare up to three trades void, or one auction, with what its events have said."""
    numbers = {random.randint(0, last_match_number) for _ in range(3)}
    history = TradeHistory(numbers, numbers)
    for event_seq, event in told:
        history.take(event_seq, event)
    return next(history.commands("erroneous"), (20,))


def commands(
    seed: int,
    count: int,
    hostile: float = 0.01,
    special: float = 0.4,
    protected: float = 1,
    has_history: bool = False,
) -> list[tuple]:
    """An exchange that is loaded and opened, then `count` random commands. Numbered ones are of the
    trading day that it is in then, but for a few.

    With `has_history` some trades are busted out of the events, which are those of a machine that
    has the commands at these very times: 0, 1, 2 ..."""
    source = RandomCommands(seed, hostile, special, protected)
    return [command for _, command in timed_commands(source, count, has_history)]


def timed_commands(
    source: RandomCommands, count: int, has_history: bool = False
) -> list[tuple[int, tuple]]:
    """The start of a source and `count` commands of it, each with its time."""
    machine = ExchangeStateMachine()
    script: list[tuple[int, tuple]] = []
    told: list[tuple] = []
    uncounted = 0
    for number in range(count + len(source.start)):
        command = source.start[number] if number < len(source.start) else source.next()
        if command[0] in NUMBERED and number % 50:
            days_before = machine.state.days_before << CHANNEL_BITS
            command = (*command[:2], command[2] + days_before, *command[3:])
        if has_history and command[0] == 41 and number % 4 == 0:
            command = busts(told, machine.state.match_numbers.last, Random(number))
            # The oracle computes positions from their trades, and has none from before the ledger.
            # Behind a task, the start of the ledger may be waiting too.
            may_count = machine.state.ledger or machine.state.tasks.open
            sides = command[1] if command[0] == 42 and may_count else ()
            if any(side[17] <= uncounted for side in sides):
                command = (20,)
        now_ns = source.time_of(number)
        script.append((now_ns, command))
        told += enumerate(machine.apply(command, now_ns), 1)
        if machine.state.ledger is None:
            uncounted = machine.state.match_numbers.last
    return script
