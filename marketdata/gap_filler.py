"""Fills the gaps of a FeedReceiver from the nodes.

It asks the leader first and then each node, because after a failover the new leader may not yet
have applied what the old one published. If no node knows the messages that a datagram announced,
the leader's position is authoritative.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine

from replicated_exchange.cluster.machine import system
from replicated_exchange.marketdata.nodes import Nodes
from replicated_exchange.marketdata.receiver import FeedReceiver

log = system.logger(__name__)


class GapFiller:
    """`spawn` runs a query in a task of the receiver's owner."""

    def __init__(self, nodes: Nodes, spawn: Callable[[Coroutine[None, None, None]], None]) -> None:
        self._nodes = nodes
        self._spawn = spawn
        self._is_filling = False

    def request(self, receiver: FeedReceiver, first: int, count: int, attempt: int) -> None:
        """Query the nodes, one query at a time; the receiver repeats while the gap lasts."""
        gaps = self._nodes.gaps
        if (gap := gaps.around(first - 1)) is not None:
            receiver.stop_as_lost(gap.kept + 1)
        elif (resumed := gaps.number_after(first - 1)) != first:
            receiver.pass_gap(resumed)
        elif not self._is_filling:
            self._is_filling = True
            self._spawn(self._fill(receiver, first, count, attempt))

    async def _fill(self, receiver: FeedReceiver, first: int, count: int, attempt: int) -> None:
        nodes = self._nodes
        turns = [None, *nodes.ids]  # the leader, then each node
        try:
            messages = await nodes.messages(first, count, turns[(attempt - 1) % len(turns)])
            known_nowhere = messages == [] and attempt >= len(turns)
            position = await nodes.position() if known_nowhere else None
        finally:
            self._is_filling = False
        if messages:
            receiver.fill(first, messages)
        elif position is not None:
            log.warning("message %d is missing and the leader is at %d", first, position)
            receiver.confirm_position(position)
