"""upgrade: who runs which program, and the switch to the newer rules."""

from __future__ import annotations

import asyncio
from typing import Final, TypedDict

import click

from replicated_exchange.cluster.errors import NotLeading
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import rules_text
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import operator_name, reason
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    confirm,
    named_partition,
    yes_option,
)
from replicated_exchange.exchange.commands.partition_turns import home_last
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, Process
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.connections.http_client import build_of, leader_of
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import absent_among
from replicated_exchange.exchange.roll.steps import active_rules, statuses_of
from replicated_exchange.exchange.terminal.output import Cells, Table, joined, report, warn
from replicated_exchange.oms.version import RULES_VERSION

_FINISH_S: Final = 10.0
_POLL_S: Final = 0.05


class Row(TypedDict):
    """A process and its program. A value is None if the process has not reported it."""

    process: str
    role: str
    version: str | None
    oldest_rules: int | None
    newest_rules: int | None


@acting_verb(cli, "cluster upgrade", "exchange cluster upgrade --finish")
@click.option("--finish", is_flag=True, help="Switch to the newest rules. There is no way back.")
@yes_option
def upgrade(config: Config, finish: bool, yes: bool) -> None:
    """Show which program each process runs, or finish an upgrade.

    After `exchange cluster roll` onto a release with new rules, the exchange continues under the
    old ones, and every process can be rolled back. --finish makes the new rules active while
    trading continues. It is refused unless all voters and observers, and all other processes that
    answer, know them.

    --finish then lists the protections of a new exchange that this one lacks. On a terminal and
    without --yes, it offers to set those that are not in exchange.toml. You can repeat it.
    """
    if finish and config.partitions and named_partition() is not None:
        raise click.UsageError("--finish switches all partitions: leave out --partition")
    surveys = [(each, *_survey(each)) for each in home_last(config)]
    rows = [row for _, _, of_one in surveys for row in of_one]
    active = min((rules or 0 for _, rules, _ in surveys)) or None
    newest = max((row["newest_rules"] or 0 for row in rows if row["role"]), default=0)
    obstacles = _obstacles(rows, newest) if active and newest > active else []
    was = active
    if finish and active is None:
        raise Failed("the nodes run release 0.2 or an earlier one, which has no such step")
    if finish and obstacles:
        raise Failed(f"rules {newest} cannot start, because {', and '.join(obstacles)}")
    if finish and active and newest > active:
        if unknown := [row["process"] for row in rows if not row["newest_rules"]]:
            warn(f"the program of {joined(unknown)} is unknown: it must know rules {newest}, too")
        for sentence in _differing_sites(config):
            warn(f"{sentence}. The switch writes the leader's values into the log")
        question = f"Switch from rules {active} to rules {newest}? A rollback is then impossible."
        confirm(yes, question, f"the exchange stays under rules {active}")
        for each in (each for each, rules, _ in surveys if rules != newest):
            active = system.run(_finish(each, newest))
    facts = {
        "active_rules": active,
        "newest_rules": newest or None,
        "obstacles": obstacles,
        "finished": active != was,
        "processes": rows,
    }
    verdict = _verdict(active, newest, obstacles)
    if not finish:
        report(facts, Table("programs", map(_shown, rows)), verdict)
        return
    if active != was:
        verdict = f"the upgrade is finished: the exchange runs under rules {active}"
    missing = _protections(config, may_offer=not yes) if active == RULES_VERSION else []
    report(facts | {"advice": missing}, verdict, *(f"to do: {each}" for each in missing))


def _differing_sites(config: Config) -> list[str]:
    """Until the settings of the sites are in the log, each node follows its own file."""
    statuses = statuses_of(config)
    status = statuses.get(leader_of(statuses) or 0)
    if status is None or "site_settings" not in status or status["site_settings"]["in_log"]:
        return []
    return [each.partition(". ")[0] for each in status["files_that_differ"]]


