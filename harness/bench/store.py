"""`exchange dev bench store`: how fast the post-trade process fills a store, and in how much
memory."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.machine.processes import cpu_seconds, resident_bytes
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import Facts, host_facts
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.bench.rig import temporary_folder, with_durability
from replicated_exchange.harness.local import (
    WITH_POST_TRADE,
    LocalExchange,
    LocalExchangeError,
    new_local_exchange,
)
from replicated_exchange.posttrade.store import schema
from replicated_exchange.posttrade.store.connect import read_store
from replicated_exchange.posttrade.store.database import Location

_PER_ENTRY: Final = 100
_POLL_S: Final = 0.1


async def run_store(
    commands: int, accounts: int, postgres: str, password_file: Path | None
) -> Facts:
    """Three nodes get `commands` of so many accounts. Then the process starts and catches up."""
    changes = WITH_POST_TRADE | with_durability("memory") | {"store.postgres": toml_text(postgres)}
    changes["history.enabled"] = "false"
    if password_file is not None:
        changes["store.password_file"] = toml_text(password_file)
    sessions = [f"S{number}" for number in range(accounts)]
    members = "".join(
        f'[[accounts]]\naccount = "A{name}"\nfirm = "F{name}"\ntype = "house"\n'
        f'[[fix_sessions]]\ncomp_id = "{name}"\naccount = "A{name}"\n'
        for name in sessions
    )
    with temporary_folder() as folder:
        exchange = new_local_exchange(folder, changes, more=members)
        config = exchange.config
        try:
            for node_id in config.node_ids:
                await exchange.spawn(f"node-{node_id}")
            await exchange.wait_until_whole()
            say(f"entering {commands:,} commands")
            await fill(config, sessions, commands, _PER_ENTRY)
            await exchange.wait_until_level()
            end = (await EventReader("bench-store", node_addresses(config)).extent()).end
            say(f"storing {end.number:,} events")
            caught_up = await _catch_up(exchange, end.number)
        finally:
            await exchange.stop()
        return {
            "database": "postgres" if postgres else "sqlite",
            "commands": commands,
            "accounts": accounts,
            "events": end.number,
            **caught_up,
            **_contents(store_location(config), end.number),
            "host": host_facts(),
        }


async def _catch_up(exchange: LocalExchange, last_seq: int) -> Facts:
    """The time starts when the process answers. It has then imported its modules."""
    await exchange.spawn(POST_TRADE.name)
    first: tuple[float, float, int] | None = None
    most_bytes = 0
    while True:
        part: Any = (await post_trade_status(exchange.config, last_seq))["parts"].get("store")
        if part and (pid := exchange.pid(POST_TRADE.name)):
            if part["problem"]:
                raise LocalExchangeError(part["problem"])
            now = time.perf_counter(), cpu_seconds(pid), part["event_seq"]
            most_bytes = max(most_bytes, resident_bytes(pid))
            if part["event_seq"] >= last_seq:
                break
            first = first or now
        elif first is not None and exchange.pid(POST_TRADE.name) is None:
            raise LocalExchangeError(f"the process has ended\n{exchange.log_tails()}")
        await asyncio.sleep(_POLL_S)
    if first is None:
        raise LocalExchangeError("the store was complete before it was timed: raise --commands")
    took_s, cpu_s, events = (after - before for before, after in zip(first, now, strict=True))
    return {
        "events_per_s": round(events / took_s),
        "process_cpu_us_per_event": round(1e6 * cpu_s / events, 1),
        "process_most_mb": round(most_bytes / 1e6),
    }


def _contents(location: Location, events: int) -> Facts:
    large = (schema.ORDERS, schema.ORDER_EVENTS, schema.EXECUTIONS, schema.TRADES)
    with read_store(location) as store:
        rows = {
            table.name: count
            for table in large
            for (count,) in store.rows(f"SELECT count(*) FROM {table.name}")
        }
        size_bytes = store.size_bytes()
    is_paired = rows["executions"] == 2 * rows["trades"] > 0
    return {
        "rows": rows | {"all": sum(rows.values())},
        "bytes_per_event": round(size_bytes / events),
        "bytes_per_order": round(size_bytes / rows["orders"]),
        "problems": [] if is_paired else ["the trades do not have two executions each"],
    }
