"""Commands that provoke faults on a test exchange (docs/use/fault-injection.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.commands.bounds import TermValues
from replicated_exchange.oms.named_tuples import Fields, named_tuple


class Provoke(NamedTuple):
    """Operator command: make the session `target` meet a fault. The other fields are those of
    oms.faults.Fault. Answered by FaultOrdered, to that session, or by CommandRefused."""

    kind: int
    target: str
    name: str
    variant: str
    times: int
    amount: int
    subject: str
    text: str


class ProvokeOrder(NamedTuple):
    """Cancel an open order as the exchange, or let the test counterparty trade `quantity` shares
    with it (0: all). The last event is OrderProvoked, which repeats `fault_number`."""

    kind: int
    session: str
    fault_number: int
    cl_ord_id: str
    quantity: int
    is_cancel: bool


@named_tuple
class EnterFilledOrder(Fields):
    """An EnterOrder with which the test counterparty trades `fill_quantity` shares at once (0:
    all). The last event is OrderProvoked, which repeats `fault_number`."""

    kind: int
    session: str
    fault_number: int
    fill_quantity: int
    msg_seq_num: int
    account: str
    cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int


@named_tuple
class FullEnterFilledOrder(EnterFilledOrder):
    """`terms` and `memo` are as in FullEnterOrder."""

    terms: TermValues | None = None
    memo: bytes = b""
