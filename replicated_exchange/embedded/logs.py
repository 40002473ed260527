"""Sends the log lines of each embedded service to its own file, and none to the user's handlers."""

from __future__ import annotations

import contextlib
import logging
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from replicated_exchange.embedded.host import Host, host_of
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.log import JsonFormatter, LogFile, UtcFormatter

_BELOW_ALL: Final = logging.NOTSET - 1


class _ByHost(logging.Handler):
    """The first handler of the exchange's loggers. Later ones skip a record below their level."""

    def emit(self, record: logging.LogRecord) -> None:
        host = host_of()
        if host is not None and host.write_log is not None:
            if not host.is_killed:
                host.write_log(record)
            record.levelno = _BELOW_ALL
        elif record.levelno < (logging.getLogger(record.name).level or logging.root.level):
            record.levelno = _BELOW_ALL
        elif logging.lastResort is not None and not logging.root.handlers:
            logging.lastResort.handle(record)


_HANDLER: Final = _ByHost()
_LOCK: Final = threading.Lock()
_levels: Final[list[int]] = []
"""One for each host that has a log."""
_before: Final[dict[logging.Logger, int]] = {}


def log_path(config: Config, name: str) -> Path:
    """DATA/log/NAME.log."""
    return config.data_dir / "log" / f"{name}.log"


@contextlib.contextmanager
def own_log(config: Config, host: Host) -> Iterator[None]:
    """Write the lines of a host to its file meanwhile."""
    level: int = logging.getLevelNamesMapping()[config.log_level.upper()]
    formatter = JsonFormatter(host.name) if config.log_format == "json" else UtcFormatter()
    path = log_path(config, host.name.rpartition("/")[2])
    path.parent.mkdir(parents=True, exist_ok=True)
    file = LogFile(path)

    def write(record: logging.LogRecord) -> None:
        if record.levelno >= level:
            seconds, record.msecs = divmod(host.time_ns() // 1_000_000, 1_000)
            record.created = seconds
            with contextlib.suppress(OSError):
                file.write(f"{formatter.format(record)}\n".encode(errors="backslashreplace"))

    host.write_log = write
    with _LOCK:
        _levels.append(level)
        _adjust()
    try:
        yield
    finally:
        host.write_log = lambda _: None
        file.close()
        with _LOCK:
            _levels.remove(level)
            _adjust()


def _adjust() -> None:
    """Take over the logger of the package for the first log, and give it back after the last."""
    logger = logging.getLogger("replicated_exchange")
    if _levels:
        _before.setdefault(logger, logger.level)
        level = min(_levels)
        logger.addHandler(_HANDLER)
    else:
        level = _before.pop(logger)
        logger.removeHandler(_HANDLER)
    if logger.level != level:
        logger.setLevel(level)
