"""The command that books the payments of a lost history again. See docs/reference/recovery.md.

The bank has carried them out, so no check of a payout applies. Each is booked once: the state keeps
it among the references of payments, and its note names the lost booking for the next restore.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Any, Final, NamedTuple

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    BuyIn,
    Command,
    CommandKind,
    FullAdjustCash,
    FullBookAgain,
    FullTransferAssets,
    ReverseBooking,
    SellOut,
)
from replicated_exchange.oms.events import BookingReason, Event
from replicated_exchange.oms.handlers.accounts import (
    HIGHEST_TRANSFER,
    RefusedError,
    find,
    ledger_of,
    refuse_if,
)
from replicated_exchange.oms.handlers.arrears import sell_out
from replicated_exchange.oms.handlers.bookings import check_reversal, reverse_booking, transfer_note
from replicated_exchange.oms.handlers.clearing import buy_in, is_closed_out
from replicated_exchange.oms.operators.clearing import is_correction_of, movement_text
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.lost_cancels import (
    LostCancel,
    cancel_again,
    sessions_with_orders,
)
from replicated_exchange.oms.operators.payments import Payment
from replicated_exchange.oms.operators.settings import table_text
from replicated_exchange.oms.price import HIGHEST_PRICE, format_exactly
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading import payments
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.bookings import book_like_a_trade, book_reversibly
from replicated_exchange.oms.wire import Record

ROWS_MAX: Final = 100
"""Of each table of one command or query."""
REASONS: Final[dict[int, str]] = {
    BookingReason.DEPOSIT: "deposit",
    BookingReason.WITHDRAWAL: "withdrawal",
    BookingReason.SHARES_IN: "delivery",
    BookingReason.SHARES_OUT: "delivery",
    BookingReason.TRANSFER: "transfer",
    BookingReason.REVERSAL: "reversal",
    BookingReason.CORRECTION: "correction",
    BookingReason.WRITE_OFF: "write-off",
    BookingReason.BUY_IN: "buy-in",
    BookingReason.SELL_OUT: "sell-out",
}
"""The bookings that this command repeats. exchange/lost_events/booking_reasons.py has the rest."""
CLOSE_OUTS: Final = BookingReason.BUY_IN, BookingReason.SELL_OUT
FINISH_UPGRADE: Final = "run `exchange cluster upgrade --finish`, and repeat this command"
FIRST_DEPOSIT: Final = "first deposit"
"""The note of the payment that stands for the opening cash of an account."""
NO_ORDERS: Final = "no orders"
"""The standing of a lost cancel that the backup gives nothing to do."""
_OF_CASH: Final = BookingReason.DEPOSIT, BookingReason.WITHDRAWAL, BookingReason.WRITE_OFF
_OF_SHARES: Final = BookingReason.SHARES_IN, BookingReason.SHARES_OUT
_LONGEST_NOTE: Final = 200
_QUOTED: Final = re.compile(r'to (\S+), reference ("(?:[^"\\]|\\["\\])*")(?:: (.*))?')
_ORIGIN: Final = re.compile(r"(.*?) ?\(lost event (\d{1,19})(?:, booking (\d{1,19}))?\)")


class Standing(StrEnum):
    """What has become of something that was lost. Any other text says why it cannot be booked."""

    OPEN = "open"
    DONE = "done"
    LEFT_OUT = "left out"


class LostPayment(NamedTuple):
    """A row of BookAgain: booking `number`, which was event `event_seq`. It adds `amount`,
    `quantity` and `cost` to `account`, and takes them from the `target` of a transfer. A fill at a
    venue is a correction with both shares and cash, and has no number. A payment of which no event
    is known has 0 for both numbers."""

    event_seq: int
    number: int
    reason: int
    account: str
    amount: int
    symbol: str = ""
    quantity: int = 0
    cost: int = 0
    target: str = ""
    reverses: int = 0
    reference: str = ""
    note: str = ""

    @property
    def is_fill(self) -> bool:
        return not self.number and self.reason == BookingReason.CORRECTION

    @property
    def is_first_deposit(self) -> bool:
        return self.reason in _OF_CASH and self.note == FIRST_DEPOSIT

    @property
    def movement(self) -> tuple[str, str, int, str, int]:
        """Equal for a payment and its repetition."""
        return self.account, self.target, self.amount, self.symbol, self.quantity

    def describe(self) -> str:
        text = movement_text(self.account, self.symbol, self.quantity or self.amount)
        if self.is_fill:
            return f"{self.note}: {text} for {format_exactly(abs(self.amount))}"
        what = REASONS[self.reason] + f" of booking {self.reverses}" * bool(self.reverses)
        if self.reason in CLOSE_OUTS:
            text += f" for {format_exactly(abs(self.amount))}"
        what = FIRST_DEPOSIT if self.is_first_deposit else what
        text += f" to {self.target}" * bool(self.target)
        return f"{what}: {text}" + f", reference {self.reference!r}" * bool(self.reference)

    def close_out(self) -> BuyIn | SellOut | None:
        """The buy-in or the sell-out as its sender would repeat it."""
        if self.reason not in CLOSE_OUTS or not self.quantity:
            return None
        shares, price = abs(self.quantity), -self.amount // self.quantity
        terms = self.account, self.symbol, shares, price, self.reference
        if self.reason == BookingReason.BUY_IN:
            return BuyIn(CommandKind.BUY_IN, *terms)
        return SellOut(CommandKind.SELL_OUT, *terms)

    def command(self) -> Command:
        """The payment or the write-off as its sender would repeat it; otherwise ()."""
        if self.reason in _OF_CASH:
            cash = FullAdjustCash(
                CommandKind.ADJUST_CASH, self.account, self.amount, self.reference
            )
            if self.reason == BookingReason.WRITE_OFF:
                return wire.whole(cash._replace(is_write_off=True))
            return wire.up_to(cash, "reference")
        if self.reason != BookingReason.TRANSFER:
            return ()
        transfer = FullTransferAssets(
            CommandKind.TRANSFER_ASSETS,
            source=self.account,
            target=self.target,
            amount=-self.amount,
            symbol=self.symbol,
            quantity=-self.quantity,
            note=self.note,
            reference=self.reference,
        )
        return wire.up_to(transfer, "reference")

    def with_origin(self, note: str) -> str:
        if not self.event_seq:
            return note
        booking = f", booking {self.number}" * bool(self.number)
        return f"{note}{' ' * bool(note)}(lost event {self.event_seq}{booking})"


_SHAPE: Final = [*map(type, LostPayment(0, 0, 0, "", 0))]
_CANCEL_SHAPE: Final = [*map(type, LostCancel(0, 0, "", "", 0))]


def no_account(name: str) -> str:
    return f"there is no account {name}: add it, and repeat this command"


def origin_in(note: str) -> tuple[str, int, int] | None:
    """The inverse of `with_origin`: the first note, the event and the number of the booking."""
    found = _ORIGIN.fullmatch(note)
    return found and (found[1], int(found[2]), int(found[3] or 0))


def transfer_in(note: str) -> tuple[str, str, str]:
    """The target, the reference and the note of a transfer, from the note of its first half. The
    reference ends at a colon, unless it is quoted because the transfer was booked again."""
    if quoted := _QUOTED.fullmatch(note):
        return quoted[1], json.loads(quoted[2]), quoted[3] or ""
    head, _, own = note.removeprefix("to ").partition(": ")
    target, _, reference = head.partition(", reference ")
    return target, reference, own


def _booked_key(number: int, event_seq: int = 0) -> bytes:
    return payments.digest_of(None, "booked again", number or -event_seq)


def _left_out_key(event_seq: int) -> bytes:
    return payments.digest_of(None, "left out", event_seq)


def _reversal(state: ExchangeState, lost: LostPayment) -> ReverseBooking:
    """A booking that was lost too has a new number."""
    _, number = state.payments.references.get(_booked_key(lost.reverses), (b"", lost.reverses))
    return ReverseBooking(CommandKind.REVERSE_BOOKING, number, force=True)


def _halves(lost: LostPayment) -> list[tuple[str, int]]:
    return [(lost.account, 1), *([(lost.target, -1)] if lost.target else [])]


def _moves_as_its_reason_says(lost: LostPayment) -> bool:
    if close_out := lost.close_out():
        return (
            0 < close_out.price <= HIGHEST_PRICE
            and lost.amount == -lost.quantity * close_out.price
            and (lost.quantity > 0) == (lost.reason == BookingReason.BUY_IN)
        )
    if not lost.number:
        return lost.is_fill and bool(lost.symbol)
    return lost.reason not in CLOSE_OUTS and bool(lost.symbol) != bool(lost.amount)


def _is_valid(lost: LostPayment) -> bool:
    words = lost.note + lost.reference
    has_shares = bool(lost.symbol)
    return (
        lost.reason in REASONS
        and lost.event_seq > 0 <= lost.number
        and has_shares == bool(lost.quantity)
        and (lost.reason == BookingReason.TRANSFER) == bool(lost.target)
        and lost.account != lost.target
        and lost.reason not in (_OF_CASH if has_shares else _OF_SHARES)
        and _moves_as_its_reason_says(lost)
        and words.isascii()
        and words.isprintable()
        and len(words) <= _LONGEST_NOTE
    )


def _is_due(state: ExchangeState, lost: LostPayment) -> bool:
    """False if an operator has repeated it. Raises RefusedError if it cannot be booked."""
    if not _is_valid(lost):
        raise RefusedError("its values are not those of a payment: book it by hand")
    ledger_of(state)
    if lost.reason == BookingReason.REVERSAL:
        reversal = _reversal(state, lost)
        if (booking := state.bookings.reversible.get(reversal.number)) is None:
            raise RefusedError(
                f"the exchange cannot reverse booking {lost.reverses}: if the account has that "
                "payment, book the opposite"
            )
        if not booking.reversed_by:
            check_reversal(state, reversal)
        return not booking.reversed_by
    if close_out := lost.close_out():
        if not state.rules.records_outside_payments:
            raise RefusedError(FINISH_UPGRADE)
        # Without a reference, equal ones of two lost days would pass for one.
        if lost.reference and is_closed_out(state, close_out):
            return False
    elif command := lost.command():
        if payments.is_booked(state, command):
            return False
        refuse_if(payments.refusal_by_reference(state, command))
    elif lost.reference and payments.is_import_started(state, lost.reference):
        raise RefusedError(
            f"the exchange knows reference {lost.reference!r}: import its file again with that "
            "reference, which books only the missing rows"
        )
    check_bounds(state, lost)
    return True


def check_bounds(state: ExchangeState, lost: LostPayment) -> None:
    """Raise RefusedError unless the ledger can count the payment."""
    ledger = ledger_of(state)
    for name, sign in _halves(lost):
        if name not in ledger.accounts:
            raise RefusedError(no_account(name))
        for asset, amount in (("", lost.amount), (lost.symbol, lost.quantity)):
            mark = find("instrument", asset, ledger.securities).mark if asset else 0
            is_large = max(abs(amount) * mark, abs(lost.cost)) > HIGHEST_TRANSFER
            if is_large or payments.lacks_room(state, ledger.accounts[name], asset, sign * amount):
                raise RefusedError(f"{name} cannot count that much: check the amount")
            refuse_if(payments.refusal_by_total(state, asset, 0 if lost.target else amount))


def standing_of(state: ExchangeState, lost: LostPayment) -> str:
    """A Standing, or the reason why the payment cannot be booked now."""
    if _booked_key(lost.number, lost.event_seq) in state.payments.references:
        return Standing.DONE.value
    if _left_out_key(lost.event_seq) in state.payments.references:
        return Standing.LEFT_OUT.value
    try:
        return (Standing.OPEN if _is_due(state, lost) else Standing.DONE).value
    except RefusedError as problem:
        return str(problem)


def _cancel_standing(state: ExchangeState, lost: LostCancel) -> str:
    if _booked_key(0, lost.event_seq) in state.payments.references:
        return Standing.DONE.value
    if _left_out_key(lost.event_seq) in state.payments.references:
        return Standing.LEFT_OUT.value
    return Standing.OPEN.value if any(sessions_with_orders(state, lost)) else NO_ORDERS


def _rows_in(cells: Sequence[Any], shape: list[Any], what: str) -> Iterator[Sequence[Any]]:
    width = len(shape)
    if [*map(type, cells)] != shape * min(len(cells) // width, ROWS_MAX):
        raise ValueError(f"the values must be those of up to {ROWS_MAX} lost {what}")
    return (cells[first : first + width] for first in range(0, len(cells), width))


def standings(state: ExchangeState, *cells: Any) -> Sequence[str]:
    """The answer to a query with the fields of each LostPayment in turn."""
    return [standing_of(state, LostPayment(*row)) for row in _rows_in(cells, _SHAPE, "payments")]


def cancel_standings(state: ExchangeState, *cells: Any) -> Sequence[str]:
    """The same for each LostCancel."""
    rows = _rows_in(cells, _CANCEL_SHAPE, "cancels")
    return [_cancel_standing(state, LostCancel(*row)) for row in rows]


def left_out_among(state: ExchangeState, *events: int) -> Sequence[int]:
    if [*map(type, events)] != [int] * min(len(events), ROWS_MAX):
        raise ValueError(f"the values must be up to {ROWS_MAX} numbers of events")
    return [each for each in events if _left_out_key(each) in state.payments.references]


def _cancels_in(command: FullBookAgain) -> list[LostCancel]:
    return [LostCancel(*row) for row in command.cancels]


def _check(state: ExchangeState, command: FullBookAgain) -> None:
    only_cancels = not (command.payments or command.left_out)
    if not (state.restores.restored_s or (only_cancels and state.lost_history.halted)):
        raise RefusedError("no events were ever lost here: book a payment with `exchange accounts`")
    if any(each.scope not in tuple(Scope) for each in _cancels_in(command)):
        raise RefusedError("a cancel is for everybody, a firm, an account or a session")
    tables = command.payments, command.left_out, command.cancels
    if not 0 < max(map(len, tables)) <= ROWS_MAX:
        raise RefusedError(f"one command books or leaves out 1 to {ROWS_MAX} lost events")


def _book_again(state: ExchangeState, command: FullBookAgain) -> list[Event]:
    """A row that is not open is skipped, so that it does not keep the others from their turn."""
    events: list[Event] = []
    for event_seq in command.left_out:
        state.payments.keep_reference(_left_out_key(event_seq), b"", 0)
    for cancel in _cancels_in(command):
        if _cancel_standing(state, cancel) == Standing.OPEN:
            events += cancel_again(state, cancel)
            state.payments.keep_reference(_booked_key(0, cancel.event_seq), b"", 0)
    for lost in map(LostPayment._make, command.payments):
        if standing_of(state, lost) == Standing.OPEN:
            first = state.bookings.last_number + 1
            events += book_payment(state, lost)
            state.payments.keep_reference(_booked_key(lost.number, lost.event_seq), b"", first)
    return events


def book_payment(state: ExchangeState, lost: LostPayment) -> list[Event]:
    """Book it, whatever the account can afford, and remember its reference."""
    ledger, reason = ledger_of(state), BookingReason(lost.reason)
    first = state.bookings.last_number + 1
    if reason == BookingReason.REVERSAL:
        return reverse_booking(state, _reversal(state, lost))
    security, note = ledger.securities.get(lost.symbol), lost.reference or lost.note
    match lost.close_out():
        case BuyIn() as bought:
            return buy_in(state, bought, lost.with_origin(note))
        case SellOut() as sold:
            return sell_out(state, sold, lost.with_origin(note))
    if security is not None and lost.is_fill:
        position = ledger.accounts[lost.account].position_in(security)
        moved = reason, lost.quantity, lost.amount
        booked = book_like_a_trade(state, position, *moved, note=lost.with_origin(note))
        return booked + report_positions(state, [position])
    if command := lost.command():
        payments.remember(state, command)
    elif lost.reference:
        payments.close_import(state, lost.reference)
    elif reason == BookingReason.CORRECTION:
        payments.remember_correction(state, lost.account, lost.symbol, lost.quantity or lost.amount)
    events: list[Event] = []
    for name, sign in _halves(lost):
        if lost.target:
            other = f"to {lost.target}" if sign > 0 else f"from {lost.account}"
            note = transfer_note(other, lost.reference and json.dumps(lost.reference), lost.note)
        events += book_reversibly(
            state,
            ledger.accounts[name],
            reason,
            sign * lost.amount,
            None if security is None else (security, sign * lost.quantity, sign * lost.cost),
            other_half=first + (sign > 0) if lost.target else 0,
            note=lost.with_origin(note),
        )
    if security is None:
        return events
    return events + report_positions(state, (security.positions[n] for n, _ in _halves(lost)))


def _row_text(*row: Any) -> str:
    lost = LostPayment(*row)
    return f"lost event {lost.event_seq}, {lost.describe()}"


def _rows(state: ExchangeState, command: FullBookAgain) -> Iterator[str]:
    yield from (_row_text(*row) for row in command.payments)
    yield from (f"lost event {each} is left out" for each in command.left_out)
    cancels = (each for each in _cancels_in(command) if each.scope in tuple(Scope))
    yield from (f"lost event {each.event_seq}, {each.describe()}" for each in cancels)


def is_made_by(booked: Iterable[LostPayment], waiting: Record) -> bool:
    """A proposal that was approved in the lost part waits again after a restore."""
    wanted = payments.payments_in(waiting) if isinstance(waiting, Payment) else []
    reference = waiting.reference if isinstance(waiting, Payment) else ""
    for lost in booked:
        if close_out := lost.close_out():
            if close_out == waiting:
                return True
            continue
        amount = (lost.quantity or lost.amount) * (-1 if lost.target else 1)
        is_equal = (lost.account, lost.target, lost.symbol, amount) in wanted
        if is_equal and reference in ("", lost.reference):
            return True
        if is_correction_of(waiting, [(name, lost.symbol) for name, _ in _halves(lost)]):
            return True
    return False


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.BOOK_AGAIN,
        handler=_book_again,
        text=lambda command: table_text("recovery confirm-restore", command.payments, _row_text),
        alone=False,
        audience=Audience.STAFF,  # an event that is left out may be a KYC finding
        check=_check,
        rows=_rows,
        overtakes=lambda done, waiting: is_made_by(map(LostPayment._make, done.payments), waiting),
        is_idempotent=True,
    ),
)
