"""Shared options and exit codes of the verbs."""

from __future__ import annotations

import asyncio
import contextlib
import difflib
import functools
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

import click

from cluster.admin import Unreachable
from exchange.config.file import FILE_NAME, Config, load
from exchange.config.settings import node_addresses
from exchange.output import LONGEST_LIST, say

EXIT_OK = 0
EXIT_PROBLEM = 1
EXIT_USAGE = 2
EXIT_UNREACHABLE = 3
EXIT_NO_QUORUM = 4
EXIT_BUG = 70

Function = TypeVar("Function", bound=Callable[..., Any])


class ExitWith(Exception):
    """End with this exit code after this sentence on stderr."""

    def __init__(self, code: int, sentence: str) -> None:
        super().__init__(sentence)
        self.code = code


def verb(group: click.Group, name: str, example: str) -> Callable[[Function], click.Command]:
    """Make a verb of `group` out of a function; `example` ends its --help."""

    def decorate(function: Function) -> click.Command:
        command: click.Command = group.command(name, epilog=f"Example: {example}")(function)
        return command

    return decorate


def config_option(function: Function) -> Function:
    """--config FILE, given to the function as `config: Config`."""

    @click.option(
        "--config",
        "config_path",
        type=click.Path(path_type=Path),
        default=None,
        help="Configuration file.  [default: ./exchange.toml, else built-in defaults]",
    )
    @functools.wraps(function)
    def with_config(*args: Any, config_path: Path | None, **kwargs: Any) -> Any:
        return function(*args, config=load(config_path), **kwargs)

    return with_config  # type: ignore[return-value]


def changing_config_option(function: Function) -> Function:
    """--config FILE for a verb that changes an exchange: checks first which exchange it would
    change."""

    @config_option
    @functools.wraps(function)
    def with_config(*args: Any, config: Config, **kwargs: Any) -> Any:
        name_exchange(config)
        return function(*args, config=config, **kwargs)

    return with_config  # type: ignore[return-value]


def name_exchange(config: Config) -> None:
    """Raise ExitWith if the nodes at the configured addresses belong to another exchange. Without a
    configuration file, print on stderr which exchange will be changed."""
    from exchange.exchange_ids import configured_exchange, running_exchanges

    meant, found = configured_exchange(config), {}
    with contextlib.suppress(Unreachable):  # the verb itself reports unreachable nodes
        found = asyncio.run(running_exchanges(config))
    for node, cluster_id in found.items():
        if meant and cluster_id not in ("", meant):
            raise ExitWith(
                EXIT_USAGE,
                f"node {node} at {node_addresses(config)[node]} belongs to exchange {cluster_id}, "
                f"but {config.source or config.data_dir} is of exchange {meant}: nothing was "
                "changed. Select the right file with --config",
            )
    if config.source is None:
        nodes = ", ".join(map(str, config.addresses.node_client))
        named = " ".join(sorted({"", *found.values()}))
        say(
            f"no ./{FILE_NAME}: this changes exchange{named}, whose nodes are at {nodes} "
            "(built-in defaults); --config FILE selects another one"
        )


def check_symbol(symbol: str, known: Sequence[str]) -> None:
    """Raise UsageError for an unknown symbol, with suggestions."""
    if symbol in known:
        return
    if len(known) <= LONGEST_LIST:
        raise click.UsageError(f"{symbol!r} is not one of {', '.join(known)}")
    by_folded = {each.upper(): each for each in known}
    near = difflib.get_close_matches(symbol.upper(), by_folded, n=5)
    meant = ", ".join(by_folded[each] for each in near)
    hint = f"did you mean {meant}?" if near else "none is similar"
    raise click.UsageError(f"{symbol!r} is not one of the {len(known):,} instruments; {hint}")


def json_option(function: Function) -> Function:
    """--json, given to the function as `as_json: bool`."""
    return click.option("--json", "as_json", is_flag=True, help="Print JSON on stdout.")(function)


def supervised_option(function: Function) -> Function:
    """--supervised PID, which `exchange up` passes to its children."""
    return click.option("--supervised", type=int, default=None, hidden=True)(function)
