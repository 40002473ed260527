"""Finds the lost payments and fills at other venues. See "The sign-off is idempotent" in
docs/reference/recovery.md.

A payment can be lost more than once: a confirmation books it again, and a second restore loses that
booking too. The list has each payment once, under the event of its first booking.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.exchange.lost_events.items import (
    Found,
    IsLost,
    Item,
    Obstacle,
    Subject,
    is_of_home,
)
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind, FullTransferAssets, RecordPayment
from replicated_exchange.oms.events import (
    AccountBooked,
    BookingReason,
    CorporateActionApplied,
    EventKind,
    ExchangeRestored,
    ExecutionBusted,
    OperatorActed,
    OrderExecutedAway,
    OrderRouted,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.handlers.bookings import transfer_note
from replicated_exchange.oms.operators.lost_payments import (
    FIRST_DEPOSIT,
    LostPayment,
    Standing,
    origin_in,
    transfer_in,
)
from replicated_exchange.oms.price import format_exactly

_Movement: TypeAlias = tuple[str, str, int, str, int]
"""The value of LostPayment.movement."""
_ROUTER_ASKS: Final = (
    "the router asks the venue about a child order that the exchange still has: check it with "
    "`exchange market routes fills`"
)
_BUST_BY_HAND: Final = "repeat it with `exchange market routes bust` or `correct`"


def payments_in(events: Iterable[Found], is_lost: IsLost) -> list[Item]:
    """The lost payments and fills among events that ascend."""
    collector = _Collector(is_lost)
    for found in events:
        collector.take(found)
    return list(collector.items.values())


class _FirstBooking(NamedTuple):
    history: int
    number: int
    event_seq: int


class _Collector:
    """Reads the events in their order, and collects an item for each lost payment or fill."""

    def __init__(self, is_lost: IsLost) -> None:
        self._is_lost = is_lost
        self.items: dict[int, Item] = {}
        """By the event of the first booking."""
        self._history = 0
        """The event with which the history that is being read has started; 0 for the first one."""
        self._first_bookings: dict[tuple[str | int, _Movement], _FirstBooking] = {}
        """Of the payments that have an identity, by that identity and their movement."""
        self._first_numbers: dict[int, int] = {}
        """For the number of each booking, that of the first booking of the same payment."""
        self._transfers: dict[str, FullTransferAssets] = {}
        """The command of each transfer, by the note of its booking."""
        self._recorded: set[tuple[str, str]] = set()
        """The account and the reference of each `record-payment`."""
        self._first_deposits: dict[str, int] = {}
        """The event of the latest one, by account."""
        self._lost_children: set[int] = set()
        """The child orders that were sent to a venue in the lost part of this history."""
        self._converted: set[str] = set()
        """The instruments whose shares a corporate action has changed in this history."""
        self._previous_booking: AccountBooked | None = None

    def take(self, found: Found) -> None:
        event = decode(found.event)
        is_lost = self._is_lost(found.event_seq)
        match event:
            case ExchangeRestored():
                self._history = found.event_seq
                self._lost_children.clear()
                self._converted.clear()
            case CorporateActionApplied() if event.action != ActionKind.DIVIDEND:
                self._take_conversion(event.symbol, is_lost=is_lost)
            case OperatorActed() if event.command[0] == CommandKind.TRANSFER_ASSETS:
                transfer = wire.read(FullTransferAssets, event.command)
                note = transfer_note(f"to {transfer.target}", transfer.reference, transfer.note)
                self._transfers[note] = transfer
            case OperatorActed() if event.command[0] == CommandKind.RECORD_PAYMENT:
                recorded = wire.read(RecordPayment, event.command)
                self._recorded.add((recorded.account, recorded.reference))
            case OrderRouted() if is_lost:
                self._lost_children.add(event.child_id)
            case OrderExecutedAway() if is_lost:
                self._take_fill(found, event)
            case ExecutionBusted() if is_lost and event.venue:
                self._take_bust(found, event)
            case AccountBooked() if is_lost:
                if not self._is_second_half(event):
                    self._take_booking(found, event)
                self._previous_booking = event

    def _add(self, found: Found, payment: LostPayment, standing: str = Standing.OPEN) -> None:
        subject = Subject.FILL if payment.is_fill else Subject.PAYMENT
        first = found._replace(event_seq=payment.event_seq)
        item = Item.of(first, subject, payment.describe(), payment=payment).with_standing(standing)
        if found.event_seq == payment.event_seq:
            is_recorded = (payment.account, payment.reference) in self._recorded
            item = item._replace(history=self._history, is_recorded=is_recorded)
        self.items.setdefault(payment.event_seq, self._unless_converted(item))
        self._note_booking(payment.event_seq, found)

    def _note_booking(self, event_seq: int, found: Found) -> None:
        if item := self.items.get(event_seq):
            self.items[event_seq] = item._replace(last_booked_seq=found.event_seq)

    # --- corporate actions ---

    def _take_conversion(self, symbol: str, *, is_lost: bool) -> None:
        """After a split or a merger, a quantity means other shares than before. If the action is
        lost, that concerns the payments after it. Otherwise it concerns all lost ones."""
        self._converted.add(symbol)
        if not is_lost:
            self.items = {seq: self._unless_converted(item) for seq, item in self.items.items()}

    def _unless_converted(self, item: Item) -> Item:
        if item.payment is None or item.payment.symbol not in self._converted:
            return item
        return item.with_standing(
            f"{item.payment.symbol} has had a corporate action: book the shares by hand, as they "
            "are now"
        )

    # --- fills at other venues ---

    def _take_fill(self, found: Found, fill: OrderExecutedAway) -> None:
        shares = fill.last_qty if fill.side == BUY else -fill.last_qty
        correction = LostPayment(
            event_seq=found.event_seq,
            number=0,
            reason=int(BookingReason.CORRECTION),
            account=fill.account,
            amount=-shares * fill.last_price - fill.fee,
            symbol=fill.symbol,
            quantity=shares,
            note=f"fill of child order {fill.child_id} at {fill.venue}",
        )
        # If the backup has the child order, the router gets the fill from the venue again, and a
        # correction would book it twice.
        is_child_lost = fill.child_id in self._lost_children
        self._add(found, correction, Standing.OPEN if is_child_lost else _ROUTER_ASKS)

    def _take_bust(self, found: Found, bust: ExecutionBusted) -> None:
        if bust.execution_seq in self.items:
            del self.items[bust.execution_seq]  # both are lost, and they cancel each other
            return
        text = f"bust of the fill of event {bust.execution_seq} at {bust.venue}"
        item = Item.of(found, Subject.FILL, text)
        self.items[found.event_seq] = item.with_standing(_BUST_BY_HAND)

    # --- bookings ---

    def _is_second_half(self, booked: AccountBooked) -> bool:
        """A transfer and its reversal each have two bookings, and the first stands for both."""
        if booked.reason == BookingReason.TRANSFER:
            return booked.reference < booked.number  # each half refers to the other
        # The halves of a reversal refer to those of the transfer, so only their values pair them.
        first = self._previous_booking
        return (
            first is not None
            and booked.reason == first.reason == BookingReason.REVERSAL
            and booked.account != first.account
            and booked.number == first.number + 1
            and booked.reference == first.reference + 1
            and booked.amount == -first.amount
            and booked.quantity == -first.quantity
        )

    def _take_booking(self, found: Found, booked: AccountBooked) -> None:
        payment = self._payment_of(found, booked)
        if payment is None:
            return
        first = _FirstBooking(self._history, payment.number, payment.event_seq)
        if identity := _identity_of(payment):
            first = self._first_bookings.setdefault((identity, payment.movement), first)
        if first.history != self._history:
            # Its sender has repeated a payment of an earlier history, which is listed already.
            self._first_numbers[booked.number] = first.number
            self._note_booking(first.event_seq, found)
            return
        self._first_numbers[booked.number] = payment.number
        if not self._is_lost(payment.event_seq):
            return  # a later restore has brought the first booking back
        self._add(found, payment)
        if payment.is_first_deposit:
            self._replace_first_deposit(payment)

    def _payment_of(self, found: Found, booked: AccountBooked) -> LostPayment | None:
        """The payment for which a booking stands, or None if it needs no repetition."""
        # If a confirmation has made this booking, its note names the first one.
        origin = origin_in(booked.note)
        note, event_seq, number = origin or (booked.note, found.event_seq, booked.number)
        payment = LostPayment(
            event_seq=event_seq,
            number=number,
            reason=booked.reason,
            account=booked.account,
            amount=booked.amount,
            symbol=booked.symbol,
            quantity=booked.quantity,
            cost=booked.cost,
        )
        repeats_opening_cash = origin is not None and note == FIRST_DEPOSIT
        if booked.reason == BookingReason.OPENING_CASH or repeats_opening_cash:
            if not booked.amount or not is_of_home(event_seq):
                return None  # a further partition gets its accounts from home
            reason = BookingReason.DEPOSIT if booked.amount > 0 else BookingReason.WITHDRAWAL
            return payment._replace(reason=int(reason), note=FIRST_DEPOSIT)
        match booked.reason:
            case BookingReason.REVERSAL:
                reverses = self._first_numbers.get(booked.reference, booked.reference)
                return payment._replace(reverses=reverses)
            case BookingReason.TRANSFER:
                return self._as_transfer(payment, note)
            case BookingReason.CORRECTION:
                return payment._replace(note=note)
        return payment._replace(reference=note)

    def _as_transfer(self, payment: LostPayment, booking_note: str) -> LostPayment:
        target, reference, note = transfer_in(booking_note)
        # A colon divides the reference from the note, but either may contain one. So the values of
        # the command are more reliable, if a copy has it.
        if transfer := self._transfers.get(booking_note):
            reference = transfer.reference
            note = transfer.note
        return payment._replace(target=target, reference=reference, note=note)

    def _replace_first_deposit(self, deposit: LostPayment) -> None:
        """An account has one first deposit. If two lost histories have added it with different
        amounts, the later one is repeated."""
        earlier = self._first_deposits.get(deposit.account, deposit.event_seq)
        self._first_deposits[deposit.account] = deposit.event_seq
        if earlier != deposit.event_seq:
            self.items[earlier] = self.items[earlier].with_standing(_added_again_text(deposit))


def _identity_of(payment: LostPayment) -> str | int:
    """The value that shows two equal bookings to be the same payment, or "" if it has none. A
    reference is booked once, a booking is reversed once, and an account is opened once."""
    if payment.reference:
        return payment.reference
    if payment.reverses:
        return payment.reverses
    return FIRST_DEPOSIT if payment.is_first_deposit else ""


def _added_again_text(deposit: LostPayment) -> str:
    return (
        f"{deposit.account} was added again with {format_exactly(deposit.amount)}: leave this "
        "event out, and book by hand what its cash then lacks"
    )


# --- payments that operators have repeated by hand ------------------------------------------------


def with_repetitions(
    items: Iterable[Item], present: Iterable[Found], doubted: Container[int] = ()
) -> Iterator[Item]:
    """Hold back each open payment that an operator may have repeated in a later history, lost or
    present. One equal booking there stands for at most one lost payment.

    Operators may have made up for the `doubted` events in any form, such as one sum for several. So
    each other booking of the same account and asset holds them back."""
    items = _with_stand_ins(list(items))
    lost = [item.payment for item in items if item.payment]
    repetitions = _Repetitions(lost, _booked_by_hand(present))
    compared = [*map(repetitions.compare, items)]
    unexplained = repetitions.unexplained()
    for item in compared:
        payment = item.payment if item.is_open and item.event_seq in doubted else None
        numbers = [unexplained[each] for each in _balances_of(payment) if each in unexplained]
        if numbers:
            warning = (
                f"booking {numbers[0]} or a later one may include it. If the statements show that "
                f"none does, add --repeat {item.event_seq}"
            )
            yield item.with_standing(warning, Obstacle.MAY_BE_BOOKED)
        else:
            yield item


def _with_stand_ins(items: Sequence[Item]) -> list[Item]:
    """Match the payments that were repeated by hand in a history that is lost too."""
    later: dict[_Movement, list[Item]] = {}
    for item in items:
        new = item.payment
        is_repetition = new and not (new.is_fill or new.reverses or new.is_first_deposit)
        if new and is_repetition and item.history and item.standing != Standing.LEFT_OUT:
            later.setdefault(new.movement, []).append(item)

    def compared(item: Item) -> Item:
        if item.payment is None or not item.is_open:
            return item
        equal = later.get(item.payment.movement, [])
        for new in equal:
            if item.last_booked_seq < new.history and _may_repeat(new, item.payment):
                equal.remove(new)
                return _held_back(item, f"event {new.event_seq}")._replace(stand_in=new.event_seq)
        return item

    return [*map(compared, items)]


def _may_repeat(new: Item, lost: LostPayment) -> bool:
    """Whether two equal payments may be the same one. Two different references are two payments,
    unless the new one was recorded: the statement of a bank may have a reference of its own."""
    return new.is_recorded or not (lost.reference and _payment_in(new).reference)


def _payment_in(item: Item) -> LostPayment:
    assert item.payment is not None, f"event {item.event_seq} is no payment"
    return item.payment


def _held_back(item: Item, repetition: str) -> Item:
    warning = (
        f"{repetition} is equal, and is taken for its repetition: if it is another payment, book "
        "this one by hand"
    )
    return item.with_standing(warning, Obstacle.EQUAL_PAYMENT)


def _balances_of(payment: LostPayment | None) -> list[tuple[str, str]]:
    """The pairs of an account and a symbol ("": cash) that it changes."""
    if payment is None:
        return []
    assets = [payment.symbol] * bool(payment.quantity) + [""] * bool(payment.amount)
    return [(name, asset) for name in (payment.account, payment.target) if name for asset in assets]


def _booked_by_hand(present: Iterable[Found]) -> list[Item]:
    """The payments of the present history, without those that a confirmation has booked."""
    events = (found for found in present if not _is_booked_again(found))
    # The collector takes only lost payments, so all count as lost here.
    return [item for item in payments_in(events, is_lost=lambda _: True) if item.payment]


def _is_booked_again(found: Found) -> bool:
    if found.event[0] != EventKind.ACCOUNT_BOOKED:
        return False
    return origin_in(wire.read(AccountBooked, found.event).note) is not None


class _Repetitions:
    """Compares the `lost` payments with the `new` ones of the present history."""

    def __init__(self, lost: Sequence[LostPayment], new: Iterable[Item]) -> None:
        self._lost_references: Collection[str] = {each.reference for each in lost}
        self._first_deposits: dict[str, LostPayment] = {}
        """Of the lost accounts that an operator has added again."""
        self._unmatched: dict[_Movement, list[LostPayment]] = {}
        self._items: dict[LostPayment, Item] = {}
        self._unproven: list[LostPayment] = []
        """Those that are matched with a lost payment of another reference."""
        self._lost_identities = {(each.reference, each.movement) for each in lost if each.reference}
        lost_accounts = {each.account for each in lost if each.is_first_deposit}
        for item in new:
            payment = _payment_in(item)
            self._items[payment] = item
            if payment.is_first_deposit and payment.account in lost_accounts:
                self._first_deposits[payment.account] = payment
            elif not (payment.is_fill or payment.reverses):
                self._unmatched.setdefault(payment.movement, []).append(payment)

    def compare(self, item: Item) -> Item:
        """Return the item with the standing that the new payments give it."""
        lost = item.payment
        if lost is None or item.standing in (Standing.DONE, Standing.LEFT_OUT):
            return item
        if lost.is_first_deposit and (again := self._first_deposits.get(lost.account)):
            is_same = again.amount == lost.amount
            return item.with_standing(Standing.DONE if is_same else _added_again_text(again))
        equal = self._unmatched.get(lost.movement, [])
        if lost.reference and any(new.reference == lost.reference for new in equal):
            return item.with_standing(Standing.DONE)
        repetition = next((new for new in equal if self._may_repeat(new, lost)), None)
        if repetition is None or not item.is_open:
            return item
        equal.remove(repetition)
        if lost.reference and repetition.reference:
            self._unproven.append(repetition)
        return _held_back(item, f"booking {repetition.number}")

    def unexplained(self) -> dict[tuple[str, str], int]:
        """For each balance, the first new booking that `compare` has matched with no lost one."""
        new = (each for equal in self._unmatched.values() for each in equal)
        return {
            balance: payment.number
            for payment in sorted([*new, *self._unproven], reverse=True)
            if (payment.reference, payment.movement) not in self._lost_identities
            for balance in _balances_of(payment)
        }

    def _may_repeat(self, new: LostPayment, lost: LostPayment) -> bool:
        """A booking with the reference of another lost payment repeats that one."""
        is_taken = bool(new.reference) and new.reference in self._lost_references
        return not is_taken and _may_repeat(self._items[new], lost)
