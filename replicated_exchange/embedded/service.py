"""One service of the process table on an embedded loop, from its start to its end."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.fibers import in_fiber
from replicated_exchange.embedded.folders import Image, folders_of, put_back, read_image
from replicated_exchange.embedded.logs import log_path, own_log
from replicated_exchange.embedded.loop import EmbeddedLoop
from replicated_exchange.exchange.config.exposure import check_exposure
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, Process
from replicated_exchange.exchange.machine import processes
from replicated_exchange.exchange.wiring.running import EXIT_OK, factory_of, log_ending, serve
from replicated_exchange.exchange.wiring.services import Factory, Service

_STOP_S: Final = 30.0
_CLOSE_S: Final = 3.0

logger = system.logger(__name__)


class RunningService:
    """Starts at once. A restart is a new object."""

    def __init__(
        self, loop: EmbeddedLoop, config: Config, process: Process, *, repeats: bool = True
    ) -> None:
        self.process = process
        self.host = loop.new_host(config.full_name(process.name), repeats=repeats)
        self.host.is_service = True
        self.service: Any = None
        """The object that the process table has made, once there is one."""
        self.has_started = False
        self.error: Exception | None = None
        """Why it has ended by itself."""
        self.exit_code = EXIT_OK
        """The code with which its process would have ended."""
        self._loop, self._config = loop, config
        self._folders = folders_of(config, process)
        self._image: Image | None = None
        self._serving = self.host.start(self._serve())
        self.ended: asyncio.Task[None] = loop.clients.start(self._end())

    @property
    def runs(self) -> bool:
        return not (self.host.is_killed or self._serving.done())

    async def stop(self) -> None:
        """As SIGTERM; returns when the service has ended."""
        self._loop.resume(self.host)
        self.host.signal_handlers.get(signal.SIGTERM, self._serving.cancel)()
        if not (await asyncio.wait([self.ended], timeout=_STOP_S))[0]:
            self._serving.cancel()
            await asyncio.shield(self.ended)

    async def kill(self, damage: Callable[[Image], None] | None = None) -> None:
        """As SIGKILL. `damage` may change the files that are left, as a power failure does."""
        if self.runs:
            self._image = read_image(self._folders)
            if damage is not None:
                damage(self._image)
            self._loop.cut_off(self.host)
        # A node cannot close what it has opened halfway, and its start needs no other service.
        while self.process.kind is NODE and self.service and not self.has_started:
            if (await asyncio.wait([self.ended], timeout=0.001))[0]:
                break
        await self.stop()

    async def _serve(self) -> None:
        config, process = self._config, self.process
        with contextlib.ExitStack() as at_end:
            try:
                at_end.enter_context(own_log(config, self.host))
                at_end.enter_context(processes.pid_file(config, process.name))
                logger.info("%s starts, embedded, config %s", process.name, config.source)
                check_exposure(config, {process.name})
                make = await in_fiber(partial(factory_of, config, process))
                await serve(config, process, partial(self._watched, make))
            except Exception as error:
                self.exit_code, _ = log_ending(process.name, error, log_path(config, process.name))
                if self.exit_code != EXIT_OK and not self.host.is_killed:
                    self.error = error
            finally:
                if self.service is not None and not self.has_started:
                    await self._close_unstarted()

    def _watched(self, make: Factory) -> Service:
        self.service, self.has_started = make(), False
        start = self.service.start

        async def start_and_note() -> None:
            await start()
            self.has_started = True

        self.service.start = start_and_note
        made: Service = self.service
        return made

    async def _close_unstarted(self) -> None:
        """A process leaves that to the kernel."""
        with contextlib.suppress(Exception):
            async with asyncio.timeout(_CLOSE_S):
                await self.service.close()

    async def _end(self) -> None:
        await asyncio.wait([self._serving])
        await self._loop.end(self.host)
        self.service = None
        if self._image is not None:
            put_back(self._folders, self._image)
            self._image = None
