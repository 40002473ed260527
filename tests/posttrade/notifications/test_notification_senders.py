"""Webhooks and mail, sent to servers of the test on loopback. Names go to a mock resolver."""

import asyncio
import contextlib
import dataclasses
import socket
import ssl
from pathlib import Path

import pytest
from notification_lab import (
    LOOPBACK,
    TOPICS,
    MailServer,
    Office,
    Receiver,
    certificates,
    executed,
    never_answers,
)
from standardwebhooks import Webhook, WebhookVerificationError

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade.notifications.mail import Mailer
from replicated_exchange.posttrade.notifications.outbox import Delivery, Result
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.webhooks import Webhooks

BODY = '{"id": "id", "type": "test", "message": "Hello."}'
NO_TRUST = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


async def post(url, rule, networks=LOOPBACK, tls=NO_TRUST, found=("127.0.0.1",), timeout_s=30):
    def look_up(host):
        if not found:
            raise socket.gaierror("unknown")
        return list(found)

    settings = NotificationSettings((rule,), networks, timeout_s)
    webhooks = Webhooks(settings, tls, look_up)
    try:
        delivery = Delivery("id", "d", "WEBHOOK", url, ("whsec_AAAA",), "test", 0, (1,), (BODY,))
        return await webhooks.send(delivery)
    finally:
        await webhooks.close()


async def test_a_name_leads_only_to_addresses_that_are_allowed():
    async with Receiver().running() as receiver:
        url = f"http://hooks.test:{receiver.port}"
        for options in ({"networks": ()}, {"found": ("127.0.0.1", "127.0.0.2")}):
            assert "not public" in (await post(url, url, **options)).error
        assert "is not found" in (await post(url, url, found=())).error
        assert (await post(url, "other.test")).result is Result.GONE  # no longer allowed
        assert (await post(receiver.url, receiver.url, networks=())).result is Result.GONE
        assert receiver.requests == []
        assert (await post(url, url)).result is Result.SENT
        assert receiver.requests[0][1]["Host"] == f"hooks.test:{receiver.port}"


async def test_answers_are_bounded_and_redirects_are_not_followed():
    async def redirect(request):
        return web.Response(status=307, headers={"Location": "/other"})

    async def busy(request):
        return web.Response(status=429, text="private", headers={"Retry-After": "7"})

    async def long_head(request):
        return web.Response(headers={f"X-{number}": "x" for number in range(100)})

    async def endless(request):
        await (response := web.StreamResponse()).prepare(request)
        while True:
            await response.write(bytes(65_536))
            await asyncio.sleep(0)

    async with Receiver().running() as receiver:
        handlers = (redirect, busy, long_head, endless, never_answers)
        receiver.answers = {f"/{each.__name__}": each for each in handlers} | {"/gone": 410}

        async def to(path, **options):
            return await post(f"{receiver.url}/{path}", receiver.url, **options)

        assert "redirects are not followed" in (await to("redirect")).error
        assert await to("busy") == (Result.RETRY, "the receiver answers with status 429", 7_000)
        assert "not valid HTTP" in (await to("long_head")).error
        assert (await to("endless")).result is Result.SENT
        assert (await to("gone")).result is Result.GONE
        assert "has not answered" in (await to("never_answers", timeout_s=0.05)).error
        assert receiver.got("/other") == []
    assert "no connection" in (await to("away")).error


async def test_https_needs_a_trusted_certificate_with_the_name(tmp_path):
    server, client = certificates(tmp_path)
    async with Receiver().running(server) as receiver:
        right, wrong = (f"https://{name}:{receiver.port}" for name in ("localhost", "hooks.test"))
        assert "certificate" in (await post(right, right)).error
        assert "certificate" in (await post(wrong, wrong, tls=client)).error
        assert (await post(right, right, tls=client)).result is Result.SENT


