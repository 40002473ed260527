"""up, process, node, the gateways, marketdata, healthcheck: the processes."""

from __future__ import annotations

import os
from functools import partial

import click

from cluster import system
from cluster.server.tls import is_node_name
from cluster.settings import Address
from exchange.commands import options
from exchange.commands.options import EXIT_USAGE, ExitWith, Failed, cli, config_option, verb
from exchange.config.file import FILE_NAME, Config
from exchange.config.process_table import NODE, OUCH, PROCESSES, ProcessKind
from exchange.config.sections import Addresses
from exchange.config.simulated_traders import users_at
from exchange.config.warnings import warnings
from exchange.exchange_ids import learn_nodes
from exchange.healthcheck import check
from exchange.output import joined, program, say
from exchange.processes import (
    check_data_dir,
    command_line,
    end_with_parent,
    find_process,
    running_pid,
)
from exchange.traders_status import guard_of
from exchange.tuning import environment_of

_supervised_option = click.option("--supervised", type=int, default=None, hidden=True)
"""The pid of `exchange up`, which passes it to its children."""


@verb(cli, "up", "exchange up --dir my-exchange")
@options.folder_argument
@config_option
@click.option(
    "--traders",
    is_flag=True,
    help="Also run `exchange sim traders`: a moving market, with simulated money. For tests only.",
)
@click.option(
    "--restart",
    is_flag=True,
    help="Start a process again when it ends: after 0.1 s, or up to 30 s if it keeps ending.",
)
@_supervised_option
def up(
    config: Config,
    traders: bool,
    restart: bool,
    supervised: int | None,
) -> int:
    """Run a whole exchange on this machine, in the foreground.

    Prints {"event":"ready",...} when orders are accepted. Its "not_ready" lists slower processes;
    {"event":"process_ready",...} follows for each. Prints {"event":"exited",...} when a process
    ends, and with --restart {"event":"restarted",...} when it is started again. A restart by
    `exchange cluster roll` prints {"event":"rolled",...}, and `exchange cluster nodes` causes
    "added" and
    "removed". SIGTERM or Ctrl-C stops all processes; the last line is {"event":"stopped",...}.

    With [sites] it runs the processes of sites.here. While the other site takes the orders, it
    prints {"event":"standby",...} and waits.
    """
    from exchange.supervisor import Supervisor

    if supervised is not None:
        end_with_parent(supervised)
    own = config.local_processes() if config.sites.of_nodes else config.processes()
    pids = {process.name: running_pid(config, process.name) for process in own}
    if running := [f"{name} (pid {pid})" for name, pid in pids.items() if pid is not None]:
        problem = f"already running on {config.data_dir}: {joined(running)}"
        remedy = "stop them, or: exchange init other-folder --base-port 10000"
        raise ExitWith(EXIT_USAGE, f"{problem}; {remedy}")
    check_data_dir(config)
    if traders:
        _check_traders(config)
    if config.source is None:
        does = "continues the" if any(config.data_dir.glob("node-*")) else "starts a NEW"
        open_to_all = sum(not session.password for session in config.fix_sessions)
        say(
            f"no ./{FILE_NAME}: this {does} exchange in {config.data_dir}, with built-in defaults: "
            f"{len(config.instruments)} instruments, {open_to_all} FIX sessions without a "
            f"password. To configure one: {program()} init my-exchange && {program()} up --dir "
            "my-exchange"
        )
    unwise = warnings(config)
    for sentence in unwise if supervised is None else ():  # a program finds them in the logs
        say(f"warning: {sentence}")
    return system.run(Supervisor(config, has_traders=traders, restarts=restart).run())


def _check_traders(config: Config) -> None:
    """Refuse before anything starts, if the traders would refuse afterwards."""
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
    def run(config: Config, supervised: int | None, number: int = 1) -> int:
        from exchange.wiring.running import run_process

        if kind is NODE and number not in config.node_ids:
            config = learn_nodes(config, number)
        return run_process(config, config.process(kind, number), supervised)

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
    try:
        click.echo(check(url, timeout_s))
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    except OSError as error:
        raise Failed(f"{url}: {getattr(error, 'reason', error)}") from error
