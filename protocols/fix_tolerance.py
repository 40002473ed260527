"""What a session with custom tags accepts beyond the dictionary of its version.

Venues add tags of their own, take the order fields of later versions into earlier ones, and make
required fields optional. A tolerant session lets a client that was written for such a venue pass
the validation. The gateway then judges each field of an order as for any other session.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import Final, NamedTuple

from replicated_exchange.protocols.fix import DATA_FIELD_OF_LENGTH, FixMessage, LongMessage
from replicated_exchange.protocols.fix_dictionary import FIX50SP2, VERSIONS
from replicated_exchange.protocols.fix_tables import LayoutField, parse_layout
from replicated_exchange.protocols.fix_validation import (
    FixDictionary,
    SessionReject,
    SessionRejectReason,
    printable,
)

ALL: Final = "*"
FIRST_USER_DEFINED: Final = 5_000
HIGHEST_TAG: Final = 99_999
DESCRIBING_EXTENSIONS: Final = frozenset((522, 1815, 1868, 1869, 1870, 2404))
"""Standard tags that venues add to orders and that are no instructions: OwnerType, TradingCapacity,
the group NoValueChecks, and ComplianceText. Any other standard tag may be an instruction."""
ABOUT_ONE_ORDER: Final = ("D", "F", "G", "H")

_LOGON: Final = "A"
_TEXT: Final = 58
_WITH_FREE_TEXT: Final = (*ABOUT_ONE_ORDER, "E", "K", "q")
_REQUIRED: Final = {"D": (11, 40, 54), "F": (11,), "G": (11, 40, 54), "H": (54,)}
"""The gateway needs no other field, or accepts another in its place."""
_VALUES_OF_EVERY_VERSION: Final = (18, 22, 59, 77, 528, 529, 581, 582)
_DATA: Final = frozenset((*DATA_FIELD_OF_LENGTH, *DATA_FIELD_OF_LENGTH.values()))


class CustomTags(NamedTuple):
    """The tags that a session tolerates. It is false if there are none."""

    has_all: bool = False
    listed: frozenset[int] = frozenset()

    @classmethod
    def of(cls, setting: Iterable[int | str]) -> CustomTags:
        """From the numbers of the tags, and ALL."""
        values = frozenset(setting)
        return cls(ALL in values, frozenset(each for each in values if isinstance(each, int)))

    def __bool__(self) -> bool:
        return self.has_all or bool(self.listed)

    def has(self, tag: int) -> bool:
        """Whether this tag is tolerated. A field with a meaning here never is a custom one."""
        is_custom = FIRST_USER_DEFINED <= tag <= HIGHEST_TAG or tag in DESCRIBING_EXTENSIONS
        return (tag in self.listed or (self.has_all and is_custom)) and not is_known(tag)

    def validate(self, dictionary: FixDictionary, message: FixMessage) -> SessionReject | None:
        """As `dictionary.validate`, for a session with these custom tags."""
        if not self or isinstance(message, LongMessage):
            return dictionary.validate(message)
        dictionary = tolerant(dictionary)
        if not dictionary.supports(message.msg_type):
            return dictionary.validate(message)
        standard = []
        for tag, value in message.fields:
            if not self._tolerates(tag, dictionary, message.msg_type):
                # No report repeats the Text of a request, so it may be in any character set.
                is_free = tag == _TEXT and value and message.msg_type in _WITH_FREE_TEXT
                standard.append((tag, "text" if is_free else value))
            elif not value:
                text = f"tag {tag} has no value; send one, or leave the tag out"
                return SessionReject(tag, SessionRejectReason.TAG_WITHOUT_VALUE, text)
            elif not (value.isascii() and value.isprintable()):
                text = f"tag {tag} {printable(value)} is not printable ASCII"
                return SessionReject(tag, SessionRejectReason.INCORRECT_DATA_FORMAT, text)
        tags, values = zip(*standard, strict=True)
        return dictionary.validate(FixMessage(tags, values, message.is_plain))

    def _tolerates(self, tag: int, dictionary: FixDictionary, msg_type: str) -> bool:
        if msg_type == _LOGON and self.has_all and tag:  # such as the name and version of a client
            return tag not in dictionary.names and tag not in _DATA
        return self.has(tag)


NO_CUSTOM_TAGS: Final = CustomTags()


def is_known(tag: int) -> bool:
    """Whether the exchange has a field with this tag, in any version and message."""
    return tag in _known_tags()


@cache
def _known_tags() -> frozenset[int]:
    return _DATA.union(*(each.names for each in VERSIONS.values()))


@cache
def order_layout() -> tuple[LayoutField, ...]:
    """The fields that any version has in a request about one order, in the latest form."""
    fields = {
        field.tag: field
        for dictionary in VERSIONS.values()
        if dictionary is not FIX50SP2
        for msg_type in ABOUT_ONE_ORDER
        for field in parse_layout(dictionary.tables.messages[msg_type])
    }
    for msg_type in ABOUT_ONE_ORDER:
        fields |= {field.tag: field for field in parse_layout(FIX50SP2.tables.messages[msg_type])}
    return tuple(fields.values())


@cache
def tolerant(dictionary: FixDictionary) -> FixDictionary:
    """The dictionary in which a request about one order may have each field of `order_layout`."""
    own = dictionary.tables
    messages = {
        msg_type: " ".join(_notation(field, required) for field in order_layout())
        for msg_type, required in _REQUIRED.items()
    }
    enumerations = {**FIX50SP2.tables.enumerations, **own.enumerations}
    for tag in _VALUES_OF_EVERY_VERSION:
        enumerations[tag] = FIX50SP2.tables.enumerations[tag]
    return FixDictionary(
        own._replace(messages={**own.messages, **messages}, enumerations=enumerations)
    )


def _notation(field: LayoutField, required: tuple[int, ...]) -> str:
    members = " ".join(_notation(member, ()) for member in field.members)
    return f"{field.tag}{'!' * (field.tag in required)}{members and f'({members})'}"
