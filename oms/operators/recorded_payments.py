"""The command that books a payment which only the bank still knows. See docs/reference/recovery.md.

The booking has the reference of the ordinary command. So that command, this one and the
confirmation of the loss each find the payment booked, whichever of them comes first.
"""

from __future__ import annotations

from typing import Any, Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    BuyIn,
    Command,
    CommandKind,
    FullAdjustPositions,
    RecordPayment,
)
from replicated_exchange.oms.events import BookingReason, Event
from replicated_exchange.oms.handlers.accounts import RefusedError, refuse_if
from replicated_exchange.oms.handlers.clearing import is_closed_out
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.lost_payments import (
    LostPayment,
    book_payment,
    check_bounds,
    is_made_by,
)
from replicated_exchange.oms.price import HIGHEST_PRICE, format_price, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading import payments
from replicated_exchange.oms.wire import Record

KINDS: Final[dict[int, str]] = {
    BookingReason.DEPOSIT: "deposit",
    BookingReason.WITHDRAWAL: "withdrawal",
    BookingReason.SHARES_OUT: "delivery-out",
    BookingReason.BUY_IN: "buy-in",
    BookingReason.SELL_OUT: "sell-out",
}
"""The words of the command line."""
OF_CASH: Final = BookingReason.DEPOSIT, BookingReason.WITHDRAWAL
_INCOMING: Final = BookingReason.DEPOSIT, BookingReason.BUY_IN


def payment_of(command: RecordPayment) -> LostPayment:
    size = command.size if command.reason in _INCOMING else -command.size
    payment = LostPayment(0, 0, command.reason, command.account, 0, reference=command.reference)
    if command.reason in OF_CASH:
        return payment._replace(amount=size)
    payment = payment._replace(symbol=command.symbol, quantity=size)
    if command.reason == BookingReason.SHARES_OUT:
        return payment._replace(cost=size * command.price)
    return payment._replace(amount=-size * command.price)


def _as_import(payment: LostPayment) -> Command:
    row = payment.account, payment.symbol, payment.quantity, payment.cost
    delivery = FullAdjustPositions(CommandKind.ADJUST_POSITIONS, (row,), payment.reference)
    return wire.up_to(delivery, "reference")


def _check(state: ExchangeState, command: RecordPayment) -> None:
    if not state.restores.restored_s:
        raise RefusedError("no events were ever lost here: book a payment with `exchange accounts`")
    if command.reason not in KINDS or command.size <= 0:
        raise RefusedError(f"record an amount above 0 of one of these: {', '.join(KINDS.values())}")
    if command.reason in OF_CASH:
        if command.symbol or command.price:
            raise RefusedError("a deposit or a withdrawal has no instrument and no price")
    elif not (command.symbol and 0 < command.price <= HIGHEST_PRICE):
        highest = format_price(HIGHEST_PRICE)
        raise RefusedError(f"shares need an instrument, and a price above 0 up to {highest}")
    refuse_if(payments.reference_problem(command.reference))
    payment = payment_of(command)
    if (close_out := payment.close_out()) is None:
        refuse_if(payments.refusal_by_reference(state, payment.command() or _as_import(payment)))
    elif is_closed_out(state, close_out):
        booked = f"reference {command.reference!r} is booked already"
        raise RefusedError(f"{booked}: {payments.NOTHING_NEW}")
    check_bounds(state, payment)


def close_out_warning(state: ExchangeState, *fields: Any) -> str:
    """The answer to a query with the fields of a RecordPayment: a sentence if it closes out more
    shares than have failed, or else "". The run that found a fail may be lost, so it is no refusal.
    """
    if [*map(type, fields)] != [int, int, str, int, str, int, str]:
        raise ValueError("the values must be those of a recorded payment")
    command = RecordPayment(*fields)
    try:
        _check(state, command)
    except RefusedError:
        return ""  # the command itself reports that
    if (close_out := payment_of(command).close_out()) is None:
        return ""
    name, symbol = command.account, command.symbol
    if isinstance(close_out, BuyIn):
        fail = state.clearing.fails.get(name, {}).get(symbol)
        failed, verb = fail.lacking if fail else 0, "deliver"
    else:
        debt = state.arrears.debts.get(name)
        failed, verb = debt.purchases.get(symbol, 0) if debt else 0, "pay for"
    if command.size <= failed:
        return ""
    return (
        f"a {KINDS[command.reason]} of {command.size:,} is more than the {failed:,} {symbol} that "
        f"{name} has failed to {verb}. Check the number: it is right only if the settlement run "
        "that found the fail is lost too"
    )


def _record(state: ExchangeState, command: RecordPayment) -> list[Event]:
    payment = payment_of(command)
    if command.reason == BookingReason.SHARES_OUT:
        payments.remember(state, _as_import(payment))
    return book_payment(state, payment)


def _text(command: RecordPayment) -> str:
    what = f"{KINDS.get(command.reason, command.reason)} {command.account}"
    size = money_text(command.size)
    if command.symbol:
        size = f"{command.size} --symbol {command.symbol} --price {money_text(command.price)}"
    return f"recovery record-payment {what} {size} --reference {command.reference!r}"


def _overtakes(done: RecordPayment, waiting: Record) -> bool:
    return is_made_by([payment_of(done)], waiting)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.RECORD_PAYMENT,
        handler=_record,
        text=_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check,
        overtakes=_overtakes,
        is_idempotent=True,
    ),
)
