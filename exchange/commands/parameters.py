"""The rules that the options and arguments of all commands share.

See docs/reference/command-line.md.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

import click
from click.types import FloatParamType, IntParamType

from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.typed_numbers import is_identifier, ungrouped

_NO_UTF_8: Final = re.compile(r"[\ud800-\udfff]")
"""Python gives an argument these characters for the bytes that it cannot decode."""
_SELECTS: Final = re.compile(r"^Only |^\w+ only th(?!is archive)|instrument only|default: all\b")
"""The help of an option without which a command applies to all."""


class Selection(click.Argument):
    """An argument without which a command applies to all."""


selection_argument = partial(click.argument, cls=Selection)


class Option(click.Option):
    """An option whose `old_names` still work, but appear neither in --help nor in completion.
    If it `may_be_empty`, its help must say what "" means."""

    def __init__(
        self,
        *arguments: Any,
        old_names: Sequence[str] = (),
        may_be_empty: bool = False,
        **values: Any,
    ) -> None:
        super().__init__(*arguments, **values)
        self.old_names, self.may_be_empty = old_names, may_be_empty

    def add_to_parser(self, parser: Any, ctx: click.Context) -> None:
        super().add_to_parser(parser, ctx)
        for name in self.old_names:
            parser.add_option(obj=self, opts=[name], dest=name)

    def handle_parse_result(
        self, ctx: click.Context, opts: Mapping[str, Any], args: list[str]
    ) -> tuple[Any, list[str]]:
        own = self.name or ""
        given = {
            self.opts[0] if name == own else name: opts[name]
            for name in (own, *self.other_sources)
            if isinstance(opts.get(name), str)
        }
        if len(given) > 1 and not ctx.resilient_parsing:
            names = (name if name.startswith("-") else name.upper() for name in given)
            raise click.UsageError(f"{' and '.join(names)} exclude each other", ctx)
        if given:
            opts = {**opts, own: given.popitem()[1]}
        return super().handle_parse_result(ctx, opts, args)

    @property
    def other_sources(self) -> Sequence[str]:
        """The other names under which the parser may have stored the value."""
        return self.old_names


emptiable_option = partial(click.option, cls=Option, may_be_empty=True)
"""An option for which "" has a meaning, such as the removal of a value."""


class Command(streams.Command):
    """The class of all commands. It refuses values that are empty or not UTF-8, and reads numbers
    with separators."""

    def invoke(self, ctx: click.Context) -> Any:
        """On an exchange with several partitions, partition_scope.py runs the command."""
        run = partial(super().invoke, ctx)
        return ctx.meta["runs_verb"](run) if "runs_verb" in ctx.meta else run()

    def make_parser(self, ctx: click.Context) -> Any:
        """Its parser checks the values as they were typed, before a type or a default sees them."""
        parser: Any = super().make_parser(ctx)
        parse = parser.parse_args

        def parse_and_check(args: list[str]) -> tuple[dict[str, Any], list[str], list[Any]]:
            values, rest, order = parse(args)
            for param in () if ctx.resilient_parsing or wants_help(ctx, values) else self.params:
                for name in values.keys() & {param.name, *getattr(param, "old_names", ())}:
                    try:
                        values[name] = _checked(param, values[name])
                    except ValueError as error:
                        raise click.BadParameter(str(error), ctx, param) from None
            return values, rest, order

        parser.parse_args = parse_and_check
        return parser


def _checked(param: click.Parameter, value: Any) -> Any:
    if isinstance(value, list | tuple):
        return type(value)(_checked(param, each) for each in value)
    if not isinstance(value, str):
        return value
    if not value.strip() and not getattr(param, "may_be_empty", False):
        raise ValueError(f"it is empty, perhaps because a variable is not set. {_remedy(param)}")
    if _NO_UTF_8.search(value) and not isinstance(param.type, click.Path | click.File):
        shown = _NO_UTF_8.sub("?", value)
        raise ValueError(
            f"{shown!r} is not UTF-8. Convert the script, or set the terminal to UTF-8"
        )
    if takes_separators(param):
        return ungrouped(value, has_fractions=isinstance(param.type, FloatParamType))
    return value


def _remedy(param: click.Parameter) -> str:
    """It never advises leaving a value out, which may widen the command."""
    about = getattr(param, "help", None) or ""
    if param.required or not (isinstance(param, Selection) or _SELECTS.search(about)):
        return "Give a value"
    what = "all instruments" if param.name in ("symbol", "symbols") else "all"
    return f"Give a value. Leaving it out means {what}"


def wants_help(ctx: click.Context, values: Mapping[str, Any]) -> bool:
    """Whether --help is among the parsed values."""
    option = ctx.command.get_help_option(ctx)
    return option is not None and values.get(option.name or "") is True


def takes_separators(param: click.Parameter) -> bool:
    """Whether it is one number that counts or measures something."""
    is_one = param.nargs == 1 and not param.multiple
    is_number = isinstance(param.type, IntParamType | FloatParamType)
    return is_one and is_number and not is_identifier(max(param.opts, key=len))


def plain_price(text: str) -> str:
    """A price or a rate without separators. Raises BadParameter if it could mean two numbers."""
    try:
        return ungrouped(text, has_fractions=True)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None
