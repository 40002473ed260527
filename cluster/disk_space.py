"""The free disk space of a node, for its status, its metrics and its log."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cluster.runtime import Runtime
from cluster.storage.disk import Disk

_LOOK_EVERY_S: Final = 10.0
_FILES_AHEAD: Final = 2
"""The node warns when fewer new journal files would fit."""

logger = logging.getLogger(__name__)


@dataclass
class DiskSpace:
    """Checks every ten seconds, beside the event loop, because a disk may hang. The first check, in
    the constructor, may raise OSError."""

    disk: Disk
    directory: Path
    file_bytes: int
    """The size of a file of the journal."""
    runtime: Runtime

    def __post_init__(self) -> None:
        self._closed = False
        self.free_bytes = self.disk.free_bytes(self.directory)
        self.warning: str | None = None
        """The warning for operators, if any."""
        self._judge()

    def start(self) -> None:
        self.runtime.call_later(_LOOK_EVERY_S, self._look)

    def close(self) -> None:
        self._closed = True

    def _look(self) -> None:
        if not self._closed:
            self.runtime.background(lambda: self.disk.free_bytes(self.directory), self._looked)

    def _looked(self, free_bytes: int | None, error: BaseException | None) -> None:
        if self._closed:
            return
        if free_bytes is not None:
            self.free_bytes = free_bytes
            self._judge()
        self.start()

    def _judge(self) -> None:
        warned = self.warning is not None
        self.warning = None
        if self.free_bytes < _FILES_AHEAD * self.file_bytes:
            self.warning = (
                f"{self.directory} has {self.free_bytes >> 20} MiB free, and the next file of the "
                f"log needs {self.file_bytes >> 20} MiB. Free space, or this node will stop"
            )
            if not warned:
                logger.warning("%s", self.warning)
