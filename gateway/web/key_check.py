"""A new gateway compares its keys with those of the gateways that serve already.

With a key of its own it would refuse each login that another one has made.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.cluster.server.small_files import is_missing_or_empty
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.http.tokens import read_or_make_key

PATH: Final = "/keys"
_TIMEOUT_S: Final = 1.0


def fingerprints(*files: Path) -> dict[str, str]:
    """By the name of each file that exists. They do not help to find a key. Raises OSError."""
    return {
        file.name: hmac.digest(read_or_make_key(file), b"fingerprint", "sha256")[:8].hex()
        for file in files
        if not is_missing_or_empty(file)
    }


async def check_keys(others: Mapping[str, Address], *files: Path) -> None:
    """Raise OSError if another gateway has a key that this one lacks. `others` are their ports for
    operators. One that does not answer has no clients whose logins could fail."""
    if not others:
        return
    async with aiohttp.ClientSession(
        connector=tcp_connector(), timeout=aiohttp.ClientTimeout(total=_TIMEOUT_S)
    ) as http:
        answers = await asyncio.gather(*(_ask(http, address) for address in others.values()))
    own = fingerprints(*files)
    for name, theirs in zip(others, answers, strict=True):
        wrong = [each for each in files if theirs.get(each.name) not in (None, own.get(each.name))]
        if wrong:
            raise OSError(
                f"{name} has another {' and '.join(each.name for each in wrong)}, so its logins "
                f"would not work here: copy its keys into {wrong[0].parent}, and start again"
            )


async def _ask(http: aiohttp.ClientSession, address: Address) -> dict[str, str]:
    host = "127.0.0.1" if address.host == "0.0.0.0" else address.host
    with suppress(aiohttp.ClientError, OSError, msgspec.MsgspecError):
        async with http.get(f"http://{host}:{address.port}{PATH}", allow_redirects=False) as answer:
            return msgspec.json.decode(await answer.read(), type=dict[str, str])
    return {}
