"""The machines of a seed: one site, or two sites and a witness, and the links between them."""

from __future__ import annotations

import asyncio
import math
import shutil
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from replicated_exchange.embedded.commands import Command
from replicated_exchange.embedded.host import Host
from replicated_exchange.embedded.loop import EmbeddedLoop
from replicated_exchange.embedded.services import Services
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.harness.two_sites import ONE_WAY_S

HOSTS: Final = {"east": "127.0.0.2", "west": "127.0.0.3", "witness": "127.0.0.4"}
WITNESS: Final = "witness"
SMALL_BYTES: Final = 4_096
"""Of a file of events, and of all that the nodes of an old exchange keep."""


class Links:
    """The sites are ONE_WAY_S apart. A cut link holds its bytes until it is mended."""

    def __init__(self, loop: EmbeddedLoop) -> None:
        self._loop = loop
        self._cut: list[set[str]] = []
        self.place_of: dict[Host | None, str] = {}
        """The members have no place, and reach all at once."""
        loop.delay_delivery(self._delay_s)

    def cut(self, *links: Iterable[str]) -> None:
        """Cut the links between these pairs of places, and mend all others."""
        self._cut = [set(link) for link in links]
        self._loop.poller.forget_delays()

    def _delay_s(self, sender: Host | None, receiver: Host | None) -> float:
        link = {self.place_of.get(sender), self.place_of.get(receiver)}
        if link in self._cut:
            return math.inf
        return ONE_WAY_S if len(link) == 2 and None not in link else 0.0


class Place(Services):
    """The services of one site, or the witness."""

    def __init__(self, name: str, config: Config, links: Links) -> None:
        super().__init__(config, on_host=self._locate)
        self.name, self._links = name, links
        self.names = [name] if name == WITNESS else [p.name for p in config.local_processes()]
        self.node_names = [each for each in self.names if each.startswith(NODE.name)]
        self.keeps_few_events = False
        """Whether nodes that start are at their limit, as those of an old exchange always are."""

    def _locate(self, host: Host) -> None:
        self._links.place_of[host] = self.name

    @property
    def file(self) -> Path:
        """Its exchange.toml."""
        return self._source

    def runs(self, name: str) -> bool:
        return name in self.running and not self.running[name].ended.done()

    def switch_on(self, names: Sequence[str] = ()) -> None:
        """Start those of these services, by default of all, that do not run."""
        config = load(self.file)
        if self.keeps_few_events:
            config = replace(config, cluster=replace(config.cluster, day_files_bytes=SMALL_BYTES))
        for name in names or self.names:
            if not self.runs(name):
                self.spawn(name, config)

    async def switch_off(self, names: Sequence[str] = (), *, gently: bool = False) -> None:
        """End these services, by default all, at one moment."""
        running = [self.running[name] for name in names or self.names if self.runs(name)]
        await asyncio.gather(*(each.stop() if gently else each.kill() for each in running))

    def empty(self, names: Sequence[str] = ()) -> None:
        """Delete these folders, by default all."""
        data = self.config.data_dir
        for path in [data / name for name in names] or [*data.iterdir()]:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)

    async def start_command(self, *words: str, stdin: str = "", as_json: bool = False) -> Command:
        command = await super().start_command(*words, stdin=stdin, as_json=as_json)
        self._locate(command.host)
        return command
