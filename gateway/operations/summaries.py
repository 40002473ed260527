"""The line of the audit trail that names an action and its objects.

It is made when the trail is read, from the text and the details that the nodes have recorded. So
the commands that earlier releases have applied get it too.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind, FullAddReferenceData
from replicated_exchange.oms.operators.declaration import details_in
from replicated_exchange.oms.operators.market import STATE_VERBS
from replicated_exchange.oms.operators.records import AND_MORE
from replicated_exchange.oms.operators.reference_data import addition_lines
from replicated_exchange.oms.settlement_dates import FIRST_DATE, date_text

_GROUPS: Final = {
    "config": "apply",
    "market": "bust fair-access routes indices",
    "risk": "kill-switch reinstate",
    "sim": "provoke",
    "compliance": "alerts kyc reference approvals",
    "cluster": "nodes access",
    "recovery": "confirm-restore",
}
"""A recorded text lacks the group of its command."""
_GROUP_OF: Final = {name: group for group, names in _GROUPS.items() for name in names.split()}
_ADDS: Final = re.compile(r"apply( [^[].* with \S+)?")
_LACKS_OBJECTS: Final = re.compile(
    r".* \(([\d,]+ [a-z ]+|[a-z ]+: [\d,]+(, [a-z ]+: [\d,]+)*)\)"  # it only counts a table
    r"|bust \d+ trade|risk start|market (protect|postpone-close)|nodes (add|replace)"
    r"|apply \[routing|users add \S+$|competition reset"
)
_FOR_ALL: Final = re.compile(f"market (resume|{'|'.join(STATE_VERBS.values())})")
_NAMES: Final = re.compile(r"reference instrument (\S+) --name ('[^']+'|\"[^\"]+\") --from (\S+)")
"""Three commands can give an instrument its name, and the record does not say which one did."""
_SHORTER: Final = (
    (re.compile(r"user \S+: (\S+ of account \S+)"), r"\1"),
    (re.compile(r"team (.+): account (\S+) of firm \2, user \S+"), r"\1 (\2)"),
    (re.compile(r"team (.+): account (\S+) of firm (\S+), user \S+"), r"\1 (\2 of firm \3)"),
    (re.compile(r"instrument (.+) --reference-price (\S+).*"), r"instrument \1 at \2"),
    (re.compile(r"account (.+) --firm .* --type (\S+) --cash (\S+).*"), r"\2 account \1 with \3"),
)
"""Details, and their forms in a summary."""
_OBJECTS_MAX: Final = 6


def summary(text: str, details: Sequence[str], command: Command = ()) -> str:
    """The command under its present name, and the objects that its text does not name. `command` is
    the recorded one, in which a long table is only a length."""
    objects = details_in(details).changes
    if text.startswith(("approvals approve", "approvals reject")) and details:
        return f"{in_group(text)}: {summary(details[0], details[1:])}"
    if _ADDS.fullmatch(text) and (added := objects or _additions(command)):
        return f"add {_listed(added)}"
    if found := _NAMES.fullmatch(text):
        since = "" if found[3] == date_text(FIRST_DATE) else f" from {found[3]}"
        return f"name instrument {found[1]} {found[2]}{since}"
    if objects and _LACKS_OBJECTS.match(text):
        return f"{in_group(text)}: {_listed(objects)}"
    return f"{text} (all instruments)" if _FOR_ALL.fullmatch(text) else in_group(text)


def in_group(text: str) -> str:
    """A recorded text as it is typed now."""
    group = _GROUP_OF.get(text.partition(" ")[0].removesuffix(":"))
    return f"{group} {text}" if group else text


def _additions(command: Command) -> list[str]:
    """For a command whose record is lost, as when only its event is left."""
    if not command or command[0] != CommandKind.ADD_REFERENCE_DATA:
        return []
    added = wire.read(FullAddReferenceData, command)
    tables = {
        "instruments": added.instruments,
        "accounts": added.accounts,
        "sessions": added.sessions,
    }
    counted = [f"{rows:,} {what}" for what, rows in tables.items() if rows and _is_length(rows)]
    kept = added._replace(
        instruments=() if _is_length(added.instruments) else added.instruments,
        accounts=() if _is_length(added.accounts) else added.accounts,
        sessions=() if _is_length(added.sessions) else added.sessions,
        funds=() if _is_length(added.funds) else added.funds,
    )
    return [*addition_lines(kept), *counted]


def _is_length(table: object) -> bool:
    """The audit trail keeps only the length of a long table."""
    return isinstance(table, int)


def _shorter(line: str) -> str:
    forms = (found.expand(new) for old, new in _SHORTER if (found := old.fullmatch(line)))
    return next(forms, line)


def _listed(objects: Sequence[str]) -> str:
    """The details end with AND_MORE if the nodes have kept only the first ones."""
    shown, left = objects[:_OBJECTS_MAX], len(objects) - _OBJECTS_MAX
    if left > 0:
        shown = [*shown, AND_MORE if objects[-1] == AND_MORE else f"and {left} more"]
    return "; ".join(map(_shorter, shown))
