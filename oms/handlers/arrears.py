"""The ledger's statements of debts and refused loans, and the sell-out of a buyer that does not
pay. See docs/rules/clearing.md. A debt restricts its debtor by a call."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.commands import CommandKind, SellOut, StateDebts, StateLoans
from replicated_exchange.oms.events import (
    BookingReason,
    Event,
    EventKind,
    LoanRefused,
    SharesSoldOut,
)
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.handlers.accounts import RefusedError, ledger_of, refuse_if
from replicated_exchange.oms.handlers.clearing import book_close_out, check_close_out
from replicated_exchange.oms.settlement_dates import is_date
from replicated_exchange.oms.state.arrears import REFUSALS_KEPT, Debt
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.payments import digest_of

PURCHASES_KEPT: Final = 1_000
"""Most instruments of one debt."""
_LONGEST_CAUSE: Final = 300


def state_debts(state: ExchangeState, command: StateDebts) -> list[Event]:
    """A statement that is older than the last one has no effect, and neither has an invalid row."""
    arrears, ledger = state.arrears, state.ledger
    is_outdated = command.event_seq < max(arrears.stated_seq, 1)
    if command.session != OF_THE_LEDGER or ledger is None or is_outdated:
        return []
    arrears.stated_seq = command.event_seq
    first, end = command.first_account, command.end_account
    if not end:
        arrears.run_date = command.run_date
    for name in [each for each in arrears.debts if first <= each and (not end or each < end)]:
        del arrears.debts[name]
        ledger.accounts[name].review()
    for name, amount, date, purchases in command.debts:
        if name in ledger.accounts and 0 < amount <= HIGHEST_VALUE and is_date(date):
            arrears.debts[name] = Debt(amount, date, dict(purchases[:PURCHASES_KEPT]))
            ledger.accounts[name].review()
    return []


def state_loans(state: ExchangeState, command: StateLoans) -> list[Event]:
    arrears = state.arrears
    if command.session != OF_THE_LEDGER or not arrears.judged_ns < command.time_ns:
        return []
    refusals: list[LoanRefused] = []
    for lent_ns, lender, borrower, symbol, quantity, problem in command.refused[-REFUSALS_KEPT:]:
        if lent_ns > arrears.judged_ns:
            loan = lent_ns, lender, borrower, symbol, quantity
            arrears.refused_loans[loan] = cause = problem[:_LONGEST_CAUSE]
            refusals.append(LoanRefused(EventKind.LOAN_REFUSED, "", *loan, cause))
    for oldest in list(arrears.refused_loans)[:-REFUSALS_KEPT]:
        del arrears.refused_loans[oldest]
    if refusals:
        kind = int(CommandKind.LEND_SHARES)
        loans = ((one.lender, one.borrower, one.symbol, one.quantity) for one in refusals)
        _allow_again(state, {digest_of(kind, *each) for each in loans})
    arrears.judged_ns = command.time_ns
    return [*map(wire.whole, refusals)]


def _allow_again(state: ExchangeState, refused: set[bytes]) -> None:
    """A refused loan is not "booked already". Of equal loans, the last is the refused one."""
    references = state.clearing.references
    latest = {content: key for key, content in references.items() if content in refused}
    for key in latest.values():
        del references[key]


def check_sell_out(state: ExchangeState, command: SellOut) -> None:
    """Until the ledger has stated the debts of the last run, the position is the only bound."""
    name = command.account
    symbol = command.symbol
    check_close_out(state, command, "sell-out")
    debt, position = state.arrears.debts.get(name), ledger_of(state).accounts[name].positions
    if state.arrears.run_date and state.arrears.run_date == state.clearing.progress.run_date:
        unpaid = debt.purchases.get(symbol, 0) if debt else 0
        refuse_if(refusal_of_sell_out(name, symbol, command.quantity, unpaid))
    elif command.quantity > (
        held := max(position[symbol].quantity, 0) if symbol in position else 0
    ):
        facts = f"{name} has {held:,} {symbol}, and the ledger has not stated its debts yet"
        raise RefusedError(f"{facts}: sell out no more than that, or try again")


def refusal_of_sell_out(name: str, symbol: str, quantity: int, unpaid: int) -> str:
    if quantity <= unpaid:
        return ""
    if not unpaid:
        facts = f"{name} has no debt for a purchase of {symbol}, so it needs no sell-out"
        return f"{facts}: `exchange clearing fails` lists the buyers that do"
    facts = f"{name} cannot pay for {unpaid:,} {symbol}"
    return f"{facts}: a sell-out of {quantity:,} would be more than that"


def sell_out(state: ExchangeState, command: SellOut, note: str = "") -> list[Event]:
    """It counts at once, so that the same shares cannot be sold twice."""
    symbol = command.symbol
    if (debt := state.arrears.debts.get(command.account)) and symbol in debt.purchases:
        debt.purchases[symbol] = max(debt.purchases[symbol] - command.quantity, 0)
    sold = SharesSoldOut(
        EventKind.SHARES_SOLD_OUT, "", command.account, symbol, command.quantity, command.price
    )
    return [
        wire.whole(sold),
        *book_close_out(state, command, BookingReason.SELL_OUT, -command.quantity, note),
    ]
