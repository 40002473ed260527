"""Validates a FIX message against a dictionary: data types, message layouts, session-level rejects.

A message with the same tags as an earlier valid one takes one short loop over its values. Any other
is checked field by field, in wire order, to name the first error. The dictionaries are in
protocols/fix_dictionary.py.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.protocols.fix import (
    MAX_LEARNED_FIELDS,
    FixMessage,
    LongMessage,
    parse_utc_timestamp,
)
from replicated_exchange.protocols.fix_fields import FIELDS, MESSAGES
from replicated_exchange.protocols.fix_tables import (
    LayoutField,
    VersionTables,
    parse_layout,
    parse_tag_ranges,
)

Check = Callable[[str], object]
"""True when a value is well-formed (ASCII is checked for the whole message at once)."""

MULTIPLE_VALUES: Final = "MULTIPLEVALUESTRING"
"""The type of a field that holds several values of its list, separated by single blanks."""

_FLOAT: Final = re.compile(r"-?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)").fullmatch
_DECIMAL_TYPES: Final = ("FLOAT", "QTY", "PRICE", "PRICEOFFSET", "AMT", "PERCENTAGE")
_WHOLE: Final = "a whole number of at most 10 digits"
_POSITIVE: Final = re.compile("[0-9]{1,10}").fullmatch
_WORD: Final = re.compile(r"[!-~](?:[ -~]*[!-~])?").fullmatch
_MINUTE: Final = "(?:[01][0-9]|2[0-3]):[0-5][0-9]"
_SECOND: Final = r":(?:[0-5][0-9]|60)(?:\.[0-9]{3}(?:[0-9]{3}){0,3})?"


def _is_date(value: str) -> bool:
    return parse_utc_timestamp(f"{value}-00:00:00") is not None


def _is_timestamp(value: str) -> bool:
    return parse_utc_timestamp(value) is not None


TYPE_CHECKS: Final[dict[str, tuple[Check, str]]] = {
    "STRING": (str.isprintable, "printable characters"),
    "CHAR": (re.compile("[!-~]").fullmatch, "one character"),
    "BOOLEAN": (frozenset("YN").__contains__, "Y or N"),
    "INT": (re.compile("-?[0-9]{1,10}").fullmatch, _WHOLE),
    **dict.fromkeys(("LENGTH", "SEQNUM", "NUMINGROUP"), (_POSITIVE, _WHOLE)),
    "DAYOFMONTH": (re.compile("0?[1-9]|[12][0-9]|3[01]").fullmatch, "a day of a month"),
    **dict.fromkeys(_DECIMAL_TYPES, (_FLOAT, "a decimal number")),
    "CURRENCY": (re.compile("[A-Z]{3}").fullmatch, "three capital letters"),
    "COUNTRY": (re.compile("[A-Z]{2}").fullmatch, "two capital letters"),
    "LANGUAGE": (re.compile("[a-z]{2}").fullmatch, "two lowercase letters"),
    "EXCHANGE": (_WORD, "a market code"),
    MULTIPLE_VALUES: (
        re.compile("[!-~]+(?: [!-~]+)*").fullmatch,
        "values separated by single spaces",
    ),
    "UTCTIMESTAMP": (_is_timestamp, "YYYYMMDD-HH:MM:SS[.sss]"),
    "UTCTIMEONLY": (re.compile(_MINUTE + _SECOND).fullmatch, "HH:MM:SS[.sss]"),
    "UTCDATEONLY": (_is_date, "YYYYMMDD"),
    "TZTIMEONLY": (
        re.compile(f"{_MINUTE}(?:{_SECOND})?(?:Z|[+-][0-9]{{2}}(?::[0-9]{{2}})?)?").fullmatch,
        "HH:MM[:SS][Z]",
    ),
    "LOCALMKTDATE": (_is_date, "YYYYMMDD"),
    "MONTHYEAR": (
        re.compile("[0-9]{4}(?:0[1-9]|1[0-2])(?:[0-3][0-9]|w[1-5])?").fullmatch,
        "YYYYMM[DD]",
    ),
    "DATA": (lambda value: True, "any bytes"),
}
"""Type -> (check, description of valid values)."""

FREE_TEXT: Final = frozenset((58, 148))
"""Text and Headline are free text, so any latin-1 character is accepted."""


def _one_of(values: str, type_name: str) -> Check:
    """The check of a field that has a list of values; `values` are separated by blanks."""
    allowed = frozenset(values.split())
    if type_name == MULTIPLE_VALUES:
        return lambda value: allowed.issuperset(value.split(" "))
    return allowed.__contains__


HEADER, BODY, TRAILER = range(3)

APPL_VER_ID: Final = 1128
_MESSAGE_NAMES: Final = dict(map(str.split, MESSAGES.split(",")))


class Group(NamedTuple):
    """A repeating group of one message. Its first field starts each entry; members may be groups
    themselves. `order`: tag -> place within an entry."""

    first_tag: int
    order: dict[int, int]
    required: tuple[int, ...]


class MessageRules(NamedTuple):
    """One message type, header and trailer included."""

    name: str
    required: tuple[int, ...]
    fields: dict[int, tuple[int, Check]]
    """Each field, also those inside of groups -> (section, check)."""
    top_level: frozenset[int]
    """The fields allowed outside repeating groups."""
    groups: dict[int, Group]
    """The tag that counts the entries -> the group."""
    shapes: dict[tuple[int, ...], tuple[tuple[int, Check], ...]]
    """Tags of valid messages -> the value checks that remain. Clients send few shapes."""


def _rules_of(
    msg_type: str, layouts: tuple[str, str, str], checks: dict[int, Check]
) -> MessageRules:
    """`layouts` are those of HEADER, BODY and TRAILER; `checks` has the strictest of each field."""
    rules = MessageRules(_MESSAGE_NAMES[msg_type], (), {}, frozenset(), {}, {})
    required: list[int] = []
    top_level: list[int] = []
    for section, layout in enumerate(map(parse_layout, layouts)):
        top_level += [field.tag for field in layout]
        if section != TRAILER:  # without a CheckSum(10) there is no message
            required += [field.tag for field in layout if field.is_required]
        for tag, _, members in _with_members(layout):
            rules.fields[tag] = section, checks[tag]
            if members:
                order = {member.tag: place for place, member in enumerate(members)}
                needed = tuple(member.tag for member in members if member.is_required)
                rules.groups[tag] = Group(members[0].tag, order, needed)
    assert len(set(top_level)) == len(top_level), f"{rules.name} has a field twice: {top_level}"
    return rules._replace(required=tuple(required), top_level=frozenset(top_level))


def _with_members(layout: Iterable[LayoutField]) -> Iterator[LayoutField]:
    """The fields, and those inside of the groups among them."""
    for field in layout:
        yield field
        yield from _with_members(field.members)


_MAX_SHAPES: Final = 256
_SESSION_REJECT_REASON: Final = 373
_IS_STRING: Final = TYPE_CHECKS["STRING"][0]


class SessionRejectReason(IntEnum):
    """SessionRejectReason(373) of FIX 4.4 and FIXT 1.1; `reject_reason` maps it to a version."""

    INVALID_TAG_NUMBER = 0
    REQUIRED_TAG_MISSING = 1
    TAG_NOT_DEFINED_FOR_MESSAGE = 2
    UNDEFINED_TAG = 3
    TAG_WITHOUT_VALUE = 4
    VALUE_OUT_OF_RANGE = 5
    INCORRECT_DATA_FORMAT = 6
    COMP_ID_PROBLEM = 9
    SENDING_TIME_ACCURACY = 10
    INVALID_MSG_TYPE = 11
    TAG_REPEATED = 13
    TAG_OUT_OF_ORDER = 14
    GROUP_FIELDS_OUT_OF_ORDER = 15
    WRONG_NUM_IN_GROUP = 16
    VALUE_CONTAINS_SOH = 17
    INVALID_APPL_VERSION = 18
    OTHER = 99


_Reason: TypeAlias = SessionRejectReason


class SessionReject(NamedTuple):
    """Why a message is rejected at session level. `ref_tag` is None if no single tag is wrong."""

    ref_tag: int | None
    reason: SessionRejectReason
    text: str


class FixDictionary:
    """The supported messages of one version of FIX.

    `name` is the version, `begin_string` is its BeginString(8) and `appl_ver_id` its
    DefaultApplVerID(1137), "" where there is none.
    """

    def __init__(self, tables: VersionTables) -> None:
        self.tables = tables
        self.name = tables.name
        self.begin_string = tables.begin_string
        self.appl_ver_id = tables.appl_ver_id
        self.msg_types = frozenset(tables.msg_types.split())
        """All MsgTypes of the version, supported or not."""
        known = {
            int(tag): (name, type_name)
            for fields in (FIELDS, tables.fields)
            for type_name, text in fields.items()
            for tag, name in map(str.split, text.split(","))
        }
        checks = {tag: TYPE_CHECKS[type_name][0] for tag, (_, type_name) in known.items()}
        checks |= {tag: _one_of(text, known[tag][1]) for tag, text in tables.enumerations.items()}
        checks[APPL_VER_ID] = _one_of(tables.appl_ver_id, "STRING")
        self._rules = {
            msg_type: _rules_of(msg_type, (tables.header, body, tables.trailer), checks)
            for msg_type, body in tables.messages.items()
        }
        used = {tag for rules in self._rules.values() for tag in rules.fields}
        self.names = {tag: name for tag, (name, _) in known.items() if tag in used}
        self.types = {tag: known[tag][1] for tag in self.names}
        self.enumerations = {
            tag: tuple(text.split()) for tag, text in tables.enumerations.items() if tag in used
        }
        self._defined_tags = parse_tag_ranges(tables.defined_tags)
        self._reject_reasons = frozenset(int(v) for v in self.enumerations[_SESSION_REJECT_REASON])

    def supports(self, msg_type: str) -> bool:
        """True when the messages of this type are described here."""
        return msg_type in self._rules

    def field_name(self, tag: int) -> str:
        """`Price(44)`, for texts."""
        return f"{self.names[tag]}({tag})" if tag in self.names else f"tag {tag}"

    def reject_reason(self, reason: int) -> int | None:
        """This version's SessionRejectReason(373); None: omit the field.

        FIX 4.2 ends at 11 and has no code for "other", so only Text(58) gives the reason.
        """
        return int(reason) if reason in self._reject_reasons else None

    def validate(self, message: FixMessage) -> SessionReject | None:
        """The first error in a message, or None.

        For an unsupported MsgType, only its existence in this version is checked (reason 11).
        """
        rules = self._rules.get(message.msg_type)
        if rules is None:
            return self._judge_msg_type(message.msg_type)
        if message.is_plain:
            value_checks = rules.shapes.get(message.tags)
            if value_checks is not None:
                values = message.values
                for position, check in value_checks:
                    if not check(values[position]):
                        break
                else:
                    return None
        reject = self._explain(message, rules)
        if reject is None and message.is_plain and len(message.tags) <= MAX_LEARNED_FIELDS:
            self._learn_shape(message, rules)
        return reject

    def _reject(self, tag: int, reason: SessionRejectReason, problem: str) -> SessionReject:
        """A reject whose text starts with the name of the field."""
        return SessionReject(tag, reason, f"{self.field_name(tag)} {problem}")

    def _judge_msg_type(self, msg_type: str) -> SessionReject | None:
        if msg_type in self.msg_types:
            return None
        if not msg_type:
            return self._reject(35, _Reason.TAG_WITHOUT_VALUE, "has no value")
        problem = f"{printable(msg_type)} is not defined in {self.name}"
        return self._reject(35, _Reason.INVALID_MSG_TYPE, problem)

    def _learn_shape(self, message: FixMessage, rules: MessageRules) -> None:
        """Cache the value checks for messages with the same tags as this valid one.

        Any printable value is a STRING. With the same tags in the same order, repeating groups are
        valid if their counts are the same.
        """
        value_checks: list[tuple[int, Check]] = []
        for position, tag in enumerate(message.tags):
            if tag in rules.groups:
                value_checks.append((position, message.values[position].__eq__))
            elif rules.fields[tag][1] is not _IS_STRING:
                value_checks.append((position, rules.fields[tag][1]))
        if len(rules.shapes) >= _MAX_SHAPES:
            rules.shapes.clear()
        rules.shapes[message.tags] = tuple(value_checks)

    def _explain(self, message: FixMessage, rules: MessageRules) -> SessionReject | None:
        """Check every field in wire order and return the first error."""
        if isinstance(message, LongMessage):
            size, limit = message.size_bytes, message.limit_bytes
            text = f"The message has {size} bytes; at most {limit} are accepted"
            return SessionReject(None, _Reason.OTHER, text)
        if 0 in message.tags:
            return _without_tag(message)
        fields = deque(message.fields)
        seen: set[int] = set()
        last_section = HEADER
        while fields:
            tag, value = fields.popleft()
            if wrong := self._explain_field(tag, value, rules):
                return wrong
            if tag not in rules.top_level:
                problem = "is outside its repeating group"
                return self._reject(tag, _Reason.TAG_NOT_DEFINED_FOR_MESSAGE, problem)
            if tag in seen:
                return self._reject(tag, _Reason.TAG_REPEATED, "appears more than once")
            seen.add(tag)
            section = rules.fields[tag][0]
            if section < last_section:
                place = "standard header" if section == HEADER else "body"
                problem = f"is out of order; it belongs in the {place}"
                return self._reject(tag, _Reason.TAG_OUT_OF_ORDER, problem)
            last_section = section
            if tag in rules.groups and (wrong := self._explain_group(tag, value, fields, rules)):
                return wrong
        return self._missing(rules.required, seen, f"{rules.name}({message.msg_type})")

    def _missing(self, required: Iterable[int], seen: set[int], place: str) -> SessionReject | None:
        for tag in required:
            if tag not in seen:
                return self._reject(tag, _Reason.REQUIRED_TAG_MISSING, f"is required in {place}")
        return None

    def _explain_field(self, tag: int, value: str, rules: MessageRules) -> SessionReject | None:
        """Check one field by itself."""
        if tag not in self.names and tag not in self._defined_tags:
            problem = f"is not known to this {self.name} session"
            return self._reject(tag, _Reason.INVALID_TAG_NUMBER, problem)
        if not value:
            return self._reject(tag, _Reason.TAG_WITHOUT_VALUE, "has no value")
        if tag not in rules.fields:
            problem = f"is not a field of {rules.name}"
            return self._reject(tag, _Reason.TAG_NOT_DEFINED_FOR_MESSAGE, problem)
        check, valid = TYPE_CHECKS[self.types[tag]]
        is_text = self.types[tag] == "DATA" or tag in FREE_TEXT
        if not (check(value) and (is_text or value.isascii())):
            reason = _Reason.INCORRECT_DATA_FORMAT
        elif rules.fields[tag][1](value):
            return None
        elif tag == APPL_VER_ID:
            reason, valid = _Reason.INVALID_APPL_VERSION, f"{self.appl_ver_id} ({self.name})"
        else:
            reason, valid = _Reason.VALUE_OUT_OF_RANGE, f"one of {' '.join(self.enumerations[tag])}"
        return self._reject(tag, reason, f"{printable(value)} is not {valid}")

    def _explain_group(
        self, count_tag: int, count: str, fields: deque[tuple[int, str]], rules: MessageRules
    ) -> SessionReject | None:
        """Check the entries of a repeating group, and remove them from the start of `fields`."""
        group, name = rules.groups[count_tag], self.field_name(count_tag)
        each_entry = f"each entry of {name}"
        found = last_tag = 0
        seen: set[int] = set()
        while fields and fields[0][0] in group.order:
            tag, value = fields.popleft()
            if tag == group.first_tag:
                if found and (wrong := self._missing(group.required, seen, each_entry)):
                    return wrong
                found += 1
                seen.clear()
            elif not found:
                first, other = self.field_name(group.first_tag), self.field_name(tag)
                text = f"{first} must be the first field of {each_entry}, found {other}"
                return SessionReject(tag, _Reason.GROUP_FIELDS_OUT_OF_ORDER, text)
            elif tag in seen:
                problem = f"appears more than once in an entry of {name}"
                return self._reject(tag, _Reason.TAG_REPEATED, problem)
            elif group.order[tag] < group.order[last_tag]:
                problem = f"must precede {self.field_name(last_tag)} in an entry of {name}"
                return self._reject(tag, _Reason.GROUP_FIELDS_OUT_OF_ORDER, problem)
            seen.add(tag)
            last_tag = tag
            if wrong := self._explain_field(tag, value, rules):
                return wrong
            if tag in rules.groups and (wrong := self._explain_group(tag, value, fields, rules)):
                return wrong
        if found != int(count):
            problem = f"is {int(count)}, but the message has {found}"
            return self._reject(count_tag, _Reason.WRONG_NUM_IN_GROUP, problem)
        return self._missing(group.required, seen, each_entry) if found else None


def _without_tag(message: FixMessage) -> SessionReject:
    """The error for the first field that does not start with a tag."""
    position = message.tags.index(0)
    found = message.values[position]
    if "=" in found:
        text = f"field {printable(found)} does not start with a tag number and ="
        return SessionReject(None, _Reason.INVALID_TAG_NUMBER, text)
    text = f"{printable(found)} is not a field: it has no =, or the value before it contains SOH"
    return SessionReject(message.tags[position - 1], _Reason.VALUE_CONTAINS_SOH, text)


def printable(value: str) -> str:
    """A value quoted for Text(58): ASCII, without control characters, truncated."""
    shown = "".join(c if " " <= c <= "~" else "?" for c in value[:40])
    return f"'{shown}...'" if len(value) > 40 else f"'{shown}'"
