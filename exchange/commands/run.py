"""up, process, node, the gateways, marketdata, healthcheck: the processes."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Callable
from datetime import UTC
from functools import partial
from typing import Any, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.tls import is_node_name
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.options import (
    EXIT_USAGE,
    ExitWith,
    Failed,
    cli,
    config_option,
    verb,
)
from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.exposure import exposure_notes
from replicated_exchange.exchange.config.file import FILE_NAME, Config
from replicated_exchange.exchange.config.process_table import NODE, OUCH, PROCESSES, ProcessKind
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.exchange.config.simulated_traders import users_at
from replicated_exchange.exchange.config.warnings import warnings
from replicated_exchange.exchange.folders.exchange_ids import learn_nodes
from replicated_exchange.exchange.machine.processes import (
    check_data_dir,
    command_line,
    end_with_parent,
    find_process,
    running_pid,
)
from replicated_exchange.exchange.machine.tuning import environment_of
from replicated_exchange.exchange.status.traders_status import guard_of
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import config_words, program, say

_START_S: Final = 300
_supervised_option = click.option("--supervised", type=int, default=None, hidden=True)
"""The pid of `exchange up`, which passes it to its children."""


@verb(cli, "up", "exchange up --detach my-exchange")
@options.folder_argument
@config_option
@click.option("--detach", "-d", is_flag=True, help="Run in the background, until `exchange down`.")
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(1),
    default=_START_S,
    show_default=True,
    metavar="SECONDS",
    help="How long --detach waits for the processes.",
)
@click.option(
    "--traders",
    is_flag=True,
    help="Also run `exchange sim traders`: a moving market, with simulated money. For tests only.",
)
@click.option(
    "--bars",
    multiple=True,
    metavar="[SYMBOL=]FILE",
    help="Run --traders that follow this CSV file of candles, one in each minute. Repeatable.",
)
@click.option(
    "--restart",
    is_flag=True,
    help="Start a process again when it ends: after 0.1 s, or up to 30 s if it keeps ending.",
)
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON, as in a pipe.")
@click.option("--in-background", is_flag=True, hidden=True)
@_supervised_option
def up(
    config: Config,
    detach: bool,
    timeout_s: int,
    traders: bool,
    bars: tuple[str, ...],
    restart: bool,
    as_json: bool,
    in_background: bool,
    supervised: int | None,
) -> int:
    """Start an exchange on this machine.

    Prints the addresses to open when orders are accepted, and runs until Ctrl-C, SIGTERM or
    `exchange down`. With --detach it runs in the background, and this command returns when all
    processes are ready. If one of them fails to start, all are stopped again. It does not wait for
    `exchange recovery confirm-restore`, but names it; the JSON then has "unconfirmed".

    If the exchange runs already, the command starts the processes that have ended, and returns when
    they are ready.

    Neither form waits for an operator. It prints the advice, and leaves the processes running. The
    exit code is 4 if the nodes cannot elect a leader, and 1 if the post-trade process has no good
    copy of a database or cannot read its next event.

    After a stop of four days it warns how much time has passed. After 90 days it asks whether the
    clock is right, but only on a terminal and without --json.

    In a pipe, or with --json, each event is a line of JSON: {"event":"ready",...} lists slower
    processes in "not_ready", and "process_ready" follows for each. The other events are "exited",
    "restarted", "rolled", "added", "removed" and, last, "stopped". --detach --json prints only
    "ready".

    With [sites] it runs the processes of sites.here. While the other site takes the orders, it
    reports that this is the waiting site, in JSON as the event "standby".
    """
    if sys.platform != "linux":
        raise click.UsageError(
            "`exchange up` needs Linux: start the containers (docs/operate/docker-compose.md)"
        )
    from replicated_exchange.exchange.supervision import announcements, lifecycle
    from replicated_exchange.exchange.supervision.partitions import PartitionedSupervisor
    from replicated_exchange.exchange.supervision.supervisor import Supervisor

    if supervised is not None:
        end_with_parent(supervised)
    named = options.named_partition()
    partitions = lifecycle.chosen_partitions(config, named)
    if supervised is None and not in_background and _start_ended(partitions, timeout_s, as_json):
        return 0
    pids = {
        each.full_name(process.name): running_pid(each, process.name)
        for each in partitions
        for process in (each.local_processes() if each.sites.of_nodes else each.processes())
    }
    if running := [f"{name} (pid {pid})" for name, pid in pids.items() if pid is not None]:
        stopped = (
            each.partition
            for each in partitions
            if not any(pids.get(each.full_name(process.name)) for process in each.processes())
        )
        raise _already_running(config, running, next(stopped, None))
    is_for_people = not as_json and (detach or sys.stdout.isatty())
    for each in partitions:
        check_data_dir(each)
        if is_for_people or detach:
            _check_ports(each)
    traders, traders_options = traders or bool(bars), tuple(f"--bars={each}" for each in bars)
    if traders:
        _check_traders(config)
    if supervised is None and not in_background:
        _check_time(partitions, may_ask=not as_json)
    if detach:
        flags = [*["--traders"] * traders, *traders_options, *["--restart"] * restart]
        event = _start_detached(config, named, flags, timeout_s)
        if as_json:
            announcements.as_json(event)
        else:
            announcements.as_sentences(config, event, is_detached=True)
        if advice := event.get("needs_operator"):
            raise Failed(f"the processes run, but {'. '.join(advice)}")
        return 0
    if config.source is None:
        does = "continues the" if any(config.data_dir.glob("node-*")) else "starts a NEW"
        open_to_all = sum(not session.password for session in config.fix_sessions)
        say(
            f"no ./{FILE_NAME}: this {does} exchange in {config.data_dir}, with built-in defaults: "
            f"{len(config.instruments)} instruments, {open_to_all} FIX sessions without a "
            f"password. To configure one: {program()} init my-exchange && {program()} up "
            "my-exchange"
        )
    unwise = dict.fromkeys(sentence for each in partitions for sentence in warnings(each))
    notes = {sentence for each in partitions for sentence in exposure_notes(each)}
    for sentence in unwise if supervised is None else ():  # a program finds them in the logs
        say(f"{'note' if sentence in notes else 'warning'}: {sentence}")
    emit = announcements.as_log_line if in_background else announcements.as_json
    held: dict[int, tuple[contextlib.ExitStack, Callable[[], bool]]] = {}
    joint = partial(PartitionedSupervisor, partitions, on_stopped=lambda n: held.pop(n)[0].close())
    make = joint if config.partitions else partial(Supervisor, config)
    supervisor = make(
        has_traders=traders,
        traders_options=traders_options,
        restarts=restart,
        emit=partial(announcements.as_sentences, config) if is_for_people else emit,
    )
    try:
        with contextlib.ExitStack() as locks:
            for each in partitions:
                lock = locks.enter_context(contextlib.ExitStack())
                held[each.partition] = lock, lock.enter_context(lifecycle.only_supervisor(each))
            return system.run(supervisor.run(lambda: any(gone() for _, gone in held.values())))
    except lifecycle.AlreadyUp:
        raise _already_running(config, ["another `exchange up`"]) from None


def start_recovered(config: Config, named: int | None, *, restarts: bool) -> None:
    """As `exchange up --detach` for one partition or all, without its text. Raises ExitWith."""
    from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions

    for each in (partitions := chosen_partitions(config, named)):
        check_data_dir(each)
        _check_ports(each)
    _check_time(partitions, may_ask=False)
    event = _start_detached(config, named, ["--restart"] * restarts, _START_S)
    for advice in event.get("needs_operator", ()):  # the caller's next steps need only the nodes
        say(f"warning: {advice}")


def _start_ended(partitions: list[Config], timeout_s: int, as_json: bool) -> bool:
    """Return whether an `exchange up` runs, and has started any process again."""
    from replicated_exchange.exchange.roll.platform import RollStopped
    from replicated_exchange.exchange.supervision import announcements
    from replicated_exchange.exchange.supervision.ended import start_ended
    from replicated_exchange.exchange.supervision.obstacles import NoElection

    try:
        with options.reraised(RollStopped, Failed):
            pids = start_ended(partitions, timeout_s)
    except NoElection as error:
        raise ExitWith(options.EXIT_NO_QUORUM, str(error)) from error
    emit = announcements.as_json if as_json else partial(announcements.as_sentences, partitions[0])
    for name, pid in pids.items():
        emit({"event": "restarted", "process": name, "pid": pid, "restarts": 1})
    return bool(pids)


def _check_time(partitions: list[Config], *, may_ask: bool) -> None:
    """An unattended start always continues, because the time may really have passed."""
    from replicated_exchange.cluster.clocks.long_stops import SUSPICIOUS_NS
    from replicated_exchange.cluster.replication.clock import about_long_stop
    from replicated_exchange.exchange.status.long_stop import long_stop_ns

    if passed_ns := long_stop_ns(
        [one for each in partitions for one in each.data_dir.glob("node-*")]
    ):
        say(f"warning: {about_long_stop(passed_ns)}")
    is_attended = all(each and each.isatty() for each in (sys.stdin, sys.stdout, sys.stderr))
    if passed_ns >= SUSPICIOUS_NS and may_ask and is_attended:
        question = f"Is it {system.now(UTC):%Y-%m-%d %H:%M} UTC now?"
        options.confirm(False, question, "nothing was started. Set the machine's clock first")


def _already_running(config: Config, names: list[str], stopped: int | None = None) -> ExitWith:
    problem = f"the exchange is already running on {config.data_dir}: {several(names, most=3)}"
    if stopped is not None:
        start = f"`{program()} up --detach --partition {stopped}{config_words(config)}`"
        return ExitWith(EXIT_USAGE, f"{problem}. Partition {stopped} is not: {start} starts it")
    stop = f"`{program()} down{config_words(config)}` stops it"
    other = f"`{program()} init other-folder --base-port {_other_base_port(config)}`"
    return ExitWith(EXIT_USAGE, f"{problem}. {stop}, and {other} creates a second one")


def _other_base_port(config: Config) -> int:
    return (config.base_port + 10_000) % 30_000


def _check_ports(config: Config) -> None:
    """Name the taken ports once, before many processes each report theirs."""
    from replicated_exchange.exchange.doctor.ports import first_holder, taken_ports

    if taken := taken_ports(config):
        shift = f"base_port = {_other_base_port(config)}"
        names = [f"{port.bind.port} (for {config.full_name(port.process)})" for port in taken]
        holder = f"{found}. " if (found := first_holder(taken)) else ""
        raise ExitWith(
            EXIT_USAGE,
            f"another program uses {'ports' if taken[1:] else 'port'} {several(names, most=3)}. "
            f"{holder}Stop it, or move all ports of this exchange: set {shift} at the top of "
            f"{config.source or FILE_NAME}",
        )


def _start_detached(
    config: Config, named: int | None, flags: list[str], timeout_s: int
) -> dict[str, Any]:
    from replicated_exchange.exchange.supervision import detached
    from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
    from replicated_exchange.exchange.supervision.obstacles import NoElection

    logs, down = (f"`{program()} {word}{config_words(config)}`" for word in ("logs", "down"))
    partitions = chosen_partitions(config, named)
    flags = flags if named is None else [*flags, "--partition", str(named)]
    try:
        return detached.start(config, partitions, flags, timeout_s)
    except NoElection as error:
        raise ExitWith(options.EXIT_NO_QUORUM, str(error)) from error
    except detached.StartFailed as failure:
        problem = f"the exchange did not start: {failure}"
        raise ExitWith(failure.code, f"{problem}. {logs} shows more") from None
    except TimeoutError:
        problem = f"the exchange is not ready after {timeout_s} s, and goes on starting"
        remedy = f"{logs} shows why, and {down} stops it"
        raise ExitWith(options.EXIT_UNREACHABLE, f"{problem}. {remedy}") from None


def _check_traders(config: Config) -> None:
    """Refuse before anything starts, if the traders would refuse afterwards."""
    if config.partition:
        raise ExitWith(EXIT_USAGE, "start it without --traders: they run with partition 0")
    guard = guard_of(config, takes_two_operators=config.operators.approvals > 1)
    if guard and not any(users_at(config.data_dir / one.name) for one in config.processes(OUCH)):
        raise ExitWith(EXIT_USAGE, f"start it without --traders: {guard}")


@verb(cli, "run process", "exchange run process node-1")
@click.argument("name")
@config_option
def process(name: str, config: Config) -> None:
    """Run one process by its name, for a service manager.

    NAME is that of its log, such as node-1, gateway-fix or gateway-ouch-2. The process keeps the
    pid of this command, and has the environment that `exchange up` would give it.
    """
    config, name = config.named(name)
    if is_node_name(name) and (number := int(name.removeprefix("node-"))) not in config.node_ids:
        config = learn_nodes(config, number)
    try:
        found = find_process(config, name)
    except KeyError as error:
        raise click.UsageError(error.args[0]) from error
    line = command_line(config, found, supervised=False)
    os.execve(line[0], line, environment_of(config.tuning, found))


@cli.group("run gateway", epilog="Example: exchange run gateway fix")
def gateway() -> None:
    """Run a gateway."""


def _add_process(kind: ProcessKind) -> None:
    """Add the verb that runs one process of a kind, as in a container."""

    @config_option
    @_supervised_option
    def run(config: Config, supervised: int | None, number: int = 1, spare: bool = False) -> int:
        from replicated_exchange.exchange.wiring.running import run_process

        if kind is NODE and number not in config.node_ids:
            config = learn_nodes(config, number)
        return run_process(config, config.process(kind, number, is_spare=spare), supervised)

    example, id_option = (
        f"exchange run {kind.verb}",
        partial(click.option, "--id", "number", type=int),
    )
    if kind is NODE:
        example += " --id 1"
        run = id_option(required=True, help="Number of the node, from 1.")(run)
    elif not isinstance(getattr(Addresses(), kind.ports[0]), Address):
        which = f"Which of addresses.{kind.ports[0]}."
        run = id_option(default=1, show_default=True, help=which)(run)
    if kind.spare_ports:
        at = f"Run its spare, at addresses.{kind.spare_ports[0]}."
        run = click.option("--spare", is_flag=True, help=at)(run)
    group, _, name = kind.verb.rpartition(" ")
    about = f"Run {kind.title}: {kind.task}."
    verb(gateway if group else cli, name if group else f"run {name}", example, about)(run)


for each in PROCESSES:
    _add_process(each)


@verb(cli, "run healthcheck", "exchange run healthcheck http://127.0.0.1:7201/healthz")
@click.argument("url")
@click.option("--timeout", "timeout_s", type=float, default=2.0, show_default=True)
def healthcheck(url: str, timeout_s: float) -> None:
    """Exit 0 when URL answers with status 200, else 1."""
    from replicated_exchange.exchange.healthcheck import check

    try:
        streams.echo(check(url, timeout_s))
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    except OSError as error:
        raise Failed(f"{url}: {getattr(error, 'reason', error)}") from error
