"""An operator's work beside a load: snapshots and backups."""

from __future__ import annotations

import time

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError


async def take_snapshots(exchange: LocalExchange) -> None:
    """Let each node that has not yet taken a snapshot take one, in turn. Raises
    LocalExchangeError."""
    tls = client_tls(exchange.config)
    try:
        for node_id, address in node_addresses(exchange.config).items():
            status = await admin.status(address, node_id=node_id, tls=tls)
            if not (status["snapshots_taken"] or status["snapshot_running"]):
                await admin.take_snapshot(address, node_id, tls=tls)
    except (ValueError, admin.Unreachable) as error:
        raise LocalExchangeError(f"a snapshot has failed: {error}") from error


async def back_up(exchange: LocalExchange) -> float:
    """Run `exchange backup` to the disk of the journals, and return its seconds. Raises
    LocalExchangeError."""
    begun_s = time.monotonic()
    await exchange.run("backup", str(exchange.config.data_dir.with_name("backup")))
    return round(time.monotonic() - begun_s, 1)
