"""What the exchange does with each field of an order: it acts on it, keeps it, or refuses it.

A field is kept unless this file names it. The kept fields form the order's memo
(oms/attribution.py), so the records have them, and echoes.py returns them in the order's reports.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.gateway.fix.application.terms import OTHER_REASON, TERM_TAGS, Refusal
from replicated_exchange.oms.attribution import FIX_MEMO, LONGEST_FIX_MEMO
from replicated_exchange.protocols.fix import FixMessage
from replicated_exchange.protocols.fix_dictionary import FIX50SP2, VERSIONS
from replicated_exchange.protocols.fix_tables import parse_layout, tags_of
from replicated_exchange.protocols.fix_tolerance import is_known

MAX_CUSTOM_FIELDS: Final = 32
"""In one order."""
LONGEST_VALUE: Final = 128
"""Characters in a custom field. Text(58) is cut to this length."""

ACTED_ON: Final = TERM_TAGS | {1, 11, 21, 37, 38, 40, 41, 44, 54, 55, 59, 60, 100}
OF_A_LIST: Final = frozenset((66, 67, 68, 73, 394, 433, 893, 1385))
OF_THE_INSTRUMENT: Final = frozenset((22, 48, 454, 455, 456))
"""They are acted on (instruments.py), and also kept."""
REFUSED: Final = frozenset((
    64, 65, 69, 152, 168, 192, 193, 200, 201, 202, 205, 206, 210, 223, 224, 226, 227, 228, 231, 240,
    336, 386, 388, 389, 516, 541, 625, 640, 667, 837, 841, 842, 843, 844, 846, 847, 848, 849, 947,
    967, 968, 1079, 1080, 1082, 1087, 1089, 1090, 1092, 1096, 1097, 1098, 1099, 1103, 1104, 1105,
    1106, 1108, 1109, 1110, 1111, 1112, 1113, 1114, 1193, 1194, 1195, 1199, 1200,
    218, 220, 221, 222, 232, 233, 234, 235, 236, 662, 663, 696, 697, 698, 699, 701, 761,
    788, 898, 913, 914, 915, 916, 917, 918, 919,
))  # fmt: skip
"""Instructions that would change an order's behaviour, fields that would turn its instrument into
an option, a bond or another stock, a price as a spread or a yield, and the terms of a loan."""
USUAL_VALUES: Final = {63: "0", 114: "N", 121: "N", 167: "CS", 423: "2", 460: "5", 854: "0"}
"""Fields that may only restate what always applies: regular settlement, shares located by the
broker, no currency trade, common stock, price per share, quantity in shares."""
CURRENCIES: Final = (15, 120)
"""Currency and SettlCurrency may name the currency of the exchange, and no other."""
SECURITY_EXCHANGE: Final = 207
"""It may name this exchange, by its CompID, and no other."""
CFI_CODE: Final = 461
COMMON_SHARES: Final = "ES"
"""The start of their CFICode(461), by ISO 10962."""
RESTATING: Final = frozenset((*USUAL_VALUES, *CURRENCIES, SECURITY_EXCHANGE, CFI_CODE))
"""They are kept if they have the usual value, and refused otherwise."""
ENCODED: Final = frozenset((348, 349, 350, 351, 354, 355))
"""Issuer, SecurityDesc and Text in another character set. Only the originals are kept."""

TEXT: Final = 58
LIST_ID: Final = 66
ON_BEHALF_OF: Final = 115
_HEADER_AND_TRAILER: Final = frozenset(
    tag
    for each in VERSIONS.values()
    for tag in tags_of(parse_layout(f"{each.tables.header} {each.tables.trailer}"))
)
NOT_KEPT: Final = ACTED_ON | OF_A_LIST | REFUSED | ENCODED | (_HEADER_AND_TRAILER - {ON_BEHALF_OF})


def memo_of(request: FixMessage) -> bytes:
    """The kept fields of an order, a replace or a cancel; empty if it has none."""
    if NOT_KEPT.issuperset(request.tags):
        return b""
    fields = (
        f"{tag}={value[:LONGEST_VALUE] if tag == TEXT else value}\x01"
        for tag, value in request.fields
        if tag not in NOT_KEPT
    )
    return FIX_MEMO + "".join(fields).encode("latin-1")


def refusal_of_size(request: FixMessage, memo: bytes) -> Refusal | None:
    """Refuse a request whose kept fields exceed a bound."""
    custom = [(tag, value) for tag, value in request.fields if not is_known(tag)] if memo else []
    tag, longest = max(custom, key=lambda field: len(field[1]), default=(0, ""))
    if len(custom) > MAX_CUSTOM_FIELDS:
        text = f"{len(custom)} fields have custom tags, and at most {MAX_CUSTOM_FIELDS} are allowed"
        return Refusal(OTHER_REASON, f"{text}: send fewer")
    if len(longest) > LONGEST_VALUE:
        text = f"{FIX50SP2.field_name(tag)} has {len(longest):,} characters, and at most"
        return Refusal(OTHER_REASON, f"{text} {LONGEST_VALUE} are allowed: send a shorter value")
    if len(memo) > LONGEST_FIX_MEMO:
        text = (
            f"The parties and the other fields that describe the order take {len(memo):,} bytes, "
            f"and at most {LONGEST_FIX_MEMO:,} are allowed: send fewer or shorter ones"
        )
        return Refusal(OTHER_REASON, text)
    return None
