"""HTTP requests with a deadline to the exchange's own processes.

A GET needs no library, because these processes answer HTTP/1.0 with a plain body and then close the
connection. Importing aiohttp would cost `exchange status` a quarter of its time.
"""

from __future__ import annotations

import asyncio
import json
import re
import ssl
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast
from urllib.parse import quote

from replicated_exchange.cluster.server.readiness import SERVES, SILENT, Readiness, readiness_in
from replicated_exchange.cluster.settings import Address

if TYPE_CHECKING:
    from replicated_exchange.cluster.node_status import NodeStatus
    from replicated_exchange.gateway.control import ReloadAnswer

CONNECT_ERRORS: Final = (OSError,)
"""TimeoutError is one of them."""
_LONGEST_ANSWER: Final = 256 << 20


class _Answer(NamedTuple):
    status: int
    is_json: bool
    text: str


async def _get(address: Address, path: str, timeout_s: float, has_https: bool = False) -> _Answer:
    """The requests carry no secrets, so a server's certificate is not verified."""
    host = "127.0.0.1" if address.host == "0.0.0.0" else address.host
    tls = None
    if has_https:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    target, received = quote(path, safe="/?&=,:%+"), bytearray()
    async with asyncio.timeout(timeout_s):
        reader, writer = await asyncio.open_connection(host, address.port, ssl=tls)
        with closing(writer):
            writer.write(f"GET {target} HTTP/1.0\r\nHost: {host}:{address.port}\r\n\r\n".encode())
            while piece := await reader.read(1 << 20):
                received += piece
                if len(received) > _LONGEST_ANSWER:
                    raise ConnectionError(f"the answer of {address} is too long")
    head, has_end, body = received.partition(b"\r\n\r\n")
    status = re.match(rb"HTTP/1\.[01] (\d{3})\b", head)
    length = re.search(rb"(?i)\r\ncontent-length: *(\d{1,18})", head)
    if not (status and has_end) or (length and int(length[1]) != len(body)):
        raise ConnectionError(f"{address} has sent no complete HTTP answer")
    is_json = b"\r\ncontent-type: application/json" in head.lower()
    return _Answer(int(status[1]), is_json, body.decode(errors="replace"))


async def get_json(address: Address, path: str, timeout_s: float = 2.0) -> Any:
    """The JSON at http://address/path. Raises one of CONNECT_ERRORS, also for an error status."""
    answer = await _get(address, path, timeout_s)
    if answer.status >= 400:
        raise ConnectionError(f"http://{address}{path} answers with status {answer.status}")
    return json.loads(answer.text)


async def get_text(address: Address, path: str, timeout_s: float = 2.0) -> str:
    """The text at http://address/path. Raises one of CONNECT_ERRORS if there is no answer."""
    return (await _get(address, path, timeout_s)).text


async def metrics_of(address: Address, timeout_s: float, *, has_https: bool = False) -> str:
    """The page /metrics of a process; "" if it does not answer."""
    with suppress(*CONNECT_ERRORS, ValueError):
        return (await _get(address, "/metrics", timeout_s, has_https)).text
    return ""


async def build_of(
    address: Address, timeout_s: float = 2.0, *, has_https: bool = False
) -> dict[str, str]:
    """The labels of a process's exchange_build_info; none if it does not show them."""
    text = await metrics_of(address, timeout_s, has_https=has_https)
    labels = re.search(r"^exchange_build_info\{(.*)\}", text, re.MULTILINE)
    return dict(re.findall(r'(\w+)="([^"]*)"', labels[1])) if labels else {}


async def tell_gateway(
    folder: Path, order: str, session: str, timeout_s: float = 10.0
) -> str | None:
    """Send a command of gateway/control.py to the gateway with this data folder. Returns None, or
    the reason for a refusal. Raises one of CONNECT_ERRORS if the gateway is not listening."""
    answer = await _post(folder, order, {"session": session}, timeout_s)
    return None if answer.status == 200 else answer.text.strip()


async def enable_faults(folder: Path, timeout_s: float = 10.0) -> str | None:
    """Make the FIX gateway with this data folder produce faults. Returns and raises as
    tell_gateway()."""
    from replicated_exchange.gateway.control import ENABLE_FAULTS

    return _refusal_of(await _post(folder, ENABLE_FAULTS, {}, timeout_s))


async def send_news(folder: Path, session: str, headline: str, text: str) -> str | None:
    """Make a FIX gateway that produces faults send a News(B). Returns and raises as
    tell_gateway()."""
    from replicated_exchange.gateway.control import NEWS

    fields = {"session": session, "headline": headline, "text": text}
    return _refusal_of(await _post(folder, NEWS, fields, 10.0))


