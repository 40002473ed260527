"""Validates a FIX message against a dictionary: data types, message layouts, session-level rejects.

A message with the same tags as an earlier valid one takes one short loop over its values. Any other
is checked field by field, in wire order, to name the first error. The dictionaries are in
protocols/fix_dictionary.py.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from datetime import date
from enum import IntEnum
from typing import Final, NamedTuple

from protocols.fix import MAX_LEARNED_FIELDS, FixMessage, LongMessage, parse_utc_timestamp
from protocols.fix_fields import FIELDS
from protocols.fix_tables import LayoutField, VersionTables, parse_layout, parse_tag_ranges

Check = Callable[[str], object]
"""True when a value is well-formed (ASCII is checked for the whole message at once)."""

MULTIPLE_VALUES: Final = "MULTIPLEVALUESTRING"
"""The type of a field that holds several values of its list, separated by single blanks."""

_FLOAT: Final = re.compile(r"-?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)").fullmatch
_POSITIVE: Final = re.compile("[0-9]{1,10}").fullmatch
_WORD: Final = re.compile(r"[!-~](?:[ -~]*[!-~])?").fullmatch
_MONTH_DAY: Final = "(?:0[1-9]|1[0-2])(?:0[1-9]|[12][0-9]|3[01])"
_MINUTE: Final = "(?:[01][0-9]|2[0-3]):[0-5][0-9]"
_SECOND: Final = r":(?:[0-5][0-9]|60)(?:\.[0-9]{3}(?:[0-9]{3}){0,3})?"
_DATE: Final = re.compile("[0-9]{4}" + _MONTH_DAY).fullmatch


def _is_date(value: str) -> bool:
    if not _DATE(value):
        return False
    try:
        date(int(value[:4]), int(value[4:6]), int(value[6:]))
    except ValueError:  # 31 February, year 0
        return False
    return True


def _is_timestamp(value: str) -> bool:
    return parse_utc_timestamp(value) is not None


TYPE_CHECKS: Final[dict[str, tuple[Check, str]]] = {
    "STRING": (str.isprintable, "printable characters"),
    "CHAR": (re.compile("[!-~]").fullmatch, "one character"),
    "BOOLEAN": (frozenset("YN").__contains__, "Y or N"),
    "INT": (re.compile("-?[0-9]{1,10}").fullmatch, "a whole number"),
    "LENGTH": (_POSITIVE, "a whole number"),
    "SEQNUM": (_POSITIVE, "a whole number"),
    "NUMINGROUP": (_POSITIVE, "a whole number"),
    "DAYOFMONTH": (re.compile("0?[1-9]|[12][0-9]|3[01]").fullmatch, "a day of a month"),
    "FLOAT": (_FLOAT, "a decimal number"),
    "QTY": (_FLOAT, "a decimal number"),
    "PRICE": (_FLOAT, "a decimal number"),
    "PRICEOFFSET": (_FLOAT, "a decimal number"),
    "AMT": (_FLOAT, "a decimal number"),
    "PERCENTAGE": (_FLOAT, "a decimal number"),
    "CURRENCY": (re.compile("[A-Z]{3}").fullmatch, "three capital letters"),
    "COUNTRY": (re.compile("[A-Z]{2}").fullmatch, "two capital letters"),
    "LANGUAGE": (re.compile("[a-z]{2}").fullmatch, "two small letters"),
    "EXCHANGE": (_WORD, "a market code"),
    MULTIPLE_VALUES: (re.compile("[!-~]+(?: [!-~]+)*").fullmatch, "words and single blanks"),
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


def one_of(values: str, type_name: str) -> Check:
    """The check of a field that has a list of values; `values` are separated by blanks."""
    allowed = frozenset(values.split())
    if type_name == MULTIPLE_VALUES:
        return lambda value: allowed.issuperset(value.split(" "))
    return allowed.__contains__


HEADER: Final = 0
BODY: Final = 1
TRAILER: Final = 2

APPL_VER_ID: Final = 1128


class Group(NamedTuple):
    """A repeating group of one message. Its first field starts each entry; members may be groups
    themselves. `order`: tag -> place within an entry."""

    count_tag: int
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


class FieldTypes:
    """Names, types, enumerations and checks of the fields of one version."""

    def __init__(self, tables: VersionTables) -> None:
        self.names: dict[int, str] = {}
        self.types: dict[int, str] = {}
        for fields in (FIELDS, tables.fields):
            for type_name, text in fields.items():
                for entry in text.split(","):
                    number, name = entry.split()
                    self.names[int(number)] = name
                    self.types[int(number)] = type_name
        self.enumerations = {tag: tuple(text.split()) for tag, text in tables.enumerations.items()}
        self._checks = {
            tag: one_of(text, self.types[tag]) for tag, text in tables.enumerations.items()
        }
        if tables.appl_ver_id:
            self._checks[APPL_VER_ID] = frozenset((tables.appl_ver_id,)).__contains__

    def check_of(self, tag: int) -> Check:
        """The strictest check of a field's value: the list of its values, or else its type."""
        return self._checks.get(tag) or TYPE_CHECKS[self.types[tag]][0]

    def keep_only(self, tags: frozenset[int]) -> None:
        """Forget the fields that no message of the version has."""
        self.enumerations = {tag: v for tag, v in self.enumerations.items() if tag in tags}
        self.names = {tag: name for tag, name in self.names.items() if tag in tags}
        self.types = {tag: type_name for tag, type_name in self.types.items() if tag in tags}


