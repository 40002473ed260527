"""A drop copy session for two FIX sessions, and its client."""

from __future__ import annotations

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp

READER = '\n[[drop_copy_sessions]]\ncomp_id = "RISK1"\nsessions = ["CLIENT1", "CLIENT2"]\n'


class Reader:
    """A client of the drop copy session."""

    def __init__(self, exchange) -> None:
        self.copies: list[FixMessage] = []
        self.client = FixClient(exchange.config.addresses.drop_copy, "RISK1", self._told)

    def _told(self, message: FixMessage, received_ns: int) -> None:
        self.copies.append(message)

    def told(self, comp_id: str) -> list[tuple[str | None, ...]]:
        return [facts_of(copy) for copy in self.copies if copy.get(115) == comp_id]


def facts_of(report: FixMessage) -> tuple[str | None, ...]:
    return tuple(report.get(tag) for tag in (17, 11, 150, 39, 32, 31, 14, 151))


def order(cl_ord_id: str, side: int) -> list[tuple[int, object]]:
    now = format_utc_timestamp(system.time_ns())
    terms = [(55, "AAPL"), (54, side), (38, 1), (40, 2), (44, "100.00"), (60, now)]
    return [(11, cl_ord_id), *terms]