def _refusal_of(answer: _Answer) -> str | None:
    if answer.status == 404:
        return "it runs an earlier release: restart it with this one"
    return None if answer.status == 200 else answer.text.strip()


async def reload_gateway(
    folder: Path, timeout_s: float = 600.0, *, only_removes: bool = False
) -> ReloadAnswer:
    """Make the gateway with this data folder read its file; returns gateway.reload.Changes by name.
    Raises Refused, or one of CONNECT_ERRORS if the gateway is not listening."""
    from replicated_exchange.gateway.control import Refused

    answer = await _post(folder, "remove" if only_removes else "reload", {}, timeout_s)
    if answer.status != 200:
        raise Refused(answer.text.strip())
    changes: ReloadAnswer = json.loads(answer.text)
    return changes


async def _post(folder: Path, route: str, body: dict[str, str], timeout_s: float) -> _Answer:
    from replicated_exchange.cluster.server.http_library import aiohttp
    from replicated_exchange.gateway.control import FILE_NAME, short_name

    timeout = aiohttp.ClientTimeout(total=timeout_s)
    with short_name(folder / FILE_NAME) as name:
        try:
            connector = aiohttp.UnixConnector(name)
            async with (
                aiohttp.ClientSession(connector=connector, timeout=timeout) as client,
                client.post(f"http://gateway/{route}", json=body) as response,
            ):
                is_json = response.content_type == "application/json"
                return _Answer(response.status, is_json, await response.text())
        except OSError:  # some errors of aiohttp are of both kinds
            raise
        except aiohttp.ClientError as error:
            raise ConnectionError(str(error)) from error


async def is_ready(address: Address, timeout_s: float = 1.0, *, has_https: bool = False) -> bool:
    """Whether /readyz answers 200."""
    return (await readiness(address, timeout_s, has_https=has_https)).serves


async def one_ready(addresses: Sequence[Address], timeout_s: float = 1.0) -> Address:
    """Of processes that all serve, the first to answer that it is ready. Without one, it is any
    that answers, or else the first address."""
    if len(addresses) == 1:
        return addresses[0]

    async def ask(address: Address) -> tuple[Address, Readiness]:
        return address, await readiness(address, timeout_s)

    asking, found = [asyncio.create_task(ask(each)) for each in addresses], addresses[0]
    try:
        for answer in asyncio.as_completed(asking):
            address, process = await answer
            if process.serves:
                return address
            if not process.is_silent:
                found = address
        return found
    finally:
        for task in asking:
            task.cancel()


async def readiness(
    address: Address, timeout_s: float = 1.0, *, has_https: bool = False
) -> Readiness:
    """Ask /readyz of a process."""
    try:
        answer = await _get(address, "/readyz", timeout_s, has_https)
        if answer.status == 200:
            return SERVES
        text = json.loads(answer.text).get("reason") if answer.is_json else answer.text
        return readiness_in(str(text or "").strip() or f"status {answer.status}")
    except (*CONNECT_ERRORS, ValueError):
        return SILENT


async def node_statuses(
    addresses: dict[int, Address], timeout_s: float = 1.0
) -> dict[int, NodeStatus]:
    """/status of every node that answers, by node id."""

    async def status(address: Address) -> Any:
        with suppress(*CONNECT_ERRORS, ValueError):
            return await get_json(address, "/status", timeout_s)

    answers = zip(addresses, await asyncio.gather(*map(status, addresses.values())), strict=True)
    return {node: cast("NodeStatus", found) for node, found in answers if isinstance(found, dict)}


def aliases_in(statuses: Mapping[int, NodeStatus]) -> dict[int, int]:
    """The nodes whose address is a second name for that of another node, each with that node."""
    ids = {node: each.get("node_id", node) for node, each in statuses.items()}
    return {node: other for node, other in ids.items() if node != other == ids.get(other)}


def without_aliases(statuses: Mapping[int, NodeStatus]) -> dict[int, NodeStatus]:
    """Each status once, under the number of the node that has given it."""
    aliases = aliases_in(statuses)
    return {node: each for node, each in statuses.items() if node not in aliases}


def leader_of(statuses: Mapping[int, NodeStatus]) -> int | None:
    """The node that reports itself leader in the highest term; None if there is none."""
    own = without_aliases(statuses)
    leaders = [(each["term"], node) for node, each in own.items() if each["role"] == "leader"]
    return max(leaders)[1] if leaders else None
