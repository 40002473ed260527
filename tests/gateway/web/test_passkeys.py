"""Passkeys on an exchange with TLS roles, two web gateways and an operations page. The last test
restores it."""

from __future__ import annotations

import asyncio
import copy
from base64 import b32decode

import pytest
from support.embedded import entered
from support.operations_lab import ADDRESS, OperationsLab
from support.web_lab import TWO_GATEWAYS, web_lab

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.login.codes import code_at
from replicated_exchange.gateway.login.settings import suits_passkeys
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.software_passkey import PRESENT, SoftwarePasskey, text_of
from replicated_exchange.oms.commands import CommandKind

pytestmark = pytest.mark.embedded

TRADE = "https://trade.example.com"
SETTINGS = TWO_GATEWAYS | ADDRESS | {
    "risk.enabled": "true",
    "web.public_url": f'"{TRADE}"',
    "login.passkeys": "true",
    "login.second_factor_roles": '["operator"]',
    "login.second_factor_above_equity": "500_000_000",
}  # fmt: skip
PATH = "/v1/passkeys"


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    context = web_lab(tmp_path_factory.mktemp("passkeys"), SETTINGS, tls=True)
    with entered(embedded_loop, context) as web:
        yield OperationsLab(web, {})


class Browser:
    """That of one user. `key` is the passkey that was added last."""

    def __init__(self, lab, name="", password="", url=""):
        self.lab, self.name, self.password, self.cookie = lab, name, password, ""
        self.url = url or lab.web.url("")
        self.origin = url.replace("127.0.0.1", "localhost") or TRADE

    async def ask(self, method, path, body=None, url=""):
        host = self.origin.partition("://")[2]
        headers = {"Cookie": self.cookie, "Origin": self.origin, "Host": host}
        request = self.lab.web.http.request
        async with request(method, (url or self.url) + path, json=body, headers=headers) as answer:
            self.cookie = answer.headers.get("Set-Cookie", self.cookie).partition(";")[0]
            return answer.status, await answer.json(content_type=None)

    async def post(self, path, url="", **body):
        return await self.ask("POST", path, body, url)

    async def signed(self, key=None):
        return (key or self.key).get((await self.post("/v1/login/challenge"))[1])

    async def by_passkey(self, key=None):
        return await self.post("/v1/login/passkey", passkey=await self.signed(key))

    async def by_password(self, **more):
        return await self.post("/v1/login", user=self.name, password=self.password, **more)

    async def add(self, label="", is_synced=False, **proof):
        status, options = await self.post(f"{PATH}/enrolment", **proof)
        assert status == 200, options
        self.key = SoftwarePasskey(self.origin, is_synced=is_synced)
        status, added = await self.post(PATH, credential=self.key.create(options), label=label)
        assert status == 200, added
        return added

    async def passkeys(self):
        return (await self.ask("GET", PATH))[1]["passkeys"]


async def with_passkey(lab, name, **more):
    browser = Browser(lab, name, (await lab.web.add_user(name)).password)
    await browser.by_password()
    added = await browser.add(**more)
    browser.passkey_id, browser.recovery = added["passkeyId"], added["recoveryCodes"]
    await lab.web.exchange.settle()
    return browser


async def changed(lab, *words):
    answer = await lab.web.verb("users", *words)
    await lab.web.exchange.settle()
    return answer


def code_of(answer):
    return answer[1]["code"]


@pytest.mark.parametrize("is_synced", [False, True])
async def test_an_assertion_works_once_in_all_gateways(lab, is_synced):
    ann, second = (
        await with_passkey(lab, f"ann{is_synced:d}", is_synced=is_synced),
        lab.web.url("", 2),
    )
    earlier, signed = await ann.signed(), await ann.signed()
    both = await asyncio.gather(
        *(ann.post("/v1/login/passkey", url, passkey=signed) for url in ("", second))
    )
    assert sorted(status for status, _ in both) == [200, 401]
    assert code_of(await ann.by_password(passkey=signed)) == Code.WRONG_PASSWORD
    assert code_of(await ann.post("/v1/login/passkey", passkey=earlier)) == Code.WRONG_PASSKEY

    other = Browser(lab)  # gets its challenge at one gateway, and answers at the other
    answer = await other.post("/v1/login/passkey", second, passkey=await other.signed(ann.key))
    assert answer[1]["user"] == ann.name

    # A counter that goes back shows a copy of the key, which is normal only for a synced one.
    ann.key.step = 0
    for ann.key.counter, status in ((9, 200), (8, 200 if is_synced else 401)):
        assert (await ann.by_passkey())[0] == status


