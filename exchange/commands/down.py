"""down: stops the processes of an exchange on this machine."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.options import Failed, cli, config_verb
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, POST_TRADE
from replicated_exchange.exchange.machine.processes import embedding_pid
from replicated_exchange.exchange.roll.control import SupervisorLink
from replicated_exchange.exchange.supervision import lifecycle
from replicated_exchange.exchange.terminal.output import config_words, joined, program, report, warn
from replicated_exchange.gateway.control import Refused

_POLL_S = 0.05


@config_verb(cli, "down", "exchange down my-exchange")
@options.folder_argument
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(1),
    default=60,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait for a process to end.",
)
def down(config: Config, timeout_s: int) -> None:
    """Stop the exchange on this machine. Its data is kept.

    Stops `exchange up`, whether it runs in the background or in another terminal, and then the
    processes that were started one by one. The nodes stop last, so that clients are logged out in
    order, and the archive gets all events; a warning says if it has not. Processes on other
    machines and in containers are not affected.

    Exits with 0 also if nothing runs. To stop only the trading, use `exchange market close`.
    """
    partitions = lifecycle.chosen_partitions(config, options.named_partition())
    stopped, lacks = stop_exchange(config, partitions, timeout_s)
    is_whole = len(partitions) >= len(config.partitions)
    subject = "The exchange" if is_whole else f"Partition {config.partition}"
    sentence = f"{subject} has stopped. Its data is kept."
    if not stopped:
        sentence = f"Nothing to stop: no process on this machine uses {config.data_dir}."
    report(
        {"stopped": stopped, "data_dir": str(config.data_dir), "archive_problems": lacks}, sentence
    )


def stop_exchange(
    config: Config, partitions: list[Config], timeout_s: int
) -> tuple[dict[str, int], list[str]]:
    """Return the pids that were stopped, and a sentence for each archive that lacks events. Raises
    ExitWith."""
    for each in partitions:
        for process in each.processes():
            if (pid := embedding_pid(each, process.name)) is not None:
                problem = f"this exchange runs inside another program (pid {pid})"
                raise Failed(f"{problem}; stop it there")
    supervisors = _supervisors(partitions)

    def running(*without: str) -> dict[str, int]:
        return {
            each.full_name(name): pid
            for each in partitions
            for name, pid in lifecycle.own_pids(each).items()
            if not name.startswith(without)
        }

    stopped, ends = running(), list(_archive_ends(partitions))

    def stop(pids: dict[str, int]) -> None:
        stopped.update(pids)
        if left := lifecycle.stop(pids, timeout_s):
            names = joined(f"{name} (pid {pid})" for name, pid in left.items())
            logs = f"{program()} logs{config_words(config)}"
            raise Failed(f"still running {timeout_s} s after SIGTERM: {names}; see `{logs}`")

    if shared := _shared_supervisor(partitions, supervisors):
        _leave(config, shared, timeout_s)
    else:
        stop(supervisors)
    stop(running(NODE.name, POST_TRADE.name))
    stop(running(NODE.name))
    stop(running())
    lacks = [_check_archive(each, event_seq) for each, event_seq in ends if event_seq]
    return stopped, [*filter(None, lacks)]


def _archive_ends(partitions: list[Config]) -> Iterator[tuple[Config, int]]:
    """The last event of each running partition whose archive this machine writes."""
    for each in partitions:
        is_writer = any(each.data_dir.glob(f"log/{POST_TRADE.name}*.log"))
        if each.archive.is_configured and is_writer and lifecycle.own_pids(each):
            from replicated_exchange.exchange.records.archive_flush import last_event

            yield each, system.run(last_event(each))


def _check_archive(config: Config, event_seq: int) -> str:
    from replicated_exchange.exchange.records.archive_flush import shortfall

    if not (problem := shortfall(config, event_seq)):
        return ""
    logs = f"{program()} logs {config.full_name(POST_TRADE.name)}{config_words(config)}"
    remedy = f"The nodes' folders have the later events, so keep them. See `{logs}`"
    warn(f"{config.labelled(problem)}. {remedy}")
    return config.labelled(problem)


def _supervisors(partitions: list[Config]) -> dict[str, int]:
    """The pid of each `exchange up` that runs these partitions. Raises ExitWith if one of them
    cannot be stopped from here."""
    names: dict[int, str] = {}
    for each in partitions:
        if (pid := lifecycle.supervisor_pid(each)) == 0:
            problem = "this exchange runs in a container"
            raise Failed(f"{problem}; stop that, as with `docker compose down`")
        if pid is not None:
            names.setdefault(pid, each.full_name("up"))
    return {name: pid for pid, name in names.items()}


def _shared_supervisor(partitions: list[Config], supervisors: dict[str, int]) -> int | None:
    """The one of these pids that also runs another partition."""
    chosen = {each.partition for each in partitions}
    others = (each for each in partitions[0].all_partitions() if each.partition not in chosen)
    return next(
        (pid for pid in map(lifecycle.lock_owner, others) if pid in supervisors.values()), None
    )


def _leave(config: Config, pid: int, timeout_s: int) -> None:
    """Let an `exchange up` stop one of its partitions, and wait until it has. Raises ExitWith."""
    try:
        with closing(SupervisorLink(config.data_dir, timeout_s)) as link:
            link.stop_partition()
    except (OSError, Refused) as error:
        problem = f"partition {config.partition} cannot be stopped alone ({error})"
        raise Failed(f"{problem}: try again, or stop all without --partition") from error
    deadline_s = system.monotonic() + timeout_s
    while lifecycle.lock_owner(config) == pid and system.monotonic() < deadline_s:
        system.sleep(_POLL_S)
