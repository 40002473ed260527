"""Exchanges whose oldest events are gone, as they are for ever once cluster.day_files_bytes is
reached."""

from __future__ import annotations

import shutil
from contextlib import asynccontextmanager

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.local import WITH_WEB
from replicated_exchange.harness.old_events import delete_events
from replicated_exchange.oms.commands import CommandKind, EndDay, SetTradingState
from replicated_exchange.oms.events import TradingState
from support.embedded import embedded_exchange

WITH_PAGES = WITH_WEB | {"addresses.operations": '["127.0.0.1:8090"]'}


async def start_again(local, process, *, is_new):
    """Restart a service, with an empty folder if it `is_new`."""
    await local.terminate(process.name)
    if is_new:
        shutil.rmtree(local.config.data_dir / process.name, ignore_errors=True)
    await local.start_only(process.name)


async def next_day(local):
    """End the trading day, and open all instruments for the next one."""
    await admin.submit_operator_command(
        node_addresses(local.config),
        EndDay(CommandKind.END_DAY),
        SetTradingState(CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""),
        operator=local.config.tls.operator,
        tls=client_tls(local.config),
    )


@asynccontextmanager
async def old_exchange(folder, changes=None, *, kept_days=2, **options):
    """An embedded exchange that has lost its events up to the middle of its second trading day, and
    has started `kept_days` days since. With 0, the start of today is gone too."""
    async with embedded_exchange(folder, changes, **options) as local:
        await next_day(local)
        assert await delete_events(local) > 1
        for _ in range(kept_days):
            await next_day(local)
        yield local
