"""The profile `traders`, added to containers that have started without it."""

from __future__ import annotations

import asyncio
import os

import pytest
from containers import Containers, engine_is_there
from support.traders_lab import books_trade, open_orders

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.connections.http_client import leader_of, node_statuses
from replicated_exchange.exchange.folders.new_folder import SAMPLE_PRICES
from replicated_exchange.harness.local import LocalExchangeError, wait_for

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(not engine_is_there(), reason="no Docker engine answers"),
]

BOOKS = Address("127.0.0.1", 8081)
NODE_HTTP = {number: Address("127.0.0.1", 7200 + number) for number in (1, 2, 3)}


async def leader() -> int | None:
    return leader_of(await node_statuses(NODE_HTTP))


async def books_are_empty() -> bool:
    return await open_orders(BOOKS) == 0


async def story(containers: Containers) -> None:
    containers.start_traders()
    await books_trade(BOOKS, SAMPLE_PRICES, timeout_s=120.0)
    containers.kill(f"node{await wait_for(leader, 'a node leads', 60.0, poll_s=0.2)}")
    await books_trade(BOOKS, SAMPLE_PRICES, timeout_s=120.0)
    containers.kill("traders")
    assert await open_orders(BOOKS) > 0
    containers.start_again("traders")
    await books_trade(BOOKS, SAMPLE_PRICES, timeout_s=120.0)
    containers.stop("traders")
    await wait_for(books_are_empty, "the traders' orders are canceled", 30.0, poll_s=0.2)


def test_the_traders_make_a_market_through_a_leader_kill_and_their_own() -> None:
    containers = Containers(f"exchange-traders-{os.getpid()}")
    try:
        containers.up()
        asyncio.run(story(containers))
    except LocalExchangeError as error:
        raise AssertionError(f"{error}\n{containers.logs()}") from error
    finally:
        containers.down()
