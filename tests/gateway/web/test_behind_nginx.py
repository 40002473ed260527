"""Both pages behind a real nginx. All settings are those of docs/operate/security.md."""

import json
import re
import ssl
import tomllib
from contextlib import closing
from pathlib import Path

import pytest
from services.servers import Nginx
from support.operations_lab import operations_lab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.deadlines import scaled

pytestmark = [
    pytest.mark.embedded(start=None),
    pytest.mark.services,
    pytest.mark.xdist_group("services"),
]

PAGE = Path(__file__).resolve().parents[3] / "docs/operate/security.md"
TRADE, OPERATE = "trade.example.com", "operations.example.com"
CLIENT = "127.0.0.2"
"""Another address than the proxy's."""


def block(language):
    section = PAGE.read_text().partition("## Behind nginx")[2]
    return re.search(f"```{language}\n(.*?)```", section, re.DOTALL)[1]


async def test_the_guide_serves_logins_orders_and_streams(tmp_path):
    changes = {
        f"{table}.{key}": json.dumps(value)
        for table, keys in tomllib.loads(block("toml")).items()
        for key, value in keys.items()
    }
    async with operations_lab(tmp_path, changes) as lab:
        ann, addresses = await lab.web.add_user("ann"), lab.web.exchange.config.addresses
        site = block("nginx").replace("127.0.0.1:8080", str(addresses.web[0]))
        site = site.replace("127.0.0.1:8090", str(addresses.operations[0]))
        with closing(Nginx(site, [TRADE, OPERATE])) as nginx:
            nginx.start()
            trust = ssl.create_default_context(cafile=nginx.authority)
            async with aiohttp.ClientSession(
                f"https://{nginx.host}:{nginx.port}",
                connector=aiohttp.TCPConnector(ssl=trust, local_addr=(CLIENT, 0), force_close=True),
            ) as http:
                await trade(http, await log_in(http, TRADE, "ann", ann.password))
                await operate(http, await log_in(http, OPERATE, "olga", lab.passwords["olga"]))
        lines = (await lab.web.exchange.output("records", "events", "read")).splitlines()
        events = [json.loads(line)["event"] for line in lines]
        assert [each["source"]["address"] for each in events if "source" in each] == [CLIENT]


async def log_in(http, host, user, password):
    """Return the options with which a browser sends its further requests."""
    headers = {"Host": host, "Origin": f"https://{host}"}
    options = {"headers": headers, "server_hostname": host}
    async with http.get("/", **options) as page:
        assert (page.status, page.content_type) == (200, "text/html")
    async with http.post("/v1/login", json={"user": user, "password": password}, **options) as done:
        assert done.status == 200, await done.text()
        cookie, *flags = done.headers["Set-Cookie"].split("; ")
    assert {"Secure", "HttpOnly", "SameSite=Strict"} <= {*flags}
    # An earlier proxy of the client's own does not decide the recorded address.
    return options | {"headers": headers | {"Cookie": cookie, "X-Forwarded-For": "203.0.113.7"}}


async def trade(http, options):
    order = {"symbol": "AAPL", "side": "BUY", "quantity": 10, "price": "99.00"}
    async with http.ws_connect("/v1/stream", **options) as stream:
        await stream.send_json({"action": "subscribe", "orders": {"after": 0}})
        async with http.post("/v1/orders", json=order | {"clientOrderId": "mine"}, **options) as to:
            assert to.status == 201, await to.text()
        for _ in range(10):
            if '"mine"' in await stream.receive_str(timeout=scaled(20)):
                return
    pytest.fail("the stream has not reported the order")


async def operate(http, options):
    async with http.post("/v1/market", json={"action": "halt", "reason": "x"}, **options) as done:
        assert done.status == 200, await done.text()
    async with http.get("/metrics", **options) as metrics:
        assert metrics.status == 404
