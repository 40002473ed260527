"""The archives in releases/, unpacked and run by this program.

Each archive was written by the release that it names, and is never changed or removed.
"""

from __future__ import annotations

import asyncio
import functools
import os
import re
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from support.embedded import EmbeddedExchange

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.protocols.fix import (
    FixDecoder,
    FixEncoder,
    encode_body,
    format_utc_timestamp,
)

RELEASES = Path(__file__).with_name("releases")
SECOND_NS = 10**9
BOTH_BUILDS = pytest.mark.parametrize("is_compiled", [True, False], ids=["core", "python"])
AT_ANY_DATE = pytest.mark.embedded(start="2020-01-01T00:00:00+00:00")
"""Earlier than all archives."""
FRAMING = {9, 10, 43, 52, 122}
"""Tags that differ when a FIX message is sent again."""

Message = dict[str, str]
"""The values of a FIX message by tag, without FRAMING. A repeated tag has its first value."""


@functools.cache
def members_of(archive: str) -> list[tuple[tarfile.TarInfo, bytes]]:
    """Each folder and file, without the zeros at its end: the journals have 193 MB of them."""
    with tarfile.open(RELEASES / f"{archive}.tar.xz") as files:
        return [
            (each, b"" if each.isdir() else files.extractfile(each).read().rstrip(b"\0"))
            for each in files
        ]


def unpacked(archive: str, folder: Path) -> Path:
    """Unpack an archive into `folder`, and return the first folder that it contains."""
    members = members_of(archive)
    for member, content in members:
        path = folder / member.name
        if member.isdir():
            path.mkdir(parents=True, exist_ok=True)
        else:
            path.write_bytes(content)
            os.truncate(path, member.size)
            os.utime(path, (member.mtime, member.mtime))
        path.chmod(member.mode)
    return folder / members[0][0].name


def on_free_ports(path: Path) -> Config:
    """Change base_port in an exchange.toml, and nothing else."""
    ports = map(int, re.findall(r'"[\d.]+:(\d{4})"', path.read_text()))
    line = f"base_port = {free_base_port(ports)}"
    path.write_text(re.sub("^base_port.*", line, path.read_text(), count=1, flags=re.MULTILINE))
    return load(path)


def use_core(is_compiled: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Choose the build of the processes that a test starts."""
    if not is_compiled:
        monkeypatch.setenv(native.SWITCH, "1")
    elif not native.IS_COMPILED:
        pytest.skip(f"the core is not compiled: {native.WHY_NOT}")


def assert_keeps(found: Any, expected: Any, place: str) -> None:
    """Assert that two JSON values are equal, except that objects may have gained keys."""
    assert type(found) is type(expected), f"{place} is {found!r}, and was {expected!r}"
    if isinstance(expected, dict):
        assert not expected.keys() - found.keys(), f"{place} has lost keys"
        for key, value in expected.items():
            assert_keeps(found[key], value, f"{place}: {key}")
    elif isinstance(expected, list):
        assert len(found) == len(expected), f"{place} is {found!r}, and was {expected!r}"
        for number, value in enumerate(expected):
            assert_keeps(found[number], value, f"{place}[{number}]")
    else:
        assert found == expected, f"{place} is {found!r}, and was {expected!r}"


def passes_without_the_core(file: str) -> None:
    """Run the embedded tests of a file in a new Python, which chooses its build at the start."""
    line = [sys.executable, "-m", "pytest", "-n0", "-p", "no:cacheprovider", "-m", "embedded", file]
    done = subprocess.run(
        line,
        cwd=RELEASES.parents[2],
        env=os.environ | {native.SWITCH: "1"},
        capture_output=True,
        text=True,
        timeout=scaled(600),
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


def go_to(time_ns: int) -> None:
    """Move the clock of a test forward while no exchange runs."""
    assert time_ns > system.time_ns(), "the clock cannot go back"
    asyncio.get_running_loop().clock.suspend((time_ns - system.time_ns()) // SECOND_NS * SECOND_NS)


class ExchangeAtDate(EmbeddedExchange):
    """An exchange whose clock starts at `time_ns`. Its test is marked AT_ANY_DATE."""

    def __init__(self, config: Config, time_ns: int) -> None:
        super().__init__(config)
        go_to(time_ns)

    async def verb(self, *words: object, operator: str = "first", code: int = 0) -> Any:
        """Run a verb of `exchange`; returns its JSON, or its refusal if `code` is not 0."""
        with mock.patch.dict(os.environ, LOGNAME=operator):
            return await (self.refusal(*words, code=code) if code else super().verb(*words))


class FixMember:
    """A FIX client of any version that continues a session. It sends only what a test says."""

    def __init__(self, exchange: ExchangeAtDate, comp_id: str, session: dict[str, Any]) -> None:
        """`session` has the version, and the port and next numbers of the gateway."""
        self._address = Address("127.0.0.1", exchange.config.base_port + session["port"])
        self._version = session["version"]
        self._encoder = FixEncoder(self._version, comp_id, "EXCH")
        self._next_out = session["next_in"]
        self._decoder = FixDecoder()
        self._inbox: list[Message] = []

    async def log_on(self) -> Message:
        """Return the answer to a Logon."""
        self._reader, self._writer = await asyncio.open_connection(*self._address)
        self.send("A", [(98, 0), (108, 600), *[(1137, 9)] * (self._version == "FIXT.1.1")])
        return await self.receive()

    def send(self, msg_type: str, fields: list[tuple[int, object]]) -> None:
        now = format_utc_timestamp(system.time_ns())
        self._writer.write(self._encoder.encode(msg_type, encode_body(fields), self._next_out, now))
        self._next_out += 1

    async def receive(self) -> Message:
        async with asyncio.timeout(scaled(20)):
            while not self._inbox:
                data = await self._reader.read(1 << 16)
                assert data, "the gateway has closed the connection"
                self._inbox += [
                    {str(tag): value for tag, value in message.fields[::-1] if tag not in FRAMING}
                    for message in self._decoder.feed(data)
                ]
        return self._inbox.pop(0)

    async def sent_again(self, last: int) -> dict[str, Message]:
        """Request the messages 1 to `last`; returns the application messages by number."""
        self.send("2", [(7, 1), (16, last)])
        messages, number = {}, 1
        while number <= last:
            message = await self.receive()
            assert message["34"] == str(number), message
            if message["35"] == "4":
                number = int(message["36"])
            else:
                messages[message["34"]] = message
                number += 1
        return messages

    async def enter(self, name: str, symbol: str, side: int, quantity: int, price: str) -> Message:
        """Return the first answer to a limit order."""
        order = [(11, name), (21, 1), (55, symbol), (54, side), (38, quantity), (40, 2)]
        self.send("D", [*order, (44, price), (60, format_utc_timestamp(system.time_ns()))])
        return await self.receive()

    def close(self) -> None:
        self._writer.close()
