"""Walks over all commands of `exchange`, for the rules that they share."""

from __future__ import annotations

import click

from exchange.cli import cli


def all_commands(group=cli, words=()):
    """The words and the command of everything that can be run, each once."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command, path = group.get_command(context, name), (*words, name)
        is_group = isinstance(command, click.Group)
        if command.hidden and not words:  # an old name
            continue
        if not is_group or command.invoke_without_command:
            yield path, command
        if is_group:
            yield from all_commands(command, path)


def all_parameters():
    """The name for a failure, the command and the parameter."""
    for words, command in all_commands():
        for parameter in command.params:
            yield " ".join((*words, parameter.opts[0])), command, parameter


def chosen(command, *words):
    """The values that a command gets for these words. Missing and wrong ones are None."""
    return command.make_context(command.name, [*map(str, words)], resilient_parsing=True).params
