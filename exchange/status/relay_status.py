"""Asks the relays of a partition, for `exchange status`, `top` and `doctor`."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import RELAY, Process
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json

if TYPE_CHECKING:
    from replicated_exchange.gateway.relay.problems import RelayStatus

_TIMEOUT_S: Final = 1.0


async def relay_statuses(config: Config) -> dict[str, RelayStatus | None]:
    """/status of each relay by its full name; None if it does not answer."""

    async def ask(relay: Process) -> tuple[str, RelayStatus | None]:
        status = None
        with suppress(*CONNECT_ERRORS, ValueError):
            status = await get_json(relay.http, "/status", _TIMEOUT_S)
        return config.full_name(relay.name), status

    return dict(await asyncio.gather(*map(ask, config.processes(RELAY))))
