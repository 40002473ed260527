"""Private folders for plaintext that must not outlive a command."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from replicated_exchange.cluster.machine import disk_steps


@contextmanager
def scratch_folder(parent: Path | None = None) -> Iterator[Path]:
    """Yield a new folder in `parent` (None: TMPDIR), and remove it afterwards. If this process is
    killed, a child that waits for the end of its pipe removes it. Raises OSError."""
    folder = Path(tempfile.mkdtemp(".partial", "exchange-", parent))
    try:
        with subprocess.Popen(
            ["/bin/sh", "-c", 'trap "" HUP INT TERM; read -r line; rm -rf -- "$0"', folder],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ):
            yield folder
            disk_steps.remove_folder(folder, ignore_errors=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
