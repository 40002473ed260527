"""The free disk space of a node, for its status, its metrics and its log."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

from cluster.runtime import Runtime
from cluster.storage.disk import Disk

_LOOK_EVERY_S: Final = 10.0
_FILES_AHEAD: Final = 2
"""The node warns when fewer new journal files would fit."""

logger = logging.getLogger(__name__)


class DiskSpace:
    """Checks every ten seconds, beside the event loop, because a disk may hang."""

    def __init__(self, disk: Disk, directory: Path, file_bytes: int, runtime: Runtime) -> None:
        """`file_bytes`: the size of a file of the journal. Raises OSError."""
        self._disk = disk
        self._directory = directory
        self._file_bytes = file_bytes
        self._runtime = runtime
        self._closed = False
        self.free_bytes = disk.free_bytes(directory)
        self.warning: str | None = None
        """The warning for operators, if any."""
        self._judge()

    def start(self) -> None:
        """Start the periodic check."""
        self._runtime.call_later(_LOOK_EVERY_S, self._look)

    def close(self) -> None:
        """Stop the periodic check."""
        self._closed = True

    def _look(self) -> None:
        if not self._closed:
            self._runtime.background(lambda: self._disk.free_bytes(self._directory), self._looked)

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
        if self.free_bytes < _FILES_AHEAD * self._file_bytes:
            self.warning = (
                f"{self._directory} has {self.free_bytes >> 20} MiB free, and the next file of the "
                f"log needs {self._file_bytes >> 20} MiB. Free space, or this node will stop"
            )
            if not warned:
                logger.warning("%s", self.warning)
