"""Sixty people share one IP address, and their teacher has only the operations page. All limits
have their defaults."""

from __future__ import annotations

import asyncio
import json
import ssl
import unicodedata
from contextlib import AsyncExitStack

import aiohttp
import pytest
from support.course_lab import AT, ORDER, course, new_code
from support.embedded import entered
from support.signup_lab import PASSWORD
from support.web_lab import Key, web_lab

from replicated_exchange.cluster.server.admission.delays import Delays
from replicated_exchange.exchange.folders.certificates import make_certificates
from replicated_exchange.harness.software_passkey import SoftwarePasskey

pytestmark = pytest.mark.embedded


async def test_sixty_students_sign_up_and_start_their_bots(tmp_path, monkeypatch):
    is_over, verdicts = Delays.is_over, set()

    def watched(*values):
        verdicts.add(verdict := is_over(*values))
        return verdict

    monkeypatch.setattr(Delays, "is_over", watched)
    together = asyncio.Barrier(60)

    async def student(number):
        email = f"student{number}@uni.example"
        browser = await stack.enter_async_context(aiohttp.ClientSession(site.url))
        browser.headers["Origin"] = site.url

        async def post(path, status, **body):
            async with browser.post(path, json=body) as answer:
                assert answer.status == status, (path, await answer.text())
                return await answer.json(content_type=None)

        async def load(path):
            async with browser.get(path, raise_for_status=True) as answer:
                return await answer.text()

        await asyncio.gather(*map(load, ("/", "/main.js", "/page.css", "/login.js", "/v1/signup")))
        if number % 6 == 0:
            await post("/v1/signup", 403, email=email, invitation=made["code"][:-1])
        for _ in range(2 if number % 6 == 1 else 1):
            await post("/v1/signup", 202, email=email, invitation=made["code"])
        token = await site.inbox.token(email)
        await post("/v1/signup/confirm", 200, token=token, password=PASSWORD)
        await post("/v1/logout", 204)
        await together.wait()
        if number % 2:
            await post("/v1/login", 401, user=email, password=PASSWORD[1:])
        await post("/v1/login", 200, user=email, password=PASSWORD)
        stream = await stack.enter_async_context(browser.ws_connect("/v1/stream"))
        await stream.send_json({"action": "subscribe", "orders": {"after": 0}})
        key = await post("/v1/keys", 201)
        headers = Key(email, key["keyId"], key["secret"], "").headers
        bot = await stack.enter_async_context(aiohttp.ClientSession(site.url, headers=headers))
        await stack.enter_async_context(bot.ws_connect("/v1/stream"))
        await together.wait()
        async with bot.post("/v1/orders", json=ORDER | {"clientOrderId": "first"}) as placed:
            assert placed.status == 201, await placed.text()
        while '"first"' not in await stream.receive_str():
            pass
        await site.inbox.next_mail(email, "Welcome")
        return email, await load("/v1/ranking")

    lab = course(tmp_path, {"signup.mode": '"invitation"'})
    async with lab as (site, desk), AsyncExitStack() as stack:
        made = await new_code(desk)
        async with asyncio.timeout(600), asyncio.TaskGroup() as room:
            students = [room.create_task(student(number)) for number in range(60)]
        listed = await desk.ask("olga", "GET", f"{AT}/addresses?code_id={made['id']}")
    assert verdicts == {True}, "a login has waited for the typing errors of others"
    rankings = dict(each.result() for each in students)
    assert {each["email"] for each in listed.body["customers"]} == set(rankings)
    for row in listed.body["customers"]:
        ranking = json.loads(text := rankings[row["email"]])
        assert (ranking["total"], ranking["own"]["team"]) == (60, row["alias"])
        assert row["keys"] == 1
        assert "@" not in text
        assert row["user"] not in text.lower()


async def test_sixty_browsers_may_be_in_their_handshakes_at_once(tmp_path):
    make_certificates(tmp_path / "tls", ["localhost"])
    files = {"web.tls_certificate": "localhost.pem", "web.tls_key": "localhost.key"}
    async with web_lab(
        tmp_path, {key: f'"{tmp_path}/tls/{name}"' for key, name in files.items()}
    ) as web:
        address = web.exchange.config.addresses.web[0]
        links = [await asyncio.open_connection(*address) for _ in range(60 * 6)]
        await asyncio.sleep(1)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        try:
            assert not any(reader.at_eof() for reader, _ in links)
            await links[0][1].start_tls(context)
        finally:
            for _, writer in links:
                writer.transport.abort()


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    changes = {
        "login.passkeys": "true",
        "signup.attempts_per_client": "2",
        "access_log.enabled": "true",
    }
    with entered(embedded_loop, course(tmp_path_factory.mktemp("c"), changes, tls=True)) as lab:
        yield lab


async def test_strangers_are_limited_and_the_invited_beside_them_are_not(lab):
    site, desk = lab
    answers = [await site.post("/v1/signup", email=f"{name}@a.example") for name in "aabbbcc"]
    assert [each.status for each in answers] == [202] * 4 + [429] * 3
    assert (await site.post("/v1/signup", email="c@a.example", invitation=" - ")).status == 429
    await site.customer("c@a.example", invitation=(await new_code(desk))["code"])


