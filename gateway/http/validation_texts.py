"""Words the validation errors of msgspec for the sender of a request. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

_SHOWN_LENGTH: Final = 40
_LOCATED: Final = re.compile(r"(.*) - at `(?:key` in `)?\$\.?([^`]*)`", re.DOTALL)
_MISSING: Final = re.compile(r"Object missing required field `(.*)`")
_UNKNOWN: Final = re.compile(r"Object contains unknown field `(.*)`", re.DOTALL)
_OTHER_TYPE: Final = re.compile(r"Expected `([^`]*)`, got `([^`]*)`")
_CHOICE: Final = re.compile(r"Invalid (?:enum )?value (.*)", re.DOTALL)
_RULES: Final = {
    r"Expected `(?:int|float)` >= (\S+)": r"must be at least \1",
    r"Expected `(?:int|float)` <= (\S+)": r"must be at most \1",
    r"Expected `(?:int|float)` > (\S+)": r"must be above \1",
    r"Expected `(?:int|float)` < (\S+)": r"must be below \1",
    r"Expected `\w+` of length >= 1": "must not be empty",
    r"Expected `str` of length >= (\d+)": r"must have at least \1 characters",
    r"Expected `str` of length <= (\d+)": r"must have at most \1 characters",
    r"Expected `\w+` of length >= (\d+)": r"must have at least \1 items",
    r"Expected `\w+` of length <= (\d+)": r"must have at most \1 items",
    r"Expected `str` matching regex '\^\[0-9\]\{(\d+),(\d+)\}\$'": r"must be \1 to \2 digits",
    r"Expected `str` matching regex '\^\[ -~\]\+\$.*": "must have only printable ASCII characters",
    r"Expected `str` matching regex (.*)": r"must match the pattern \1",
    r"Invalid RFC3339 encoded date": "must be a date such as 2030-01-31",
    r"Invalid RFC3339 encoded datetime": "must be a time such as 2030-01-31T16:00:00Z",
    r"Invalid decimal string": "must be a decimal number such as 100.05",
    r"Invalid UUID": "must be a UUID",
}
_TYPES: Final = {
    "str": "a string",
    "int": "a whole number",
    "float": "a decimal number",
    "decimal": "a decimal number",
    "bool": "true or false",
    "array": "a list",
    "object": "an object",
    "date": "a date",
    "datetime": "a time",
}


def located(text: str) -> tuple[str, str]:
    """The problem and the path of its field, which is empty for the whole value."""
    found = _LOCATED.fullmatch(text)
    return (found[1], found[2]) if found else (text, "")


def is_wrong_choice(problem: str) -> bool:
    return _CHOICE.fullmatch(problem) is not None


def has_wrong_choice(error: Exception, field: str) -> bool:
    """Whether an error of msgspec says that this field has none of its allowed values."""
    problem, path = located(str(error))
    return path == field and is_wrong_choice(problem)


def sentence(problem: str, path: str, query: Mapping[str, str]) -> str:
    """Name the field and its rule. The text repeats a parameter of the URL, but of a body, which
    may hold a password, only a wrong choice."""
    name, prefix = path or "the body", f"{path}." if path else ""
    if found := _MISSING.fullmatch(problem):
        return f"{prefix}{found[1]} is missing, and is required"
    if found := _UNKNOWN.fullmatch(problem):
        return f"unknown field `{prefix}{found[1][:_SHOWN_LENGTH]}`: leave it out"
    if found := _CHOICE.fullmatch(problem):
        return f"{name} cannot be {found[1][:_SHOWN_LENGTH]}"
    given = f", and the request has {query[path][:_SHOWN_LENGTH]!r}" if path in query else ""
    if found := _OTHER_TYPE.fullmatch(problem):
        wanted = [_TYPES.get(each, each) for each in found[1].split(" | ") if each != "null"]
        given = given or f", and the request has {_TYPES.get(found[2], found[2])}"
        return f"{name} must be {' or '.join(dict.fromkeys(wanted)) or 'null'}{given}"
    for pattern, rule in _RULES.items():
        if found := re.fullmatch(pattern, problem):
            return f"{name} {found.expand(rule)}{given}"
    problem = problem[:1].lower() + problem[1:]
    return f"{path}: {problem}" if path else problem
