"""Follow the instructions of `exchange sim certify`, with any FIX engine.

    follower = Follower()
    def on_application_message(fields):     # tag -> value, as the engine delivers them
        if request := follower.take(fields):
            engine.send(*request)           # MsgType, and a list of (tag, value)

This class keeps its own books, so it certifies only the engine's session layer. To certify your
own books too, let `filled` and `open_shares` read them.
"""

import uuid
from collections import Counter
from collections.abc import Mapping
from datetime import UTC, datetime

type Request = tuple[str, list[tuple[int, str]]]

BUY, SELL = "1", "2"


class Follower:
    def __init__(self) -> None:
        self.filled = Counter[str]()
        self.open_shares = Counter[str]()
        self._orders: dict[str, list[tuple[int, str]]] = {}
        self._exec_ids: set[str] = set()

    def take(self, fields: Mapping[int, str]) -> Request | None:
        """Process an application message, and return the request that it asks for."""
        if fields[35] == "8":
            self.book(fields)
        elif fields[35] == "B" and fields[148].startswith("certify "):
            return self._follow(fields[148].removeprefix("certify "))
        return None

    def book(self, report: Mapping[int, str]) -> None:
        if report[17] not in self._exec_ids:  # a copy with PossResend(97) has the same ExecID
            self._exec_ids.add(report[17])
            order = report.get(41, report[11])
            self.filled[order] += int(report.get(32, 0))
            self.open_shares[order] = int(report[151])

    def _follow(self, instruction: str) -> Request:
        action, _, terms = instruction.partition(" ")
        if action == "cancel":
            return "F", [(41, terms), *_new_request(), *self._orders[terms]]
        symbol, price, rest = terms.split(" ", 2)
        if action == "buy":
            return self._order(symbol, BUY, int(rest), price)
        if action == "sell-filled":
            return self._order(symbol, SELL, self.filled[rest], price)
        total, _, order = rest.partition(" ")  # top-up
        return self._order(symbol, BUY, int(total) - self.open_shares[order], price)

    def _order(self, symbol: str, side: str, quantity: int, price: str) -> Request:
        request, terms = _new_request(), [(55, symbol), (54, side), (38, str(quantity))]
        cl_ord_id = dict(request)[11]
        self._orders[cl_ord_id], self.open_shares[cl_ord_id] = terms, quantity
        return "D", [*request, (21, "1"), *terms, (40, "2"), (44, price)]


def _new_request() -> list[tuple[int, str]]:
    return [(11, uuid.uuid4().hex[:12]), (60, f"{datetime.now(UTC):%Y%m%d-%H:%M:%S}")]