async def test_only_the_staff_reads_addresses_and_the_access_log_has_it(lab):
    site, desk = lab
    made, email = await new_code(desk), "dora@uni.example"
    user, login = await site.customer(email, invitation=made["code"])
    await site.inbox.next_mail(email, "Welcome")
    path, search = f"{AT}/addresses?code_id={made['id']}", {"email": email.upper()}

    async def shown(name, *request):
        answer = await desk.ask(name, *request)
        rows = answer.body.get("customers", ())
        return answer.status, *((each["user"], each["email"]) for each in rows)

    named, unnamed = (200, (user["user"], email)), (200, (user["user"], None))
    for request in ("GET", path), ("POST", f"{AT}/search", search):
        answers = [await shown(name, *request) for name in ("olga", "cleo", "vera")]
        assert answers == [named, named, (403,)]
    assert await shown("vera", "GET", path.replace("addresses", "customers")) == unnamed
    assert await shown("olga", "POST", f"{AT}/search", {"email": "x@uni.example"}) == (200,)
    assert await shown("olga", "POST", f"{AT}/search", {"email": "dora"}) == (422,)
    await asyncio.sleep(1)
    files = site.exchange.config.data_dir.glob("access*/operations*/*")
    log = "".join(each.read_text() for each in files)
    lines = [each for each in map(json.loads, log.splitlines()) if each.get("path") == path]
    assert [each["user"] for each in lines] == ["olga", "cleo", "vera"]
    assert "dora" not in log.lower()
    assert made["code"] not in log

    other = {"channel": "MAIL", "address": "private@home.example", "topics": ["FILLS"]}
    added = await site.web.ask(None, "POST", "/v1/notifications/destinations", other, headers=login)
    assert added.status == 201, added.body
    assert await shown("olga", "GET", path) == named
    await site.exchange.kill("posttrade")
    assert await shown("olga", "GET", path) == (503,)
    assert await shown("olga", "GET", path.replace("addresses", "customers")) == unnamed
    await site.exchange.restart("posttrade")


async def test_an_address_and_a_password_may_have_an_umlaut(lab):
    site, desk = lab
    (made,) = (await site.web.verb("users", "signup", "invite", "--uses", "2", "--ranking"))[
        "invitations"
    ]
    assert (await desk.ask("vera", "GET", AT)).body["invitations"][-1]["has_ranking"]
    token = await site.token("jo@xn--mller-kva.example", invitation=made["code"])
    for password, status in ("12345678", 422), ("Passwört123", 200):
        done = await site.post("/v1/signup/confirm", token=token, password=password)
        assert done.status == status
    typed = unicodedata.normalize("NFD", "Passwört123")
    assert (await site.post("/v1/login", user="jo@Müller.example", password=typed)).status == 200


async def test_a_passkey_has_the_name_of_the_address_which_is_told_of_it(lab):
    site, desk = lab
    email = "eve@uni.example"
    _, login = await site.customer(email, invitation=(await new_code(desk))["code"])
    await site.inbox.next_mail(email, "Welcome")
    options = (await site.web.ask(None, "POST", "/v1/passkeys/enrolment", {}, headers=login)).body
    assert options["user"]["name"] == email
    body = {"credential": SoftwarePasskey(site.url).create(options)}
    await site.web.ask(None, "POST", "/v1/passkeys", body, headers=login)
    await site.inbox.next_mail(email, "A passkey was added")


@pytest.fixture
def plain_lab(tmp_path, embedded_loop):
    """With certificates, two users whom one operator has added would count as one person."""
    with entered(embedded_loop, course(tmp_path)) as lab:
        yield lab


async def test_a_code_needs_four_eyes_and_its_revocation_two(plain_lab):
    site, desk = plain_lab
    await site.web.verb("approvals", "require", "2")
    made, reason = await new_code(desk), {"reason": "agreed"}

    async def admits():
        asked = await site.post("/v1/signup", email="fay@uni.example", invitation=made["code"])
        return asked.status == 202

    assert not await admits()
    change = f"/v1/changes/{made['change']}"
    assert "--uses 70 --ranking" in str((await desk.ask("otto", "GET", change)).body)
    answer = await desk.ask("otto", "POST", change, reason | {"isApproved": True})
    assert await admits(), answer.body
    for name, status in ("cleo", 403), ("olga", 200):
        ended = await desk.ask(name, "POST", f"{AT}/revocations", reason | {"id": made["id"]})
        assert ended.status == status
    assert not await admits()


async def test_with_partitions_there_are_codes_and_customers_but_no_ranking(tmp_path):
    async with course(tmp_path, partitions=2) as (site, desk):
        terms = {"uses": 2, "reason": "a course"}
        refused = await desk.ask("olga", "POST", f"{AT}/codes", terms | {"ranking": True})
        assert "without a ranking" in refused.body["detail"]
        made = (await desk.ask("olga", "POST", f"{AT}/codes", terms)).body
        await site.customer(email := "gil@uni.example", invitation=made["code"])
        await site.inbox.next_mail(email, "Welcome")
        (row,) = (await desk.ask("olga", "GET", f"{AT}/addresses")).body["customers"]
        assert (row["email"], row["code_id"], row["value"]) == (email, made["id"], None)
        refused = await desk.ask("olga", "GET", f"{AT}/customers?code_id={made['id']}&order=result")
        assert "one partition" in refused.body["detail"]
