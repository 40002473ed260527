"""The tokens of logins, and the ID tokens of usual and unusual OpenID providers."""

from __future__ import annotations

import json
from base64 import b64encode, urlsafe_b64decode, urlsafe_b64encode

import pytest
from joserfc import jws
from joserfc.jwk import ECKey, OctKey, OKPKey, RSAKey

from replicated_exchange.gateway.http import tokens
from replicated_exchange.gateway.http.tokens import Claims, Tokens
from replicated_exchange.gateway.login.id_tokens import Expected, Refused, subject_in

OWN_KEY = bytes(range(32))
HEAD = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9."
ISSUED = {
    # By the programs of d73f73d and of 21407493. Release 4fe7170 had no tokens.
    HEAD + "eyJzdWIiOiJhbm4iLCJnZW4iOjEsImtleSI6IiIsImlhdCI6MTAwMCwiZXhwIjoyMDAwfQ."
    "lP6owGsSGGB2h-kP3tvpZHi1pN4Hvlho655lJnlqed8": Claims("ann", 1, "", 1000, 2000),
    # By that of 21407493.
    HEAD + "eyJzdWIiOiJhXCI8bj5cXG4iLCJnZW4iOjMsImtleSI6IktFWTEiLCJpYXQiOjEwMDAsImV4cCI6MjAwMCwian"
    "RpIjoiMTAwMDAwMDAwMDAwNyIsInBlbmRpbmciOiJjb2RlIn0."
    "8lZ9_3YcNpjrGzClYwraYsZIZM1j8i7brsjKrLeFVXI": (
        Claims('a"<n>\\n', 3, "KEY1", 1000, 2000, "1000000000007", "code")
    ),
}


def unsigned(header, claims):
    parts = (urlsafe_b64encode(json.dumps(part).encode()) for part in (header, claims))
    return b".".join([*parts, b""]).decode().replace("=", "")


@pytest.mark.parametrize("issued", ISSUED, ids=["login", "pending"])
def test_a_token_of_a_release_is_valid_until_it_expires_and_is_made_alike(issued):
    own, claims = Tokens(OWN_KEY), ISSUED[issued]
    assert [own.check(issued, now_s) for now_s in (999, 1999.9, 2000)] == [claims, claims, None]
    assert own.make(claims) == issued  # for a gateway that is not upgraded yet
    assert Tokens(bytes(32)).check(issued, 1000) is None


def test_only_a_whole_token_with_hs256_is_valid():
    claims = {"sub": "ann", "gen": 1, "key": "", "iat": 1000, "exp": 2000}
    key, valid = OctKey.import_key(OWN_KEY), next(iter(ISSUED))
    wrong = ["", "..", "a.b.c", "\ud800", valid[:-2], valid + ".", valid.replace("hbm4i", "ib2Ii")]
    headers = {"alg": "none"}, {"alg": []}, ["alg"], "alg", {"alg": "HS256", "crit": 1}, None
    wrong += [unsigned(header, claims) for header in headers]
    wrong += [jws.serialize_compact({"alg": "HS512"}, json.dumps(claims), key, ["HS512"])]
    wrong += [jws.serialize_compact({"alg": "HS256"}, each, key) for each in ("[]", '{"sub":1}')]
    assert [Tokens(OWN_KEY).check(each, 1000) for each in wrong] == [None] * len(wrong)


def test_few_tokens_are_remembered(monkeypatch):
    monkeypatch.setattr(tokens, "_REMEMBERED_MAX", 3)
    own = Tokens(OWN_KEY)
    made = [own.make(Claims("ann", number, "", 0, 9)) for number in range(10)]
    assert [own.check(each, 1).gen for each in made * 2] == [*range(10)] * 2
    assert len(own._verified) <= 3


# --- the provider ---------------------------------------------------------------------------------

ISSUER, NOW_S = "https://id.example.com", 1_111_111_109
EXPECTED = Expected(ISSUER, "x", "n")
KEY, OTHER, RSA = ECKey.generate_key(), ECKey.generate_key(), RSAKey.generate_key(2048)
EDWARDS, P384 = OKPKey.generate_key("Ed25519"), ECKey.generate_key("P-384")
CLAIMS = {"iss": ISSUER, "sub": "7", "aud": "x", "exp": NOW_S + 60, "iat": NOW_S, "nonce": "n"}


def public(key=KEY, **members):
    return key.as_dict(private=False) | {"kid": "1"} | members


def token(key=KEY, alg="ES256", header=None, **changes):
    claims = {name: value for name, value in (CLAIMS | changes).items() if value is not None}
    registry = jws.JWSRegistry(algorithms=[alg], strict_check_header=False)
    header = {"alg": alg} | ({"kid": "1"} if header is None else header)
    return jws.serialize_compact(header, json.dumps(claims), key, registry=registry)


def subject(id_token, keys=None, expected=EXPECTED):
    return subject_in(id_token, {"keys": keys or [public()]}, expected, NOW_S)


