"""The guards of payments: references, the limit, and the warnings about a probable mistake. See
"Payments" in docs/rules/accounts.md. Each `refusal_...` returns the problem, or ""."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, outgrows
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    FullAdjustCash,
    FullAdjustPositions,
    FullTransferAssets,
)
from replicated_exchange.oms.named_tuples import values_before
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.paper_money import warnings_of_funding, warnings_of_payout

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

LONGEST_NOTE: Final = 80
NOTHING_NEW: Final = "nothing new was booked"
"""The end of the refusal of a repeated payment, which is no error for its sender."""
EQUAL_DAYS: Final = 5
CORRECTION_DAYS: Final = 60
PLAUSIBLE_FACTOR: Final = 10
PLAUSIBLE_VALUE: Final = 100_000_0000
"""A payment of up to 100,000.00 is plausible for every account."""
DELIVERIES_TOGETHER: Final = 200
"""Rows of an import in one command or query: orders of others must not wait for 100,000."""

_CORRECTION: Final = "correction"
_HOUR_NS: Final = 3_600 * 10**9
_WithReference: TypeAlias = FullAdjustCash | FullAdjustPositions | FullTransferAssets
_WITH_REFERENCE: Final = (
    CommandKind.ADJUST_CASH,
    CommandKind.ADJUST_POSITIONS,
    CommandKind.TRANSFER_ASSETS,
)
_ASKED_TYPES: Final[dict[object, tuple[type, ...]]] = {
    CommandKind.ADJUST_CASH: (int, str, int, str),
    CommandKind.TRANSFER_ASSETS: (int, str, str, int, str, int, str, str),
}
"""The types of a payment's fields in a query, up to its reference."""


class Payment(NamedTuple):
    """A deposit, a withdrawal (below 0), or a transfer to `target`. `amount` counts the shares of
    `symbol`, or cash for ""."""

    account: str
    target: str
    symbol: str
    amount: int


def _read(command: Command) -> _WithReference | None:
    """A command that may have a reference; None for any other, such as that of a proposal."""
    if not command or command[0] not in _WITH_REFERENCE:
        return None
    asked = wire.read_command(command)
    return asked if isinstance(asked, _WithReference) else None


def payment_in(command: Command) -> Payment | None:
    """The payment of an AdjustCash or a TransferAssets."""
    match _read(command):
        case FullAdjustCash() as cash:
            return Payment(cash.account, "", "", cash.amount)
        case FullTransferAssets() as transfer:
            amount = transfer.quantity if transfer.symbol else transfer.amount
            return Payment(transfer.source, transfer.target, transfer.symbol, amount)
    return None


def payments_in(command: Command) -> list[Payment]:
    """The same, or the rows of an AdjustPositions."""
    if isinstance(asked := _read(command), FullAdjustPositions):
        return _deliveries(asked.positions)
    return [payment] if (payment := payment_in(command)) else []


def reference_in(command: Command) -> str:
    """The reference of a payment or a delivery; "" if it has none, and for other commands."""
    asked = _read(command)
    return "" if asked is None else asked.reference


def digest_of(*values: object) -> bytes:
    return hashlib.sha256(json.dumps(values).encode()).digest()[:16]


def _identity(command: Command) -> tuple[bytes, bytes]:
    """The digests of a command's reference and of its values. Each part of an import has the
    digest of the whole file among its values."""
    asked = _read(command)
    assert asked is not None, f"a command of kind {command[0]} has no reference"
    part, whole = (asked.part, asked.whole) if isinstance(asked, FullAdjustPositions) else (0, "")
    values = values_before(asked, "reference")  # these say what is booked
    if isinstance(asked, FullAdjustCash) and asked.is_write_off:
        whole = "write-off"
    return digest_of(asked.reference, part), digest_of(*values, whole)[:8]


def has_same_reference(one: Command, other: Command) -> bool:
    is_same = reference_in(one) == reference_in(other) != ""
    return is_same and _identity(one)[0] == _identity(other)[0]


def note_problem(note: str) -> str:
    """Return why a note cannot be booked, or "". FIX carries it as it is."""
    if len(note) > LONGEST_NOTE or not (note.isascii() and note.isprintable()):
        return f"a note has at most {LONGEST_NOTE} printable ASCII characters"
    return ""


