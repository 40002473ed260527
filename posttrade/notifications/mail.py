"""Composes one mail, and hands it to the operator's SMTP server."""

from __future__ import annotations

import asyncio
import json
import ssl
import textwrap
from collections.abc import Collection
from contextlib import suppress
from datetime import UTC, datetime
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import format_datetime
from typing import Final

import aiosmtplib

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.posttrade.notifications.messages import Type, subject_of
from replicated_exchange.posttrade.notifications.outbox import Delivery, Outcome, Result
from replicated_exchange.posttrade.notifications.refusals import judge, masked, without_address
from replicated_exchange.posttrade.notifications.settings import MailSecurity, NotificationSettings
from replicated_exchange.posttrade.status import PartFacts

_CONNECTIONS: Final = 8
_STEP_S: Final = 30.0
_QUIT_S: Final = 2.0
_ANSWER_CHARACTERS: Final = 300
_AWAY: Final = "the exchange's mail server is not available"
_FOOTER: Final = "To stop these mails, open Notifications on the exchange's trading page"
_FOR_OFFICERS: Final = "To stop these mails, open Compliance, Notifications on the operations page."

logger = system.logger(__name__)


def new_mail(key: str, sender: str, address: str, subject: str, now: datetime) -> EmailMessage:
    """The headers of a mail. Each attempt has the same `key`."""
    mail = EmailMessage(SMTP.clone(cte_type="7bit", max_line_length=998))
    mail["From"], mail["To"], mail["Subject"] = sender, address, subject
    mail["Date"] = format_datetime(now)
    mail["Message-ID"] = f"<{key}@{sender.partition('@')[2]}>"
    mail["Auto-Submitted"] = "auto-generated"
    return mail


def compose(delivery: Delivery, sender: str, now: datetime, page_url: str = "") -> EmailMessage:
    """Plain text. No header has text of a user but the address, which was checked."""
    notices = [json.loads(body) for body in delivery.bodies]
    mail = new_mail(delivery.id, sender, delivery.address, subject_of(notices), now)
    paragraphs = [
        f"{textwrap.fill(each['message'], 76, break_long_words=False, break_on_hyphens=False)}\n"
        f"{each['timestamp'][:19].replace('T', ' ')} UTC"
        + (f", sequence {each['sequence']}" if each["sequence"] else "")
        + f", id {each['id']}"
        for each in notices
    ]
    footer = f"{_FOOTER}:\n{page_url}/" if page_url else f"{_FOOTER}."
    footer = _FOR_OFFICERS if delivery.is_for_officer else footer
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
        self._failure = ""
        """Why the last attempt has not come as far as its recipient."""
        self._refused: dict[str, tuple[Delivery, str]] = {}
        """The mails that wait because of a refusal, with the server's answer, by their ids."""
        self._takes_others = False
        """Whether the server has taken a mail since it first refused the newest of those."""

    @property
    def warning(self) -> str:
        """Why mail waits, for the operator. One refused address is no problem of the exchange
        while the server takes other mail. A visitor's mistyped address can look like a server that
        refuses all mail, so this is a warning, and no part of the readiness."""
        answer = self._failure
        if not answer and self._refused:
            mails = self._refused.values()
            places = {mail.destination for mail, _ in mails if mail.type is not Type.CODE}
            if len(places) > 1 or not self._takes_others:
                _, answer = next(reversed(mails))
        return answer and (
            f"the mail server {self._settings.mail_server} does not accept mail ({answer}): "
            "unless it refuses a mistyped address, check it, and the keys notifications.mail_*"
        )

    def facts(self) -> PartFacts:
        """For the /status of the consumer that sends with it."""
        return (
            {"mail_waits": 1, "alert": warning} if (warning := self.warning) else {"mail_waits": 0}
        )

    def keep_only(self, waiting: Collection[str]) -> None:
        """Forget the failures of all mails but those with these ids."""
        self._refused = {key: each for key, each in self._refused.items() if key in waiting}
        self._failure = self._failure if waiting else ""

    async def send(self, delivery: Delivery, mail: EmailMessage | None = None) -> Outcome:
        """Make one attempt. Without `mail`, it lists the notifications of the delivery."""
        if self._settings.mail_server is None:
            return Outcome(Result.GONE, "the exchange no longer sends mail")
        try:
            async with self._turns:
                await self._submit(delivery, mail)
        except aiosmtplib.SMTPRecipientsRefused as refused:
            return self._on_refusal(delivery, refused.recipients[0], at_recipient=True)
        except aiosmtplib.SMTPDataError as refused:
            return self._on_refusal(delivery, refused, at_recipient=False)
        except (aiosmtplib.SMTPException, OSError) as error:
            self._failure = plain(masked(str(error), delivery.address))[:_ANSWER_CHARACTERS]
            return Outcome(Result.SERVER_AWAY, _AWAY)
        self._failure, self._takes_others = "", True
        self._refused.pop(delivery.id, None)
        return Outcome(Result.SENT)

    def _on_refusal(
        self, delivery: Delivery, error: aiosmtplib.SMTPResponseException, *, at_recipient: bool
    ) -> Outcome:
        text = without_address(error.message, delivery.address)
        result = judge(error.code, text, at_recipient=at_recipient)
        shown = plain(masked(error.message, delivery.address))
        answer = f"{error.code} {shown[:_ANSWER_CHARACTERS]}"
        is_new, self._failure = delivery.id not in self._refused, ""
        if result in (Result.REFUSED, Result.RETRY):
            self._refused.pop(delivery.id, None)
        elif is_new:
            self._refused[delivery.id] = delivery._replace(bodies=(), numbers=()), answer
            self._takes_others = False
        if is_new or delivery.id not in self._refused:
            logger.warning("the mail server refuses a mail to %s: %s", delivery.destination, answer)
        # The server's text may name the operator's hosts, so the user does not get it.
        return Outcome(result, f"the mail server answers with code {error.code}")

    async def _submit(self, delivery: Delivery, mail: EmailMessage | None) -> None:
        settings = self._settings
        assert settings.mail_server is not None, "send() has checked it"
        mail = mail or compose(delivery, settings.mail_from, system.now(UTC), self._page_url)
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
