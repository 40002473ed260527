"""The ledger's statements of debts and refused loans, and the sell-out of a buyer that does not
pay. See docs/rules/clearing.md. A debt restricts its debtor by a call."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.commands import Command, CommandKind, SellOut
from replicated_exchange.oms.events import BookingReason, Event, EventKind, SharesSoldOut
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


def state_debts(state: ExchangeState, command: Command) -> list[Event]:
    """A statement that is older than the last one has no effect, and neither has an invalid row."""
    _, session, event_seq, run_date, first, end, debts = command
    arrears, ledger = state.arrears, state.ledger
    if session != OF_THE_LEDGER or ledger is None or event_seq < max(arrears.stated_seq, 1):
        return []
    arrears.stated_seq = event_seq
    if not end:
        arrears.run_date = run_date
    for name in [each for each in arrears.debts if first <= each and (not end or each < end)]:
        del arrears.debts[name]
        ledger.accounts[name].review()
    for name, amount, date, purchases in debts:
        if name in ledger.accounts and 0 < amount <= HIGHEST_VALUE and is_date(date):
            arrears.debts[name] = Debt(amount, date, dict(purchases[:PURCHASES_KEPT]))
            ledger.accounts[name].review()
    return []


def state_loans(state: ExchangeState, command: Command) -> list[Event]:
    (_, session, time_ns, refused), arrears = command, state.arrears
    if session != OF_THE_LEDGER or not arrears.judged_ns < time_ns:
        return []
    events: list[Event] = []
    for row in refused[-REFUSALS_KEPT:]:
        if row[0] > arrears.judged_ns:
            arrears.refused_loans[row[:5]] = cause = row[5][:_LONGEST_CAUSE]
            events.append((int(EventKind.LOAN_REFUSED), "", *row[:5], cause))
    for loan in list(arrears.refused_loans)[:-REFUSALS_KEPT]:
        del arrears.refused_loans[loan]
    if events:
        _allow_again(state, {digest_of(int(CommandKind.LEND_SHARES), *one[3:7]) for one in events})
    arrears.judged_ns = time_ns
    return events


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


def sell_out(state: ExchangeState, command: SellOut) -> list[Event]:
    """It counts at once, so that the same shares cannot be sold twice."""
    symbol = command.symbol
    if (debt := state.arrears.debts.get(command.account)) and symbol in debt.purchases:
        debt.purchases[symbol] = max(debt.purchases[symbol] - command.quantity, 0)
    sold = SharesSoldOut(
        EventKind.SHARES_SOLD_OUT, "", command.account, symbol, command.quantity, command.price
    )
    return [sold, *book_close_out(state, command, BookingReason.SELL_OUT, -command.quantity)]
