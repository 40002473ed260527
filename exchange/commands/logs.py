"""logs: the logs of the processes on this machine."""

from __future__ import annotations

import contextlib
import select
import sys
from typing import Final

import click

from cluster import system
from cluster.server.plain_text import plain
from exchange.commands.options import COUNT, Failed, cli, config_option, verb
from exchange.commands.parameters import selection_argument
from exchange.config.file import Config
from exchange.log_reader import LogReader, merged
from exchange.output import config_words, joined, program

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
    starts with its process.
    """
    folder = config.data_dir / "log"

    def written() -> set[str]:
        return {path.stem for path in folder.glob("*.log")}

    known = sorted({*written(), *(each.name for each in config.processes())})
    for word in processes:
        if not any(_selects(word, name) for name in known):
            raise click.UsageError(f"{word!r} is not a process; the processes are {joined(known)}")

    def chosen(names: set[str]) -> list[str]:
        return sorted(
            name for name in names if not processes or any(_selects(w, name) for w in processes)
        )

    if not follow and not chosen(written()):
        start = f"`{program()} up{config_words(config)}` starts the exchange"
        whose = f" of {joined(processes)}" if processes else ""
        raise Failed(f"{folder} has no log{whose}. Each machine keeps its own logs; {start}")
    expected = chosen(set(known))
    width = max(map(len, expected)) if len(expected) > 1 else 0
    readers = {name: LogReader(folder / f"{name}.log", lines) for name in expected}
    try:
        with contextlib.suppress(KeyboardInterrupt):
            while True:
                for name, line in merged(readers):
                    print(f"{plain(name):<{width}} | {plain(line)}" if width else plain(line))
                sys.stdout.flush()
                if not follow or _has_reader_gone():
                    return
                system.sleep(_POLL_S)
                for name in chosen(written() - set(readers)):
                    readers[name] = LogReader(folder / f"{name}.log", sys.maxsize)
    finally:
        for reader in readers.values():
            reader.close()


def _selects(word: str, name: str) -> bool:
    """Docker Compose calls node-1 node1."""
    return f"{name}-".startswith(f"{word}-") or word == name.replace("node-", "node")


def _has_reader_gone() -> bool:
    """Whether stdout is a pipe whose other end was closed, as by `head`."""
    poll = select.poll()
    with contextlib.suppress(OSError):  # the output of an embedded command is not a file
        poll.register(sys.stdout, select.POLLERR | select.POLLHUP)
    return bool(poll.poll(0))