async def test_signatures_verify_and_a_silent_receiver_delays_no_other(tmp_path):
    receiver = Receiver()
    office = Office(
        tmp_path, webhook_hosts=(receiver.url,), webhook_networks=LOOPBACK, webhook_timeout_s=600
    )
    receiver.answers["/silent"] = never_answers
    office.webhook(f"{receiver.url}/silent")
    old = office.ask("add_destination", "WEBHOOK", f"{receiver.url}/quick", TOPICS)
    new = office.ask("renew_secret", old["destinationId"])
    office.happen(*[executed(name="é\r\n")] * 120)
    with contextlib.closing(office.database):
        async with receiver.running(), office.sending():
            got = await receiver.gets("/quick", count=120)
            assert [each["sequence"] for each in got] == list(range(1, 121))
            assert len(await receiver.gets("/silent")) == 1
        office.now += 25 * 3_600_000
        office.happen(executed())
        assert office.take(old["destinationId"]).secrets == (new["secret"],)
    _, headers, body = next(each for each in receiver.requests if each[0] == "/quick")
    for secret in (old["secret"], new["secret"]):
        assert Webhook(secret).verify(body, headers)["id"] == headers["webhook-id"]
    with pytest.raises(WebhookVerificationError):
        Webhook(new["secret"]).verify(body.replace(b"100.00", b"101.00"), headers)


async def test_mail_needs_starttls_and_the_login_and_keeps_user_text_out_of_headers(tmp_path):
    (tls, trust), server = certificates(tmp_path), MailServer()
    address, sender = Address("127.0.0.1", server.port), "exchange@example.test"
    office = Office(tmp_path, mail_server=address, mail_from=sender, mail_user="exchange")
    box = office.mailbox()
    office.ask("add_alert", "AAPL", "ABOVE", 1, "é\r\n.\r\nBcc: eve@example.test")
    office.happen(executed("X"))
    delivery = office.take(box)

    async def send(password="right", trust=trust, **changes):
        mailer = Mailer(dataclasses.replace(office.settings, **changes), trust, password)
        result = (await mailer.send(delivery)).result
        assert bool(mailer.warning) == (result is Result.SERVER_AWAY)
        return result

    assert await send() is Result.SERVER_AWAY
    async with server.running():
        assert await send(mail_user="") is Result.SERVER_AWAY  # it offers no STARTTLS
    async with server.running(tls):
        assert await send("wrong") is await send(trust=NO_TRUST) is Result.SERVER_AWAY
        for reply, result in (("450 later", Result.RETRY), ("550 unknown user", Result.REFUSED)):
            server.replies["ann@example.test"] = reply
            assert await send() is result
        server.replies.clear()
        assert server.mails == []
        with contextlib.closing(office.database):
            async with office.sending(trust, "right") as dispatcher:
                await wait_for(lambda: dispatcher.facts()["sent_total"], "the mail is sent", 30)
    ((recipients, mail),) = server.mails
    assert (recipients, mail["Bcc"]) == (["ann@example.test"], None)
    assert mail["Subject"] == "Price alert: AAPL"
    assert mail["Message-ID"] == f"<{delivery.id}@example.test>"
    assert "é\\r\\n.\\r\\nBcc:" in mail.get_content()
    async with server.running(tls):
        await Mailer(office.settings, trust, "right", "https://trade.example.com").send(delivery)
    assert server.mails[-1][1].get_content().split()[-1] == "https://trade.example.com/"


async def test_the_receiver_of_the_manual_verifies_and_prints_each_notification_once(
    monkeypatch, capsys
):
    page = (Path(__file__).parents[3] / "docs/connect/notifications.md").read_text()
    program = page.split("```python\n")[1].partition("```")[0]
    servers, port = [], free_port()
    monkeypatch.setenv("WEBHOOK_SECRET", "whsec_AAAA")

    def keep(server):
        servers.append(server)

    monkeypatch.setattr("http.server.HTTPServer.serve_forever", keep)
    exec(program.replace("9000", str(port)), {})  # noqa: S102
    with servers[0] as server:
        for _ in range(2):
            url, serving = f"http://127.0.0.1:{port}", asyncio.to_thread(server.handle_request)
            outcome, _ = await asyncio.gather(post(url, url), serving)
            assert outcome.result is Result.SENT
    assert capsys.readouterr().out == "listening\nHello.\n"
