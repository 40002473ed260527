"""Sends the log lines of each embedded service to its own file, and none to the user's handlers."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from pathlib import Path

from replicated_exchange.embedded.host import Host
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.machine.log import JsonFormatter, LogFile, UtcFormatter


def log_path(config: Config, name: str) -> Path:
    """DATA/log/NAME.log."""
    return config.data_dir / "log" / f"{name}.log"


@contextlib.contextmanager
def own_log(config: Config, host: Host) -> Iterator[None]:
    """Write the lines of a host to its file meanwhile."""
    host.log_level = logging.getLevelNamesMapping()[config.log_level.upper()]
    formatter = JsonFormatter(host.name) if config.log_format == "json" else UtcFormatter()
    path = log_path(config, host.name.rpartition("/")[2])
    path.parent.mkdir(parents=True, exist_ok=True)
    file = LogFile(path)

    def write(record: logging.LogRecord) -> None:
        record.created, record.msecs = divmod(host.time_ns() // 1_000_000, 1_000)
        with contextlib.suppress(OSError):
            file.write(f"{formatter.format(record)}\n".encode(errors="backslashreplace"))

    host.write_log = write
    try:
        yield
    finally:
        host.write_log = lambda _: None
        file.close()
