"""The tree of all commands, which imports the module of a command only when it is needed.

A smaller process starts sooner, and after a kill the kernel closes its connections sooner. Lists of
commands come from the generated exchange/command_line/command_list.py. A command that is missing
there still runs, after all modules have been imported.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.exchange import VERSION
from replicated_exchange.exchange.command_line import command_index
from replicated_exchange.exchange.command_line.command_list import COMMANDS
from replicated_exchange.exchange.machine.loading import loading
from replicated_exchange.exchange.terminal import streams

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

_OF_HIGHER_LAYERS: Final = (
    *(
        f"replicated_exchange.harness.commands.{name}"
        for name in ("demo", "drill", "certify", "bench", "simulate")
    ),
    *(
        f"replicated_exchange.commands.{name}"
        for name in ("play", "backtest", "strategy", "traders")
    ),
)
"""These use an exchange from outside. They are imported by name, because no module of the program
may depend on them."""
_HELP_OPTIONS: Final = ["-h", "--help"]

_in_other_groups: Final[dict[str, click.Command]] = {}
"""Commands by their two words. Their modules need not import the module of their group."""


class _Group(streams.Command, click.Group):
    """A group that finds its commands by their full names."""

    group_class = type

    def __init__(self, *args: Any, default_command: str = "", **options: Any) -> None:
        """`default_command` runs, with the options, if the group is typed without a command."""
        super().__init__(*args, **options)
        self.default_command = default_command

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        is_bare = not args or (args[0].startswith("-") and args[0] not in ctx.help_option_names)
        if self.default_command and is_bare and not ctx.resilient_parsing:
            args = [self.default_command, *args]
        if not args and self.no_args_is_help and not hasattr(click.exceptions, "NoArgsIsHelpError"):
            streams.show_help(ctx)  # click 8.1 would print it itself
        return super().parse_args(ctx, args)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = _full_name(ctx, cmd_name)
        if cmd_name not in self.commands and name in COMMANDS:
            if ctx.resilient_parsing and _listed_in(name):  # completion needs only the names
                return _Group(cmd_name)
            _import(COMMANDS[name][0])
        if cmd_name not in self.commands and name not in _in_other_groups:
            _import_all()
        return self.commands.get(cmd_name) or _in_other_groups.get(name)

    def list_commands(self, ctx: click.Context) -> list[str]:
        _import_all()
        return sorted(self.commands)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        typed = args[0]
        if ctx.resilient_parsing or typed.startswith("-") or self.get_command(ctx, typed):
            return super().resolve_command(ctx, args)
        hint = command_index.hint(list(COMMANDS), _full_name(ctx), typed)
        raise click.UsageError(f"No such command {typed!r}. {hint}", ctx)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl(list(_listed_in(_full_name(ctx)).items()))

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        from click.shell_completion import CompletionItem

        listed = _listed_in(_full_name(ctx)).items()
        names = [CompletionItem(name, help=about) for name, about in listed]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [each for each in names if each.value.startswith(incomplete)] + options


class _Root(_Group):
    """`exchange` itself. It takes the old names, and its help fits 80 columns by 24 lines."""

    group_class = _Group  # type: ignore[assignment]

    def add_command(self, cmd: click.Command, name: str | None = None) -> None:
        """A name of two words puts the command into the group of the first."""
        name = name or cmd.name or ""
        group, _, cmd.name = name.rpartition(" ")
        if group:
            _in_other_groups[name] = cmd
        else:
            super().add_command(cmd)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] == "kill" and {*args[1:2]} & {*_HELP_OPTIONS}:  # it was a group
            args = ["kill", "leader", *args[1:]]
        return super().resolve_command(ctx, command_index.with_new_name(args))

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        lines = [f"Usage: {ctx.command_path} [--version] COMMAND [ARGS]...", self.help or ""]
        for rows in (command_index.FIRST_COMMANDS, command_index.SUBJECTS):
            end = ":" if rows is command_index.SUBJECTS else ""
            lines += ["", *(f"  {name + end:<12}{text}" for name, text in rows.items())]
        formatter.write("\n".join([*lines, "", self.epilog or ""]))


def _full_name(ctx: click.Context, last: str = "") -> str:
    """The words behind `exchange`, such as "market halt"."""
    return f"{_full_name(ctx.parent, ctx.info_name or '')} {last}".strip() if ctx.parent else last


def _listed_in(group: str) -> dict[str, str]:
    """The commands of a group, each with the first sentence of its help."""
    parts = ((*name.rpartition(" "), about) for name, (_, about) in COMMANDS.items())
    return {last: about for first, _, last, about in parts if first == group}


@cache
def _import(module: str) -> None:
    system = sys.modules.get(
        "replicated_exchange.cluster.machine.system"
    )  # no exchange is embedded without it
    with loading() if system is None or system.owns_process() else contextlib.nullcontext():
        imported = import_module(module)
    if module in _OF_HIGHER_LAYERS:
        imported.register(cli)


@cache
def _import_all() -> None:
    from pkgutil import walk_packages

    package = import_module("replicated_exchange.exchange.commands")
    for each in walk_packages(package.__path__, f"{package.__name__}."):
        _import(each.name)
    for name in _OF_HIGHER_LAYERS:
        _import(name)
    for name, command in _in_other_groups.items():
        group = cli.commands[name.partition(" ")[0]]
        assert isinstance(group, click.Group), f"{name} is in no group"
        group.add_command(command)


def all_commands() -> dict[str, click.Command]:
    """Every command and group by its full name, in alphabetical order. It imports all of them."""

    def below(group: click.Group, words: str) -> Iterator[tuple[str, click.Command]]:
        for name, command in sorted(group.commands.items()):
            yield words + name, command
            if isinstance(command, click.Group):
                yield from below(command, f"{words}{name} ")

    _import_all()
    return dict(below(cli, ""))


def _show_version(ctx: click.Context, param: click.Parameter, is_wanted: bool) -> None:
    if is_wanted and not ctx.resilient_parsing:
        from replicated_exchange import native

        build = f"\nThe core is not compiled: {native.WHY_NOT}" if native.WHY_NOT else ", compiled"
        streams.echo(f"{ctx.info_name}, version {VERSION}{build}")
        ctx.exit()


cli: Final = _Root(
    "exchange",
    help="A replicated stock exchange with FIX, OUCH, REST and ITCH.",
    epilog="`exchange COMMAND --help` explains a command, or lists those of a group.",
    context_settings={"help_option_names": _HELP_OPTIONS, "max_content_width": 100},
    params=[
        click.Option(
            ["--version"],
            is_flag=True,
            is_eager=True,
            expose_value=False,
            callback=_show_version,
            help="Show the version and exit.",
        )
    ],
)
for _name, (_about, _example) in command_index.GROUPS.items():
    cli.add_command(_Group(_name, help=_about, epilog=f"Example: exchange {_name} {_example}"))
