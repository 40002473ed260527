"""Finds `exchange ...` in texts, and checks it against the real commands without running them."""

from __future__ import annotations

import ast
import re
import shlex
from functools import cache

import click

from replicated_exchange.exchange.command_line.command_index import OLD_NAMES, with_new_name
from replicated_exchange.exchange.command_line.command_tree import all_commands, cli

_NAME = re.compile(r"exchange\s+(?=[a-z-])(?!exchange)")
_CERTAIN = r"`|<code>|^\$ |Example: |\$\(|&& |(?:^\$? ?|&& )\S*/bin/|-u \w+ "
_IN_A_CONTAINER = r"\b(?:exec|--rm)(?: -\w+)* [\w-]+ (?:-- )?"
_LIKELY = r"^ *|[:;|] |\(|\b(?:type|run|and|with) "
_BEFORE = re.compile(rf"(?:({_CERTAIN}|{_IN_A_CONTAINER})|{_LIKELY})\Z")
_PLACEHOLDER = re.compile(r"\.\.\.|…|\$|\{|^\[?[A-Z][A-Z_]*\]?$|VALUE|[|/]")
_SHELL = re.compile(r"[|;&]+|\d?[<>].*|#.*")
_OLD_FIRST_WORDS = {name.split()[0] for name in OLD_NAMES}
commands = cache(all_commands)


def commands_in(text):
    """The words behind each `exchange`, and whether they certainly end with the command."""
    text = re.sub(r"\\\n *", "", text)
    for name in _NAME.finditer(text):
        before = text[text.rfind("\n", 0, name.start()) + 1 : name.start()]
        if not (found := _BEFORE.search(before)):
            continue
        rest, mark = text[name.end() : name.end() + 2_000], found[1]
        is_quoted = mark in ("`", "<code>")
        line = re.split("`|</code>" if is_quoted else r"[`\n]|\)(?:\s|$)|[.,;:](?: |$)", rest)[0]
        is_typed = bool(mark or not before.strip())
        if is_typed and not is_quoted and "`" not in rest.partition("\n")[0]:
            line = rest.partition("\n")[0].partition(")" if mark == "$(" else "\n")[0]
        line = line.replace("; ", " ; ")
        try:
            words = shlex.split(line)
        except ValueError:
            words = line.split()
        end = next((at for at, word in enumerate(words) if _SHELL.fullmatch(word)), len(words))
        first = words[0] if end else ""
        if first and (mark or first in commands() or first in _OLD_FIRST_WORDS):
            yield [word.removesuffix(";") for word in words[:end]], bool(mark)


def texts_in_python(source):
    """The strings of a module. A value in an f-string becomes VALUE."""

    def text_of(part):
        if isinstance(part, ast.Constant):
            return part.value
        return "exchange" if ast.unparse(part.value) == "program()" else "VALUE"

    waiting = [ast.parse(source)]
    while waiting:
        node = waiting.pop()
        if isinstance(node, ast.JoinedStr):
            yield "".join(map(text_of, node.values))
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value
        else:
            waiting += ast.iter_child_nodes(node)


def problem_with(words, *, is_exact=True):
    """Why today's manual must not show this command; "" if it may. Values that are required may be
    missing, as where a sentence names a command. Unless `is_exact`, other words may follow."""
    if (new := with_new_name(words)) != words:
        return f"an old name; write {' '.join(new[:2])}"
    commands()
    command, rest = cli, list(words)
    while rest and isinstance(command, click.Group) and not rest[0].startswith("-"):
        word = rest.pop(0)
        if word not in command.commands:
            is_text = _PLACEHOLDER.search(word) or not is_exact
            return "" if is_text else f"no command {word!r}"
        command = command.commands[word]
    if rest and (default := getattr(command, "default_command", "")):
        command = command.commands[default]
    if command.ignore_unknown_options:
        return ""
    options = {
        name: each
        for each in command.get_params(click.Context(cli))
        if isinstance(each, click.Option) and (not each.hidden or each.name == "partition")
        for name in (*each.opts, *each.secondary_opts)
    }
    values = []
    while rest and (word := rest.pop(0)) != "--":
        name, has_value, value = word.strip("[]").partition("=")
        if not re.fullmatch(r"--?[a-z][a-z0-9-]*", name):
            values.append(word)
        elif name not in options:
            return f"no option {name}, or an old one"
        elif not (options[name].is_flag or options[name].count):
            if not has_value:
                value, rest = "".join(rest[:1]), rest[options[name].nargs :]
            if is_exact and value and not _is_choice(options[name], value):
                return f"{value!r} is no value of {name}"
    counts = [each.nargs for each in command.params if isinstance(each, click.Argument)]
    is_open = -1 in counts or any(map(_PLACEHOLDER.search, values[sum(counts) :]))
    if is_exact and not is_open and len(values) > sum(counts):
        return f"too many arguments: {values}"
    return ""


def _is_choice(option, value):
    if not isinstance(option.type, click.Choice) or _PLACEHOLDER.search(value):
        return True
    try:
        option.type.convert(value, option, None)
    except click.BadParameter:
        return False
    return True


def problems_in(text):
    """A line for each wrong command of a text."""
    checked = ((words, problem_with(words, is_exact=exact)) for words, exact in commands_in(text))
    return [f"exchange {' '.join(words)[:80]}: {problem}" for words, problem in checked if problem]
