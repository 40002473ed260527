"""Fair access from the file and from the verbs, on a running exchange."""

from __future__ import annotations

import asyncio
from itertools import count

import pytest
from support.web_lab import web_lab

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.fair_access import access_rules, other_rules
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import first_commands
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind

_names = count()


def config_of(tmp_path, keys: str):
    path = tmp_path / "exchange.toml"
    path.write_text(f'[[instruments]]\nsymbol = "AAPL"\n{keys}\n[[instruments]]\nsymbol = "MSFT"\n')
    return load(path)


def test_the_file_gives_a_new_exchange_its_rules(tmp_path):
    config = config_of(tmp_path, "batch_ms = 2")
    assert (CommandKind.SET_ACCESS_RULES, (("AAPL", 0, 2),)) in first_commands(config)
    assert not other_rules(config.instruments, access_rules(config.instruments))
    assert other_rules(config.instruments, [("MSFT", 3, 0)]) == [
        (("AAPL", 0, 2), ("AAPL", 0, 0)),
        (("MSFT", 0, 0), ("MSFT", 3, 0)),
    ]


@pytest.mark.parametrize(
    "keys", ["delay_ms = 3\nbatch_ms = 3", "delay_ms = 1001", "batch_ms = 0.5"]
)
def test_a_wrong_rule_in_the_file_is_refused(tmp_path, keys):
    with pytest.raises(ConfigError, match="_ms"):
        config_of(tmp_path, keys)


async def order(lab, key, side, price="100.00", **more):
    body = {"symbol": "AAPL", "side": side, "quantity": 1, "price": price}
    body |= {"clientOrderId": f"N{next(_names)}", **more}
    return (await lab.ask(key, "POST", "/v1/orders", body)).body


async def trade_through_a_failover(lab):
    exchange = lab.exchange
    ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")
    await lab.verb("fair-access", "set", "AAPL", "--delay-ms", "3")
    await order(lab, bob, "SELL", quantity=1_000)
    for _ in range(20):
        assert (await order(lab, ann, "BUY", timeInForce="IOC"))["status"] == "FILLED"
    (measured,) = (await lab.verb("fair-access", "report"))["instruments"]
    assert (measured["orders"], measured["missed"]) == (20, 0)
    assert measured["wait_min_us"] >= 3_000

    await lab.verb("fair-access", "set", "AAPL", "--batch-ms", "1000")
    (shown,) = (await lab.verb("fair-access", "show"))["instruments"]
    assert shown == {"symbol": "AAPL", "delay_ms": 0, "batch_ms": 1_000, "waiting_orders": 0}

    async def lists_the_rule():
        listed = (await lab.ask(ann, "GET", "/v1/instruments")).body["instruments"]
        return [each["symbol"] for each in listed if each.get("batchMs") == 1_000] == ["AAPL"]

    await wait_for(lists_the_rule, "the gateway's cache of instruments is renewed", 30, 0.5)
    stream, leader = await lab.follow_orders(ann), await exchange.leader()
    answer = asyncio.ensure_future(order(lab, ann, "BUY", clientOrderId="LAST"))
    await stream.next_with(clientOrderId="LAST", event="DELAYED")
    await exchange.kill(f"node-{leader}")
    await stream.next_with(clientOrderId="LAST", event="RELEASED")
    await stream.next_with(clientOrderId="LAST", status="FILLED")
    await answer
    await stream.close()
    await exchange.restart(f"node-{leader}")
    await exchange.wait_until_whole()
    assert (await lab.verb("apply", "--changes"))["changed_fair_access"] == ["AAPL"]
    assert await lab.verb("fair-access", "show") == {"instruments": []}
    assert len(set(filter(None, (await exchange.state_hashes()).values()))) == 1


@pytest.mark.quick
@pytest.mark.embedded
async def test_an_idle_leader_releases_orders_and_so_does_its_successor(tmp_path):
    async with web_lab(tmp_path) as lab:
        await trade_through_a_failover(lab)
