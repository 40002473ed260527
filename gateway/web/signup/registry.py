"""Asks the nodes who has a mail address, and whether somebody may sign up."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.addresses import origin
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.rate_limit import RateLimit
from replicated_exchange.gateway.http.user_directory import CONFIRMATION_S
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.signup.digests import AddressDigests, digests_of, key_in
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.signups import SignupRefusal
from replicated_exchange.protocols.mail_addresses import bare_address

_PAUSE_S: Final = 0.05
_LOGINS_PER_MINUTE: Final = 600
"""Of one client. Each login by address is a query to the leader, before any password is checked."""
_WITHOUT_KEY: Final = (
    "this gateway cannot look up mail addresses: tell the exchange's operator. You can log in with "
    "the user name from your welcome mail"
)

_of_keys = LimitedLog(system.logger(__name__))


class Facts(NamedTuple):
    """The answer of oms.queries.signup.signup_facts. The refusals are SignupRefusal or ""."""

    mode: int
    cash: int
    needs_kyc: bool
    team: str
    of_entry: str
    of_person: str
    user: str
    key_id: str


class Registry:
    """Any node answers, so a login by address needs no majority. It needs the post-trade process
    only once, and only if this machine lacks the key. All methods raise ApiError."""

    def __init__(
        self,
        ask_node: Callable[[tuple[Any, ...]], Awaitable[Any]],
        key_file: Path,
        post_trade: PostTrade,
    ) -> None:
        self._ask_node, self._key_file, self._post_trade = ask_node, key_file, post_trade
        self.key = b""
        """The key of the latest digests."""
        self._logins = RateLimit(_LOGINS_PER_MINUTE, _LOGINS_PER_MINUTE)

    async def rules(self) -> Facts:
        """The facts that concern no person."""
        return await self._ask(AddressDigests())

    async def look_up(
        self, address: str, invitation: bytes = b"", name: str = "", *, makes_key: bool = False
    ) -> tuple[AddressDigests, Facts]:
        """`makes_key`: the first sign-up makes the key, if no second factor has made it."""
        try:
            key = self.key or key_in(self._key_file)
            facts = await self._ask(digests_of(address, key), invitation, name)
            if facts.of_person == SignupRefusal.OTHER_KEY:
                key = await self._key_named(facts.key_id)
                facts = await self._ask(digests_of(address, key), invitation, name)
            if makes_key and not key:
                key = key_in(self._key_file, makes_key=True)
        except OSError as error:
            _of_keys.warning(
                "no mail address can be looked up with %s (%s): copy the file from another web "
                "gateway, or from your own copy",
                *(self._key_file, error),
            )
            raise ApiError(Code.FAILED, _WITHOUT_KEY) from error
        self.key = key or self.key
        return digests_of(address, key), facts

    async def _key_named(self, key_id: str) -> bytes:
        """The file may have changed. Otherwise the key comes from the post-trade process, whose
        data is in backups and at the second site. Raises OSError."""
        if digests_of("", key := key_in(self._key_file)).key_id != key_id:
            key = bytes.fromhex(json.loads(await self._post_trade.call("GET", f"/keys/{key_id}")))
        if digests_of("", key).key_id != key_id:
            raise OSError("neither it nor notifications.db has the key of the stored addresses")
        return key

    async def user_name(self, typed: str, peer: str) -> str:
        """The name under which a login is checked. An unknown address gets one that no user has,
        and that is the same for all its spellings: wrong passwords must be counted as for a known
        one."""
        if (address := bare_address(typed.strip())) is None:
            return typed
        if self._logins.take(origin(peer), system.time()).wait_s:
            raise ApiError(Code.TOO_MANY_LOGINS, headers={"Retry-After": "60"})
        digests, facts = await self.look_up(address)
        return facts.user or f"\0{digests.address.hex()}"

    async def _ask(self, digests: AddressDigests, invitation: bytes = b"", name: str = "") -> Facts:
        key_id, address, mailbox = digests
        values = invitation.hex(), key_id, address.hex(), mailbox.hex(), name
        with suppress(TimeoutError, ValueError):  # nodes of an earlier release refuse the query
            async with asyncio.timeout(CONFIRMATION_S):
                while True:
                    with suppress(TimeoutError):  # the node is lost
                        return Facts(
                            **await catalog.SIGNUP.send(self._ask_node, TO_WEB_GATEWAYS, *values)
                        )
                    await asyncio.tasks.sleep(_PAUSE_S)
        raise ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"})
