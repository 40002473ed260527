"""For the commands that work on each partition in turn."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import click

from exchange.commands.options import named_partition
from exchange.config.file import Config


def home_last(config: Config) -> list[Config]:
    """The partition of --partition, or else all of them."""
    first, *others = config.all_partitions() if named_partition() is None else [config]
    return [*others, first]


def check_one_partition(config: Config, options: Mapping[str, Any]) -> None:
    """Raise UsageError if one of these options is set, and could mean several partitions."""
    given = [name for name, value in options.items() if value]
    if given and config.partitions and named_partition() is None:
        raise click.UsageError(
            f"{given[0]} concerns one partition: add --partition N, where 0 is home"
        )


def facts_of_each(config: Config, facts: Mapping[int, Mapping[str, Any]]) -> Mapping[str, Any]:
    """The JSON of a command from that of each partition."""
    if not config.partitions:
        return facts[config.partition]
    return {"partitions": [{"partition": number, **facts[number]} for number in sorted(facts)]}
