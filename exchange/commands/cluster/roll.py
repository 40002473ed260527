"""roll: restart the processes of a running exchange one at a time."""

from __future__ import annotations

import shlex
import signal
from contextlib import ExitStack, closing
from pathlib import Path

import click

from replicated_exchange.exchange.commands.options import (
    FILE,
    ExitWith,
    Failed,
    cli,
    config_verb,
    name_exchange,
    named_partition,
    reraised,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.commands.partition_turns import home_last
from replicated_exchange.exchange.commands.tied_sessions import check_ties
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.folders.data_at_rest import (
    PlainTemporaryFolder,
    check_encrypted,
    folders_of,
    temporary_folders,
)
from replicated_exchange.exchange.machine.processes import find_process
from replicated_exchange.exchange.roll.compose import Compose
from replicated_exchange.exchange.roll.hosts import Commanded, Supervised, Systemd
from replicated_exchange.exchange.roll.kubernetes import Kubernetes
from replicated_exchange.exchange.roll.partitions import InTurn, plan_in_turn
from replicated_exchange.exchange.roll.platform import Platform, RollInterrupted, RollStopped, roll
from replicated_exchange.exchange.roll.steps import Steps
from replicated_exchange.exchange.supervision.lifecycle import supervisor_environment
from replicated_exchange.exchange.terminal.output import joined, report, tell, wants_json


def _words(ctx: click.Context, param: click.Parameter, text: str | None) -> list[str]:
    if text is None:
        return []
    with reraised(ValueError, click.BadParameter):
        words = shlex.split(text)
    if not any(key in text for key in ("{name}", "{id}", "{host}")):
        raise click.BadParameter("it must name the process by {name}, {id} or {host}")
    return words


@config_verb(cli, "cluster roll", "exchange cluster roll --program /opt/exchange-2/bin/exchange")
@selection_argument("names", metavar="[NAME]...", nargs=-1)
@click.option("--all", "has_all", is_flag=True, help="Also the gateways and all other processes.")
@click.option("--program", type=FILE, help="Under `exchange up`: another `exchange` to run.")
@click.option("--systemd", is_flag=True, help="Restart the units exchange@NAME of this machine.")
@click.option(
    "--command",
    callback=_words,
    metavar="TEXT",
    help="Restart by this command, such as 'ssh {host} sudo systemctl restart exchange@{name}'.",
)
@click.option("--compose", is_flag=True, help="Recreate the containers of docker compose.")
@click.option("--kubernetes", "release", metavar="RELEASE", help="Evict this Helm release's pods.")
@click.option(
    "--namespace",
    default="default",
    show_default=True,
    help="The Kubernetes namespace of the release.",
)
@click.option("--changed", is_flag=True, help="Only the pods that `helm upgrade` has changed.")
@click.option("--check-program", is_flag=True, help="One step: fail unless this program can join.")
@click.option("--prepare", metavar="NAME", help="One step: wait until NAME may stop, hand over.")
@click.option("--wait-for", metavar="NAME", help="One step: wait until NAME is ready.")
@click.option(
    "--timeout",
    "timeout_s",
    type=click.FloatRange(0.1, 86_400),
    default=300.0,
    show_default=True,
    help="Seconds that each step may take.",
)
@click.option("--dry-run", is_flag=True, help="Only print the order of the processes.")
def roll_verb(
    config: Config,
    *,
    names: tuple[str, ...],
    has_all: bool,
    program: Path | None,
    systemd: bool,
    command: list[str],
    compose: bool,
    release: str | None,
    namespace: str,
    changed: bool,
    check_program: bool,
    prepare: str | None,
    wait_for: str | None,
    timeout_s: float,
    dry_run: bool,
) -> None:
    """Restart the nodes one at a time, while trading continues.

    A node stops only while all other voters are ready, and the leader hands over first. The roll
    ends with code 1 at the first process that does not return. Without an option that says how
    processes are restarted, `exchange up` restarts them.

    Other processes are restarted only with --all or by NAME, such as gateway-fix, because their
    clients have to log on again. Of a process and its spare, the one that waits is restarted first,
    and the one that serves stops only while the other is ready to take over.
    """
    ways: dict[str, object] = {"--program": program, "--systemd": systemd, "--command": command}
    ways |= {"--compose": compose, "--kubernetes": release}
    ways |= {"--check-program": check_program, "--prepare": prepare, "--wait-for": wait_for}
    if len(given := [option for option, value in ways.items() if value]) > 1:
        raise click.UsageError(f"{given[0]} and {given[1]} exclude each other")
    if changed and not release:
        raise click.UsageError("--changed needs --kubernetes")
    if (check_program or prepare or wait_for) and (names or has_all or dry_run):
        raise click.UsageError(f"{given[0]} is one step for one process, and takes no further ones")
    if not (compose or release):
        name_exchange(config)
    if has_all or changed or any(FIX.name in name for name in names):
        check_ties(config)
    chosen = home_last(config)
    if names and not (compose or release):  # the other partitions may be down
        meant = {config.named(name)[0].partition for name in names}
        chosen = [each for each in chosen if each.partition in meant] or chosen

    def platform_of(own: Config) -> Platform:
        if systemd:
            return Systemd(own, timeout_s)
        if command:
            return Commanded(own, timeout_s, command)
        return stack.enter_context(closing(Supervised(own, timeout_s, program)))

    with reraised(RollStopped, Failed), ExitStack() as stack:
        platform: Platform
        if check_program:
            rules = max(Steps(each, timeout_s).check_own_program() for each in chosen)
            report({"active_rules": rules}, f"this program can run under the active rules, {rules}")
            return
        if prepare or wait_for:
            _one_step(config, timeout_s, prepare, wait_for)
            return
        if dry_run and not (release or compose or systemd or command):
            planners = {e.partition: Steps(e, timeout_s, is_local=True).plan for e in chosen}
            _print_plan(plan_in_turn(config, planners, names, has_all=has_all))
            return
        if release:
            platform = Kubernetes(
                release, namespace, timeout_s, only_changed=changed, partition=named_partition()
            )
        elif compose:
            platform = Compose(timeout_s, named_partition())
        else:
            platform = InTurn(config, {each.partition: platform_of(each) for each in chosen})
        planned = platform.plan(names, has_all=has_all)
        if dry_run:
            _print_plan(planned)
        else:
            if not (release or compose or command):
                _check_storage(config, planned)
            _roll(platform, planned)


def _check_storage(config: Config, names: list[str]) -> None:
    """Raise RollStopped if require_encryption would refuse one of these processes of this machine.
    Their temporary folders are not those of this shell, and are known only under `exchange up`."""
    for own, name in map(config.named, names if config.require_encryption else ()):
        environment = supervisor_environment(own)
        folders = folders_of(own, [find_process(own, name)])
        temporary = temporary_folders(environment) if environment else []
        try:
            check_encrypted(own, [*folders, *temporary], environment)
        except ConfigError as error:
            hint = ""
            if isinstance(error, PlainTemporaryFolder):
                hint = " A roll keeps the environment of `exchange up`."
            raise RollStopped(
                f"{own.full_name(name)} could not start again: {error}.{hint} Nothing was restarted"
            ) from error


def _print_plan(planned: list[str]) -> None:
    report({"planned": planned}, f"the roll would restart: {joined(planned) or 'nothing'}")


def _one_step(config: Config, timeout_s: float, prepare: str | None, wait_for: str | None) -> None:
    own, name = config.named(prepare or wait_for or "")
    steps = Steps(own, timeout_s)
    if prepare:
        new_leader = steps.prepare(name)
        handed = f"; it has handed over to node {new_leader}" if new_leader else ""
        report({"process": prepare, "new_leader": new_leader}, f"{prepare} may stop{handed}")
    elif wait_for:
        steps.wait_for(name)
        report({"process": wait_for}, f"{wait_for} is ready")


def _roll(platform: Platform, planned: list[str]) -> None:
    """Print each turn when it ends. With --json, a roll that stops prints its turns, too."""
    turns = []
    try:
        for turn in roll(platform, planned):
            turns.append(turn._asdict())
            if not wants_json():
                handed = f"handed over to node {turn.new_leader}, " if turn.new_leader else ""
                tell(f"{turn.process}: {handed}restarted, ready after {turn.seconds:.1f} s")
    except RollInterrupted as error:
        raise ExitWith(128 + signal.SIGINT, str(error)) from error
    finally:
        lines = [] if planned else ["all pods are up to date"]
        report({"planned": planned, "restarted": turns}, *lines)
