"""An exchange at which customers sign up, with a real SMTP server (aiosmtpd) on loopback.

    async with signup_lab(folder) as site:  # embedded if the test is, else of processes
        user, headers = await site.customer("ann@example.test")  # over REST
        await sign_up_on_page(page, site, "bob@example.test")  # in a browser

support.browser_lab is imported only by the function that needs a browser.
"""

from __future__ import annotations

import asyncio
import email
import email.policy
import re
import warnings
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from email.message import EmailMessage
from pathlib import Path
from typing import Any

from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.local import WEB_PORT, WITH_POST_TRADE, WITH_WEB, wait_for
from support.web_lab import Reply, WebLab, web_lab

PASSWORD = "correct horse"


class Inbox:
    """An SMTP server that keeps all mail. It can be stopped, and run again on its port."""

    def __init__(self) -> None:
        self.port = free_port()
        self.mails: list[EmailMessage] = []
        self._unread: list[EmailMessage] = []
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        from aiosmtpd.smtp import SMTP  # noqa: PLC0415

        def connection() -> SMTP:
            with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                return SMTP(self, hostname="test")

        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(connection, "127.0.0.1", self.port)

    @property
    def settings(self) -> dict[str, str]:
        """Open sign-up with this server, and 10,000.00 for each account."""
        return {
            "risk.enabled": "true",
            "notifications.mail_server": f'"127.0.0.1:{self.port}"',
            "notifications.mail_security": '"none"',
            "notifications.mail_from": '"exchange@example.test"',
            "signup.mode": '"open"',
            "signup.cash": "10_000",
        }

    def stop(self) -> None:
        if self._server is not None:
            self._server.close()

    async def handle_DATA(self, server: Any, session: Any, envelope: Any) -> str:
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        assert envelope.rcpt_tos == [mail["To"]], envelope.rcpt_tos
        self.mails.append(mail)
        self._unread.append(mail)
        return "250 OK"

    async def next_mail(self, address: str, subject: str) -> EmailMessage:
        """Wait for an unread mail to this address whose subject starts like this."""

        def found() -> list[EmailMessage]:
            to_it = (each for each in self._unread if each["To"] == address.lower())
            return [each for each in to_it if each["Subject"].startswith(subject)]

        mail = (await wait_for(found, f"{address} gets the mail {subject!r}", 90))[0]
        self._unread.remove(mail)
        return mail

    async def link(self, address: str, subject: str = "Confirm your sign-up") -> str:
        """The link in such a mail."""
        return re.findall(r"http\S+", (await self.next_mail(address, subject)).get_content())[0]

    async def token(self, address: str, subject: str = "Confirm your sign-up") -> str:
        return (await self.link(address, subject)).partition("=")[2]


class SignupLab:
    """`web` is the WebLab, `inbox` has the mail, and `url` is web.public_url."""

    def __init__(self, web: WebLab, inbox: Inbox) -> None:
        self.web, self.inbox, self.exchange = web, inbox, web.exchange
        self.url = web.exchange.config.web.public_url

    async def post(self, path: str, gateway: int = 1, **body: Any) -> Reply:
        return await self.web.ask(None, "POST", path, body, gateway=gateway)

    async def token(self, address: str, **more: Any) -> str:
        """Sign up, and return the token of the mail."""
        asked = await self.post("/v1/signup", email=address, **more)
        assert asked.status == 202, asked.body
        return await self.inbox.token(address)

    async def customer(self, address: str, **more: Any) -> tuple[Any, dict[str, str]]:
        """Sign up and confirm with PASSWORD. Return the user, and the headers of the login."""
        token = await self.token(address, **more)
        done = await self.post("/v1/signup/confirm", token=token, password=PASSWORD)
        assert done.status == 200, done.body
        cookie = done.headers["Set-Cookie"].partition(";")[0]
        return done.body, {"Cookie": cookie, "Origin": self.url}


@asynccontextmanager
async def signup_lab(
    folder: Path, changes: dict[str, str] | None = None, *, host: str = "127.0.0.1", **more: Any
) -> AsyncIterator[SignupLab]:
    """Sign-up is open, with 10,000.00 for each account, unless `changes` say otherwise. `host` is
    that of web.public_url; passkeys need "localhost". `more` is for web_lab."""
    inbox = Inbox()
    settings = {
        **WITH_WEB,
        **WITH_POST_TRADE,
        **inbox.settings,
        "web.public_url": f'"http://{host}:{WEB_PORT}"',
    }
    await inbox.start()
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", category=DeprecationWarning, module="aiosmtpd")
            async with web_lab(folder, settings | (changes or {}), **more) as web:
                yield SignupLab(web, inbox)
    finally:
        inbox.stop()


async def choose_password(page: Any, password: str = PASSWORD) -> None:
    """Fill the form of a link in, and send it."""
    await page.get_by_label("New password", exact=True).fill(password)
    await page.get_by_label("New password again").fill(password)
    await page.keyboard.press("Enter")


async def sign_up_on_page(page: Any, site: SignupLab, address: str, code: str = "") -> None:
    """Go from the login form to the trading view of a new customer, whose password is PASSWORD.
    If the page is at `site.url`, it is not loaded again."""
    from support.browser_lab import expect  # noqa: PLC0415

    await page.get_by_role("button", name="Sign up").click()
    await page.get_by_label("Email", exact=True).fill(address)
    await page.get_by_label("Invitation or team code").fill(code)
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("heading")).to_contain_text("Check your mail")
    await page.goto(await site.inbox.link(address))
    await choose_password(page)
    await expect(page.locator(".connection")).to_have_count(1)
