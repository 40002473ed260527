"""The orders of an account, kept up to date from answers and from the stream. No I/O.

An answer and an update each carry the whole state of an order and the number of its last event. The
state with the higher number wins, so the two may arrive in any order.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Final, NamedTuple, Protocol, Unpack
from weakref import WeakValueDictionary

from replicated_exchange.clients.order_fields import ChangeOptions, Price
from replicated_exchange.clients.values import Fill, Json, decimal_or_none, fill_of, time_of

CLOSED_ORDERS_KEPT: Final = 10_000
"""A late answer must not make one of these orders open again."""


class Actions(Protocol):
    """The methods of the blocking trader that an order offers as its own."""

    def cancel(self, order: Order, /) -> Order: ...
    def wait(self, order: Order, /, timeout: float | None) -> Order: ...
    def replace(
        self,
        order: Order,
        /,
        quantity: int | None,
        price: Price | None,
        **options: Unpack[ChangeOptions],
    ) -> Order: ...


@dataclass(init=False, repr=False, eq=False, match_args=False)
class Order:
    """An order of the account. Its trader keeps it up to date. The fields of the dataclass are the
    columns of a DataFrame."""

    time: datetime | None
    """The time of its entry. None while the trader has seen only later updates of it."""
    id: str
    client_order_id: str
    symbol: str
    side: str
    type: str
    time_in_force: str
    quantity: int
    price: Decimal | None
    stop_price: Decimal | None
    status: str
    """"open", "partially_filled", "filled", "canceled", "expired" or "rejected". It is "unknown" if
    the order has closed and the gateway has not seen how: it may have been filled."""
    filled: int
    average_price: Decimal | None
    reason: str
    """Why it was canceled or rejected, such as "SELF_TRADE"."""
    triggered: bool
    """Whether the market has reached its stop price."""
    waits_for: str
    """Why a triggered stop order has not traded yet."""
    session: str
    """The FIX or OUCH session that has entered it; empty for an order of the web gateway."""
    linked_ids: list[str]
    """The other orders of its bracket, OCO or OTO."""
    sequence: int
    """The number of its last event."""

    def __init__(self, found: Json, actions: Actions | None) -> None:
        self._actions = actions
        self.time, self.triggered, self.waits_for = None, False, ""
        self.raw: Json = found
        """The last answer or update, with all fields of `/v1`."""
        self.fills: list[Fill] = []
        """Its fills since the trader has connected, without busted ones."""
        self._take(found)

    @property
    def is_open(self) -> bool:
        """Whether it may still trade."""
        return self.status in ("open", "partially_filled")

    @property
    def book(self) -> str:
        """The book that the order has chosen: "lit" or "midpoint"."""
        return str(self.raw.get("book", "lit")).lower()

    @property
    def remaining(self) -> int:
        """The shares that may still trade."""
        return self.quantity - self.filled if self.is_open else 0

    def cancel(self) -> Order:
        """The same as `trader.cancel(order)`."""
        return self._trader("cancel").cancel(self)

    def replace(
        self,
        quantity: int | None = None,
        price: Price | None = None,
        **options: Unpack[ChangeOptions],
    ) -> Order:
        """The same as `trader.replace(order, ...)`."""
        return self._trader("replace").replace(self, quantity, price, **options)

    def wait(self, timeout: float | None = None) -> Order:
        """The same as `trader.wait(order, timeout)`."""
        return self._trader("wait").wait(self, timeout)

    def __repr__(self) -> str:
        terms = f"at {self.price}" if self.price else self.type.replace("_", " ")
        terms += f", stop {self.stop_price}" if self.stop_price else ""
        terms += ", midpoint book" if self.book == "midpoint" else ""
        state = f"{self.status} ({self.reason})" if self.reason else self.status
        state += f", {self.filled} at {self.average_price}" if self.filled else ""
        state += f", waits for {self.waits_for}" if self.waits_for else ""
        return f"<Order {self.id}: {self.side} {self.quantity} {self.symbol} {terms}; {state}>"

    def __getstate__(self) -> dict[str, object]:
        """A pickle has the values, but not the trader, whose connection stays in this process."""
        return {name: value for name, value in vars(self).items() if name != "_actions"}

    def __copy__(self) -> Order:
        """Unlike a pickle, a copy keeps its trader."""
        copy = object.__new__(type(self))
        vars(copy).update(vars(self))
        return copy

    def _trader(self, method: str) -> Actions:
        if not hasattr(self, "_actions"):
            raise TypeError(f"this copy of an order has no trader: use `trader.{method}(order.id)`")
        if self._actions is None:
            raise TypeError(
                f"this order belongs to an AsyncTrader: use `await trader.{method}(order)`"
            )
        return self._actions

    def _take_time(self, found: Json) -> None:
        is_entry = found.get("event") in ("ACCEPTED", "REJECTED")
        if "timestamp" in found or (is_entry and self.time is None):
            self.time = time_of(found)

    def _take(self, found: Json) -> None:
        triggered, waits_for = found.get("triggered", False), found.get("waitsFor", "")
        if self.triggered and not triggered:  # only the events that change them have these fields
            is_moved = found.get("event") == "REPLACED" and found["price"] != self.raw["price"]
            stays = found["status"] in ("OPEN", "PARTIALLY_FILLED") and not is_moved
            triggered, waits_for = True, self.waits_for if stays else ""
        self._take_time(found)
        # One update of the dictionary, so that another thread sees no half of a change.
        vars(self).update(
            id=found["orderId"],
            client_order_id=found["clientOrderId"],
            symbol=found["symbol"],
            side=found["side"].lower(),
            type=(found.get("orderType") or found["type"]).lower(),
            time_in_force=found["timeInForce"].lower(),
            quantity=found["quantity"],
            price=decimal_or_none(found["price"]),
            stop_price=decimal_or_none(found.get("stopPrice")),
            status=_name(found["status"]),
            filled=found["filledQty"],
            average_price=Decimal(found["avgPrice"]) if found["filledQty"] else None,
            reason=found.get("reason", ""),
            triggered=triggered,
            waits_for=waits_for,
            session=found.get("session", ""),
            linked_ids=[
                each
                for each in (found.get("link") or {}).get("orderIds", ())
                if each != found["orderId"]
            ],
            sequence=found["sequence"],
            raw=found,
        )


class Update(NamedTuple):
    """An event of an order, such as "accepted", "executed", "replaced", "canceled" or "busted".

    `status`, `quantity`, `price` and `filled` are those right after the event, while `order` stays
    up to date. `fill` is the execution that the event reports or busts. `updates(after=position)`
    continues behind it; with one partition that is its `sequence`.
    """

    sequence: int
    time: datetime
    event: str
    order: Order
    status: str
    quantity: int
    price: Decimal | None
    filled: int
    fill: Fill | None
    position: int | str = 0

    def __repr__(self) -> str:
        fill = f" {self.fill.quantity} at {self.fill.price}" if self.fill else ""
        return f"<Update {self.sequence}: order {self.order.id} {self.event}{fill}; {self.status}>"


class Orders:
    """One object for each order that is open, has closed recently, or is still in use."""

    def __init__(self) -> None:
        self.actions: Actions | None = None
        self.open: dict[str, Order] = {}
        self._all = WeakValueDictionary[str, Order]()
        self._closed = deque[Order](maxlen=CLOSED_ORDERS_KEPT)

    def __contains__(self, order: Order) -> bool:
        return self._all.get(order.id) is order

    def forget_closed(self) -> None:
        """An exchange that has lost events may use their order IDs again."""
        self._closed.clear()
        self._all = WeakValueDictionary(self.open)

    def take(self, found: Json, *, overrules: bool = False) -> Order:
        """Take a state of an order, unless a later one is known and this does not overrule it."""
        order = self._all.get(found["orderId"])
        if order is None:
            order = self._all[found["orderId"]] = Order(found, self.actions)
        elif overrules or found["sequence"] >= order.sequence:
            order._take(found)
        else:
            order._take_time(found)
        if order.is_open:
            self.open[order.id] = order
        elif self.open.pop(order.id, None):
            self._closed.append(order)
        return order

    def take_update(self, message: Json) -> Update:
        """Take the next message of the stream, with its fill."""
        order = self._all.get(message["orderId"]) or self.take(message)
        update = _update(message, order)
        if (fill := update.fill) and update.event == "busted":
            # Fills at other venues have no trade_id.
            void = [each for each in order.fills if _same(each, fill)][-1:]
            order.fills = [each for each in order.fills if not (void and each is void[0])]
        elif fill:
            order.fills.append(fill)
        self.take(message)  # after the fill, so a thread that sees "filled" sees all fills
        return update

    def old_update(self, message: Json) -> Update:
        """An update of the past, which changes no order. If its order is not known, the update has
        an object of its own with the state of that time."""
        return _update(message, self._all.get(message["orderId"]) or Order(message, self.actions))


def _same(one: Fill, other: Fill) -> bool:
    facts = [(each.trade_id, each.quantity, each.price) for each in (one, other)]
    return facts[0] == facts[1]


def _update(message: Json, order: Order) -> Update:
    shares = message.get("lastQty")
    return Update(
        *(message["sequence"], time_of(message), _name(message["event"]), order),
        *(_name(message["status"]), message["quantity"], decimal_or_none(message["price"])),
        message["filledQty"],
        fill_of(message, shares, message["lastPrice"]) if shares else None,
        message["sequence"],
    )


def _name(text: str) -> str:
    return "canceled" if text == "CANCELLED" else text.lower()
