"""The leader's command about disks that are nearly full (cluster/retention/disk_space.py)."""

from __future__ import annotations

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import SetShortDisks
from replicated_exchange.oms.events import Event, EventKind, ShortDisksSet
from replicated_exchange.oms.state.exchange_state import ExchangeState


def set_short_disks(state: ExchangeState, command: SetShortDisks) -> list[Event]:
    """The leader repeats the command until it is applied, so a copy has no event. O(sessions)."""
    nodes = tuple(sorted(set(command.nodes)))
    if nodes == state.short_disks.nodes:
        return []
    state.short_disks.nodes = nodes
    state.note_short_disks()
    return [wire.whole(ShortDisksSet(EventKind.SHORT_DISKS_SET, "", nodes))]
