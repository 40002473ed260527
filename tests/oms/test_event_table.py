"""The table of events, and events as JSON."""

from __future__ import annotations

import json

import pytest
from jsonschema import Draft202012Validator
from random_accounts import account_commands
from random_commands import RandomCommands, timed_commands

from replicated_exchange.oms.events import EventKind, OrderAccepted
from replicated_exchange.oms.events.schema import as_json, json_schema
from replicated_exchange.oms.events.table import (
    EVENT_TYPES,
    RECORDED,
    Category,
    decode,
    kinds_of,
    recorded_types,
)
from replicated_exchange.oms.state_machine import ExchangeStateMachine

ACCEPTED = (1, "S", "name", 7, "ACC1", "AAPL", 1, 2, 0, 100, 99_0000, 0, 100, 0, 0, 7)
USERS = (int(EventKind.USERS_REPORTED), "web=users", "", 0, (("ann", "ACC1", 2, 1, "hash", ()),))


def test_an_event_is_decoded_with_the_defaults_of_its_optional_fields():
    assert decode(ACCEPTED) == OrderAccepted(*ACCEPTED, b"", ())
    for unknown in ((999, ""), (*ACCEPTED, b"", (), (), "a newer field")):
        with pytest.raises(ValueError, match="update it"):
            decode(unknown)


def test_json_names_the_type_the_fields_and_the_terms():
    found = as_json((*ACCEPTED, b"\x01\xff", (0, 0, 10)))
    assert (found["type"], found["symbol"], found["price"]) == ("OrderAccepted", "AAPL", 99_0000)
    assert (found["memo"], found["terms"]) == ("01ff", {"display_qty": 10})


def test_no_record_and_no_json_has_a_secret():
    assert EVENT_TYPES[USERS[0]].category is Category.SECRET
    assert USERS[0] not in kinds_of(RECORDED)
    assert {int(row.kind) for row in recorded_types()} == kinds_of(RECORDED)
    assert "UsersReported" not in json.dumps(json_schema())
    with pytest.raises(ValueError, match="secret"):
        as_json(USERS)


@pytest.mark.slow
def test_the_events_of_random_runs_follow_the_schema():
    schema = json_schema()
    Draft202012Validator.check_schema(schema)
    validator, shapes = Draft202012Validator(schema), {}
    scripts = (
        timed_commands(RandomCommands(1, 0.01, 0.2, 4), 2_000),
        timed_commands(account_commands(1, 0.002), 2_000, has_history=True),
    )
    for script in scripts:
        machine = ExchangeStateMachine()
        for now_ns, command in script:
            for event in machine.apply(command, now_ns):
                if EVENT_TYPES[event[0]].category is not Category.SECRET:
                    shapes[event[0], *map(type, event)] = event
    for event in shapes.values():
        validator.validate(json.loads(json.dumps(as_json(event))))
    assert len({shape[0] for shape in shapes}) > 40
    assert not validator.is_valid(as_json(ACCEPTED) | {"price": "99.00"})
