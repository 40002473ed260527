"""Random commands with linked orders among them, and the promise that each list must keep."""

from __future__ import annotations

from collections import Counter, defaultdict

from random_accounts import LOAD, OPEN_MARKET, TYPES, AccountCommands
from random_commands import RandomCommands, timed_commands
from small_runs import account_steps, small_bounds, small_oracle  # noqa: F401  fixtures
from support.twins import python_only

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import AdjustmentCause, CancelReason, EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import Link, LinkRole

TICKS = {"AAPL": 100, "INTC": 500}
FILLS = (EventKind.ORDER_EXECUTED, EventKind.ORDER_EXECUTED_AWAY)


class WithLists:
    """Makes half of a source's orders the first of a list, whose exits lie close to it."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._weights |= {1: 3 * self._weights[1], 2: 2 * self._weights[2]}

    def _command_1(self) -> tuple:
        command, random = super()._command_1(), self._random
        _, session, seq, _, _, symbol, side, kind, tif, quantity, price, *end = command
        if random.random() > 0.5 or symbol not in TICKS:
            return command
        order_class, terms = random.choice((1, 1, 2, 3)), end[0] if end else ()
        tif = tif if random.random() < 0.05 else random.choice((0, 1))
        middle, exit_side = price or self._price(symbol), 2 if side == 1 else 1
        if order_class == 2:
            exit_side = side
        away = TICKS[symbol] * (-1 if exit_side == 1 else 1)
        stop = middle - away * random.randint(1, 5)
        apart = (0,) * 7 + random.choice(((0, 0), (0, 0), (1, random.randint(1, 4))))
        profit = exit_side, 2, middle + away * random.randint(0, 4), (0, *apart)
        loss = exit_side, *random.choice(((3, 0), (4, stop - away))), (stop, *apart)
        entry = side, kind, price, terms
        legs = [(entry, profit, loss), (profit, loss), (entry, random.choice((profit, loss)))]
        rows = []
        for place, (side, kind, price, terms) in enumerate(legs[order_class - 1]):
            name = f"L{self._count}-{place}"
            rows.append((name, "", symbol, side, kind, tif, quantity, price, terms, b""))
            self._orders.append((session, name, symbol, side, kind, tif, price))
        return 180, session, seq, f"L{self._count}", order_class, tuple(rows), 0

    def next(self) -> tuple:
        command = super().next()
        is_late = command[0] in (22, 201) and isinstance(command[5], tuple)
        return (180, *command[1:-1], 1) if is_late else command


class Lists(WithLists, RandomCommands):
    pass


class CountedLists(WithLists, AccountCommands):
    pass


class CrowdedLists(CountedLists):
    """Accounts without limits trade one instrument, and start with few shares. So their other
    orders often close the shares of exits, also in the same sweep or auction."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._weights = {1: 200, 2: 20, 3: 30, 15: 2, 31: 12, 41: 2, 48: 2}
        self.start = LOAD, self._command_45(), OPEN_MARKET

    def _new_order(self) -> tuple:
        while (command := super()._new_order())[5] != "AAPL":
            pass
        return command

    def _command_48(self) -> tuple:
        """A delivery, which reduces a short position."""
        account, shares = self._random.choice(sorted(TYPES)), self._random.randint(1, 40)
        return 48, ((account, "AAPL", shares, shares * self._price("AAPL")),)

    def _command_31(self) -> tuple:
        return CommandKind.SET_TRADING_STATE, "AAPL", self._random.choice((2, 2, 2, 6)), ""


def script_of(seed: int, count: int, is_crowded: bool = False) -> list[tuple[int, tuple]]:
    source = (CrowdedLists if is_crowded else CountedLists if seed % 2 else Lists)(seed, 0, 0.2)
    with python_only():
        return timed_commands(source, count)


def check_promise(events: list[tuple]) -> Counter:
    """No exit trades before its entry has ended, the exits together trade no more than their
    quantity, and a take-profit is gone before its stop-loss trades. Returns what has happened."""
    met, left, is_open, busted_qty = Counter(), {}, defaultdict(set), 0
    for event in map(decode, events):
        if not getattr(event, "link", ()) or not event.order_id:
            continue
        link = Link(*event.link)
        roles, key = is_open[link.first_order_id], link.first_order_id
        left.setdefault(key, event.quantity)
        if getattr(event, "cause", 0) == AdjustmentCause.SPLIT and link.role != LinkRole.ENTRY:
            left[key] = event.leaves_qty
        if getattr(event, "is_corrected", False):
            busted_qty = event.last_qty
        if getattr(event, "is_correction", False):
            assert event.last_qty <= busted_qty, event
        elif event.kind in FILLS and link.role != LinkRole.ENTRY:
            assert not link.is_held, event
            assert LinkRole.ENTRY not in roles, event
            assert link.role == LinkRole.TAKE_PROFIT or LinkRole.TAKE_PROFIT not in roles, event
            left[key] -= event.last_qty
            assert left[key] >= 0, event
            met[LinkRole(link.role).name] += 1
        (roles.add if event.leaves_qty else roles.discard)(link.role)
        met[EventKind(event.kind).name] += 1
        for reason in (CancelReason.LINKED, CancelReason.POSITION_REDUCED):
            met[reason.name] += getattr(event, "reason", 0) == reason
    return met
