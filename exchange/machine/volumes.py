"""The data folders of other containers, which the container `cli` of docker-compose.yml has too.

Through them a command reaches the control sockets and the logs of all processes, and learns with
which settings each container has started.
"""

from __future__ import annotations

import contextlib
import json
import os
import zlib
from dataclasses import replace
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine.extras import IN_IMAGE
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.file import FILE_NAME, Config
from replicated_exchange.exchange.config.location import is_outdated
from replicated_exchange.exchange.config.shared_keys import differing_keys, start_digests
from replicated_exchange.exchange.folders.other_folders import data_folders
from replicated_exchange.exchange.machine.processes import pid_path

OUTDATED: Final = (
    f"{FILE_NAME} was replaced on the host, but this container still sees the old file, because it "
    "is mounted without its folder: run `docker compose restart`, and repeat this command. Edits "
    "of a file in the folder deploy/ need no restart"
)
_VERSION: Final = b"SETTINGS 1"


def is_cli_container(config: Config) -> bool:
    """Whether this is that container."""
    return IN_IMAGE in os.environ and len(data_folders(config)) > 1


def seen_by(config: Config, process: str) -> Config:
    """The configuration with the data folder that has the log of this process."""
    for folder in data_folders(config)[1:]:
        if (folder / "log" / f"{process}.log").exists():
            return replace(config, data_dir=folder)
    return config


def note_settings(config: Config, process: str) -> None:
    """Leave the digests of the settings with which a process starts. Only a warning needs them."""
    body = json.dumps(start_digests(config)).encode()
    with contextlib.suppress(OSError):
        content = b"%b\n%b" % (_head_of(body), body)
        write_file(_note_path(config, process), content, PRIVATE, is_synced=False)


def settings_warnings(config: Config) -> list[str]:
    """A sentence for each group of containers that has started with other settings than the file
    has now."""
    if config.source is None or not is_cli_container(config):
        return []
    if is_outdated(config.source):
        return [OUTDATED]
    ours, by_keys = start_digests(config), dict[tuple[str, ...], list[str]]()
    for process in config.processes():
        theirs = _noted(seen_by(config, process.name), process.name)
        if theirs and (keys := differing_keys(ours, theirs)):
            by_keys.setdefault(tuple(keys), []).append(config.full_name(process.name))
    return [
        f"{FILE_NAME} has other values of {several(keys)} than these processes run with: "
        f"{', '.join(names)}. Run `docker compose restart`. If the host has the program, `exchange "
        "cluster roll --compose --all` does that while trading continues"
        for keys, names in by_keys.items()
    ]


def check_present(config: Config) -> None:
    """Raise ConfigError if the command has read an old file."""
    if config.source is not None and is_outdated(config.source):
        raise ConfigError(str(config.source), OUTDATED)


def _note_path(config: Config, process: str) -> Path:
    return pid_path(config, process).with_suffix(".settings")


def _head_of(body: bytes) -> bytes:
    return b"%b %08x" % (_VERSION, zlib.crc32(body))


def _noted(config: Config, process: str) -> dict[str, str]:
    """Nothing if the process has stopped, or is of a release that leaves no note."""
    with contextlib.suppress(OSError):
        path = _note_path(config, process)
        head, _, body = path.read_bytes().partition(b"\n")
        is_own = path.stat().st_mtime_ns >= pid_path(config, process).stat().st_mtime_ns
        if is_own and head == _head_of(body):
            return dict(json.loads(body))
    return {}
