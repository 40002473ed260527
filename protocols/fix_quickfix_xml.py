"""The exchange's FIX dictionaries in the XML format of QuickFIX, generated from its own tables.

From FIX.5.0, QuickFIX keeps a version in two files: FIXT.1.1 has the header, the trailer and the
session messages, and the version's own file has the application messages.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element, SubElement, indent, tostring

from replicated_exchange.protocols.fix42_tables import SESSION_MESSAGES
from replicated_exchange.protocols.fix_dictionary import FIX50SP2, VERSIONS
from replicated_exchange.protocols.fix_tables import LayoutField, parse_layout, tags_of
from replicated_exchange.protocols.fix_tolerance import (
    NO_CUSTOM_TAGS,
    CustomTags,
    order_layout,
    tolerant,
)
from replicated_exchange.protocols.fix_validation import APPL_VER_ID, FixDictionary
from replicated_exchange.protocols.fix_values import value_name

TRANSPORT: Final = "FIXT.1.1"


class _File(NamedTuple):
    dictionary: FixDictionary
    has_session_layer: bool = True
    has_application_layer: bool = True


_FILES: Final = {
    **{
        name: _File(dictionary, has_session_layer=dictionary.begin_string != TRANSPORT)
        for name, dictionary in VERSIONS.items()
    },
    TRANSPORT: _File(FIX50SP2, has_application_layer=False),
}
DICTIONARY_NAMES: Final = tuple(_FILES)

_NAME: Final = re.compile(r"(FIXT?)\.(\d)\.(\d)(?:SP(\d))?")
_MSG_TYPE: Final = 35
_DEFAULT_APPL_VER_ID: Final = 1137
_SOMETIMES_OMITTED: Final = frozenset({("W", 779)})
"""(MsgType, tag) of required fields that the exchange does not send to every session:
LastUpdateTime(779) depends on the setting extension_packs."""
_NEW_ORDER_LIST: Final = "E"
_NO_ORDERS: Final = 73
_REPORTS: Final = ("8", "9")
_VALUE_CHECKS: Final = parse_layout("1868(1869 1870)")
"""The only repeating group among the custom tags whose layout is known."""
_NAMES_OF_EXTENSIONS: Final = {
    522: "OwnerType",
    1815: "TradingCapacity",
    1868: "NoValueChecks",
    1869: "ValueCheckType",
    1870: "ValueCheckAction",
    2404: "ComplianceText",
}
_WORD_START: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


def quickfix_dictionary(name: str, custom_tags: CustomTags = NO_CUSTOM_TAGS) -> str:
    """The XML of one of DICTIONARY_NAMES, for a session with these custom tags. Of the user-defined
    tags it has only those that the session lists."""
    standard, has_session_layer, has_application_layer = _FILES[name]
    dictionary = tolerant(standard) if custom_tags else standard
    tables = dictionary.tables
    header = parse_layout(tables.header if has_session_layer else "")
    trailer = parse_layout(tables.trailer if has_session_layer else "")
    messages = {
        msg_type: _published_layout(msg_type, text)
        for msg_type, text in tables.messages.items()
        if (has_session_layer if _is_admin(msg_type) else has_application_layer)
    }
    if custom_tags:
        for msg_type in messages.keys() & _REPORTS:
            messages[msg_type] = _with_later_fields(messages[msg_type], standard)
        added = _custom_layout(custom_tags)
        messages = {each: _extended(each, layout, added) for each, layout in messages.items()}
    used = {tag for layout in (header, trailer, *messages.values()) for tag in tags_of(layout)}
    names = _unique_names(dictionary, used)

    version = _NAME.fullmatch(name)
    assert version, name
    kind, major, minor, service_pack = version.groups("0")
    root = Element("fix", type=kind, major=major, minor=minor, servicepack=service_pack)
    _add_layout(SubElement(root, "header"), header, names)
    listed = SubElement(root, "messages")
    for msg_type, layout in messages.items():
        message = SubElement(
            listed,
            "message",
            name=value_name(_MSG_TYPE, msg_type),
            msgtype=msg_type,
            msgcat="admin" if _is_admin(msg_type) else "app",
        )
        _add_layout(message, layout, names)
    _add_layout(SubElement(root, "trailer"), trailer, names)
    SubElement(root, "components")
    _add_fields(SubElement(root, "fields"), dictionary, names)
    indent(root)
    return tostring(root, encoding="unicode") + "\n"


def _is_admin(msg_type: str) -> bool:
    return msg_type in SESSION_MESSAGES


def _published_layout(msg_type: str, text: str) -> list[LayoutField]:
    return [
        field._replace(is_required=False) if (msg_type, field.tag) in _SOMETIMES_OMITTED else field
        for field in parse_layout(text)
    ]


def _with_later_fields(report: list[LayoutField], standard: FixDictionary) -> list[LayoutField]:
    """A tolerant session may send the order fields of other versions, and its reports echo them."""
    of_own_orders = tags_of(parse_layout(standard.tables.messages["D"]))
    fields = {field.tag: field for field in report}
    for field in order_layout():
        is_foreign = field.tag not in of_own_orders and field.tag not in tags_of(report)
        is_group_of_both = field.members and field.tag in fields
        if is_foreign or is_group_of_both:
            fields[field.tag] = field._replace(is_required=False)
    return list(fields.values())


def _custom_layout(custom_tags: CustomTags) -> list[LayoutField]:
    groups = [each for each in _VALUE_CHECKS if all(map(custom_tags.has, tags_of([each])))]
    single = (custom_tags.listed | _NAMES_OF_EXTENSIONS.keys()) - tags_of(groups)
    tags = sorted(filter(custom_tags.has, single))
    return [LayoutField(tag, is_required=False, members=()) for tag in tags] + groups


def _extended(
    msg_type: str, layout: list[LayoutField], added: list[LayoutField]
) -> list[LayoutField]:
    """In a list, each order has its own custom tags."""
    if msg_type != _NEW_ORDER_LIST:
        return layout + added
    return [
        field._replace(members=(*field.members, *added)) if field.tag == _NO_ORDERS else field
        for field in layout
    ]


def _unique_names(dictionary: FixDictionary, tags: Iterable[int]) -> dict[int, str]:
    """QuickFIX finds a field by its name, so the higher of two tags with one name gets its number
    as a suffix."""
    names: dict[int, str] = {}
    for tag in sorted(tags):
        name = dictionary.names.get(tag) or _NAMES_OF_EXTENSIONS.get(tag, f"CustomTag{tag}")
        names[tag] = f"{name}{tag}" if name in names.values() else name
    return names


def _add_layout(parent: Element, layout: Iterable[LayoutField], names: dict[int, str]) -> None:
    for field in layout:
        element = SubElement(
            parent,
            "group" if field.members else "field",
            name=names[field.tag],
            required="Y" if field.is_required else "N",
        )
        _add_layout(element, field.members, names)


def _add_fields(parent: Element, dictionary: FixDictionary, names: dict[int, str]) -> None:
    counters = {group.tag for group in _VALUE_CHECKS}
    for tag, name in names.items():
        type_name = dictionary.types.get(tag, "NUMINGROUP" if tag in counters else "STRING")
        field = SubElement(parent, "field", number=str(tag), name=name, type=type_name)
        # QuickFIX/J accepts a Logon only if its DefaultApplVerID is listed for ApplVerID.
        listed_for = _DEFAULT_APPL_VER_ID if tag == APPL_VER_ID else tag
        for value in dictionary.enumerations.get(listed_for, ()):
            SubElement(field, "value", enum=value, description=_description(tag, value))


def _description(tag: int, value: str) -> str:
    """A name such as SELL_SHORT. Code generators make a constant of it, so it is an identifier
    that is unique within its field."""
    if name := value_name(tag, value):
        return _WORD_START.sub("_", name).upper()
    return "VALUE_" + re.sub("[^A-Z0-9]", lambda other: f"_{ord(other[0]):02X}", value)
