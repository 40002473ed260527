"""Every route of the web gateway, the operations page and the post-trade process's port, asked by
every role. The routes are those of the running processes, so a new one needs no entry here."""

import asyncio
import json
import re
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from datetime import UTC
from typing import NamedTuple

import pytest
from support.embedded import entered
from support.operations_lab import PEOPLE, operations_lab

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT, TOOL_PREFIX
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.service.user_access import UserAccess
from replicated_exchange.gateway.http.endpoint import DECLARED, Access
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.bus.records import KINDS as KINDS_OF_KAFKA
from replicated_exchange.posttrade.gateway_port import Caller, GatewayPort
from replicated_exchange.protocols.standard_webhooks import secret_of, signed_headers

pytestmark = pytest.mark.embedded

MAY_CALL = {
    Access.PUBLIC: {"nobody", "viewer", "trader", "risk", "operator", "compliance"},
    Access.LOGGING_IN: {"viewer", "trader", "risk", "operator", "compliance"},
    Access.USER: {"viewer", "trader", "risk", "operator", "compliance"},
    Access.VIEWER: {"viewer", "trader", "operator", "compliance"},
    Access.RISK: {"risk"},
    Access.TRADER: {"trader"},
    Access.OPERATOR: {"operator"},
    Access.STAFF: {"operator", "compliance"},
    Access.COMPLIANCE: {"compliance"},
}
OF_STAFF = re.compile(
    r"aml.review|REJECTED for|KYC provider|kyc (set|store|erase)|-payouts|are blocked|alerts relate"
    r"|secret-(reason|delivery|block|group|subject)",
    re.IGNORECASE,
)
OF_COMPLIANCE = re.compile(r"kyc_finding-\d|alerts (close|note)|secret-(closing|note)")
PERSONAL = "Zebulon Quux"
"""No route may have it."""

PARTS = {"name": "ACC1", "account": "ACC1", "symbol": "AAPL", "number": "1"}
QUERIES = {
    "/v1/overview": ["?action=ACC1", "?action=secret", "?action=kyc", "?action=refused"],
    "/v1/accounts": ["?find=ACC"],
    "/v1/trading-status": ["?symbol=AAPL"],
    "/v1/compliance/alerts": ["?status=all"],
}
MEASUREMENTS = re.compile(r"/metrics|/v1/(history|consensus|nodes/1|status|time)|/v2/clock")
"""These routes, and these keys of others, change with the time and with each log entry."""
MOVING = re.compile(r"timestamp|nodes|latency|feed|postTrade|topology|(?i:.*(seq|time).*)|.*_ns")
SOCKETS = r"stream|^/v2/(iex|sip)"
KEY = bytes(32)


class Person(NamedTuple):
    name: str
    role: str
    site: str
    headers: dict[str, str]