def reference_problem(reference: str) -> str:
    """A blank at an end would make a second reference that looks like the first."""
    if not reference or reference != reference.strip() or note_problem(reference):
        return (
            f"a reference has 1 to {LONGEST_NOTE} printable ASCII characters, and no blank at its "
            "start or end"
        )
    return ""


def refusal_by_reference(state: ExchangeState, command: Command) -> str:
    """Check this first: a repeated withdrawal may find the account empty."""
    if not (reference := reference_in(command)):
        return ""
    if problem := reference_problem(reference):
        return problem
    key, content = _identity(command)
    if (known := state.payments.references.get(key)) is not None:
        booking = f"booking {known[1]}"
        if later := _reversal_of(state, known[1]):
            booking += f", which booking {later} has reversed"
        if known[0] == content:
            return f"reference {reference!r} is booked already, as {booking}: {NOTHING_NEW}"
        return (
            f"reference {reference!r} has other values in {booking}: check the values, or choose "
            "a new reference"
        )
    if (known := state.payments.references.get(_closed_key(reference))) is not None:
        return (
            f"the deliveries with reference {reference!r} were lost and are booked again, up to "
            f"booking {known[1]}: import only rows that the statements lack, with a new reference"
        )
    for number, proposal in state.proposals.pending(state.last_time_ns):
        waiting = proposal.command
        if has_same_reference(command, waiting) and _identity(waiting)[1] != content:
            return (
                f"reference {reference!r} has other values in change {number}, which waits: "
                "reject that change, or choose a new reference"
            )
    return ""


def is_booked(state: ExchangeState, command: Command) -> bool:
    """Whether the command's reference is booked, with these values."""
    reference = reference_in(command)
    if not reference or reference_problem(reference):
        return False
    key, content = _identity(command)
    known = state.payments.references.get(key)
    return known is not None and known[0] == content


def is_import_started(state: ExchangeState, reference: str) -> bool:
    """Whether some part of a file with this reference was booked recently."""
    return digest_of(reference.casefold()) in state.payments.recent


def close_import(state: ExchangeState, reference: str) -> None:
    """Refuse every part of a file from now on: its bookings do not show how it was divided. Call it
    just before a lost delivery is booked again."""
    state.payments.keep_reference(_closed_key(reference), b"", state.bookings.last_number + 1)


def _closed_key(reference: str) -> bytes:
    return digest_of(reference, None)


def _reversal_of(state: ExchangeState, number: int) -> int:
    booking = state.bookings.reversible.get(number)
    return 0 if booking is None else booking.reversed_by


def remember(state: ExchangeState, command: Command) -> None:
    """Call it just before the command's first booking."""
    number = state.bookings.last_number + 1
    if reference_in(command):
        state.payments.keep_reference(*_identity(command), number)
        state.payments.keep_recent(_without_case(command), state.last_time_ns, number)
    if state.rules.guards_payments and (payment := payment_in(command)) is not None:
        state.payments.keep_recent(digest_of(*payment), state.last_time_ns, number)


def remember_correction(state: ExchangeState, account: str, symbol: str, amount: int) -> None:
    """Call it just before the booking that closes a break."""
    key = digest_of(_CORRECTION, *Payment(account, "", symbol, amount))
    state.payments.keep_recent(key, state.last_time_ns, state.bookings.last_number + 1)


def _without_case(command: Command) -> bytes:
    return digest_of(reference_in(command).casefold())


def _deliveries(rows: Iterable[Sequence[Any]]) -> list[Payment]:
    return [Payment(account, "", symbol, quantity) for account, symbol, quantity, *_ in rows]


def _value_of(state: ExchangeState, payment: Payment) -> int:
    listing = state.listings.get(payment.symbol)
    return abs(payment.amount) * (1 if listing is None else listing.mark_price)


def refusal_by_limit(state: ExchangeState, command: Command) -> str:
    """Check this last, because `force` lifts no other refusal."""
    payment, limit = payment_in(command), state.payments.limit
    asked = _read(command)
    if not limit or asked is None or asked.force:
        return ""
    for each in payments_in(command):
        if (value := _value_of(state, each)) > limit:
            shares = "" if payment else f" ({each.amount:,} {each.symbol} for {each.account})"
            return (
                f"the payment of {format_exactly(value)}{shares} is above this exchange's limit of "
                f"{format_exactly(limit)}: check the amount, and add --force if it is right"
            )
    return ""


