"""Finds the exchange that a command means when it names none."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine.extras import IN_IMAGE
from replicated_exchange.exchange.config.errors import ConfigError

FILE_NAME: Final = "exchange.toml"
MOUNTED_FILE = Path("/etc/exchange") / FILE_NAME
PRESENT_FILE = Path("/tmp/present-exchange.toml")
"""In the image, deploy/entrypoint makes this link."""


def present_file(path: Path) -> Path:
    """Where to read the content of a configuration file.

    A container keeps the old content of a mounted file that an editor has replaced. It therefore
    also gets the host's folder, and a link to the same file in there.
    """
    is_mounted = IN_IMAGE in os.environ and path.absolute() == MOUNTED_FILE
    return PRESENT_FILE if is_mounted and PRESENT_FILE.is_symlink() else path


def is_outdated(path: Path) -> bool:
    """Whether this is a mounted file that the host has replaced, and that has no such link."""
    return present_file(path).stat().st_nlink == 0


def nearest_folder() -> Path:
    """The current folder or its nearest parent that holds an exchange; else the current folder.

    An exchange with built-in defaults has no file, so its data marks the folder.
    """
    here = Path.cwd()
    for folder in (here, *here.parents):
        if os.path.lexists(folder / FILE_NAME) or any(folder.glob("data/node-*/wal")):
            return folder
    return here


def nearest_file() -> Path | None:
    """The exchange.toml of `nearest_folder`, if it has one.

    Raises ConfigError if it lies in a parent and belongs to another user. Anybody can put a file
    into a folder such as /tmp, and it decides where commands send passwords and write files.
    """
    folder = nearest_folder()
    path = Path(FILE_NAME) if folder == Path.cwd() else folder / FILE_NAME
    has_file = os.path.lexists(path)
    found = path if has_file else folder / "data"
    # Root's files are trusted. Windows, which has no geteuid, reports root as each file's owner.
    if folder != Path.cwd() and (owner := found.lstat().st_uid) and owner != os.geteuid():
        problem = "belongs to another user, so it is used only if you name it or change into it"
        raise ConfigError(str(found), problem, f"--config {folder}")
    return path if has_file else None
