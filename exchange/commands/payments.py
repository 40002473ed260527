"""The options and the questions that all commands for payments share."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

import click

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.nodes import (
    act,
    ask,
    end_if_waiting,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import Failed, Function, confirm, yes_option
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import LONGEST_LIST, say, warn
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AdjustPositions,
    FullAdjustCash,
    FullTransferAssets,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.operators.outcomes import result_of
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.trading.payments import reference_problem

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_CONFIRMATION_S: Final = 3.0
_POLL_S: Final = 0.1

Payment: TypeAlias = FullAdjustCash | FullTransferAssets
"""Its `reference` and `force` must have their defaults: `pay` sets them."""


def _checked_reference(_: click.Context, __: click.Parameter, said: str | None) -> str:
    if said is not None and (problem := reference_problem(said)):
        raise click.BadParameter(problem)
    return said or ""


reference_option = click.option(
    "--reference",
    callback=_checked_reference,
    help="The bank's or your own payment reference. Each reference is booked only once in a "
    "partition, and appears on the statement.",
)


def payment_options(function: Function) -> Function:
    """--reference, --force and --yes, which `pay` takes."""
    about = "Book it even above the payment limit, and without a confirmation."
    force = click.option("--force", is_flag=True, help=about)
    return reference_option(force(yes_option(function)))


def is_terminal() -> bool:
    """Whether a person can answer a question."""
    return streams.stdin() is not None and streams.stdin().isatty()


def ask_about(warnings: Sequence[str], question: str, otherwise: str, *, yes: bool) -> None:
    """Print warnings. At a terminal, raise ExitWith unless the operator wants to continue."""
    for each in warnings[:LONGEST_LIST]:
        warn(each)
    if len(warnings) > LONGEST_LIST:
        warn(f"{len(warnings) - LONGEST_LIST:,} more warnings are not shown")
    if warnings and is_terminal():
        confirm(yes, question, otherwise)


def repetition_in(events: Sequence[Event]) -> str:
    """The nodes' sentence if they had booked the command's reference before; otherwise ""."""
    result = result_of(events)
    return result.problem if result.is_repetition else ""


def await_confirmation(config: Config) -> None:
    """Give the ledger a moment to confirm a run or a corporate action, so that a script can pay out
    right after one."""
    end_s = system.monotonic() + (_CONFIRMATION_S if config.has_store else 0)
    while system.monotonic() < end_s and ask(config, catalog.CLEARING).get("unconfirmed_event_seq"):
        system.sleep(_POLL_S)


def payment_facts(
    config: Config, payment: Payment | AdjustPositions, reference: str
) -> answers.Payment:
    """The nodes' `warnings` about a payment or a delivery, and its refusal `by_limit`."""
    if isinstance(payment, AdjustPositions):  # the values of a query cannot be tables
        values = [int(payment.kind), *(cell for row in payment.positions for cell in row[:3])]
    else:
        values = [*wire.up_to(payment, "reference")[:-1]]
    try:
        return ask(config, catalog.PAYMENT, *values, reference)
    except Unreachable:  # the nodes of release 0.3 have no such query, and no limit
        return {"warnings": [], "by_limit": ""}


def payment_limit_of(config: Config) -> int:
    """The limit, or 0. Only nodes that have one accept `force` with certainty."""
    try:
        return int(ask(config, catalog.PAYMENT_LIMIT))
    except Unreachable:  # as above
        return 0


def takes_force(config: Config) -> bool:
    """Whether the active rules know the `force` of an import. Earlier ones have no check that it
    would lift."""
    try:
        return bool(ask(config, catalog.TAKES_RECEIVABLES))
    except Unreachable:  # as above
        return False


def pay(config: Config, payment: Payment, *, reference: str, force: bool, yes: bool) -> list[Event]:
    """Give an AdjustCash or a TransferAssets, and return its events; none if its reference is
    booked already. Raises ExitWith as `act_or_fail` does."""
    is_payout = isinstance(payment, FullTransferAssets) or payment.amount < 0
    if is_payout:
        await_confirmation(config)
    facts = payment_facts(config, payment, reference)
    if force or not facts["by_limit"]:  # otherwise the nodes refuse it
        question, otherwise = "Book it anyway?", "nothing was booked"
        ask_about(facts["warnings"], question, otherwise, yes=yes or force)
        if facts.get("may_be_repeat") and not (yes or force or is_terminal()):
            raise Failed(
                f"{otherwise}. If this is another payment, give it a --reference, or add --yes"
            )
    is_forced = force and bool(facts["by_limit"])
    if reference or is_forced:
        guarded = payment._replace(reference=reference, force=is_forced)
        is_write_off = isinstance(guarded, FullAdjustCash) and guarded.is_write_off
        events = act(config, wire.whole(guarded) if is_write_off else wire.up_to(guarded, "force"))
    else:  # until an upgrade is finished, the nodes accept only the command without these fields
        events = act(config, wire.trimmed(payment))
    if repeated := repetition_in(events):
        say(repeated)
        return []
    end_if_waiting(proposals_in(events))
    return events
