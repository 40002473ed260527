"""Web Push against a stand-in service, and the example that sends SMS."""

import asyncio
import base64
import json
import os
import subprocess
import sys
from functools import partial
from urllib.parse import parse_qs

import pytest
from notification_lab import LOOPBACK, TOPICS, Office, Receiver, executed
from support.markdown import ROOT
from support.push_service import CONTACT, PushService, bytes_of, text_of

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade.gateway_port import Refusal
from replicated_exchange.posttrade.notifications import messages, other_site, push
from replicated_exchange.posttrade.notifications.outbox import Outcome, Result

SENT = Outcome(Result.SENT)


def office_of(folder, service, **more):
    hosts = {"webhook_hosts": (service.url,), "webhook_networks": LOOPBACK}
    return Office(folder, **hosts | {"push_contact": CONTACT, "first_pause_ms": 10} | more)


def add_device(office, service, **changes):
    made = service.subscribe(office.ask("overview")["pushKey"])
    arguments = "PUSH", made["endpoint"], TOPICS, "", made["keys"] | changes
    return office.ask("add_destination", *arguments)["destinationId"]


def content(delivery):
    return json.loads(push.content_of(delivery))


@pytest.mark.quick
@pytest.mark.embedded
async def test_a_device_reads_its_fill_after_the_service_has_failed(tmp_path):
    async with PushService().running() as service:
        office = office_of(tmp_path, service)
        device = add_device(office, service)
        office.happen(executed())
        service.status = 503
        async with office.sending():
            await wait_for(lambda: service.attempts >= 2, "a second attempt", 30)
            service.status = 201
            message = await service.gets("Fill: AAPL")
    assert message["message"] == "ACC1 bought 40 AAPL at 100.00 (order 7, trade 3)."
    assert (message["id"], message["type"]) == (f"{device}_1", "fill.executed")
    assert "secret" not in office.ask("show_destination", device)


@pytest.mark.embedded
@pytest.mark.parametrize("status", [404, 410])
async def test_a_subscription_that_has_ended_is_paused(tmp_path, status):
    async with PushService().running() as service:
        office, service.status = office_of(tmp_path, service), status
        device = add_device(office, service)
        office.happen(executed())
        async with office.sending():
            await wait_for(lambda: office.ask("show_destination", device)["failed"], "a pause", 30)
    found = office.ask("show_destination", device)
    assert (found["status"], found["lastError"], service.attempts) == ("PAUSED", push.ENDED, 1)


@pytest.mark.embedded
async def test_the_reason_of_a_refusal_is_logged_once(tmp_path, caplog):
    async with PushService().running() as service:
        office, service.status = office_of(tmp_path, service), 403
        add_device(office, service)
        office.happen(executed())
        async with office.sending():
            await wait_for(lambda: service.attempts > 2, "three attempts", 600)
    assert caplog.text.count("'BadJwtToken': check that notifications.push_contact") == 1


@pytest.mark.embedded
async def test_a_device_keeps_its_key_at_a_site_that_has_another_one(tmp_path):
    async with PushService().running() as service:
        east, west = (office_of(tmp_path / name, service) for name in ("east", "west"))
        assert east.ask("overview")["pushKey"] != west.ask("overview")["pushKey"]
        add_device(east, service)
        with east.of() as theirs, west.of() as own:
            other_site.prepare(theirs.db), other_site.prepare(own.db)
            copy = other_site.Copy(other_site.changes_of(theirs.db).stamped(1))
            other_site.merge(own.db, own.outbox, copy, is_later=True)
            own.db.execute("UPDATE state SET doubts = 0")
        west.happen(executed())
        async with west.sending():
            assert await service.gets("Fill")


def test_many_fills_ring_once_and_an_alert_does_not_wait_for_them(tmp_path):
    office = office_of(tmp_path, service := PushService())
    device = add_device(office, service)
    office.ask("add_alert", "AAPL", "ABOVE", 130_0000, "\U0001f4c8" * 200)
    office.happen(executed())
    assert content(office.attempt(device, SENT))["title"] == "Fill: AAPL"
    office.happen(*(executed(price=price * 1_0000) for price in range(101, 131)))
    assert content(office.attempt(device, SENT))["title"] == "Price alert: AAPL"
    assert office.take(device) is None
    office.now += 5_000
    many = content(office.attempt(device, SENT))
    assert many["title"] == "Fill (30 notifications)"
    first, *_, last = many["message"].splitlines()
    assert ("at 130.00" in first, last) == (True, "25 more are on the page.")
    assert office.take(device) is None