class Lab:
    """ACC1 is the suspect, and belongs to FIRM1. `routes` has those of the page and the gateway."""

    def __init__(self, operations, applications, port):
        self.page, self.web, self.port = operations, operations.web, port
        self.urls = {"page": operations.url, "web": self.web.url("")}
        self.applications = {
            site: next(each for each in applications if ("GET", path) in each.get(DECLARED, ()))
            for site, path in (("page", "/v1/overview"), ("web", "/v2/account"))
        }
        self.people = [Person("nobody", "nobody", site, {}) for site in self.urls]

    async def log_in(self):
        for name in ("vera", "olga", "cleo"):
            cookie = (await self.page.log_in(name)).headers["Set-Cookie"].partition(";")[0]
            self.people.append(Person(name, PEOPLE[name], "page", {"Cookie": cookie}))
        for name, account, role, firm in [
            ("ann", "ACC1", "trader", ""),
            ("eve", "ACC1", "viewer", ""),
            ("bob", "ACC2", "trader", ""),
            ("rita", "", "risk", "FIRM1"),
        ]:
            key = await self.web.add_user(name, account, role, firm)
            self.people.append(Person(name, role, "web", key.headers))

    def certificate(self, name):
        config = self.web.exchange.config
        return client_tls(replace(config, tls=replace(config.tls, operator=name)))

    def routes(self, site):
        """Method, path and access, without the files of the pages. The logout comes last."""
        rows = [
            (method, re.sub(r"{(\w+).*?}", lambda part: PARTS.get(part[1], "1"), path), access)
            for (method, path), access in self.applications[site][DECLARED].items()
            if method != "HEAD" and "." not in path and path not in ("/", "/errors", "/reference/")
        ]
        return sorted(rows, key=lambda row: "logout" in row[1])

    async def ask(self, person, method, path):
        url = self.urls[person.site]
        more = {} if method == "GET" else {"json": {}}
        headers = person.headers | {"Origin": url}
        async with self.web.http.request(
            method, url + path, headers=headers, allow_redirects=False, **more
        ) as response:
            return response.status, (await response.read()).decode(errors="replace")

    async def read_all(self, *names):
        """The answer to each GET, by person and path. Without names, everybody asks."""
        await self.web.exchange.settle()
        await asyncio.sleep(3)  # the page keeps an answer of the nodes for two seconds
        return {
            (person.name, person.site, path + query): await self.ask(person, "GET", path + query)
            for person in self.people
            if person.name in names or not names
            for method, path, access in self.routes(person.site)
            if method == "GET" and person.role in MAY_CALL[access]
            for query in ("", *QUERIES.get(path, ()))
        }

    async def sockets(self):
        """Each WebSocket that each person can open, and the task that reads it."""
        found = {}
        for person in (each for each in self.people if each.site == "web"):
            key, secret = person.headers.values() or ("", "")
            for path in (path for _, path, _ in self.routes("web") if re.search(SOCKETS, path)):
                with suppress(aiohttp.WSServerHandshakeError, ConnectionError):
                    url = self.urls["web"] + path
                    socket = await self.web.http.ws_connect(url, headers=person.headers)
                    found[person.name, path] = socket, asyncio.create_task(read_socket(socket))
                    for message in (
                        {"action": "auth", "key": key, "secret": secret},
                        {"action": "listen", "data": {"streams": ["trade_updates"]}},
                        {"action": "subscribe", "orders": {"after": 0}},
                    ):
                        await socket.send_json(message)
        return found

    async def events(self):
        """All events that the nodes give to an operator."""
        events, config = [], self.web.exchange.config
        client = ClusterClient(
            f"{TOOL_PREFIX}test",
            node_addresses(config),
            on_batch=lambda batch: events.extend(event for _, event in batch.events),
            owners=None,
            from_event_seq=FROM_OLDEST_EVENT,
            tls=client_tls(config),
        )
        try:
            await client.start()
            await asyncio.sleep(1)
        finally:
            await client.close()
        return events

    async def plant(self, folder):
        """Start a review in both ways, work on its alert, and leave a change waiting."""
        exchange, verb = self.web.exchange, self.web.verb
        data = {"account": "ACC1", "status": "AML_REVIEW", "name": PERSONAL}
        now = system.now(UTC).isoformat()
        body = json.dumps({"type": "kyc.updated", "timestamp": now, "data": data}).encode()
        headers = signed_headers([KEY], "secret-delivery", int(system.time()), body)
        await self.web.ask(None, "POST", "/v1/kyc/webhook", data=body, headers=headers)
        (folder / "owner.json").write_text(json.dumps({"name": PERSONAL}))
        await verb("kyc", "store", "ACC1", str(folder / "owner.json"))
        await verb("kyc", "set", "ACC3", "aml-review", "--reason", "secret-reason")
        await verb("accounts", "block-payouts", "ACC4", "--note", "secret-block")

        async def alerts():
            return (await verb("alerts", "list", "--rule", "kyc_finding"))["alerts"]

        (alert,) = await wait_for(alerts, "the finding has raised an alert", 30)
        await verb("alerts", "note", alert["id"], "secret-note")
        await verb("alerts", "close", alert["id"], "--reason", "secret-closing")
        await exchange.command("accounts", "withdraw", "ACC1", "50000")  # which is refused
        await exchange.command("kyc", "set", "ACC1", "active", "--reason", "secret-reason")
        await exchange.command("alerts", "relate", "secret-group", "ACC1", "ACC3")
        answer = {"isApproved": False, "reason": "secret-reason"}
        assert (await self.page.ask("olga", "POST", "/v1/changes/2", answer)).status == 200


async def read_socket(socket):
    return [str(message.data) async for message in socket]


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    folder, applications, ports = tmp_path_factory.mktemp("roles"), [], []
    (folder / "kyc.secret").write_text(secret_of(KEY))
    changes = WITH_POST_TRADE | {
        "operations.tls_certificate": '"tls/client-operations.pem"',
        "operations.tls_key": '"tls/client-operations.key"',
        "surveillance.enabled": "true",
        "notifications.webhook_hosts": '["hooks.example.com"]',
        "kyc.webhook_secret_file": '"../kyc.secret"',
        "kyc.mirrors": '["../mirror"]',
    }

    def noting(kind, note):
        make = kind.__init__
        patch.setattr(kind, "__init__", lambda *a, **k: (note(*a), make(*a, **k))[1])

    with pytest.MonkeyPatch.context() as patch:
        noting(HttpServer, lambda _, application, *more: applications.append(application))
        noting(GatewayPort, lambda port, *more: ports.append(port))
        with entered(embedded_loop, operations_lab(folder, changes, tls=True)) as operations:
            found = Lab(operations, applications, ports[-1])
            embedded_loop.run(found.log_in())
            yield found


