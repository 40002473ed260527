"""Walks over all commands of `exchange`, for the rules that they share."""

from __future__ import annotations

import click

from replicated_exchange.exchange.command_line.command_tree import all_commands


def all_parameters():
    """The name for a failure, the command and the parameter."""
    for name, command in all_commands().items():
        for parameter in command.params:
            yield f"{name} {max(parameter.opts, key=len)}", command, parameter


def chosen(command, *words):
    """The values that a command gets for these words. Missing and wrong ones are None."""
    return command.make_context(command.name, [*map(str, words)], resilient_parsing=True).params


def parsed(command, parameter, text):
    """The text that the parameter's type would get. Nothing is loaded or run."""
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    words = []
    for each in arguments:
        words += [text if each is parameter else "1"] * max(each.nargs, 1)
    if parameter not in arguments:
        words += [parameter.opts[0], *[text] * parameter.nargs]
    values, _, _ = command.make_parser(click.Context(command)).parse_args(words)
    return values[parameter.name]