def make_rules(tables: VersionTables, types: FieldTypes) -> dict[str, MessageRules]:
    """MsgType -> rules of all messages of a version."""
    header, trailer = parse_layout(tables.header), parse_layout(tables.trailer)
    return {
        msg_type: _rules_of(
            name, ((HEADER, header), (BODY, parse_layout(body)), (TRAILER, trailer)), types
        )
        for msg_type, (name, body) in tables.messages.items()
    }


def _rules_of(
    name: str, sections: Iterable[tuple[int, tuple[LayoutField, ...]]], types: FieldTypes
) -> MessageRules:
    rules = MessageRules(name, (), {}, frozenset(), {}, {})
    required: list[int] = []
    top_level: list[int] = []
    for section, layout in sections:
        top_level += [field.tag for field in layout]
        if section != TRAILER:  # without a CheckSum(10) there is no message
            required += [field.tag for field in layout if field.is_required]
        for field in _with_members(layout):
            rules.fields[field.tag] = section, types.check_of(field.tag)
            if field.members:
                rules.groups[field.tag] = _group_of(field)
    assert len(set(top_level)) == len(top_level), f"{name} has a field twice: {sorted(top_level)}"
    return rules._replace(required=tuple(required), top_level=frozenset(top_level))


def _with_members(layout: Iterable[LayoutField]) -> Iterator[LayoutField]:
    """The fields, and those inside of the groups among them."""
    for field in layout:
        yield field
        yield from _with_members(field.members)


