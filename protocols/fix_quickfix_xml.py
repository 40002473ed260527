"""The exchange's FIX dictionaries in the XML format of QuickFIX, generated from its own tables.

QuickFIX keeps FIX.5.0SP2 in two files: FIXT.1.1 has the header, the trailer and the session
messages, and FIX.5.0SP2 has the application messages.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element, SubElement, indent, tostring

from replicated_exchange.protocols import fix42_tables, fix44_tables, fix50sp2_tables
from replicated_exchange.protocols.fix_dictionary import VERSIONS
from replicated_exchange.protocols.fix_tables import LayoutField, VersionTables, parse_layout
from replicated_exchange.protocols.fix_validation import APPL_VER_ID, FixDictionary
from replicated_exchange.protocols.fix_values import value_name

TRANSPORT: Final = "FIXT.1.1"


class _File(NamedTuple):
    tables: VersionTables
    has_session_layer: bool = True
    has_application_layer: bool = True


_FILES: Final = {
    "FIX.4.2": _File(fix42_tables.TABLES),
    "FIX.4.4": _File(fix44_tables.TABLES),
    "FIX.5.0SP2": _File(fix50sp2_tables.TABLES, has_session_layer=False),
    TRANSPORT: _File(fix50sp2_tables.TABLES, has_application_layer=False),
}
DICTIONARY_NAMES: Final = tuple(_FILES)

_NAME: Final = re.compile(r"(FIXT?)\.(\d)\.(\d)(?:SP(\d))?")
_MSG_TYPE: Final = 35
_DEFAULT_APPL_VER_ID: Final = 1137
_SOMETIMES_OMITTED: Final = frozenset({("W", 779)})
"""(MsgType, tag) of required fields that the exchange does not send to every session:
LastUpdateTime(779) depends on the setting extension_packs."""
_WORD_START: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


def quickfix_dictionary(name: str, custom_tags: Collection[int] = ()) -> str:
    """The XML of one of DICTIONARY_NAMES. Each message gets `custom_tags` as optional strings."""
    tables, has_session_layer, has_application_layer = _FILES[name]
    dictionary = VERSIONS[tables.name]
    header = parse_layout(tables.header if has_session_layer else "")
    trailer = parse_layout(tables.trailer if has_session_layer else "")
    messages = {
        msg_type: _published_layout(msg_type, text, custom_tags)
        for msg_type, text in tables.messages.items()
        if (has_session_layer if _is_admin(msg_type) else has_application_layer)
    }
    used = {tag for layout in (header, trailer, *messages.values()) for tag in _tags_in(layout)}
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
    return msg_type in fix42_tables.SESSION_MESSAGES


def _published_layout(msg_type: str, text: str, custom_tags: Iterable[int]) -> list[LayoutField]:
    layout = [
        field._replace(is_required=False) if (msg_type, field.tag) in _SOMETIMES_OMITTED else field
        for field in parse_layout(text)
    ]
    added = sorted(set(custom_tags).difference(_tags_in(layout)))
    return layout + [LayoutField(tag, is_required=False, members=()) for tag in added]


def _tags_in(layout: Iterable[LayoutField]) -> Iterator[int]:
    for field in layout:
        yield field.tag
        yield from _tags_in(field.members)


def _unique_names(dictionary: FixDictionary, tags: Iterable[int]) -> dict[int, str]:
    """QuickFIX finds a field by its name, so the higher of two tags with one name gets its number
    as a suffix."""
    names: dict[int, str] = {}
    for tag in sorted(tags):
        name = dictionary.names.get(tag, f"CustomTag{tag}")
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
    for tag, name in names.items():
        type_name = dictionary.types.get(tag, "STRING")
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
