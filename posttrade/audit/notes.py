"""Checkpoints and keys: c2sp.org/signed-note with Ed25519, and c2sp.org/tlog-checkpoint. Pure.

Each text has exactly one spelling, so that no changed byte goes unnoticed.
"""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Collection
from contextlib import suppress
from hashlib import sha256
from typing import Final, NamedTuple

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from replicated_exchange.cluster.machine import system
from replicated_exchange.posttrade.audit.merkle import HASH_BYTES

_ED25519: Final = b"\1"
_KEY_BYTES: Final = 32
_ID_BYTES: Final = 4
_SIGNATURES_MAX: Final = 100
_NAME: Final = r"[^\s+\x00-\x1f]+"
_KEY: Final = re.compile(rf"({_NAME})\+([0-9a-f]{{8}})\+(\S+)")
_SIGNATURE: Final = re.compile(rf"\N{{EM DASH}} ({_NAME}) (\S+)")
_BODY: Final = re.compile(r"([ -~]+)\n([1-9][0-9]{0,17})\n(\S+)")
_FIRST_EVENT: Final = re.compile(r"exchange/.+/[0-9a-f]{16}-([0-9]{1,19})")
_PRIVATE: Final = "PRIVATE+KEY+"


class Invalid(ValueError):
    """A key, a checkpoint or a proof is malformed or false. The text says how."""


def to_base64(data: bytes) -> str:
    return b64encode(data).decode()


def from_base64(text: str, what: str, length: int = 0) -> bytes:
    """Decode canonical base64, of `length` bytes unless that is 0. Raises Invalid."""
    with suppress(ValueError):
        data = b64decode(text, validate=True)
        if to_base64(data) == text and length in (0, len(data)):
            return data
    raise Invalid(f"{what} is not base64" + (f" of {length} bytes" if length else ""))


class Key(NamedTuple):
    """A public key. Its text is NAME+ID+KEY."""

    name: str
    public: bytes

    @classmethod
    def parse(cls, text: str) -> Key:
        """Raises Invalid."""
        name, key_id, data = _key_fields(text)
        if (key := cls(name, data)).id.hex() != key_id:
            raise Invalid(f"the key of {name} does not match its ID {key_id}: copy it again")
        return key

    @property
    def id(self) -> bytes:
        return sha256(f"{self.name}\n".encode() + _ED25519 + self.public).digest()[:_ID_BYTES]

    @property
    def signer(self) -> str:
        """The name up to its first dot. The old and the new key of a node have one signer."""
        return self.name.partition(".")[0]

    def __str__(self) -> str:
        return f"{self.name}+{self.id.hex()}+{to_base64(_ED25519 + self.public)}"


def _key_fields(text: str) -> tuple[str, str, bytes]:
    found = _KEY.fullmatch(text)
    if found is None or text.startswith(_PRIVATE):
        raise Invalid("a key has the form NAME+ID+KEY, as `exchange audit keys` prints it")
    data = from_base64(found[3], f"the key of {found[1]}", 1 + _KEY_BYTES)
    if data[:1] != _ED25519:
        raise Invalid(f"the key of {found[1]} is not an Ed25519 key")
    return found[1], found[2], data[1:]


class Signature(NamedTuple):
    name: str
    key_id: bytes
    value: bytes


