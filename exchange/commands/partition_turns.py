"""For the commands that work on each partition in turn."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any

import click

from replicated_exchange.cluster.errors import NoQuorum, Unreachable
from replicated_exchange.exchange.commands.nodes import concerned
from replicated_exchange.exchange.commands.options import EXIT_PROBLEM, ExitWith, named_partition
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import COLLECTED, report, say, tell, wants_json
from replicated_exchange.exchange.terminal.partition_remedies import with_partition


def home_last(config: Config) -> list[Config]:
    """The partition of --partition, or else all of them."""
    first, *others = config.all_partitions() if named_partition() is None else [config]
    return [*others, first]


def check_one_partition(config: Config, options: Mapping[str, object]) -> None:
    """Raise UsageError if one of these options is set, and could mean several partitions."""
    given = [name for name, value in options.items() if value]
    if given and config.partitions and named_partition() is None:
        raise click.UsageError(
            f"{given[0]} concerns one partition: add --partition N, where 0 is home"
        )


def facts_of_each(
    config: Config, facts: Mapping[int, Mapping[str, object]]
) -> Mapping[str, object]:
    """The JSON of a command from that of each partition."""
    if not config.partitions:
        return facts[config.partition]
    return {"partitions": [{"partition": number, **facts[number]} for number in sorted(facts)]}


def in_each_partition(verb: Callable[..., int | None]) -> Callable[..., int | None]:
    """Run a verb for one partition after the other, unless it names an archive or a partition."""

    @wraps(verb)
    def run(config: Config, **values: Any) -> int | None:
        if values.get("location") or len(concerned(config)) == 1:
            return verb(config, **values)
        of_one = {"--head": values.get("head"), "--node-key": values.get("node_keys")}
        check_one_partition(config, of_one)
        rows, code = in_turn(config, lambda each: verb(each, **values))
        report({"partitions": rows})
        return code

    return run


def in_turn(config: Config, verb: Callable[[Config], int | None]) -> tuple[list[Any], int]:
    """Return what --json has for each partition, and the exit code. A failure is printed, and does
    not keep the others from their turn."""
    meta, rows, code = click.get_current_context().meta, [], 0
    for each in concerned(config):
        row: dict[str, object] = {"partition": each.partition}
        if not wants_json():
            tell(f"partition {each.partition}")
        meta[COLLECTED] = row
        try:
            code = max(code, verb(each) or 0)
        except (ExitWith, NoQuorum, Unreachable) as error:
            problem = with_partition(each.partition, str(error).removeprefix(each.labelled("")))
            say(f"exchange: {each.labelled(problem)}")
            row, code = row | {"error": problem}, EXIT_PROBLEM
        finally:
            del meta[COLLECTED]
        rows.append(row)
    return rows, code
