"""The consumer that finds damage in the databases of a post-trade process, and repairs it.

While a file has a note (cluster/storage/damage.py), every reader and writer refuses it. A good copy
is made in the folder `repair` beside it: fetched from the other process of the pair, or rebuilt
from the events. Only a complete copy replaces the file, which then moves into the folder `damaged`.
The note goes last, so a repair that is interrupted anywhere starts again.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.clocks.routine import poll_pause
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.reader import EventReader, Piece, Position
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.storage.damage import clear_damage, note_damage
from replicated_exchange.cluster.storage.database import MISSING, damage_of, mark_damaged, part_of
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.slow_reading import Content, read_slowly
from replicated_exchange.posttrade.consumer import EventSource, Unavailable
from replicated_exchange.posttrade.file_transfer import (
    COPIES_PATH,
    Check,
    check_room,
    fetch_copy,
    send_copy,
)
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute
from replicated_exchange.posttrade.gateway_port import Refusal as RouteRefusal
from replicated_exchange.posttrade.reports.remote import Remote
from replicated_exchange.posttrade.status import PartFacts

_POLL_S: Final = 2.0
_LOOK_S: Final = 0.2
_FIRST_RETRY_S, _LONGEST_RETRY_S = 1.0, 60.0
_TAKEOVER_TRIES: Final = 4
"""The other process may need so many tries to take over, and only then sends a copy."""
_REBUILD_AGAIN_S: Final = 300.0
_DISK: Final = RealDisk()

logger = system.logger(__name__)


class WithoutGap:
    """An EventSource that gives an empty consumer event 1, or raises Unavailable with `gap`."""

    def __init__(self, source: EventSource, gap: str) -> None:
        self._source, self._gap = source, gap

    async def pieces(self, after: Position | None = None) -> AsyncGenerator[Piece]:
        try:
            async with contextlib.aclosing(self._source.pieces(after or Position())) as pieces:
                async for piece in pieces:
                    yield piece
        except ClientRefused as refused:
            if refused.lacks_event:
                raise Unavailable(self._gap) from refused
            raise


class Replaceable(NamedTuple):
    """A database that follows from the events alone."""

    path: Path
    content: Content
    check: Check
    """Of a whole copy."""
    writers: Sequence[ConsumerRunner]
    new_writers: Callable[[Path], Sequence[ConsumerRunner]]
    """Writers of the same records into another file. They wait unless they get every event."""
    from_backup: str
    """The command that restores it."""


class Repairer:
    """A ConsumerTask of posttrade/server.py. `others` are databases that are only read slowly.
    `other_process` raises Unavailable or OSError if this machine lacks the credentials."""

    name = "repair"
    problem = ""

    def __init__(
        self,
        files: Sequence[Replaceable],
        others: Sequence[Path],
        nodes: EventReader,
        exchange_id: str,
        other_process: Callable[[], Remote] | None,
    ) -> None:
        self._files, self._others, self._nodes = files, others, nodes
        self._exchange_id, self._other_process = exchange_id, other_process
        self.paths = [*(each.path for each in files), *others]
        self._sending = asyncio.Lock()

    def facts(self) -> PartFacts:
        noted = ((path, damage_of(path)) for path in self.paths)
        found = [f"{path.parent}: {damage.sentence()}" for path, damage in noted if damage]
        return {"damage": found} if found else {}

    def damaged_part(self) -> str:
        """The first part that waits for a good copy; "" if there is none."""
        return next((part_of(each.path) for each in self._files if damage_of(each.path)), "")

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for path in self._others:
                tasks.create_task(read_slowly(path))
            for file in self._files:
                tasks.create_task(read_slowly(file.path, file.content))
                tasks.create_task(self._watch(file))

    async def close(self) -> None:
        """Only `run` has files open."""

    def routes(self) -> list[PortRoute]:
        return [PortRoute(Caller.OPERATOR, web.get(f"{COPIES_PATH}{{part}}", self._send))]

    async def _send(self, request: web.Request) -> web.StreamResponse:
        part = request.match_info["part"]
        file = next((each for each in self._files if part_of(each.path) == part), None)
        if file is None or request.query.get("exchange") != self._exchange_id:
            raise RouteRefusal(404, "it has no such file of this exchange")
        if damage_of(file.path):
            raise RouteRefusal(503, "its copy is damaged too")
        if any(each.problem for each in file.writers):
            raise RouteRefusal(503, "its copy is not up to date")
        if self._sending.locked():
            raise RouteRefusal(503, "it is sending another copy")
        async with self._sending:
            return await send_copy(request, file.path, file.check)

    async def _watch(self, file: Replaceable) -> None:
        while True:
            while (damage := damage_of(file.path)) is None:
                await poll_pause(_POLL_S)
                _note_if_missing(file)
            logger.error("%s: %s", file.path.parent, damage.sentence())
            try:
                await _Repair(file, self._fetch if self._other_process else None, self._nodes).run()
            except OSError as error:
                _advise(file.path, f"The repair has failed ({error}): check the disk")
                await poll_pause(_LONGEST_RETRY_S)

    async def _fetch(self, file: Replaceable, target: Path) -> None:
        assert self._other_process is not None, "only a pair fetches"
        remote = self._other_process()
        await fetch_copy(remote, self._exchange_id, part_of(file.path), target, file.check)


def _note_if_missing(file: Replaceable) -> None:
    """A writer would continue in the deleted file, which no reader and no backup can open."""
    with contextlib.suppress(OSError):
        if any(each.is_following for each in file.writers) and not file.path.exists():
            make_folder(file.path.parent)
            mark_damaged(file.path, MISSING)


def _advise(path: Path, remedy: str) -> None:
    if (damage := damage_of(path)) is not None and damage.remedy != remedy:
        logger.error("%s: %s", path.parent, (damage := damage._replace(remedy=remedy)).sentence())
        with contextlib.suppress(OSError):  # the disk may be failing
            note_damage(_DISK, path.parent, damage)


class _Repair:
    """Of one file. A fetch is faster, so a rebuild starts only after the first fetch has failed.
    Both then keep trying, and the first complete copy is taken."""

    def __init__(
        self,
        file: Replaceable,
        fetch: Callable[[Replaceable, Path], Awaitable[None]] | None,
        nodes: EventReader,
    ) -> None:
        self._file, self._fetch, self._nodes = file, fetch, nodes
        self._folder = file.path.with_name("repair")
        self._may_rebuild = asyncio.Event()
        self._no_fetch = "" if fetch else "the post-trade process has no spare"
        self._no_rebuild = ""
        """Why that way has failed; "" while it may succeed."""

    async def run(self) -> None:
        """Return when the file is whole, or an operator has removed the note. Raises OSError."""
        path, writers = self._file.path, self._file.writers
        failures = [each.failures for each in writers]
        await asyncio.to_thread(disk_steps.remove_folder, self._folder, ignore_errors=True)
        make_folder(self._folder)
        self._update_advice()
        ways = [
            self._rebuilt(),
            self._until_unmarked(),
            *([self._fetched()] if self._fetch else []),
        ]
        tasks = [asyncio.create_task(each) for each in ways]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        copy = next(each for each in tasks if each in done).result()
        # A writer closes the file after each failure, and the note keeps it from opening it again.
        while damage_of(path) and any(
            each.failures == before for each, before in zip(writers, failures, strict=True)
        ):
            await asyncio.tasks.sleep(_LOOK_S)
        if copy is not None and damage_of(path):
            kept = await asyncio.to_thread(replace_file, path, copy)
            logger.warning("%s is whole again. The damaged file is kept in %s", path, kept)
        await asyncio.to_thread(disk_steps.remove_folder, self._folder, ignore_errors=True)

    async def _until_unmarked(self) -> Path | None:
        while damage_of(self._file.path):
            await poll_pause(_POLL_S)
        return None

    async def _fetched(self) -> Path | None:
        assert self._fetch is not None, "only a pair fetches"
        target, tries, pause_s = self._folder / "fetched.db", 0, _FIRST_RETRY_S
        while True:
            try:
                await self._fetch(self._file, target)
            except (Unavailable, OSError) as error:
                await asyncio.to_thread(disk_steps.remove, target, missing_ok=True)
                if (tries := tries + 1) >= _TAKEOVER_TRIES:
                    self._no_fetch = f"the other post-trade process sends none ({error})"
                    self._update_advice()
            else:
                return target
            self._may_rebuild.set()
            await asyncio.tasks.sleep(pause_s)
            pause_s = min(2 * pause_s, _LONGEST_RETRY_S)

    async def _rebuilt(self) -> Path | None:
        if self._fetch is not None:
            await self._may_rebuild.wait()
        target = self._folder / "rebuilt" / self._file.path.name
        while True:
            try:
                await self._rebuild(target)
            except (Unavailable, ClientRefused) as error:
                self._no_rebuild = str(error)
                self._update_advice()
            else:
                return target
            await poll_pause(_REBUILD_AGAIN_S)

    async def _rebuild(self, target: Path) -> None:
        """It continues what an earlier try has written. Raises Unavailable."""
        sizes = [each.stat().st_size if each.exists() else 0 for each in (self._file.path, target)]
        check_room(self._folder, sizes[0] - sizes[1])
        end = (await self._nodes.extent()).end.number
        writers = self._file.new_writers(target)
        tasks = [asyncio.create_task(each.run()) for each in writers]
        try:
            while not all(each.is_following and each.number >= end for each in writers):
                await asyncio.tasks.sleep(_LOOK_S)
                if failed := next((e for e in writers if e.failures and e.problem), None):
                    raise Unavailable(failed.problem)
                if self._no_rebuild and all(each.is_following for each in writers):
                    self._no_rebuild = ""
                    self._update_advice()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await asyncio.gather(*(each.close() for each in writers))
        if target.with_name(f"{target.name}-wal").exists():
            raise Unavailable(f"{target} was not closed: end the program that has it open")

    def _update_advice(self) -> None:
        remedy = (
            f"No good copy is in reach: {self._no_fetch}, and a rebuild fails ({self._no_rebuild})"
            f". Stop this process, run `{self._file.from_backup}`, and start it again"
            f". Without a backup, run `exchange recovery set-aside {self._file.path.parent}` "
            "instead: the process then starts with the events that can still be read"
        )
        _advise(self._file.path, remedy if self._no_fetch and self._no_rebuild else "")


def replace_file(path: Path, copy: Path) -> Path:
    """Put a good copy in place of a damaged file, and remove the note. Return the folder that keeps
    the damaged file, until the next repair. Raises OSError."""
    kept = path.with_name("damaged")
    if path.exists():
        disk_steps.remove_folder(kept, ignore_errors=True)
    make_folder(kept)
    system.sync_path(copy)
    for name in (path.name, f"{path.name}-wal", f"{path.name}-shm"):
        with contextlib.suppress(FileNotFoundError):
            _DISK.rename(path.with_name(name), kept / name)
    _DISK.sync_directory(kept)
    _DISK.sync_directory(path.parent)  # the old log must never meet the new file
    _DISK.rename(copy, path)
    _DISK.sync_directory(path.parent)
    clear_damage(_DISK, path.parent, part_of(path))
    return kept
