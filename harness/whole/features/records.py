"""The reporting store, its reports, and the ledger."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import replace
from typing import Any

from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.connections.serving_records import of_serving
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.registry import after_rounds, tally, view
from replicated_exchange.harness.whole.store_rows import rows_and_expected
from replicated_exchange.harness.whole.truth import BUY
from replicated_exchange.harness.whole.world import World
from replicated_exchange.oms import events as e
from replicated_exchange.oms.events.table import decode
from replicated_exchange.posttrade.store.connect import NoStore, read_store


def _query(world: World, sql: str) -> list[Any]:
    with read_store(store_location(of_serving(world.config))) as store:
        return list(store.rows(sql))


@view
async def the_store(world: World) -> Rows:
    """That of each post-trade process. It may be behind, or not exist yet."""
    seen, expected = list[Any](), list[Any]()
    for process in world.config.processes(POST_TRADE):
        location = store_location(replace(world.config, of_spare=process.is_spare))
        try:
            found, wanted = rows_and_expected(location, world.events)
        except NoStore as error:
            raise ConnectionError(str(error)) from error
        seen += found
        expected += wanted
    return seen, expected


@view
async def the_report_of_trades(world: World) -> Rows:
    rows = json.loads(await world.operate("report trades --from 2027-01-01 --all --json"))["trades"]
    truth = world.truth
    return sorted((row["match_number"], row["symbol"], row["quantity"]) for row in rows), sorted(
        (number, event.symbol, event.last_qty)
        for number, (*_, event) in truth.trades.items()
        if number not in truth.busted
    )


@view
async def the_ledger(world: World) -> Rows:
    """The books of an account sum to the cash and the shares that the events have moved."""
    moved: Counter[tuple[str, str]] = Counter()
    for *_, values in world.events:
        event = decode(values)
        if isinstance(event, e.AccountBooked) and not isinstance(event, e.BookingReported):
            moved[event.account, ""] += event.amount
            moved[event.account, event.symbol] += event.quantity
        elif isinstance(event, e.OrderExecuted | e.OrderExecutedAway | e.ExecutionBusted):
            sign = -1 if isinstance(event, e.ExecutionBusted) else 1
            shares = event.last_qty if event.side == BUY else -event.last_qty
            moved[event.account, ""] -= sign * (shares * event.last_price + event.fee)
            moved[event.account, event.symbol] += sign * shares
    own = "kind < 20 AND kind <> 9"  # the books of accounts, without accrued penalties
    sums = f"SELECT account, asset, sum(amount) FROM clearing_balances WHERE {own} GROUP BY 1, 2"
    accounts = world.config.by_name("accounts")
    seen = sorted(row for row in _query(world, sums) if row[2] and row[0] in accounts)
    return seen, sorted((*key, amount) for key, amount in moved.items() if amount)


@after_rounds
async def check_the_ledger(world: World) -> None:
    """Its own invariants, and its comparison at the last close."""
    await world.operate("clearing check")


@tally
def settlement(world: World) -> dict[str, int]:
    ((runs, trades),) = _query(world, "SELECT count(*), sum(trades) FROM clearing_runs")
    return {"settlement runs": runs, "settled trades": trades or 0}
