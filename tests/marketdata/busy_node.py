"""A state machine under random commands, with its feed."""

from __future__ import annotations

from random_commands import RandomCommands

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.oms.state_machine import ExchangeStateMachine


class BusyNode:
    """A node that trades at random, and who has read all of its feed."""

    def __init__(self, seed: int, weights: dict[int, float] | None = None) -> None:
        self.machine = ExchangeStateMachine()
        self.feed = ItchFeed()
        self.messages: list[bytes] = []
        self.depth = MarketDepth()
        self._commands = RandomCommands(seed, hostile=0)
        self._commands._weights |= weights or {}
        self._now_ns = 0

    def apply(self, command: tuple) -> None:
        self._now_ns += 1
        events = self.machine.apply(command, self._now_ns)
        messages = self.feed.messages(AppliedBatch(0, 0, self._now_ns, 0, events))
        self.depth.apply(messages)
        self.messages += messages

    def trade(self, commands: int) -> None:
        for _ in range(commands):
            self.apply(self._commands.next())

    @property
    def position(self) -> int:
        return self.feed.next_sequence_number
