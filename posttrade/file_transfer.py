"""Sends a checked copy of a database from the serving post-trade process to the other one.

The answer starts with empty lines while the copy is made, so that silence means a failure. Then
comes a line of JSON, with `size` and `sha256` or with `error`, and then the file.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector, web
from replicated_exchange.cluster.storage.copying import Copied, copy_database, describe_file
from replicated_exchange.cluster.storage.database import (
    check_integrity,
    noting_damage,
    open_to_read,
)
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.reports.remote import Remote

COPIES_PATH: Final = "/operators/copies/"
ROOM_BYTES: Final = 1 << 30
"""A copy leaves room for the reserve of a node on the same disk."""
_SIGN_OF_LIFE_S: Final = 2.0
_CONNECT_S: Final = 3.0
_SILENCE_S: Final = 30.0
_PIECE_BYTES: Final = 1 << 20
_INSTRUCTIONS_PER_LOOK: Final = 10_000_000

type Check = Callable[[sqlite3.Connection], object]


def check_room(folder: Path, size: int) -> None:
    """Raise Unavailable unless the disk can take a file of this size."""
    if shutil.disk_usage(folder).free < size + ROOM_BYTES:
        raise Unavailable(f"a copy needs {(size + ROOM_BYTES) >> 20:,} MiB free in {folder}")


@contextmanager
def _ending() -> Iterator[threading.Event]:
    """An event that ends the work of a thread when its task leaves the block."""
    has_ended = threading.Event()
    try:
        yield has_ended
    finally:
        has_ended.set()


def _check(path: Path, check: Check, has_ended: threading.Event, *, is_frozen: bool) -> None:
    with closing(open_to_read(path, is_frozen=is_frozen)) as db:
        db.set_progress_handler(has_ended.is_set, _INSTRUCTIONS_PER_LOOK)
        check_integrity(db)
        check(db)


def _make_copy(path: Path, copy: Path, check: Check, has_ended: threading.Event) -> Copied:
    def look() -> None:
        if has_ended.is_set():
            raise Unavailable("the copy is no longer wanted")

    disk_steps.remove(copy, missing_ok=True)
    check_room(path.parent, path.stat().st_size)
    try:
        copy_database(RealDisk(), path, copy, on_step=look)
        _check(copy, check, has_ended, is_frozen=True)
    except sqlite3.DatabaseError:
        with noting_damage(path):  # the fault may be in the copy alone
            _check(path, check, has_ended, is_frozen=False)
        raise
    return describe_file(copy)


async def send_copy(request: web.Request, path: Path, check: Check) -> web.StreamResponse:
    """Answer with one moment of a file that is in use. Damage that shows meanwhile is noted."""
    response = web.StreamResponse()
    await response.prepare(request)
    copy, thread = path.with_name("sent.tmp"), system.executor(1, "copy")
    try:
        with _ending() as has_ended:
            work = asyncio.wrap_future(thread.submit(_make_copy, path, copy, check, has_ended))
            try:
                while not (await asyncio.wait([work], timeout=_SIGN_OF_LIFE_S))[0]:
                    await response.write(b"\n")
            finally:
                work.cancel()
        try:
            head = work.result()._asdict()
        except (sqlite3.Error, OSError, Unavailable) as error:
            await response.write_eof(json.dumps({"error": str(error)}).encode() + b"\n")
            return response
        await response.write(json.dumps(head).encode() + b"\n")
        with copy.open("rb") as file:
            while piece := await asyncio.wrap_future(thread.submit(file.read, _PIECE_BYTES)):
                async with asyncio.timeout(_SILENCE_S):
                    await response.write(piece)
        await response.write_eof()
    except ConnectionError, TimeoutError:
        response.force_close()  # the other process asks again
    finally:
        thread.submit(disk_steps.remove, copy, missing_ok=True)
        thread.shutdown(wait=False)
    return response


async def fetch_copy(
    remote: Remote, exchange_id: str, part: str, target: Path, check: Check
) -> None:
    """Write the other process's copy durably into `target`, and check it. Raises Unavailable."""
    host = "127.0.0.1" if remote.address.host == "0.0.0.0" else remote.address.host
    host = f"[{host}]" if ":" in host else host
    url = f"http{'s' * bool(remote.tls)}://{host}:{remote.address.port}{COPIES_PATH}{part}"
    try:
        async with (
            aiohttp.ClientSession(connector=tcp_connector()) as http,
            http.get(
                url,
                params={"exchange": exchange_id},
                headers={} if remote.tls else {"Authorization": f"Bearer {remote.key}"},
                ssl=remote.tls or True,
                server_hostname=remote.name_in_certificate or None,
                timeout=aiohttp.ClientTimeout(connect=_CONNECT_S, sock_read=_SILENCE_S),
            ) as response,
        ):
            sent = await _head_of(response)
            check_room(target.parent, sent.size)
            await _save(response, target, sent.size)
        if await asyncio.to_thread(describe_file, target) != sent:
            raise Unavailable("its copy has not arrived whole")
        with _ending() as has_ended:
            await asyncio.to_thread(_check, target, check, has_ended, is_frozen=True)
    except aiohttp.ClientError, TimeoutError:
        raise Unavailable(f"it does not serve at {remote.address}") from None
    except (OSError, sqlite3.Error) as error:
        raise Unavailable(f"its copy cannot be used here: {error}") from error


async def _head_of(response: aiohttp.ClientResponse) -> Copied:
    try:
        while (line := await response.content.readline()) == b"\n":
            continue
        head = json.loads(line)
        if "error" in head:
            raise Unavailable(str(head["error"]))
        return Copied(int(head["size"]), str(head["sha256"]))
    except ValueError, TypeError, KeyError:
        raise Unavailable("it sends no copy, and may run an earlier release") from None


async def _save(response: aiohttp.ClientResponse, target: Path, size: int) -> None:
    thread = system.executor(1, "copy")
    file = disk_steps.open_file(target)
    try:
        while size and (piece := await response.content.read(min(size, _PIECE_BYTES))):
            await asyncio.wrap_future(thread.submit(file.write, piece))
            size -= len(piece)
        await asyncio.wrap_future(thread.submit(file.flush))
        await asyncio.wrap_future(thread.submit(system.sync_data, file.fileno()))
    finally:
        thread.shutdown()
        file.close()
