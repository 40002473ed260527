"""The accounts that a command leaves in breach of the rule of their type."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from replicated_exchange.exchange.commands.nodes import ask, ask_all, change_name
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import first_lines, say
from replicated_exchange.oms.events import AccountBooked, AccountCalled, ExecutionBusted
from replicated_exchange.oms.operators.declaration import details_in
from replicated_exchange.oms.price import format_due
from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:
    from replicated_exchange.oms import answers
    from replicated_exchange.oms.wire import EventRecord

_BREACHES: Final = {
    "margin": "its equity is below its margin",
    "cash": "it lacks cash",
    "shares": "it lacks shares",
    "debt": "it has a debt",
}


def breaches(config: Config, events: Iterable[EventRecord]) -> list[answers.Call]:
    """The open calls of the accounts that these decoded events have changed. The events show only
    new calls, so the nodes are asked."""
    changes = AccountBooked, AccountCalled, ExecutionBusted
    names = {each.account for each in events if isinstance(each, changes)}
    calls = ask_all(config, catalog.CALLS)["calls"] if names else []
    return list({call["account"]: call for call in calls if call["account"] in names}.values())


def breach_lines(calls: list[answers.Call]) -> list[str]:
    lines = [
        f"{call['account']} is in breach, and can only reduce positions: "
        f"{_BREACHES[call['reason']]}"
        + (f"; {format_due(call['amount'])} are due" if call["amount"] else "")
        for call in calls
    ]
    return first_lines(lines)


@contextmanager
def reporting_calls(config: Config) -> Iterator[list[int]]:
    """Report on stderr what a change of margin rates does to calls. The caller adds the numbers of
    the changes that wait to the list, and their expected effect is reported."""
    before = _calls(config)
    waiting: list[int] = []
    yield waiting
    after = _calls(config)
    changed = [
        call
        for name, call in after.items()
        if name not in before or before[name]["maintenance"] != call["maintenance"]
    ]
    ended = [f"the margin call of {name} has ended" for name in before if name not in after]
    for line in (*breach_lines(changed), *first_lines(ended)):
        say(line)
    say_effects(config, waiting)


def _calls(config: Config) -> dict[str, answers.Call]:
    return {call["account"]: call for call in ask_all(config, catalog.CALLS)["calls"]}


def say_effects(config: Config, numbers: Sequence[int]) -> None:
    """Report on stderr the consequences that these waiting changes would have now."""
    lines = [
        f"with change {change_name(number)}, {effect}"
        for number in numbers
        if (change := ask(config, catalog.PROPOSAL, number))
        for effect in details_in(change["details"] or ()).effects
    ]
    for line in first_lines(lines):
        say(line)
