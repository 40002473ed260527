"""What a folder of DATA holds, and how that compares with the nodes that answer."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import tzinfo
from pathlib import Path
from typing import NamedTuple

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.rescue import RescueError, Survivor, log_end, replayed
from replicated_exchange.exchange.backups.contents import Unusable, open_file
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.data_files import Format, kind_of
from replicated_exchange.exchange.folders.own_disks import content_of
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.terminal.output import counted, time_text

_WITHOUT_EVENTS = (Format.UNCHECKED, Format.OF_NODE, Format.CANDLES)


class Holding(NamedTuple):
    """`event_seq` is 0 if no file names an event. Later events than `certain_seq` may never have
    been committed."""

    path: Path
    files: int
    size: int
    written_ns: int
    event_seq: int = 0
    certain_seq: int = 0
    event_ns: int = 0
    exchange_id: str = ""
    damage: str = ""

    def describe(self, zone: tzinfo) -> str:
        text = f"{self.path}: {counted(self.files, 'file')}, {counted(self.size, 'byte')}"
        if self.written_ns:
            text += f", last written {time_text(self.written_ns, zone)}"
        if self.event_seq:
            text += f"; events up to {self.event_seq}"
            text += f" of {time_text(self.event_ns, zone)}" if self.event_ns else ""
        return f"{text}; not all of it can be read: {self.damage}" if self.damage else text


def files_below(path: Path) -> Iterator[Path]:
    """A file itself, or those of a folder, without what was set aside inside it. Raises OSError."""
    if path.is_dir():
        for each in content_of(path):
            yield from files_below(each)
    elif path.is_file():
        yield path


def holding_of(data: Path, path: Path) -> Holding:
    """Read a file or folder below DATA. Damage is a finding. Raises OSError."""
    files = list(files_below(path))
    facts = [each.stat() for each in files]
    written_ns = max((each.st_mtime_ns for each in facts), default=0)
    found = Holding(path, len(files), sum(each.st_size for each in facts), written_ns)
    if (path / "wal").is_dir():
        try:
            log = replayed(ExchangeService, path)
        except RescueError as error:
            return found._replace(damage=str(error).removeprefix(f"{path}: "))
        positions = log.event_seq, log.committed_event_seq, log.time_ns, log.cluster_id
        return Holding(*found[:4], *positions, log.failure)
    last, damage = 0, ""
    for file in files:
        kind = kind_of(file.relative_to(data))
        if kind is not None and kind.format not in _WITHOUT_EVENTS:
            try:
                last = max(last, open_file(file, kind.format, is_in_use=True))
            except Unusable as error:
                damage = damage or f"{file.name}: {error}"
    return found._replace(event_seq=last, certain_seq=last, damage=damage)


def logs_by_length(folders: Iterable[Path], beyond: tuple[int, int] = (0, 0)) -> Iterator[Survivor]:
    """The readable ones among the folders of nodes, in the order of an election, if they end
    `beyond` this term and entry. Each is replayed only when its turn has come."""
    ends = {}
    for folder in folders:
        with suppress(RescueError):
            ends[folder] = log_end(folder)
    for folder in sorted(
        (each for each in ends if ends[each] > beyond), key=ends.__getitem__, reverse=True
    ):
        with suppress(RescueError):
            yield replayed(ExchangeService, folder)


def answering_nodes(config: Config, exchange_id: str = "") -> dict[int, NodeStatus]:
    """The status of each node that answers, of both sites; with an id, only of that exchange."""
    try:
        asking = Nodes.for_anybody(config).call(admin.status_of_each, 1.0)
    except ConfigError:  # this machine has no certificate
        return {}
    return {
        node: status
        for node, status in system.run(asking).items()
        if isinstance(status, dict) and exchange_id in ("", status.get("cluster_id"))
    }


def compared(holding: Holding, nodes: dict[int, NodeStatus]) -> tuple[str, bool]:
    """A sentence about the events of a folder, and whether it is later than the nodes although they
    show no restore, rescue or promotion."""
    if not nodes:
        return "No node answers, so it is not known whether any of them has these events.", False
    node = max(nodes, key=lambda each: nodes[each]["event_seq"])
    last, gaps = nodes[node]["event_seq"], Gaps(nodes[node].get("event_gaps", ()))
    if not holding.event_seq:
        return f"Node {node} has events up to {last}.", False
    if (own := nodes[node].get("cluster_id")) and holding.exchange_id not in ("", own):
        return (
            f"It belongs to exchange {holding.exchange_id}, but the nodes belong to {own}.",
            False,
        )
    if gap := gaps.around(holding.event_seq):
        return (
            f"Its events after {gap.kept} were lost in a restore, a rescue or a promotion, and it "
            "may be their only record."
        ), False
    if holding.certain_seq > last:
        return (
            f"It is LATER than the nodes that answer, which end with event {last} and show no "
            "restore, rescue or promotion. The NODES may be the wrong ones: they may have started "
            "on empty or old folders."
        ), True
    return f"It is not later than node {node}, which has events up to {last}.", False
