"""When gateways report an outage of the exchange to clients, and when waiting orders become
stale."""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    NO_DAY,
    Command,
    CommandKind,
)

TICKS_PER_S: Final = 10
"""How often a gateway checks its timers."""
_FAILOVER_TICKS: Final = TICKS_PER_S
"""A failover takes less than this, and clients must not notice it."""
_STALE_TICKS: Final = 5 * TICKS_PER_S
"""An order that has waited this long has a stale price."""

_LATE: Final = {
    int(CommandKind.ENTER_ORDER): int(CommandKind.ENTER_LATE_ORDER),
    int(CommandKind.ENTER_FILLED_ORDER): int(CommandKind.ENTER_LATE_ORDER),
    int(CommandKind.REPLACE_ORDER): int(CommandKind.REPLACE_BY_LATE_ORDER),
}
_NUMBERED: Final = (
    int(CommandKind.ENTER_NUMBERED_ORDER),
    int(CommandKind.REPLACE_NUMBERED_ORDER),
)
_WITH_IS_LATE: Final = (
    int(CommandKind.CHANGE_ORDER),
    int(CommandKind.CLOSE_POSITION),
    int(CommandKind.ENTER_LINKED_ORDERS),
    int(CommandKind.ENTER_NOTIONAL_ORDER),
)
_EXPIRING: Final = frozenset((*_LATE, *_NUMBERED, *_WITH_IS_LATE))


def expire_stale(command: Command) -> Command:
    """The substitute for a command that has waited too long. The state machine rejects such an
    order or replace. It ignores a numbered one, because an OUCH client resends unanswered requests.
    """
    kind = command[0]
    if kind not in _EXPIRING:
        return command
    # A record would get defaults, but the substitute must have only the fields that were sent.
    fields = dict(zip(wire.COMMAND_CLASSES[kind]._fields, command, strict=False))
    if kind in _NUMBERED:
        fields["channel"] |= NO_DAY
    elif kind in _WITH_IS_LATE:
        fields["is_late"] = 1
    else:
        fields["kind"] = _LATE[kind]
    if kind == CommandKind.ENTER_FILLED_ORDER:
        del fields["fault_number"], fields["fill_quantity"]
    return tuple(fields.values())


class OutageMonitor:
    """`is_long`: the cluster has had no leader for a second, so the gateway rejects requests.
    `expires_orders`: waiting commands have just become stale and must pass through `expire_stale`.

    The monitor counts ticks, not seconds: a paused gateway cannot know whether there was a leader.
    """

    __slots__ = ("_ticks", "expires_orders", "is_long")

    def __init__(self) -> None:
        self.is_long = False
        self.expires_orders = False
        self._ticks = 0

    def tick(self, state: ConnectionState) -> bool:
        """Call it TICKS_PER_S times a second; returns whether `is_long` changed."""
        was_long = self.is_long
        self._ticks = 0 if state is ConnectionState.READY else self._ticks + 1
        self.is_long = self._ticks > _FAILOVER_TICKS
        self.expires_orders = self._ticks == _STALE_TICKS
        return self.is_long is not was_long
