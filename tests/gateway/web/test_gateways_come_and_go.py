"""Web gateways are added and removed while orders flow."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
import sys
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from support.operations_lab import operations_lab
from support.web_flow import Flow
from support.web_lab import TWO_GATEWAYS, close_code, log_in, page, web_lab

from replicated_exchange import AsyncTrader
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import WEB
from replicated_exchange.exchange.connections.http_client import readiness
from replicated_exchange.exchange.supervision.lifecycle import own_pids
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_POST_TRADE, new_local_exchange, wait_for

ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "90.00"}
BUSY = TWO_GATEWAYS | {"web.burst": "100000"}


def write(config, **values):
    """Change keys of exchange.toml, as an operator does."""
    text = config.source.read_text()
    for key, value in values.items():
        text, count = re.subn(f"(?m)^{key} = .*", f"{key} = {json.dumps(value)}", text)
        assert count == 1, key
    config.source.write_text(text)


def list_gateways(config, *numbers):
    """Leave only these places of the two gateways in the file."""
    base = config.base_port
    write(
        config,
        **{
            key: [f"127.0.0.1:{config.addresses_of(key)[n - 1].port - base}" for n in numbers]
            for key in WEB.ports
        },
    )


@pytest.mark.embedded
async def test_a_new_gateway_takes_over_the_clients_of_one_that_leaves(tmp_path):
    changes = BUSY | WITH_POST_TRADE | {"web.removed_gateways": "[2]"}
    changes["notifications.webhook_hosts"] = '["hooks.example.com"]'
    async with operations_lab(tmp_path, changes, tls=True) as operations:
        lab, exchange = operations.web, operations.web.exchange
        ann = await lab.add_user("ann")
        cookie = await log_in(lab, ann)
        assert "web-2" not in await lab.verb("access", "list")
        urls = [lab.url("", 1), lab.url("", 2)]
        async with AsyncTrader(urls, ann.key_id, ann.secret, **_trust(exchange.config)) as trader:
            flow = Flow(trader)
            await flow.some_more()
            write(exchange.config, removed_gateways=[1])
            await lab.verb("config", "apply")
            await exchange.start_only("gateway-web-2")
            await exchange.terminate("gateway-web-1")
            await flow.check()

        # The login holds, the post-trade process admits the gateway, and it has the earlier events.
        headers = page(lab, cookie, 2)
        answer = await lab.ask(None, "GET", "/v1/notifications", gateway=2, headers=headers)
        assert answer.status == 200, answer.body
        async with lab.http.ws_connect(lab.url("/v1/stream", 2), headers=headers) as socket:
            await socket.send_json({"action": "subscribe", "orders": {"after": 0}})
            while (message := await socket.receive_json())["type"] != "ORDER_UPDATE":
                pass
            assert message["orderId"] == flow.updates[0]
        await asyncio.sleep(2.5)
        shown = {each["name"] for each in (await operations.overview())["processes"]}
        assert shown & {"gateway-web-1", "gateway-web-2"} == {"gateway-web-2"}


def _trust(config):
    return {} if config.web.tls_certificate is None else {"tls": config.tls.authority}


@pytest.mark.embedded
async def test_a_gateway_that_leaves_is_not_ready_and_then_answers_what_it_has(tmp_path):
    async with web_lab(tmp_path, BUSY | {"web.drain_s": "1"}) as lab:
        exchange, ann = lab.exchange, await lab.add_user("ann")
        streams = [
            await lab.http.ws_connect(lab.url(path), headers=ann.headers)
            for path in ("/v1/stream", "/stream", "/v2/iex")
        ]
        for socket in streams[1:]:
            await socket.send_json({"action": "auth", "key": ann.key_id, "secret": ann.secret})
        codes = asyncio.gather(*map(close_code, streams))

        async def orders():
            """A client that never repeats a request. Each has an answer, or was never sent."""
            answers = []
            try:
                while True:
                    answers.append(await lab.ask(ann, "POST", "/v1/orders", ORDER))
                    await asyncio.sleep(0.03)
            except aiohttp.ClientConnectorError:
                return answers

        clients = asyncio.gather(orders(), orders())
        stopping = asyncio.create_task(exchange.terminate("gateway-web-1"))
        await asyncio.sleep(0.5)
        monitoring = exchange.config.addresses.web_http[0]
        assert "stopping" in (await readiness(monitoring, has_https=False)).reason
        assert await lab.listens()
        await asyncio.sleep(0.4)
        await exchange.kill(f"node-{(await exchange.leading_node()).node_id}")
        await stopping
        answers = [each for some in await clients for each in some]
        assert {each.status for each in answers} <= {201, 503}
        assert await codes == [1001] * 3
        await exchange.settle()
        listed = await lab.ask(ann, "GET", "/v1/orders?limit=500", gateway=2)
        accepted = {each.body["orderId"] for each in answers if each.status == 201}
        assert {each["orderId"] for each in listed.body["orders"]} == accepted


@pytest.mark.embedded
async def test_a_new_gateway_on_another_machine_starts_only_with_the_same_keys(tmp_path):
    async with web_lab(tmp_path, TWO_GATEWAYS) as lab:
        exchange, data = lab.exchange, lab.exchange.config.data_dir
        cookie = await log_in(lab, await lab.add_user("ann"))
        (data / "web-factors.key").write_text("ab" * 32)
        await exchange.terminate("gateway-web-2")
        elsewhere = replace(exchange.config, data_dir=tmp_path / "machine")
        (elsewhere.data_dir / "log").mkdir(parents=True)
        for missing in ("web-logins.key", "web-factors.key"):
            exchange.spawn("gateway-web-2", elsewhere)
            problem = str(await exchange.failure_of("gateway-web-2"))
            assert f"gateway-web-1 has another {missing}" in problem
            shutil.copy(data / missing, elsewhere.data_dir)
        exchange.spawn("gateway-web-2", elsewhere)
        await wait_for(lambda: lab.listens(2), "it serves", 30)
        me = await lab.ask(None, "GET", "/v1/me", gateway=2, headers=page(lab, cookie, 2))
        assert me.status == 200


def test_a_removed_gateway_must_have_a_place_and_cannot_be_started(tmp_path):
    changes = TWO_GATEWAYS | {"web.removed_gateways": "[1]"}
    config = new_local_exchange(tmp_path / "x", changes).config
    assert [each.name for each in config.processes(WEB)] == ["gateway-web-2"]
    with pytest.raises(ConfigError, match="has gateway 1"):
        config.process(WEB, 1)
    write(config, removed_gateways=[3])
    with pytest.raises(ConfigError, match="no gateway 3"):
        load(config.source)


@pytest.mark.long
@pytest.mark.processes
async def test_config_apply_makes_exchange_up_start_and_stop_gateways(tmp_path):
    changes = BUSY | {"web.removed_gateways": "[]"}
    config = new_local_exchange(tmp_path / "x", changes, tls=True).config
    list_gateways(config, 1)
    for each in config.tls.certificates.glob("client-web-2.*"):
        each.unlink()

    async def run(*words):
        line = [sys.executable, "-m", "replicated_exchange", *words, "--config", str(config.source)]
        done = await asyncio.to_thread(
            subprocess.run, line, capture_output=True, text=True, timeout=scaled(120), check=False
        )
        return done.stdout + done.stderr

    async with AsyncExitStack() as stack:
        stack.push_async_callback(run, "down")
        await run("up", "--detach")
        ann = json.loads(await run("users", "add", "ann", "--account", "ACC1", "--json"))
        scheme = "http" if config.web.tls_certificate is None else "https"
        urls = [f"{scheme}://{each}" for each in config.addresses.web]
        trader = AsyncTrader(urls, ann["key_id"], ann["secret"], **_trust(config))
        flow, before = Flow(await stack.enter_async_context(trader)), own_pids(config)

        list_gateways(config, 1, 2)
        assert "added web gateways: gateway-web-2" in await run("config", "apply")
        list_gateways(config, 2)
        assert "Keep the places" in await run("config", "apply")
        list_gateways(config, 1, 2)
        write(config, removed_gateways=[1])
        assert "removed web gateways: gateway-web-1" in await run("config", "apply")
        await flow.check()
        after = own_pids(config)
        del before["gateway-web-1"], after["gateway-web-2"]
        assert before == after
