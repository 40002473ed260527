"""Recognizes the passwords that a guesser tries first. It has no rule about kinds of characters."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

_ROWS: Final = (
    *("01234567890123456789", "12345678910", "abcdefghijklmnopqrstuvwxyz"),
    *("qwertyuiopasdfghjklzxcvbnm", "qwertzuiopasdfghjklyxcvbnm", "azertyuiopqsdfghjklmwxcvbn"),
    *("1q2w3e4r5t6y7u8i9o0p", "1qaz2wsx3edc4rfv", "qazwsxedcrfv", "a1b2c3d4e5f6"),
)
_WORDS: Final = (
    *("password", "passwort", "pass", "secret", "welcome", "letmein", "changeme", "admin"),
    *("administrator", "login", "test", "hello", "iloveyou", "trustno", "whatever", "sunshine"),
    *("princess", "football", "baseball", "superman", "starwars", "dragon", "monkey", "master"),
    *("computer", "internet", "student", "exchange", "trading", "trader", "money", "stocks"),
)
_LOOKALIKES: Final = str.maketrans("@$013", "asoie")
_DECORATED: Final = re.compile(r"(.*?)[\W\d_]{0,6}")
_REPEATED: Final = re.compile(r"(.+?)\1*")
_SHORT_PART: Final = 4
_DIGITS_MIN: Final = 12


def weakness(password: str, names: Iterable[str]) -> str:
    """Why a printable password is easy to guess, or "". `names` are the user's name and address."""
    text = password.casefold()
    part = _group(_REPEATED, text)
    stem = _group(_DECORATED, part)
    own = {form for name in map(str.casefold, names) for form in (name, name.partition("@")[0])}
    if len(part) <= _SHORT_PART:
        return "repeats a few characters"
    if any(
        _group(_DECORATED, part.removeprefix(name)) == "" for name in own if part.startswith(name)
    ):
        return "is your user name or mail address"
    if text.isdigit() and len(text) < _DIGITS_MIN:
        return "is a short number"
    if stem.translate(_LOOKALIKES) in _WORDS:
        return "is a very common one"
    if any(each in row or each in row[::-1] for each in (part, stem) for row in _ROWS):
        return "is a row of the keyboard or of the alphabet"
    return ""


def _group(pattern: re.Pattern[str], text: str) -> str:
    found = pattern.fullmatch(text)
    return found[1] if found else text
