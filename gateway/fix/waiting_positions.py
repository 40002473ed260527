"""From which event on a client lacks the reports of a session that waits for its grant.

The gateway's cursor moves on without such a session (gateway/grants.py), and the store of a drop
copy gets later events of other sessions. So the file `waiting` keeps the position. A gateway starts
without the sessions in that file, even if they are granted again, and then takes them with their
past events (gateway/reload.py).

The file exists only while a session waits. It has the line "FIXWAIT VERSION CRC32C", and a JSON
list of rows: client, trading session, partition, and the last event that the client does not need.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.gateway.fix.checksum_line import checked, with_checksum
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.fix.session_layer.store import (
    SessionStore,
    StoreError,
    store_path,
)
from replicated_exchange.gateway.grants import sessions_of

FILE_NAME: Final = "waiting"
_MAGIC: Final = b"FIXWAIT 1"


class _Key(NamedTuple):
    client: str
    session: str
    partition: int


class WaitingPositions:
    """The file of one gateway. Its methods raise OSError if they cannot write it."""

    def __init__(self, folder: Path) -> None:
        """Raises StoreError if the file is damaged."""
        self._path = path = folder / FILE_NAME
        self._positions: dict[_Key, int] = {}
        try:
            rows = json.loads(checked(_MAGIC, path.read_bytes()))
        except FileNotFoundError:
            return
        except ValueError as error:
            raise StoreError(
                f"{path}: {error}. After `exchange recovery set-aside {path}` the gateway starts, "
                "but sessions that have waited for their grant may lack the reports of that time"
            ) from error
        self._positions = {_Key(*key): event_seq for *key, event_seq in rows}

    @property
    def sessions(self) -> set[str]:
        """The trading sessions whose past events some client lacks."""
        return {key.session for key in self._positions}

    @property
    def clients(self) -> set[str]:
        """The clients that lack past events."""
        return {key.client for key in self._positions}

    def start(self, settings: FixGatewaySettings, cursors: Sequence[int]) -> None:
        """Keep a position for all that waits in these settings, and for nothing else. Call it
        before the cursors move; there is one for each partition."""
        positions = {}
        for name, client in settings.waiting.items():
            served = settings.sessions[name].copies_of if name in settings.sessions else ()
            lacking = [each for each in sessions_of({name: client}) if each not in served]
            stored = _copied_through(settings.data_dir, client)
            for partition, cursor in enumerate(cursors):
                # A cursor lags behind the stores after a crash, and is 0 after a power failure.
                present = max(cursor, stored.get(partition, 0))
                for session in lacking:
                    key = _Key(name, session, partition)
                    positions[key] = min(self._positions.get(key, present), present)
        self._write(positions)

    def earliest(self, sessions: Collection[str], partition: int, cursor: int) -> int:
        """The event after which these new sessions are read. `cursor` is that of the start."""
        return min([cursor, *(self._positions[key] for key in self._keys(sessions, partition))])

    def is_needed(self, client: FixSessionSettings, session: str, seq: int, cursor: int) -> bool:
        """Whether a client lacks this past event. The store of a trading session decides that
        itself."""
        key = _Key(client.comp_id, session, seq // SHARD_NUMBERS)
        return not client.copies_of or seq > self._positions.get(key, cursor)

    def advance(self, stored_through: Mapping[str, int], partition: int) -> None:
        """The stores have the past events of these sessions up to these numbers."""
        keys = self._keys(stored_through, partition)
        later = {key: max(self._positions[key], stored_through[key.session]) for key in keys}
        self._write(self._positions | later)

    def remove(self, sessions: Collection[str], partition: int) -> None:
        """The stores have all past events of these sessions."""
        ended = set(self._keys(sessions, partition))
        self._write({key: seq for key, seq in self._positions.items() if key not in ended})

    def clear(self) -> None:
        """Remove the file."""
        self._write({})

    def _keys(self, sessions: Collection[str], partition: int) -> list[_Key]:
        of_partition = (key for key in self._positions if key.partition == partition)
        return [key for key in of_partition if key.session in sessions]

    def _write(self, positions: dict[_Key, int]) -> None:
        if positions == self._positions:
            return
        if positions:
            rows = [(*key, event_seq) for key, event_seq in positions.items()]
            write_file(self._path, with_checksum(_MAGIC, json.dumps(rows).encode()))
        else:
            self._path.unlink(missing_ok=True)
        self._positions = positions


def _copied_through(folder: Path, client: FixSessionSettings) -> dict[int, int]:
    """By partition, the last event in the store of a drop copy session."""
    path = store_path(folder, client.comp_id)
    if client.copies_of and path.exists():
        with suppress(StoreError), closing(SessionStore(path, is_read_only=True)) as store:
            return {0: store.last_event_seq, **store.further}
    return {}
