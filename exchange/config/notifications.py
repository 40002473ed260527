"""[notifications] of exchange.toml."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import Kind, list_of, matching
from replicated_exchange.posttrade.notifications.settings import MailSecurity, NotificationSettings


def _host(text: str) -> str:
    from replicated_exchange.posttrade.notifications.targets import rule_of  # noqa: PLC0415

    rule_of(text)
    return text


def _sender(text: str) -> str:
    from replicated_exchange.posttrade.notifications.targets import checked_mail_address  # noqa: PLC0415

    return text and checked_mail_address(text)


_HOSTS = Kind(
    list_of(matching(".+", _host)),
    "HOST or *.DOMAIN without a path, optionally with :PORT and after http://, in a list",
    '["hooks.example.com", "*.example.org:8443", "http://127.0.0.1:9000"]',
)
_SENDER = Kind(
    matching(".*", _sender), 'a mail address without a name, or ""', '"exchange@example.com"'
)
_PUSH_SERVICES = (
    '["fcm.googleapis.com", "jmt17.google.com", "*.push.apple.com", '
    '"*.push.services.mozilla.com", "*.notify.windows.com"]'
)


@dataclass(frozen=True)
class Notifications(NotificationSettings):
    """[Notifications](../operate/notifications.md) by webhook, mail and Web Push. They are off
    until `webhook_hosts` or `mail_server` is set."""

    webhook_hosts: Annotated[tuple[str, ...], _HOSTS] = ()
    """The only hosts that webhooks and Web Push may go to. An entry allows HTTPS on port 443,
    unless it has another port or starts with http://."""
    push_contact: Annotated[str, _SENDER] = ""
    """The operator's mail address, to which push services may report problems. It turns on
    [Web Push](../operate/notifications.md#web-push) to the services in `webhook_hosts`."""
    mail_from: Annotated[str, _SENDER] = ""
    """The sender's address of all mail."""


def check_notifications(section: Notifications, has_post_trade: bool) -> None:
    """Raise ConfigError for keys that do not fit together."""
    if section.is_enabled and not has_post_trade:
        problem = "is needed for [notifications], as is addresses.posttrade_web"
        example = 'posttrade = "127.0.0.1:8095" and posttrade_web = "127.0.0.1:8096"'
        raise ConfigError("addresses.posttrade", problem, example)
    if section.push_contact and not section.webhook_hosts:
        problem = "must name the push services if push_contact is set"
        raise ConfigError("notifications.webhook_hosts", problem, _PUSH_SERVICES)
    if section.mail_server and not section.mail_from:
        raise ConfigError("notifications.mail_from", "is needed with mail_server", _SENDER.example)
    if bool(section.mail_user) != bool(section.mail_password_file):
        problem = "and mail_user must be set together or not at all"
        raise ConfigError("notifications.mail_password_file", problem, '"mail.password"')
    if section.mail_user and section.mail_security is MailSecurity.NONE:
        problem = '"none" would send the password of mail_user unencrypted'
        raise ConfigError("notifications.mail_security", problem, '"starttls"')
