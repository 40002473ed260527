"""The answers of a browser's `navigator.credentials`, in the JSON form of WebAuthn Level 3.

Bytes are in base64url. Browsers add further members, which are ignored.
"""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

_Id = Annotated[str, Meta(min_length=1, max_length=1_364)]  # 1,023 bytes
_Bytes = Annotated[str, Meta(max_length=16_384)]


class AssertionResponse(Struct):
    """The signature of a challenge. `userHandle` is the user's `id` in the enrolment."""

    clientDataJSON: _Bytes
    authenticatorData: _Bytes
    signature: _Bytes
    userHandle: _Bytes | None = None


class Assertion(Struct):
    """The result of `navigator.credentials.get()`. It works once."""

    id: _Id
    rawId: _Id
    type: Literal["public-key"]
    response: AssertionResponse


class AttestationResponse(Struct):
    """The public key of a new passkey."""

    clientDataJSON: _Bytes
    attestationObject: _Bytes


class Attestation(Struct):
    """The result of `navigator.credentials.create()`."""

    id: _Id
    rawId: _Id
    type: Literal["public-key"]
    response: AttestationResponse
