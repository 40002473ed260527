"""Composes one mail, and hands it to the operator's SMTP server."""

from __future__ import annotations

import asyncio
import json
import ssl
import textwrap
from contextlib import suppress
from datetime import UTC, datetime
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import format_datetime
from typing import Final

import aiosmtplib

from cluster import system
from cluster.server.plain_text import plain
from posttrade.notifications.messages import Type
from posttrade.notifications.outbox import Delivery, Outcome, Result
from posttrade.notifications.settings import MailSecurity, NotificationSettings

_CONNECTIONS: Final = 8
_STEP_S: Final = 30.0
_QUIT_S: Final = 2.0
_CLOSING: Final = 421
_NEEDS_LOGIN: Final = 530
_AWAY: Final = "the exchange's mail server is not available"
_SUBJECTS: Final = {
    Type.FILL: "Fill",
    Type.BUST: "Busted fill",
    Type.CALL: "Margin call",
    Type.CALL_ENDED: "Margin call ended",
    Type.ALERT: "Price alert",
    Type.ALERT_ENDED: "Price alert ended",
    Type.RESTORED: "Exchange restored",
    Type.OVERFLOW: "Notifications left out",
    Type.TEST: "Test notification",
    Type.CODE: "Confirm your address",
}
_FOOTER: Final = "To stop these mails, open Notifications on the exchange's trading page"


def compose(delivery: Delivery, sender: str, now: datetime, page_url: str = "") -> EmailMessage:
    """Plain text. No header has text of a user but the address, which was checked."""
    notices = [json.loads(body) for body in delivery.bodies]
    subject = ", ".join(dict.fromkeys(_SUBJECTS[each["type"]] for each in notices))
    if len(notices) > 1:
        subject += f" ({len(notices)} notifications)"
    elif about := notices[0]["data"].get("symbol") or notices[0]["data"].get("account"):
        subject += f": {plain(about)}"
    mail = EmailMessage(SMTP.clone(cte_type="7bit", max_line_length=998))
    mail["From"], mail["To"], mail["Subject"] = sender, delivery.address, subject
    mail["Date"] = format_datetime(now)
    mail["Message-ID"] = f"<{delivery.id}@{sender.partition('@')[2]}>"
    mail["Auto-Submitted"] = "auto-generated"
    paragraphs = [
        f"{textwrap.fill(each['message'], 76)}\n"
        f"{each['timestamp'][:19].replace('T', ' ')} UTC"
        + (f", sequence {each['sequence']}" if each["sequence"] else "")
        + f", id {each['id']}"
        for each in notices
    ]
    footer = f"{_FOOTER}:\n{page_url}/" if page_url else f"{_FOOTER}."
    mail.set_content("\n\n".join(paragraphs + [footer] * (delivery.type is not Type.CODE)))
    return mail


class Mailer:
    """Destinations take turns at a few connections."""

    def __init__(
        self, settings: NotificationSettings, tls: ssl.SSLContext, password: str, page_url: str = ""
    ) -> None:
        """`page_url` is the public address of the trading page, if it has one."""
        self._page_url = page_url
        self._settings, self._tls, self._password = settings, tls, password
        self._turns = asyncio.Semaphore(_CONNECTIONS)
        self.problem = ""
        """Why the server has failed in the last attempt, for the operator."""

    async def send(self, delivery: Delivery) -> Outcome:
        """Make one attempt."""
        if self._settings.mail_server is None:
            return Outcome(Result.GONE, "the exchange no longer sends mail")
        try:
            async with self._turns:
                await self._submit(delivery)
        except aiosmtplib.SMTPRecipientsRefused as refused:
            return self._refused(refused.recipients[0])
        except aiosmtplib.SMTPDataError as refused:
            return self._refused(refused)
        except (aiosmtplib.SMTPException, OSError) as error:
            return self._away(error)
        self.problem = ""
        return Outcome(Result.SENT)

    def _refused(self, error: aiosmtplib.SMTPResponseException) -> Outcome:
        if error.code in (_CLOSING, _NEEDS_LOGIN):
            return self._away(error)
        self.problem = ""
        # The server's text may name the operator's hosts.
        sentence = f"the mail server answers with code {error.code}"
        return Outcome(Result.REFUSED if error.code >= 500 else Result.RETRY, sentence)

    def _away(self, error: Exception) -> Outcome:
        self.problem = (
            f"the mail server {self._settings.mail_server} does not accept mail "
            f"({plain(str(error))[:200]}): check it, and the keys notifications.mail_*"
        )
        return Outcome(Result.SERVER_AWAY, _AWAY)

    async def _submit(self, delivery: Delivery) -> None:
        settings = self._settings
        assert settings.mail_server is not None, "send() has checked it"
        mail = compose(delivery, settings.mail_from, system.now(UTC), self._page_url)
        client = aiosmtplib.SMTP(
            hostname=settings.mail_server.host,
            port=settings.mail_server.port,
            local_hostname=settings.mail_from.partition("@")[2],
            username=settings.mail_user or None,
            password=self._password if settings.mail_user else None,
            use_tls=settings.mail_security is MailSecurity.TLS,
            start_tls=settings.mail_security is MailSecurity.STARTTLS,
            tls_context=self._tls,
            timeout=_STEP_S,
        )
        try:
            await client.connect()
            await client.sendmail(settings.mail_from, [delivery.address], mail.as_bytes())
            with suppress(aiosmtplib.SMTPException, OSError):  # the server has taken the mail
                await client.quit(timeout=_QUIT_S)
        finally:
            client.close()
