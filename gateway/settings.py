"""The settings that all gateways have, built by exchange/config/settings.py."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.server.admission.tls import ListenerTls
from replicated_exchange.cluster.settings import Address, Text

ACCOUNT: Final = Text(12, "ACC1")
CUT_OFF_AFTER_S: Final = 300


@dataclass(frozen=True, kw_only=True)
class ProcessSettings:
    """One gateway of any protocol."""

    bind: Address
    """Where members connect."""
    http_bind: Address
    """Where operators read /metrics and the like."""
    nodes: dict[int, Address]
    """Client protocol addresses of all nodes."""
    data_dir: Path
    """The gateway's own folder."""
    gateway_id: str
    """Its name at the nodes."""
    http_names: tuple[str, ...] = ()
    """Host names that its HTTP servers accept: see cluster/server/known_hosts.py."""
    tls: ListenerTls | None = None
    """None: clients use plain TCP."""
    cut_off_after_s: int = CUT_OFF_AFTER_S
    """See gateway/cut_off.py."""
    waiting: dict[str, Any] = field(default_factory=dict)
    """By name, the clients that are not served in full until they are granted (grants.py)."""
