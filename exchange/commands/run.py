"""up, node, gateway fix, the gateways, marketdata, healthcheck: the processes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import click

from cluster.settings import Address
from exchange.commands.options import (
    EXIT_PROBLEM,
    EXIT_USAGE,
    ExitWith,
    config_option,
    supervised_option,
    verb,
)
from exchange.config.file import FILE_NAME, Config, load
from exchange.config.process_table import NODE, PROCESSES, ProcessKind
from exchange.config.sections import Addresses
from exchange.config.warnings import warnings
from exchange.healthcheck import check
from exchange.output import program, say
from exchange.processes import check_data_dir, end_with_parent, running_pid


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""
    _register_up(cli)
    _register_processes(cli)


def _register_up(cli: click.Group) -> None:
    @verb(cli, "up", "exchange up --dir my-exchange")
    @click.option(
        "--config",
        "config_path",
        type=click.Path(path_type=Path),
        help="Configuration file.  [default: ./exchange.toml, else built-in defaults]",
    )
    @click.option(
        "--dir",
        "folder",
        type=click.Path(path_type=Path, file_okay=False),
        help="Folder that `exchange init` made; the same as --config DIR/exchange.toml.",
    )
    @supervised_option
    def up(config_path: Path | None, folder: Path | None, supervised: int | None) -> int:
        """Run a whole exchange on this machine, in the foreground.

        Prints {"event":"ready",...} when orders are accepted. Its "not_ready" lists slower
        processes; {"event":"process_ready",...} follows for each. Prints {"event":"exited",...}
        when a process ends; none is restarted. SIGTERM or Ctrl-C stops all processes; the last line
        is {"event":"stopped",...}.
        """
        from exchange.supervisor import Supervisor

        if supervised is not None:
            end_with_parent(supervised)
        if config_path is not None and folder is not None:
            raise click.UsageError("--config and --dir exclude each other")
        config = load(config_path if folder is None else folder / FILE_NAME)
        running = [
            f"{process.name} (pid {pid})"
            for process in config.processes()
            if (pid := running_pid(config, process.name)) is not None
        ]
        if running:
            problem = f"already running on {config.data_dir}: {', '.join(running)}"
            remedy = "stop them, or: exchange init other-folder --base-port 10000"
            raise ExitWith(EXIT_USAGE, f"{problem}; {remedy}")
        check_data_dir(config)
        if config.source is None:
            say(_without_a_file(config))
        unwise = warnings(config)
        for sentence in unwise if supervised is None else ():  # a program finds them in the logs
            say(f"warning: {sentence}")
        return asyncio.run(Supervisor(config).run())


def _without_a_file(config: Config) -> str:
    """Describe what `up` starts without a configuration file."""
    begins = (
        "continues the exchange in"
        if any(config.data_dir.glob("node-*"))
        else "starts a NEW exchange in"
    )
    open_to_all = sum(not session.password for session in config.fix_sessions)
    return (
        f"no ./{FILE_NAME}: this {begins} {config.data_dir}, with built-in defaults: "
        f"{len(config.instruments)} instruments, {open_to_all} FIX sessions without a password. "
        f"To configure one: {program()} init my-exchange && {program()} up --dir my-exchange"
    )


def _register_process(group: click.Group, name: str, kind: ProcessKind) -> None:
    """The verb that runs one process of a kind."""

    def run(config: Config, supervised: int | None, number: int = 1) -> int:
        from exchange.wiring import run_process

        return run_process(config, config.process(kind, number), supervised)

    run.__doc__ = f"Run {kind.title}: {kind.task}."
    run = config_option(supervised_option(run))
    example = f"exchange {kind.verb}"
    if kind is NODE:
        example += " --id 1"
        run = click.option(
            "--id", "number", type=int, required=True, help="Number of the node, from 1."
        )(run)
    elif not isinstance(getattr(Addresses(), kind.ports[0]), Address):
        which = f"Which of addresses.{kind.ports[0]}."
        run = click.option("--id", "number", type=int, default=1, show_default=True, help=which)(
            run
        )
    verb(group, name, example)(run)


def _register_processes(cli: click.Group) -> None:
    """The verbs that run one process each, as in a container."""

    @cli.group(epilog="Example: exchange gateway fix")
    def gateway() -> None:
        """Run a gateway."""

    for kind in PROCESSES:
        group, _, name = kind.verb.rpartition(" ")
        _register_process(gateway if group else cli, name, kind)

    @verb(cli, "healthcheck", "exchange healthcheck http://127.0.0.1:7201/healthz")
    @click.argument("url")
    @click.option("--timeout", "timeout_s", type=float, default=2.0, show_default=True)
    def healthcheck(url: str, timeout_s: float) -> None:
        """Exit 0 when URL answers with status 200, else 1."""
        try:
            click.echo(check(url, timeout_s))
        except ValueError as error:
            raise click.UsageError(str(error)) from error
        except OSError as error:
            raise ExitWith(EXIT_PROBLEM, f"{url}: {getattr(error, 'reason', error)}") from error
