"""The leader's command about disks that are nearly full (cluster/retention/disk_space.py)."""

from __future__ import annotations

from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.state.exchange_state import ExchangeState


def set_short_disks(state: ExchangeState, command: Command) -> list[Event]:
    """The leader repeats the command until it is applied, so a copy has no event. O(sessions)."""
    _, named = command
    nodes = tuple(sorted(set(named)))
    if nodes == state.short_disks.nodes:
        return []
    state.short_disks.nodes = nodes
    state.note_short_disks()
    return [(int(EventKind.SHORT_DISKS_SET), "", nodes)]
