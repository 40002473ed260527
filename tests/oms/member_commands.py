"""Random commands as the members of a real market send them: many GTD and stop orders, stop prices
that are moved, slips that are rejected, accounts without money, and requests by order_id."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

from mixed_commands import MixedCommands
from plain_commands import MIDDLES, MOST, STEP_NS, TICKS

from replicated_exchange.oms.commands import (
    SAME_SIDE,
    CancelOrder,
    CancelOrderById,
    ChangeOrder,
    EnterOrder,
    ReplaceOrder,
)
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.terms import Terms

FIX_FIELDS = (
    *(b"528=A\x01", b"526=a\x01", b"526=b\x01", b"453=1\x01448=A\x01", b"523=desk\x01"),
    *(b"9100=2\x019101=a\x019101=b\x01", b"9100=1\x01", b"9101=c\x01", b"1869=1\x01"),
    *(b"9001=" + b"x" * 400 + b"\x01", b"9002=" + b"y" * 590 + b"\x01", b"x\x01", b"77=O"),
)
"""The last two are not as a gateway writes them."""

DAY, GTC, GTD = 0, 1, 6
STOP, STOP_LIMIT = 3, 4


class MemberCommands(MixedCommands):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        kinds = ("lasting", "waiting", "slip")
        self._shares |= {kind: self._random.choice((0.02, 0.1, 0.3)) for kind in kinds}

    def _start(self) -> Iterator[tuple]:
        for command in super()._start():
            if command[0] == Kind.LOAD_REFERENCE_DATA:
                _, instruments, accounts, sessions = command
                small = "A3", "F1", 1_000, self._random.choice((10**9, 10**12))
                yield command[0], instruments, (*accounts[:2], small, accounts[3]), sessions
            elif command[0] == Kind.START_LEDGER:
                cash = self._random.choice((10**10, 10**12, 10**17))
                yield *command[:2], (("A1", 1, cash), ("A2", 2, cash), ("A3", 2, cash))
            else:
                yield command

    def _of_operator(self) -> tuple:
        return (Kind.CLOCK_TICK,) if self._random.random() < 0.5 else super()._of_operator()

    def _expire_time_ns(self) -> int:
        steps = self._random.choice((0, 30, 300, 300, 10**6))
        return (self._count + steps) // 10 * 10 * STEP_NS

    def _stop_price(self, symbol: str, side: int) -> int:
        away = TICKS[symbol] * self._random.randint(-1, 3 * self._width)
        return MIDDLES[symbol] + (away if side == 1 else -away)

    def _kind(self, symbol: str, side: int, tif: int, price: int) -> tuple[int, int, int, Terms]:
        order_type, tif, price, terms = super()._kind(symbol, side, tif, price)
        if self._has("waiting"):
            order_type = self._random.choice((STOP, STOP_LIMIT))
            price = self._price(symbol, self._random.randint(1, 2)) * (order_type == STOP_LIMIT)
            terms = self._terms(False)._replace(stop_price=self._stop_price(symbol, side))
            tif = self._random.choice((DAY, GTC, tif))
        if self._has("lasting"):
            tif, terms = GTD, terms._replace(expire_time_ns=self._expire_time_ns())
        if self._has("slip") and price:
            price = self._random.choice((price + 1, 2 * price, price // 2))
        return order_type, tif, price, terms

    def _quantity(self) -> int:
        if self._has("slip"):
            return self._random.choice((0, 5, 105, 1_010, 250_000, MOST + 1))
        return super()._quantity()

    def _memo(self) -> bytes:
        return b"F" + b"".join(self._random.sample(FIX_FIELDS, self._random.randrange(4)))

    def _enter(self) -> tuple:
        command = super()._enter()
        if command[0] == Kind.ENTER_ORDER and self._random.random() < 0.3:
            fields = len(EnterOrder._fields)
            command = *command[:fields], *(command[fields:] or (None,)), self._memo()
        if self._has("slip") and self._random.random() < 0.2:
            return tuple("NONE" if each in tuple(MIDDLES) else each for each in command)
        return command

    def _change(self) -> tuple:
        random, command = self._random, super()._change()
        if command[0] == Kind.CANCEL_ORDER and random.random() < 0.3:
            asked = CancelOrder(*command[: len(CancelOrder._fields)])
            return *asked._replace(side=random.choice((asked.side, SAME_SIDE))), "", self._memo()
        if command[0] != Kind.REPLACE_ORDER:
            return command
        asked = ReplaceOrder(*command[: len(ReplaceOrder._fields)])
        terms = self._terms_of[asked.session, asked.cl_ord_id]
        terms = Terms(*(terms[0] if terms else ()))
        if asked.order_type in (STOP, STOP_LIMIT):
            asked = asked._replace(price=asked.price * (asked.order_type == STOP_LIMIT))
            if random.random() < 0.5:
                terms = terms._replace(stop_price=self._stop_price(asked.symbol, asked.side))
        elif not terms.expire_time_ns:
            stated = command[len(asked) : len(asked) + 1] or (None,)
            return (*asked, *stated, "", self._memo()) if random.random() < 0.3 else command
        if terms.expire_time_ns and random.random() < 0.5:
            terms = terms._replace(expire_time_ns=random.choice((0, self._expire_time_ns())))
        return *asked, random.choice((None, tuple(terms), tuple(terms))), "", b""


def sometimes_by_id(command: tuple, state, random: Random) -> tuple:
    """Turn a cancel or a replace into the request of a web gateway, which knows only order_ids."""
    if command[0] not in (Kind.CANCEL_ORDER, Kind.REPLACE_ORDER) or random.random() < 0.6:
        return command
    asked = CancelOrder(*command[: len(CancelOrder._fields)])
    order = state.sessions[asked.session].names.target(asked.orig_cl_ord_id)
    order_id = order.order_id if isinstance(order, Order) else random.choice((0, 7, 2**63))
    head = asked.session, asked.msg_seq_num, asked.cl_ord_id, order_id
    if asked.kind == Kind.CANCEL_ORDER:
        return CancelOrderById(int(Kind.CANCEL_ORDER_BY_ID), *head)
    replace = ReplaceOrder(*command[: len(ReplaceOrder._fields)])
    terms, *_ = *command[len(ReplaceOrder._fields) :], None

    def said(value):
        return value if random.random() < 0.6 else None

    return ChangeOrder(
        *(int(Kind.CHANGE_ORDER), *head, random.choice((0, 1, True))),
        *(said(replace.quantity), said(replace.price), random.choice((*[None] * 9, DAY, GTC, GTD))),
        *(tuple(map(said, terms or ())), random.choice((b"", b"S1")), int(random.random() < 0.02)),
    )
