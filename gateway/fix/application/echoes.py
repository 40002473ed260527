"""Returns the kept fields of an order (order_fields.py) in its reports.

An engine rejects a report with a field or a value that its dictionary lacks, and the reader may
have another version than the order had, as a drop copy does. So a session gets only what the
standard report of its version can carry. A session with custom tags also gets those, the fields
that it can only send because it is tolerant, and every value.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Final

from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.order_fields import LIST_ID, NOT_KEPT, TEXT
from replicated_exchange.oms.attribution import GROUP_OF, fields_in
from replicated_exchange.protocols.fix import encode_body
from replicated_exchange.protocols.fix_tables import parse_layout, tags_of
from replicated_exchange.protocols.fix_tolerance import order_layout
from replicated_exchange.protocols.fix_validation import FixDictionary

EXECUTION_REPORT: Final = "8"
_OF_THE_EXCHANGE: Final = frozenset((TEXT, 12, 13, 479))
"""In a report, Text and the fields of a commission say what the exchange has to say."""
_GROUPS: Final = frozenset(GROUP_OF.values())
_NO_PARTY_IDS, _PARTY_ID = 453, 448
_PARTY_ID_SOURCE, _PARTY_ROLE, _PARTY_SUB_ID_TYPE = 447, 452, 803
CODES_OF_PARTIES: Final = (_PARTY_ID_SOURCE, _PARTY_ROLE, _PARTY_SUB_ID_TYPE)
"""An order may have any value in these fields, because regulators keep adding codes."""
_PARTY_ID_SOURCES: Final = frozenset("123456789ABCDEFGHI")
_UNASSIGNED_ROLE: Final = 23

type _Field = tuple[int, str]


def echo_text(memo: bytes, dialect: Dialect, msg_type: str = EXECUTION_REPORT) -> str:
    """The fields of a memo in a report."""
    return encode_body(echoed_fields(memo, dialect, msg_type)) if memo else ""


def echoed_fields(memo: bytes, dialect: Dialect, msg_type: str) -> list[_Field]:
    """They keep their sequence, because a group of custom tags depends on it. Only the standard's
    groups move behind the custom tags, which an engine would otherwise read as their members."""
    fields = fields_in(memo)
    # A gateway of release 0.5 leaves out the count of a group.
    tags = {tag for tag, _ in fields}
    fields = [(tag, value) for tag, value in fields if _part(tag) in tags]
    custom_tags = dialect.custom_tags
    if custom_tags:
        known = tolerant_echoes(dialect.dictionary, msg_type)
        custom = [tag for tag, _ in fields if tag not in known and custom_tags.has(tag)]
        if not dialect.reads_own_orders and len(set(custom)) < len(custom):
            custom = []  # an engine would reject the report for the repeated tag
        fields = [(tag, value) for tag, value in fields if tag in known or tag in custom]
        return sorted(fields, key=lambda field: bool(custom) and _part(field[0]) in _GROUPS)
    known = standard_echoes(dialect.dictionary, msg_type)

    def fits(field: _Field) -> bool:
        return field[0] in known and _is_standard(*field, dialect)

    fields = _with_fitting_parties(fields, fits)
    unfit = {_part(field[0]) for field in fields if not fits(field)}
    return [(tag, value) for tag, value in fields if _part(tag) not in unfit]


def _with_fitting_parties(fields: list[_Field], fits: Callable[[_Field], bool]) -> list[_Field]:
    """Leave out each party that has an unfit field. The others are complete without it."""
    parties: list[list[int]] = []
    for place, (tag, _) in enumerate(fields):
        if tag == _PARTY_ID:
            parties.append([])
        if parties and GROUP_OF.get(tag) == _NO_PARTY_IDS:
            parties[-1].append(place)
    unfit = [party for party in parties if not all(fits(fields[place]) for place in party)]
    if len(unfit) in (0, len(parties)):
        return fields
    left_out, count = set().union(*unfit), str(len(parties) - len(unfit))
    return [
        (tag, count if tag == _NO_PARTY_IDS else value)
        for place, (tag, value) in enumerate(fields)
        if place not in left_out
    ]


def _part(tag: int) -> int:
    """The tag, or that of its group, which is echoed as a whole or not at all."""
    return GROUP_OF.get(tag, tag)


@cache
def standard_echoes(dictionary: FixDictionary, msg_type: str) -> frozenset[int]:
    """The kept fields for which a report of this version has a place."""
    of_orders = tags_of(order_layout()) - NOT_KEPT - _OF_THE_EXCHANGE
    return _tags_in(dictionary, msg_type) & (of_orders | {LIST_ID})


@cache
def tolerant_echoes(dictionary: FixDictionary, msg_type: str) -> frozenset[int]:
    """Also those that an order of this version cannot have."""
    own = _tags_in(dictionary, "D") | _tags_in(dictionary, "G")
    foreign = tags_of(order_layout()) - own - NOT_KEPT - _OF_THE_EXCHANGE
    known = standard_echoes(dictionary, msg_type) | foreign
    return frozenset(tag for tag in known if _part(tag) in known)


def is_examined(tag: int, dialect: Dialect) -> bool:
    """Whether the value of a field decides if it is echoed."""
    is_coded = tag in dialect.dictionary.enumerations or tag in CODES_OF_PARTIES
    return is_coded and not dialect.custom_tags


def _is_standard(tag: int, value: str, dialect: Dialect) -> bool:
    if tag == _PARTY_ID_SOURCE:
        return value in _PARTY_ID_SOURCES
    if tag in (_PARTY_ROLE, _PARTY_SUB_ID_TYPE):
        role, sub_id_type = dialect.highest_party_codes
        code = int(value) if value.isdigit() and value == value.lstrip("0") else 0
        if tag == _PARTY_ROLE:
            return 1 <= code <= role and code != _UNASSIGNED_ROLE
        return 1 <= code <= sub_id_type
    codes = dialect.dictionary.enumerations.get(tag)
    return codes is None or all(each in codes for each in value.split(" "))


def _tags_in(dictionary: FixDictionary, msg_type: str) -> frozenset[int]:
    return tags_of(parse_layout(dictionary.tables.messages[msg_type]))
