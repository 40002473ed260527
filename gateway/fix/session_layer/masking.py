"""Keeps the passwords of received messages out of files and answers.

Other venues take secrets in tags of their own, and a garbled Logon may have its password anywhere.
So a Logon keeps only the values of fields that are known to be harmless.
"""

from __future__ import annotations

import re
from typing import Final

from replicated_exchange.protocols.fix import DATA_FIELD_OF_LENGTH, SOH, FixMessage, check_sum
from replicated_exchange.protocols.fix_validation import printable

SECRET_TAGS: Final = frozenset((91, 96, 554, 925, 1402, 1404))
_HARMLESS_IN_LOGON: Final = frozenset((
    8, 9, 10, 34, 35, 43, 49, 50, 52, 56, 57, 90, 95, 97, 98, 108, 115, 116, 122, 128, 129, 141,
    142, 143, 347, 369, 372, 383, 384, 385, 464, 553, 789, 1128, 1129, 1130, 1131, 1137, 1156, 1400,
    1401, 1403, 1406, 1407, 1408, 1409, 1410, 8013,
))  # fmt: skip
_LOGON_TYPES: Final = ("A", "BE")
"""Logon and UserRequest."""
_OF_LOGONS: Final = tuple(f"35={each}{SOH}" for each in _LOGON_TYPES)
SIGNS_OF_SECRETS: Final = tuple(
    each.encode() for each in (*_OF_LOGONS, *(f"{tag}=" for tag in SECRET_TAGS))
)
"""Messages of a session that is logged on need no mask if they contain none of these."""

_SECRET: Final = f"(?:{'|'.join(map(str, SECRET_TAGS))})="
_INSIDE_LOGON_FIELD: Final = re.compile(_SECRET)
"""A delimiter may be missing, or may be another character."""
_INSIDE_FIELD: Final = re.compile(f"(?<![0-9])0*{_SECRET}")
_TAG: Final = re.compile("([0-9]{1,9})=")
_HEAD: Final = re.compile("8=FIX[^\x01]{0,10}\x019=[0-9]+\x0135=[0-9A-Za-z]{1,2}\x01")
_TRAILER: Final = re.compile(rb"\x0110=([01][0-9]{2}|2[0-4][0-9]|25[0-5])\x01\Z")


def masked(frame: bytes) -> bytes:
    """One message, or bytes that are none, with `*` for each byte that may be secret. BodyLength(9)
    and CheckSum(10) stay as right or as wrong as they were.

    >>> masked(b"8=FIX.4.4\\x0135=A\\x01554=abc\\x01")
    b'8=FIX.4.4\\x0135=A\\x01554=***\\x01'
    """
    text = frame.decode("latin-1")
    is_logon = not _HEAD.match(text) or any(each in text for each in _OF_LOGONS)
    if not (is_logon or _INSIDE_FIELD.search(text)):
        return frame
    fields: list[str] = []
    data_tag = data_length = at = 0
    while at <= len(text):
        found = _TAG.match(text, at)
        tag, start = (int(found[1]), found.end()) if found else (0, at)
        end = text.find(SOH, start + (data_length if tag == data_tag else 0))
        if end < 0:
            end = len(text)
        value = text[start:end]
        fields.append(text[at:start] + _shown(tag, value, is_logon=is_logon))
        is_length = value.isascii() and value.isdigit() and len(value) < 8
        data_tag = DATA_FIELD_OF_LENGTH.get(tag, 0)
        data_length = int(value) if is_length and data_tag in SECRET_TAGS else 0
        at = end + 1
    return _with_check_sum_of(frame, SOH.join(fields).encode("latin-1"))


def _shown(tag: int, value: str, *, is_logon: bool) -> str:
    if tag in SECRET_TAGS or (is_logon and tag not in _HARMLESS_IN_LOGON):
        return "*" * len(value)
    inside = (_INSIDE_LOGON_FIELD if is_logon else _INSIDE_FIELD).search(value)
    return value[: inside.end()].ljust(len(value), "*") if inside else value


def _with_check_sum_of(original: bytes, changed: bytes) -> bytes:
    """The original CheckSum(10) would reveal the sum of the password's bytes."""
    trailer = _TRAILER.search(changed)
    if trailer is None:
        return changed
    value = (int(trailer[1]) + check_sum(changed) - check_sum(original)) % 256
    return b"%b%03d\x01" % (changed[: trailer.start(1)], value)


def without_secrets(text: str, message: FixMessage) -> str:
    """A text about a message, in which no quoted value is a secret of that message."""
    is_logon = message.msg_type in _LOGON_TYPES
    for tag, value in message.fields:
        if (shown := _shown(tag, value, is_logon=is_logon)) != value:
            text = text.replace(printable(value), printable(shown))
    return text
