"""How long a revaluation of many margin accounts holds matching.

Each case applies one command, and then the log entries that continue it, as a node does. An order
waits for at most one of these entries, so the figure is the CPU time of the longest.
"""

from __future__ import annotations

import gc
from collections.abc import Sequence
from statistics import median
from typing import Any, Final

from replicated_exchange.cluster.codec import pack_commands
from replicated_exchange.harness.bench.figures import NS_PER_S
from replicated_exchange.harness.bench.state_machine_load import prepare, timed
from replicated_exchange.matching.types import BUY, DAY, LIMIT, SELL
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine

_PRICE: Final = 100_0000
_SHARES: Final = 100
_TICK: Final = (int(CommandKind.CLOCK_TICK),)


class _Accounts:
    """Margin accounts that each have bought one instrument with half of the money borrowed, and
    two house accounts that make the prices."""

    def __init__(self, accounts: int, instruments: int) -> None:
        self.machine = ExchangeStateMachine()
        self.now_ns = 1_700_000_000 * NS_PER_S
        self._symbols = [f"S{number}" for number in range(instruments)]
        self._orders = 0
        names = [f"A{number}" for number in range(accounts)]
        listed = [(s, n, 100, 1, _PRICE, 5_000, 10**6) for n, s in enumerate(self._symbols, 1)]
        members = [(name, f"F{n % 100}", 10**6, 10**14) for n, name in enumerate(names)]
        members += [(name, name, 10**6, 10**14) for name in ("BUYER", "SELLER")]
        sessions = (("BUYER", "BUYER"), ("SELLER", "SELLER"))
        funds = [(name, int(AccountType.MARGIN), -_SHARES * _PRICE // 2) for name in names]
        held = [
            (name, self._symbols[n % instruments], _SHARES, _SHARES * _PRICE)
            for n, name in enumerate(names)
        ]
        commands = (
            (int(CommandKind.LOAD_REFERENCE_DATA), listed, members, sessions),
            (int(CommandKind.START_LEDGER), NS_PER_S, funds),
            (int(CommandKind.SET_MARGIN_RULES), *US_RULES),
            (int(CommandKind.ADJUST_POSITIONS), held),
            (int(CommandKind.SET_TRADING_STATE), "", int(TradingState.TRADING), ""),
        )
        self.now_ns = prepare(self.machine, commands, self.now_ns)

    def trade_at(self, price: int) -> None:
        for symbol in self._symbols:
            for session, side in (("BUYER", BUY), ("SELLER", SELL)):
                self._orders += 1
                head = int(CommandKind.ENTER_ORDER), session, self._orders, "", f"N{self._orders}"
                self.machine.apply((*head, symbol, side, LIMIT, DAY, _SHARES, price), self.now_ns)

    def entries_ms(self, first: Command) -> list[float]:
        """The CPU time of a command, a second after the last one, and of each continuation."""
        self.now_ns += NS_PER_S
        costs_ms = []
        command: Command | None = first
        while command is not None:
            self.now_ns += 1_000
            costs_ms.append(1e3 * timed(self.machine, pack_commands([command]), self.now_ns)[1])
            command = self.machine.continuation()
        return costs_ms

    @property
    def calls(self) -> int:
        assert self.machine.state.ledger is not None
        return len(self.machine.state.ledger.calls.open)


def measure_revaluation(accounts: int) -> dict[str, Any]:
    """The figures of each case, and the longest entry of all."""
    gc.disable()
    spread = _Accounts(accounts, 100)
    spread.trade_at(101_0000)
    rows = [_row("many_instruments", spread.entries_ms(_TICK), spread.calls)]
    del spread
    gc.collect()
    one = _Accounts(accounts, 1)
    one.trade_at(101_0000)
    rows.append(_row("one_instrument", one.entries_ms(_TICK), one.calls))
    one.trade_at(60_0000)
    costs_ms = one.entries_ms(_TICK) + one.entries_ms(_TICK)
    rows.append(_row("all_called", costs_ms, one.calls))
    rows.append(_row("liquidation_without_bids", one.entries_ms(_TICK), one.calls))
    one.trade_at(80_0000)
    costs_ms = one.entries_ms((int(CommandKind.END_DAY),))
    rows.append(_row("end_of_day", costs_ms, one.calls))
    longest_ms = max(figures["longest_ms"] for _, figures in rows)
    return {"accounts": accounts, **dict(rows), "longest_ms": longest_ms}


def _row(case: str, costs_ms: Sequence[float], calls: int) -> tuple[str, dict[str, Any]]:
    return case, {
        "entries": len(costs_ms),
        "median_ms": round(median(costs_ms), 2),
        "longest_ms": round(max(costs_ms), 2),
        "total_ms": round(sum(costs_ms)),
        "calls": calls,
    }
