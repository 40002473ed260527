"""The capacity and the parties of an order, which regulators ask for and no rule reads.

The gateways put them into the order's memo, which OrderAccepted and OrderRejected repeat. The
answer to a FIX replace or cancel repeats that of its request. The state machine therefore copies a
few bytes and keeps nothing. A memo starts with a letter:

    F   the fields of FIX_TAGS in a request, as they were sent
    O   an OUCH Enter Order from Time in Force on
    S   the source of a web order (oms/sources.py)
"""

from __future__ import annotations

from typing import Final, NamedTuple

FIX_MEMO: Final = b"F"
LONGEST_FIX_MEMO: Final = 1_024
RESENT_MEMO: Final = b"F97=Y\x01"
"""Replaces the letter if an order has PossResend(97) or PossDupFlag(43): oms/trading/repeats.py."""

_CAPACITY, _RULE_80A, _RESTRICTIONS = 528, 47, 529
_PARTY_ID, _SOURCE, _ROLE, _SUB_ID, _SUB_ID_TYPE = 448, 447, 452, 523, 803
_ORIGINATION, _ATTRIBUTE_TYPE, _ATTRIBUTE_VALUE = 1724, 2594, 2595
_ROLES_OF_FIX42: Final = {76: 1, 109: 3, 439: 4, 440: 83}
"""The PartyRole(452) of ExecBroker, ClientID, ClearingFirm and ClearingAccount."""
FIX_TAGS: Final = frozenset(
    (_CAPACITY, _RULE_80A, _RESTRICTIONS, _PARTY_ID, _SOURCE, _ROLE, _SUB_ID, _SUB_ID_TYPE)
) | frozenset((*_ROLES_OF_FIX42, _ORIGINATION, _ATTRIBUTE_TYPE, _ATTRIBUTE_VALUE))

_OUCH_CAPACITY_AT: Final = 3
_OF_OUCH: Final = {"A": "agency", "P": "principal", "R": "riskless_principal", "O": "other"}
_OF_BOTH: Final = {"A": "agency", "P": "principal", "I": "individual", "W": "agent_for_member"}
_OF_FIX: Final = _OF_BOTH | {"G": "proprietary", "R": "riskless_principal", "M": "mixed"}


class OrderParty(NamedTuple):
    """One entry of Parties. `role` is a PartyRole(452) and `source` a PartyIDSource(447), or 0 and
    "" if the client has left them out. `sub_ids` are pairs of PartySubID(523) and its type."""

    id: str
    source: str = ""
    role: int = 0
    sub_ids: tuple[tuple[str, int], ...] = ()


class Attribution(NamedTuple):
    """`capacity` is "" if the client has stated none. `restrictions` is OrderRestrictions(529),
    `origination` is OrderOrigination(1724) or 0, and `attributes` are the OrderAttributeType(2594)
    of the entries whose value is not N."""

    capacity: str = ""
    restrictions: str = ""
    parties: tuple[OrderParty, ...] = ()
    origination: int = 0
    attributes: tuple[int, ...] = ()


def attribution_of(memo: bytes) -> Attribution:
    """Read the memo of an event. One that starts with another letter gives an empty result."""
    if memo[:1] == b"O":
        code = memo[_OUCH_CAPACITY_AT : _OUCH_CAPACITY_AT + 1].decode("latin-1")
        return Attribution(_OF_OUCH.get(code, ""))
    capacity = restrictions = ""
    parties: list[OrderParty] = []
    origination, attributes = 0, list[int]()
    last_tag = 0
    for field in memo[1:].decode("latin-1").split("\x01") if memo[:1] == FIX_MEMO else ():
        text, _, value = field.partition("=")
        tag = _number(text)
        if tag == _CAPACITY:
            capacity = _OF_FIX.get(value, value)
        elif tag == _RULE_80A:
            capacity = _OF_BOTH.get(value, f"rule80a_{value}")
        elif tag == _RESTRICTIONS:
            restrictions = value
        elif tag == _ORIGINATION:
            origination = _number(value[:9])
        elif tag == _ATTRIBUTE_TYPE:
            attributes.append(_number(value[:9]))
        elif tag == _ATTRIBUTE_VALUE:
            if value == "N" and last_tag == _ATTRIBUTE_TYPE:
                attributes.pop()
        elif tag == _PARTY_ID or tag in _ROLES_OF_FIX42:
            parties.append(OrderParty(value, role=_ROLES_OF_FIX42.get(tag, 0)))
        elif parties:
            parties[-1] = _with_field(parties[-1], tag, value)
        last_tag = tag
    return Attribution(capacity, restrictions, tuple(parties), origination, tuple(attributes))


def _with_field(party: OrderParty, tag: int, value: str) -> OrderParty:
    if tag == _SOURCE:
        return party._replace(source=value)
    if tag == _ROLE:
        return party._replace(role=_number(value))
    if tag == _SUB_ID:
        return party._replace(sub_ids=(*party.sub_ids, (value, 0)))
    if tag == _SUB_ID_TYPE and party.sub_ids:
        *others, (sub_id, _) = party.sub_ids
        return party._replace(sub_ids=(*others, (sub_id, _number(value))))
    return party


def _number(text: str) -> int:
    return int(text) if text.isascii() and text.isdigit() else 0
