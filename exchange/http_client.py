"""HTTP requests with a deadline to the exchange's own processes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from cluster.http_library import aiohttp
from cluster.settings import Address
from gateway.control import FILE_NAME, Refused, short_name

CONNECT_ERRORS = (aiohttp.ClientError, TimeoutError, OSError)


def _reachable(address: Address) -> Address:
    """A server bound to 0.0.0.0 is reached over loopback."""
    return Address("127.0.0.1", address.port) if address.host == "0.0.0.0" else address


@asynccontextmanager
async def _get(url: str, timeout_s: float) -> AsyncIterator[aiohttp.ClientResponse]:
    """The requests carry no secrets, so a server's certificate is not verified."""
    async with (
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=timeout_s)) as session,
        session.get(url, ssl=False) as response,
    ):
        yield response


async def get_json(address: Address, path: str, timeout_s: float = 2.0) -> Any:
    """The JSON at http://address/path. Raises one of CONNECT_ERRORS, also for an error status."""
    async with _get(f"http://{_reachable(address)}{path}", timeout_s) as response:
        response.raise_for_status()
        return await response.json(content_type=None)


async def get_text(address: Address, path: str, timeout_s: float = 2.0) -> str:
    """The text at http://address/path. Raises one of CONNECT_ERRORS if there is no answer."""
    async with _get(f"http://{_reachable(address)}{path}", timeout_s) as response:
        return await response.text()


async def tell_gateway(
    folder: Path, order: str, session: str, timeout_s: float = 10.0
) -> str | None:
    """Send a command of gateway/control.py to the gateway with this data folder. Returns None, or
    the reason for a refusal. Raises one of CONNECT_ERRORS if the gateway is not listening."""
    async with _post(folder, order, {"session": session}, timeout_s) as response:
        return None if response.status == 200 else (await response.text()).strip()


async def reload_gateway(folder: Path, timeout_s: float = 600.0) -> dict[str, list[str]]:
    """Make the gateway with this data folder read its file; returns gateway.reload.Changes by name.
    Raises Refused, or one of CONNECT_ERRORS if the gateway is not listening."""
    async with _post(folder, "reload", {}, timeout_s) as response:
        if response.status != 200:
            raise Refused((await response.text()).strip())
        changes: dict[str, list[str]] = await response.json()
        return changes


@asynccontextmanager
async def _post(
    folder: Path, route: str, body: dict[str, str], timeout_s: float
) -> AsyncIterator[aiohttp.ClientResponse]:
    timeout = aiohttp.ClientTimeout(total=timeout_s)
    with short_name(folder / FILE_NAME) as name:
        async with (
            aiohttp.ClientSession(connector=aiohttp.UnixConnector(name), timeout=timeout) as client,
            client.post(f"http://gateway/{route}", json=body) as response,
        ):
            yield response


async def is_ready(address: Address, timeout_s: float = 1.0, *, has_https: bool = False) -> bool:
    """Whether /readyz answers 200."""
    scheme = "https" if has_https else "http"
    try:
        async with _get(f"{scheme}://{_reachable(address)}/readyz", timeout_s) as response:
            return response.status == 200
    except CONNECT_ERRORS:
        return False


async def node_statuses(
    addresses: dict[int, Address], timeout_s: float = 1.0
) -> dict[int, dict[str, Any]]:
    """/status of every node that answers, by node id."""

    async def one(node_id: int, address: Address) -> tuple[int, dict[str, Any] | None]:
        try:
            found = await get_json(address, "/status", timeout_s)
        except (*CONNECT_ERRORS, ValueError):
            return node_id, None
        return node_id, found if isinstance(found, dict) else None

    answers = await asyncio.gather(*(one(*item) for item in addresses.items()))
    return {node_id: found for node_id, found in answers if found is not None}


def leader_of(statuses: dict[int, dict[str, Any]]) -> int | None:
    """The node that reports itself leader in the highest term; None if there is none."""
    leaders = [
        (int(status["term"]), node_id)
        for node_id, status in statuses.items()
        if status["role"] == "leader"
    ]
    return max(leaders)[1] if leaders else None
