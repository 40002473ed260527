"""Whether the exchange.toml of a waiting process has the present clients.

The log has a digest of each client's credentials, but not the credentials. A file that differs from
them is either old or has a change that is not applied yet. It counts as a change only if this
folder has seen the file agree with the present digests. A return to earlier ones counts only at the
process that has served last.

The file `agreed` is the line "FIXAGREED VERSION CRC32C", the digest of all clients, and a byte that
is 1 if this process has served with them. A damaged one counts as none.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import Final

import msgspec

from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.gateway.fix.checksum_line import checked, with_checksum
from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings

FILE_NAME: Final = "agreed"
_MAGIC: Final = b"FIXAGREED 1"
_FORMER_MAX: Final = 32


class Logins(msgspec.Struct, array_like=True, frozen=True):
    """The digest of each client that may log on, and the `digest` of earlier such sets."""

    by_client: dict[str, bytes]
    former: tuple[bytes, ...] = ()

    @classmethod
    def of(cls, clients: Iterable[FixSessionSettings]) -> Logins:
        return cls({each.comp_id: _digest_of(each) for each in clients})

    @property
    def digest(self) -> bytes:
        return _digest(sorted(self.by_client.items()), 8)

    def after(self, before: Logins | None) -> Logins:
        """The same clients as the successors of others."""
        earlier, own = () if before is None else (*before.former, before.digest), self.digest
        return Logins(self.by_client, tuple(each for each in earlier if each != own)[-_FORMER_MAX:])

    def differing(self, other: Logins) -> list[str]:
        return sorted({name for name, _ in self.by_client.items() ^ other.by_client.items()})


def _digest_of(client: FixSessionSettings) -> bytes:
    """A hash has a salt. Of a password in clear, too few bits count to confirm a guess."""
    secrets = _digest(client.password, 2), str(client.password_hash or "")
    names = client.username, client.certificate_name, sorted(client.copies_of)
    addresses = sorted(map(str, client.allowed_addresses))
    return _digest((*secrets, *names, addresses, *sorted(client.copied_accounts)), 8)


def _digest(value: object, size: int) -> bytes:
    return blake2b(msgspec.msgpack.encode(value), digest_size=size).digest()


class Agreement:
    """The latest digests in the log that the file of this folder's process has had."""

    def __init__(self, folder: Path) -> None:
        self._path, self._content = folder / FILE_NAME, b""
        with suppress(OSError, ValueError):
            self._content = checked(_MAGIC, self._path.read_bytes())

    def is_with(self, logged: Logins) -> bool:
        return self._content[:-1] == logged.digest

    def has_served(self, logged: Logins) -> bool:
        return self._content == logged.digest + b"\1"

    def note(self, logged: Logins, *, has_served: bool) -> None:
        """Raises OSError."""
        if (content := logged.digest + bytes([has_served])) != self._content:
            write_file(self._path, with_checksum(_MAGIC, content), is_synced=False)
            self._content = content
