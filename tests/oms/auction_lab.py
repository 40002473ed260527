"""An exchange whose changes of the market run in pieces, and orders of every kind for it."""

from __future__ import annotations

from random import Random

from support.driver import CONTINUE, SECOND_NS, Driver

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state.cancels import Cancels
from replicated_exchange.oms.state.operator_tasks import Tasks
from replicated_exchange.oms.state.waiting_commands import Waiting
from replicated_exchange.oms.state.work import Work
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction

BUY, SELL = 1, 2
MARKET, LIMIT, STOP, STOP_LIMIT, PEGGED = 1, 2, 3, 4, 80
DAY, GTC, AT_THE_OPEN, GTD, AT_THE_CLOSE = 0, 1, 2, 6, 7
PRICE, TICK = 100_0000, 100
CLOCK_TICK, END_DAY = (Kind.CLOCK_TICK,), (Kind.END_DAY,)
MEMBERS = ("CASH", "MARGIN", "X", "Y")


def put(trading_state: TradingState, symbol: str = "") -> tuple:
    return Kind.SET_TRADING_STATE, symbol, int(trading_state), ""


class Auctions(Driver):
    """Each member is an account, a firm and a session. CASH and MARGIN have little money."""

    def __init__(self, symbols=("AAPL",), members=MEMBERS, restores: float = 0) -> None:
        """`restores` is the share of pieces before which the state goes through a snapshot."""
        super().__init__(now_ns=SECOND_NS, step_ns=0, continues=True)
        self._restores, self._random = restores, Random(0)
        listed = [(name, n, TICK, 1, PRICE, 1_000, 10**6) for n, name in enumerate(symbols, 1)]
        accounts = [(name, name, 10**6, 10**15) for name in members]
        self.load(listed, accounts)
        cash = [
            ("CASH", AccountType.CASH, 900 * PRICE),
            ("MARGIN", AccountType.MARGIN, 600 * PRICE),
        ]
        self.run((Kind.START_LEDGER, SECOND_NS, [each for each in cash if each[0] in members]))

    def entry(self, *commands: tuple) -> list:
        """Apply one log entry. It has a new budget but the same time, on which icebergs and price
        protection depend."""
        for state in self.states:
            state.work.spend(self.now_ns - 1, 0)
            state.work_quotas.start_entry(10**12)
            for name in state.waiting.end_pauses(-1, lambda name: False):
                state.sessions[name].waits = state.waiting.has(name)
            state.cancels.count(self.now_ns - 1, 0, 0)
        return super().entry(*commands)

    def piece(self) -> list:
        if self._random.random() < self._restores:
            self.restart()
        return self.entry(CONTINUE)

    def final_hash(self) -> str:
        """The hash without the traces of pieces: budgets, and the record of the latest commands."""
        state = self.restored().state
        state.work, state.cancels, state.tasks, state.waiting = (
            Work(),
            Cancels(),
            Tasks(),
            Waiting(),
        )
        state.trades.begin_market_hours(0)
        return ExchangeStateMachine(state).state_hash()

    def order(self, member, side, quantity, ticks=None, symbol="AAPL", tif=DAY, **more):
        """An order whose limit is so many ticks from 100.00."""
        price = 0 if ticks is None else PRICE + ticks * TICK
        return self.new_order(member, side, quantity, price, symbol, tif=tif, **more)

    def any_orders(self, random: Random, count: int, middle: int, spread: int, symbol="AAPL"):
        """Orders of every kind, around `middle` ticks. They cross if `spread` is below 0."""
        orders = []
        for _ in range(count):
            side = random.choice((BUY, SELL))
            away = -1 if side == BUY else 1
            ticks = middle + away * (spread + random.randrange(6))
            stop = PRICE + (middle - away * random.randrange(-2, 8)) * TICK
            special = random.choice(
                (
                    *({}, {}, {"tif": GTC}, {"ticks": None}),
                    *({"display_qty": 10}, {"display_qty": 20, "display_range": 5, "tif": GTC}),
                    *({"instructions": int(Instruction.HIDDEN)}, {"min_qty": 20}),
                    *({"tif": AT_THE_CLOSE}, {"tif": AT_THE_CLOSE, "ticks": None}),
                    {"tif": AT_THE_OPEN},
                    {"tif": GTD, "expire_time_ns": random.randrange(2, 9) * SECOND_NS},
                    {"kind": PEGGED, "ticks": None, "peg": 1},
                    {"kind": STOP, "ticks": None, "stop_price": stop},
                    {"kind": STOP_LIMIT, "stop_price": stop, "tif": GTC},
                )
            )
            quantity = random.choice((25, 30, 50, 100, 400))
            terms = {"ticks": ticks, "symbol": symbol} | special
            orders.append(self.order(random.choice(MEMBERS), side, quantity, **terms))
        return orders
