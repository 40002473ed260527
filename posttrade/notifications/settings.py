"""The keys of [notifications] in exchange.toml."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path
from typing import Annotated, Final

from msgspec import Meta

from replicated_exchange.cluster.settings import Address, Text

FILE_NAME: Final = "notifications/notifications.db"
"""Below DATA. The folder is not that of the store, which operators may delete."""


class MailSecurity(StrEnum):
    """How the connection to the mail server is encrypted."""

    STARTTLS = "starttls"
    TLS = "tls"
    NONE = "none"


@dataclass(frozen=True)
class NotificationSettings:
    """exchange/config/notifications.py declares the keys that have a syntax of their own."""

    webhook_hosts: tuple[str, ...] = ()
    webhook_networks: tuple[IPv4Network | IPv6Network, ...] = ()
    """Private, loopback or link-local networks that webhooks may reach. All others of these kinds
    are refused, whatever name leads to them."""
    webhook_timeout_s: Annotated[int, Meta(ge=1, le=60)] = 10
    """How long one attempt at a webhook may take."""
    push_contact: str = ""
    mail_server: Address | None = None
    """The SMTP server that sends the mail; "": users cannot add mail addresses."""
    mail_security: MailSecurity = MailSecurity.STARTTLS
    """starttls: the server must offer STARTTLS. tls: TLS from the first byte, as on port 465. none:
    mail travels in clear, and there is no login."""
    mail_from: str = ""
    mail_user: Annotated[str, Text(254, "exchange", may_be_empty=True)] = ""
    """Name for the login at the mail server; "": no login."""
    mail_password_file: Path | None = None
    """File with the password of that login."""
    mail_interval_s: Annotated[int, Meta(ge=1, le=3_600)] = 60
    """An address gets at most one mail about fills in this time. It lists all that have waited."""
    authority: Path | None = None
    """PEM certificate of an authority that is trusted for webhooks and the mail server, besides
    those of the machine."""
    first_pause_ms: Annotated[int, Meta(ge=10, le=3_600_000)] = 5_000
    """Pause after the first failed attempt. Each further one is four times as long, up to an
    hour."""
    give_up_after_s: Annotated[int, Meta(ge=1, le=2_592_000)] = 86_400
    """A notification that has waited this long for a failing receiver has failed for good."""
    max_destinations: Annotated[int, Meta(ge=1, le=100)] = 5
    """Webhooks, mail addresses and devices of one user."""
    max_alerts: Annotated[int, Meta(ge=1, le=1_000)] = 100
    """Active price alerts of one user."""
    max_waiting: Annotated[int, Meta(ge=1, le=100_000)] = 5_000
    """Fills that may wait for one destination. Further ones are replaced by a summary."""

    @property
    def is_enabled(self) -> bool:
        return bool(self.webhook_hosts or self.mail_server)
