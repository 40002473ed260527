"""logs: the logs of the processes on this machine."""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path
from typing import Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.extras import IN_IMAGE
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.commands.options import (
    COUNT,
    Failed,
    cli,
    config_option,
    named_partition,
    verb,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.partitions import FOLDER_PREFIX
from replicated_exchange.exchange.folders.other_folders import data_folders
from replicated_exchange.exchange.machine.log_reader import LogReader, merged
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import config_words, joined, program

_POLL_S: Final = 0.2


@verb(cli, "logs", "exchange logs gateway-fix --follow")
@selection_argument("processes", nargs=-1, metavar="[PROCESS]...")
@click.option("--follow", "-f", is_flag=True, help="Go on printing new lines, until Ctrl-C.")
@click.option(
    "--lines",
    "--tail",
    "-n",
    type=COUNT,
    default=20,
    show_default=True,
    help="Last lines of each log.",
)
@config_option
def logs(config: Config, processes: tuple[str, ...], follow: bool, lines: int) -> None:
    """Show the logs of the processes on this machine.

    PROCESS is a name such as node-1 or gateway-fix, or its first words: `node` selects all nodes.
    `up` is the log of `exchange up --detach`. Several logs are merged by time, and each line then
    starts with its process. The container cli of Docker Compose has the logs of all containers.
    """
    folder, partitions = config.data_dir / "log", chosen_partitions(config, named_partition())

    def written() -> set[str]:
        return {
            each.full_name(path.stem)
            for each in partitions
            for data in data_folders(each)
            for path in (data / "log").glob("*.log")
        }

    def path_of(name: str) -> Path:
        partition, own_name = config.named(name)
        paths = [data / "log" / f"{own_name}.log" for data in data_folders(partition)]
        return next(filter(Path.exists, paths), paths[0])

    configured = (each.full_name(one.name) for each in partitions for one in each.processes())
    known = sorted({*written(), *configured})
    for word in processes:
        if not any(_selects(word, name) for name in known):
            raise click.UsageError(f"{word!r} is not a process; the processes are {joined(known)}")

    def chosen(names: set[str]) -> list[str]:
        return sorted(
            name for name in names if not processes or any(_selects(w, name) for w in processes)
        )

    if not follow and not chosen(written()):
        start = f"`{program()} up{config_words(config)}` starts the exchange"
        if IN_IMAGE in os.environ:
            start = "on the host, `docker compose logs SERVICE` shows that of a container"
        whose = f" of {joined(processes)}" if processes else ""
        raise Failed(f"{folder} has no log{whose}. Each machine keeps its own logs; {start}")
    expected = chosen(set(known))
    width = max(map(len, expected)) if len(expected) > 1 else 0
    readers = {name: LogReader(path_of(name), lines) for name in expected}
    try:
        with contextlib.suppress(KeyboardInterrupt):
            while True:
                for name, line in merged(readers):
                    prefix = f"{plain(name):<{width}} | " if width else ""
                    print(prefix + plain(line), file=streams.stdout())
                streams.stdout().flush()
                if not follow or streams.has_reader_gone():
                    return
                system.sleep(_POLL_S)
                for name in chosen(written() - set(readers)):
                    readers[name] = LogReader(path_of(name), sys.maxsize)
    finally:
        for reader in readers.values():
            reader.close()


def _selects(word: str, name: str) -> bool:
    """Docker Compose calls node-1 node1. A word without a partition selects in all of them."""
    partition, _, name = name.rpartition("/")
    partition = partition or f"{FOLDER_PREFIX}0"
    word = word.removeprefix(f"{partition}/")
    is_named = word in (partition, name.replace("node-", "node"))
    return is_named or f"{name}-".startswith(f"{word}-")
