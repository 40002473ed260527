"""Sends each field and each appendage element of each OUCH request with the edges of its format."""

import asyncio
import struct
from collections import Counter
from contextlib import suppress
from itertools import count

from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_appendage import Tag
from replicated_exchange.protocols.soupbintcp import encode_login_request, encode_unsequenced_data

_NEW, _OPEN = "a new UserRefNum", "that of an open order"
_ENTER = _NEW, b"B", 10, b"AAPL", 99_0000, b"0", b"Y", b"P", b"N", b"N", b"name"
EXAMPLES = {
    "O": _ENTER,
    "U": (_OPEN, _NEW, 20, 99_0000, b"0", b"Y", b"N", b"name"),
    "X": (_OPEN, 0),
    "M": (_OPEN, b"B", 5),
    "C": (_NEW, b"", b"AAPL"),
    "D": (_NEW, b""),
    "E": (_NEW, b""),
    "Q": (),
}
_FORMATS = {row[1]: row[4].split() for row in ouch50._INBOUND}
_WITH = {
    Tag.PEG_OFFSET: {Tag.PRICE_TYPE: b"R"},
    Tag.RANDOM_RESERVES: {Tag.MAX_FLOOR: (5).to_bytes(4)},
    Tag.AIQ_GROUP_ID: {Tag.AIQ_STRATEGY: b"W"},
}
"""Elements that have an effect only beside another."""
_TIME_IN_FORCE, _UNTIL_A_TIME = 5, b"6"
_LOGIN_FIELDS = (3, 9), (9, 19), (19, 29), (29, 49), (49, 54)


def _edges(form):
    size = struct.calcsize(">" + form.lstrip(">!"))
    if form.endswith("s"):
        letters = b"0356ABEMNOPQRSTWYm" if size == 1 else b"9%~"
        return [bytes([each]) * size for each in b" \x00\x01\xff" + letters]
    top = 1 << 8 * size
    numbers = {0, 1, top // 2 - 1, top // 2, top - 1, 999_999, 199_999_9900, 2**31 - 1, 2**31}
    return [each.to_bytes(size) for each in sorted(numbers) if each < top]


def _cases(chance, draws):
    """The type, the replaced fields by their places, and the elements."""
    for letter, forms in _FORMATS.items():
        for place, form in enumerate(forms):
            yield from ((letter, {place: value}, {}) for value in _edges(form))
        for tag in Tag:
            values = _edges(tag.layout.format)
            is_timed = (letter, tag) == ("O", Tag.EXPIRE_TIME)
            fields = {_TIME_IN_FORCE: _UNTIL_A_TIME} if is_timed else {}
            for value in values if letter == "O" else chance.choices(values, k=draws):
                yield letter, fields, _WITH.get(tag, {}) | {tag: value}


class EdgeUser:
    """A client that logs in again whenever the gateway has ended its connection."""

    def __init__(self, address, username):
        self.sent, self.received = 0, Counter()
        self._address, self._login = (
            address,
            encode_login_request(username, "password", "", 0, 9000),
        )
        self._numbers, self._channels, self._writer = count(1), count(2), None

    async def send_all(self, chance, draws):
        for letter, fields, elements in _cases(chance, draws):
            if self._writer is None:
                assert await self._log_in(self._login)
            if any(EXAMPLES[letter][place] == _NEW for place in fields):
                # A high number would make all later ones of its channel repetitions.
                elements[Tag.USER_REF_IDX] = next(self._channels).to_bytes(1)
            self._send(letter, fields, elements)
            if letter != "Q":
                self._send("Q", {}, {})
            await self._receives(b"SQ")
        for start, end in _LOGIN_FIELDS:
            for value in _edges(f"{end - start}s"):
                await self._log_in(self._login[:start] + value + self._login[end:])
        self._close()

    def _send(self, letter, fields, elements):
        own = {_OPEN: self._send("O", {}, {}) if _OPEN in EXAMPLES[letter] else 0}
        own[_NEW], message = next(self._numbers), letter.encode()
        for place, (form, value) in enumerate(zip(_FORMATS[letter], EXAMPLES[letter], strict=True)):
            usual = value.ljust(14) if isinstance(value, bytes) else own.get(value, value)
            message += fields.get(place, struct.pack(f">{form}", usual))
        more = b"".join(bytes([len(value) + 1, tag]) + value for tag, value in elements.items())
        self._writer.write(encode_unsequenced_data(message + len(more).to_bytes(2) + more))
        self.sent += 1
        return own[_NEW]

    async def _log_in(self, packet):
        self._close()
        self._reader, self._writer = await asyncio.open_connection(*self._address)
        self._writer.write(packet)
        return await self._receives(b"A")

    def _close(self):
        if self._writer is not None:
            self._writer.close()
        self._writer = None

    async def _receives(self, start):
        """Read up to a packet that starts like this, or to the end of the connection."""
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            async with asyncio.timeout(120):
                while True:
                    size = int.from_bytes(await self._reader.readexactly(2))
                    packet = await self._reader.readexactly(size)
                    self.received[packet[:2]] += 1
                    if packet.startswith(start):
                        return True
        self._close()
        return False
