"""An OUCH client that keeps every message, for tests that break its connection or its gateway."""

from __future__ import annotations

from collections import Counter

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.gateway.ouch.trading_days import session_of_day
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_messages import EnterOrder, OrderAccepted
from support.drop_copy_reader import order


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


async def trade(local, user, comp_id, day, restored_s=0):
    """The OUCH user sells one share to the FIX session. Returns the user's messages."""
    seller, reports = OuchTrader(local.config.addresses.ouch, user, "S"), []
    buyer = FixClient(local.config.fix_address(comp_id), comp_id, lambda m, _: reports.append(m))
    await seller.client.start()
    await buyer.start()
    assert seller.client.session == session_of_day(local.config.ouch.session, day, restored_s)
    seller.client.send(EnterOrder(1, "S", 1, "AAPL", 100_0000, "0", "Y", "P", "N", "N", "a"))
    await wait_for(lambda: seller.accepted[1], "the order rests", 30)
    buyer.send("D", order("b", 1))
    await wait_for(
        lambda: sum(each.msg_type == "8" for each in reports) == 2 and len(seller.messages) == 3,
        "both have traded",
        30,
    )
    await seller.client.stop()
    await buyer.stop()
    return seller.messages
