"""Seeded commands for a thin market whose price runs up and down, and accounts with little room."""

from __future__ import annotations

from random import Random

from replicated_exchange.oms.accounts.limits import Limits
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction, Terms

STEP_NS = 10**9 // 20
UNIT = 1_0000
TICK = 100
BUY, SELL, SHORT = 1, 2, 5
MARKET, LIMIT, STOP, STOP_LIMIT, TO_LIMIT, PEGGED = 1, 2, 3, 4, 75, 80
DAY, GTC, AT_THE_OPEN, IOC, FOK, AT_THE_CLOSE = 0, 1, 2, 3, 4, 7
FIRMS = {"C1": "F", "C2": "F", "M": "F", "G1": "G", "G2": "G", "V": "H", "X": "X", "Y": "Y"}
"""C1 and C2 are cash accounts and M is a margin account. G1 and the firm G have a limit on the
gross value, and V has one on the value of an order. X and Y make the market."""
TIGHT = ("C1", "C2", "M", "G1", "G2", "V")
ORDER_VALUE = 4_000 * UNIT
GROSS_VALUES = {(2, "G1"): 9_000 * UNIT, (1, "G"): 14_000 * UNIT}


class RunawayMarket:
    """`script` is a list of (time, command). A machine of its own shows the market to the dice."""

    def __init__(self, seed: int, count: int, is_counted: bool = True) -> None:
        self.random = Random(seed)
        self.machine = ExchangeStateMachine()
        self.script: list[tuple[int, tuple]] = []
        self._start(is_counted)
        self.listing = self.machine.state.listings["X"]
        actions = {self._order: 25, self._quote: 20, self._run: 10, self._replace: 8}
        actions |= {self._cancel: 10, self._tick: 2, self._fund: 15 * is_counted}
        while len(self.script) < count:
            is_collecting = self.listing.trading_state != TradingState.TRADING
            actions[self._phase] = 15 if is_collecting else 4
            self.random.choices(list(actions), list(actions.values()))[0]()

    def _do(self, kind: Kind, *fields) -> None:
        now_ns, command = len(self.script) * STEP_NS, (int(kind), *fields)
        self.script.append((now_ns, command))
        self.machine.apply(command, now_ns)

    def _start(self, is_counted: bool) -> None:
        accounts = tuple(
            (name, firm, 10**6, ORDER_VALUE if name == "V" else 10**15)
            for name, firm in FIRMS.items()
        )
        instrument = ("X", 1, TICK, 1, 100 * UNIT, 1_000, 10**6)
        sessions = tuple((name, name) for name in FIRMS)
        self._do(Kind.LOAD_REFERENCE_DATA, (instrument,), accounts, sessions)
        if is_counted:
            funds = (("C1", 1, 4_000 * UNIT), ("C2", 1, 6_000 * UNIT), ("M", 2, 3_000 * UNIT))
            self._do(Kind.START_LEDGER, 10 * STEP_NS, funds)
            for (scope, name), most in GROSS_VALUES.items():
                self._do(Kind.SET_LIMITS, 1, scope, name, Limits(max_gross_value=most).values())
            self._do(Kind.SET_LIMITS, 1, 2, "M", Limits(max_concentration_bps=20_000).values())
        self._put(TradingState.TRADING)

    def _put(self, trading_state: int) -> None:
        self._do(Kind.SET_TRADING_STATE, "", int(trading_state), "")

    def _price(self, low: float, high: float) -> int:
        """A price on the grid, between these multiples of the last one."""
        price = self.listing.auction_reference * self.random.uniform(low, high)
        return max(int(price) // TICK, 1) * TICK

    def _enter(self, session, side, kind, tif, quantity, price, **terms) -> None:
        more = (tuple(Terms(**terms)),) if terms else ()
        head = session, 1, "", f"N{len(self.script)}", "X"
        self._do(Kind.ENTER_ORDER, *head, side, kind, tif, quantity, price, *more)

    def _order(self) -> None:
        random = self.random
        session, side = random.choice(TIGHT), random.choice((BUY, SELL))
        side = SHORT if side == SELL and session == "M" and random.random() < 0.5 else side
        quantity = max(random.randint(1_000, 4_000) * UNIT // self.listing.auction_reference, 1)
        if session == "V":
            quantity = max(ORDER_VALUE * random.randint(80, 99) // self._price(100, 100), 1)
        eager = self._price(1, 1.09) if side == BUY else self._price(0.91, 1)
        far = self._price(1, 1.6) if side == BUY else self._price(0.01, 1)
        stop = self._price(1, 1.1) if side == BUY else self._price(0.9, 1)
        kind, tif, price, terms = random.choice((
            (LIMIT, random.choice((DAY, GTC, IOC, FOK)), eager, {}),
            (LIMIT, random.choice((DAY, AT_THE_OPEN, AT_THE_CLOSE)), far, {}),
            (LIMIT, GTC, eager, {"min_qty": min(quantity, 2)}),
            (MARKET, random.choice((DAY, AT_THE_OPEN, AT_THE_CLOSE)), 0, {}),
            (TO_LIMIT, DAY, 0, {}),
            (STOP, GTC, 0, {"stop_price": stop}),
            (STOP, GTC, 0, {"trail_amount": self._price(0.01, 0.15)}),
            (STOP_LIMIT, GTC, far, {"stop_price": stop}),
            (PEGGED, GTC, random.choice((0, far)), {"peg": random.randint(1, 3)}),
        ))  # fmt: skip
        if self.machine.state.ledger is not None and random.random() < 0.7:
            self._leave_room(session, 5_000 * UNIT)
        self._enter(session, side, kind, tif, quantity, price, **terms)
        if self.machine.state.ledger is not None and random.random() < 0.5:
            self._leave_room(session, UNIT)

    def _quote(self) -> None:
        random = self.random
        side = random.choice((BUY, SELL))
        price = self._price(0.95, 1.04) if side == BUY else self._price(0.98, 1.1)
        terms = {"instructions": int(Instruction.HIDDEN)} if random.random() < 0.25 else {}
        self._enter(random.choice("XY"), side, LIMIT, DAY, random.randint(1, 40), price, **terms)

    def _run(self) -> None:
        """Move the price by up to three bands, mostly back towards 100.00."""
        is_up = self.random.random() < (0.7 if self.listing.auction_reference < 100 * UNIT else 0.4)
        for _ in range(self.random.randint(1, 3)):
            price = self._price(1.05, 1.09) if is_up else self._price(0.91, 0.95)
            sides = (SELL, BUY) if is_up else (BUY, SELL)
            self._enter("X", sides[0], LIMIT, DAY, 20, price)
            self._enter("Y", sides[1], LIMIT, DAY, 150, price)

    def _open_order(self, sessions):
        session = self.machine.state.sessions[self.random.choice(sessions)]
        orders = list(session.open_orders.values())
        return self.random.choice(orders) if orders else None

    def _replace(self) -> None:
        if order := self._open_order(TIGHT):
            price = self._price(0.91, 1.09) if order.order_type not in (MARKET, STOP) else 0
            quantity = max(order.quantity + self.random.randint(-10, 10), 1)
            names = f"N{len(self.script)}", order.cl_ord_id
            kind = order.side, order.order_type, order.time_in_force
            self._do(Kind.REPLACE_ORDER, order.owner, 1, *names, "X", *kind, quantity, price)

    def _cancel(self) -> None:
        if order := self._open_order(tuple(FIRMS)):
            names = f"N{len(self.script)}", order.cl_ord_id
            self._do(Kind.CANCEL_ORDER, order.owner, 1, *names, "X", order.side)

    def _phase(self) -> None:
        """Start or end an auction. The closing one ends the day."""
        if self.listing.trading_state == TradingState.CLOSING_AUCTION:
            self._put(TradingState.CLOSED)
            self._do(Kind.END_DAY)
            self._put(TradingState.PRE_OPEN)
        elif self.listing.trading_state != TradingState.TRADING:
            self._put(TradingState.TRADING)
        elif self.random.random() < 0.6:
            self._put(self.random.choice((TradingState.AUCTION_CALL, TradingState.CLOSING_AUCTION)))

    def _tick(self) -> None:
        self._do(Kind.CLOCK_TICK)

    def _fund(self) -> None:
        self._leave_room(self.random.choice(TIGHT), self.random.choice((100, 5_000)) * UNIT)

    def _leave_room(self, name: str, room: int) -> None:
        """Set an account's cash, or its limit, to so much more than its open orders need."""
        account = self.machine.state.ledger.accounts[name]
        if name.startswith("C"):
            self._do(Kind.ADJUST_CASH, name, (account.held_buys + room - account.cash) or 1)
        elif name.startswith("G"):
            sums = account if name == "G1" else account.firm
            limits = Limits(max_gross_value=sums.gross_value + room)
            self._do(Kind.SET_LIMITS, 1, sums.scope, sums.name, limits.values())
