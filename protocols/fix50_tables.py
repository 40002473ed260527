"""FIX.5.0 and FIX.5.0SP1 on FIXT.1.1: the tables of FIX.5.0SP2 without what came later.

Like FIX 4.4, they accept the later fields for self-trade prevention, linked orders and MiFID II.
Source: FIX 5.0 and FIX 5.0 SP1.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from replicated_exchange.protocols import fix44_tables, fix50sp2_tables
from replicated_exchange.protocols.fix_tables import (
    LayoutField,
    VersionTables,
    parse_layout,
    parse_tag_ranges,
)

_SP2: Final = fix50sp2_tables.TABLES
_ADDITIONS: Final = parse_tag_ranges("1385 1724 2362 2593-2595 2964 7928 8000")
_WITH_ADDITIONS: Final = ("D", "E", "G")

_LATER_THAN_SP1: Final = {
    "8": "84 100 278 570 631 828 829 855 1080 1081 1133 1166 1300 1328 1385",
    "9": "100 453 1133 1328",
    "W": "779 1300 1301",
    "X": "1300 1301",
    "d": "60 560 779",
    "y": "60",
    "f": "75 730 731",
    "h": "60 75",
    "B": "1300 1301",
}
"""MsgType -> the fields that the version defines, but not yet in this message of the exchange."""
_LATER_THAN_50: Final = {
    **_LATER_THAN_SP1,
    "8": f"{_LATER_THAN_SP1['8']} 70 78 880 893",
    "N": "37",
    "W": "264 423 779 911 1093",
    "X": "423 1093",
    "Y": "453",
    "d": "60 292 560 779",
    "y": "60 423",
    "f": "75 264 730 731 1021",
    "j": "1130 1131",
}

_VALUES_LATER_THAN_SP1: Final = {
    18: "u v w x y z",
    40: "R S",
    54: "H",
    59: "A B C",
    103: "19 20 21 22 23 24 25 26 27 28 29",
    150: "M N",
    269: "W X Y Z a b c d e g h i t",
    326: "26 27",
    378: "12 13 14 15 16 17 18 19 20",
    380: "8 9 10",
    528: "M",
    529: "F G H I",
    530: "B C",
    531: "B C",
    532: "10 11",
    581: "9 10 11 12 13",
    582: "5",
    660: "6",
    851: "0 5 6 7 8 9 10 11",
}
"""Of the fields that the exchange sends or echoes."""
_VALUES_LATER_THAN_50: Final = {
    18: "l m n o p q r s t",
    59: "8 9",
    77: "N D",
    102: "7 8",
    103: "16",
    269: "R S T U V",
    326: "24 25",
    529: "B C D E",
    530: "8 9 A",
    531: "8 9 A",
    532: "7 8 9",
    851: "4",
}


def _layout(fields: Iterable[LayoutField], kept: frozenset[int]) -> str:
    """The notation of the fields with these tags."""
    return " ".join(
        f"{tag}{'!' * is_required}{f'({_layout(members, kept)})' if members else ''}"
        for tag, is_required, members in fields
        if tag in kept
    )


def _earlier(
    tables: VersionTables,
    name: str,
    appl_ver_id: str,
    highest_tag: int,
    last_msg_type: str,
    later_fields: Mapping[str, str],
    later_values: Mapping[int, str],
) -> VersionTables:
    """The version before that of `tables`. Session messages belong to FIXT.1.1 and stay."""
    tags = frozenset(tag for tag in parse_tag_ranges(_SP2.defined_tags) if tag <= highest_tag)
    messages = dict(tables.messages)
    for msg_type in messages.keys() - fix44_tables.SESSION_MESSAGES.keys():
        kept = tags - parse_tag_ranges(later_fields.get(msg_type, ""))
        if msg_type in _WITH_ADDITIONS:
            kept |= _ADDITIONS
        messages[msg_type] = _layout(parse_layout(messages[msg_type]), kept)
    enumerations = dict(tables.enumerations) | {
        tag: " ".join(each for each in tables.enumerations[tag].split() if each not in text.split())
        for tag, text in later_values.items()
    }
    return tables._replace(
        name=name,
        appl_ver_id=appl_ver_id,
        defined_tags=" ".join(map(str, sorted(tags))),
        enumerations=enumerations,
        messages=messages,
        msg_types="".join(tables.msg_types.partition(last_msg_type)[:2]),
    )


SP1_TABLES: Final = _earlier(
    _SP2, "FIX.5.0SP1", "8", 1426, "CB", _LATER_THAN_SP1, _VALUES_LATER_THAN_SP1
)
TABLES: Final = _earlier(
    SP1_TABLES, "FIX.5.0", "7", 1139, "BP", _LATER_THAN_50, _VALUES_LATER_THAN_50
)
