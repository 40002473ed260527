"""doctor: finds what is wrong with a machine of the exchange."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from typing import Final

import click

from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    cli,
    config_verb,
    named_partition,
    reraised,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.keys import HIGHEST_PORT
from replicated_exchange.exchange.doctor.check import Check
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal.output import counted, joined, report

_NTP_PORT: Final = 123
_WIDTH: Final = 100
_INDENT: Final = " " * 30


def _read_server(_: click.Context, __: click.Parameter, text: str | None) -> tuple[str, int] | None:
    if text is None:
        return None
    found = re.fullmatch(r"([\w.-]{1,253})(?::([0-9]{1,5}))?", text, re.ASCII)
    if found is None or not 1 <= (port := int(found[2] or _NTP_PORT)) <= HIGHEST_PORT:
        raise click.BadParameter(f"{text!r} is not HOST or HOST:PORT")
    return found[1], port


@config_verb(cli, "doctor", "exchange doctor --process node-1 --skip cores.isolated")
@click.option(
    "--process",
    "processes",
    multiple=True,
    metavar="NAME",
    help="A process of this machine, such as node-1; repeatable.  [default: those that run here "
    "or have an address of this machine]",
)
@click.option("--only", multiple=True, metavar="NAME", help="Only this check or group; repeatable.")
@click.option("--skip", multiple=True, metavar="NAME", help="Skip this check or group; repeatable.")
@click.option(
    "--time-server",
    metavar="HOST[:PORT]",
    callback=_read_server,
    help="Also compare the clock with this NTP server.",
)
def doctor(
    config: Config,
    processes: tuple[str, ...],
    only: tuple[str, ...],
    skip: tuple[str, ...],
    time_server: tuple[str, int] | None,
) -> int:
    """Check this machine and its peers, with a remedy for each fault.

    The groups of checks are configuration, certificates, keys, versions, postgres, clock, disk,
    kernel, cores, limits, ports and peers. The exchange may run or not. Nothing is changed: the
    only file written is a temporary one that tests the disk. Exit 1 if a check fails.
    """
    from replicated_exchange.exchange.doctor.examination import NAMES, examine, named
    from replicated_exchange.exchange.doctor.machine import Machine
    from replicated_exchange.exchange.doctor.partitions import examine_all, machines_of

    partitions = chosen_partitions(config, named_partition())
    known = [each.full_name(one.name) for each in partitions for one in each.processes()]
    processes = tuple(name if "/" in name else config.full_name(name) for name in processes)
    if unknown := set(processes) - set(known):
        raise click.UsageError(f"--process {min(unknown)}: the processes are {joined(known)}")
    with reraised(ValueError, click.UsageError):
        wanted = named(only or NAMES) - named(skip)
    if not wanted:
        raise click.UsageError("--only and --skip leave no check: remove one of them")
    machine = Machine(config, processes, time_server)
    machines, local = machines_of(machine, [each.partition for each in partitions])
    checks = [
        *(examine_all(machines, local, wanted) if config.partitions else examine(machine, wanted))
    ]
    failed, left = sum(not each.ok for each in checks), sum(each.skipped for each in checks)
    warned = sum(each.warns for each in checks)
    names = [each.config.full_name(one.name) for each in local for one in each.processes]
    report(
        {"ok": not failed, "processes": names, "checks": [each._asdict() for each in checks]},
        *textwrap.wrap(f"processes: {joined(names) or 'none'}", _WIDTH, break_on_hyphens=False),
        *(line for check in checks for line in _lines(check)),
        f"{counted(len(checks), 'check')}: {len(checks) - failed - left - warned} ok, "
        + f"{counted(warned, 'warning')}, " * bool(warned)
        + f"{failed} failed, {left} skipped",
    )
    return EXIT_PROBLEM if failed else EXIT_OK


def _lines(check: Check) -> Iterator[str]:
    verdict = "skip" if check.skipped else "ok" if check.ok else "FAIL"
    head = f"{'WARN' if check.warns else verdict:<5} {check.name}".ljust(len(_INDENT))
    for start, text in ((head, check.found), (f"{'remedy: ':>{len(_INDENT)}}", check.remedy)):
        yield from textwrap.wrap(
            text,
            _WIDTH,
            initial_indent=start,
            subsequent_indent=_INDENT,
            break_long_words=False,
            break_on_hyphens=False,
        )
