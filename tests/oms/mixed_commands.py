"""Random commands of a lively market with the terms that the compiled core handles.

Few firms and groups make self-trades frequent. Icebergs, hidden and pegged orders stand near the
best prices, and so do stop prices, minimum quantities and volatility limits, which the core must
leave to Python exactly when an order reaches them.
"""

from __future__ import annotations

from collections.abc import Iterator

from plain_commands import MIDDLES, STEP_NS, TICKS, PlainCommands

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.state.price_protection_rules import ProtectionRules
from replicated_exchange.oms.terms import KEPT, Terms

TERMS_FIELDS = len(Terms._fields)


class MixedCommands(PlainCommands):
    """Yields (time, command) without end. Each seed has its own shares of the kinds of order."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        random = self._random
        self._width = random.choice((2, 5, 20))
        self._large = self._special = 0
        kinds = ("group", "post_only", "iceberg", "hidden", "market")
        self._shares = {kind: random.choice((0, 0.05, 0.3, 0.9)) for kind in kinds}
        self._shares["market"] /= 4
        self._shares["peg"] = random.choice((0, 0.003, 0.03))
        self._shares |= {kind: random.choice((0, 0.002, 0.01)) for kind in ("stop", "min", "gtd")}
        self._terms_of: dict[object, tuple] = {}

    def _has(self, kind: str) -> bool:
        return self._random.random() < self._shares[kind]

    def _start(self) -> Iterator[tuple]:
        yield from super()._start()
        yield self._protection()

    def _protection(self) -> tuple:
        random = self._random
        rules = ProtectionRules(300 * STEP_NS, 15 * STEP_NS, 5 * STEP_NS, 5 * STEP_NS)
        rules = rules._replace(short_sale_decline=random.choice((0, 0, 1)))
        rows = []
        for symbol, middle in MIDDLES.items():
            tight = max(1, self._width * TICKS[symbol] * 10_000 // middle)
            rows.append((symbol, *(random.choice((0, 0, tight, 2 * tight, 900)) for _ in "ab"), 0))
        return Kind.SET_PROTECTION, tuple(rules), tuple(rows)

    def _of_operator(self) -> tuple:
        random = self._random
        draw = random.random()
        if draw < 0.03:
            return self._protection()
        if draw < 0.15:
            whose = random.choice(((0, ""), (1, "F1"), (3, "S2")))
            symbol = random.choice(("PENNY",) * 5 + ("",))
            return Kind.SET_STATUS, *whose, symbol, random.choice((0,) * 7 + (1, 2, 3))
        return (Kind.CLOCK_TICK,) if draw < 0.6 else super()._of_operator()

    def _quantity(self) -> int:
        return self._random.choice((100, 100, 200, 500, 1_900, 10 * self._random.randint(1, 90)))

    def _terms(self, can_rest: bool) -> Terms:
        """Nearly always valid for the order."""
        random, terms = self._random, Terms()
        if self._has("group"):
            group, action = random.choice((1, 1, 1, 65_535)), random.randint(1, 4)
            terms = terms._replace(self_trade_group=group, self_trade_action=action)
        if random.random() < 0.01:
            field = random.choice(Terms._fields)
            return terms._replace(**{field: random.choice((1, 5, 15, 100, 2**16, 2**32, -1))})
        if not can_rest:
            return terms
        instructions = 2 * (self._has("post_only") and random.random() < 0.5)
        if self._has("iceberg"):
            display = random.choice((30, 100, 100, 300))
            terms = terms._replace(display_qty=display, display_range=random.choice((0, 0, 20)))
        elif self._has("hidden"):
            instructions += random.random() < 0.5
        return terms._replace(instructions=instructions)

    def _kind(self, symbol: str, side: int, tif: int, price: int) -> tuple[int, int, int, Terms]:
        """(order type, time in force, price, terms) of a new order."""
        random, tick = self._random, TICKS[symbol]
        if self._has("market"):
            return 1, tif, 0, self._terms(False)
        if self._has("peg"):
            peg = {"peg": random.randint(1, 3), "peg_offset": tick * random.choice((0, 0, -2, 1))}
            return 80, 0, random.choice((0, price)), self._terms(False)._replace(**peg)
        if self._has("stop"):
            away = tick * random.randint(1, 2 * self._width)
            stop = Terms(stop_price=MIDDLES[symbol] + (away if side == 1 else -away))
            return random.choice(((3, 0, 0, stop), (4, 0, price, stop), (3, 0, 0, Terms(0, away))))
        if self._has("min"):
            return 2, 0, price, random.choice((Terms(min_qty=100), Terms(instructions=4)))
        if self._has("gtd"):
            return 2, 6, price, Terms(expire_time_ns=(self._count + 500) * STEP_NS)
        return 2, tif, price, self._terms(tif < 2)

    def _sent(self, terms: Terms) -> tuple:
        """The optional last field of a command. Trailing zeros may be missing."""
        if not any(terms):
            return ((),) if self._random.random() < 0.02 else ()
        used = 1 + max(place for place, value in enumerate(terms) if value)
        return (tuple(terms)[: self._random.choice((used, TERMS_FIELDS))],)

    def _enter(self) -> tuple:
        command = super()._enter()
        session, name, symbol, side, _, tif, quantity, price = self._orders.pop()
        tif = 4 if self._random.random() < 0.05 else tif
        order_type, tif, price, terms = self._kind(symbol, side, tif, price)
        asked = (symbol, side, order_type, tif, quantity, price)
        self._orders.append((session, name, *asked))
        self._terms_of[session, name] = self._sent(terms)
        start = 5 if isinstance(name, str) else 4
        return *command[:start], *asked, *command[start + len(asked) :], *self._sent(terms)

    def _change(self) -> tuple:
        """A replace repeats the order's terms, omits them, or changes them."""
        random, command = self._random, super()._change()
        if command[0] == Kind.REPLACE_ORDER:
            session, name, original = command[1], command[3], command[4]
            terms = self._terms_of.pop((session, original), ())
            if random.random() < 0.15:
                terms = (tuple(self._terms(True)),)
            self._terms_of[session, name] = terms
            if terms and random.random() < 0.7:
                return *command[:11], *terms, *command[12:]
        elif command[0] == Kind.REPLACE_NUMBERED_ORDER and random.random() < 0.4:
            terms = self._terms(True)
            kept = random.choice((0, 1, 2, 7)) << KEPT
            change = [*terms._replace(instructions=terms.instructions | kept)]
            change.append(random.choice((0, 0, 1, 2, 5)))
            said = tuple(value if random.random() < 0.7 else None for value in change)
            return *command, said[: random.choice((6, 10, TERMS_FIELDS, TERMS_FIELDS + 1))]
        return command