async def test_a_user_handle_is_opaque_and_differs_between_exchanges_of_one_host(lab, tmp_path):
    here = await with_passkey(lab, "twin")
    first = here.key
    async with web_lab(tmp_path, SETTINGS) as web:
        there = await with_passkey(OperationsLab(web, {}), "twin")
    await here.add(passkey=await here.signed())
    assert first.rp_id == there.key.rp_id
    assert len({text_of(b"twin"), *(key.user_handle for key in (first, here.key, there.key))}) == 4
    assert [(await here.by_passkey(key))[0] for key in (first, here.key)] == [200, 200]
    first.user_handle = here.key.user_handle
    assert code_of(await here.by_passkey(first)) == Code.WRONG_PASSKEY


async def test_every_refusal_is_the_same_and_delays_nobody(lab):
    bob, plain = await with_passkey(lab, "bob"), await lab.web.add_user("plain")
    refusals = []
    for attribute, value in [
        ("user_handle", text_of(b"nobody")),
        ("user_handle", text_of(b"plain")),
        ("user_handle", text_of(b"\xff")),
        ("user_handle", "é"),
        ("user_handle", None),
        ("id", b"another"),
        ("key", SoftwarePasskey(TRADE).key),
        ("flags", PRESENT),
        ("origin", "https://trade.example.com.example.net"),
        ("rp_id", "example.com"),
    ]:
        setattr(spoiled := copy.copy(bob.key), attribute, value)
        refusals.append(await bob.by_passkey(spoiled))
    for part in ("clientDataJSON", "authenticatorData", "signature"):
        for value in ("", "A", text_of(b"[]")):
            signed = await bob.signed()
            signed["response"][part] = value
            refusals.append(await bob.post("/v1/login/passkey", passkey=signed))
    invented = bob.key.get({"challenge": text_of(bytes(32))})
    refusals.append(await bob.post("/v1/login/passkey", passkey=invented))
    late = await bob.signed()
    await asyncio.sleep(0.1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("replicated_exchange.gateway.login.sealing.system", Later)
        refusals.append(await bob.post("/v1/login/passkey", passkey=late))
    assert code_of(refusals[0]) == Code.WRONG_PASSKEY
    assert refusals == refusals[:1] * len(refusals)
    assert (await bob.post("/v1/login/passkey", passkey=late))[0] == 200

    wrong = await Browser(lab, "plain", plain.password[1:]).by_password()
    assert await bob.by_password() == wrong
    assert (await bob.post("/v1/login/challenge"))[1]["allowCredentials"] == []
    assert (await bob.by_password(passkey=await bob.signed()))[0] == 200


class Later:
    """The clock of tickets, ten minutes from now."""

    @staticmethod
    def time():
        return system.time() + 601


async def test_a_wrong_new_passkey_is_refused_with_its_cause(lab):
    cy = Browser(lab, "cy", (await lab.web.add_user("cy")).password)
    await cy.by_password()
    _, options = await cy.post(f"{PATH}/enrolment")
    assert options["authenticatorSelection"]["residentKey"] == "required"
    key = SoftwarePasskey(TRADE)
    for attribute, value, cause in [
        ("flags", PRESENT, "User verification is required"),
        ("origin", "https://example.net", "Unexpected client data origin"),
        ("public_key", key.public_key | {-2: bytes(31)}, "32 bytes long"),
        ("public_key", {1: 2}, "refused"),
        ("public_key", key.public_key | {9: bytes(2_000)}, "more than 1100 bytes"),
    ]:
        setattr(spoiled := copy.copy(key), attribute, value)
        status, problem = await cy.post(PATH, credential=spoiled.create(options))
        assert (status, cause in problem["detail"]) == (422, True), problem
    good = key.create(options)
    for label in ("a\nb", "\u202eexe", "x" * 61):
        assert (await cy.post(PATH, credential=good, label=label))[0] == 422
    assert await cy.passkeys() == []
    assert [(await cy.post(PATH, credential=good))[0] for _ in range(2)] == [200, 422]

    cy.origin = lab.web.url("").replace("127.0.0.1", "localhost")
    assert f"Open {TRADE}" in (await cy.post("/v1/login/challenge"))[1]["detail"]


async def test_adding_and_removing_take_a_fresh_proof_and_end_other_logins(lab):
    dan, elsewhere = await with_passkey(lab, "dan", label=" <b>Dän</b> "), Browser(lab)
    first, removal = dan.key, f"{PATH}/{dan.passkey_id}/removal"
    stranger = await with_passkey(lab, "stranger")
    await elsewhere.by_passkey(first)
    for path in (f"{PATH}/enrolment", removal):
        for proof in ({}, {"passkey": await stranger.signed()}):
            assert code_of(await dan.post(path, **proof)) == Code.WRONG_CODE
    assert (await stranger.post(removal, passkey=await stranger.signed()))[0] == 404
    assert (await dan.add("key", passkey=await dan.signed()))["recoveryCodes"] == []
    assert (await elsewhere.ask("GET", "/v1/me"))[0] == 401
    assert [each["label"] for each in await dan.passkeys()] == ["<b>Dän</b>", "key"]
    renamed = await dan.ask("PATCH", f"{PATH}/{dan.passkey_id}", {"label": "old"})
    assert renamed[1] == (await dan.passkeys())[0] | {"label": "old"}

    assert (await dan.post(removal, passkey=await dan.signed()))[0] == 204
    assert [(await dan.by_passkey(key))[0] for key in (first, dan.key)] == [401, 200]
    for _ in range(9):
        await dan.add(passkey=await dan.signed())
    assert "remove one first" in (await dan.post(f"{PATH}/enrolment"))[1]["detail"]
    [row] = [each for each in await lab.web.verb("users", "list") if each["name"] == "dan"]
    assert (row["second_factor"], row["passkey_count"]) == ("passkey", 10)
    assert 429 in [(await Browser(lab).by_passkey(dan.key))[0] for _ in range(30)]


async def test_recovery_codes_serve_passkeys_and_an_app_as_long_as_one_is_left(lab):
    eve, factor = await with_passkey(lab, "eve"), "/v1/second-factor"
    assert [(await eve.by_password(code=eve.recovery[0]))[0] for _ in range(2)] == [200, 401]
    renewed = await eve.post(f"{factor}/recovery-codes", passkey=await eve.signed())
    _, offer = await eve.post(f"{factor}/enrolment", code=renewed[1]["recoveryCodes"][0])
    code = code_at(b32decode(offer["secret"]), int(system.time()) // 30)
    recovery = (await eve.post(factor, ticket=offer["ticket"], code=code))[1]["recoveryCodes"]
    assert (await eve.post(f"{factor}/removal", passkey=await eve.signed()))[0] == 204
    assert (await eve.post(f"{PATH}/{eve.passkey_id}/removal", code=recovery[0]))[0] == 204
    shown = (await eve.ask("GET", factor))[1]
    assert (shown["isOn"], shown["recoveryCodes"], (await eve.by_password())[0]) == (False, 0, 200)


async def test_a_passkey_meets_each_demand_for_a_second_factor(lab):
    password = (await changed(lab, "add", "olga", "--role", "operator"))["password"]
    olga = Browser(lab, "olga", password, lab.url)
    rita = Browser(lab, "rita", (await lab.web.add_user("rita", "ACC2")).password)
    await lab.web.verb("accounts", "deposit", "ACC2", "600000000", "--force")
    for person in (olga, rita):
        assert (await person.by_password())[1]["pending"] == "enrolment"
        removal = f"{PATH}/{(await person.add())['passkeyId']}/removal"
        assert not (await person.by_passkey())[1].get("pending")
        refused = await person.post(removal, passkey=await person.signed())
        assert "2FA is required" in refused[1]["detail"]
    rita.key.origin, rita.key.rp_id = olga.origin, "localhost"
    assert code_of(await olga.by_passkey(rita.key)) == Code.WRONG_PASSKEY

    assert (await olga.post("/v1/factor-resets", user="rita", reason="lost"))[0] == 200
    await lab.web.exchange.settle()
    assert (await rita.by_password())[1]["pending"] == "enrolment"
    olga.origin = lab.url
    assert "under the name localhost" in (await olga.post("/v1/login/challenge"))[1]["detail"]


async def test_a_passkey_follows_the_role_the_password_the_link_and_the_revocation(lab):
    fay = await with_passkey(lab, "fay")
    await changed(lab, "role", "fay", "viewer")
    assert (await fay.by_passkey())[1]["role"] == "viewer"

    fay.password = (await changed(lab, "password", "fay"))["password"]
    assert code_of(await fay.by_passkey()) == Code.PASSKEY_NOT_ENOUGH
    assert (await fay.by_password(passkey=await fay.signed()))[0] == 200
    assert (await fay.by_passkey())[0] == 200

    await lab.web.act((CommandKind.LINK_USER, "fay", "https://id.example.com", "7"))
    await lab.web.exchange.settle()
    assert "single sign-on first" in (await fay.by_passkey())[1]["detail"]

    await changed(lab, "revoke", "fay")
    await lab.web.add_user("fay")
    assert code_of(await fay.by_passkey()) == Code.WRONG_PASSKEY


async def test_no_enrolment_starts_before_the_upgrade_is_finished(lab, monkeypatch):
    browser = Browser(lab, "uma", (await lab.web.add_user("uma")).password)
    await browser.by_password()
    query = ClusterClient.query

    async def under_rules_5(self, sink, request, **options):
        answer = await query(self, sink, request, **options)
        return answer | {"active_rules": 5} if request == ("status",) else answer

    monkeypatch.setattr(ClusterClient, "query", under_rules_5)
    status, refusal = await browser.post(f"{PATH}/enrolment")
    assert (status, "upgrade" in refusal["detail"]) == (403, True)


def test_passkeys_need_a_host_name_and_a_protected_connection():
    good = "https://a.example", "https://a.example:8443", "http://localhost:8080"
    bad = "", "http://a.example", "https://10.0.0.1", "http://127.0.0.1:80", "https://[::1]"
    assert [each for each in good + bad if suits_passkeys(each)] == list(good)


async def test_a_restore_revives_no_assertion_and_no_removed_passkey_that_logs_in(lab, tmp_path):
    web, kim = lab.web, await with_passkey(lab, "kim", label="Zebulon", is_synced=True)
    stolen = kim.key
    await kim.add("new", is_synced=True, passkey=await kim.signed())
    await web.verb("backup", str(tmp_path / "backup"))
    used = await kim.signed()
    assert (await kim.post(f"{PATH}/{kim.passkey_id}/removal", passkey=used))[0] == 204

    for node in ("node-1", "node-2"):
        await web.exchange.kill(node)
    assert code_of(await kim.by_passkey(stolen)) == Code.WRONG_PASSKEY
    assert (await kim.by_passkey())[0] == 503
    await web.exchange.stop()
    data = web.exchange.config.data_dir
    files = [each for root in (data, tmp_path) for each in root.rglob("*") if each.is_file()]
    assert not [each for each in files if b"Zebulon" in each.read_bytes()]
    for folder in (*data.glob("node-*"), *data.glob("gateway-*")):
        folder.rename(tmp_path / folder.name)
    await web.verb("restore", str(tmp_path / "backup"), "--yes")
    await web.exchange.start()

    assert code_of(await kim.by_password(passkey=used)) == Code.WRONG_PASSWORD
    assert code_of(await kim.by_passkey(stolen)) == Code.PASSKEY_NOT_ENOUGH

    async def logs_in():
        return (await kim.by_password(passkey=await kim.signed()))[0] == 200

    await wait_for(logs_in, "challenges are later than the restore", 30, poll_s=0.5)
    listed = [(each["label"], each["logsInAlone"]) for each in await kim.passkeys()]
    assert listed == [("Zebulon", False), ("new", True)]
