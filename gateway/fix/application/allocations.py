"""AllocationInstruction(J) and AllocationInstructionAck(P). See docs/records/allocations.md.

The gateway checks that an instruction agrees with itself. The state machine compares it with the
orders, and recognises an AllocID(70) that it has seen before.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from replicated_exchange.gateway.average_price import StatedPrice, stated_price
from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.terms import (
    SHARES,
    SIDES,
    USE_A_SIDE,
    Refusal,
    not_supported,
)
from replicated_exchange.gateway.fix.application.texts import Message
from replicated_exchange.oms.commands import AllocateShares, CommandKind
from replicated_exchange.oms.events import AllocationAnswered
from replicated_exchange.oms.events.clearing import AllocationRefusal
from replicated_exchange.protocols.fix import FixMessage, encode_body, parse_quantity
from replicated_exchange.protocols.fix_dictionary import FIX44
from replicated_exchange.protocols.fix_validation import printable

ALLOCATION_ACK: Final = "P"
MOST_ROWS: Final = 100

_NEW, _REPLACE, _CANCEL = "012"  # AllocTransType(71)
_OF_A_CLIENT: Final = ("1", "2", "5")
"""AllocType(626): calculated, preliminary and ready to book. The others are for intermediaries."""
_ACCEPTED, _BLOCK_REJECTED = 0, 1  # AllocStatus(87)
_UNKNOWN_ACCOUNT, _QUANTITY, _AVERAGE_PRICE, _COMMISSION, _UNKNOWN_ORDER = 0, 1, 2, 4, 5
_OTHER, _ALLOCATED_QUANTITY, _MISMATCH = 7, 8, 11  # AllocRejCode(88)
_CODES: Final[dict[int, int]] = {
    AllocationRefusal.UNKNOWN_ORDER: _UNKNOWN_ORDER,
    AllocationRefusal.UNKNOWN_ACCOUNT: _UNKNOWN_ACCOUNT,
    AllocationRefusal.WRONG_QUANTITY: _QUANTITY,
    AllocationRefusal.WRONG_PRICE: _AVERAGE_PRICE,
    AllocationRefusal.MISMATCH: _MISMATCH,
}
_LONGEST_ID, _LONGEST_ACCOUNT, _MOST_DIGITS = 64, 16, 18


class Rejection(NamedTuple):
    """AllocRejCode(88) of FIX 4.4, and Text(58)."""

    code: int
    text: str

    @classmethod
    def of(cls, refusal: Refusal) -> Rejection:
        return cls(_OTHER, refusal.text)


def read_allocation(
    message: FixMessage, seq: int, session: str, symbol: str
) -> AllocateShares | Rejection:
    """The command of a validated AllocationInstruction."""
    get = message.get
    action, replaces = get(71), get(72) or ""
    if action not in (_NEW, _REPLACE, _CANCEL):
        return _not_supported(71, action, "use 0 (new), 1 (replace) or 2 (cancel)")
    if action == _NEW and replaces:
        return Rejection(_OTHER, "A new allocation has no RefAllocID(72); leave it out")
    if action != _NEW and not replaces:
        return Rejection(_OTHER, "RefAllocID(72) is missing; name the allocation to reverse")
    kind = int(CommandKind.ALLOCATE_SHARES)
    alloc_id = get(70) or ""
    if action == _CANCEL:
        return AllocateShares(kind, session, seq, alloc_id, replaces, orders=(), shares=())
    side = SIDES.get(get(54) or "")
    if side is None:
        return _not_supported(54, get(54), USE_A_SIDE)
    if rejection := next(_unsupported(message), None):
        return rejection
    orders, shares, price = _orders(message), _shares(message), _price(message)
    if isinstance(orders, Rejection):
        return orders
    if isinstance(shares, Rejection):
        return shares
    if isinstance(price, Rejection):
        return price
    return AllocateShares(
        kind,
        session,
        seq,
        alloc_id,
        replaces,
        orders,
        shares,
        symbol=symbol,
        side=side,
        quantity=sum(quantity for _, quantity in shares),
        avg_price=price.price,
        tolerance=price.tolerance,
        trade_date=int(get(75) or 0),
    )


def _not_supported(tag: int, found: str | None, advice: str, code: int = _OTHER) -> Rejection:
    return Rejection(code, not_supported(tag, found, advice).text)


def _unsupported(message: FixMessage) -> Iterator[Rejection]:
    get = message.get
    if get(626) not in (None, *_OF_A_CLIENT):
        yield _not_supported(626, get(626), "use 1 (calculated), 2 (preliminary) or 5")
    if get(700) == "Y":
        yield _not_supported(700, "Y", "cancel the allocation with AllocTransType(71) 2")
    if get(893) == "N" or int(get(892) or get(78) or 0) != int(get(78) or 0):
        yield Rejection(_OTHER, "Fragments are not supported; list all accounts in one message")
    for tag, value in message.fields:
        if tag in (12, 137) and value.strip("-0."):
            yield _not_supported(tag, value, "the exchange books only its own fees", _COMMISSION)


def _orders(message: FixMessage) -> tuple[tuple[int, str], ...] | Rejection:
    """(OrderID, "") or (0, ClOrdID) of each. OrderID(37) decides, because it never changes."""
    orders: list[tuple[int, str]] = []
    for tag, value in message.fields:
        if tag == 11 and len(value) <= _LONGEST_ID:
            orders.append((0, value))
        elif tag == 37 and value.isdigit() and len(value) <= _MOST_DIGITS and int(value):
            orders[-1] = int(value), ""
        elif tag in (11, 37):
            text = f"{FIX44.field_name(tag)} {printable(value)} is not known"
            return Rejection(_UNKNOWN_ORDER, text)
    if not 1 <= len(orders) <= MOST_ROWS:
        return Rejection(_OTHER, f"NoOrders(73) is {len(orders)}; list 1 to {MOST_ROWS} orders")
    return tuple(orders)


def _shares(message: FixMessage) -> tuple[tuple[str, int], ...] | Rejection:
    rows: list[tuple[str, int]] = []
    with_quantity: set[int] = set()
    for tag, value in message.fields:
        if tag == 79:
            rows.append((value, 0))
        elif tag == 80:
            rows[-1] = rows[-1][0], parse_quantity(value) or 0
            with_quantity.add(len(rows))
    if not 1 <= len(rows) <= MOST_ROWS:
        return Rejection(_OTHER, f"NoAllocs(78) is {len(rows)}; use 1 to {MOST_ROWS} accounts")
    for number, (account, quantity) in enumerate(rows, 1):
        if len(account) > _LONGEST_ACCOUNT:
            text = f"AllocAccount(79) {printable(account)} is not known"
            return Rejection(_UNKNOWN_ACCOUNT, text)
        if number not in with_quantity:
            return Rejection(_ALLOCATED_QUANTITY, f"AllocQty(80) of {account} is missing")
        if not quantity:
            return Rejection(_ALLOCATED_QUANTITY, f"AllocQty(80) of {account} is not {SHARES}")
    total = sum(quantity for _, quantity in rows)
    if parse_quantity(stated := message.get(53) or "") != total:
        text = f"Quantity(53) is {stated[:40]}, but AllocQty(80) sums to {total}"
        return Rejection(_ALLOCATED_QUANTITY, text)
    return tuple(rows)


def _price(message: FixMessage) -> StatedPrice | Rejection:
    """The most precise of the prices of the block and of its accounts, which must all agree."""
    best = None
    for tag, value in message.fields:
        if tag in (6, 153, 366):
            found = f"{FIX44.field_name(tag)} {value[:40]}"
            if (stated := stated_price(value)) is None:
                return Rejection(_AVERAGE_PRICE, f"{found} is not a price")
            if best and abs(stated.price - best.price) > max(stated.tolerance, best.tolerance):
                text = f"{found} differs from another price; all accounts get the average price"
                return Rejection(_AVERAGE_PRICE, text)
            if best is None or stated.tolerance < best.tolerance:
                best = stated
    return best or StatedPrice()


def rejected(alloc_id: str, date: str, now: str, why: Rejection, dialect: Dialect) -> Message:
    """The answer to an instruction that has changed nothing."""
    code = why.code
    if str(code) not in dialect.dictionary.enumerations[88]:
        code = _QUANTITY if code == _ALLOCATED_QUANTITY else _OTHER
    text = "".join(each if " " <= each <= "~" else "?" for each in why.text)
    fields = [(70, alloc_id), (75, date), (60, now), (87, _BLOCK_REJECTED), (88, code)]
    return ALLOCATION_ACK, encode_body([*fields, (58, text[:1].upper() + text[1:])])


def allocation_ack(answer: AllocationAnswered, transact_time: str, dialect: Dialect) -> Message:
    """The message of an AllocationAnswered."""
    date = str(answer.trade_date or transact_time[:8])
    if answer.refusal:
        why = Rejection(_CODES.get(answer.refusal, _OTHER), answer.text)
        return rejected(answer.alloc_id, date, transact_time, why, dialect)
    fields = [(70, answer.alloc_id), (75, date), (60, transact_time), (87, _ACCEPTED)]
    return ALLOCATION_ACK, encode_body(fields)