def _group_of(field: LayoutField) -> Group:
    tags = [member.tag for member in field.members]
    required = tuple(member.tag for member in field.members if member.is_required)
    return Group(field.tag, tags[0], {tag: place for place, tag in enumerate(tags)}, required)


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
        self.name = tables.name
        self.begin_string = tables.begin_string
        self.appl_ver_id = tables.appl_ver_id
        self.msg_types = frozenset(tables.msg_types.split())
        """All MsgTypes of the version, supported or not."""
        types = FieldTypes(tables)
        self._rules = make_rules(tables, types)
        types.keep_only(frozenset(tag for rules in self._rules.values() for tag in rules.fields))
        self.names = types.names
        self.types = types.types
        self.enumerations = types.enumerations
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

    def _judge_msg_type(self, msg_type: str) -> SessionReject | None:
        if msg_type in self.msg_types:
            return None
        if not msg_type:
            return SessionReject(
                35, SessionRejectReason.TAG_WITHOUT_VALUE, "MsgType(35) has no value"
            )
        return SessionReject(
            35,
            SessionRejectReason.INVALID_MSG_TYPE,
            f"MsgType(35) {printable(msg_type)} is not defined in {self.name}",
        )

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
            return SessionReject(
                None,
                SessionRejectReason.OTHER,
                f"The message has {message.size_bytes} bytes; at most {message.limit_bytes} are"
                " accepted",
            )
        fields = message.fields
        if 0 in message.tags:
            return _without_tag(fields)
        seen: set[int] = set()
        last_section = HEADER
        position = 0
        while position < len(fields):
            tag, value = fields[position]
            wrong = self._explain_field(tag, value, rules)
            if wrong is not None:
                return wrong
            if tag not in rules.top_level:
                return SessionReject(
                    tag,
                    SessionRejectReason.TAG_NOT_DEFINED_FOR_MESSAGE,
                    f"{self.field_name(tag)} is outside its repeating group",
                )
            if tag in seen:
                return SessionReject(
                    tag,
                    SessionRejectReason.TAG_REPEATED,
                    f"{self.field_name(tag)} appears more than once",
                )
            seen.add(tag)
            section = rules.fields[tag][0]
            if section < last_section:
                place = "standard header" if section == HEADER else "body"
                return SessionReject(
                    tag,
                    SessionRejectReason.TAG_OUT_OF_ORDER,
                    f"{self.field_name(tag)} is out of order; it belongs in the {place}",
                )
            last_section = section
            position += 1
            if tag in rules.groups:
                end = self._walk_group(fields, position, rules.groups[tag], int(value), rules)
                if isinstance(end, SessionReject):
                    return end
                position = end
        missing = next((tag for tag in rules.required if tag not in seen), None)
        if missing is None:
            return None
        return SessionReject(
            missing,
            SessionRejectReason.REQUIRED_TAG_MISSING,
            f"{self.field_name(missing)} is required in {rules.name}({message.msg_type})",
        )

    def _explain_field(self, tag: int, value: str, rules: MessageRules) -> SessionReject | None:
        """Check one field by itself."""
        name = self.field_name(tag)
        if tag not in self.names and tag not in self._defined_tags:
            return SessionReject(
                tag,
                SessionRejectReason.INVALID_TAG_NUMBER,
                f"tag {tag} is not known to this {self.name} session",
            )
        if not value:
            return SessionReject(tag, SessionRejectReason.TAG_WITHOUT_VALUE, f"{name} has no value")
        if tag not in rules.fields:
            return SessionReject(
                tag,
                SessionRejectReason.TAG_NOT_DEFINED_FOR_MESSAGE,
                f"{name} is not a field of {rules.name}",
            )
        check, description = TYPE_CHECKS[self.types[tag]]
        is_text = self.types[tag] == "DATA" or tag in FREE_TEXT
        if not (check(value) and (is_text or value.isascii())):
            return SessionReject(
                tag,
                SessionRejectReason.INCORRECT_DATA_FORMAT,
                f"{name} {printable(value)} is not {description}",
            )
        if rules.fields[tag][1](value):
            return None
        if tag == APPL_VER_ID:
            return SessionReject(
                tag,
                SessionRejectReason.INVALID_APPL_VERSION,
                f"{name} {printable(value)} is not {self.appl_ver_id} ({self.name})",
            )
        return SessionReject(
            tag,
            SessionRejectReason.VALUE_OUT_OF_RANGE,
            f"{name} {printable(value)} is not one of {' '.join(self.enumerations[tag])}",
        )

    def _walk_group(
        self,
        fields: list[tuple[int, str]],
        position: int,
        group: Group,
        count: int,
        rules: MessageRules,
    ) -> int | SessionReject:
        """Position after a repeating group whose first entry begins at `position`."""
        found = 0
        last_tag = 0
        seen: set[int] = set()
        while position < len(fields):
            tag, value = fields[position]
            if tag not in group.order:
                break
            if tag == group.first_tag:
                missing = self._missing_in_entry(group, seen) if found else None
                if missing is not None:
                    return missing
                found += 1
                seen.clear()
            else:
                wrong = (
                    self._misplaced_in_entry(tag, last_tag, group, seen)
                    if found
                    else (self._not_first_in_entry(tag, group))
                )
                if wrong is not None:
                    return wrong
            seen.add(tag)
            last_tag = tag
            wrong = self._explain_field(tag, value, rules)
            if wrong is not None:
                return wrong
            position += 1
            if tag in rules.groups:
                end = self._walk_group(fields, position, rules.groups[tag], int(value), rules)
                if isinstance(end, SessionReject):
                    return end
                position = end
        if found != count:
            return SessionReject(
                group.count_tag,
                SessionRejectReason.WRONG_NUM_IN_GROUP,
                f"{self.field_name(group.count_tag)} is {count}, but the message has {found}",
            )
        return (self._missing_in_entry(group, seen) if found else None) or position

    def _not_first_in_entry(self, tag: int, group: Group) -> SessionReject:
        return SessionReject(
            tag,
            SessionRejectReason.GROUP_FIELDS_OUT_OF_ORDER,
            f"{self.field_name(group.first_tag)} must be the first field of each entry of"
            f" {self.field_name(group.count_tag)}, found {self.field_name(tag)}",
        )

    def _misplaced_in_entry(
        self, tag: int, last_tag: int, group: Group, seen: set[int]
    ) -> SessionReject | None:
        """Check the position of a field that is not the first of its entry."""
        if tag in seen:
            return SessionReject(
                tag,
                SessionRejectReason.TAG_REPEATED,
                f"{self.field_name(tag)} appears more than once in an entry of"
                f" {self.field_name(group.count_tag)}",
            )
        if group.order[tag] < group.order[last_tag]:
            return SessionReject(
                tag,
                SessionRejectReason.GROUP_FIELDS_OUT_OF_ORDER,
                f"{self.field_name(tag)} must precede {self.field_name(last_tag)} in an entry of "
                f"{self.field_name(group.count_tag)}",
            )
        return None

    def _missing_in_entry(self, group: Group, seen: set[int]) -> SessionReject | None:
        for tag in group.required:
            if tag not in seen:
                return SessionReject(
                    tag,
                    SessionRejectReason.REQUIRED_TAG_MISSING,
                    f"{self.field_name(tag)} is required in each entry of"
                    f" {self.field_name(group.count_tag)}",
                )
        return None


def _without_tag(fields: list[tuple[int, str]]) -> SessionReject:
    """The error for the first field that does not start with a tag."""
    position = next(position for position, (tag, _) in enumerate(fields) if tag == 0)
    found = fields[position][1]
    if "=" in found:
        return SessionReject(
            None,
            SessionRejectReason.INVALID_TAG_NUMBER,
            f"field {printable(found)} does not start with a tag number and =",
        )
    return SessionReject(
        fields[position - 1][0],
        SessionRejectReason.VALUE_CONTAINS_SOH,
        f"{printable(found)} is not a field: it has no =, or the value before it contains SOH",
    )


def printable(value: str) -> str:
    """A value quoted for Text(58): ASCII, without control characters, truncated."""
    shown = "".join(c if " " <= c <= "~" else "?" for c in value[:40])
    return f"'{shown}...'" if len(value) > 40 else f"'{shown}'"
