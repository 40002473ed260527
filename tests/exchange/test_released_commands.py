"""What users wrote against the command line of a release keeps working."""

import json
import sys

import click
import pytest
from released_commands import PARTS, RECORD, follow_the_guides

from replicated_exchange.exchange.command_line.command_index import with_new_name
from replicated_exchange.exchange.command_line.command_tree import all_commands

RECORDED = json.loads(RECORD.read_text())


def choices_of(parameter):
    return {str(each) for each in getattr(parameter.type, "choices", ())}


def problems_of(command, released):
    """The parser reads each option of the release with as many values as it had then."""
    context = click.Context(command)
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    required, position = set(), 0
    for names, count, is_required, choices in released:
        found = []
        for name in names:
            words = [name, *["1"] * count]
            _, rest, order = click.Command.make_parser(command, context).parse_args(words)
            found.append(order[0])
            if rest or count != (0 if order[0].is_flag else order[0].nargs):
                yield f"{name} takes another number of values"
        if not names:
            found, position = [arguments[position]], position + 1
            if found[0].nargs not in (count, -1):
                yield f"argument {position} takes another number of values"
        if choices_of(found[0]) and not set(choices or ["any text"]) <= choices_of(found[0]):
            yield f"{found[0].name} has lost a value"
        if is_required:
            required.update(found)
    yield from (
        f"{one.name} is required" for one in command.params if one.required and one not in required
    )


@pytest.mark.parametrize("commit", ["21407493", "65b2a1e1", "1652e47a"])
def test_every_command_and_option_still_parses(commit):
    commands, found = all_commands(), []
    recorded = json.loads(RECORD.with_name(f"{commit}-commands.json").read_text())["commands"]
    for name, released in recorded:
        words = ["kill", "leader"] if name == "kill" else name.split()  # the group had no option
        command = commands[" ".join(with_new_name(words))]
        if getattr(command, "default_command", "") and released:  # it takes the group's options
            command = command.commands[command.default_command]
        found += [f"{name}: {each}" for each in problems_of(command, released)]
    assert len(recorded) > 250
    assert found == []


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("part", PARTS)
def test_the_commands_of_the_guides_give_their_exit_codes_and_json_keys(part, tmp_path):
    found = follow_the_guides(part, sys.executable, tmp_path)
    differences = {
        command: (code, now_code, sorted({*keys} - {*now_keys}))
        for (command, code, keys), (_, now_code, now_keys) in zip(
            RECORDED[part], found, strict=True
        )
        if code != now_code or {*keys} - {*now_keys}
    }
    assert differences == {}
