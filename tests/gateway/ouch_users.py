"""The users and the settings of an OUCH gateway, and the messages that it has for a user."""

from __future__ import annotations

from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.ouch.settings import OuchGatewaySettings, OuchUserSettings

ANY_PORT = Address("127.0.0.1", 0)


def users_of(count, **changes):
    """OUCH1 .. with the accounts that FakeCluster gives them."""
    return {
        f"OUCH{n}": OuchUserSettings(username=f"OUCH{n}", account=f"ACC{n}", firm="FIRM", **changes)
        for n in range(1, count + 1)
    }


def ouch_settings(data_dir, users=2, *, bind=ANY_PORT, cancel_on_disconnect=False, **changes):
    """Settings of a gateway; `users` is how many there are."""
    return OuchGatewaySettings(
        bind=bind,
        http_bind=ANY_PORT,
        nodes={},
        data_dir=data_dir,
        users=users_of(users, cancel_on_disconnect=cancel_on_disconnect),
        **changes,
    )


def stream_of(order_entry, username, is_of_today=True):
    """All messages of a user's day as this gateway has numbered them, as packets."""
    session = order_entry.sessions[username]
    stream = session.stream if is_of_today else session.previous_stream
    first, packets = 1, b""
    if stream is None:
        return packets
    while first <= stream.count:
        piece, first = stream.read(first)
        packets += piece
    return packets
