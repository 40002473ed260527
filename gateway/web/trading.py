"""Order handling that both interfaces share: enter, change, cancel, close, and answer copies.

The state machine decides every request, from the client's values alone. It also decides whether a
client order ID was used before. The journal then has the first result, which a copy gets again.
A new day frees the IDs, so the journal alone recognizes a copy that comes just after its start, or
that states when it was first sent.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from msgspec import Struct, structs

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.endpoint import ARRIVED_S
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web import order_entry
from replicated_exchange.gateway.web.journal_queries import Use
from replicated_exchange.gateway.web.linked_orders import Exits
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.memos import memo_of
from replicated_exchange.gateway.web.order_entry import (
    NotKnown,
    NotSent,
    Request,
    Unanswered,
    WebOrderEntry,
    new_name,
)
from replicated_exchange.gateway.web.orders import (
    ACCEPTED,
    REJECTED,
    Change,
    Order,
    OrderReport,
    adopted,
    as_listed,
    order_id_of,
)
from replicated_exchange.gateway.web.refusals import rejected
from replicated_exchange.matching.types import BUY, DAY, MARKET, OrderType
from replicated_exchange.oms.commands import (
    WHOLE_POSITION,
    CancelOrderById,
    CancelOrders,
    ChangeOrder,
    CommandKind,
    EnterLinkedOrders,
    EnterNotionalOrder,
    FullClosePosition,
    FullEnterOrder,
    Leg,
)
from replicated_exchange.oms.events import (
    CancelPending,
    CancelReason,
    CancelRejected,
    EventKind,
    OrderAccepted,
    OrderRejected,
    OrderReplaced,
    OrdersCanceled,
    RejectReason,
)
from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.sources import notional_in, with_auto_routing, with_notional
from replicated_exchange.oms.state.repeats import REPEAT_NS
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.terms import (
    KEPT,
    NO_TERMS,
    Instruction,
    Terms,
    as_terms,
    without_midpoint_peg,
)
from replicated_exchange.oms.wire import EventRecord

_ENTER_ORDER: Final = int(CommandKind.ENTER_ORDER)
_CANCEL_BY_ID: Final = int(CommandKind.CANCEL_ORDER_BY_ID)
_CANCEL_ORDERS: Final = int(CommandKind.CANCEL_ORDERS)
_NOT_OPEN: Final = (RejectReason.UNKNOWN_ORDER, RejectReason.TOO_LATE)
_REFUSALS: Final = OrderRejected, CancelRejected, OrdersCanceled
_RETURNED: Final = int(EventKind.ORDER_STATUS_REPORTED)
"""Answers an order whose name is of a day that has just ended (oms/trading/repeats.py)."""
_BY_PERCENT: Final = int(Instruction.TRAIL_PERCENT)
_OTHERS_KEPT: Final = ((1 << KEPT) - 1 - _BY_PERCENT) << KEPT
_POLL_S: Final = 0.05
_RECENT_NS: Final = REPEAT_NS // 5
"""A younger copy is recognized without its time. The rest of REPEAT_NS allows for wrong clocks."""
_SAME_NAME: Final = "send it again with the client order ID {name}"
_WITHOUT_NAME: Final[dict[int, str]] = {
    CommandKind.ENTER_ORDER: _SAME_NAME,
    CommandKind.ENTER_LINKED_ORDERS: _SAME_NAME,
    CommandKind.ENTER_NOTIONAL_ORDER: _SAME_NAME,
    CommandKind.CLOSE_POSITION: _SAME_NAME,
    CommandKind.CHANGE_ORDER: "read the order at this gateway before you change it again",
    CommandKind.CANCEL_ORDER_BY_ID: "send it again, which does no harm",
    CommandKind.CANCEL_ORDERS: "send it again, which also cancels the orders entered since",
}
"""What a client does about an unanswered request whose name the gateway has chosen."""

_OrderCommand: TypeAlias = (
    FullEnterOrder
    | EnterNotionalOrder
    | EnterLinkedOrders
    | FullClosePosition
    | ChangeOrder
    | CancelOrderById
    | CancelOrders
)
IsSame: TypeAlias = Callable[[EventRecord], bool]
"""Whether an event, the first answer to a name, belongs to a request like the present one."""


class OrderRequest(NamedTuple):
    """An order as a client wants it, in the integers of the exchange."""

    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    terms: Terms = NO_TERMS
    is_any_sale: bool = False
    """The gateway has chosen between SELL and SELL_SHORT, and may choose otherwise for a copy."""
    notional: int = 0
    """If not 0, the exchange derives the quantity from this amount."""
    exits: Exits | None = None
    first_sent_ns: int | None = None
    """When the client has first sent this request, by its own clock."""


class OrderChange(NamedTuple):
    """New values of an order. None keeps the value that the order has in the exchange."""

    quantity: int | None = None
    price: int | None = None
    time_in_force: int | None = None
    stop_price: int | None = None
    trail_amount: int | None = None
    by_percent: bool | None = None
    """The unit in which the client means `trail_amount`; None: that of the order."""


class Entered(Struct, frozen=True, gc=False):
    """An order as it is now. `accepted` is the same before its fills, unless `is_new` is False:
    then a copy of the request has entered it. `legs` are the other orders of a new list, as they
    were accepted."""

    order: Order
    accepted: Order
    is_new: bool
    legs: tuple[Order, ...] = ()


class Canceled(NamedTuple):
    """How many orders a request has canceled. `orders` is empty in the answer to a copy. The
    `routed` orders are not in `total`: they wait for other venues, or have been filled there."""

    total: int
    orders: list[Order]
    routed: tuple[Order, ...] = ()


class Closed(ApiError):
    """An order can be neither canceled nor changed."""

    def __init__(self, order: Order) -> None:
        super().__init__(Code.NOT_CANCELABLE, order_id=order.order_id)
        self.order = order


class AwaitsVenues(Unanswered):
    """The exchange has accepted a cancel, which is pending while the order has children."""


class Trading:
    """Orders of accounts through their web sessions. Every method raises ApiError for a refusal,
    and Unanswered if its command may still take effect."""

    def __init__(self, entry: WebOrderEntry, lookup: Lookup) -> None:
        self.entry = entry
        self.lookup = lookup
        self._orders = entry.journal.orders

    # --- new orders ---

    async def enter(
        self, account: str, wanted: OrderRequest, name: str | None, memo: bytes = b""
    ) -> Entered:
        """Enter an order, or find the one that a copy of this request has entered. `memo` has the
        order's source."""
        own = name or new_name()
        if wanted.exits is not None:
            return await self._enter_list(account, wanted, wanted.exits, own, bool(name), memo)
        session = web_session(account)
        terms = None if wanted.terms == NO_TERMS else tuple(wanted.terms)
        command: _OrderCommand
        if wanted.notional:
            command = EnterNotionalOrder(
                int(CommandKind.ENTER_NOTIONAL_ORDER),
                session,
                msg_seq_num=0,
                cl_ord_id=own,
                symbol=wanted.symbol,
                side=wanted.side,
                order_type=wanted.order_type,
                time_in_force=wanted.time_in_force,
                notional=wanted.notional,
                price=wanted.price,
                terms=terms,
                memo=with_notional(memo, wanted.notional),
                is_late=0,
            )
        else:
            # Most orders come this way, and keywords would double the cost of the call.
            command = FullEnterOrder(
                _ENTER_ORDER,
                session,
                0,  # msg_seq_num
                "",  # account: that of the session
                own,
                wanted.symbol,
                wanted.side,
                wanted.order_type,
                wanted.time_in_force,
                wanted.quantity,
                wanted.price,
                terms,
                memo,
            )
        is_same = partial(_is_same_order, wanted)
        if wanted.first_sent_ns is not None and (
            old := await self._entered_since(account, own, wanted.first_sent_ns, is_same)
        ):
            return old
        request = await self._send(command, own, is_same if name else None)
        return self._entered(account, request) or await self._entered_before(
            account, own, request, is_same
        )

    async def _enter_list(
        self,
        account: str,
        wanted: OrderRequest,
        exits: Exits,
        name: str,
        is_named: bool,
        memo: bytes,
    ) -> Entered:
        """The name of the first order stands for the request."""
        first_leg = Leg(
            cl_ord_id=name,
            account="",
            symbol=wanted.symbol,
            side=wanted.side,
            order_type=wanted.order_type,
            time_in_force=wanted.time_in_force,
            quantity=wanted.quantity,
            price=wanted.price,
            terms=tuple(wanted.terms),
            memo=memo,
        )
        legs = exits.legs(first_leg)
        list_id = exits.list_id(name)
        names = {leg.cl_ord_id for leg in legs[1:]}
        accepted: list[Order] = []

        def collect(changes: list[Change]) -> None:
            new = (each.order for each in changes if each.before is None)
            accepted.extend(order for order in new if order.client_id in names)

        def is_same(first: EventRecord) -> bool:
            if not (isinstance(first, OrderReport) and _is_same_order(wanted, first)):
                return False
            return Link(*first.link).list_id == list_id

        if old := await self._entered_since(account, name, wanted.first_sent_ns, is_same):
            return old
        command = EnterLinkedOrders(
            int(CommandKind.ENTER_LINKED_ORDERS),
            web_session(account),
            msg_seq_num=0,
            list_id=list_id,
            order_class=int(exits.order_class),
            legs=legs,
            is_late=0,
        )
        self.entry.on_changes.append(collect)
        try:
            request = await self._send(command, name, is_same if is_named else None)
        finally:
            self.entry.on_changes.remove(collect)
        entered = self._entered(account, request) or await self._entered_before(
            account, name, request, is_same
        )
        return structs.replace(entered, legs=tuple(accepted))

    async def close_position(
        self,
        account: str,
        symbol: str,
        quantity: int = 0,
        percent: int = 0,
        name: str | None = None,
        *,
        side: int = 0,
        time_in_force: int = DAY,
        memo: bytes = b"",
        first_sent_ns: int | None = None,
    ) -> Entered:
        """Enter a market order that cannot take a position past zero. The values are those of
        oms.commands.ClosePosition; without quantity and percent it is for the whole position."""
        own = name or new_name()
        command = FullClosePosition(
            int(CommandKind.CLOSE_POSITION),
            web_session(account),
            msg_seq_num=0,
            cl_ord_id=own,
            symbol=symbol,
            side=side,
            time_in_force=time_in_force,
            quantity=quantity,
            percent=percent or (0 if quantity else WHOLE_POSITION),
            is_late=0,
            memo=with_auto_routing(memo),
        )

        def is_same(first: EventRecord) -> bool:
            if not isinstance(first, OrderFields):
                return False
            kind = first.symbol, first.order_type, first.time_in_force
            is_of_kind = kind == (symbol, MARKET, time_in_force)
            return is_of_kind and side in (0, first.side) and quantity in (0, first.quantity)

        if old := await self._entered_since(account, own, first_sent_ns, is_same):
            return old
        request = await self._send(command, own, is_same if name else None)
        return self._entered(account, request) or await self._entered_before(
            account, own, request, is_same
        )

    def _entered(self, account: str, request: Request | None) -> Entered | None:
        """The frequent case: this request has entered an order, and no other had its name."""
        if request is None or len(request.events) != len(request.changes):
            return None
        if not request.changes:  # a partition learns of a new session from its relay
            raise NotKnown(
                f"the web session of {account} has not arrived here yet: send the request again "
                "with the same client order ID"
            )
        first = request.changes[0]
        order = self._orders.recent(account, first.order.key)
        is_accepted = first.event[0] == ACCEPTED
        return Entered(order, first.order, True) if order and is_accepted else None

    async def _entered_since(
        self, account: str, name: str, first_sent_ns: int | None, is_same: IsSame
    ) -> Entered | None:
        """The first result of an old request, on whichever day. None if the request is to be sent.
        A recent request does not wait here, so it keeps its place among those of its stream."""
        if first_sent_ns is None or system.time_ns() < first_sent_ns + _RECENT_NS:
            return None
        await self.entry.catch_up(account)
        if (use := await self.lookup.last_use(account, name)) is not None:
            allowed_ns = REPEAT_NS if is_same(decode(use.event)) else 0
            if first_sent_ns < use.time_ns + allowed_ns:
                return await self._result_of(account, name, use, None, is_same)
        if self.entry.journal.may_lack(first_sent_ns):
            raise NotKnown(
                "this gateway lacks events from the time of firstSent, so the request was not "
                "sent: send it to another gateway, or check the account's orders"
            )
        return None

    async def _entered_before(
        self, account: str, name: str, request: Request | None, is_same: IsSame
    ) -> Entered:
        """The first result of a name: an order or a rejection, of this request or of a copy."""
        use = await self._first_use(account, name, is_same)
        if use is None:
            if request is not None and request.changes and not _duplicate(request):
                own = request.changes[0]  # a new day has started since the answer
                if isinstance(own.report, OrderRejected):
                    raise rejected(own.report, own.order.order_id)
            return _entered_long_ago(account, name, request, is_same)
        return await self._result_of(account, name, use, request, is_same)

    async def _result_of(
        self, account: str, name: str, use: Use, request: Request | None, is_same: IsSame
    ) -> Entered:
        first, order = decode(use.event), await self.lookup.known(account, use.key)
        if order is None or order.entered_seq != use.seq or not is_same(first):
            raise name_used(name)
        if isinstance(first, OrderRejected):
            raise rejected(first, order.order_id)
        (order,) = await self.lookup.with_present_stops(account, [order])
        # If copies from two gateways share a log entry, either of them may have made the order.
        if request is not None:
            for change in request.changes:
                is_ours = not _duplicate(request) or change.time_ns == request.answered_ns
                if change.seq == use.seq and is_ours:
                    return Entered(order, change.order, True)
        return Entered(order, order, False)

    # --- open orders ---

    async def change(
        self, account: str, key: int, change: OrderChange, name: str | None = None, version: int = 0
    ) -> Order:
        """Change an order, and return it as it is now. Without a `name` it keeps its own. With a
        `version`, refuse the change if that version is known to be replaced."""
        for what, value in ("stop price", change.stop_price), ("trail amount", change.trail_amount):
            if value == 0:
                detail = f"the {what} must be above 0: leave it out to keep the current value"
                raise ApiError(Code.INVALID_FIELD, detail)
        own = name or new_name()
        values: tuple[int | None, ...] = (
            key,
            change.quantity,
            change.price,
            change.time_in_force,
            change.stop_price,
            change.trail_amount,
        )
        if change.by_percent:
            values += (1,)
        memo = memo_of(values) if name else memo_of(values, own)

        def is_same(first: EventRecord) -> bool:
            return getattr(first, "memo", b"") == memo

        order = await self.lookup.known(account, key) if version else None
        if order is not None and order.version != version:
            use = await self._first_use(account, own, is_same)
            if use is None:
                detail = "the order was replaced: change the order that replaced it"
                raise ApiError(Code.NOT_CANCELABLE, detail, order_id=order.order_id)
            return await self._changed(account, key, own, memo, decode(use.event))
        terms: tuple[int | None, ...] = change.stop_price, change.trail_amount
        if change.by_percent is not None:
            terms += (None, None, None, _OTHERS_KEPT | _BY_PERCENT * change.by_percent)
        command = ChangeOrder(
            int(CommandKind.CHANGE_ORDER),
            web_session(account),
            msg_seq_num=0,
            cl_ord_id=own,
            order_id=key,
            renames=int(bool(name)),
            quantity=change.quantity,
            price=change.price,
            time_in_force=change.time_in_force,
            terms=terms,
            memo=memo,
            is_late=0,
        )
        request = await self._send(command, own, is_same if name else None)
        if request is not None and not _duplicate(request):
            answer = next(each for _, each in request.events if is_same(each))
        elif (use := await self._first_use(account, own, is_same)) is not None:
            answer = decode(use.event)
        else:
            raise _result_unknown(own, request)
        return await self._changed(account, key, own, memo, answer)

    async def _changed(
        self, account: str, key: int, name: str, memo: bytes, answer: EventRecord
    ) -> Order:
        """The result of a change, from the first answer to its name."""
        if isinstance(answer, CancelRejected) and answer.memo == memo:
            raise await self._refusal(account, key, answer)
        # A replace of rules 4 has no memo.
        is_same = (
            isinstance(answer, OrderReplaced)
            and answer.memo in (memo, b"")
            and answer.order_id == key
        )
        order = await self.lookup.known(account, key)
        if order is None or not is_same:
            raise name_used(name)
        return (await self.lookup.with_present_stops(account, [order]))[0]

    async def cancel(self, account: str, key: int) -> Order:
        """Cancel what is left of an order. Raises Closed if nothing is left, and AwaitsVenues."""
        name = new_name()
        command = CancelOrderById(_CANCEL_BY_ID, web_session(account), 0, name, key)
        try:
            request = await self._send(command, name, None)
        except NotSent:
            order = await self.lookup.known(account, key)
            if order is None or order.is_open:
                raise
            raise Closed(order) from None
        assert request is not None, "only a copy has no request"
        if request.changes:
            return request.changes[0].order
        _, answer = request.events[0]
        assert isinstance(answer, CancelPending | CancelRejected), f"{answer} answers a cancel"
        if isinstance(answer, CancelPending) or answer.reason == RejectReason.ORDER_IS_ROUTED:
            raise AwaitsVenues(name, "the order ends when the other venues have answered")
        raise await self._refusal(account, key, answer)

    async def _refusal(self, account: str, key: int, refused: CancelRejected) -> ApiError:
        """The exchange knows only the open and recent orders of the web session. The gateway has
        seen all events before the refusal, so its journal says what became of any other."""
        if refused.reason not in _NOT_OPEN:
            return rejected(refused, order_id_of(key))
        order = await self.lookup.known(account, key)
        if order is None:
            return no_such_order(order_id_of(key))
        if order.session != web_session(account):
            return of_another_session(order)
        return no_such_order(order.order_id) if order.is_open else Closed(order)

    async def open_elsewhere(self, account: str) -> list[Order]:
        """The open orders of an account that only their own sessions can cancel, as far as the
        gateway can learn them."""
        with contextlib.suppress(NotKnown):
            await self.lookup.know_open_orders(account)
        session, orders = web_session(account), self._orders.accounts[account].open_orders
        return [order for order in orders.values() if order.session != session]

    async def cancel_all(self, account: str, symbol: str = "", name: str | None = None) -> Canceled:
        """Cancel all orders of the web session, whether this gateway knows them or not."""
        session, own, orders = web_session(account), name or new_name(), list[Order]()

        def collect(changes: list[Change]) -> None:
            orders.extend(
                order
                for order in (change.order for change in changes)
                if (order.session, order.reason) == (session, CancelReason.MASS_CANCEL)
                and order.key > 0
                and symbol in ("", order.symbol)
            )

        async def result(count: int, seq: int, canceled: list[Order]) -> Canceled:
            """The count in event `seq` includes the orders whose cancel had to wait for a venue."""
            if len(canceled) >= count:
                return Canceled(count, canceled)
            found = await self.lookup.not_canceled(account, seq)
            routed = [each for each in found if symbol in ("", each.symbol)]
            routed = routed[: count - len(canceled)]
            return Canceled(count - len(routed), canceled, tuple(routed))

        is_same = partial(is_same_cancel, symbol)
        command = CancelOrders(_CANCEL_ORDERS, session, 0, own, symbol, 0)
        self.entry.on_changes.append(collect)
        try:
            request = await self._send(command, own, is_same if name else None)
            if request is None or _duplicate(request):
                return await result(*await self._canceled_before(account, own, symbol, request), [])
            seq, answer = next(
                (seq, each) for seq, each in request.events if isinstance(each, OrdersCanceled)
            )
            if answer.reason:
                raise rejected(answer)
            if len(orders) < answer.canceled:  # the last ones follow the answer, in another frame
                await self.entry.catch_up(account)
            return await result(answer.canceled, seq, orders.copy())
        finally:
            self.entry.on_changes.remove(collect)

    async def still_open(self, account: str, orders: Sequence[Order], wait_s: float) -> list[Order]:
        """Wait for the end of these orders. Return those that are open after `wait_s`."""
        open_orders, until_s = (
            self._orders.accounts[account].open_orders,
            system.monotonic() + wait_s,
        )
        while True:
            left = [each for each in orders if each.key in open_orders]
            if not left or system.monotonic() >= until_s:
                return left
            await asyncio.tasks.sleep(_POLL_S)

    async def _canceled_before(
        self, account: str, name: str, symbol: str, request: Request | None
    ) -> tuple[int, int]:
        """The count of the first request with this name, and the number of its event. Many orders
        are canceled in parts, so its answer may be yet to come."""
        until_s = system.monotonic() + order_entry.PATIENCE_S
        is_same = partial(is_same_cancel, symbol)
        while (use := await self._first_use(account, name, is_same)) is None:
            if request is None or system.monotonic() > until_s:
                raise _result_unknown(name, request)
            await asyncio.tasks.sleep(_POLL_S)
        answer = decode(use.event)
        if not (isinstance(answer, OrdersCanceled) and is_same(answer)):
            raise name_used(name)
        if answer.reason:
            raise rejected(answer)
        return answer.canceled, use.seq

    # --- all requests ---

    async def _first_use(self, account: str, name: str, is_same: IsSame) -> Use | None:
        """Today's use of a name, or else that of a request which this one repeats in time."""
        if (use := await self.lookup.use_today(account, name)) is not None:
            return use
        use = await self.entry.journal.use_in_file(account, name)
        return use if use is not None and self._repeats(use, is_same) else None

    async def _is_used(self, session: str, name: str, is_same: IsSame | None) -> bool:
        return is_same is not None and (
            self.entry.under_way(session, name) is not None
            or await self._first_use(self._orders.name_of(session), name, is_same) is not None
        )

    def _repeats(self, use: Use, is_same: IsSame) -> bool:
        now_ns = max(self.entry.now_ns, system.time_ns())
        return now_ns < use.time_ns + REPEAT_NS and is_same(decode(use.event))

    async def _send(
        self,
        command: _OrderCommand,
        name: str,
        is_same: IsSame | None,
        returned: Request | None = None,
    ) -> Request | None:
        """Send a command and wait for its events. Return None if it may be a copy and is not
        sent: the journal may have the first result nevertheless. Only a request that its client
        has named can be a copy, and has `is_same`. `returned` is an attempt that has overtaken the
        change of day."""
        entry = self.entry
        journal = entry.journal
        session = command.session
        may_be_copy = is_same is not None
        submit = None
        if entry.meet_faults is not None and not returned:
            is_copy = partial(self._is_used, session, name, is_same)
            submit = await entry.meet_faults(command, name, is_copy)
        if may_be_copy and journal.is_carried(session, name):
            return None
        if returned or (journal.ended_ns and entry.now_ns < journal.ended_ns + REPEAT_NS):
            seen_ns = max(entry.now_ns, journal.ended_ns)
            use = await journal.use_in_file(self._orders.name_of(session), name)
            if use is None and returned:
                raise _result_unknown(name, returned)
            if use is not None and is_same is not None and use.seq <= journal.day_seq:
                if self._repeats(use, is_same):
                    return None
                command = command._replace(msg_seq_num=-seen_ns)  # see oms.trading.repeats
        while (earlier := entry.under_way(session, name)) is not None:
            if not (entry.is_current and await entry.answer(earlier)):
                raise Unanswered(name, _SAME_NAME.format(name=name))
        try:
            request = entry.send(command, name, submit)
        except NotSent:
            if may_be_copy:
                return None
            raise
        request.arrived_s = ARRIVED_S.get()
        if command.kind == _CANCEL_ORDERS:
            request.last_kind = int(EventKind.ORDERS_CANCELED)
        if not await entry.answer(request):
            advice = _SAME_NAME if may_be_copy else _WITHOUT_NAME[command.kind]
            raise Unanswered(name, advice.format(name=name))
        for _, event in () if returned else request.events:
            if event.kind == _RETURNED:
                return await self._send(command, name, is_same, request)
        return request


