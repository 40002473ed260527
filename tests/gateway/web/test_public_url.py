"""Pages behind a proxy. The requests have the headers that a plain `proxy_pass` leaves."""

import pytest
from support.embedded import entered
from support.operations_lab import operations_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import PUBLIC_URL
from replicated_exchange.exchange.supervision.announcements import as_sentences
from replicated_exchange.gateway.login.provider import Provider

pytestmark = pytest.mark.embedded

TRADE, OPERATE = "https://trade.example.com", "http://ops.example.com:8000"


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    changes = {
        "web.public_url": '"https://Trade.example.com:443/"',
        "web.trusted_proxies": '["127.0.0.1"]',
        "login.provider_issuer": '"http://127.0.0.1:1"',  # no test asks it
        "login.provider_client_id": '"exchange"',
        "operations.public_url": f'"{OPERATE}"',
    }
    with entered(embedded_loop, operations_lab(tmp_path_factory.mktemp("x"), changes)) as found:
        found.ann = embedded_loop.run(found.web.add_user("ann"))
        yield found


async def log_in(lab, password="", **headers):
    login = {"user": "ann", "password": password or lab.ann.password}
    return await lab.web.ask(None, "POST", "/v1/login", login, headers=headers)


@pytest.mark.parametrize("host", [{}, {"Host": "trade.example.com"}])
async def test_login_and_stream_work_at_the_public_url(lab, host):
    reply = await log_in(lab, Origin=TRADE, **host)
    cookie, *flags = reply.headers["Set-Cookie"].split("; ")
    assert "Secure" in flags
    headers = {"Origin": TRADE, "Cookie": cookie} | host
    async with lab.web.http.ws_connect(lab.web.url("/v1/stream"), headers=headers) as socket:
        await socket.send_json({"action": "subscribe", "orders": {"after": 0}})
        assert (await socket.receive_json())["type"] != "ERROR"


async def test_each_page_has_its_own_public_url(lab):
    login = {"user": "olga", "password": lab.passwords["olga"]}
    own = await lab.ask("", "POST", "/v1/login", login, Origin=OPERATE, Host="ops.example.com")
    assert (own.status, "Secure" in own.headers["Set-Cookie"]) == (200, False)
    other = await lab.ask("", "POST", "/v1/login", login, Origin=TRADE)
    assert (other.status, "operations.public_url" in other.body["detail"]) == (403, True)


async def test_a_refusal_names_the_cause_and_the_setting(lab):
    for headers, cause in [
        ({"Origin": "https://trade.example.com:8443"}, "arrived for '127.0.0.1:"),
        ({"Origin": "http://trade.example.com", "Host": "trade.example.com"}, "does not use HTTPS"),
    ]:
        reply = await log_in(lab, **headers)
        assert reply.status == 403
        for words in (cause, headers["Origin"], f"Open {TRADE}", "web.public_url"):
            assert words in reply.body["detail"]
    assert (await log_in(lab, Origin=lab.web.url(""))).status == 200  # on the machine itself


async def test_wrong_passwords_delay_only_their_client_behind_a_proxy(lab):
    async def seconds(address, password):
        start_s = system.monotonic()
        await log_in(lab, password, **{"X-Forwarded-For": address})
        return system.monotonic() - start_s

    waits = [await seconds("203.0.113.7", "forgotten") for _ in range(6)]
    assert waits[-1] > 1 > await seconds("203.0.113.8", "")


async def test_the_provider_sends_browsers_back_to_the_public_url(lab, monkeypatch):
    async def redirect_uri(provider, flow):
        return flow.redirect_uri

    monkeypatch.setattr(Provider, "authorization_url", redirect_uri)
    for url, page in ((lab.web.url(""), TRADE), (lab.url, OPERATE)):
        async with lab.web.http.get(f"{url}/v1/login/provider", allow_redirects=False) as answer:
            assert answer.headers["Location"] == f"{page}/v1/login/callback"


def test_up_prints_the_public_urls(lab, capsys):
    as_sentences(lab.web.exchange.config, {"event": "ready", "not_ready": []})
    assert {TRADE, OPERATE} <= {*"".join(capsys.readouterr()).split()}


def test_a_public_url_is_kept_as_browsers_write_an_origin():
    for typed, kept in [
        ("", ""),
        ("HTTP://192.168.1.10:8080/", "http://192.168.1.10:8080"),
        ("http://[::1]:80", "http://[::1]"),
        ("https://a.example:80", "https://a.example:80"),
    ]:
        assert PUBLIC_URL.value_of("web.public_url", typed) == kept
    for wrong in ("a.example", "https://a/b", "https://a:0", "https://a:70000", "https://u@a", 1):
        with pytest.raises(ConfigError, match="without a path"):
            PUBLIC_URL.value_of("web.public_url", wrong)
