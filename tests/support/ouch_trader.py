"""An OUCH client that keeps every message, for tests that break its connection or its gateway."""

from __future__ import annotations

from collections import Counter

from protocols import ouch50
from protocols.ouch50_messages import OrderAccepted
from replicated_exchange.clients.ouch_client import OuchClient


class OuchTrader:
    """Numbers its orders, and sends unanswered ones again after each login."""

    client_class = OuchClient

    def __init__(self, addresses, username, side):
        self.messages = []
        self.accepted = Counter()
        """How often each UserRefNum was accepted."""
        self.sent = 0
        self.client = self.client_class(addresses, username, self._received)
        self._side = side

    def _received(self, number, data):
        assert number == len(self.messages) + 1
        self.messages.append(data)
        self.handle(ouch50.decode_outbound(data))

    def handle(self, message):
        """Count what is answered."""
        if isinstance(message, OrderAccepted):
            self.accepted[message.user_ref_num] += 1
            self.client.answered(message.user_ref_num)
