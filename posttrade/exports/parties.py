"""Who stands behind an order: from its own fields, its session's defaults and the short codes."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import lru_cache
from typing import Final, NamedTuple, TypeAlias

from oms.identifiers import lei_problem
from oms.state.identifiers import Identifiers
from posttrade.exports.records import Origin

ROLES: Final = {"client": 3, "decision": 122, "execution": 12}
"""The PartyRole(452) of each party that RTS 24 names."""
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
    "unknown" for a code that is not registered, and "" if the order names nobody."""

    kind: str = ""
    value: str = ""


class Parties(NamedTuple):
    """`capacity` is one of oms.identifiers.CAPACITIES, or ""."""

    capacity: str
    is_direct_access: bool
    is_market_making: bool
    client: Identity
    decision: Identity
    execution: Identity


FindCode: TypeAlias = Callable[[str, str, int], Identity | None]
"""Takes a firm, a short code and a date."""


class Directory:
    """Defaults and short codes count as they were on the day on which an order was entered."""

    def __init__(self, identifiers: Identifiers, find_code: FindCode) -> None:
        self.value = lru_cache(maxsize=65_536)(identifiers.value)
        self._find_code = find_code
        self._parties = lru_cache(maxsize=16_384)(self._find_parties)

    def parties(self, origin: Origin) -> Parties:
        return self._parties(origin.day, origin.session, origin.firm, *origin[8:])

    def _find_parties(
        self,
        day: int,
        session: str,
        firm: str,
        capacity: str,
        parties: str,
        restrictions: str,
        origination: int,
        attributes: str,
    ) -> Parties:
        def default(field: str) -> str:
            return self.value("session", session, field, day)

        flags = attributes.split()
        stated = {each["role"]: each for each in json.loads(parties or "[]")}

        def identity(role: str) -> Identity:
            party = stated.get(ROLES[role], {"id": default(role), "source": _SHORT_CODE_SOURCE})
            code, source = party["id"], party["source"]
            if not code:
                return Identity()
            if source == _LEI_SOURCE and not lei_problem(code):
                return Identity("lei", code)
            if code in RESERVED_CODES:
                return Identity(RESERVED_CODES[code])
            if (found := self._find_code(firm, code, day)) is not None:
                return found
            names_algorithm = role != "client" and _ALGORITHMIC in flags
            if names_algorithm and source != _SHORT_CODE_SOURCE and is_algorithm_id(code):
                return Identity("algorithm", code)
            return Identity("unknown", code)

        return Parties(
            _CAPACITIES.get(capacity) or default("capacity"),
            origination == _DIRECT_ACCESS if origination else default("direct_access") == "yes",
            _LIQUIDITY_PROVISION in flags
            or _MARKET_MAKER in restrictions.split()
            or default("market_making") == "yes",
            *map(identity, ROLES),
        )


def is_algorithm_id(text: str) -> bool:
    return 0 < len(text) <= 50 and text.isascii() and text.isprintable()
