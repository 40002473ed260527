"""The socket DATA/run/up.sock, at which `exchange up` takes requests about its children.

Each side sends one line of JSON at a time. The server greets with {}, and answers
{"process": NAME, "program": PATH or ""} with {"pid": PID}, and {"web_gateways": true} with the
names that it has "added" and "removed". {"stop": true} stops the partition of this folder, and gets
{}. Any answer may be {"problem": TEXT} instead. It serves one connection, so two rolls cannot stop
two nodes at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any, TypedDict

from replicated_exchange.gateway.control import Refused, bind_privately, short_name

Restart = Callable[[str, str], Awaitable[int]]
"""restart(process, program) -> pid. Raises Refused."""
ApplyGateways = Callable[[], Awaitable[tuple[list[str], list[str]]]]
"""Returns the web gateways that were added, and removed. Raises Refused."""


def _path(data_dir: Path) -> Path:
    return data_dir / "run" / "up.sock"


def _line(**values: Any) -> bytes:
    return json.dumps(values).encode() + b"\n"


@contextlib.asynccontextmanager
async def serving(
    data_dir: Path, restart: Restart, apply: ApplyGateways, stop: Callable[[], None]
) -> AsyncIterator[None]:
    """Take requests of the same user. Raises OSError if the socket cannot be created."""
    one_roll = asyncio.Lock()

    async def answer(request: Any) -> bytes:
        if "stop" in request:
            stop()
            return _line()
        if "web_gateways" in request:
            added, removed = await apply()
            return _line(added=added, removed=removed)
        return _line(pid=await restart(str(request["process"]), str(request["program"])))

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        ended = (OSError, ValueError, LookupError, TypeError, asyncio.CancelledError)
        with contextlib.closing(writer), contextlib.suppress(*ended):
            if one_roll.locked():
                writer.write(
                    _line(
                        problem="another `exchange cluster roll` is running: wait until it has "
                        "finished"
                    )
                )
                return
            async with one_roll:
                writer.write(_line())
                async for line in reader:
                    request = json.loads(line)
                    try:
                        writer.write(await answer(request))
                    except Refused as refusal:
                        writer.write(_line(problem=str(refusal)))
                    await writer.drain()

    path = _path(data_dir)
    with socket.socket(socket.AF_UNIX) as listening:
        bind_privately(listening, path)
        server = await asyncio.start_unix_server(serve, sock=listening, cleanup_socket=False)
        try:
            yield
        finally:
            server.close()
            path.unlink(missing_ok=True)


class _Answer(TypedDict, total=False):
    """A line of `exchange up`. The request decides which keys it has."""

    problem: str
    pid: int
    added: list[str]
    removed: list[str]


class SupervisorLink:
    """A connection to `exchange up`. Constructor and requests raise OSError and Refused."""

    def __init__(self, data_dir: Path, timeout_s: float) -> None:
        with socket.socket(socket.AF_UNIX) as link, short_name(_path(data_dir)) as name:
            link.settimeout(timeout_s)
            link.connect(name)
            self._lines = link.makefile("rwb")  # it keeps the connection open
        try:
            self._answer()
        except BaseException:
            self.close()
            raise

    def restart(self, process: str, program: str) -> int:
        """Return the pid of the new process."""
        self._lines.write(_line(process=process, program=program))
        self._lines.flush()
        return self._answer()["pid"]

    def apply_web_gateways(self) -> tuple[list[str], list[str]]:
        """Run the web gateways that the file has now. Return those added, and those removed."""
        self._lines.write(_line(web_gateways=True))
        self._lines.flush()
        answer = self._answer()
        return answer["added"], answer["removed"]

    def stop_partition(self) -> None:
        """Let the partition of this folder begin to stop. The others run on."""
        self._lines.write(_line(stop=True))
        self._lines.flush()
        self._answer()

    def close(self) -> None:
        """End the roll."""
        with contextlib.suppress(OSError):
            self._lines.close()

    def _answer(self) -> _Answer:
        if not (line := self._lines.readline()):
            raise Refused("`exchange up` has ended")
        answer: _Answer = json.loads(line)
        if "problem" in answer:
            raise Refused(answer["problem"])
        return answer
