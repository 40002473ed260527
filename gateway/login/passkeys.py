"""The two ceremonies of WebAuthn. Only a process with passkeys imports this, and so the library.

A challenge is a ticket with its own time, so no process keeps one, and any process can check it.
The nodes keep the time of each passkey's last challenge, and accept only a later one.
"""

from __future__ import annotations

import hmac
from contextlib import suppress
from itertools import count
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

import msgspec
import webauthn
from webauthn import helpers
from webauthn.helpers import base64url_to_bytes, bytes_to_base64url, structs
from webauthn.helpers.cose import COSEAlgorithmIdentifier

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.proxy import Proxy
from replicated_exchange.gateway.http.user_table import UserTable
from replicated_exchange.gateway.login.passkey_json import Assertion, Attestation
from replicated_exchange.gateway.login.sealing import Tickets
from replicated_exchange.gateway.login.settings import suits_passkeys
from replicated_exchange.oms.state.users import Passkey, User

_ALGORITHMS: Final = [
    COSEAlgorithmIdentifier.ECDSA_SHA_256,
    COSEAlgorithmIdentifier.EDDSA,
    COSEAlgorithmIdentifier.RSASSA_PKCS1_v1_5_SHA_256,
]
_PUBLIC_KEY_BYTES_MAX: Final = 1_100  # RSA with 8,192 bits
_TIMEOUT_MS: Final = 300_000
_ASSERTION: Final = "passkey"
_OPAQUE: Final = b"\xff"
"""A user handle is this byte and the id of the passkey. No user name starts with it."""
_ID_BYTES: Final = 16
_VERIFIED: Final = structs.UserVerificationRequirement.REQUIRED

logger = system.logger(__name__)


class Signed(NamedTuple):
    """A right assertion of a passkey."""

    passkey: Passkey
    challenge_ns: int
    counter: int


class Created(NamedTuple):
    """The values of AddPasskey that come from the ceremony."""

    passkey_id: str
    is_synced: bool
    counter: int
    credential: str