def _result_unknown(name: str, request: Request | None) -> NotKnown:
    if request is None:
        return NotKnown(
            "the exchange is unavailable or busy, so this request was not sent. An earlier attempt "
            f"may have arrived: send it again with the same client order ID, {name}"
        )
    return NotKnown(
        f"client order ID {name} was used today, but this gateway does not have the result: "
        "send the request to another gateway, or check the account's orders"
    )


def _entered_long_ago(account: str, name: str, request: Request | None, is_same: IsSame) -> Entered:
    """The answer to a copy whose first events were deleted before this gateway read them. The
    rejection of a duplicate has the state of the order, while the exchange remembers it."""
    for seq, event in () if request is None else request.events:
        if isinstance(event, OrderRejected) and event.order_id:
            listed = as_listed(event)._replace(terms=event.terms, link=event.link)
            if not is_same(listed):
                raise name_used(name)
            order = adopted(account, seq, system.time_ns(), listed)
            return Entered(order, order, False)
    raise _result_unknown(name, request)


def no_such_order(order_id: str) -> ApiError:
    """The error for an id that the account does not have."""
    return ApiError(
        Code.NOT_FOUND,
        f"the account has no order {order_id[:40]} among its open orders and the closed ones that "
        "this gateway keeps",
    )


def of_another_session(order: Order) -> ApiError:
    """The error for a change or cancel of a FIX or OUCH order."""
    return ApiError(
        Code.NOT_ALLOWED,
        f"order {order.order_id} was entered over session {order.session}, and can only be "
        "changed or canceled there",
    )


