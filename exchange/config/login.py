"""[login] and [[rate_classes]] of exchange.toml."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

from msgspec import Meta

from replicated_exchange.cluster.server.known_hosts import is_protected
from replicated_exchange.cluster.settings import Text
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import (
    AMOUNT,
    Kind,
    choice,
    list_of,
    matching,
    or_nothing,
    toml_text,
)
from replicated_exchange.gateway.login.settings import LoginSettings
from replicated_exchange.gateway.web.settings import RateClass
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.state.users import LONGEST_SUBJECT, RATE_CLASS


def _roles(*roles: UserRole) -> Kind:
    one = choice({role.name.lower(): role for role in roles})
    return Kind(
        list_of(one.read),
        f"{one.allowed}, in a list",
        f"[{one.example}]",
        lambda chosen: toml_text([role.name.lower() for role in chosen]),
    )


def _protected(url: str) -> str:
    if url and not (is_protected(url) and url.isascii() and url.isprintable()):
        raise ValueError
    return url


KEY_DAYS_MAX = 3_650
_OF_MEMBERS = (UserRole.TRADER, UserRole.VIEWER, UserRole.RISK)
_ANY_ROLES = _roles(UserRole.OPERATOR, UserRole.COMPLIANCE, *_OF_MEMBERS)
_MEMBER_ROLES = _roles(*_OF_MEMBERS)
_EQUITY = Kind(
    or_nothing(AMOUNT.read),
    f'{AMOUNT.allowed}, or ""',
    AMOUNT.example,
    lambda amount: '""' if amount is None else AMOUNT.write(amount),
)
_ISSUER = Kind(
    matching(rf"[^\s?#]{{0,{LONGEST_SUBJECT}}}", _protected),
    'a URL with https://, or with http:// on 127.0.0.1 or localhost, or ""',
    '"https://login.example.com/realms/exchange"',
)
_CLIENT_ID = Kind(matching("[ -~]{0,255}"), "up to 255 printable ASCII characters", '"exchange"')
_PAGES = Kind(
    list_of(matching(r"https://[^\s/?#]+", _protected)),
    "https://HOST or https://HOST:PORT, in a list",
    '["https://trade.example.com"]',
)
_APP_NAME = Kind(
    matching("[ -9;-~]{1,40}"), "1..40 printable ASCII characters without ':'", '"Exchange"'
)
_CLASS = Kind(
    matching(RATE_CLASS.pattern),
    "up to 16 lower-case letters, digits, '-' and '_', starting with a letter",
    '"market-maker"',
)


@dataclass(frozen=True)
class Login(LoginSettings):
    """[Logins](../operate/users.md) to the web gateways and to the operations page."""

    second_factor_roles: Annotated[tuple[UserRole, ...], _ANY_ROLES] = ()
    """Users with these roles must use two-factor authentication (2FA). API keys do not need it."""
    second_factor_above_equity: Annotated[int | Decimal | None, _EQUITY] = None
    """The users of an account must use 2FA if its equity is above this amount when they log in; "":
    no such threshold."""
    roles_without_keys: Annotated[tuple[UserRole, ...], _ANY_ROLES] = ()
    """The API keys of users with these roles are refused."""
    key_days: Annotated[int, Meta(ge=0, le=KEY_DAYS_MAX, examples=[90])] = 0
    """`exchange users add` and `exchange users key` make API keys that expire after so many days;
    0: they do not expire."""
    passkeys: bool = False
    """true: users can add [passkeys](../operate/authentication.md#passkeys), which log them in
    and count as a second factor. They work at a page's `public_url`, or without one at
    localhost."""
    authenticator_name: Annotated[str, _APP_NAME] = "Exchange"
    """The name of this exchange in authenticator apps, and for passkeys."""
    provider_issuer: Annotated[str, _ISSUER] = ""
    """The issuer of an OpenID Connect provider, exactly as in its tokens; "": there is none."""
    provider_name: Annotated[str, Text(40, "Example ID")] = "single sign-on"
    """The provider's button reads "Log in with" and this name."""
    provider_client_id: Annotated[str, _CLIENT_ID] = ""
    """The client ID of the exchange at the provider."""
    page_urls: Annotated[tuple[str, ...], _PAGES] = ()
    """Further addresses of pages behind a proxy that terminates TLS, to which the provider may send
    browsers back. `web.public_url` and `operations.public_url` need no entry."""


@dataclass(frozen=True)
class RateClassSection(RateClass):
    """A [class of users](../operate/users.md#rate-limits) with a limit of its own at the web
    gateways."""

    name: Annotated[str, _CLASS] = ""
    """The name for `exchange users class`."""
    roles: Annotated[tuple[UserRole, ...], _MEMBER_ROLES] = ()
    """Users with these roles have this class unless they are given another one."""
    requests_per_minute: Annotated[int, Meta(ge=1, le=100_000_000)] = 1_000
    """Replaces web.requests_per_minute."""
    burst: Annotated[int, Meta(ge=1, le=1_000_000)] = 100
    """Replaces web.burst."""


def check_login(login: Login, classes: Sequence[RateClass], *, counts_cash: bool) -> None:
    """Raise ConfigError for keys that do not fit together."""
    if login.provider_issuer and not login.provider_client_id:
        problem = "is needed with provider_issuer"
        raise ConfigError("login.provider_client_id", problem, _CLIENT_ID.example)
    if login.second_factor_above_equity is not None and not counts_cash:
        problem = "this exchange does not track balances, so accounts have no equity"
        raise ConfigError("login.second_factor_above_equity", problem, "risk.enabled = true")
    for role, count in Counter(role for each in classes for role in set(each.roles)).items():
        if count > 1:
            problem = f"{count} classes have the role {role.name.lower()}, and only one may"
            raise ConfigError("rate_classes.roles", problem, "[]")
