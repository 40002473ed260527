"""Settings of logins. exchange/config/login.py declares their keys."""

from __future__ import annotations

from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from urllib.parse import urlsplit

from replicated_exchange.cluster.server.known_hosts import is_protected
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.state.users import User


def suits_passkeys(url: str) -> bool:
    """Whether browsers offer passkeys to a page: it needs a protected connection and a host name.
    No top-level domain is a number."""
    host = (urlsplit(url).hostname or "") if is_protected(url) else ""
    return bool(host) and ":" not in host and not host.rpartition(".")[2].isdigit()


@dataclass(frozen=True)
class LoginSettings:
    """The keys of [login] in exchange.toml."""

    second_factor_roles: tuple[UserRole, ...] = ()
    second_factor_above_equity: int | Decimal | None = None
    second_factor_limits_keys: bool = False
    """true: users with one of the second_factor_roles can use only API keys that expire."""
    roles_without_keys: tuple[UserRole, ...] = ()
    key_days: int = 0
    passkeys: bool = False
    authenticator_name: str = "Exchange"
    provider_issuer: str = ""
    provider_name: str = "single sign-on"
    provider_client_id: str = ""
    provider_secret_file: Path | None = None
    """File with the client's secret (mode 0600); "": the client is a public one."""
    subject_key_file: Path | None = None
    """File with the key of the digests under which the log has the provider's subjects; "": they
    have no key, so whoever has a backup can test a guess."""
    provider_authority: Path | None = None
    """PEM certificates that sign the provider's; "": those that the system trusts."""
    provider_checks_second_factor: bool = False
    """true: the provider asks for a second factor, so its users need none here."""
    provider_always_asks: bool = False
    """true: the provider must ask for credentials at each login, and prove that with the claim
    auth_time. false: it is told to ask only after a logout in the same browser."""
    page_urls: tuple[str, ...] = ()

    def exempts(self, user: User) -> bool:
        """Whether the provider is responsible for the second factor of a user."""
        return self.provider_checks_second_factor and bool(user.subject)

    def role_needs_factor(self, user: User) -> bool:
        """Whether the role of a user requires a second factor."""
        return user.role in self.second_factor_roles and not self.exempts(user)

    def key_problem(self, role: int, expires: bool) -> str:
        """Why a user with this role cannot use such an API key; "" if he or she can."""
        if role in self.roles_without_keys:
            return "login.roles_without_keys has this role"
        if self.second_factor_limits_keys and role in self.second_factor_roles and not expires:
            return "this role needs 2FA, so its keys must expire: give --key-days"
        return ""
