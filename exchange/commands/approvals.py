"""approvals: changes that take a second operator."""

from __future__ import annotations

from datetime import UTC, datetime

import click

from exchange.commands.acting import act, act_or_fail, acting_option, proposals_in, report
from exchange.commands.options import config_option, json_option, verb
from exchange.commands.reading import ask
from exchange.config.file import Config
from exchange.output import print_json, print_table
from oms.commands import ApproveChange, CommandKind, SetApprovals

_SECOND_NS = 1_000_000_000


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""

    @cli.group(epilog="Example: exchange approvals approve 7")
    def approvals() -> None:
        """Let changes that add risk take two operators.

        Higher limits, reinstatements, deposits and shares from elsewhere add risk. What lowers it,
        the kill switch first of all, always takes effect at once.
        """

    @verb(approvals, "list", "exchange approvals list")
    @config_option
    @json_option
    def list_command(config: Config, as_json: bool) -> None:
        """Show the changes that wait for a second operator."""
        facts = ask(config, "proposals")
        if as_json:
            print_json(facts)
            return
        rows = [
            [
                one["number"],
                one["operator"],
                datetime.fromtimestamp(one["time_ns"] // _SECOND_NS, UTC).isoformat(),
                one["command"],
            ]
            for one in facts["waiting"]
        ]
        title = f"{_said(facts['approvals'])}; waiting"
        print_table(title, ["number", "operator", "time", "change"], rows)

    for name, is_approved, help_text in (
        ("approve", True, "Carry out changes that another operator has proposed."),
        ("reject", False, "Drop changes that wait."),
    ):
        _add_answer(approvals, name, is_approved, help_text)

    @verb(approvals, "require", "exchange approvals require 2")
    @click.argument("operators", type=click.IntRange(1, 2))
    @acting_option
    @json_option
    def require(config: Config, as_json: bool, operators: int) -> None:
        """Say how many operators a change takes that adds risk."""
        act_or_fail(config, SetApprovals(CommandKind.SET_APPROVALS, operators))
        report(as_json, {"approvals": operators}, _said(operators))


def _said(operators: int) -> str:
    return f"a change that adds risk takes {'one operator' if operators == 1 else 'two operators'}"


def _add_answer(approvals: click.Group, name: str, is_approved: bool, help_text: str) -> None:
    def answer(config: Config, as_json: bool, numbers: tuple[int, ...]) -> None:
        done = "carried out" if is_approved else "dropped"
        for place, number in enumerate(numbers):
            events = act(config, ApproveChange(CommandKind.APPROVE_CHANGE, number, is_approved))
            proposals_in(events, f"the changes before {number} are {done}" if place else "")
        said = f"change {numbers[0]} is" if len(numbers) == 1 else f"{len(numbers):,} changes are"
        report(as_json, {"numbers": numbers, "is_approved": is_approved}, f"{said} {done}")

    answer.__doc__ = help_text
    numbers = click.argument("numbers", type=click.IntRange(1), nargs=-1, required=True)
    decorated = numbers(acting_option(json_option(answer)))
    verb(approvals, name, f"exchange approvals {name} 7")(decorated)