def test_a_message_fits_its_limit_and_shows_a_void_fill_first(tmp_path):
    office = office_of(tmp_path, service := PushService())
    device = add_device(office, service)
    with office.of() as own:
        own.outbox.add(device, messages.Message(messages.Type.BUST, "1", 1, 1, "Void.", {}))
        for seq in range(2, 9):
            long = messages.Message(messages.Type.FILL, str(seq), seq, 1, '"é\\' * 400, {})
            own.outbox.add(device, long)
    delivery = office.take(device)
    assert len(push.content_of(delivery)) <= 3_993
    assert content(delivery)["message"].startswith("Void.\n")


@pytest.mark.parametrize(
    "keys",
    [
        {"auth": text_of(bytes(15))},
        {"auth": "é" * 22},
        {"p256dh": ""},
        {"p256dh": text_of(b"\4" + bytes(64))},  # not on the curve
        {"p256dh": "not base64!"},
    ],
)
def test_wrong_keys_are_refused_and_nothing_is_stored(tmp_path, keys):
    office = office_of(tmp_path, service := PushService())
    with pytest.raises(Refusal, match="P-256"):
        add_device(office, service, **keys)
    assert office.ask("overview")["destinations"] == []


def test_push_needs_its_contact_and_an_allowed_host(tmp_path):
    office = office_of(tmp_path / "on", PushService())
    assert len(bytes_of(office.ask("overview")["pushKey"])) == 65
    with pytest.raises(Refusal, match="ask its operator to allow it"):
        add_device(office, PushService())
    office = Office(tmp_path / "off")
    assert office.ask("overview").keys().isdisjoint(["pushKey"])
    with pytest.raises(Refusal, match="sends no push messages"):
        office.ask("add_destination", "PUSH", "https://a.test/", TOPICS)
    with pytest.raises(ConfigError, match="must name the push services"):
        parse({"notifications": {"push_contact": CONTACT}})


async def test_the_example_sends_one_sms_for_each_notification(tmp_path):
    async with Receiver().running() as provider:
        port = Receiver().port
        hosts = {"webhook_hosts": (f"http://127.0.0.1:{port}",), "webhook_networks": LOOPBACK}
        office = Office(tmp_path, first_pause_ms=10, **hosts)
        hook = office.ask("add_destination", "WEBHOOK", f"http://127.0.0.1:{port}/", TOPICS)
        secrets = {"WEBHOOK_SECRET": hook["secret"], "SMS_USER": "me", "SMS_PASSWORD": "word"}
        bridge = await asyncio.create_subprocess_exec(
            *(sys.executable, ROOT / "examples/sms_bridge.py", f"{provider.url}/sms", "+1", "+2"),
            f"--port={port}",
            cwd=tmp_path,
            env=os.environ | secrets,
            stdout=subprocess.PIPE,
        )

        async def deliver():
            office.seq = 0  # the same event, and so the same id
            office.happen(executed())
            show = partial(office.ask, "show_destination", hook["destinationId"])
            await wait_for(lambda: not show()["waiting"], "the webhook is answered", 30)

        async def fails_once(request):
            provider.answers.clear()
            raise web.HTTPServiceUnavailable

        try:
            await bridge.stdout.readline()
            provider.answers["/sms"] = fails_once
            async with office.sending():
                await deliver()
                await deliver()
        finally:
            bridge.kill()
            await bridge.wait()
    _, (_, headers, body) = provider.requests
    assert headers["Authorization"] == f"Basic {base64.b64encode(b'me:word').decode()}"
    text = "ACC1 bought 40 AAPL at 100.00 (order 7, trade 3)."
    assert parse_qs(body.decode()) == {"From": ["+1"], "To": ["+2"], "Body": [text]}
