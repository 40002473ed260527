"""The events of the faults that a test exchange produces on command."""

from __future__ import annotations

from typing import NamedTuple


class FaultOrdered(NamedTuple):
    """An operator has asked for a fault of this session, as with `exchange sim provoke`. Only the
    gateways of a test exchange act on it. `subject` of a fill or cancel is the order's
    ClOrdID."""

    kind: int
    owner: str
    name: str
    variant: str
    times: int
    amount: int
    subject: str
    text: str


class OrderProvoked(NamedTuple):
    """The answer to ProvokeOrder and EnterFilledOrder: the shares that were filled or canceled and
    the price of a fill, or the `problem` that has prevented it."""

    kind: int
    owner: str
    fault_number: int
    cl_ord_id: str
    quantity: int
    price: int
    problem: str
