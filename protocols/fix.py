"""FIX tag=value: bytes to messages and back, without any I/O.

A message is `8=BeginString|9=BodyLength|35=MsgType| ... |10=CheckSum|` where | is SOH (0x01).
BodyLength counts the bytes after its own SOH up to and including the one before `10=`; CheckSum is
the sum of all bytes before `10=` modulo 256, three digits. Source: FIX 4.4, volume 1 and 2.

A garbled message (BeginString, BodyLength and MsgType are not the first three fields, or BodyLength
or CheckSum is wrong) is counted and ignored, as the standard demands: nobody may act on it and it
does not use up a MsgSeqNum. Text is carried as latin-1, so every byte has one character.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any

from replicated_exchange import native
from replicated_exchange.oms.price import parse_price

SOH = "\x01"
NS_PER_SECOND = 1_000_000_000
MAX_MESSAGE_BYTES = 8_192
"""Default upper bound of one message on the wire."""

_FRAME_START = b"8=FIX"
_MAX_BODY_LENGTH_DIGITS = 7
_TRAILER_LENGTH = 7  # 10=ddd|
_TRAILERS = tuple(b"10=%03d\x01" % value for value in range(256))
_CHECK_SUM_OF_END = {b"\x01" + trailer: value for value, trailer in enumerate(_TRAILERS)}
"""The trailer with the SOH before it -> its CheckSum."""
_MAX_HEAD_LENGTH = 30  # 8=...|9=...|35=
_MAX_FRAME_SIZES = 4_096
_HEAD = re.compile(rb"8=FIX[^\x01]{0,10}\x019=([0-9]{1,%d})\x0135=" % _MAX_BODY_LENGTH_DIGITS)
_UNFINISHED_HEAD = re.compile(
    rb"8=FIX[^\x01]{0,10}(\x01|\x019|\x019=|\x019=[0-9]{1,%d}(\x01|\x013|\x0135)?)?"
    % _MAX_BODY_LENGTH_DIGITS
)
"""Data that can still become a _HEAD."""
_OWN_FRAME = re.compile(
    rb"8=([^\x01]+)\x019=\d+\x0135=([^\x01]+)\x0149=([^\x01]+)\x0156=([^\x01]+)\x0134=(\d+)\x01"
    rb"52=([^\x01]+)\x01(.*)10=\d{3}\x01",
    re.DOTALL,
)
_MAX_TAG_TUPLES = 1_024
MAX_LEARNED_FIELDS = 100
"""Layouts with more fields are not cached, so hostile clients cannot fill memory."""
_PRINTABLE = bytes(byte for byte in range(0x20, 0x7F) if byte != ord("="))
_PLAIN = b"=\x01" * 4_096
"""A plain message without its _PRINTABLE bytes is a prefix of this."""
_TAG_NUMBER = re.compile("[1-9][0-9]{0,8}")
DATA_FIELD_OF_LENGTH = {
    90: 91, 93: 89, 95: 96, 212: 213, 348: 349, 350: 351, 352: 353, 354: 355, 356: 357, 358: 359,
    360: 361, 362: 363, 364: 365, 445: 446, 618: 619, 621: 622, 1184: 1185, 1397: 1398, 1401: 1402,
    1403: 1404, 1468: 1469,
}  # fmt: skip
"""Length tag -> the data tag that must follow it; data may contain SOH."""
_LENGTH_TAGS = frozenset(DATA_FIELD_OF_LENGTH)
_LANDMARK = re.compile(
    rb"\x01(?:10=[0-9]{3}\x018=FIX|(%b)=([0-9]{1,%d})\x01([0-9]{1,4})=)"
    % ("|".join(map(str, DATA_FIELD_OF_LENGTH)).encode(), _MAX_BODY_LENGTH_DIGITS)
)
"""A trailer followed by the start of another message, or the start of a data field."""
_MAX_LANDMARK = 20


_OF_SESSION = (34, 43, 49, 52, 56)
"""The header fields that decide whether a session goes on."""


class FixMessage:
    """A message whose BeginString, BodyLength, MsgType position and CheckSum were right.

    `tags` and `values` are its fields in wire order, header and trailer included; a field whose tag
    is not a number appears as tag 0 with the whole field as its value. `get(tag)` is the value of
    the last field with that tag, or None; for the session's own fields it is that of the first.
    `is_plain`: every value is printable ASCII without `=` and not empty; other messages may still
    be valid.
    """

    __slots__ = ("begin_string", "get", "is_plain", "msg_type", "tags", "values")

    get: Callable[[int], str | None]

    def __init__(self, tags: tuple[int, ...], values: Sequence[str], is_plain: bool) -> None:
        self.tags = tags
        self.values = values
        self.is_plain = is_plain
        found = dict(zip(tags, values))  # noqa: B905 (strict is a third slower)
        if len(found) < len(tags):  # a repeated field is rejected under the header's number
            found |= {tag: values[tags.index(tag)] for tag in _OF_SESSION if tag in found}
        self.get = found.get
        self.begin_string = values[0]
        self.msg_type = values[2]

    @property
    def fields(self) -> list[tuple[int, str]]:
        """The fields as (tag, value)."""
        return list(zip(self.tags, self.values, strict=True))

    def has_any(self, tags: frozenset[int]) -> bool:
        """True when at least one of `tags` is in the message."""
        return not tags.isdisjoint(self.tags)

    def entries(self, first_tag: int, *, with_head: bool = False) -> list[FixMessage]:
        """Each entry of the group that starts with this tag, as a message. The last one also has
        the fields behind the group, and `with_head` gives each of them all fields before it."""
        tags, values = self.tags, tuple(self.values)
        starts = [place for place, tag in enumerate(tags) if tag == first_tag]
        head = slice(starts[0] if starts and with_head else 3)  # up to MsgType(35)
        return [
            FixMessage(
                tags[head] + tags[start:end], values[head] + values[start:end], self.is_plain
            )
            for start, end in pairwise((*starts, len(tags)))
        ]

    def __repr__(self) -> str:
        return "|".join(f"{tag}={value}" for tag, value in self.fields)


def check_sum(data: bytes) -> int:
    """Sum of all bytes modulo 256 (CheckSum(10)).

    The low half of Adler-32 is the byte sum modulo 65521, six times faster than sum(): it is exact
    for chunks whose sum stays below that.
    """
    if len(data) <= 256 or (len(data) <= 512 and data.isascii()):
        return zlib.adler32(data, 0) & 0xFF
    total = 0
    for start in range(0, len(data), 256):
        total += zlib.adler32(data[start : start + 256], 0) & 0xFFFF
    return total & 0xFF


_tag_tuples: dict[str, tuple[int, ...]] = {}
"""Cache from the tags of a message, as `8=9=35=...`, to their numbers. Clients send few layouts,
and a text is looked up three times faster than a tuple of texts."""


def parse_message(data: bytes) -> FixMessage:
    """Split `tag=value|tag=value|...|`; never raises when there are three fields or more."""
    text = data.decode("latin-1")
    if _PLAIN.startswith(data.translate(None, _PRINTABLE)):
        parts = text.replace(SOH, "=").split("=")
        values = parts[1::2]
        tag_texts = "=".join(parts[:-1:2])
        tags = _tag_tuples.get(tag_texts) or _learn_tags(tag_texts)
        if tags and "" not in values:
            return FixMessage(tags, values, True)
    fields = _split_fields_with_care(text)
    return FixMessage(tuple([tag for tag, _ in fields]), [value for _, value in fields], False)


def _learn_tags(tag_texts: str) -> tuple[int, ...] | None:
    """The tags as numbers; None if one is not a number or is the length of a data field."""
    tags = tuple([int(text) if _TAG_NUMBER.fullmatch(text) else 0 for text in tag_texts.split("=")])
    if 0 in tags or not _LENGTH_TAGS.isdisjoint(tags):
        return None
    if len(tags) <= MAX_LEARNED_FIELDS:
        if len(_tag_tuples) >= _MAX_TAG_TUPLES:
            _tag_tuples.clear()
        _tag_tuples[tag_texts] = tags
    return tags


def _split_fields_with_care(text: str) -> list[tuple[int, str]]:
    """(tag, value) of each field, with unusual tags, and data fields whose value contains SOH."""
    fields: list[tuple[int, str]] = []
    position = 0
    while position < len(text):
        end = text.index(SOH, position)
        tag_text, equals, value = text[position:end].partition("=")
        if not equals or not _TAG_NUMBER.fullmatch(tag_text):
            fields.append((0, text[position:end]))
            position = end + 1
            continue
        tag = int(tag_text)
        if fields and DATA_FIELD_OF_LENGTH.get(fields[-1][0]) == tag:
            length_text = fields[-1][1]
            start = position + len(tag_text) + 1
            if length_text.isascii() and length_text.isdigit() and len(length_text) < 8:
                data_end = start + int(length_text)
                if text[data_end : data_end + 1] == SOH:
                    end, value = data_end, text[start:data_end]
        fields.append((tag, value))
        position = end + 1
    return fields


_frame_sizes: dict[bytes, int] = {}
"""Cache from `8=FIX.4.4|9=150|35=` to the frame size in bytes; most messages share their start."""


def _size_of(head: re.Match[bytes]) -> int:
    return len(head[0]) - len("35=") + int(head[1]) + _TRAILER_LENGTH


def _learn_size(head: re.Match[bytes]) -> int:
    size = _size_of(head)
    if len(_frame_sizes) >= _MAX_FRAME_SIZES:
        _frame_sizes.clear()
    _frame_sizes[head[0]] = size
    return size


def _find_next_frame(data: bytes, position: int) -> tuple[int, int]:
    """The position of another message inside a supposed frame (-1: none), and where to resume the
    search when more data arrives. Data fields may contain whole messages and are skipped."""
    while found := _LANDMARK.search(data, position):
        length_tag, length, data_tag = found.groups()
        if length_tag is None:
            return found.end() - len(_FRAME_START), 0
        data_end = found.end() + int(length)
        is_data_field = DATA_FIELD_OF_LENGTH[int(length_tag)] == int(data_tag)
        if is_data_field and data[data_end : data_end + 1] in {b"", b"\x01"}:
            position = data_end
        else:
            position = found.start() + 1
    return -1, max(position, len(data) - _MAX_LANDMARK)


class LongMessage(FixMessage):
    """The first fields of a message of `size_bytes`, which is more than the `limit_bytes` of the
    decoder. BodyLength and CheckSum were right."""

    __slots__ = ("limit_bytes", "size_bytes")

    def __init__(self, beginning: bytes, size_bytes: int, limit_bytes: int) -> None:
        cut = parse_message(beginning[: beginning.rindex(b"\x01") + 1])
        super().__init__(cut.tags, cut.values, False)
        self.size_bytes = size_bytes
        self.limit_bytes = limit_bytes


class _LongFrame:
    """An oversized message being received: its start is kept, the rest is only checksummed."""

    def __init__(self, size: int, limit: int) -> None:
        self.beginning = b""
        self._size = size
        self._limit = limit
        self._arrived = 0
        self._sum = 0
        self._end = b""  # the last bytes that arrived
        self._search_from = 0  # position in the message

    def feed(self, data: bytes) -> tuple[LongMessage | None, bytes] | None:
        """Consume the next bytes. Returns None while the message is incomplete; otherwise the
        message (None if garbled) and the bytes after it."""
        own = data[: self._size - self._arrived]
        seen = self._end + own
        seen_from = self._arrived - len(self._end)
        next_frame, search_from = _find_next_frame(seen, max(0, self._search_from - seen_from))
        if next_frame >= 0:
            return None, seen[next_frame:] + data[len(own) :]
        self._search_from = seen_from + search_from
        self.beginning += own[: self._limit - len(self.beginning)]
        self._arrived += len(own)
        self._sum += check_sum(own)
        self._end = seen[-_MAX_LANDMARK:]
        if self._arrived < self._size:
            return None
        rest = data[len(own) :]
        told = _CHECK_SUM_OF_END.get(self._end[-_TRAILER_LENGTH - 1 :])
        is_right = told == (self._sum - check_sum(self._end[-_TRAILER_LENGTH:])) & 0xFF
        if not is_right or self.beginning.count(b"\x01") < 3:
            return None, self._end + rest  # another message may start in its last bytes
        return LongMessage(self.beginning, self._size, self._limit), rest


class Frames:
    """Messages in `data[start:stop]` whose BodyLength and CheckSum were right, not parsed yet."""

    __slots__ = ("data", "start", "stop")

    def __init__(self, data: bytes, start: int, stop: int) -> None:
        self.data = data
        self.start = start
        self.stop = stop

    def end_of_first(self) -> int:
        """The position behind the first message."""
        head = _HEAD.match(self.data, self.start)
        assert head is not None, f"no frame starts at byte {self.start}"
        return self.start + _size_of(head)

    def first(self) -> FixMessage:
        """The first message."""
        return parse_message(self.data[self.start : self.end_of_first()])


class FixDecoder:
    """Bytes of one connection to messages. Never raises and never keeps more than one message.

    `garbled` counts garbled messages (and stretches of bytes that are no message at all). A message
    above `max_message_bytes` counts as garbled, too, unless `returns_long_messages`: then feed()
    returns its beginning as a LongMessage.
    """

    __slots__ = (
        "_buffer", "_long", "_max_message_bytes", "_resyncing", "_returns_long_messages",
        "_search_from", "garbled",
    )  # fmt: skip

    def __init__(
        self, max_message_bytes: int = MAX_MESSAGE_BYTES, *, returns_long_messages: bool = False
    ) -> None:
        self._max_message_bytes = max_message_bytes
        self._returns_long_messages = returns_long_messages
        self._buffer = b""
        self._long: _LongFrame | None = None
        self._search_from = 0  # where to search an unfinished frame for its successor
        self._resyncing = False
        self.garbled = 0

    @property
    def buffered(self) -> int:
        """Number of bytes that wait for the rest of their message."""
        return len(self._buffer) + (len(self._long.beginning) if self._long else 0)

    def feed(self, data: bytes) -> list[FixMessage]:
        """Take the next bytes of the stream; return the messages that are complete now."""
        messages: list[FixMessage] = []
        self._feed(data, messages, keeps_frames=False)
        return messages

    def split(self, data: bytes) -> tuple[list[FixMessage | Frames], int]:
        """As feed(), but with the compiled core a series of intact messages stays Frames. Also
        returns the number of messages."""
        parts: list[FixMessage | Frames] = []
        more = self._feed(data, parts, keeps_frames=native.IS_COMPILED)
        return parts, len(parts) + more

    def _feed(self, data: bytes, messages: list[Any], *, keeps_frames: bool) -> int:
        """Append the complete messages. Returns how many more they are than the items appended."""
        if self._long is not None:
            data = self._feed_long(self._long, data, messages)
        buffer = self._buffer + data
        start = more = 0
        while start < len(buffer):
            if keeps_frames:
                stop, count = native.core.fix_frames(buffer, start, self._max_message_bytes)
                if count:
                    messages.append(Frames(buffer, start, stop))
                    self._resyncing, self._search_from = False, 0
                    start, more = stop, more + count - 1
                    continue
            frame = self._frame_at(buffer, start)
            if frame:
                messages.append(parse_message(frame))
                if self._resyncing or self._search_from:
                    self._resyncing = False
                    self._search_from = 0
                start += len(frame)
            elif self._long is not None:
                buffer, start = self._feed_long(self._long, buffer[start:], messages), 0
            elif frame is not None:
                break
            elif buffer.startswith(_FRAME_START, start):
                if not self._resyncing or buffer[start - 1 : start] == b"\x01":
                    self.garbled += 1
                self._resyncing = True
                self._search_from = 0
                start += 1
            else:
                start = self._find_frame_start(buffer, start)
                if not buffer.startswith(_FRAME_START, start):
                    break
        self._buffer = buffer[start:]
        return more

    def _feed_long(self, frame: _LongFrame, data: bytes, messages: list[FixMessage]) -> bytes:
        """Continue an oversized message; returns the bytes after it."""
        end = frame.feed(data)
        if end is None:
            return b""
        message, rest = end
        self._long = None
        self._resyncing = message is None
        if message is not None and self._returns_long_messages:
            messages.append(message)
        else:
            self.garbled += 1
        return rest

    def _find_frame_start(self, buffer: bytes, start: int) -> int:
        """Position of the next `8=FIX`, or of a tail that may become one. Junk is counted once."""
        found = buffer.find(_FRAME_START, start)
        if found < 0:
            found = len(buffer)
            for length in range(len(_FRAME_START) - 1, 0, -1):
                if buffer.endswith(_FRAME_START[:length], start):
                    found = len(buffer) - length
                    break
        if found > start and not self._resyncing:
            self.garbled += 1
            self._resyncing = True
        return found

    def _frame_at(self, buffer: bytes, start: int) -> bytes | None:
        """The frame at `start`; b"" if it is incomplete; None if there is none or it is garbled."""
        head_end = buffer.find(b"\x0135=", start, start + _MAX_HEAD_LENGTH) + 4
        size = _frame_sizes.get(buffer[start:head_end])  # not found: no key is that short
        if size is None:
            head = _HEAD.match(buffer, start)
            if head is None:
                return b"" if _UNFINISHED_HEAD.fullmatch(buffer, start) else None
            size = _learn_size(head)
        if size > self._max_message_bytes:
            self._long = _LongFrame(size, self._max_message_bytes)
            return b""
        frame = buffer[start : start + size]
        if len(frame) < size:
            return self._unfinished(buffer, start)
        told = _CHECK_SUM_OF_END.get(frame[-_TRAILER_LENGTH - 1 :])
        if told is None or told != check_sum(frame[:-_TRAILER_LENGTH]):
            return None
        return frame

    def _unfinished(self, buffer: bytes, start: int) -> bytes | None:
        """Distinguish an incomplete frame (b"") from one whose BodyLength is too large (None).

        If a trailer and the start of another message lie within the claimed BodyLength, waiting for
        the rest would swallow that message.
        """
        if buffer.find(_FRAME_START, start + 1) < 0:
            return b""
        next_frame, search_from = _find_next_frame(buffer, start + self._search_from)
        self._search_from = search_from - start
        return None if next_frame >= 0 else b""


def encode_body(fields: Iterable[tuple[int, object]]) -> str:
    """Fields to `tag=value|...|`; values are written with str()."""
    return "".join([f"{tag}={value}{SOH}" for tag, value in fields])


class FixEncoder:
    """Makes the messages of one sender to one target."""

    __slots__ = ("_begin", "_comp_ids", "header")

    def __init__(self, begin_string: str, sender: str, target: str) -> None:
        self._begin = f"8={begin_string}\x019="
        self._comp_ids = f"\x0149={sender}\x0156={target}\x0134="
        self.header = self._begin, self._comp_ids
        """The text before BodyLength(9), and that between MsgType(35) and MsgSeqNum(34)."""

    def encode(self, msg_type: str, body: str, seq: int, sending_time: str) -> bytes:
        """One message. `body` is the text of all fields after the header, each ended by SOH."""
        rest = f"35={msg_type}{self._comp_ids}{seq}\x0152={sending_time}\x01{body}"
        data = f"{self._begin}{len(rest)}\x01{rest}".encode("latin-1", "replace")
        return data + _TRAILERS[check_sum(data)]


def encode(
    msg_type: str,
    fields: Iterable[tuple[int, object]],
    *,
    begin_string: str,
    sender: str,
    target: str,
    seq: int,
    sending_time: str,
    poss_dup: bool = False,
    orig_sending_time: str | None = None,
) -> bytes:
    """One message with its standard header and trailer. `sending_time`: format_utc_timestamp()."""
    body = encode_body(fields)
    if orig_sending_time is not None:
        body = f"122={orig_sending_time}\x01{body}"
    if poss_dup:
        body = f"43=Y\x01{body}"
    return FixEncoder(begin_string, sender, target).encode(msg_type, body, seq, sending_time)


def possible_duplicate(frame: bytes, sending_time: str) -> bytes:
    """A message made by FixEncoder, as it is sent again: 43=Y, a new SendingTime(52), and
    OrigSendingTime(122) with the first one."""
    encoder, msg_type, seq, first_sent, body = _take_apart(frame)
    again = f"43=Y\x01122={first_sent}\x01{body}"
    return encoder.encode(msg_type, again, seq, sending_time)


def possible_resend(frame: bytes, seq: int, sending_time: str) -> bytes:
    """A message made by FixEncoder under another number: 97=Y, since it may have arrived before."""
    encoder, msg_type, _, _, body = _take_apart(frame)
    again = body if body.startswith("97=Y\x01") else f"97=Y\x01{body}"
    return encoder.encode(msg_type, again, seq, sending_time)


def _take_apart(frame: bytes) -> tuple[FixEncoder, str, int, str, str]:
    """(its encoder, MsgType, MsgSeqNum, SendingTime, body) of a message made by FixEncoder."""
    found = _OWN_FRAME.fullmatch(frame)
    assert found is not None, f"not a frame of FixEncoder: {frame!r}"
    begin_string, msg_type, sender, target, seq, first_sent, body = (
        part.decode("latin-1") for part in found.groups()
    )
    return FixEncoder(begin_string, sender, target), msg_type, int(seq), first_sent, body


class UtcTimestampCache:
    """Formats UTCTimestamp `YYYYMMDD-HH:MM:SS.sss` from ns since the epoch; caches the second."""

    __slots__ = ("_prefix", "_second")

    def __init__(self) -> None:
        self._second = -1
        self._prefix = ""

    def format(self, time_ns: int) -> str:
        """The timestamp, cut to milliseconds."""
        second, rest = divmod(time_ns, NS_PER_SECOND)
        if second != self._second:
            self._prefix = datetime.fromtimestamp(second, UTC).strftime("%Y%m%d-%H:%M:%S.")
            self._second = second
        return f"{self._prefix}{rest // 1_000_000:03d}"


format_utc_timestamp = UtcTimestampCache().format
"""ns since the epoch -> UTCTimestamp text."""

_TIMESTAMP = re.compile(
    r"([0-9]{4}(?:0[1-9]|1[0-2])(?:0[1-9]|[12][0-9]|3[01])-(?:[01][0-9]|2[0-3]):[0-5][0-9]):"
    r"([0-5][0-9]|60)(?:\.([0-9]{3}|[0-9]{6}|[0-9]{9}|[0-9]{12}))?"
)
_timestamp_cache: dict[str, int] = {}
_minute_cache: dict[str, int] = {}
_MAX_CACHED = 256


def parse_utc_timestamp(text: str) -> int | None:
    """UTCTimestamp text -> ns since the epoch, None when it is not one.

    Second 60 is a leap second and counts as the first one of the next minute; 3, 6, 9 or 12
    decimals, of which 9 count.
    """
    # Messages of a burst share their timestamps, and TransactTime often repeats SendingTime.
    return _timestamp_cache.get(text) or _parse_utc_timestamp(text)


def _parse_utc_timestamp(text: str) -> int | None:
    found = _TIMESTAMP.fullmatch(text)
    if found is None:
        return None
    minute_text, second_text, fraction = found.groups()
    minute_s = _minute_cache.get(minute_text)
    if minute_s is None:
        try:
            moment = datetime.strptime(minute_text, "%Y%m%d-%H:%M").replace(tzinfo=UTC)
        except ValueError:  # 31 February, year 0
            return None
        minute_s = int(moment.timestamp())
        if len(_minute_cache) >= _MAX_CACHED:
            _minute_cache.clear()
        _minute_cache[minute_text] = minute_s
    fraction_ns = int(fraction[:9].ljust(9, "0")) if fraction else 0
    time_ns = (minute_s + int(second_text)) * NS_PER_SECOND + fraction_ns
    if len(_timestamp_cache) >= _MAX_CACHED:
        _timestamp_cache.clear()
    _timestamp_cache[text] = time_ns
    return time_ns


_QUANTITY = re.compile(r"-?0{0,32}[0-9]{1,12}(?:\.0*)?")


def parse_quantity(text: str) -> int | None:
    """OrderQty(38) as a whole number of shares, or None if it is invalid or has over 12 digits."""
    if len(text) <= 12 and text.isascii() and text.isdigit():
        return int(text)
    return int(text.partition(".")[0]) if _QUANTITY.fullmatch(text) else None


def parse_fix_price(text: str) -> int | None:
    """Price(44) in 1/10,000, or None if it is invalid. FIX also has `23.` and `.5`."""
    whole, _, decimals = text.partition(".")
    if not decimals:
        return parse_price(whole)
    return parse_price(text if whole else f"0{text}")


def parse_offset(text: str) -> int | None:
    """PegOffsetValue(211) in 1/10,000: a price with an optional sign; None if it is invalid."""
    amount = parse_fix_price(text.removeprefix("-"))
    return -amount if amount is not None and text.startswith("-") else amount
