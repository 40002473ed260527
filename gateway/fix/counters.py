"""Counters of the FIX gateway and their help texts for Prometheus."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from gateway.fix.session_layer.session import Traffic


@dataclass(slots=True)
class Counters(Traffic):
    """Totals since the start of the process."""

    connections: int = 0
    connections_refused: int = 0
    logons: int = 0
    disconnects: int = 0
    commands: int = 0
    answered_by_gateway: int = 0
    over_limit: int = 0
    batches: int = 0
    events: int = 0
    pauses: int = 0


HELP: Final = {
    "messages_in": "FIX messages received, excluding garbled ones",
    "messages_out": "FIX messages sent for the first time",
    "garbled": "Messages ignored because BodyLength, CheckSum or the first fields were wrong",
    "resent": "Messages sent again, gap fills included",
    "connections": "TCP connections accepted",
    "connections_refused": "Connections closed before a session was found for them",
    "logons": "Sessions opened",
    "disconnects": "Session connections that ended for any reason",
    "commands": "Messages that became commands",
    "answered_by_gateway": "Application messages answered without asking the cluster",
    "over_limit": "Application messages rejected by the rate limit",
    "batches": "Event batches received from the cluster",
    "events": "Events received from the cluster",
    "pauses": "Times that reading from a client paused because too many commands were waiting",
}
