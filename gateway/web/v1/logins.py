"""The logins of a web gateway, and tokens for API keys (OAuth 2.0)."""

from __future__ import annotations

import base64
from functools import partial
from typing import Annotated, Final

from msgspec import Meta, Struct

from replicated_exchange.gateway.http.access_log import NOTE
from replicated_exchange.gateway.http.amounts import NS_PER_S
from replicated_exchange.gateway.http.authentication import (
    TOKEN_S,
    Authentication,
    Identity,
    credentials_of,
)
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.login.routes import routes_of
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.local_time import time_text

_GRANT_TYPE: Final = "client_credentials"


class User(Struct, omit_defaults=True):
    """The user of a request. `expires` is null for an API key that does not expire. A risk user has
    a `firm`, and the `account` "". A login that lacks its second factor has `pending`: "enrolment"
    or "code"."""

    user: str
    account: str
    role: str
    expires: str | None
    firm: str = ""
    pending: str = ""


class Token(Struct):
    """An access token, as OAuth 2.0 has it."""

    access_token: str
    token_type: str
    expires_in: int


class TokenRequest(Struct):
    """The key id and its secret, here or as user and password of Basic authentication."""

    grant_type: Annotated[str, Meta(extra_json_schema={"enum": [_GRANT_TYPE]})]
    client_id: str = ""
    client_secret: str = ""


def login_routes(logins: Logins) -> list[Route]:
    """The routes of this file."""
    return [
        *routes_of(logins, User),
        Route(
            *("POST", "/oauth2/token", partial(_token, logins.authentication)),
            *("Get a token for an API key", Access.PUBLIC),
            body=TokenRequest,
            is_oauth=True,
            answer=Token,
        ),
    ]


async def _token(authentication: Authentication, call: Call) -> Token:
    """POST /oauth2/token, grant client_credentials (RFC 6749, 4.4)."""
    asked: TokenRequest = call.body
    if asked.grant_type != _GRANT_TYPE:
        detail = f"grant_type {asked.grant_type[:40]!r} is not supported: use {_GRANT_TYPE}"
        raise ApiError(Code.INVALID_FIELD, detail).for_oauth("unsupported_grant_type")
    key_id, secret = asked.client_id, asked.client_secret
    if not key_id:
        key_id, secret = _basic_credentials(call.request.headers.get("Authorization", ""))
    identity, note = authentication.by_key(key_id, secret), call.request[NOTE]
    note.identity, note.claimed, note.key_id = identity, authentication.owner_of(key_id), key_id
    if identity is None:
        detail = "send the key id as client_id and its secret as client_secret"
        scheme = {"WWW-Authenticate": 'Basic realm="exchange"'}
        raise ApiError(Code.NOT_AUTHENTICATED, f"the key is not valid: {detail}", headers=scheme)
    token, _ = authentication.new_login(identity.user, key_id, TOKEN_S)
    return Token(token, "Bearer", TOKEN_S)


def _basic_credentials(header: str) -> tuple[str, str]:
    """User and password of an Authorization header (RFC 7617); empty for an invalid one."""
    try:
        text = base64.b64decode(credentials_of("basic", header) or "", validate=True).decode()
    except ValueError:
        return "", ""
    user, _, password = text.partition(":")
    return user, password


def user_of(identity: Identity) -> User:
    """The answer of /v1/me."""
    user, claims = identity.user, identity.claims
    end_s = identity.key_end_s if claims is None else claims.exp
    expires = time_text(end_s * NS_PER_S) if end_s else None
    role = UserRole(user.role).name.lower()
    return User(user.name, user.account, role, expires, user.firm, identity.pending.value)