PADDED = b64encode(b"\0" + urlsafe_b64decode(public(RSA)["n"] + "==")).decode()
UNUSUAL = {
    "nothing": (token(), None),
    "an unknown curve": (token(), [public(OTHER, kid="2", crv="BP-256"), public()]),
    "unknown and broken keys": (token(), [{"kty": "AKP", "kid": "1"}, 1, {}, {"n": []}, public()]),
    "a chain in the header": (token(header={"kid": "1", "x5c": ["A" * 2_000] * 3}), None),
    "a header of its own": (token(header={"kid": "1", "nonce": "abc", "ver": 1}), None),
    "no kid in the token": (token(header={}), [public(OTHER, kid="2"), public()]),
    "no kid at all": (token(header={}), [OTHER.as_dict(private=False), KEY.as_dict(private=False)]),
    "a kid twice": (token(), [public(RSA, use="enc", alg="RSA-OAEP"), public(OTHER), public()]),
    "another form of the kid": (token(header={"kid": "1_ES256"}), None),
    "many earlier keys": (token(), [*(public(OTHER, kid=f"k{n}") for n in range(99)), public()]),
    "empty members": (token(), [public(x5c=None, x5t=None, alg=None, use=None, key_ops=None)]),
    "plain Base64 with a sign byte": (token(RSA, "RS256"), [public(RSA, n=PADDED)]),
    "RS512": (token(RSA, "RS512"), [public(), public(RSA)]),
    "ES384": (token(P384, "ES384"), [public(), public(P384)]),
    "Ed25519": (token(EDWARDS, "Ed25519"), [public(EDWARDS)]),
    "a list of one audience": (token(aud=["x"]), None),
    "several audiences": (token(aud=["y", "x"]), None),
    "several audiences and a party": (token(aud=["x", "y"], azp="x"), None),
    "a number as the subject": (token(sub=7), None),
    "many groups": (token(groups=["g" * 40] * 2_000, jti=1, exp=NOW_S + 0.5), None),
}


@pytest.mark.parametrize("name", UNUSUAL)
def test_a_valid_id_token_names_its_subject(name):
    assert subject(*UNUSUAL[name]) == "7"


SHARED = OctKey.generate_key()
WRONG = {
    "another key": (token(OTHER), None),
    "a key in its own header": (token(OTHER, header={"jwk": public(OTHER)}), None),
    "a key for encryption": (token(), [public(use="enc")]),
    "a key that only encrypts": (token(), [public(key_ops=["encrypt"])]),
    "a key of another algorithm": (token(RSA, "PS256"), [public(RSA, alg="RS256")]),
    "a shared key": (token(SHARED, "HS256"), [SHARED.as_dict()]),
    "no signature": (unsigned({"alg": "none"}, CLAIMS), None),
    "a header that is no object": (unsigned(["alg"], CLAIMS), None),
    "an unknown critical header": (unsigned({"alg": "ES256", "crit": ["a"], "a": 1}, CLAIMS), None),
    "an algorithm of another key": (unsigned({"alg": "RS256", "kid": "1"}, CLAIMS), None),
    "issuer": (token(iss=ISSUER + "/"), None),
    "audience": (token(aud="xy"), None),
    "audiences": (token(aud=["y", "z"], azp="x"), None),
    "party": (token(aud=["x", "y"], azp="y"), None),
    "expired": (token(exp=NOW_S - 61), None),
    "endless": (token(exp=None), None),
    "early": (token(nbf=NOW_S + 61), None),
    "nonce": (token(nonce="m"), None),
    "no nonce": (token(nonce=None), None),
    "no subject": (token(sub=None), None),
    "an empty subject": (token(sub=""), None),
    "no token": ("a.b", None),
    "encrypted": ("a.b.c.d.e", None),
}


@pytest.mark.parametrize("name", WRONG)
def test_a_wrong_id_token_is_refused(name):
    with pytest.raises(Refused):
        subject(*WRONG[name])


@pytest.mark.parametrize("keys", [{}, {"keys": []}, {"keys": 1}, {"keys": [1]}, {"keys": [{}]}])
def test_wrong_keys_refuse_every_token(keys):
    with pytest.raises(Refused):
        subject_in(token(), keys, EXPECTED, NOW_S)


@pytest.mark.parametrize("ahead_s", [-40, 0, 40])
def test_a_provider_that_must_ask_has_asked_since_the_login_started(ahead_s):
    asked, issued_s = EXPECTED._replace(asked_at_s=NOW_S - 10), NOW_S + ahead_s
    assert subject(token(iat=issued_s, auth_time=issued_s - 10), None, asked) == "7"
    for auth_time in (issued_s - 13, "nan", [1]):
        with pytest.raises(Refused):
            subject(token(iat=issued_s, auth_time=auth_time), None, asked)


def test_only_the_strict_setting_needs_auth_time():
    asked = EXPECTED._replace(asked_at_s=NOW_S - 10)
    assert subject(token(), None, asked) == "7"
    with pytest.raises(Refused, match="has no auth_time"):
        subject(token(), None, asked._replace(needs_auth_time=True))
