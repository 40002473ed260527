"""The fields that describe an order and that no rule reads: capacity, parties, references.

The gateways put them into the order's memo, which OrderAccepted and OrderRejected repeat. The
answer to a FIX replace or cancel repeats the memo of its request. A memo starts with a letter:

    F   the describing fields of a FIX request, as they were sent
    O   an OUCH Enter Order from Time in Force on
    S   the source of a web order (oms/sources.py)

Each report of a FIX order returns these fields. So the order keeps the memo of its entry as its
*echo*, and all its later events end with it. A replace changes the fields that it has.
"""

from __future__ import annotations

import re
from collections import Counter
from typing import Final, NamedTuple

from replicated_exchange.oms.version import Rules

FIX_MEMO: Final = b"F"
LONGEST_FIX_MEMO: Final = 1_024
RESENT_MEMO: Final = b"F97=Y\x01"
"""Replaces the letter if an order has PossResend(97) or PossDupFlag(43): oms/trading/repeats.py."""

_FIELD: Final = re.compile(rb"[^\x01]*\x01")
_TAG: Final = re.compile(rb"([0-9]{1,9})=")
_FIRST_USER_DEFINED: Final = 5_000
_CAPACITY, _RULE_80A, _RESTRICTIONS = 528, 47, 529
_PARTY_ID, _SOURCE, _ROLE, _SUB_ID, _SUB_ID_TYPE = 448, 447, 452, 523, 803
_ORIGINATION, _ATTRIBUTE_TYPE, _ATTRIBUTE_VALUE = 1724, 2594, 2595
_ROLES_OF_FIX42: Final = {76: 1, 109: 3, 439: 4, 440: 83}
"""The PartyRole(452) of ExecBroker, ClientID, ClearingFirm and ClearingAccount."""
_ATTRIBUTED: Final = frozenset(
    (_CAPACITY, _RULE_80A, _RESTRICTIONS, _PARTY_ID, _SOURCE, _ROLE, _SUB_ID, _SUB_ID_TYPE)
) | frozenset((*_ROLES_OF_FIX42, _ORIGINATION, _ATTRIBUTE_TYPE, _ATTRIBUTE_VALUE))
_OF_NO_RECORD: Final = frozenset((97, 453, 802, 2593))
"""The mark of RESENT_MEMO, and the counts of the groups that an Attribution has."""

_GROUPS: Final = {
    78: (79, 80, 467, 524, 525, 538, 539, 545, 661, 736, 804, 805),
    453: (447, 448, 452, 523, 802, 803, 2376),
    454: (455, 456),
    768: (769, 770, 771),
    864: (865, 866, 867, 868),
    957: (958, 959, 960),
    1868: (1869, 1870),
    2593: (2594, 2595),
}
GROUP_OF: Final = {member: count for count, members in _GROUPS.items() for member in members}
"""The tag of each field in a repeating group -> the tag that counts its outermost entries. This is
part of the rules, and native/src/rules/echoes.c has a copy."""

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


def echo_of(memo: bytes, rules: Rules, before: bytes = b"") -> bytes:
    """The echo of an order after a request with this memo. `before` is its echo so far, which is
    dropped if both are too long together."""
    if memo[:1] != FIX_MEMO or not rules.orders_keep_their_echo:
        return before
    echo = merged(before, memo) if before else memo
    return echo if len(echo) <= LONGEST_FIX_MEMO else memo


def merged(earlier: bytes, later: bytes) -> bytes:
    """The fields of one FIX memo, but for those that a later one has, and then the later one's. A
    group is replaced as a whole."""
    fields = _FIELD.findall(earlier, 1)
    old, new = [*map(_part_of, fields)], [*map(_part_of, _FIELD.findall(later, 1))]
    replaced = {*new, *_custom_group(old, new)}
    kept = [field for field, part in zip(fields, old, strict=True) if part not in replaced]
    return FIX_MEMO + b"".join(kept) + later[1:]


def _custom_group(old: list[int], new: list[int]) -> list[int]:
    """The user-defined tags among `old`, if `new` may replace a group of them. A repeated tag shows
    that there is a group, but only the member knows where it starts and ends."""
    old, new = ([tag for tag in each if tag >= _FIRST_USER_DEFINED] for each in (old, new))
    has_group = len(set(old)) < len(old) or len(set(new)) < len(new)
    return old if has_group and not set(old).isdisjoint(new) else []


def _part_of(field: bytes) -> int:
    """The tag of a field, or that of its group. It is 0 for a field that has none."""
    found = _TAG.match(field)
    tag = int(found[1]) if found else 0
    return GROUP_OF.get(tag, tag)


def fields_in(memo: bytes) -> list[tuple[int, str]]:
    """The (tag, value) of each field in a FIX memo. Other memos have none."""
    if memo[:1] != FIX_MEMO:
        return []
    fields = (field.partition("=") for field in memo[1:].decode("latin-1").split("\x01") if field)
    return [(_number(tag), value) for tag, _, value in fields]


def names_a_role(memo: bytes) -> bool:
    """Whether a FIX memo has Parties. Those of a replace or a cancel are recorded apart."""
    return b"\x01452=" in memo


def further_fields(memo: bytes) -> dict[str, str]:
    """The fields of a FIX memo that `attribution_of` does not read, by their tags. A tag that is
    repeated, as in a group, has the keys "79", "79#2" and so on."""
    found: dict[str, str] = {}
    counts = Counter[int]()
    for tag, value in fields_in(memo):
        if tag and tag not in _ATTRIBUTED and tag not in _OF_NO_RECORD:
            counts[tag] += 1
            found[f"{tag}#{counts[tag]}" if counts[tag] > 1 else str(tag)] = as_text(value)
    return found


def as_text(value: str) -> str:
    """FIX has no character set, and `value` has a character for each byte. Most engines that go
    beyond ASCII send UTF-8."""
    try:
        return value.encode("latin-1").decode()
    except UnicodeDecodeError:
        return value


def attribution_of(memo: bytes) -> Attribution:
    """Read the memo of an event. One that starts with another letter gives an empty result."""
    if memo[:1] == b"O":
        code = memo[_OUCH_CAPACITY_AT : _OUCH_CAPACITY_AT + 1].decode("latin-1")
        return Attribution(_OF_OUCH.get(code, ""))
    capacity = restrictions = ""
    parties: list[OrderParty] = []
    origination, attributes = 0, list[int]()
    last_tag = 0
    for tag, value in fields_in(memo):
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
