"""Each function of a declaration takes the class of its command.

The type checker cannot see this, because it does not know which class a kind has.
"""

from __future__ import annotations

import inspect
from types import SimpleNamespace
from typing import get_args, get_type_hints

import pytest

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.members import MEMBER_COMMANDS
from replicated_exchange.oms.operators.table import DECLARED

TAKES_THE_PLAIN_COMMAND = {"warnings"}


def takes(function, command_class):
    """Whether the annotation of the function's command is this class or a named base of it."""
    hints = function.__annotations__
    name = next(each for each in hints if each != "state")
    # The other annotations may name types that exist only for the type checker.
    only_command = SimpleNamespace(__annotations__={name: hints[name]})
    annotation = get_type_hints(only_command, function.__globals__)[name]
    return any(
        hasattr(each, "_field_defaults") and issubclass(command_class, each)
        for each in get_args(annotation) or [annotation]
    )


def functions_of(declared):
    """Those that have annotations of their own: no lambda, and none that serves every kind."""
    for name, value in vars(declared).items():
        hints = getattr(value, "__annotations__", {})
        is_for_all = hints.get("done") == "Record"
        if hints and not is_for_all and name not in TAKES_THE_PLAIN_COMMAND:
            yield name, inspect.unwrap(value)


@pytest.mark.parametrize("kind", DECLARED, ids=lambda kind: CommandKind(kind).name)
def test_the_functions_of_an_operators_command_take_its_class(kind):
    functions = dict(functions_of(DECLARED[kind]))
    assert "handler" in functions
    command_class = wire.COMMAND_CLASSES[kind]
    assert [name for name, each in functions.items() if not takes(each, command_class)] == []


@pytest.mark.parametrize("kind", MEMBER_COMMANDS, ids=lambda kind: CommandKind(kind).name)
def test_the_handler_of_a_members_command_takes_its_class(kind):
    declared = MEMBER_COMMANDS[kind]
    assert issubclass(wire.COMMAND_CLASSES[kind], declared.command_class)
    assert takes(declared.handler, declared.command_class)


def test_the_class_of_another_kind_is_noticed():
    handler = DECLARED[CommandKind.SET_MARK].handler
    assert not takes(handler, wire.COMMAND_CLASSES[CommandKind.SET_MARK_RULES])
