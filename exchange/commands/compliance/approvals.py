"""approvals: changes that take a second operator."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from replicated_exchange.cluster.gaps import MAY_BE_PAID
from replicated_exchange.cluster.members.access import Role
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.clearing_reader import refusal_by_the_ledger
from replicated_exchange.exchange.commands.dates import local_calendar
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    ask,
    change_name,
    has_unheld_loss,
    on_nodes,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    config_verb,
    yes_option,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.commands.payments import ask_about
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import Table, listed, report, say, time_text
from replicated_exchange.gateway.all_partitions.nodes import unique_number
from replicated_exchange.oms.commands import ApproveChange, CommandKind, SetApprovals
from replicated_exchange.oms.operators.approvals import names_change
from replicated_exchange.oms.operators.declaration import details_in
from replicated_exchange.oms.operators.outcomes import Outcome, result_of
from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_NUMBER = click.IntRange(1, 2**63 - 1)


@cli.group("compliance approvals", epilog="Example: exchange compliance approvals approve 7")
def approvals() -> None:
    """Manage four-eyes approval: a second operator approves each change.

    One operator alone can then only lower the risk: halt, use the kill switch, lower a limit, raise
    a margin. Every other change waits until a second operator approves it.
    """


@config_verb(approvals, "list", "exchange compliance approvals list")
@selection_argument("numbers", type=_NUMBER, nargs=-1, metavar="[NUMBER]...")
def list_waiting(config: Config, numbers: tuple[int, ...]) -> None:
    """Show the changes that wait for a second operator.

    Below the table, each change has one line for every value that it replaces and for every row
    that it books. With NUMBER only these changes are shown.
    """
    facts = ask(config, catalog.PROPOSALS)
    waiting = facts["waiting"]
    if unknown := [str(n) for n in numbers if all(one["number"] != n for one in waiting)]:
        raise Failed(
            f"no change {listed(unknown)} waits for approval: leave out the number to list all"
        )
    named = [one for n in dict.fromkeys(numbers) for one in waiting if one["number"] == n]
    found = (_whole(config, one) for one in named or waiting)
    facts["waiting"] = [one for one in found if one is not None]
    zone = local_calendar(config).zone
    rows = [
        {**one, "time": time_text(one["time_ns"], zone), "change": one["command"]}
        for one in facts["waiting"]
    ]
    title = f"{rule_text(facts['approvals'])}; waiting"
    place = ["partition"] if config.partitions else []
    table = Table(title, rows, ["number", *place, "operator", "time", "change", "reason"])
    report(facts, table, *(line for one in facts["waiting"] for line in _detail_lines(one)))


def _whole(config: Config, change: answers.Proposal) -> answers.Proposal | None:
    """The change with all its details; None if it has ended meanwhile."""
    return (
        change
        if change["details"] is not None
        else ask(config, catalog.PROPOSAL, _number_of(change))
    )


def _number_of(change: answers.Proposal) -> int:
    return unique_number(change.get("partition", 0), change["number"])


def _detail_lines(change: answers.Proposal) -> list[str]:
    lines = list(change["details"] or ())
    if change["keeps_closed"]:
        lines.append(f"{listed(change['keeps_closed'])} does not open while this change waits")
    return (
        [f"change {change_name(_number_of(change))}:", *(f"  {line}" for line in lines)]
        if lines
        else []
    )


@acting_verb(approvals, "require", "exchange compliance approvals require 2")
@click.argument("operators", type=click.IntRange(1, 2))
def require(config: Config, operators: int) -> None:
    """Turn four-eyes approval on (2 operators) or off (1)."""
    act_or_fail(config, SetApprovals(CommandKind.SET_APPROVALS, operators))
    report({"approvals": operators}, rule_text(operators))
    if operators > 1:
        warn_of_one_person(config)


def rule_text(operators: int) -> str:
    """A sentence on the number of operators."""
    if operators == 1:
        return "a change takes one operator"
    return "a change takes two operators, unless it only lowers the risk"


def warn_of_one_person(config: Config) -> None:
    """Warn if the exchange cannot tell two operators apart, or has only one."""
    if config.tls.authority is None or not config.tls.roles:
        say(
            "without TLS and tls.roles = true, one person can give two names: the second operator "
            "then guards against mistakes only"
        )
    elif sum(one["role"] == Role.OPERATOR for one in on_nodes(config, admin.grants).values()) < 2:
        say(
            "there is only one operator: `exchange cluster access add NAME` adds the second at once"
        )


def _add_answer(name: str, is_approved: bool, help_text: str) -> None:
    @acting_verb(approvals, name, f"exchange compliance approvals {name} 7", help_text)
    @click.argument("numbers", type=_NUMBER, nargs=-1, required=True)
    def answer(config: Config, numbers: tuple[int, ...], yes: bool = False) -> None:
        outcomes = []
        for place, number in enumerate(numbers):
            if is_approved:
                others = _others_text(numbers[:place], numbers[place + 1 :])
                question, otherwise = f"Approve change {number}?", f"change {number} still waits"
                ask_about(_warnings_about(config, number), question, otherwise + others, yes=yes)
            unique = unique_number(config.partition, number)
            command = ApproveChange(CommandKind.APPROVE_CHANGE, unique, is_approved)
            result = result_of(events := act(config, command))
            if refusal := refusal_by_the_ledger(config, events):
                result = result._replace(outcome=Outcome.REFUSED, problem=refusal)
            if result.problem:
                problem = result.problem
                if result.change and not names_change(problem, number):
                    problem = f"change {number} is {result.outcome}: {problem}"
                raise Failed(problem + _others_text(numbers[:place], numbers[place + 1 :]))
            outcomes.append(str(result.outcome))
        said = f"change {numbers[0]} is" if len(numbers) == 1 else f"{len(numbers):,} changes are"
        sentence = f"{said} {' or '.join(dict.fromkeys(outcomes))}"
        report({"numbers": numbers, "is_approved": is_approved}, sentence)

    if is_approved:
        yes_option(answer)


def _warnings_about(config: Config, number: int) -> list[str]:
    change = ask(config, catalog.PROPOSAL, unique_number(config.partition, number))
    details = (change["details"] if change else None) or ()
    warnings = [*details_in(details).warnings]
    if change and has_unheld_loss(config):  # it may have been approved in the lost part
        warnings.append(MAY_BE_PAID)
    return [f"change {number}: {each}" for each in warnings]


def _others_text(answered: tuple[int, ...], left: tuple[int, ...]) -> str:
    parts = (("done before it", answered), ("not tried", left))
    return "".join(f"; {what}: {listed([*map(str, some)])}" for what, some in parts if some)


_add_answer(
    "approve",
    True,
    "Carry out changes that another operator has proposed, in the given order. A change that "
    "cannot be carried out is refused and no longer waits; the command then stops with exit "
    "code 1.",
)
_add_answer("reject", False, "Reject changes that wait for approval.")
_add_answer(
    "withdraw", False, "Withdraw changes that you have proposed. It does the same as reject."
)
