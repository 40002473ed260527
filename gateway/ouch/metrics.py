"""Prometheus metrics of an OUCH gateway."""

from __future__ import annotations

from typing import Final

from gateway.ouch.order_entry import OuchOrderEntry
from gateway.process import GatewayMetrics, Gauge

_HELP: Final = {
    "connections": "TCP connections accepted",
    "connections_refused": "Connections closed because of the connection limit",
    "logins": "Logins accepted",
    "logins_rejected": "Logins rejected",
    "disconnects": "Session connections that ended, for any reason",
    "messages_in": "OUCH messages received",
    "messages_out": "OUCH messages sequenced, whether or not a client was connected",
    "malformed": "Connections closed because of a malformed packet or message",
    "batches": "Event batches received from the cluster",
    "events": "Events received from the cluster",
    "pauses": "Times that reading from a client paused because too many commands were pending",
}


def new_metrics() -> GatewayMetrics:
    """The metrics of one gateway."""
    return GatewayMetrics("exchange_ouch")


def show(metrics: GatewayMetrics, order_entry: OuchOrderEntry) -> None:
    """Register the gateway's counters and gauges."""
    gauges = {
        "sessions_active": Gauge("Users that are logged in", lambda: order_entry.active_sessions),
        "event_seq": Gauge(
            "Number of the last event that this gateway has processed",
            lambda: order_entry.last_event_seq,
        ),
    }
    metrics.register(order_entry.counters, _HELP, gauges)
