"""The requests of `exchange dev bench web`, and the answers that they must get.

Requests are numbered from 0, and two accounts send them in turn.
"""

from __future__ import annotations

import json
import random
import re
import secrets
import uuid
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final, NamedTuple

from replicated_exchange.harness.bench.flow import (
    BUY,
    CYCLE,
    MIDDLE_PRICE,
    TAKEN_BY_A_CROSSING_ORDER,
    TICK,
    Flow,
    Kind,
    Step,
    opposite,
)
from replicated_exchange.harness.bench.web_readers import SHARES, SYMBOLS
from replicated_exchange.oms.price import format_price

ACCOUNTS: Final = ("ACC1", "ACC2")
_GTD_SHARE: Final = 0.10
_STOP_SHARE: Final = 0.05
"""Of the requests."""
_STOP_TICKS: Final = 100
"""From the middle price to a stop price. No trade of the flow reaches it."""
_STATE: Final = re.compile(rb'"orderId":"(\d+)".*"quantity":(\d+).*"status":"(\w+)"')
_ANSWERS: Final = {
    Kind.NEW: ("201", (b"OPEN", b"PARTIALLY_FILLED", b"FILLED")),
    Kind.CROSS: ("201", (b"FILLED",)),
    Kind.REPLACE: ("200", (b"OPEN",)),
    Kind.CANCEL: ("200", (b"CANCELLED",)),
}
"""The HTTP status, and the possible statuses of the order. An order of the other account may take
a new one in the same log entry."""


class WebRequest(NamedTuple):
    """`action` is that of the stream. `order_id` is "" for a new order, and `body` for a cancel."""

    action: str
    order_id: str
    body: str


class Pairs:
    """Only new orders. Two in a row trade with each other."""

    def __init__(self) -> None:
        self.open_orders: int | None = None
        """How many orders must be open once all requests are answered; None if that is unknown."""
        self._run = secrets.token_hex(4)

    def needs(self, number: int) -> Sequence[int]:
        """The requests whose answers a client waits for before it sends this one."""
        return ()

    def request(self, number: int) -> WebRequest:
        """The request with this number."""
        order = {
            "symbol": SYMBOLS[number // 2 % len(SYMBOLS)],
            "side": ("SELL", "BUY")[number % 2],
            "quantity": SHARES,
            "price": "100.00",
            "clientOrderId": self._name(number),
        }
        return WebRequest("enter", "", json.dumps(order))

    def check(self, number: int, status: str, body: bytes) -> str:
        """Take the answer to a request. Return what is wrong with it, or ""."""
        return "" if status == "201" else f"were answered {status!r}"

    def _name(self, number: int) -> str:
        return f"{self._run}-{number:020}"


class Mix(Pairs):
    """The cycle of flow.py for each account. In a real market, client order IDs are UUIDs, and some
    of the orders that are canceled later are GTD orders or stops that wait."""

    def __init__(self, *, is_real: bool) -> None:
        super().__init__()
        self.open_orders = 0
        self._is_real = is_real
        self._flows = [Flow(account, SYMBOLS) for account in ACCOUNTS]
        self._taken = [_taken_by_crossing(flow) for flow in self._flows]
        self._terms = [_special_terms(flow) if is_real else {} for flow in self._flows]
        self._order_ids: dict[int, str] = {}
        """By the request that has entered or last changed the order."""

    def needs(self, number: int) -> Sequence[int]:
        own, account = divmod(number, len(ACCOUNTS))
        place = own % CYCLE
        step = self._flows[account].steps[place]
        places = self._taken[account].get(place, () if step.kind is Kind.NEW else (step.target,))
        return [number - (place - earlier) * len(ACCOUNTS) for earlier in places]

    def request(self, number: int) -> WebRequest:
        own, account = divmod(number, len(ACCOUNTS))
        step = self._flows[account].step(own)
        values = {"quantity": step.quantity, "price": format_price(step.price)}
        if step.kind in (Kind.NEW, Kind.CROSS):
            order = {"symbol": step.symbol, "side": "BUY" if step.side == BUY else "SELL"}
            terms = self._terms[account].get(own % CYCLE, {})
            body = {**order, **values, **terms, "clientOrderId": self._name(number)}
            return WebRequest("enter", "", json.dumps(body))
        order_id = self._order_ids.pop(self.needs(number)[0], "0")
        if step.kind is Kind.CANCEL:
            return WebRequest("cancel", order_id, "")
        body = {**values, "clientOrderId": self._name(number)}
        return WebRequest("replace", order_id, json.dumps(body))

    def check(self, number: int, status: str, body: bytes) -> str:
        own, account = divmod(number, len(ACCOUNTS))
        step = self._flows[account].step(own)
        expected, states = _ANSWERS[step.kind]
        if status != expected or (found := _STATE.search(body)) is None:
            return f"of the kind {step.kind.value} were answered {status!r}"
        order_id, quantity, state = found.groups()
        if state not in states or step.quantity not in (0, int(quantity)):
            return f"of the kind {step.kind.value} left {int(quantity)} shares {state.decode()}"
        if step.kind in (Kind.NEW, Kind.REPLACE) and not _is_near(step):
            self._order_ids[number] = order_id.decode()
        opened = {Kind.NEW: 1, Kind.CANCEL: -1, Kind.CROSS: -TAKEN_BY_A_CROSSING_ORDER}
        self.open_orders = (self.open_orders or 0) + opened.get(step.kind, 0)
        return ""

    def _name(self, number: int) -> str:
        return str(uuid.uuid4()) if self._is_real else super()._name(number)


FLOWS: Final[dict[str, Callable[[], Pairs]]] = {
    "pairs": Pairs,
    "plain": partial(Mix, is_real=False),
    "market": partial(Mix, is_real=True),
}


def _is_near(step: Step) -> bool:
    return abs(step.price - MIDDLE_PRICE) == TICK


def _taken_by_crossing(flow: Flow) -> dict[int, Sequence[int]]:
    """By the place of each crossing order in the cycle, those of the orders that it can take."""
    resting: defaultdict[tuple[str, str], deque[int]] = defaultdict(deque)
    taken: dict[int, Sequence[int]] = {}
    for place, step in enumerate(flow.steps):
        if step.kind is Kind.CROSS:
            others = resting[step.symbol, opposite(step.side)]
            taken[place] = [others.popleft() for _ in range(TAKEN_BY_A_CROSSING_ORDER)]
        elif step.kind is Kind.NEW and _is_near(step):
            resting[step.symbol, step.side].append(place)
    return taken


def _special_terms(flow: Flow) -> dict[int, dict[str, Any]]:
    """By their place in the cycle, the further fields of GTD orders and stops."""
    deep = [
        place
        for place, step in enumerate(flow.steps)
        if step.kind is Kind.NEW and not _is_near(step)
    ]
    counts = Counter(GTD=round(_GTD_SHARE * CYCLE), STOP=round(_STOP_SHARE * CYCLE))
    places = random.Random(0).sample(deep, counts.total())
    terms: dict[int, dict[str, Any]] = {}
    for place, kind in zip(places, counts.elements(), strict=True):
        if kind == "GTD":
            expires = datetime.now(UTC) + timedelta(hours=2, seconds=place)
            terms[place] = {"timeInForce": "GTD", "expireTime": f"{expires:%Y-%m-%dT%H:%M:%SZ}"}
        else:
            ticks = _STOP_TICKS if flow.steps[place].side == BUY else -_STOP_TICKS
            stop_price = format_price(MIDDLE_PRICE + ticks * TICK)
            terms[place] = {"type": "STOP_LIMIT", "stopPrice": stop_price}
    return terms
