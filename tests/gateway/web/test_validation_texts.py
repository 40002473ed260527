"""A refusal names the field and its rule in plain words. No gateway runs here."""

from datetime import UTC, date
from types import SimpleNamespace
from typing import Annotated, Literal

import msgspec
import pytest
from msgspec import Meta

from replicated_exchange.gateway.http.decoding import json_decoder, parameters
from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.web.alpaca.parameters import time_of
from replicated_exchange.gateway.web.v1.models import ClientOrderId


class Asked(msgspec.Struct, forbid_unknown_fields=True):
    code: str
    topics: Annotated[list[Literal["A", "B"]], Meta(min_length=1)] | None = None
    day: date | None = None
    limit: Annotated[int, Meta(le=9)] = 1
    cursor: Annotated[str, Meta(pattern="^[0-9]{1,18}$")] | None = None
    name: ClientOrderId | None = None


def detail(work, *arguments):
    with pytest.raises(ApiError) as refused:
        work(*arguments)
    return refused.value.detail


@pytest.mark.parametrize(
    ("body", "text"),
    [
        (b'{"code": 16080930}', "code must be a string, and the request has a whole number"),
        (b'{"topics": []}', "topics must not be empty"),
        (b'{"topics": ["C"]}', "topics[0] cannot be 'C'; the allowed values are A, B"),
        (b'{"other": 1}', "unknown field `other`: leave it out"),
        (b'{"name": "a\\n"}', "name must have only printable ASCII characters"),
        (b'{"name": "\\u00e9"}', "name must have only printable ASCII characters"),
        (b"{}", "code is missing, and is required"),
        (b"[]", "the body must be an object, and the request has a list"),
    ],
)
def test_a_wrong_body(body, text):
    assert detail(json_decoder(Asked), body) == text


@pytest.mark.parametrize(
    ("name", "value", "rule"),
    [
        ("day", "26.12.2026", "a date such as 2030-01-31"),
        ("limit", "10", "at most 9"),
        ("limit", "ten", "a whole number"),
        ("cursor", "x", "1 to 18 digits"),
    ],
)
def test_a_wrong_parameter_is_repeated(name, value, rule):
    found = detail(parameters, Asked, SimpleNamespace(query={"code": "1", name: value}))
    assert found == f"{name} must be {rule}, and the request has '{value}'"


def test_seconds_since_1970_are_answered_with_both_forms_of_a_time():
    found = detail(time_of, "start", "1798345140", 0, UTC)
    assert "a date, or an RFC 3339 time" in found
    assert found.endswith("not '1798345140'")