def test_each_route_declares_its_roles(lab):
    for application in lab.applications.values():
        served = {(each.method, each.resource.canonical) for each in application.router.routes()}
        declared = {(method, re.sub(r":.*}", "}", path)) for method, path in application[DECLARED]}
        assert served == declared
    for method, path, access in lab.routes("page"):
        if path.startswith("/v1/compliance"):
            assert "viewer" not in MAY_CALL[access], path
        assert method == "GET" or access is not Access.VIEWER, path


def has_secret(value):
    return re.search(r"secret-(reason|block|group|closing|note)|AML_REVIEW", str(value))


def without_moving(value):
    if isinstance(value, dict):
        return {key: without_moving(one) for key, one in value.items() if not MOVING.fullmatch(key)}
    return list(map(without_moving, value)) if isinstance(value, list) else value


def lasting(answer):
    status, text = answer
    return status, without_moving(json.loads(text)) if text.startswith(("{", "[")) else text


async def test_no_answer_has_a_secret_or_changes_with_it(lab, tmp_path):
    order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "99.00"}
    ann = next(each for each in lab.people if each.name == "ann")
    await lab.web.ask(None, "POST", "/v1/orders", order, headers=ann.headers)
    sockets = await lab.sockets()
    for state in ("aml-review", "active"):  # which cancels the order
        await lab.web.verb("kyc", "set", "ACC1", state, "--reason", "secret-reason")
    await lab.web.verb("approvals", "require", "2")
    before = await lab.read_all("nobody", "vera", "bob")
    await lab.plant(tmp_path)
    after = await lab.read_all()
    listening = [name for (name, _), (socket, _) in sockets.items() if not socket.closed]
    assert Counter(listening) == dict.fromkeys(("ann", "eve", "bob"), 5)
    await asyncio.gather(*(socket.close() for socket, _ in sockets.values()))
    streamed = str([await reading for _, reading in sockets.values()])

    def read_by(*names):
        return str([answer for (name, *_), answer in after.items() if name in names])

    assert "CANCELLED" in streamed
    assert "canceled" in streamed  # by Alpaca's interface
    unaware = streamed + read_by("nobody", "vera", "ann", "eve", "bob", "rita")
    assert not OF_STAFF.findall(unaware)
    assert not OF_COMPLIANCE.findall(unaware + read_by("olga"))
    assert PERSONAL not in streamed + str(after)
    for word in ("reason", "delivery", "block", "group"):
        assert f"secret-{word}" in read_by("olga")
    for word in ("closing", "note"):
        assert f"secret-{word}" in read_by("cleo")

    for (name, site, path), answer in before.items():
        if not MEASUREMENTS.fullmatch(path):
            assert lasting(after[name, site, path]) == lasting(answer), (name, path)

    # The store, notifications and gateways have no secret that they could pass on.
    data = lab.web.exchange.config.data_dir
    files = {each for each in data.rglob("*") if each.is_file()}
    holders = {each.relative_to(data).parts[0] for each in files if has_secret(each.read_bytes())}
    assert holders == {"node-1", "node-2", "node-3", "surveillance"}
    assert not [each for each in files if PERSONAL.encode() in each.read_bytes()]
    confidential = {each[0] for each in await lab.events() if "secret-" in str(each)}
    assert EventKind.KYC_FINDING_REPORTED in confidential
    assert confidential.isdisjoint(KINDS_OF_KAFKA)
    assert confidential <= UserAccess.operator_kinds  # hidden from gateways and drop copies


async def test_each_route_admits_exactly_the_roles_that_it_declares(lab):
    for person in (each for each in lab.people if each.name != "bob"):
        for method, path, access in lab.routes(person.site):
            status, text = await lab.ask(person, method, path)
            is_unknown = status == 401 and f'"code":{Code.NOT_AUTHENTICATED:d}' in text
            is_refused = is_unknown or (status == 403 and "needs the role" in text)
            assert is_refused == (person.role not in MAY_CALL[access]), (person.name, path, text)
            assert status != 429
            assert person.role in ("operator", "compliance") or not OF_STAFF.search(text)


async def test_each_route_of_the_post_trade_port_admits_only_its_caller(lab):
    config = lab.web.exchange.config
    callers = {
        "web-1": Caller.WEB_GATEWAY,
        "operations": Caller.OPERATOR,
        "md-1": None,
    }
    assert set(lab.port.callers.values()) == set(Caller)
    for name, caller in callers.items():
        tls = lab.certificate(name)
        for resource, declared in lab.port.callers.items():
            path = re.sub(r"{\w+}", "overview", resource.canonical)
            assert declared is Caller.OPERATOR or not path.startswith("/operators/")
            url = f"https://{config.addresses.posttrade_web}{path}"
            method = next(iter(resource)).method
            more = {"ssl": tls, "server_hostname": "client-posttrade", "json": {}}
            async with lab.web.http.request(method, url, **more) as response:
                assert (response.status != 401) == (caller is declared), (name, path)
