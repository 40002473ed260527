"""The rules that the options and arguments of all commands share.

See docs/reference/command-line.md.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import click


class Option(click.Option):
    """An option whose `old_names` still work, but appear neither in --help nor in completion."""

    def __init__(self, *arguments: Any, old_names: Sequence[str] = (), **values: Any) -> None:
        super().__init__(*arguments, **values)
        self.old_names = old_names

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
