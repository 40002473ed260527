"""Reads the requests of market-data sessions, which their dictionary has accepted. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.marketdata.fix.refreshes import ENTRY_TYPES, Terms
from replicated_exchange.protocols.fix import FixMessage
from replicated_exchange.protocols.fix_application import Peer

MARKET_DATA: Final = "V"
STATUS: Final = "e"
LIST: Final = "x"
DEFINITION: Final = "c"
SESSION_STATUS: Final = "g"
ID_TAGS: Final = {MARKET_DATA: 262, STATUS: 324, LIST: 320, DEFINITION: 320, SESSION_STATUS: 335}
"""The requests, each with the tag of its ID."""
SNAPSHOT, SUBSCRIBE, UNSUBSCRIBE = "0", "1", "2"  # SubscriptionRequestType(263)
ALL: Final = "*"
"""As Symbol(55): all instruments, including those that are listed later."""
MAX_ID_LENGTH: Final = 64

# MDReqRejReason(281)
UNKNOWN_SYMBOL, DUPLICATE_ID, TOO_MUCH, BAD_DEPTH = "0", "1", "2", "5"
BAD_UPDATE_TYPE, NO_SINGLE_ORDERS, BAD_ENTRY_TYPE = "6", "7", "8"
UNKNOWN_ID: Final = ""
UNSUPPORTED: Final = "unsupported"
"""A reason for other requests than V."""

_MAX_DEPTH_DIGITS: Final = 9
_LIST_OF_ONE, _LIST_OF_ALL = "0", "4"  # SecurityListRequestType(559)
_DEFINITION_OF_ONE: Final = ("0", "1", "4")  # SecurityRequestType(321)
_DEFINITIONS_OF_ALL: Final = ("3", "8")


class Refusal(Exception):
    """A request cannot be served. `reason` is one of the constants above."""

    def __init__(self, reason: str, text: str) -> None:
        super().__init__(text)
        self.reason = reason


class Selection(NamedTuple):
    """The instruments of a request; `symbols` None means all. Only V has `terms`."""

    symbols: list[str] | None
    terms: Terms | None = None


def selection_of(message: FixMessage, peer: Peer) -> Selection:
    """What a request for a snapshot or a subscription selects. Raises Refusal."""
    msg_type, get = message.msg_type, message.get
    symbols = list(dict.fromkeys(value for tag, value in message.fields if tag == 55))
    terms = _terms(message, peer) if msg_type == MARKET_DATA else None
    if msg_type == LIST and get(559) not in (_LIST_OF_ONE, _LIST_OF_ALL):
        text = f"SecurityListRequestType(559)={get(559)} is not 0 (symbol) or 4 (all)"
        raise Refusal(UNSUPPORTED, text)
    if msg_type == DEFINITION and get(321) not in (*_DEFINITION_OF_ONE, *_DEFINITIONS_OF_ALL):
        text = f"SecurityRequestType(321)={get(321)} is not supported; use 0 (symbol) or 3 (all)"
        raise Refusal(UNSUPPORTED, text)
    # Some engines put a placeholder into the Symbol(55) of a request for all.
    if ALL in symbols or get(559) == _LIST_OF_ALL or get(321) in _DEFINITIONS_OF_ALL:
        return Selection(None, terms)
    if not symbols:
        reason = UNKNOWN_SYMBOL if msg_type == MARKET_DATA else UNSUPPORTED
        raise Refusal(reason, f"The request has no Symbol(55); name one, or {ALL} for all")
    return Selection(symbols, terms)


def _terms(message: FixMessage, peer: Peer) -> Terms:
    get, dictionary = message.get, peer.dictionary
    depth = get(264) or ""
    if not depth.isdigit() or len(depth) > _MAX_DEPTH_DIGITS:
        raise Refusal(BAD_DEPTH, f"MarketDepth(264) {depth} is not a number of levels (0: all)")
    if get(263) == SUBSCRIBE and get(265) is None:
        text = "A subscription needs MDUpdateType(265): 0 (full refreshes) or 1 (incremental)"
        raise Refusal(BAD_UPDATE_TYPE, text)
    if get(266) == "N":
        text = "AggregatedBook(266)=N is not supported; the ITCH feed has individual orders"
        raise Refusal(NO_SINGLE_ORDERS, text)
    entry_types = frozenset(value for tag, value in message.fields if tag == 269)
    if not entry_types or not ENTRY_TYPES.keys() >= entry_types:
        known = (each for each in ENTRY_TYPES.items() if each[0] in dictionary.enumerations[269])
        listed = ", ".join(f"{entry_type} ({name})" for entry_type, name in known)
        raise Refusal(BAD_ENTRY_TYPE, f"MDEntryType(269) may be {listed}")
    return Terms(dictionary, entry_types, int(depth) or None, get(265) == "1")
