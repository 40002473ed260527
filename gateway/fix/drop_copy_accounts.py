"""The events that a drop copy session gets if its table names accounts."""

from __future__ import annotations

from collections.abc import Container

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.events import Event, EventKind, LimitNeared, StatusSet
from replicated_exchange.oms.events.table import account_in


def is_in_scope(event: Event, accounts: Container[str]) -> bool:
    """Whether a drop copy of these accounts gets an event of a session that trades for one of them.
    Without accounts it gets all. A status of the session or its firm applies to each account."""
    if not accounts:
        return True
    if event[0] == EventKind.STATUS_SET:
        status = wire.read(StatusSet, event)
        return status.scope != Scope.ACCOUNT or status.name in accounts
    if event[0] == EventKind.LIMIT_NEARED:
        near = wire.read(LimitNeared, event)
        return near.scope == Scope.ACCOUNT and near.name in accounts
    return account_in(event) in accounts
