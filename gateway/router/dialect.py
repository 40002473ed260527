"""What one venue wants differently: its symbols, and its tags on orders and sessions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from replicated_exchange.gateway.fix.session_layer.settings import FixVersion
from replicated_exchange.gateway.router.settings import Tags, VenueSettings
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.protocols.fix import FixEncoder, FixMessage, encode_body

Fields: TypeAlias = Iterable[tuple[int, object]]

_SYMBOL, _SUFFIX = 55, 65
_CAPACITIES: Final = {"agency": "A", "principal": "P", "riskless_principal": "R"}


class Symbols:
    """Translates at the session's edge, so the rest of the router knows only our symbols."""

    def __init__(self, venue: VenueSettings) -> None:
        self._theirs = {each.ours: (each.theirs, each.suffix) for each in venue.symbol_map}
        self._ours = {theirs: ours for ours, theirs in self._theirs.items()}

    def sent(self, fields: Fields) -> Iterator[tuple[int, object]]:
        for tag, value in fields:
            if tag == _SYMBOL and value in self._theirs:
                symbol, suffix = self._theirs[value]
                yield from ((_SYMBOL, symbol), (_SUFFIX, suffix))[: 1 + bool(suffix)]
            else:
                yield tag, value

    def received(self, message: FixMessage) -> FixMessage:
        """A symbol that means another instrument there gets a text that is no symbol here."""
        if not (self._ours or _SUFFIX in message.tags) or _SYMBOL not in message.tags:
            return message
        values, suffix = list(message.values), ""
        for at in reversed(range(len(values))):
            if message.tags[at] == _SUFFIX:
                suffix = values[at]
            elif message.tags[at] == _SYMBOL:
                values[at], suffix = self._our_name(values[at], suffix), ""
        return FixMessage(message.tags, values, message.is_plain)

    def _our_name(self, symbol: str, suffix: str) -> str:
        if (symbol, suffix) in self._ours:
            return self._ours[symbol, suffix]
        if suffix or symbol in self._theirs:
            return f"{symbol} {suffix or 'of the venue'}"
        return symbol


class HeaderEncoder(FixEncoder):
    """Ends the header of each message with fixed fields."""

    def __init__(self, begin_string: str, sender: str, target: str, tags: Tags) -> None:
        super().__init__(begin_string, sender, target)
        self._more = encode_body(tags)

    def encode(self, msg_type: str, body: str, seq: int, sending_time: str) -> bytes:
        return super().encode(msg_type, self._more + body, seq, sending_time)


def header_fields(venue: VenueSettings) -> Tags:
    sub_ids = (50, venue.sender_sub_id), (57, venue.target_sub_id)
    return *(each for each in sub_ids if each[1]), *venue.header_tags


def order_fields(venue: VenueSettings, side: int) -> Tags:
    """The venue's own fields of a NewOrderSingle."""
    capacity_tag = 47 if venue.version is FixVersion.FIX_4_2 else 528
    named = (
        (100, venue.ex_destination),
        (capacity_tag, _CAPACITIES.get(venue.capacity, "")),
        (114, "" if side in (BUY, SELL) else venue.locate_reqd),
    )
    return *(each for each in named if each[1]), *venue.order_tags
