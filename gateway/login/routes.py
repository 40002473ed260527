"""All routes with which persons log in."""

from __future__ import annotations

from msgspec import Struct

from gateway.http.endpoint import Route
from gateway.login.factor_routes import FactorHandlers
from gateway.login.logins import Logins
from gateway.login.passkey_routes import PasskeyHandlers
from gateway.login.password_routes import PasswordHandlers
from gateway.login.provider_routes import ProviderHandlers


def routes_of(logins: Logins, person: type[Struct]) -> list[Route]:
    """`person` is the type that `logins.person_of` returns."""
    passkeys = logins.passkeys
    return [
        *PasswordHandlers(logins, person).routes(),
        *FactorHandlers(logins, person).routes(),
        *(PasskeyHandlers(logins, passkeys, person).routes() if passkeys else ()),
        *ProviderHandlers(logins).routes(),
    ]