def _protections(config: Config, *, may_offer: bool) -> list[str]:
    """The rules have switched, so a leader that is lost now must not fail the command."""
    from replicated_exchange.exchange.commands import payments
    from replicated_exchange.exchange.commands.cluster.upgrade_advice import advice, make_offers

    try:
        if may_offer and payments.is_terminal():
            make_offers(config)
        return advice(config)
    except (admin.Unreachable, admin.NoQuorum) as error:
        return [f"repeat this command, which could not check the settings: {error}"]


def _survey(config: Config) -> tuple[int | None, list[Row]]:
    """The active rules, and a row for each process. Only nodes have a role."""
    statuses, processes = statuses_of(config), config.processes()

    async def labels(process: Process) -> dict[str, str]:
        if process.kind is NODE and process.number not in statuses:
            return {}
        return await build_of(process.http, has_https=has_https(config, process))

    async def builds() -> list[dict[str, str]]:
        return await asyncio.gather(*map(labels, processes))

    rows, absent = [], system.run(absent_among(processes))
    for process, build in zip(processes, system.run(builds()), strict=True):
        if process.name in absent:
            continue
        rules = build.get("rules", "")
        row = Row(
            process=config.full_name(process.name),
            role="",
            version=build.get("version"),
            oldest_rules=None,
            newest_rules=int(rules) if rules.isdecimal() else None,
        )
        if process.kind is NODE:
            status = statuses.get(process.number)
            row["role"] = status["role"] if status else "down"
            row["oldest_rules"] = status.get("oldest_rules") if status else None
            row["newest_rules"] = status.get("newest_rules") if status else None
        rows.append(row)
    return active_rules(statuses), rows


def _shown(row: Row) -> Cells:
    newest = row["newest_rules"]
    rules = rules_text(row["oldest_rules"] or newest, newest) if newest else "unknown"
    shown = {"process": row["process"], "role": row["role"]}
    return shown | {"version": row["version"] or "unknown", "rules": rules}


def _obstacles(rows: list[Row], rules: int) -> list[str]:
    """The leader checks the nodes again. Other processes would get events that they cannot read."""
    found = []
    for row in rows:
        if row["role"] and not row["newest_rules"]:
            found.append(f"{row['process']} does not report its rules")
        elif (row["newest_rules"] or rules) < rules:
            found.append(f"{row['process']} knows rules up to {row['newest_rules']}")
    return found


def _verdict(active: int | None, newest: int, obstacles: list[str]) -> str:
    if active is None:
        return "the nodes run release 0.2 or an earlier one: follow the steps in CHANGELOG.md"
    runs = f"the exchange runs under rules {active}"
    if newest <= active:
        return f"{runs}, and no node knows newer ones: there is nothing to finish"
    if obstacles:
        return f"{runs}; rules {newest} cannot start yet, because {', and '.join(obstacles)}"
    return f"{runs}; `exchange cluster upgrade --finish` switches to rules {newest}"


async def _finish(config: Config, rules: int) -> int:
    """Ask until the leader has applied the change: a request is lost with its leader, and gives way
    to a change of the nodes that comes first."""
    nodes = Nodes(config)
    values = rules, operator_name(config), reason()
    deadline_s = system.monotonic() + _FINISH_S
    while True:
        problem = "no leader has committed it"
        try:
            if await nodes.call(admin.ask_leader, "upgrade", *values) >= rules:
                return rules
        except (admin.Unreachable, admin.NoQuorum) as error:
            cause = error.__cause__
            if isinstance(cause, ValueError) and not isinstance(cause, NotLeading):
                raise Failed(config.labelled(str(cause))) from error
            problem = str(error)
        if system.monotonic() > deadline_s:
            raise admin.NoQuorum(
                f"the finish is not confirmed after {_FINISH_S:g} s ({config.labelled(problem)}); "
                "`exchange cluster upgrade` shows the active rules"
            )
        await asyncio.tasks.sleep(_POLL_S)
