"""The last words of a node that has stopped itself, in DATA/log/node-N.crash.

A crash of the compiled core leaves only Python's trace there. The next start finds the entry in a
child, and stops with the same sentence as after an exception. Like a log, the file is for people:
a start only notices whether it is empty.
"""

from __future__ import annotations

import faulthandler
import os
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from replicated_exchange.cluster.errors import RUNBOOK, EntryFailed
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.file import Config

if TYPE_CHECKING:
    from replicated_exchange.cluster.recovery.failed_entry import Rehearsal

IF_ALL_STOP: Final = f"If the nodes stop again at each start, see {RUNBOOK}"

_OTHER_CAUSE: Final = "stopped: "
"""Precedes every cause but a log entry."""

logger = system.logger(__name__)


@contextmanager
def rehearsal_of(folder: Path) -> Iterator[Rehearsal]:
    """A node's state with a publisher that sends nothing. Raises JournalError, OSError."""
    from replicated_exchange.cluster.recovery.failed_entry import Rehearsal  # noqa: PLC0415  only nodes load these
    from replicated_exchange.exchange.service.replicated import ExchangeService  # noqa: PLC0415
    from replicated_exchange.marketdata.publisher import SINK_NAME, ItchPublisher  # noqa: PLC0415

    with tempfile.TemporaryDirectory() as scratch:
        yield Rehearsal(
            ExchangeService,
            folder,
            lambda derived: ItchPublisher.muted(Path(scratch), derived.get(SINK_NAME)).on_batch,
        )


def _path(config: Config, node_id: int) -> Path:
    return config.data_dir / "log" / f"node-{node_id}.crash"


def _last_words(config: Config, node_id: int) -> str:
    try:
        return _path(config, node_id).read_text(errors="replace").strip()
    except OSError:
        return ""


def forget_failure(config: Config, node_id: int) -> None:
    with suppress(OSError):
        os.truncate(_path(config, node_id), 0)


@contextmanager
def noting_failure(config: Config, node_id: int) -> Iterator[None]:
    """Run a node. Raises EntryFailed instead if it has crashed, and would crash again."""
    from replicated_exchange.cluster.node.node import NodeFailed  # noqa: PLC0415
    from replicated_exchange.cluster.storage.event_store import EventStoreError  # noqa: PLC0415
    from replicated_exchange.cluster.storage.segment import JournalError  # noqa: PLC0415

    path = _path(config, node_id)
    try:
        if words := _last_words(config, node_id):
            if not words.startswith(_OTHER_CAUSE):
                if RUNBOOK not in words:
                    logger.error("the previous run has crashed: %s", words)
                _try_entries(config.data_dir / f"node-{node_id}")
            forget_failure(config, node_id)
        with ExitStack() as stack:
            if system.owns_process():
                with suppress(OSError):  # a full disk must not prevent the start
                    faulthandler.enable(stack.enter_context(path.open("ab")))
                    stack.callback(faulthandler.enable)
            yield
    except (EntryFailed, JournalError, EventStoreError, NodeFailed) as failure:
        start = "" if isinstance(failure, EntryFailed) else _OTHER_CAUSE
        with suppress(OSError):
            path.write_text(f"{start}{failure}\n", errors="replace")
        raise


def _try_entries(folder: Path) -> None:
    """The start itself reports a folder that cannot be read."""
    from replicated_exchange.cluster.storage.segment import JournalError  # noqa: PLC0415

    with suppress(JournalError, OSError), rehearsal_of(folder) as rehearsal:
        if failed := rehearsal.first_failure():
            raise EntryFailed(failed.with_advice())


def failure_lines(config: Config, stopped: list[int]) -> list[str]:
    """For `exchange status`: why nodes of this machine have stopped."""
    from replicated_exchange.cluster.storage.damage import noted_damage  # noqa: PLC0415
    from replicated_exchange.cluster.storage.disk import RealDisk  # noqa: PLC0415

    nodes: dict[str, list[str]] = {}
    notes: list[str] = []
    for node_id in stopped:
        if words := _last_words(config, node_id):
            if RUNBOOK not in words and not words.startswith(_OTHER_CAUSE):
                words = f"a crash, whose trace is in {config.data_dir / 'log'}. {IF_ALL_STOP}"
            nodes.setdefault(words.removeprefix(_OTHER_CAUSE), []).append(str(node_id))
        for damage in noted_damage(RealDisk(), config.data_dir / f"node-{node_id}").values():
            if damage.cause not in words:
                remedy = damage.remedy or "Start the node, which repairs it"
                notes.append(f"node {node_id}: {damage._replace(remedy=remedy).sentence()}")
    return [f"node {', '.join(ids)} stopped: {words}" for words, ids in nodes.items()] + notes
