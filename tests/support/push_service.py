"""A push service on loopback, and the device behind it.

It checks the sender's token by RFC 8292 and decrypts by RFC 8291, without the product's libraries.
"""

import base64
import contextlib
import json
import os

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.local import wait_for

CONTACT = "operations@example.test"
CURVE = ec.SECP256R1()
SUBSCRIBE = """(() => {
  const found = () => {
    const json = JSON.parse(localStorage.getItem("stand-in"));
    const unsubscribe = async () => localStorage.removeItem("stand-in");
    return json && { endpoint: json.endpoint, toJSON: () => json, unsubscribe };
  };
  PushManager.prototype.getSubscription = async () => found();
  PushManager.prototype.subscribe = async ({ applicationServerKey }) => {
    const json = await subscribeAtStandIn(applicationServerKey);
    localStorage.setItem("stand-in", JSON.stringify(json));
    return found();
  };
})()"""
"""Chromium can subscribe only at its maker's service, so these two calls lead to the stand-in."""
KEEP_NOTIFICATIONS = """() => {
  if (Notification.permission === "granted" || self.kept) return;
  self.kept = new Map();
  registration.showNotification = async (title, more) => kept.set(more.tag, { title, ...more });
  registration.getNotifications = async () => [...kept.values()];
}"""
"""The headless shell shows no notifications. A full Chromium in BROWSER_FOR_TESTS does."""


def text_of(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def bytes_of(text):
    return base64.urlsafe_b64decode(text + "==")


def point_of(key):
    return key.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)


def decrypted(body, key, auth):
    salt, record_bytes, sender = body[:16], int.from_bytes(body[16:20]), body[21 : 21 + body[20]]
    record = body[21 + body[20] :]
    assert len(record) <= record_bytes, "a push message has one record"
    shared = key.exchange(ec.ECDH(), ec.EllipticCurvePublicKey.from_encoded_point(CURVE, sender))
    material = HKDF(SHA256(), 32, auth, b"WebPush: info\0" + point_of(key) + sender).derive(shared)
    secret = HKDF(SHA256(), 16, salt, b"Content-Encoding: aes128gcm\0").derive(material)
    nonce = HKDF(SHA256(), 12, salt, b"Content-Encoding: nonce\0").derive(material)
    padded = AESGCM(secret).decrypt(nonce, record, None).rstrip(b"\0")
    assert padded.endswith(b"\2")
    return padded[:-1]


class PushService:
    """`messages` are those that it has taken. It answers with `status`."""

    def __init__(self):
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.status, self.attempts, self.messages, self._devices = 201, 0, [], {}

    @property
    def settings(self):
        return {
            "notifications.push_contact": f'"{CONTACT}"',
            "notifications.webhook_hosts": f'["{self.url}"]',
            "notifications.webhook_networks": '["127.0.0.1"]',
        }

    def subscribe(self, sender_key):
        """Like PushSubscription.toJSON()."""
        path, key, auth = f"/{len(self._devices)}", ec.generate_private_key(CURVE), os.urandom(16)
        self._devices[path] = sender_key, key, auth
        keys = {"p256dh": text_of(point_of(key)), "auth": text_of(auth)}
        return {"endpoint": self.url + path, "keys": keys}

    @contextlib.asynccontextmanager
    async def running(self):
        runner = web.ServerRunner(web.Server(self._handle))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", self.port).start()
        try:
            yield self
        finally:
            await runner.cleanup()

    async def _handle(self, request):
        sender_key, key, auth = self._devices[request.path]
        body = await request.read()
        assert len(body) <= 4_096
        assert request.headers["Content-Encoding"] == "aes128gcm"
        assert int(request.headers["TTL"]) > 0
        self._check_token(request.headers["Authorization"], sender_key)
        self.attempts += 1
        if self.status == 201:
            self.messages.append(json.loads(decrypted(body, key, auth)))
        return web.Response(status=self.status, text="BadJwtToken" * (self.status == 403))

    def _check_token(self, header, sender_key):
        scheme, _, rest = header.partition(" ")
        fields = dict(each.strip().split("=", 1) for each in rest.split(","))
        assert (scheme, fields["k"]) == ("vapid", sender_key)
        signed, _, signature = fields["t"].rpartition(".")
        halves = bytes_of(signature)[:32], bytes_of(signature)[32:]
        ec.EllipticCurvePublicKey.from_encoded_point(CURVE, bytes_of(sender_key)).verify(
            encode_dss_signature(*map(int.from_bytes, halves)), signed.encode(), ec.ECDSA(SHA256())
        )
        claims = json.loads(bytes_of(signed.split(".")[1]))
        assert (claims["aud"], claims["sub"]) == (self.url, f"mailto:{CONTACT}")
        assert 0 < claims["exp"] - system.time() <= 86_400

    async def gets(self, title):
        def found():
            return [each for each in self.messages if each["title"].startswith(title)]

        return (await wait_for(found, f"a push message has the title {title}", 60))[-1]

    # --- with a page of Chromium ---

    async def serve_browser(self, page):
        """The page's subscriptions are made here, from now on."""
        await page.context.grant_permissions(["notifications"])
        await page.expose_function("subscribeAtStandIn", self.subscribe)
        await page.add_init_script(SUBSCRIBE)
        await page.evaluate(SUBSCRIBE)

    async def show(self, page, message):
        """Give a message to the service worker. Returns the notifications that it shows."""
        tools, workers = await page.context.new_cdp_session(page), []
        tools.on("ServiceWorker.workerRegistrationUpdated", workers.append)
        await tools.send("ServiceWorker.enable")
        (worker,) = await wait_for(lambda: workers and workers[-1]["registrations"], "a worker", 30)
        target = {"origin": worker["scopeURL"], "registrationId": worker["registrationId"]}
        running = await wait_for(lambda: page.context.service_workers, "the worker runs", 30)
        await running[-1].evaluate(KEEP_NOTIFICATIONS)
        await tools.send("ServiceWorker.deliverPushMessage", target | {"data": json.dumps(message)})

        async def shown():
            found = await running[-1].evaluate(
                "registration.getNotifications()"
                ".then((all) => all.map(({tag, title, body}) => [tag, title, body]))"
            )
            return any(each[0] == message["id"] for each in found) and found

        return [tuple(each[1:]) for each in await wait_for(shown, "a notification is shown", 30)]


async def turn_on_push(page):
    """Add the browser of a page as a destination."""
    await page.get_by_role("button", name="Notifications", exact=True).click()
    await page.get_by_role("button", name="Add destination").click()
    await page.get_by_role("button", name="Add", exact=True).click()
    await page.get_by_text("This device", exact=True).wait_for()
