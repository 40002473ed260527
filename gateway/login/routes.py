"""All routes with which persons log in."""

from __future__ import annotations

from msgspec import Struct

from replicated_exchange.gateway.http.endpoint import Route
from replicated_exchange.gateway.login.factor_routes import FactorHandlers
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.login.passkey_routes import PasskeyHandlers
from replicated_exchange.gateway.login.password_routes import PasswordHandlers
from replicated_exchange.gateway.login.provider_routes import ProviderHandlers


def routes_of(logins: Logins, person: type[Struct]) -> list[Route]:
    """`person` is the type that `logins.person_of` returns."""
    passkeys = logins.passkeys
    return [
        *PasswordHandlers(logins, person).routes(),
        *FactorHandlers(logins, person).routes(),
        *(PasskeyHandlers(logins, passkeys, person).routes() if passkeys else ()),
        *ProviderHandlers(logins).routes(),
    ]
