"""A passkey in software, for tests and for the simulation of the whole."""

from __future__ import annotations

import json
from base64 import urlsafe_b64encode
from hashlib import sha256
from typing import Any

import cbor2
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from replicated_exchange.cluster.machine import system

PRESENT, VERIFIED, SYNCED, _HAS_KEY = 0x01, 0x04, 0x18, 0x40
"""Flags of the authenticator data."""


def text_of(data: bytes) -> str:
    """Bytes in base64url."""
    return urlsafe_b64encode(data).decode().rstrip("=")


class SoftwarePasskey:
    """One passkey, with the browser around it. Tests change its attributes to spoil an answer.
    Ed25519 signs without chance, so a seed repeats its run."""

    def __init__(self, origin: str, *, is_synced: bool = False) -> None:
        self.origin = origin
        self.flags = PRESENT | VERIFIED | (SYNCED if is_synced else 0)
        self.counter, self.step = 0, 0 if is_synced else 1
        self.id = system.token_bytes(20)
        self.key = Ed25519PrivateKey.from_private_bytes(system.token_bytes(32))
        self.public_key = {1: 1, 3: -8, -1: 6, -2: self.key.public_key().public_bytes_raw()}
        self.user_handle = self.rp_id = ""

    def create(self, options: dict[str, Any]) -> dict[str, Any]:
        """The answer of navigator.credentials.create()."""
        self.user_handle, self.rp_id = options["user"]["id"], options["rp"]["id"]
        attested = bytes(16) + len(self.id).to_bytes(2) + self.id + cbor2.dumps(self.public_key)
        made = {"fmt": "none", "attStmt": {}, "authData": self._data(_HAS_KEY) + attested}
        return self._answer(
            clientDataJSON=text_of(self._client_data("create", options)),
            attestationObject=text_of(cbor2.dumps(made)),
        )

    def get(self, options: dict[str, Any]) -> dict[str, Any]:
        """The answer of navigator.credentials.get()."""
        self.counter += self.step
        data, client_data = self._data(), self._client_data("get", options)
        signature = self.key.sign(data + sha256(client_data).digest())
        return self._answer(
            clientDataJSON=text_of(client_data),
            authenticatorData=text_of(data),
            signature=text_of(signature),
            userHandle=self.user_handle,
        )

    def _data(self, flags: int = 0) -> bytes:
        site = sha256(self.rp_id.encode()).digest()
        return site + bytes([self.flags | flags]) + self.counter.to_bytes(4)

    def _client_data(self, kind: str, options: dict[str, Any]) -> bytes:
        data = {"type": f"webauthn.{kind}", "challenge": options["challenge"]}
        return json.dumps(data | {"origin": self.origin}).encode()

    def _answer(self, **response: str) -> dict[str, Any]:
        own = text_of(self.id)
        return {"id": own, "rawId": own, "type": "public-key", "response": response}
