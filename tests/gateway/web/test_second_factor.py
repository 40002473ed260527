"""Second factors and rate classes on an exchange with TLS roles, two web gateways and an operations
page. The last test takes its majority away, and restores it."""

from __future__ import annotations

import asyncio
from base64 import b32decode
from hashlib import sha256

import pytest
from support.embedded import entered
from support.operations_lab import ADDRESS, OperationsLab
from support.web_lab import TWO_GATEWAYS, web_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.login.codes import code_at
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind

pytestmark = pytest.mark.embedded


SETTINGS = TWO_GATEWAYS | ADDRESS | {
    "risk.enabled": "true",
    "login.second_factor_roles": '["operator"]',
    "login.second_factor_above_equity": "500_000_000",
}  # fmt: skip
CLASSES = """
[[rate_classes]]
name = "slow"
roles = ["viewer"]
requests_per_minute = 1
burst = 40
[[rate_classes]]
name = "fast"
burst = 5000
"""
PATH = "/v1/second-factor"
ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": 90}


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    context = web_lab(tmp_path_factory.mktemp("factors"), SETTINGS, tls=True, more=CLASSES)
    with entered(embedded_loop, context) as web:
        yield OperationsLab(web, {})


class Person:
    """A user with a browser and an authenticator."""

    def __init__(self, lab, name, password, url=""):
        self.lab, self.name, self.password, self.url = lab, name, password, url or lab.web.url("")
        self.cookie, self.secret, self.step, self.recovery = "", b"", 0, []

    async def ask(self, method, path, body=None, url=""):
        """Send a request, at another gateway once that has seen as much as the usual one."""
        headers = {"Cookie": self.cookie, "Origin": url or self.url}
        if url:
            seen = await self.lab.web.ask(None, "GET", "/v1/login/options")
            headers["Exchange-Sequence"] = seen.headers["Exchange-Sequence"]
        request = self.lab.web.http.request
        async with request(method, (url or self.url) + path, json=body, headers=headers) as answer:
            self.cookie = answer.headers.get("Set-Cookie", self.cookie).partition(";")[0]
            return answer.status, await answer.json(content_type=None)

    async def log_in(self, code="", url="", password=""):
        login = {"user": self.name, "password": password or self.password, "code": code}
        return await self.ask("POST", "/v1/login", login, url)

    def next_code(self):
        self.step = max(self.step + 1, int(system.time()) // 30)
        return code_at(self.secret, self.step)

    async def enrol(self, **proof):
        status, offer = await self.ask("POST", f"{PATH}/enrolment", proof)
        assert status == 200, offer
        self.secret, self.step = b32decode(offer["secret"]), 0
        first = {"ticket": offer["ticket"], "code": self.next_code()}
        status, answer = await self.ask("POST", PATH, first)
        assert status == 200, answer
        self.recovery = answer["recoveryCodes"]
        return first


async def enrolled(lab, name):
    person = Person(lab, name, (await lab.web.add_user(name)).password)
    await person.log_in()
    await person.enrol()
    return person


async def operator(lab, name):
    password = (await lab.web.verb("users", "add", name, "--role", "operator"))["password"]
    person = Person(lab, name, password, lab.url)

    async def is_known():
        return (await person.log_in())[0] == 200

    await wait_for(is_known, f"the page knows {name}", 30, poll_s=0.5)
    return person


def code_of(answer):
    return answer[1]["code"]


async def test_a_code_works_once_in_all_gateways_and_every_refusal_is_the_same(lab):
    key, second = await lab.web.add_user("ann"), lab.web.url("", 2)
    ann, earlier = (Person(lab, "ann", key.password) for _ in range(2))
    for browser in (ann, earlier):
        assert "pending" not in (await browser.log_in())[1]
    first = await ann.enrol()
    assert (len(ann.recovery), (await earlier.ask("GET", "/v1/me"))[0]) == (10, 401)
    assert code_of(await ann.ask("POST", PATH, first)) == Code.WRONG_CODE

    code = ann.next_code()
    refusals = [
        await ann.log_in(),
        await ann.log_in(code, password="wrong"),
        await Person(lab, "nobody", "wrong").log_in(code),
    ]
    for each in (code, ann.recovery[0]):
        both = await asyncio.gather(ann.log_in(each), ann.log_in(each, second))
        assert sorted(status for status, _ in both) == [200, 401]
        refusals.append(max(both))
    assert refusals == [refusals[0]] * 5
    assert (await ann.ask("GET", PATH))[1]["recoveryCodes"] == 9

    assert (await lab.web.ask(key, "POST", "/v1/orders", ORDER)).status == 201
    assert (await lab.web.ask(key, "POST", f"{PATH}/enrolment", {})).status == 403
    change = {"password": key.password, "newPassword": "a way around the code"}
    assert (await lab.web.ask(key, "POST", "/v1/password", change)).status == 403


async def test_each_change_of_a_factor_takes_a_code(lab):
    bob = await enrolled(lab, "bob")
    for path in ("enrolment", "recovery-codes", "removal"):
        assert code_of(await bob.ask("POST", f"{PATH}/{path}", {"code": ""})) == Code.WRONG_CODE
    old = bob.recovery
    await bob.enrol(code=old[0])
    assert (await bob.log_in(old[1]))[0] == 401
    _, new = await bob.ask("POST", f"{PATH}/recovery-codes", {"code": bob.recovery[0]})
    assert (await bob.log_in(bob.recovery[1]))[0] == 401
    assert (await bob.ask("POST", f"{PATH}/removal", {"code": new["recoveryCodes"][0]}))[0] == 204
    assert (await bob.log_in())[0] == 200


async def test_a_large_account_can_only_enrol_and_an_operator_resets_its_factor(lab):
    key = await lab.web.add_user("rita", "ACC2")
    rita = Person(lab, "rita", key.password)
    assert "pending" not in (await rita.log_in())[1]
    await lab.web.act((CommandKind.ADJUST_CASH, "ACC2", 500_000_000_0000, "", True))  # with force
    assert (await rita.log_in())[1]["pending"] == "enrolment"
    for request in (
        ("POST", "/v1/orders", ORDER),
        ("GET", "/v1/stream"),
        ("GET", "/v2/account"),
    ):
        assert code_of(await rita.ask(*request)) == Code.LOGIN_PENDING
    await rita.enrol()
    assert (await rita.ask("POST", "/v1/orders", ORDER))[0] == 201
    removal = await rita.ask("POST", f"{PATH}/removal", {"code": rita.recovery[0]})
    assert code_of(removal) == Code.NOT_ALLOWED

    olga, reset = await operator(lab, "olga"), {"user": "rita", "reason": "lost her phone"}
    assert code_of(await olga.ask("GET", "/v1/overview")) == Code.LOGIN_PENDING
    assert code_of(await olga.ask("POST", "/v1/factor-resets", reset)) == Code.LOGIN_PENDING
    await olga.enrol()
    assert [(await olga.log_in(code))[0] for code in ("", olga.next_code())] == [401, 200]
    assert (await olga.ask("POST", "/v1/factor-resets", reset | {"user": "olga"}))[0] == 403
    assert (await olga.ask("POST", "/v1/factor-resets", reset))[0] == 200

    async def is_logged_out():
        return (await rita.ask("GET", "/v1/me"))[0] == 401

    await wait_for(is_logged_out, "the gateway has the reset", 30)
    assert (await rita.log_in())[1]["pending"] == "enrolment"
    users = {row["name"]: row for row in await lab.web.verb("users", "list")}
    assert (users["olga"]["recovery_codes"], "second_factor" in users["rita"]) == (10, False)


async def test_a_user_has_the_limit_of_its_class_or_else_of_its_role(lab):
    async def limit(key):
        return int((await lab.web.ask(key, "GET", "/v1/me")).headers["X-RateLimit-Limit"])

    tom, vic = await lab.web.add_user("tom"), await lab.web.add_user("vic", role="viewer")
    assert [await limit(tom), await limit(vic)] == [100, 40]
    assert 429 in [(await lab.web.ask(vic, "GET", "/v1/me")).status for _ in range(50)]
    await lab.web.verb("users", "class", "vic", "fast")

    async def is_fast():
        return await limit(vic) == 5000

    await wait_for(is_fast, "the gateway has the class", 30)
    assert (await lab.web.ask(vic, "GET", "/v1/me")).status == 200


async def test_an_outage_shows_no_right_password_and_a_restore_revives_no_code(lab, tmp_path):
    web, kim = lab.web, await enrolled(lab, "kim")
    await web.verb("backup", str(tmp_path / "backup"))
    used = [kim.next_code(), kim.recovery[0]]
    assert [(await kim.log_in(code))[0] for code in used] == [200, 200]

    for node in ("node-1", "node-2"):
        await web.exchange.kill(node)
    wrong_password = await kim.log_in(kim.recovery[1], password="wrong")
    assert wrong_password[0] == 401
    assert [await kim.log_in(code) for code in ("", used[0])] == [wrong_password] * 2

    await web.exchange.stop()
    data = web.exchange.config.data_dir
    key = (data / "web-factors.key").read_bytes()
    stored = b"".join(
        path.read_bytes()
        for folder in (data / "node-3", data / "log", tmp_path / "backup")
        for path in folder.rglob("*")
        if path.is_file()
    )
    plain = kim.recovery[1].replace("-", "").encode()
    assert sha256(plain).digest() in stored
    for secret in (kim.secret, plain, kim.recovery[1].encode(), key.strip()):
        assert secret not in stored

    for folder in (*data.glob("node-*"), *data.glob("gateway-*")):
        folder.rename(tmp_path / folder.name)
    await web.verb("restore", str(tmp_path / "backup"), "--yes")
    await web.exchange.start()
    assert [(await kim.log_in(code))[0] for code in ("", *used)] == [401] * 3
    assert (data / "web-factors.key").read_bytes() == key
    await web.verb("users", "reset-factor", "kim")

    async def logs_in():
        return (await kim.log_in(url=web.url("", 2)))[0] == 200

    await wait_for(logs_in, "the gateway has the reset", 30, poll_s=0.5)
