"""Who stands behind an order: from its own fields, its session's defaults and the short codes."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.oms.identifiers import lei_problem
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.posttrade.exports.records import ROLES, Origin, Request, stated_parties

LIQUIDATION: Final = "LIQUIDATION"
"""The word that marks an order of the exchange itself."""
RESERVED_CODES: Final = {"0": "none", "1": "aggregated", "2": "pending", "3": "by_client"}
"""The short codes that mean the same for every firm, and the kinds of their identities."""
_LEI_SOURCE, _SHORT_CODE_SOURCE = "N", "P"
_DIRECT_ACCESS: Final = 5
_LIQUIDITY_PROVISION, _ALGORITHMIC = "2", "4"
_MARKET_MAKER: Final = "5"
_CAPACITIES: Final = {
    **dict.fromkeys(("agency", "agent_for_member", "individual"), "agency"),
    **dict.fromkeys(("principal", "proprietary"), "principal"),
    "riskless_principal": "riskless_principal",
}


class Identity(NamedTuple):
    """`kind` is lei, national_id, passport, concat, algorithm, or one of RESERVED_CODES. It is
    "unknown" for a code that is not registered, "erased" after an erasure, and "" if the order
    names nobody."""

    kind: str = ""
    value: str = ""
    code: str = ""


_OF_THE_EXCHANGE: Final = Identity("algorithm", f"EXCHANGE-{LIQUIDATION}")


class Parties(NamedTuple):
    """`capacity` is one of oms.identifiers.CAPACITIES, or ""."""

    capacity: str
    is_direct_access: bool
    is_market_making: bool
    client: Identity
    decision: Identity
    execution: Identity


FindCode: TypeAlias = Callable[[str, str, int, int], Identity | None]
"""Takes a firm, a short code, a date and a time of that date."""


class Directory:
    """Defaults and short codes count as they were when the member sent them. The defaults of a
    session apply only to orders that the session has sent, and whose own fields are known."""

    def __init__(self, identifiers: Identifiers, find_code: FindCode) -> None:
        self.value = lru_cache(maxsize=65_536)(identifiers.value)
        self._find_code = find_code

    def parties(self, origin: Origin) -> Parties:
        if origin.is_forced:
            lei = self.value("firm", origin.firm, "lei", origin.day)
            client = Identity("lei", lei) if lei else Identity()
            return Parties("agency", False, False, client, _OF_THE_EXCHANGE, _OF_THE_EXCHANGE)

        def default(field: str) -> str:
            return self.value("session", origin.session, field, origin.day) * origin.is_whole

        def identity(role: str, request: Request | None) -> Identity:
            sent = request or origin
            code, source = stated_parties(sent.parties).get(ROLES[role]) or (
                default(role),
                _SHORT_CODE_SOURCE,
            )
            if not code:
                return Identity()
            if source == _LEI_SOURCE and not lei_problem(code):
                return Identity("lei", code)
            if code in RESERVED_CODES:
                return Identity(RESERVED_CODES[code])
            if (found := self._find_code(origin.firm, code, sent.day, sent.time_ns)) is not None:
                return found
            names_algorithm = role != "client" and _ALGORITHMIC in sent.attributes.split()
            if names_algorithm and source != _SHORT_CODE_SOURCE and is_algorithm_id(code):
                return Identity("algorithm", code)
            return Identity("unknown", code=code)

        origination = origin.origination
        return Parties(
            _CAPACITIES.get(origin.capacity) or default("capacity"),
            origination == _DIRECT_ACCESS if origination else default("direct_access") == "yes",
            _LIQUIDITY_PROVISION in origin.attributes.split()
            or _MARKET_MAKER in origin.restrictions.split()
            or default("market_making") == "yes",
            identity("client", None),
            identity("decision", origin.decision),
            identity("execution", origin.execution),
        )


def is_algorithm_id(text: str) -> bool:
    return 0 < len(text) <= 50 and text.isascii() and text.isprintable()