def name_used(name: str) -> ApiError:
    return ApiError(
        Code.NAME_USED,
        f"client order ID {name} was used today for another request: choose another one",
    )


def _duplicate(request: Request) -> bool:
    """Whether the exchange has refused a command with the request's name as a duplicate."""
    refusals = (event for _, event in request.events if isinstance(event, _REFUSALS))
    return any(each.reason == RejectReason.DUPLICATE_CL_ORD_ID for each in refusals)


def is_same_cancel(symbol: str, first: EventRecord) -> bool:
    return isinstance(first, OrdersCanceled) and first.symbol == symbol


def _is_same_order(wanted: OrderRequest, first: EventRecord) -> bool:
    """Whether a request is a copy of the one that made this event, the order's first one."""
    if not isinstance(first, OrderReport):
        return False
    if first.kind != REJECTED:
        order_type, terms = without_midpoint_peg(wanted.order_type, wanted.price, wanted.terms)
        wanted = wanted._replace(order_type=order_type, terms=terms)
    is_same_side = wanted.side == first.side or (wanted.is_any_sale and first.side != BUY)
    if not is_same_side or (wanted.symbol, wanted.order_type) != (first.symbol, first.order_type):
        return False
    if bool(first.link) != (wanted.exits is not None):
        return False
    if not isinstance(first, OrderAccepted | OrderRejected):
        return True  # the order was adopted, and its other values may have changed before that
    has_got_price = first.kind == ACCEPTED and wanted.order_type == OrderType.MARKET_TO_LIMIT
    price = 0 if has_got_price else first.price
    notional = notional_in(first.memo)
    asked = wanted.time_in_force, wanted.notional, wanted.quantity, wanted.price
    if asked != (first.time_in_force, notional, 0 if notional else first.quantity, price):
        return False
    if first.kind == REJECTED and not first.terms:
        return not (wanted.terms.stop_price or wanted.terms.expire_time_ns)  # it has only these
    terms = as_terms(first.terms)
    if wanted.terms.trail_amount and not wanted.terms.stop_price:
        terms = terms._replace(stop_price=0)  # the exchange has set the first stop price
    return terms == wanted.terms
