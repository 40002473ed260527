"""approvals: changes that take a second operator."""

from __future__ import annotations

import click

from exchange.commands.nodes import act, act_or_fail, ask, proposals_in
from exchange.commands.options import acting_verb, cli, config_verb
from exchange.config.file import Config
from exchange.output import Table, report, time_text
from oms.commands import ApproveChange, CommandKind, SetApprovals


@cli.group(epilog="Example: exchange approvals approve 7")
def approvals() -> None:
    """Let changes that add risk take two operators.

    Higher limits, reinstatements, deposits and shares from elsewhere add risk. What lowers it, the
    kill switch first of all, always takes effect at once.
    """


@config_verb(approvals, "list", "exchange approvals list")
def list_waiting(config: Config) -> None:
    """Show the changes that wait for a second operator."""
    facts = ask(config, "proposals")
    rows = [
        one | {"time": time_text(one["time_ns"]), "change": one["command"]}
        for one in facts["waiting"]
    ]
    title = f"{rule_text(facts['approvals'])}; waiting"
    report(facts, Table(title, rows, ["number", "operator", "time", "change"]))


@acting_verb(approvals, "require", "exchange approvals require 2")
@click.argument("operators", type=click.IntRange(1, 2))
def require(config: Config, operators: int) -> None:
    """Say how many operators a change takes that adds risk."""
    act_or_fail(config, SetApprovals(CommandKind.SET_APPROVALS, operators))
    report({"approvals": operators}, rule_text(operators))


def rule_text(operators: int) -> str:
    """A sentence on the number of operators."""
    return f"a change that adds risk takes {'one operator' if operators == 1 else 'two operators'}"


def _add_answer(name: str, is_approved: bool, help_text: str) -> None:
    @acting_verb(approvals, name, f"exchange approvals {name} 7", help_text)
    @click.argument("numbers", type=click.IntRange(1), nargs=-1, required=True)
    def answer(config: Config, numbers: tuple[int, ...]) -> None:
        done = "carried out" if is_approved else "dropped"
        for place, number in enumerate(numbers):
            events = act(config, ApproveChange(CommandKind.APPROVE_CHANGE, number, is_approved))
            proposals_in(events, f"the changes before {number} are {done}" if place else "")
        said = f"change {numbers[0]} is" if len(numbers) == 1 else f"{len(numbers):,} changes are"
        report({"numbers": numbers, "is_approved": is_approved}, f"{said} {done}")


_add_answer("approve", True, "Carry out changes that another operator has proposed.")
_add_answer("reject", False, "Drop changes that wait.")
