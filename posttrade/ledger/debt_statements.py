"""The commands in which the ledger states its debts and the loans that it has refused. No I/O."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.commands import Command, CommandKind, StateDebts, StateLoans
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.handlers.arrears import PURCHASES_KEPT
from replicated_exchange.posttrade.clearing.debts import open_debts
from replicated_exchange.posttrade.clearing.fails import OpenFail
from replicated_exchange.posttrade.clearing.inputs import Lend
from replicated_exchange.posttrade.clearing.state import Given, State

DebtRow: TypeAlias = tuple[str, int, int, tuple[tuple[str, int], ...]]

DEBTS_TOGETHER = 100
"""Each debt of a command may start or end a call, for which orders wait."""
LOAN: Final = Lend.__name__


class Findings(NamedTuple):
    """`run` is the event and the date of the last run. `loans` are the latest, oldest first."""

    event_seq: int
    run: tuple[int, int]
    debts: list[DebtRow]
    loans: Sequence[Given]


NOTHING: Final = Findings(0, (0, 0), [], ())


def findings(state: State, fails: Sequence[OpenFail], loans: Sequence[Given] = ()) -> Findings:
    """`fails` are the open fails of the state. Before the ledger keeps claims, the nodes may have
    rules without these commands."""
    if not state.keeps_claims:
        return NOTHING
    unpaid = defaultdict[str, list[tuple[str, int]]](list)
    for fail in fails:
        if fail.quantity > 0 and fail.close_out_date:
            unpaid[fail.account].append((fail.symbol, clamped(fail.lacking)))
    rows = [
        (name, clamped(amount), date, tuple(unpaid[name][:PURCHASES_KEPT]))
        for name, amount, _, date in open_debts(state)
    ]
    run = (state.run.event_seq, state.run.date) if state.run else (0, 0)
    return Findings(state.ledger.event_seq, run, rows, tuple(loans))


def debt_statements(
    found: Findings, before: Findings = NOTHING, *, has_gap: bool = False
) -> list[Command]:
    """The commands for nodes that have taken `before`. A ledger with a gap ends only the debts that
    it has stated itself."""
    commands: list[Command] = []
    if (found.run, found.debts) != (before.run, before.debts):
        commands += _ranges(found, before, has_gap=has_gap)
    judged_ns = before.loans[-1].time_ns if before.loans else 0
    if new := [each for each in found.loans if each.time_ns > judged_ns]:
        refused = tuple(_refusal(each) for each in new if each.refusal)
        commands.append(
            StateLoans(CommandKind.STATE_LOANS, OF_THE_LEDGER, new[-1].time_ns, refused)
        )
    return commands


def _refusal(given: Given) -> tuple[int, str, str, str, int, str]:
    loan = Lend(**json.loads(given.fields))
    return given.time_ns, loan.lender, loan.borrower, loan.symbol, loan.quantity, given.refusal


def _ranges(found: Findings, before: Findings, *, has_gap: bool) -> Iterator[StateDebts]:
    _, run_date = found.run
    rows = {row[0]: row for row in found.debts}
    names = sorted({*rows, *(row[0] for row in before.debts)})
    size = 1 if has_gap else DEBTS_TOGETHER
    for at in range(0, max(len(names), not has_gap), size):
        first, end = names[at] if at else "", "".join(names[at + size : at + size + 1])
        if has_gap:
            first, end = names[at], f"{names[at]}!"
        some = tuple(rows[name] for name in names[at : at + size] if name in rows)
        yield StateDebts(
            CommandKind.STATE_DEBTS,
            OF_THE_LEDGER,
            found.event_seq,
            run_date,
            first_account=first,
            end_account=end,
            debts=some,
        )
