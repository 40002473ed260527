"""Receivers on loopback, and the file of notifications without an exchange."""

import asyncio
import contextlib
import email
import email.policy
import json
import re
import ssl
import warnings
from ipaddress import ip_network

from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.exchange.folders.certificates import make_certificates
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.events import EventKind, OrderExecuted
from replicated_exchange.posttrade.notifications.database import Database, now_ms
from replicated_exchange.posttrade.notifications.dispatcher import Dispatcher
from replicated_exchange.posttrade.notifications.mail import Mailer
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.subscriptions import Subscriptions
from replicated_exchange.posttrade.notifications.watcher import Reactions
from replicated_exchange.posttrade.notifications.webhooks import Webhooks

TOPICS = ["FILLS", "MARGIN_CALLS", "PRICE_ALERTS"]
LOOPBACK = (ip_network("127.0.0.1/32"),)
TIME_NS = 1_800_000_000_123_456_789


def executed(account="ACC1", price=100_0000, symbol="AAPL", name="order-1"):
    order = (name, 7, account, symbol, 1, 2, 0, 100, price, 40, 60, 40 * price, 1, 9)
    return tuple(OrderExecuted(EventKind.ORDER_EXECUTED, "S1", *order, 40, price, 3, 2, (), 1200))


class Office:
    """ann has ACC1 and bob ACC2. The clock stands still unless a test sets `now`."""

    def __init__(self, folder, **settings):
        self.settings = NotificationSettings(**{"webhook_hosts": ("a.test",)} | settings)
        self.path = folder / "notifications" / "notifications.db"
        self.database = Database(self.path)
        self.now, self.seq = now_ms(), 0
        with self.database.transaction() as db:
            db.execute("INSERT INTO users VALUES ('ann', 'ACC1', 1), ('bob', 'ACC2', 1)")

    @contextlib.contextmanager
    def of(self, user="ann"):
        with self.database.transaction() as db:
            own = Subscriptions(db, self.settings, user, self.now)
            own.db = db
            yield own
            own.outbox.schedule()

    def ask(self, action, *arguments, user="ann"):
        with self.of(user) as own:
            return getattr(own, action)(*arguments)

    def webhook(self, url="https://a.test/", topics=TOPICS, user="ann"):
        return self.ask("add_destination", "WEBHOOK", url, topics, user=user)["destinationId"]

    def mailbox(self, address="ann@example.test"):
        destination = self.ask("add_destination", "MAIL", address, TOPICS)["destinationId"]
        self.ask("confirm", destination, code_in(self.take(destination).bodies[0]))
        return destination

    def batch(self, *events):
        numbered = list(enumerate(events, self.seq + 1))
        self.seq += len(events)
        return ReadBatch(1, TIME_NS, numbered, Position(0, 1, self.seq), 0)

    def happen(self, *events):
        with self.of() as own:
            Reactions(own.db, own.outbox).take(self.batch(*events))

    def take(self, destination):
        with self.of() as own:
            return own.outbox.take(destination)

    def attempt(self, destination, outcome):
        """What the next attempt has sent; None if nothing is due."""
        with self.of() as own:
            if delivery := own.outbox.take(destination):
                own.outbox.settle(delivery, outcome)
            return delivery

    @contextlib.asynccontextmanager
    async def sending(self, tls=None, password=""):
        tls = tls or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        senders = Webhooks(self.settings, tls), Mailer(self.settings, tls, password)
        dispatcher = Dispatcher(self.database, self.settings, *senders)
        task = asyncio.create_task(dispatcher.run())
        try:
            yield dispatcher
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            await dispatcher.close()


def code_in(text):
    return re.search(r"code is (\d{8})", text)[1]


def certificates(folder):
    """The contexts of a server at 127.0.0.1 or localhost, and of a client that trusts it."""
    make_certificates(folder / "trust", [], for_members=True)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(folder / "trust/members.pem", folder / "trust/members.key")
    return server, ssl.create_default_context(cafile=folder / "trust/ca.pem")


class Receiver:
    """Answers 204, or as `answers` says for a path: a status, or a handler."""

    def __init__(self):
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.requests, self.answers = [], {}

    @contextlib.asynccontextmanager
    async def running(self, tls=None):
        runner = web.ServerRunner(web.Server(self._handle, handler_cancellation=True))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", self.port, ssl_context=tls).start()
        try:
            yield self
        finally:
            for connection in runner.server.connections:
                connection.force_close()
            await runner.cleanup()

    async def _handle(self, request):
        self.requests.append((request.path, dict(request.headers), await request.read()))
        answer = self.answers.get(request.path, 204)
        return await answer(request) if callable(answer) else web.Response(status=answer)

    def got(self, path, kind=None):
        found = [json.loads(body) for at, _, body in self.requests if at == path]
        return [each for each in found if kind in (None, each["type"])]

    async def gets(self, path, kind=None, count=1):
        await wait_for(lambda: len(self.got(path, kind)) >= count, f"{path} gets {kind}", 30)
        return self.got(path, kind)


async def never_answers(request):
    await asyncio.Event().wait()


class MailServer:
    """With `tls` it demands STARTTLS and the password `right`. `replies` are by recipient.
    It takes a mail about a casino for spam."""

    def __init__(self):
        self.port = free_port()
        self.mails, self.replies = [], {}

    @contextlib.asynccontextmanager
    async def running(self, tls=None):
        from aiosmtpd.smtp import SMTP, AuthResult  # noqa: PLC0415

        def check(server, session, envelope, mechanism, login):
            return AuthResult(success=login == (b"exchange", b"right"), handled=False)

        strict = {"require_starttls": True, "auth_required": True, "authenticator": check}
        options = {"hostname": "test", "tls_context": tls, **(strict if tls else {})}
        loop = asyncio.get_running_loop()
        server = await loop.create_server(lambda: SMTP(self, **options), "127.0.0.1", self.port)
        try:
            with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                yield self
        finally:
            server.close()

    async def handle_RCPT(self, server, session, envelope, address, options):
        envelope.rcpt_tos.append(address)
        return self.replies.get(address, "250 OK")

    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        if "casino" in mail.get_content():
            return "550 5.7.1 message content rejected"
        self.mails.append((envelope.rcpt_tos, mail))
        return "250 OK"

    async def gets(self, subject):
        def found():
            return [mail for _, mail in self.mails if mail["Subject"].startswith(subject)]

        return (await wait_for(found, f"a mail has the subject {subject}", 30))[-1]
