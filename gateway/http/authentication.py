"""Authentication of requests by an API key, a token, or the cookie of a page."""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import StrEnum
from math import inf
from typing import Final, NamedTuple, Protocol

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.password_checks import (
    RIGHT,
    TOO_MANY,
    PasswordChecks,
)
from replicated_exchange.cluster.server.admission.passwords import PasswordHash
from replicated_exchange.cluster.server.http_library import aiohttp, web
from replicated_exchange.gateway.http.api_keys import digest_of
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.proxy import Proxy
from replicated_exchange.gateway.http.tokens import Claims, Tokens
from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.state.users import User

COOKIE: Final = "exchange_login"
LOGIN_S: Final = 12 * 3_600
TOKEN_S: Final = 15 * 60
LOGIN_ENDED: Final = 4401
"""The code with which a WebSocket is closed when its credentials have ended."""
KEY_HEADER: Final = "APCA-API-KEY-ID"
SECRET_HEADER: Final = "APCA-API-SECRET-KEY"
_ENDED: Final = "the login or the key has ended, or the role has changed"
_NO_DIGEST: Final = bytes(32)
_CHANGES_NOTHING: Final = ("GET", "HEAD", "OPTIONS")
_NS_PER_S: Final = 1_000_000_000


class Pending(StrEnum):
    """The step that a login lacks. Until then it opens only the routes of that step."""

    NOTHING = ""
    ENROLMENT = "enrolment"
    CODE = "code"


class Identity(NamedTuple):
    """A user and the credentials that were shown. `key_id` is "" for a login with a password.
    `claims` are those of the token or cookie, None for the key itself. `key_end_s` is when the key
    expires; 0: never."""

    user: User
    key_id: str
    claims: Claims | None = None
    pending: Pending = Pending.NOTHING
    key_end_s: int = 0

    @property
    def rate_key(self) -> str:
        """The name under which requests and streams are counted."""
        return self.key_id or f"user {self.user.name}"


NOBODY: Final = Identity(User("", "", int(UserRole.NOBODY), 0, "", ()), "")
"""The identity of a request without credentials to a public route."""


class Stream(Protocol):
    """A connection that stays open after its credentials were checked."""

    identity: Identity

    def close(self, code: int, reason: str) -> None:
        """End the connection."""

    def drop(self) -> None:
        """End it as a broken network does."""