class Checkpoint(NamedTuple):
    """The root of a tree of `size` leaves. `signatures` are unchecked until `signed_by`."""

    origin: str
    size: int
    root: bytes
    signatures: tuple[Signature, ...] = ()

    @classmethod
    def parse(cls, text: str) -> Checkpoint:
        """Raises Invalid."""
        body, _, rest = text.partition("\n\n")
        *lines, end = rest.split("\n")
        found = _BODY.fullmatch(body)
        if found and end:
            raise Invalid("its last line does not end with a line feed: add one, or copy it again")
        if found is None or not 0 < len(lines) <= _SIGNATURES_MAX:
            raise Invalid(
                "a checkpoint has three lines (origin, size, root), an empty line, and a line for "
                "each signature"
            )
        root = from_base64(found[3], "the root", HASH_BYTES)
        return cls(found[1], int(found[2]), root, tuple(map(_signature, lines)))

    @property
    def body(self) -> str:
        """The signed text."""
        return f"{self.origin}\n{self.size}\n{to_base64(self.root)}\n"

    @property
    def events(self) -> range:
        """The numbers of the events that it covers. Raises Invalid for another kind of log."""
        if (found := _FIRST_EVENT.fullmatch(self.origin)) is None:
            raise Invalid(f"{self.origin} is not the origin of an exchange's tree")
        return range(int(found[1]), int(found[1]) + self.size)

    def __str__(self) -> str:
        lines = (
            f"\N{EM DASH} {name} {to_base64(key_id + value)}\n"
            for name, key_id, value in self.signatures
        )
        return "".join([self.body, "\n", *lines])

    def signed_by(self, keys: Collection[Key], needed: int = 0) -> list[Key]:
        """Return those of `keys` that have signed. Raises Invalid if they belong to fewer than
        `needed` signers (0: a majority), or if a signature with the name or the id of one of them
        is false. Signatures of other keys are ignored."""
        signed = []
        for name, key_id, value in self.signatures:
            meant = [key for key in keys if name == key.name or key_id == key.id]
            valid = [key for key in meant if (name, key_id) == (key.name, key.id)]
            valid = [key for key in valid if _verifies(key, value, self.body)]
            if meant and not valid:
                raise Invalid(f"the signature of {meant[0].name} does not match the checkpoint")
            signed += valid
        count, signers = (len({key.signer for key in each}) for each in (signed, keys))
        needed = needed or signers // 2 + 1
        if count < needed:
            names = ", ".join(each.name for each in self.signatures)
            nodes, have = "node" if signers == 1 else "nodes", "has" if count == 1 else "have"
            raise Invalid(
                f"the keys belong to {signers} {nodes}, of which {count} {have} signed and "
                f"{needed} must sign. The checkpoint has signatures of {names}"
            )
        return list(dict.fromkeys(signed))


def _signature(line: str) -> Signature:
    if (found := _SIGNATURE.fullmatch(line)) is None:
        raise Invalid("a signature line has a dash (U+2014), a name and base64, with single spaces")
    data = from_base64(found[2], f"the signature of {found[1]}")
    return Signature(found[1], data[:_ID_BYTES], data[_ID_BYTES:])


def _verifies(key: Key, signature: bytes, body: str) -> bool:
    try:
        Ed25519PublicKey.from_public_bytes(key.public).verify(signature, body.encode())
    except InvalidSignature:
        return False
    return True


class PrivateKey:
    """A node's key. Its text is PRIVATE+KEY+NAME+ID+SEED."""

    def __init__(self, name: str, seed: bytes) -> None:
        self._private = Ed25519PrivateKey.from_private_bytes(seed)
        self.key = Key(name, self._private.public_key().public_bytes_raw())

    @classmethod
    def new(cls, signer: str) -> PrivateKey:
        return cls(f"{signer}.{system.token_hex(4)}", system.token_bytes(_KEY_BYTES))

    @classmethod
    def parse(cls, text: str) -> PrivateKey:
        """Raises Invalid. The id is the checksum."""
        name, key_id, seed = _key_fields(text.strip().removeprefix(_PRIVATE))
        if (private := cls(name, seed)).key.id.hex() != key_id:
            raise Invalid("the key does not fit its id")
        return private

    def text(self) -> str:
        seed = to_base64(_ED25519 + self._private.private_bytes_raw())
        return f"{_PRIVATE}{self.key.name}+{self.key.id.hex()}+{seed}\n"

    def sign(self, checkpoint: Checkpoint) -> Checkpoint:
        """The checkpoint with one more signature."""
        value = self._private.sign(checkpoint.body.encode())
        signature = Signature(self.key.name, self.key.id, value)
        return checkpoint._replace(signatures=(*checkpoint.signatures, signature))
