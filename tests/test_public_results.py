"""The results that programs of users read keep their types and keys. The record of a release never
changes: a new value gets a new key or attribute."""

from __future__ import annotations

import json
import subprocess
import sys
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import public_results
import pytest
from public_results import breaks, declared_shapes, shape_of

from replicated_exchange.clients.values import Level

RECORDS = {
    path.name.partition("-")[0]: json.loads(path.read_text())
    for path in sorted(Path(__file__).parent.glob("exchange/releases/*-results.json"))
}
CURVES = "backtest on flow: Result.curves was tuple, and is dict"
RELEASED_BREAKS = {("65b2a1e1", "flow"): [CURVES]}
"""Changes that are released themselves, and so cannot be undone. The changelog names them."""


@pytest.mark.slow
@pytest.mark.parametrize("part", public_results.PARTS)
def test_each_result_of_a_release_has_the_types_and_keys_that_it_had_then(part):
    present = subprocess.check_output([sys.executable, "-P", public_results.__file__, part])
    released = {commit: record[part] for commit, record in RECORDS.items() if part in record}
    assert released
    for commit, shapes in released.items():
        found = [*breaks(shapes, json.loads(present)[part])]
        assert found == RELEASED_BREAKS.get((commit, part), []), commit


def test_the_records_show_that_0_5_has_changed_the_type_of_the_curves():
    assert [*breaks(RECORDS["65b2a1e1"]["flow"], RECORDS["1652e47a"]["flow"])] == [CURVES]


def differences(old, new):
    return [*breaks({"result": shape_of(old)}, {"result": shape_of(new)})]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"a": 1}, {"a": 2, "b": "new"}),
        ([{"a": 1}], [{"a": 2}, {"a": 3, "b": [None]}]),
        ({"a": None}, {"a": {"b": 1}}),
        ([1, None], [1]),
        ({"2027-03-01": 1}, {"2027-03-02": 2}),
    ],
)
def test_a_result_may_gain_keys_and_change_its_values(old, new):
    assert differences(old, new) == []


@pytest.mark.parametrize(
    ("old", "new", "difference"),
    [
        ({"a": 1, "b": 2}, {"a": 1}, "[b] was int, and is missing"),
        ({"a": None}, {}, "[a] was None, and is missing"),
        ({"a": [{"b": 1}]}, {"a": [{"b": "1"}]}, "[a][][b] was int, and is str"),
        ([1], [1, None], "[] was int, and is None int"),
        ([1, None], [None], "[] was None int, and is None"),
        (1, True, " was int, and is bool"),
        ((1,), [1], " was tuple, and is list"),
        (Level(Decimal(1), 1, 1), Level(1.0, 1, 1), ".price was Decimal, and is float"),
        (datetime.now(UTC), datetime.min, " was datetime, and is naive-datetime"),
    ],
)
def test_a_lost_key_or_another_type_is_a_break(old, new, difference):
    assert differences(old, new) == [f"result{difference}"]


def test_a_lost_result_is_a_break():
    assert [*breaks({"GET /v1/fees": shape_of({})}, {})] == [
        "GET /v1/fees was dict, and is missing"
    ]


def test_an_openapi_file_gives_the_shape_of_each_answer():
    order = {"$ref": "#/components/schemas/Order"}
    fields = {"price": {"anyOf": [{"type": "string"}, {"type": "null"}]}, "side": {"enum": ["BUY"]}}
    fields["legs"] = {"type": "array", "items": order}
    answer = {"content": {"application/json": {"schema": order}}}
    document = {
        "paths": {"/orders": {"post": {"responses": {"201": answer, "422": answer}}}},
        "components": {"schemas": {"Order": {"type": "object", "properties": fields}}},
    }
    shape = {"": "object", "[legs]": "array", "[price]": "None string", "[side]": "string"}
    assert [*declared_shapes(document)] == [("OpenAPI: POST /orders 201", shape)]
