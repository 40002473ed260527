"""The users of a process, packed: of a million customers only a few send requests."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.oms.state.users import User

_UNPACKED_MAX: Final = 50_000


class UserTable:
    """Users by name, key, passkey and subject. An idle user has no object that the garbage
    collector visits. Rows may arrive out of order, so a key or a subject belongs to its latest
    claimant."""

    def __init__(self) -> None:
        self._rows: dict[str, bytes] = {}
        self._unpacked: dict[str, User] = {}
        self._keys: dict[str, tuple[str, bytes]] = {}
        self._subjects: dict[str, str] = {}
        self._passkeys: dict[str, str] = {}

    def __len__(self) -> int:
        return len(self._rows)

    def __contains__(self, name: str) -> bool:
        return name in self._rows

    def __iter__(self) -> Iterator[User]:
        return (User(name, *unpack(row)) for name, row in self._rows.items())

    def get(self, name: str) -> User | None:
        """The user with this name, even if revoked."""
        user = self._unpacked.get(name)
        if user is None and (row := self._rows.get(name)) is not None:
            if len(self._unpacked) >= _UNPACKED_MAX:
                self._unpacked.clear()
            user = self._unpacked[name] = User(name, *unpack(row))
        return user

    def key(self, key_id: str) -> tuple[str, bytes] | None:
        """The name of a key's owner, and the digest of its secret. It unpacks nothing, so a known
        key takes as long as an unknown one."""
        return self._keys.get(key_id)

    def with_subject(self, owner: str, issuer: str, subject: str) -> User | None:
        """The user as whom a provider's subject logs in at this kind of process."""
        user = self.get(self._subjects.get(f"{issuer}\n{subject}", ""))
        return user if user is not None and user.owner == owner else None

    def with_passkey(self, passkey_id: str) -> User | None:
        """The owner of a passkey."""
        return self.get(self._passkeys.get(passkey_id, ""))

    def put(self, user: User) -> None:
        """Add a user, or replace the one of the same name."""
        name = user.name
        if (before := self.get(name)) is not None:
            del self._unpacked[name]
            for key_id, digest in before.keys:
                if self._keys.get(key_id) == (name, digest):
                    del self._keys[key_id]
            if self._subjects.get(subject := "\n".join(before.subject)) == name:
                del self._subjects[subject]
            for passkey_id, *_ in before.passkeys:
                self._passkeys.pop(passkey_id, None)
        # The copy has the exact size, and the encoder's result may have spare room.
        self._rows[name] = bytes(memoryview(pack(user.row()[1:])))
        for key_id, digest in user.keys:
            self._keys[key_id] = name, digest
        if user.subject:
            self._subjects["\n".join(user.subject)] = name
        for passkey_id, *_ in user.passkeys:
            self._passkeys[passkey_id] = name
