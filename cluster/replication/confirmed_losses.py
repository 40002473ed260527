"""The losses that an operator has confirmed, as the log records them. Pure.

A restored backup of a release runs under that release's rules, which have no command for this. So
the confirmation is the reason of an operator's action, which all rules record.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from replicated_exchange.cluster.codec import REASON_LENGTH
from replicated_exchange.cluster.gaps import PER_MS, Gap, clock_ms
from replicated_exchange.cluster.members.membership import Membership
from replicated_exchange.cluster.replication.new_history import is_restored
from replicated_exchange.cluster.replication.replica import ACTIONS_MAX, Action, Replica
from replicated_exchange.cluster.service import Command

_REASON: Final = re.compile(r"confirm-restore ([0-9]{1,19}) ([0-9]{1,19})(?:: (.*))?", re.DOTALL)
AUTOMATIC: Final = "automatic promotion"
"""The start of the reason that such a promotion records."""
_UNHELD_MS: Final = 3 * 86_400_000
"""An older loss may be from before the upgrade, when most needed no confirmation."""


class Losses(NamedTuple):
    """A node's answer to the query ("losses",). It names no person and no reason."""

    promoted_after: list[int]
    """The last event that each promotion has kept. The promotion of a log that was just restored
    is left out: its loss is that of the restore."""
    confirmed: list[tuple[Gap, Command]]
    """The gap that each confirmation names, and the command that has carried it."""


def confirming_reason(gap: Gap, reason: str) -> str:
    """The reason of the action that confirms a gap. It ends with the operator's own."""
    return f"confirm-restore {gap.kept} {gap.resumed}{reason and f': {reason}'}"[:REASON_LENGTH]


def confirmation_in(reason: str) -> tuple[Gap, str] | None:
    """The arguments of `confirming_reason`; None for any other text."""
    found = _REASON.fullmatch(reason)
    return None if found is None else (Gap(int(found[1]), int(found[2])), found[3] or "")


def losses_of(membership: Membership | None, actions: Iterable[Action]) -> Losses:
    promotions = membership.promotions if membership else ()
    named = ((confirmation_in(each.reason), each.command) for each in actions)
    confirmed = [(found[0], command) for found, command in named if found]
    kept = [each.kept_event_seq for each in promotions if not is_restored(each.kept_term)]
    return Losses(kept, confirmed)


def unheld_loss(replica: Replica, now_ns: int) -> Gap | None:
    """The latest loss, if it is recent and unconfirmed but was recorded without Service.hold.
    Earlier programs share the state, so only the gap and the operators' actions show that."""
    service, actions = replica.service, replica.actions
    if not (replica.gaps and service.holding_rules_version) or service.is_holding():
        return None
    *_, gap = replica.gaps
    lost_ms = (gap.resumed - replica.gaps.base) // PER_MS
    if not 0 <= clock_ms(max(now_ns, replica.last_time_ns), 0) - lost_ms < _UNHELD_MS:
        return None
    later = [each.reason for each in actions if clock_ms(each.time_ns, 0) >= lost_ms]
    is_automatic = bool(later) and later[0].startswith(AUTOMATIC)
    is_confirmed = any(each.startswith(confirming_reason(gap, "")) for each in later)
    return None if is_automatic or is_confirmed or len(later) == ACTIONS_MAX else gap
