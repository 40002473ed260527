"""Passkeys for tests: one in software, and Chromium's virtual authenticator on a page.

A page needs `login.passkeys = true`, and must be opened under the name localhost (`at_localhost`).
"""

from __future__ import annotations

import json
from base64 import urlsafe_b64encode
from hashlib import sha256
from typing import Any

import cbor2
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from cluster import system

PRESENT, VERIFIED, SYNCED, _HAS_KEY = 0x01, 0x04, 0x18, 0x40
"""Flags of the authenticator data."""


def text_of(data: bytes) -> str:
    """Bytes in base64url."""
    return urlsafe_b64encode(data).decode().rstrip("=")


class SoftwarePasskey:
    """One passkey, with the browser around it. Tests change its attributes to spoil an answer."""

    def __init__(self, origin: str, *, is_synced: bool = False) -> None:
        self.origin = origin
        self.flags = PRESENT | VERIFIED | (SYNCED if is_synced else 0)
        self.counter, self.step = 0, 0 if is_synced else 1
        self.id = system.token_bytes(20)
        self.key = ec.generate_private_key(ec.SECP256R1())
        point = self.key.public_key().public_numbers()
        self.public_key = {1: 2, 3: -7, -1: 1, -2: point.x.to_bytes(32), -3: point.y.to_bytes(32)}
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
        signature = self.key.sign(data + sha256(client_data).digest(), ec.ECDSA(hashes.SHA256()))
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


def at_localhost(url: str) -> str:
    """Browsers offer no passkeys to a page at an IP address."""
    return url.replace("127.0.0.1", "localhost")


async def virtual_authenticator(page: Any, transport: str = "internal") -> tuple[Any, str]:
    """Give a page of Playwright a device that verifies its user and agrees to everything. Returns
    the CDP session and the `authenticatorId`, for further commands of the domain WebAuthn."""
    session = await page.context.new_cdp_session(page)
    await session.send("WebAuthn.enable")
    options = {"protocol": "ctap2", "transport": transport, "hasResidentKey": True}
    options |= {"hasUserVerification": True, "isUserVerified": True}
    added = await session.send("WebAuthn.addVirtualAuthenticator", {"options": options})
    return session, added["authenticatorId"]


async def open_passkeys(page: Any) -> None:
    """Open the dialog of the user who is logged in."""
    await page.get_by_role("button", name=": change password").click()
    await page.get_by_role("button", name="Passkeys …").click()


async def add_passkey(page: Any, label: str = "phone") -> list[str]:
    """Add the first passkey of a user who has just logged in, and return the recovery codes."""
    await open_passkeys(page)
    return await finish_first_passkey(page, label)


async def finish_first_passkey(page: Any, label: str) -> list[str]:
    """The same, from the form that asks for its name."""
    await page.get_by_label("Name of the passkey").fill(label)
    await page.get_by_role("button", name="Add a passkey").click()
    codes = page.get_by_label("Recovery codes").locator("li")
    await codes.first.wait_for()
    recovery: list[str] = await codes.all_text_contents()
    await page.get_by_role("button", name="I have saved them").click()
    return recovery


async def log_in_with_passkey(page: Any) -> None:
    """Log in without a name or a password."""
    await page.get_by_role("button", name="Log in with a passkey").click()
    await page.get_by_role("button", name=": change password").wait_for()
