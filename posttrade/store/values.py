"""Turns the values of events into values that both databases store and index. Pure."""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Any, Final

from replicated_exchange.oms.attribution import attribution_of, further_fields
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.terms import Terms

LONGEST_TEXT: Final = 500
"""Characters. An entry of an index of PostgreSQL holds about 2,700 bytes."""


def storable(text: str) -> str:
    r"""A text as the store has it. NUL, other control characters and the remains of an invalid
    encoding become escapes such as \x00. Apply it to a text that you search for."""
    if not text.isprintable():
        text = "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)
    return text[:LONGEST_TEXT]


def detail(found: int | str, limit: int | str) -> str:
    """The facts of a rejection, such as "found 250000, limit 100000"."""
    named = (("found", found), ("limit", limit))
    return storable(", ".join(f"{name} {value}" for name, value in named if value != ""))


@lru_cache(maxsize=4_096)
def terms_text(terms: tuple[int, ...], link: tuple[Any, ...] = ()) -> str:
    """The terms that are not 0 and the link, if any, in JSON; "" for an event without terms."""
    values = zip(Terms._fields, terms, strict=False)
    named: dict[str, object] = {name: int(value) for name, value in values if value}
    if link:
        named["link"] = Link(storable(link[0]), *link[1:])._asdict()
    return compact_json(named) if terms else ""


@lru_cache(maxsize=4_096)
def terms_in(text: str) -> tuple[Terms, Link | None]:
    """The inverse of `terms_text`."""
    named = json.loads(text or "{}")
    link = named.pop("link", None)
    return Terms(**named), link and Link(**link)


def capacity_and_parties(memo: bytes) -> tuple[str, str]:
    """The capacity in a memo, and its parties in JSON; "" where it has none."""
    return _attribution(memo[:4] if memo[:1] == b"O" else memo)  # the rest differs with each order


@lru_cache(maxsize=4_096)
def _attribution(memo: bytes) -> tuple[str, str]:
    capacity, _, parties, *_ = attribution_of(memo)
    rows = [party._asdict() for party in parties]
    return storable(capacity), compact_json(rows) if rows else ""


@lru_cache(maxsize=4_096)
def attributes_in(memo: bytes) -> tuple[str, int, str] | None:
    """The columns of `order_attributes` from `restrictions` on; None if all are empty."""
    _, restrictions, _, origination, attributes = attribution_of(memo)
    found = restrictions, origination, " ".join(map(str, attributes))
    return found if any(found) else None


def fields_text(memo: bytes) -> str:
    """The further fields of a FIX memo in JSON; "" if it has none."""
    fields = further_fields(memo)
    return compact_json(fields) if fields else ""


def compact_json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))