class Authentication:
    """Checks credentials against the users of the exchange. While the directory may be out of date,
    no key and no token is valid."""

    def __init__(
        self,
        directory: UserDirectory,
        tokens: Tokens,
        passwords: PasswordChecks,
        *,
        cookie: str = COOKIE,
        proxy: Proxy,
        needs_factor: Callable[[User], bool] = lambda user: False,
        key_problem: Callable[[int, bool], str] = lambda role, expires: "",
    ) -> None:
        """Browsers send a `cookie` to every port of a host, so each kind of page has its own.
        `needs_factor` also applies to the logins from before the start of this process.
        `key_problem` refuses the keys of a role, which expire or do not."""
        self.directory = directory
        self.cookie = cookie
        self.proxy = proxy
        self._users = directory.users
        self.tokens = tokens
        self._needs_factor = needs_factor
        self._key_problem = key_problem
        self._passwords = passwords
        self._streams: dict[str, dict[Stream, None]] = {}
        """By the name of the user."""
        self._next_key_end_s = inf
        """No key of an open stream expires before this time."""
        directory.on_change.append(self._close_ended)

    # --- requests ---

    def identify(self, request: web.Request) -> Identity | None:
        """The sender of a request; None without valid credentials. Raises ApiError when the page of
        another site makes a browser send it."""
        headers = request.headers
        key_id = headers.get(KEY_HEADER)
        if key_id is not None:
            return self.by_key(key_id, headers.get(SECRET_HEADER, ""))
        token = credentials_of("bearer", headers.get("Authorization", ""))
        if token is not None:
            return self.by_token(token)
        cookie = request.cookies.get(self.cookie)
        if cookie is None:
            return None
        identity = self.by_token(cookie)
        is_socket = "websocket" in headers.get("Upgrade", "").lower()
        if identity is not None and (request.method not in _CHANGES_NOTHING or is_socket):
            self.proxy.check_origin(request)
        return identity

    def by_key(self, key_id: str, secret: str) -> Identity | None:
        """The owner of a key. An unknown key takes as long as a wrong secret."""
        name, stored = self._users.key(key_id) or ("", _NO_DIGEST)
        user = self._users.get(name) if hmac.compare_digest(digest_of(secret), stored) else None
        if user is None or self.directory.distrust:
            return None
        end_s = user.end_of(key_id)
        return Identity(user, key_id, key_end_s=end_s) if self._accepts_key(user, end_s) else None

    def owner_of(self, key_id: str) -> str:
        """The name of the user who has this key, or ""."""
        name, _ = self._users.key(key_id) or ("", _NO_DIGEST)
        return name

    def _accepts_key(self, user: User, end_s: int) -> bool:
        return not ((end_s and end_s <= system.time()) or self._key_problem(user.role, end_s > 0))

    def by_token(self, token: str) -> Identity | None:
        """The owner of a token; None if it has expired or ended."""
        claims = self.tokens.check(token, system.client_time())
        user = None if claims is None else self._users.get(claims.sub)
        if claims is None or user is None or self.directory.distrust:
            return None
        pending = Pending(claims.pending)
        if not (claims.key or user.has_factor) and self._needs_factor(user):
            pending = Pending.ENROLMENT
        identity = Identity(user, claims.key, claims, pending, user.end_of(claims.key))
        return identity if self.is_valid(identity) else None

    async def by_password(
        self, name: str, password: str, peer: str, second_check: Callable[[], bool] | None = None
    ) -> User | None:
        """The user, if this is the password. Takes 50 ms in a thread, and longer after wrong
        passwords. A right password counts as wrong if `second_check` then fails. Raises ApiError
        when too many checks wait."""
        user = self._users.get(name)
        stored = _password_of(user)
        # Wrong passwords are counted by name, and a new generation starts without them.
        who = name if user is None else f"{user.generation} {name}"
        is_enough = second_check is None
        if stored is not None and is_enough and self._passwords.knows(who, peer, stored, password):
            return user
        checked: asyncio.Future[str] = asyncio.get_running_loop().create_future()

        def on_verdict(verdict: str) -> None:
            if not checked.done():
                checked.set_result(verdict)

        self._passwords.start(checked, who, peer, stored, password, on_verdict, second_check)
        try:
            verdict = await checked
        finally:
            self._passwords.forget(checked)
        if verdict == TOO_MANY:
            raise ApiError(Code.TOO_MANY_LOGINS, headers={"Retry-After": "60"})
        return user if verdict == RIGHT else None

    def is_valid(self, identity: Identity) -> bool:
        """Whether credentials that were valid have not ended since, and give the same rights."""
        user, claims = self._users.get(identity.user.name), identity.claims
        if user is None or user.role == UserRole.NOBODY or user.rights != identity.user.rights:
            return False
        if claims is not None and (claims.gen != user.generation or user.has_ended(claims.login)):
            return False
        if not identity.key_id:
            return True
        return identity.key_id in dict(user.keys) and self._accepts_key(user, identity.key_end_s)

    def new_login(
        self, user: User, key_id: str, lasts_s: int, pending: Pending = Pending.NOTHING
    ) -> tuple[str, Identity]:
        """Return a new token for a user, and the identity that it proves."""
        now_ns = system.client_time_ns()
        now_s = now_ns // _NS_PER_S
        # A process whose clock is ahead may have numbered the ended logins.
        login = max(now_ns, max(user.ended_logins, default=0) + 1)
        times = now_s, now_s + lasts_s
        claims = Claims(user.name, user.generation, key_id, *times, str(login), pending.value)
        return self.tokens.make(claims), Identity(user, key_id, claims, pending)

    # --- streams ---

    @contextmanager
    def watching(self, stream: Stream) -> Iterator[None]:
        """Close a stream when its credentials end."""
        name = stream.identity.user.name
        self._streams.setdefault(name, {})[stream] = None
        self._next_key_end_s = min(self._next_key_end_s, stream.identity.key_end_s or inf)
        try:
            if not self.is_valid(stream.identity):  # they have ended during the handshake
                stream.close(LOGIN_ENDED, _ENDED)
            yield
        finally:
            del self._streams[name][stream]
            if not self._streams[name]:
                del self._streams[name]

    def renewed(self, identity: Identity) -> Identity | None:
        """The result of `identify` if the credentials of an open stream were shown again."""
        is_expired = identity.claims is not None and identity.claims.exp <= system.client_time()
        user = self._users.get(identity.user.name)
        if user is None or is_expired or self.directory.distrust:
            return None
        if user is identity.user and not identity.key_end_s:  # each change makes a new User
            return identity
        return identity._replace(user=user) if self.is_valid(identity) else None

    def on_time(self) -> None:
        """To be called about ten times a second."""
        if self._passwords.under_way:
            self._passwords.on_time()
        if self.directory.distrust:
            self.close_streams(aiohttp.WSCloseCode.TRY_AGAIN_LATER, "cut off from the exchange")
        if (now_s := system.time()) >= self._next_key_end_s:
            self._next_key_end_s = inf
            for stream in self._open_streams():
                if (end_s := stream.identity.key_end_s or inf) <= now_s:
                    stream.close(LOGIN_ENDED, "the key has expired")
                else:
                    self._next_key_end_s = min(self._next_key_end_s, end_s)

    def until_deadline_s(self) -> float:
        """The time until `on_time` has work."""
        return 0.0 if self._passwords.under_way else self._next_key_end_s - system.time()

    def close_streams(self, code: int, reason: str) -> None:
        """Close the streams of all users."""
        for stream in self._open_streams():
            stream.close(code, reason)

    def streams_of(self, account: str) -> list[Stream]:
        """The open streams of an account's users."""
        return [each for each in self._open_streams() if each.identity.user.account == account]

    def _close_ended(self, users: list[User]) -> None:
        for user in users:
            for stream in self._streams.get(user.name, ()):
                if not self.is_valid(stream.identity):
                    stream.close(LOGIN_ENDED, _ENDED)

    def _open_streams(self) -> list[Stream]:
        return [stream for streams in self._streams.values() for stream in streams]


def credentials_of(scheme: str, authorization: str) -> str | None:
    """The credentials in an Authorization header; None if it has another scheme. `scheme` is in
    lower case, and the header's may be in any (RFC 9110, 11.1)."""
    name, _, credentials = authorization.partition(" ")
    return credentials.strip(" ") if name.lower() == scheme else None


def _password_of(user: User | None) -> PasswordHash | None:
    try:
        return None if user is None else PasswordHash.parse(user.password)
    except ValueError:  # a revoked user, or one who has only keys
        return None
