"""Checks the ID token of an OpenID provider (OpenID Connect Core, 3.1.3.7)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec
from joserfc import jwk, jws, jwt
from joserfc.errors import JoseError

ALGORITHMS: Final = (
    *(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    *("EdDSA", "Ed25519", "Ed448"),
)
"""A token cannot choose `none`, or an algorithm whose key the client knows."""
_DRIFT_S: Final = 60
_ROUNDING_S: Final = 2
_KEYS_TRIED_MAX: Final = 32
_CHECKED: Final = ("iss", "sub", "aud", "azp", "exp", "iat", "nbf", "nonce", "auth_time")
_INVALID: Final = (JoseError, msgspec.DecodeError, ValueError, TypeError, LookupError)
_TO_URL_ALPHABET: Final = str.maketrans("+/", "-_", "=")


class Refused(Exception):
    """The provider has not vouched for the person. The text is for the log."""


class Expected(NamedTuple):
    """The login that a token must belong to. Unless `asked_at_s` is 0, the person must have shown
    credentials since then. Without `needs_auth_time`, a token may leave that open."""

    issuer: str
    client_id: str
    nonce: str
    asked_at_s: float = 0
    needs_auth_time: bool = False


class _Registry(jws.JWSRegistry):
    """A header may hold a chain of certificates, and an RSA key may have 16,384 bits."""

    max_header_length = 64 << 10
    max_signature_length = 4 << 10


def subject_in(id_token: str, keys: Any, expected: Expected, now_s: float) -> str:
    """The subject of a valid token. `keys` is the provider's JSON Web Key Set. Raises Refused."""
    if id_token.count(".") == 4:
        raise Refused("the ID token is encrypted: turn that off for this client at the provider")
    rules = jwt.JWTClaimsRegistry(
        int(now_s),
        _DRIFT_S,
        iss={"essential": True, "value": expected.issuer},
        aud={"essential": True, "value": expected.client_id},
        azp={"value": expected.client_id},
        nonce={"essential": True, "value": expected.nonce},
        sub={"essential": True},
        exp={"essential": True},
        iat={"essential": True},
    )
    try:
        found = msgspec.json.decode(_payload(id_token, keys), type=dict[str, Any])
        claims = {name: found[name] for name in _CHECKED if found.get(name) not in (None, "")}
        if type(claims.get("sub")) is int:  # some providers send the number of their user
            claims["sub"] = str(claims["sub"])
        rules.validate(claims)
        if expected.asked_at_s:
            _check_asked(claims, expected, now_s)
    except (*_INVALID, ArithmeticError, RecursionError) as error:
        raise Refused(f"the ID token is invalid: {error!r:.200}") from error
    return str(claims["sub"])


def _check_asked(claims: dict[str, Any], expected: Expected, now_s: float) -> None:
    """Compare two durations, so that a difference of the two clocks does not count."""
    if "auth_time" in claims:
        age_s = claims["iat"] - float(claims["auth_time"])
        if not age_s <= now_s - expected.asked_at_s + _ROUNDING_S:
            raise Refused(
                f"the provider has used a login of {age_s:.0f} s ago instead of asking again: "
                "log out there, or make it follow prompt=login"
            )
    elif expected.needs_auth_time:
        raise Refused(
            "the ID token has no auth_time, which login.provider_always_asks needs: "
            "turn this claim on at the provider"
        )


def _payload(id_token: str, keys: Any) -> bytes:
    """The payload, if one of the provider's keys has signed it."""
    # Providers add headers of their own.
    registry = _Registry(algorithms=ALGORITHMS, strict_check_header=False)
    signed = jws.extract_compact(id_token.encode(), registry=registry)
    header = signed.headers()
    registry.check_header(header)
    if header["alg"] not in ALGORITHMS:
        raise Refused(
            f"the ID token is signed with {header['alg']!r:.20}: choose RS256 or ES256 for this "
            "client at the provider"
        )
    for key in _candidates(keys["keys"], header):
        with suppress(*_INVALID):  # RFC 7517, 5: a key that cannot be used is ignored
            if jws.validate_compact(signed, jwk.import_key(key), registry=registry):
                return signed.payload
    raise Refused(f"no key of the provider has signed the ID token (kid {header.get('kid')!r:.80})")


def _candidates(keys: list[Any], header: dict[str, Any]) -> Iterator[dict[str, str | list[str]]]:
    """The public parts of the keys for signatures. `kid` only decides which come first, because
    providers omit it, repeat it, or write it differently in the token."""
    usable = [
        key
        for key in keys
        if isinstance(key, dict)
        and key.get("use") in (None, "", "sig")
        and key.get("alg") in (None, "", header["alg"])
        and (not isinstance(key.get("key_ops"), list) or "verify" in key["key_ops"])
    ]
    usable.sort(key=lambda key: key.get("kid") != header.get("kid"))
    for key in usable[:_KEYS_TRIED_MAX]:
        numbers = {name: str(key[name]) for name in "nexy" if key.get(name)}
        yield {name: key[name] for name in ("kty", "crv") if key.get(name)} | {
            name: text.translate(_TO_URL_ALPHABET) for name, text in numbers.items()
        }