def refusal_of_write_off(state: ExchangeState, account: AccountState, amount: int) -> str:
    """A write-off must not give an account anything that it could withdraw."""
    equity = account.equity + state.rest_of(account.name).equity
    if equity >= 0:
        return (
            f"{account.name} is worth {format_exactly(equity)}, so it has no debt to write off: "
            "close its positions, or collect what it owes"
        )
    if not 0 < amount <= -equity:
        return f"{account.name} owes {format_exactly(-equity)}: write off that amount, or a part"
    return ""


def total_of(state: ExchangeState, asset: str) -> int:
    """The cash ("") or the shares of all accounts. O(1) from the asset's first booking on."""
    ledger = state.started_ledger
    if (total := state.payments.totals.get(asset)) is not None:
        return total
    if asset:
        return sum(each.quantity for each in ledger.securities[asset].positions.values())
    return sum(each.cash for each in ledger.roster)


def count_booking(state: ExchangeState, asset: str, amount: int) -> None:
    """Follow a booking that the account has already."""
    if amount and state.rules.guards_payments:
        totals = state.payments.totals
        totals[asset] = totals[asset] + amount if asset in totals else total_of(state, asset)


def refusal_by_total(state: ExchangeState, asset: str, amount: int) -> str:
    """The ledger has one book for all that has come from outside, and it has 63 bits."""
    if not (amount and state.rules.guards_payments):
        return ""
    is_too_much = outgrows(total_of(state, asset), amount)
    return _too_much("all accounts together", asset) if is_too_much else ""


def lacks_room(state: ExchangeState, account: AccountState, asset: str, amount: int) -> bool:
    """Whether the booking, or the account's cash ("") or shares after it, would be too large."""
    if not state.rules.bounds_all_bookings:
        return not asset and abs(account.cash + amount) > HIGHEST_VALUE
    shares = account.positions[asset].quantity if asset in account.positions else 0
    return abs(amount) > HIGHEST_VALUE or outgrows(shares if asset else account.cash, amount)


def refusal_by_balance(state: ExchangeState, account: AccountState, asset: str, amount: int) -> str:
    is_too_much = state.rules.bounds_all_bookings and lacks_room(state, account, asset, amount)
    return _too_much(account.name, asset) if is_too_much else ""


def refusal_by_bounds(
    state: ExchangeState, account: AccountState | None, cash: int, symbol: str = "", shares: int = 0
) -> str:
    """Both checks for cash and shares that come from outside. None stands for several accounts."""
    for asset, amount in (("", cash), (symbol, shares)) if state.rules.bounds_all_bookings else ():
        of_one = "" if account is None else refusal_by_balance(state, account, asset, amount)
        if problem := of_one or refusal_by_total(state, asset, amount):
            return problem
    return ""


def _too_much(who: str, asset: str) -> str:
    most = f"{HIGHEST_VALUE:,} {asset}" if asset else f"{format_exactly(HIGHEST_VALUE)} in cash"
    return (
        f"{who} would have more than {most}, which the ledger cannot hold: check the amount, and "
        "reverse earlier bookings that are wrong"
    )


def warnings_about(state: ExchangeState, payment: Payment, command: Command) -> list[str]:
    """The reasons for which a payment is probably a mistake. `command` has its reference, and does
    not count as a second payment if it is itself the command of a proposal."""
    account = None if state.ledger is None else state.ledger.accounts.get(payment.account)
    if account is None or refusal_by_reference(state, command):
        return []
    warnings = [] if reference_in(command) else _equal_payments(state, payment, command)
    warnings += _similar_references(state, command) + _equal_corrections(state, [payment])
    if payment.amount > 0:
        warnings += warnings_of_funding(state, [payment.target or payment.account])
    elif payment.amount < 0 and state.rules.guards_real_money:
        warnings += warnings_of_payout(state, payment.account)
    value = _value_of(state, payment)
    if value > max(PLAUSIBLE_VALUE, PLAUSIBLE_FACTOR * abs(account.equity)):
        warnings.append(
            f"the payment of {format_exactly(value)} is more than {PLAUSIBLE_FACTOR} times the "
            f"equity of {account.name}, which is {format_exactly(account.equity)}"
        )
    return warnings


