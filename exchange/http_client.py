"""HTTP requests with a deadline to the exchange's own processes."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from cluster.server.http_library import aiohttp
from cluster.settings import Address
from gateway.control import FILE_NAME, Refused, short_name

CONNECT_ERRORS = (aiohttp.ClientError, TimeoutError, OSError)


@asynccontextmanager
async def _get(
    address: Address, path: str, timeout_s: float, scheme: str = "http"
) -> AsyncIterator[aiohttp.ClientResponse]:
    """The requests carry no secrets, so a server's certificate is not verified."""
    host = "127.0.0.1" if address.host == "0.0.0.0" else address.host
    async with (
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=timeout_s)) as session,
        session.get(f"{scheme}://{host}:{address.port}{path}", ssl=False) as response,
    ):
        yield response


async def get_json(address: Address, path: str, timeout_s: float = 2.0) -> Any:
    """The JSON at http://address/path. Raises one of CONNECT_ERRORS, also for an error status."""
    async with _get(address, path, timeout_s) as response:
        response.raise_for_status()
        return await response.json(content_type=None)


async def get_text(address: Address, path: str, timeout_s: float = 2.0) -> str:
    """The text at http://address/path. Raises one of CONNECT_ERRORS if there is no answer."""
    async with _get(address, path, timeout_s) as response:
        return await response.text()


async def build_of(
    address: Address, timeout_s: float = 2.0, *, has_https: bool = False
) -> dict[str, str]:
    """The labels of a process's exchange_build_info; none if it does not show them."""
    with suppress(*CONNECT_ERRORS, ValueError):
        async with _get(address, "/metrics", timeout_s, "https" if has_https else "http") as answer:
            text = await answer.text()
        if labels := re.search(r"^exchange_build_info\{(.*)\}", text, re.MULTILINE):
            return dict(re.findall(r'(\w+)="([^"]*)"', labels[1]))
    return {}


async def tell_gateway(
    folder: Path, order: str, session: str, timeout_s: float = 10.0
) -> str | None:
    """Send a command of gateway/control.py to the gateway with this data folder. Returns None, or
    the reason for a refusal. Raises one of CONNECT_ERRORS if the gateway is not listening."""
    async with _post(folder, order, {"session": session}, timeout_s) as response:
        return None if response.status == 200 else (await response.text()).strip()


async def reload_gateway(
    folder: Path, timeout_s: float = 600.0, *, only_removes: bool = False
) -> dict[str, list[str]]:
    """Make the gateway with this data folder read its file; returns gateway.reload.Changes by name.
    Raises Refused, or one of CONNECT_ERRORS if the gateway is not listening."""
    async with _post(folder, "remove" if only_removes else "reload", {}, timeout_s) as response:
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
        async with _get(address, "/readyz", timeout_s, scheme) as response:
            return response.status == 200
    except CONNECT_ERRORS:
        return False


async def readiness(address: Address, timeout_s: float = 1.0, *, has_https: bool = False) -> str:
    """The reason that /readyz gives for not being ready, or "no answer"; "" for a ready process."""
    try:
        async with _get(address, "/readyz", timeout_s, "https" if has_https else "http") as answer:
            if answer.status == 200:
                return ""
            is_json = answer.content_type == "application/json"
            text = (await answer.json()).get("reason") if is_json else await answer.text()
            return str(text or "").strip() or f"status {answer.status}"
    except (*CONNECT_ERRORS, ValueError):
        return "no answer"


async def node_statuses(
    addresses: dict[int, Address], timeout_s: float = 1.0
) -> dict[int, dict[str, Any]]:
    """/status of every node that answers, by node id."""

    async def status(address: Address) -> Any:
        with suppress(*CONNECT_ERRORS, ValueError):
            return await get_json(address, "/status", timeout_s)

    answers = zip(addresses, await asyncio.gather(*map(status, addresses.values())), strict=True)
    return {node_id: found for node_id, found in answers if isinstance(found, dict)}


def aliases_in(statuses: dict[int, dict[str, Any]]) -> dict[int, int]:
    """The nodes whose address is a second name for that of another node, each with that node."""
    ids = {node: each.get("node_id", node) for node, each in statuses.items()}
    return {node: other for node, other in ids.items() if node != other == ids.get(other)}


def without_aliases(statuses: dict[int, dict[str, Any]]) -> dict[int, dict[str, Any]]:
    """Each status once, under the number of the node that has given it."""
    aliases = aliases_in(statuses)
    return {node: each for node, each in statuses.items() if node not in aliases}


def leader_of(statuses: dict[int, dict[str, Any]]) -> int | None:
    """The node that reports itself leader in the highest term; None if there is none."""
    own = without_aliases(statuses)
    leaders = [(each["term"], node) for node, each in own.items() if each["role"] == "leader"]
    return max(leaders)[1] if leaders else None
