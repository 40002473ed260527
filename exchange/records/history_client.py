"""Lists and downloads the days of the post-trade process, for `exchange records history`."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.cluster.settings import Address
from replicated_exchange.posttrade.history.answers import BEING_WRITTEN, DayList, FileFacts

PATIENCE_S: Final = 1_800.0
"""How long a file may take to be written."""
_SILENCE_S: Final = 60.0
_PIECE_BYTES: Final = 256 << 10


class Downloaded(FileFacts):
    name: str
    path: str


class HistoryError(Exception):
    """The process has refused a request, or a file has arrived damaged."""


class BeingWritten(HistoryError):
    """The file is not complete yet. Ask again."""


def error_in(refusal: Mapping[str, str]) -> HistoryError:
    sentence = refusal["error"]
    # A process of release 1652e47a or earlier sends no code.
    is_uncoded = "code" not in refusal and "is being written" in sentence
    if refusal.get("code") == BEING_WRITTEN or is_uncoded:
        return BeingWritten(sentence)
    return HistoryError(sentence)


@asynccontextmanager
async def _get(
    address: Address, path: str, query: Mapping[str, str]
) -> AsyncIterator[aiohttp.ClientResponse]:
    host = "127.0.0.1" if address.host == "0.0.0.0" else address.host
    timeout = aiohttp.ClientTimeout(connect=5.0, sock_read=_SILENCE_S)
    async with (
        aiohttp.ClientSession(connector=tcp_connector(), timeout=timeout) as session,
        session.get(f"http://{host}:{address.port}/history/{path}", params=query) as response,
    ):
        if response.status != 200:
            if response.content_type == "application/json":
                raise error_in(await response.json())
            hint = "restart it with history.enabled = true"
            raise HistoryError(f"the post-trade process answers {response.status}: {hint}")
        yield response


async def list_days(address: Address, query: Mapping[str, str]) -> DayList:
    """The answer of /v1/days. Raises HistoryError, and one of aiohttp's CLIENT_ERRORS."""
    async with _get(address, "days", query) as response:
        days: DayList = await response.json()
        return days


async def download(address: Address, name: str, folder: Path) -> Downloaded:
    """Fetch a file unless the folder has it, check it, and write NAME.sha256 beside it. An
    interrupted download continues. Returns its facts, and raises as `list_days`."""
    facts, path = await _described(address, name), folder / name
    sha256 = facts["sha256"]
    if not path.exists() or _sha256_of(path) != sha256:
        part = folder / f"{name}.{sha256[:12]}.part"
        with disk_steps.open_file(part, "a") as file:
            query = {"name": name, "sha256": sha256, "start": str(file.tell())}
            async with _get(address, "content", query) as response:
                async for piece in response.content.iter_chunked(_PIECE_BYTES):
                    file.write(piece)
        if _sha256_of(part) != sha256:
            part.unlink()
            raise HistoryError(
                f"{name} has a wrong checksum. Download it again. If that fails too, delete it "
                "below DATA/history/files. That loses nothing: it is written again"
            )
        part.replace(path)
    (folder / f"{name}.sha256").write_text(f"{sha256}  {name}\n")
    return {"name": name, "path": str(path), **facts}


async def _described(address: Address, name: str) -> FileFacts:
    end_s = system.monotonic() + PATIENCE_S
    while True:
        try:
            async with _get(address, "file", {"name": name, "fresh": "1"}) as response:
                facts: FileFacts = await response.json()
                return facts
        except BeingWritten:
            if system.monotonic() > end_s:
                raise
        await asyncio.tasks.sleep(0.1)


def _sha256_of(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
