"""Commands that move, reverse, block and state balances (docs/records/statements.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


@named_tuple
class TransferAssets(Fields):
    """Operator command: move an `amount` of cash, or else `quantity` shares of `symbol`, to another
    account. The source must be able to withdraw them. Answered by two AccountBooked or
    CommandRefused."""

    kind: int
    source: str
    target: str
    amount: int
    symbol: str
    quantity: int
    note: str


@named_tuple
class FullTransferAssets(TransferAssets):
    """`reference` and `force` are as in FullAdjustCash."""

    reference: str = ""
    force: bool = False


class ReverseBooking(NamedTuple):
    """Operator command: book the opposite of a deposit, a withdrawal, a delivery, a correction or
    both halves of a transfer, once. Without `force`, an account gives back only what it could
    withdraw. Answered by AccountBooked or CommandRefused."""

    kind: int
    number: int
    force: bool


@named_tuple
class BookAgain(Fields):
    """Operator command: book the `payments` that a restore, a rescue or a promotion has lost, each
    once and whatever the account can afford. They are rows of LostPayment
    (oms/operators/lost_payments.py). The lost events in `left_out` are never repeated. Answered by
    AccountBooked or CommandRefused."""

    kind: int
    payments: tuple[tuple[int, int, int, str, int, str, int, int, str, int, str, str], ...]
    left_out: tuple[int, ...]


@named_tuple
class FullBookAgain(BookAgain):
    """`cancels` are rows of LostCancel (oms/operators/lost_cancels.py)."""

    cancels: tuple[tuple[int, int, str, str, int], ...] = ()


class RecordPayment(NamedTuple):
    """Operator command: book a payment that was made in a lost history of which no copy is left,
    once and whatever the account can afford. `reason` is the BookingReason of a deposit, a
    withdrawal, a delivery out, a buy-in or a sell-out. `size` is the cash, or the shares of
    `symbol`, each at `price`. Answered by AccountBooked or CommandRefused."""

    kind: int
    reason: int
    account: str
    size: int
    symbol: str
    price: int
    reference: str


class SetPaymentLimit(NamedTuple):
    """Operator command: set the value above which a deposit, a withdrawal, a transfer or a delivery
    needs `force`, in 1/10,000. 0 is no limit."""

    kind: int
    limit: int


class BlockPayouts(NamedTuple):
    """Operator command: refuse all withdrawals, deliveries and transfers out of an account, or
    allow them again. Answered by PayoutsBlocked or CommandRefused."""

    kind: int
    account: str
    is_blocked: bool
    note: str


class StateOpening(NamedTuple):
    """The leader's command: record all accounts, sessions and balances as events, in parts. It is
    given for a new exchange, for a reader that lacks events, after an upgrade, and when the ledger
    has started. In the last two cases the leader repeats it until it is applied, so `only_if_due`
    makes the copies void."""

    kind: int
    only_if_due: bool
