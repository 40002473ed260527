"""The notation for a FIX version: one NamedTuple of texts, and message layouts.

A layout lists the fields of a message, tags separated by blanks. `11!` must be there. `453(448)`
counts the entries of a repeating group; in the parentheses are the fields of an entry, which keep
that order, and the first of which begins each entry. `146!(55! 65)` is both.

    >>> parse_layout("11! 453(448 447)")[1].members[0]
    LayoutField(tag=448, is_required=False, members=())
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Final, NamedTuple


class VersionTables(NamedTuple):
    """The supported part of one FIX version; protocols/fix42_tables.py is an example."""

    name: str
    """`FIX.5.0SP2`, whereas `begin_string` is BeginString(8): `FIXT.1.1`."""
    begin_string: str
    appl_ver_id: str
    """DefaultApplVerID(1137); "" if BeginString(8) identifies the version."""
    defined_tags: str
    """The tags of the standard, supported or not: `1-100 102-219`."""
    fields: Mapping[str, str]
    """Type -> "tag name, ..." of fields that differ from protocols/fix_fields.py."""
    enumerations: Mapping[int, str]
    """Tag -> the values that it may have; fields without an entry take any value of their type."""
    header: str
    trailer: str
    messages: Mapping[str, str]
    """MsgType -> layout of the body."""
    msg_types: str
    """All of the standard, supported or not."""


class LayoutField(NamedTuple):
    """One field of a layout; `members` are the fields of an entry when it counts a group."""

    tag: int
    is_required: bool
    members: tuple[LayoutField, ...]


_TOKEN: Final = re.compile(r"([0-9]+)(!?)(\(?)|(\))|(\S.{0,19})")


@cache  # all messages of a version have the same header and trailer
def parse_layout(text: str) -> tuple[LayoutField, ...]:
    """The fields of a layout. Raises ValueError for invalid notation."""
    return _parse_fields(_TOKEN.finditer(text), "")


def _parse_fields(tokens: Iterator[re.Match[str]], end: str) -> tuple[LayoutField, ...]:
    """The fields up to `end`: the closing parenthesis of their group, or "" for the whole text."""
    fields: list[LayoutField] = []
    found_end = ""
    for token in tokens:
        tag, required, opens, found_end, junk = token.groups("")
        if junk:
            raise ValueError(f"{junk!r} is no part of a layout")
        if found_end:
            break
        members = _parse_fields(tokens, ")") if opens else ()
        fields.append(LayoutField(int(tag), bool(required), members))
    if found_end != end:
        raise ValueError(f"a parenthesis too {'many' if found_end else 'few'} after {fields[-1:]}")
    return tuple(fields)


def tags_of(layout: Iterable[LayoutField]) -> frozenset[int]:
    """The tags of these fields, and of all members of the groups among them."""
    return frozenset(tag for field in layout for tag in (field.tag, *tags_of(field.members)))


def parse_tag_ranges(text: str) -> frozenset[int]:
    """`1-3 7` -> the tags 1, 2, 3 and 7."""
    tags: set[int] = set()
    for part in text.split():
        first, _, last = part.partition("-")
        tags.update(range(int(first), int(last or first) + 1))
    return frozenset(tags)
