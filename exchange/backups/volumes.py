"""The data folders on which a restore or a rescue works. Under Docker Compose each process has one
of its own, a volume, and deploy/recover runs the command in a container that has them all."""

from __future__ import annotations

import fcntl
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from enum import StrEnum
from pathlib import Path

from replicated_exchange.exchange.backups.manifest import BackupError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.data_files import is_top_name
from replicated_exchange.exchange.folders.other_folders import data_folders


class ComposeStep(StrEnum):
    """A container can stop no other, so deploy/recover runs a command several times."""

    CHECK = "check"
    """While the containers run: check everything, ask, and change nothing."""
    APPLY = "apply"
    """After their stop: check again, and do the work."""
    STARTED = "started"
    """After their start: end the credentials that the lost events had replaced."""


class Volumes:
    """The data folders of one partition. Without a `step` there is only that of exchange.toml.
    Raises BackupError if the volume of a process is not mounted."""

    def __init__(self, config: Config, step: ComposeStep | None = None) -> None:
        self._config, self._step = config, step
        self.others = data_folders(config)[1:] if step else []
        """All but the folder of exchange.toml, which is that of the post-trade process."""
        for name in (each.name for each in config.processes() if not each.is_optional):
            if is_top_name(name) and not self.has_place_for(name):
                raise BackupError(
                    f"the container cli lacks the volume of {config.full_name(name)}. Mount it "
                    "below /volumes with the name of its service, and add it to "
                    "EXCHANGE_BACKUP_INCLUDE"
                )

    @property
    def all(self) -> list[Config]:
        """The configuration, with each data folder that exists in its place."""
        others = (replace(self._config, data_dir=each) for each in self.others if each.is_dir())
        return [self._config, *others]

    def _volume_of(self, name: str) -> Path | None:
        """node-1 is in the volume node1, and gateway-ouch-1 in gateway-ouch. A further partition
        has volumes such as p1-node1, and shares those of the common gateways."""
        top, number = Path(name).parts[0], self._config.partition
        by_name = {(each.parent if number else each).name: each for each in self.others}
        spellings = top, re.sub(r"-(\d+)$", r"\1", top), top.removesuffix("-1")
        names = [*(f"p{number}-{each}" for each in spellings), *spellings]
        return next((by_name[each] for each in names if each in by_name), None)

    def has_place_for(self, name: str) -> bool:
        """False for the folder of a process that has no container."""
        has_container = name.startswith(("node-", "gateway-", "marketdata", f"{POST_TRADE.name}-"))
        return not (self._step and has_container) or self._volume_of(name) is not None

    def of(self, name: str) -> Config:
        """The configuration with the data folder that has this folder of a process."""
        volume = self._volume_of(name)
        return self._config if volume is None else replace(self._config, data_dir=volume)

    def folder(self, name: str) -> Path:
        """The path of this folder of a process."""
        return self.of(name).data_dir / name

    def divided(self, names: Iterable[str]) -> list[tuple[Config, list[str]]]:
        """Each data folder that exists or is needed, with its share of these folders."""
        shares: dict[Path, tuple[Config, list[str]]] = {e.data_dir: (e, []) for e in self.all}
        for name in names:
            own = self.of(name)
            shares.setdefault(own.data_dir, (own, []))[1].append(name)
        return list(shares.values())

    def running_in_containers(self) -> list[str]:
        """A pid means nothing in another container, but the lock of its file does."""
        running = []
        for each in self.all if self._step else ():
            for path in sorted(each.data_dir.glob("run/*.pid")):
                with suppress(FileNotFoundError), path.open("rb") as file:
                    try:
                        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                    except BlockingIOError:
                        running.append(path.stem)
        return running