def _recent_booking(state: ExchangeState, key: bytes, days: int) -> int:
    """The number of the latest such booking, or 0 if it is older or reversed."""
    time_ns, number = state.payments.recent.get(key, (0, 0))
    is_recent = state.last_time_ns - time_ns < days * 24 * _HOUR_NS
    return number if is_recent and not _reversal_of(state, number) else 0


def _equal_corrections(state: ExchangeState, payments: Iterable[Payment]) -> list[str]:
    """A correction has no reference of the bank, so the payment that it stands for looks new."""
    return [
        f"booking {number} has closed a break of {each.account} with the same amount, so it may "
        "be this payment"
        for each in payments
        if (number := _recent_booking(state, digest_of(_CORRECTION, *each), CORRECTION_DAYS))
    ]


def _similar_references(state: ExchangeState, command: Command) -> list[str]:
    """For a command whose own reference is not booked."""
    if not (reference := reference_in(command)):
        return []
    booked = state.payments.recent.get(_without_case(command))
    others = [f"booking {booked[1]}"] if booked else []
    for number, proposal in state.proposals.pending(state.last_time_ns):
        waiting = reference_in(proposal.command)
        if waiting != reference and waiting.casefold() == reference.casefold():
            others.append(f"change {number}")
    return [f"the reference of {each} differs from {reference!r} only by case" for each in others]


def _equal_payments(state: ExchangeState, payment: Payment, command: Command) -> list[str]:
    warnings = []
    if number := _recent_booking(state, digest_of(*payment), EQUAL_DAYS):
        warnings.append(f"booking {number} is an equal payment of the last {EQUAL_DAYS} days")
    for number, proposal in state.proposals.pending(state.last_time_ns):
        if proposal.command is not command and payment_in(proposal.command) == payment:
            return [*warnings, f"change {number} is an equal payment, and waits for its approval"]
    return warnings


def payment_facts(state: ExchangeState, *fields: Any) -> answers.Payment:
    """The answer to a query with the fields of an AdjustCash or a TransferAssets up to its
    reference: its `warnings`, its refusal `by_limit`, and whether it `may_be_repeat`. For an
    AdjustPositions, the fields are the account, the symbol and the quantity of each row in turn."""
    if len(fields) > 1 and fields[0] == CommandKind.ADJUST_POSITIONS:
        return _delivery_facts(state, fields[1:-1], fields[-1])
    types = tuple(map(type, fields))
    is_payment = types[:1] == (int,) and types == _ASKED_TYPES.get(fields[0])
    payment = payment_in(fields) if is_payment else None
    if payment is None:
        raise ValueError("the values must be those of a payment, up to its reference")
    is_new = not refusal_by_reference(state, fields)
    return {
        "warnings": warnings_about(state, payment, fields),
        "by_limit": refusal_by_limit(state, fields) if is_new else "",
        "may_be_repeat": not reference_in(fields) and bool(_equal_payments(state, payment, fields)),
    }


def _delivery_facts(state: ExchangeState, cells: Sequence[Any], reference: Any) -> answers.Payment:
    count = min(len(cells) // 3, DELIVERIES_TOGETHER)
    if [*map(type, cells), type(reference)] != [str, str, int] * count + [str]:
        raise ValueError(f"the values must be up to {DELIVERIES_TOGETHER} rows and a reference")
    rows = [cells[first : first + 3] for first in range(0, len(cells), 3)]
    # A query has no costs. Neither the limit nor the digest of the reference depends on them.
    positions = tuple((account, symbol, quantity, 0) for account, symbol, quantity in rows)
    command = FullAdjustPositions(CommandKind.ADJUST_POSITIONS, positions, reference)
    is_started = bool(reference) and _identity(command)[0] in state.payments.references
    doubts = _similar_references(state, command) + _equal_corrections(state, _deliveries(rows))
    doubts += warnings_of_funding(state, (account for account, *_ in rows))
    return {"warnings": [] if is_started else doubts, "by_limit": refusal_by_limit(state, command)}