class Passkeys:
    """Makes the options for a browser, and checks its answers. The library reports malformed input
    with exceptions of any type."""

    def __init__(self, tickets: Tickets, proxy: Proxy, exchange: str, key: bytes) -> None:
        """`exchange` is the name that authenticators show. `key` is a secret of this exchange."""
        self._handle_key = hmac.digest(key, b"user handles", "sha256")
        self._tickets = tickets
        self._proxy = proxy
        self._exchange = exchange
        self._log = LimitedLog(logger)

    def origin_of(self, request: web.Request) -> str:
        """The page that sends a request. Its host is the RP ID, so a client must not be able to
        choose it. Raises ApiError if passkeys do not work there."""
        proxy = self._proxy
        proxy.check_origin(request)
        origin = request.headers["Origin"].lower()
        if suits_passkeys(origin) and (
            origin == proxy.public_url if proxy.public_url else _rp_id(origin) == "localhost"
        ):
            return origin
        remedy = f"Set {proxy.table}.public_url to an https:// address with a host name"
        if suits_passkeys(proxy.public_url):
            remedy = f"Open {proxy.public_url}"
        elif not proxy.public_url:
            remedy += ", or open this page under the name localhost"
        raise ApiError(Code.FOREIGN_PAGE, f"Passkeys do not work at {origin[:100]!r}. {remedy}.")

    def request_options(self, origin: str, user: User) -> dict[str, Any]:
        """The options of `navigator.credentials.get()`. For a user without passkeys, such as
        nobody, the browser offers all that it has."""
        challenge = self._tickets.make(system.time_ns().to_bytes(8), _ASSERTION)
        options = webauthn.generate_authentication_options(
            rp_id=_rp_id(origin),
            challenge=challenge.encode(),
            timeout=_TIMEOUT_MS,
            allow_credentials=_descriptors(user),
            user_verification=_VERIFIED,
        )
        return helpers.options_to_json_dict(options)

    def claimed(self, users: UserTable, assertion: Assertion) -> User | None:
        """The user whom an assertion claims. A passkey of release 0.4 has the name as handle."""
        handle = _handle_in(assertion)
        if handle.startswith(_OPAQUE):
            return users.with_passkey(handle[1:].hex())
        return users.get(handle.decode(errors="replace"))

    def check(self, origin: str, user: User, assertion: Assertion) -> Signed | None:
        """The proof in a right assertion that this process does not know as used."""
        owned = (each for each in user.all_passkeys() if _parts(each)[0] == assertion.id)
        passkey = next(owned, None)
        if passkey is None:
            return None
        handles = "", user.name.encode().hex(), _OPAQUE.hex() + passkey.passkey_id
        if _handle_in(assertion).hex() not in handles:
            return None
        try:
            challenge, value = self._challenge_in(assertion.response.clientDataJSON, _ASSERTION)
            if (challenge_ns := int.from_bytes(value)) <= passkey.challenge_ns:
                raise ValueError("it has signed this challenge or a later one before")
            verified = webauthn.verify_authentication_response(
                credential=msgspec.to_builtins(assertion),
                expected_challenge=challenge,
                expected_rp_id=_rp_id(origin),
                expected_origin=origin,
                credential_public_key=base64url_to_bytes(_parts(passkey)[1]),
                # The copies of a synced passkey count separately, or not at all.
                credential_current_sign_count=0 if passkey.is_synced else passkey.counter,
                require_user_verification=True,
            )
        except Exception as error:
            self._log.warning("a passkey of user %r is refused: %.200r", user.name, error)
            return None
        return Signed(passkey, challenge_ns, verified.new_sign_count)

    def creation_options(self, origin: str, user: User, address: str) -> dict[str, Any]:
        """The options of `navigator.credentials.create()`. A device keeps one passkey for each RP
        ID and user handle. An RP ID has no port, so the handle must differ between exchanges."""
        # The id of a removed passkey is used again, so that a device replaces its useless copy.
        texts = (f"{place} {origin} {user.name}".encode() for place in count())
        ids = (hmac.digest(self._handle_key, text, "sha256")[:_ID_BYTES] for text in texts)
        passkey_id = next(each for each in ids if user.passkey(each.hex()) is None)
        shown = address or user.name
        options = webauthn.generate_registration_options(
            rp_id=_rp_id(origin),
            rp_name=self._exchange,
            user_name=shown,
            user_display_name=f"{shown} at {urlsplit(origin).netloc}",
            user_id=_OPAQUE + passkey_id,
            challenge=self._tickets.make(passkey_id, _creation(user)).encode(),
            timeout=_TIMEOUT_MS,
            authenticator_selection=structs.AuthenticatorSelectionCriteria(
                resident_key=structs.ResidentKeyRequirement.REQUIRED, user_verification=_VERIFIED
            ),
            exclude_credentials=_descriptors(user),
            supported_pub_key_algs=_ALGORITHMS,
        )
        return helpers.options_to_json_dict(options)

    def created(self, origin: str, user: User, attestation: Attestation) -> Created:
        """The new passkey in a browser's answer. Raises ApiError with the cause."""
        try:
            challenge, passkey_id = self._challenge_in(
                attestation.response.clientDataJSON, _creation(user)
            )
            verified = webauthn.verify_registration_response(
                credential=msgspec.to_builtins(attestation),
                expected_challenge=challenge,
                expected_rp_id=_rp_id(origin),
                expected_origin=origin,
                require_user_verification=True,
                supported_pub_key_algs=_ALGORITHMS,
            )
            key = verified.credential_public_key
            if len(key) > _PUBLIC_KEY_BYTES_MAX:
                raise ValueError(f"its public key has more than {_PUBLIC_KEY_BYTES_MAX} bytes")
            # A key that cannot be loaded would be a second factor that never works.
            helpers.decoded_public_key_to_cryptography(helpers.decode_credential_public_key(key))
            if bytes_to_base64url(verified.credential_id) != attestation.id:
                raise ValueError("its id is not the one that the authenticator has reported")
            if any(_parts(each)[0] == attestation.id for each in user.all_passkeys()):
                raise ValueError("you have added it already")
        except Exception as error:
            detail = f"the new passkey is refused ({error!s:.200}): start again"
            raise ApiError(Code.INVALID_FIELD, detail) from None
        is_synced = verified.credential_device_type is structs.CredentialDeviceType.MULTI_DEVICE
        credential = f"{attestation.id}.{bytes_to_base64url(key)}"
        return Created(passkey_id.hex(), is_synced, verified.sign_count, credential)

    def _challenge_in(self, client_data: str, purpose: str) -> tuple[bytes, bytes]:
        """The challenge that a browser has answered, and the value of that ticket."""
        data = helpers.parse_client_data_json(base64url_to_bytes(client_data))
        if data.cross_origin:
            raise ValueError("it comes from a frame in another site")
        value = self._tickets.read(data.challenge.decode(errors="replace"), purpose)
        if value is None:
            raise ValueError("the challenge is unknown, used or older than ten minutes")
        return data.challenge, value


def _handle_in(assertion: Assertion) -> bytes:
    with suppress(ValueError):
        return base64url_to_bytes(assertion.response.userHandle or "")
    return b""


def _rp_id(origin: str) -> str:
    return urlsplit(origin).hostname or ""


def _creation(user: User) -> str:
    """The challenge is used once, because its use starts the next generation."""
    return f"id of a new passkey {user.generation} {user.name}"


def _parts(passkey: Passkey) -> tuple[str, str]:
    """The credential ID and the public key. A stand-in of the archive has neither."""
    credential_id, dot, key = passkey.credential.partition(".")
    return (credential_id, key) if dot else ("", "")


def _descriptors(user: User) -> list[structs.PublicKeyCredentialDescriptor]:
    ids = filter(None, (_parts(each)[0] for each in user.all_passkeys()))
    return [structs.PublicKeyCredentialDescriptor(base64url_to_bytes(each)) for each in ids]
