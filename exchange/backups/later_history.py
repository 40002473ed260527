"""How much a reset, a restore or a rescue loses, as far as the command can see it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from datetime import tzinfo
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.sites.fence import WITNESS
from replicated_exchange.cluster.sites.link import Links
from replicated_exchange.cluster.sites.messages import Activity, Facts, Look
from replicated_exchange.cluster.tools.rescue import Survivor
from replicated_exchange.exchange.backups.holdings import answering_nodes, logs_by_length
from replicated_exchange.exchange.backups.manifest import Manifest
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.data_files import ASIDE
from replicated_exchange.exchange.terminal.output import counted, time_text
from replicated_exchange.posttrade.archive.history import history
from replicated_exchange.posttrade.archive.reading import Archive
from replicated_exchange.posttrade.consumer import Unavailable

_RECENT_NS: Final = 600 * 10**9
"""A lease that is older was not renewed just now, even if the two clocks differ."""
_LISTEN_S: Final = 3.0
"""Longer than the time between two renewals."""


def extent_of_reset(paths: Iterable[Path], zone: tzinfo) -> str:
    """A sentence about the longest log among the entries that a reset sets aside."""
    for log in logs_by_length(path for path in paths if (path / "wal").is_dir()):
        events = counted(Gaps(log.gaps).count(0, log.event_seq), "event")
        return (
            f"{log.folder} has the data of exchange {log.cluster_id}: {events}, up to event "
            f"{log.event_seq} of {time_text(log.time_ns, zone)}."
        )
    return "None of them is a node's folder with a readable log."


def lost_by_restore(
    config: Config,
    manifest: Manifest,
    open_archive: Callable[[], Archive | None],
    *,
    is_running: bool,
    others: Sequence[Path] = (),
) -> Iterator[str]:
    """A sentence for each place that has events after the backup. `others` are further data
    folders."""
    zone = config.trading_day.time_zone
    folders = sorted(config.data_dir.glob(f"{ASIDE}/*/node-*/wal"))
    latest = [each.parent for each in folders if each.parents[1] == folders[-1].parents[1]]
    present = [each for data in (config.data_dir, *others) for each in data.glob("node-*")]
    if is_running and (nodes := answering_nodes(config, manifest.exchange_id)):
        status = max(nodes.values(), key=lambda each: each["event_seq"])
        later = Gaps(status.get("event_gaps", ())).count(manifest.event_seq, status["event_seq"])
        yield f"The exchange is RUNNING, and has {counted(max(later, 0), 'later event')} so far."
    for log in logs_by_length([] if is_running else [*latest, *present]):
        if log.cluster_id == manifest.exchange_id and log.event_seq > manifest.event_seq:
            yield f"{_beyond(log, manifest.event_seq, zone)} That folder is not deleted."
        break
    with suppress(Unavailable, OSError, ConfigError):  # a restore must work without it
        yield from _in_archive(open_archive(), manifest, zone)


def _in_archive(archive: Archive | None, manifest: Manifest, zone: tzinfo) -> Iterator[str]:
    if archive is None or not (segments := archive.segments()):
        return
    spans, kept = history(segments), manifest.event_seq
    events = sum(max(end - max(kept, segment.first_event - 1), 0) for segment, end in spans)
    if events and segments[-1].exchange_id == manifest.exchange_id:
        yield (
            f"The archive {archive.location} has {counted(events, 'later event')}, up to "
            f"{time_text(segments[-1].last_time_ns, zone)}. `--time latest` restores them too."
        )


def _beyond(log: Survivor, kept: int, zone: tzinfo) -> str:
    events = counted(Gaps(log.gaps).count(kept, log.event_seq), "later event")
    when = time_text(log.time_ns, zone)
    return f"{log.folder} has {events}, up to event {log.event_seq} of {when}."


def better_than(config: Config, survivor: Survivor) -> Iterator[str]:
    """A sentence for each folder or node whose history a rescue from this survivor would end."""
    ours, end = survivor.cluster_id, (survivor.last_term, survivor.last_index)
    nodes = answering_nodes(config, ours)
    for node, status in nodes.items():
        if (last := status["event_seq"]) > survivor.event_seq:
            later = Gaps(status.get("event_gaps", ())).count(survivor.event_seq, last)
            yield f"Node {node} answers, and has {counted(later, 'later event')}, up to {last}."
        elif status["ready"] and status["role"] == "leader":
            yield f"Node {node} answers, and leads the exchange."
    running = {f"node-{node}" for node in nodes}
    beside = {*config.data_dir.glob("node-*"), *survivor.folder.resolve().parent.glob("node-*")}
    in_use = (each for each in beside if each.name.removeprefix("node-").isdigit())
    others = {each.resolve() for each in in_use if each.name not in running}
    for log in logs_by_length(sorted(others - {survivor.folder.resolve()}), beyond=end):
        if log.cluster_id == ours and log.event_seq > survivor.event_seq:
            yield _beyond(log, survivor.event_seq, config.trading_day.time_zone)
            break


def told_by_witness(config: Config, exchange_id: str, event_seq: int) -> tuple[list[str], bool]:
    """What the witness knows beyond an event, and whether a site renews its lease right now."""
    if config.addresses.witness is None:
        return [], False
    found, is_running = system.run(_listen(config, exchange_id))
    lines = []
    if found.event_seq > event_seq:
        when = time_text(found.event_ns, config.trading_day.time_zone)
        lines.append(f"The witness knows event {found.event_seq} of {when}.")
    if is_running:
        lines.append(f"The exchange STILL RUNS: site {found.site} renews its lease at the witness.")
    return lines, is_running


async def _listen(config: Config, exchange_id: str) -> tuple[Activity, bool]:
    address = config.addresses.witness
    assert address is not None
    with closing(Links(lambda _: address, Nodes.for_anybody(config).tls)) as links:

        async def look() -> Activity:
            answer = await links.ask(WITNESS, Look(exchange_id))
            return (answer.activity if isinstance(answer, Facts) else None) or Activity()

        first = await look()
        if system.time_ns() - first.renewed_ns > _RECENT_NS:
            return first, False
        await asyncio.tasks.sleep(_LISTEN_S)
        second = await look()
        return (second, True) if second.renewed_ns > first.renewed_ns else (first, False)
