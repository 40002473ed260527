"""Events as JSON objects, and their JSON Schema. Both are generated from the table of events."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from types import UnionType
from typing import Any, Final, TypedDict, get_args, get_origin, get_type_hints

from replicated_exchange.oms.attribution import attribution_of, further_fields
from replicated_exchange.oms.events import Event, EventKind, OrderAccepted, OrderRejected
from replicated_exchange.oms.events.table import EVENT_TYPES, Category, EventType, decode
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.sources import Source, source_of
from replicated_exchange.oms.terms import Terms

_PLAIN_TYPES: Final[dict[object, dict[str, object]]] = {
    int: {"type": "integer"},
    bool: {"type": "boolean"},
    str: {"type": "string"},
    bytes: {"type": "string", "contentEncoding": "base16"},
    Any: {},
}
_TERMS: Final = {
    "type": "object",
    "description": "The terms of the order that are not 0.",
    "properties": dict.fromkeys(Terms._fields, _PLAIN_TYPES[int]),
}
_LINK: Final = {
    "type": "object",
    "description": "The place of the order in its bracket, OCO or OTO. Other orders have none.",
    "properties": {name: _PLAIN_TYPES[hint] for name, hint in get_type_hints(Link).items()},
}
_OBJECTS: Final = {"terms": _TERMS, "link": _LINK}
_ATTRIBUTED: Final = (EventKind.ORDER_ACCEPTED, EventKind.ORDER_REJECTED)
_PARTY: Final = {
    "id": _PLAIN_TYPES[str],
    "source": _PLAIN_TYPES[str],
    "role": _PLAIN_TYPES[int],
    "sub_ids": {"type": "array", "items": {"type": "array"}},
}
_ATTRIBUTION: Final = {
    "capacity": _PLAIN_TYPES[str],
    "restrictions": _PLAIN_TYPES[str],
    "parties": {"type": "array", "items": {"type": "object", "properties": _PARTY}},
    "origination": _PLAIN_TYPES[int],
    "attributes": {"type": "array", "items": _PLAIN_TYPES[int]},
    "fix_fields": {"type": "object", "additionalProperties": _PLAIN_TYPES[str]},
    "source": {"type": "object", "properties": dict.fromkeys(Source._fields, _PLAIN_TYPES[str])},
}
"""The fields that are made of the memo of a new order. Empty ones are left out."""


EventSchema = TypedDict(
    "EventSchema",
    {
        "description": str,
        "x-category": str,
        "type": str,
        "properties": dict[str, object],
        "required": list[str],
    },
)


def as_json(event: Event) -> dict[str, Any]:
    """Return an event as `type`, then its fields by name. Raises ValueError for a secret event, and
    as `decode` does."""
    record = decode(event)
    row = EVENT_TYPES[record.kind]
    if row.category is Category.SECRET:
        raise ValueError(f"{row.name} is secret, and has no form in JSON")
    fields = dict(record._asdict())
    del fields["kind"]
    if fields.get("echo") == b"":
        del fields["echo"]
    if isinstance(terms := fields.get("terms"), tuple | list):
        named = zip(Terms._fields, terms, strict=False)
        fields["terms"] = {name: value for name, value in named if value}
        link = fields.pop("link", ())
        if link and isinstance(link, tuple | list):
            fields["link"] = Link(*link)._asdict()
    if isinstance(record, OrderAccepted | OrderRejected):
        found = attribution_of(record.memo)
        parties = [_plain_fields(party._asdict()) for party in found.parties]
        stated = found._asdict() | {"parties": parties, "fix_fields": further_fields(record.memo)}
        fields |= {name: value for name, value in stated.items() if value}
        if (source := source_of(record.memo)) is not None:
            fields["source"] = source._asdict()
    return {"type": row.name, **_plain_fields(fields)}


def _plain_fields(fields: Mapping[str, object]) -> dict[str, object]:
    return {name: _plain(value) for name, value in fields.items()}


def _plain(value: object) -> object:
    if isinstance(value, tuple | list):
        return [_plain(item) for item in value]
    return value.hex() if isinstance(value, bytes) else value


def json_schema() -> dict[str, object]:
    """The schema of the results of `as_json`. Later releases may add fields and types."""
    rows = [row for row in EVENT_TYPES.values() if row.category is not Category.SECRET]
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Event",
        "description": "An event of the exchange. Prices and amounts are integers in 1/10,000.",
        "type": "object",
        "properties": {"type": {"enum": [row.name for row in rows]}},
        "required": ["type"],
        "allOf": [
            {
                "if": {"properties": {"type": {"const": row.name}}},
                "then": {"$ref": f"#/$defs/{row.name}"},
            }
            for row in rows
        ],
        "$defs": {row.name: schema_of(row) for row in rows},
    }


def schema_of(row: EventType) -> EventSchema:
    """The schema of one type of event."""
    hints = get_type_hints(row.tuple_class)
    properties: dict[str, object] = {"type": {"const": row.name}} | {
        name: _OBJECTS.get(name) or _schema_of_type(hints[name])
        for name in row.tuple_class._fields[1:]
    }
    return {
        "description": " ".join((inspect.getdoc(row.tuple_class) or "").split()),
        "x-category": str(row.category),
        "type": "object",
        "properties": properties | (_ATTRIBUTION if row.kind in _ATTRIBUTED else {}),
        "required": [name for name in properties if name not in ("link", "echo")],
    }


def _schema_of_type(hint: object) -> Mapping[str, object]:
    inner = get_args(hint)
    if get_origin(hint) is UnionType:
        return {"anyOf": [_schema_of_type(each) for each in inner]}
    if get_origin(hint) is not tuple:
        return _PLAIN_TYPES[hint]
    if inner[-1] is Ellipsis:
        return {"type": "array", "items": _schema_of_type(inner[0])}
    items = [_schema_of_type(each) for each in inner]
    return {"type": "array", "prefixItems": items, "minItems": len(items)}
