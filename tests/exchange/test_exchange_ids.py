"""To which exchange the folder of a gateway belongs."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import FrameKind, FrameReader, frame, unpack
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, resolved
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.folders import exchange_ids
from replicated_exchange.exchange.folders.exchange_ids import (
    configured_exchange,
    exchange_of_gateway,
    note_exchange_once,
)
from replicated_exchange.exchange.wiring.services import _cluster_client
from replicated_exchange.harness.deadlines import scaled

GATEWAY = "gateway-fix"


def exchange(folder: Path, cluster_id: str) -> Config:
    return resolved({"cluster": {"id": cluster_id}}, folder)


async def node_of_prod(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """A leader that welcomes every client."""
    frames = FrameReader(1 << 20)
    while data := await reader.read(1 << 16):
        for kind, *_ in map(unpack, frames.feed(data)):
            if kind == FrameKind.HELLO:
                writer.write(frame((FrameKind.WELCOME, 1, 1, 0, 0, "prod")))
    writer.close()


async def connect(make_client: Callable[..., ClusterClient]) -> None:
    """Start a gateway's client, and close it once the leader has welcomed it."""
    async with await asyncio.start_server(node_of_prod, "127.0.0.1", 0) as server:
        nodes = {1: Address(*server.sockets[0].getsockname())}
        client = make_client("fix-1", nodes, on_batch=lambda batch: None)
        async with asyncio.timeout(scaled(10)):
            await client.start()
        await client.close()


@pytest.mark.parametrize("configured", ["prod", ""])
def test_the_folder_of_a_gateway_serves_one_exchange(tmp_path: Path, configured: str) -> None:
    """Also where exchange.toml has named it from the start."""
    config = exchange(tmp_path, configured)
    asyncio.run(connect(_cluster_client(config, config.process(FIX))))
    assert exchange_of_gateway(exchange(tmp_path, ""), GATEWAY) == "prod"
    with pytest.raises(ConfigError, match="belongs to exchange prod, but this is exchange test"):
        exchange_of_gateway(exchange(tmp_path, "test"), GATEWAY)


def test_a_full_disk_stops_no_gateway_that_notes_its_exchange(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def full(*_: Any) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(exchange_ids, "note_exchange", full)
        note_exchange_once(tmp_path, "prod")
    assert "cannot record that it belongs to exchange prod (No space left" in caplog.text
    note_exchange_once(tmp_path, "prod")
    assert (tmp_path / exchange_ids.FILE_NAME).exists()


def test_verbs_work_for_a_user_who_may_not_see_the_folders_of_the_nodes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Tests may run as root, who may see everything."""

    def forbidden(self: Path) -> bool:
        raise PermissionError(errno.EACCES, "Permission denied", str(self))

    monkeypatch.setattr(Path, "is_dir", forbidden)
    assert configured_exchange(exchange(tmp_path, "")) == ""
