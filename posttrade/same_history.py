"""Whether a store or an archive has the events of the running nodes.

An exchange that was reset has the same id, and uses the same epochs and numbers again. Only the
time shows the difference: each of its events is later than all events of the earlier history.
"""

from __future__ import annotations

from collections.abc import Coroutine
from contextlib import aclosing, suppress
from typing import Final

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.gaps import base_of
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.posttrade.consumer import Unavailable

_COMPARED_EVENTS: Final = 200
"""A reader does not get every event, so the check looks at several."""
UNLESS_RESET: Final = (
    "If there was no reset, the NODES may have the wrong data: see "
    "docs/operate/runbooks-outages.md, The voters have another history. After a reset, "
    "`exchange records store rebuild --force` sets all its rows aside"
)
_AFTER_A_JUMP: Final = 10**13
"""Event numbers so far above their base come from the jump of a restore (cluster/gaps.py)."""


async def check_store(nodes: EventReader, store: object, event_seq: int, time_ns: int) -> None:
    """Raise Unavailable if the nodes do not have the event with which a store ends."""
    if (await nodes.gaps()).around(event_seq):
        raise Unavailable(
            f"{store} has events that a restore or a rescue has lost. The post-trade process sets "
            "them aside. With PostgreSQL, it first waits for `exchange recovery "
            "confirm-restore`: see `exchange status`"
        )
    if await is_of_a_copy(nodes, event_seq):
        raise of_a_copy(store)
    if await is_foreign(nodes, event_seq, time_ns):
        raise foreign_store(store)


async def is_of_a_copy(nodes: EventReader, event_seq: int) -> bool:
    """Whether an event follows a restore that the nodes have not had."""
    last = (await nodes.extent()).end.number
    return event_seq > max(last, base_of(last) + _AFTER_A_JUMP)


def of_a_copy(destination: object) -> Unavailable:
    return Unavailable(
        f"{destination} has events of a restored exchange, and these nodes do not have them: "
        "`exchange status` shows whether that was a rehearsal, and what to do"
    )


def foreign_store(store: object, cause: str = "") -> Unavailable:
    return Unavailable(
        f"{store} has events that this exchange never had, for example after `exchange "
        f"reset`{cause and f' ({cause})'}. {UNLESS_RESET}"
    )


async def is_foreign(nodes: EventReader, event_seq: int, time_ns: int) -> bool:
    """Whether the nodes lack this event, or have it with a later time. False if it is deleted."""
    gaps, (first, end) = await nodes.gaps(), await nodes.extent()
    if event_seq > end.number:
        return True
    after = Position(number=max(first - 1, gaps.at_or_before(max(event_seq - _COMPARED_EVENTS, 0))))
    with suppress(ClientRefused):  # the nodes have just deleted it
        async with aclosing(nodes.batches(after, Position(number=event_seq))) as batches:
            async for batch in batches:
                if batch.events and batch.time_ns > time_ns:
                    return True
    return False


def if_nodes_answer(check: Coroutine[None, None, None]) -> bool:
    """Run a check, and return whether the nodes have answered it. This blocks, also in a thread
    that has an event loop."""
    with suppress(ClientRefused, NoQuorum, Unreachable):
        system.run(check)
        return True
    return False
