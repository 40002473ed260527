"""Only web gateways reach the routes of the post-trade process."""

import contextlib
from types import SimpleNamespace

import pytest

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.file import parse, resolved
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.folders.certificates import make_certificates
from replicated_exchange.exchange.wiring.posttrade_parts import gateway_port
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.tokens import Tokens, read_or_make_key
from replicated_exchange.gateway.web.post_trade import NotServed, PostTrade
from replicated_exchange.oms.queries.standing import web_gateways
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal


async def echo(request):
    if "refuse" in request.query:
        raise Refusal(int(request.query["refuse"]), "a sentence")
    return web.Response(body=await request.read())


@contextlib.asynccontextmanager
async def served(folder, **tables):
    addresses = {
        "web": ["127.0.0.1:8080"],
        "web_http": ["127.0.0.1:8091"],
        "posttrade": "127.0.0.1:8095",
        "posttrade_web": f"127.0.0.1:{free_port()}",
    }
    config = resolved({"addresses": addresses, **tables}, folder)
    config.data_dir.mkdir()
    if tables:
        make_certificates(folder / "tls", list(settings.certificate_names(config).values()))
    routes = [PortRoute(Caller.WEB_GATEWAY, web.post("/echo", echo))]
    port = gateway_port(config, config.process(POST_TRADE), routes)
    await port.start()
    try:
        yield config, settings.web_gateway_settings(config, 1)
    finally:
        await port.close()


async def ask(link, key="", path="/echo", **query):
    client = PostTrade(link, key)
    try:
        return await client.call("POST", path, query, {"user": "ann"})
    except NotServed:
        return "not served"
    except ApiError as error:
        return error.code, error.detail == "a sentence"
    finally:
        await client.close()


async def test_without_tls_the_key_of_the_gateways_admits(tmp_path):
    async with served(tmp_path) as (_, gateway):
        link, key = gateway.post_trade, Tokens(read_or_make_key(gateway.token_key)).post_trade_key
        assert await ask(link, key) == b'{"user":"ann"}'
        assert await ask(link, key[::-1]) == await ask(link) == (Code.NO_POST_TRADE, False)
        assert await ask(link, key, refuse="400") == (Code.INVALID_FIELD, True)
        assert await ask(link, key, refuse="404") == (Code.NOT_FOUND, True)
        assert await ask(link, key, "/other") == await ask(None) == "not served"
    assert await ask(link, key) == (Code.NO_POST_TRADE, False)


async def test_with_tls_only_the_certificate_of_a_web_gateway_admits(tmp_path):
    async with served(tmp_path, tls={"authority": "tls/ca.pem"}) as (config, gateway):
        link = gateway.post_trade
        assert await ask(link) == b'{"user":"ann"}'
        for other in (settings.client_tls(config, "marketdata"), None):
            assert await ask(link._replace(tls=other)) == (Code.NO_POST_TRADE, False)
        assert await ask(link._replace(name_in_certificate="node-1")) == (Code.NO_POST_TRADE, False)


async def test_with_roles_a_revoked_gateway_is_refused(tmp_path, monkeypatch):
    state = SimpleNamespace(roles=None)

    async def ask_nodes(reader, question, *values):
        if state.roles is None:
            raise TimeoutError
        return None, web_gateways(state, *values)

    monkeypatch.setattr("replicated_exchange.cluster.reader.EventReader.ask", ask_nodes)
    monkeypatch.setattr("replicated_exchange.posttrade.gateway_roles.FRESH_S", 0)
    async with served(tmp_path, tls={"authority": "tls/ca.pem", "roles": True}) as (_, gateway):
        for grant, is_admitted in (
            (None, False),  # the nodes have never answered
            (("web", ()), True),
            (None, True),
            (("nobody", ()), False),
            (("gateway", ("CLIENT1",)), False),
            (("gateway", ("*",)), True),
        ):
            state.roles = grant and {"web-1": grant}
            assert isinstance(await ask(gateway.post_trade), bytes) == is_admitted, grant


@pytest.mark.parametrize(("tls", "count"), [({}, 1), ({"authority": "ca.pem"}, 0)])
def test_the_port_is_unsafe_on_a_network_without_tls(tls, count):
    addresses = {"posttrade": "127.0.0.1:8095", "posttrade_web": "10.0.0.1:8096"}
    found = findings(parse({"addresses": addresses, "tls": tls}), ["posttrade"])
    assert sum(each.is_unsafe and "posttrade_web" in each.text for each in found) == count
