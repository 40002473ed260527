"""The faults that web accounts meet on a test exchange (docs/use/fault-injection.md). No other
exchange has this part.

Every web gateway gets each FaultOrdered, and counts its own requests. A fill or cancel of an open
order must happen once, so only the first gateway that runs submits it.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, EventBatch, QueueFull
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.faults import Entry, FaultList, State
from replicated_exchange.gateway.http.authentication import Authentication
from replicated_exchange.gateway.http.endpoint import Call, Handler, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.session_facts import FaultFacts
from replicated_exchange.gateway.web.order_entry import NotSent, Submit, WebOrderEntry
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    ClosePosition,
    Command,
    CommandKind,
    EnterNotionalOrder,
    FullEnterFilledOrder,
    FullEnterOrder,
    ProvokeOrder,
)
from replicated_exchange.oms.events import EventKind, FaultOrdered, OrderProvoked, RejectReason
from replicated_exchange.oms.faults import Fault, FaultName, web_problem, web_status
from replicated_exchange.oms.state.users import web_session

DELAYED_MAX: Final = 100
"""Requests of one account that may wait in a delay or behind it."""

_WEB: Final = web_session("")
_SUBJECTS: Final[dict[int, str]] = {
    CommandKind.CHANGE_ORDER: "replace",
    CommandKind.CANCEL_ORDER_BY_ID: "cancel",
    CommandKind.CANCEL_ORDERS: "cancel",
}
"""All other commands of `Trading` are orders."""
_ORDER_ROUTES: Final = (
    ("POST", "/v1/orders"),
    ("POST", "/v2/orders"),
    ("DELETE", "/v2/positions"),
    ("DELETE", "/v2/positions/{symbol}"),
)
_RETRY: Final = {"Retry-After": "1"}
_REJECTIONS: Final[dict[int, Callable[[str], ApiError]]] = {
    403: partial(ApiError, Code.BUYING_POWER, reason=RejectReason.BUYING_POWER.name),
    422: partial(ApiError, Code.ORDER_REJECTED),
    429: partial(ApiError, Code.TOO_MANY_REQUESTS, headers=_RETRY),
    503: partial(ApiError, Code.EXCHANGE_AWAY, headers=_RETRY),
}
_ON_REQUEST: Final = "on request of the test exchange's operator"
_CONNECT_S: Final = 2.0


class _AccountFaults(FaultList):
    def __init__(self, session: str) -> None:
        super().__init__(session)
        self.turn = asyncio.Lock()
        """Keeps the requests in their order."""
        self.waiting = 0
        self.cleared = asyncio.Event()


class WebFaults:
    """The faults of all accounts at one gateway."""

    def __init__(
        self,
        entries: Sequence[WebOrderEntry],
        authentication: Authentication,
        earlier: Sequence[Address],
    ) -> None:
        """`entries` are those of all partitions. `earlier` are ports of the gateways with lower
        numbers."""
        self._authentication, self._earlier = authentication, earlier
        self._faults: dict[str, _AccountFaults] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        for entry in entries:
            entry.on_batches.append(partial(self._on_batch, entry.cluster))
            entry.meet_faults = partial(self._meet, entry.cluster)

    def facts(self) -> dict[str, list[FaultFacts]]:
        """The page /faults."""
        return {session: faults.facts() for session, faults in self._faults.items()}

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()

    # --- commands of operators ---

    def _on_batch(self, cluster: ClusterClient, batch: EventBatch) -> None:
        for seq, event in batch.events:
            if event[0] == EventKind.FAULT_ORDERED:
                self._on_fault(cluster, seq, wire.read(FaultOrdered, event))
            elif event[0] == EventKind.ORDER_PROVOKED:
                provoked = wire.read(OrderProvoked, event)
                if provoked.owner in self._faults:
                    self._faults[provoked.owner].note_answer(provoked)

    def _on_fault(self, cluster: ClusterClient, seq: int, event: FaultOrdered) -> None:
        if not event.owner.startswith(_WEB):
            return
        faults = self._faults.setdefault(event.owner, _AccountFaults(event.owner))
        fault = Fault(
            event.name, event.variant, event.times, event.amount, event.subject, event.text
        )
        if (entry := faults.add(seq, fault)).state is State.PENDING:
            self._start(cluster, faults, entry)

    def _start(self, cluster: ClusterClient, faults: _AccountFaults, entry: Entry) -> None:
        """Produce a fault, unless it waits for a request."""
        fault = entry.fault
        if problem := web_problem(fault):
            faults.end(entry, State.REFUSED, problem)
        elif fault.name == FaultName.CLEAR:
            faults.clear(entry)
            faults.cleared.set()
            faults.cleared.clear()
        elif fault.name in (FaultName.FILL, FaultName.CANCEL) and not fault.variant:
            entry.state = State.SUBMITTED
            self._tasks.add(task := asyncio.create_task(self._if_first(cluster, faults, entry)))
            task.add_done_callback(self._tasks.discard)
            task.add_done_callback(report_failure)
        elif fault.name == FaultName.DISCONNECT and not fault.subject:
            self._end_streams(faults, entry)

    async def _if_first(self, cluster: ClusterClient, faults: FaultList, entry: Entry) -> None:
        for address in self._earlier:
            with contextlib.suppress(OSError):
                async with asyncio.timeout(_CONNECT_S):
                    _, writer = await asyncio.open_connection(address.host, address.port)
                writer.close()
                return
        if entry.state is State.SUBMITTED:
            _provoke_order(cluster, faults, entry, entry.fault.subject)

    def _end_streams(self, faults: FaultList, entry: Entry) -> None:
        account, fault = faults.session.removeprefix(_WEB), entry.fault
        streams = self._authentication.streams_of(account)
        for stream in streams:
            if fault.variant:
                stream.close(aiohttp.WSCloseCode.GOING_AWAY, fault.text or f"closed {_ON_REQUEST}")
            else:
                stream.drop()
        if streams:
            faults.end(entry, State.DONE, f"streams ended: {len(streams)}")
        else:
            advice = "connect first, or use --after-order"
            faults.end(entry, State.REFUSED, f"{account} has no open stream: {advice}")

    # --- requests of the client ---

    async def _meet(
        self,
        cluster: ClusterClient,
        command: Command,
        name: str,
        is_copy: Callable[[], Awaitable[bool]],
    ) -> Submit | None:
        """See WebOrderEntry.meet_faults. A copy keeps the result of the first request."""
        faults = self._faults.get(wire.session_of(command))
        if faults is None or not (faults.open or faults.waiting):
            return None
        if faults.waiting >= DELAYED_MAX:
            raise NotSent(f"{DELAYED_MAX} requests are delayed {_ON_REQUEST}")
        faults.waiting += 1
        arrived_s = asyncio.get_running_loop().time()
        try:
            async with faults.turn:
                if entry := faults.first(FaultName.DELAY):
                    faults.count(entry, f"request {name} is delayed")
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout_at(arrived_s + entry.fault.amount / 1_000):
                            await faults.cleared.wait()
                if await is_copy():
                    return None
        finally:
            faults.waiting -= 1
        subject = _SUBJECTS.get(command[0], "order")
        if entry := faults.first(FaultName.REJECT, subject=subject):
            status = web_status(entry.fault)
            faults.count(entry, f"request {name} is rejected with status {status}")
            raise _REJECTIONS[status](entry.fault.text or f"rejected {_ON_REQUEST}")
        return partial(_enter, cluster, faults, name) if subject == "order" else None

    def losing_answers(self, routes: Sequence[Route]) -> list[Route]:
        """The same routes, of which those that enter orders can lose their answers."""
        return [
            route._replace(handler=partial(self._serve, route.handler))
            if (route.method, route.path) in _ORDER_ROUTES
            else route
            for route in routes
        ]

    async def _serve(self, handler: Handler, call: Call) -> Any:
        answer = await handler(call)
        faults = self._faults.get(web_session(call.identity.user.account))
        if faults is not None and (entry := faults.first(FaultName.DISCONNECT)):
            faults.end(entry, State.DONE, "the connection is ended before the answer to an order")
            if (transport := call.request.transport) is not None:
                transport.abort()
        return answer


def _enter(cluster: ClusterClient, faults: FaultList, name: str, command: Command) -> int:
    """Submit an order, with the fill that waits for it."""
    if (entry := faults.first(FaultName.FILL)) is None:
        return cluster.submit(command)
    order = wire.read_command(command)
    number = cluster.submit(_filled(order, entry) if isinstance(order, FullEnterOrder) else command)
    entry.state = State.SUBMITTED
    is_for_amount = isinstance(order, EnterNotionalOrder) and not order.price
    if is_for_amount or isinstance(order, ClosePosition):
        advice = "let another account offer the shares, or send a market order with a quantity"
        faults.end(entry, State.REFUSED, f"the exchange sizes order {name} itself: {advice}")
    elif not isinstance(order, FullEnterOrder):
        _provoke_order(cluster, faults, entry, name)
    return number


def _filled(order: FullEnterOrder, entry: Entry) -> FullEnterFilledOrder:
    return FullEnterFilledOrder(
        int(CommandKind.ENTER_FILLED_ORDER),
        order.session,
        fault_number=entry.number,
        fill_quantity=entry.fault.amount,
        msg_seq_num=order.msg_seq_num,
        account=order.account,
        cl_ord_id=order.cl_ord_id,
        symbol=order.symbol,
        side=order.side,
        order_type=order.order_type,
        time_in_force=order.time_in_force,
        quantity=order.quantity,
        price=order.price,
        terms=order.terms,
        memo=order.memo,
    )


def _provoke_order(cluster: ClusterClient, faults: FaultList, entry: Entry, name: str) -> None:
    command = ProvokeOrder(
        int(CommandKind.PROVOKE_ORDER),
        faults.session,
        fault_number=entry.number,
        cl_ord_id=name,
        quantity=entry.fault.amount,
        is_cancel=entry.fault.name == FaultName.CANCEL,
    )
    try:
        cluster.submit(command)
    except QueueFull, ClientRefused:
        faults.end(entry, State.REFUSED, "the gateway's queue is full: try again")
