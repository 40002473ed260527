"""What a drop copy session reads. It reads all firms only if its table asks for that.

Earlier releases gave all firms to a session that names neither `firms` nor `sessions`. The sessions
of such a file keep that meaning, and no further one gets it.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final

from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.events import Event, EventKind, LimitNeared, StatusSet
from replicated_exchange.oms.events.table import ACCOUNT_AT

NAMES_NOTHING: Final = (
    "names neither firms nor sessions, so it would read the reports of all firms. Set one of the "
    'two keys, or write sessions = ["*"] if that is intended'
)


def is_in_scope(event: Event, accounts: Container[str]) -> bool:
    """Whether a drop copy of these accounts gets an event of a session that trades for one of them.
    Without accounts it gets all. A status of the session or its firm applies to each account."""
    if not accounts:
        return True
    if event[0] == EventKind.STATUS_SET:
        status = StatusSet(*event)
        return status.scope != Scope.ACCOUNT or status.name in accounts
    if event[0] == EventKind.LIMIT_NEARED:
        near = LimitNeared(*event)
        return near.scope == Scope.ACCOUNT and near.name in accounts
    return event[0] in ACCOUNT_AT and event[ACCOUNT_AT[event[0]]] in accounts


def unasked_problem(wanted: Mapping[str, FixSessionSettings], earlier: Container[str]) -> str:
    """Why a gateway must not take these clients; "" if it may. The `earlier` ones are exempt."""
    new = (name for name, each in wanted.items() if each.copies_by_default and name not in earlier)
    return next((f"drop_copy_sessions.{name} {NAMES_NOTHING}" for name in new), "")
