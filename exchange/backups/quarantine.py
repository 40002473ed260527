"""Plans the amendment of one node's folder, and refuses one that could undo an acknowledgement."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.codec import batch_payload
from replicated_exchange.cluster.errors import RUNBOOK
from replicated_exchange.cluster.machine.forks import in_child
from replicated_exchange.cluster.recovery.amendment import (
    apply_with_work,
    avoids_failure,
    each_that_helps,
    fewest_remedies,
    was_passed,
    with_remedies,
)
from replicated_exchange.cluster.recovery.failed_entry import FailedEntry, Rehearsal, commands_in
from replicated_exchange.cluster.snapshots.node_storage import EVENTS
from replicated_exchange.cluster.snapshots.rebuild import read_journal
from replicated_exchange.cluster.storage.day_files import DayFileError, blocks_from
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.cluster.storage.replay import Entry
from replicated_exchange.exchange.backups.holdings import answering_nodes, holding_of
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.status.failed_nodes import rehearsal_of
from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.remedies import REMEDY_KINDS, is_narrow, remedies, remedy_text

_DISK: Final = RealDisk()
_ORDERS_TRIED: Final = 100_000
"""Without --resting. Each costs a few cancels in Python, while the exchange is down."""
_ORDERS_COMPARED: Final = 16


class NoAmendment(Exception):
    """The text gives the obstacle and the remedy."""


class Plan(NamedTuple):
    """`effects` has a line for each remedy in the `amended` entry. `hint` names another way."""

    failed: FailedEntry
    effects: tuple[str, ...]
    hint: str
    amended: Entry


def plan_for(config: Config, folder: Path, *, cancels_resting: bool) -> Plan | None:
    """None if no entry fails. Raises NoAmendment, JournalError, OSError."""
    with rehearsal_of(folder) as rehearsal:
        if (failed := rehearsal.first_failure()) is None:
            return None
        for data, index, term in rehearsal.entries:
            if index < failed.log_index:
                rehearsal.apply(index, term, data[1:])
        entry, *later = (each for each in rehearsal.entries if each[1] >= failed.log_index)
        replica = rehearsal.replica
        signs = _signs_of_passing(config, entry[1], replica.next_event_seq)
        if sign := "its leader has continued" if was_passed(entry, later) else next(signs, ""):
            raise NoAmendment(
                f"{folder}: {failed.describe()}. But a node has applied this entry ({sign}), so "
                "its orders may be acknowledged, and nothing was changed. Start this node as that "
                "one ran: with the same release, or with EXCHANGE_PYTHON_ONLY=1. If the other "
                f"nodes trade, run `exchange recovery set-aside {folder.name}` instead ({RUNBOOK})"
            )
        state = replica.service.state
        commands = [each for client, each in commands_in(ExchangeService, entry[0][1:]) if client]
        found, hint = choose_remedies(rehearsal, entry, commands, cancels_resting=cancels_resting)
        if not found:
            hint = hint or (
                f"Try it {'without' if cancels_resting else 'with'} --resting, or start the nodes "
                "with EXCHANGE_PYTHON_ONLY=1. If neither helps, the fault is in the exchange's own "
                "work, and needs a corrected program"
            )
            raise NoAmendment(
                f"{folder}: {failed.describe()}. No {'cancel' if cancels_resting else 'rejection'} "
                f"avoids the fault, and nothing was changed. {hint} ({RUNBOOK})"
            )
        effects = tuple(remedy_text(state, commands, each) for each in found)
        return Plan(failed, effects, hint, with_remedies(ExchangeService, entry, found))


def choose_remedies(
    before: Rehearsal, entry: Entry, commands: list[Command], *, cancels_resting: bool
) -> tuple[list[Command], str]:
    """Return the remedies for an entry with these commands of clients, and a sentence on what
    --resting would do instead. The cancel of one resting order goes before any remedy that costs
    more than a member's request, such as a market that cannot open."""
    state = before.replica.service.state
    (cancels,) = remedies(state, commands, cancels_resting=True)
    if cancels_resting:
        return _best_cancel(before, entry, cancels) or fewest_remedies(before, entry, [cancels]), ""
    found = fewest_remedies(before, entry, remedies(state, commands, cancels_resting=False))
    if not avoids_failure(before, entry, cancels := cancels[:_ORDERS_TRIED]):
        return found, ""
    best = _best_cancel(before, entry, cancels)
    if best and not (found and all(map(is_narrow, found))):
        return best, ""
    other = remedy_text(state, commands, best[0]) if best else "CANCEL: several orders"
    return found, f"The fault may be in a resting order. With --resting the remedy is {other}"


def _best_cancel(before: Rehearsal, entry: Entry, cancels: list[Command]) -> list[Command]:
    """The one cancel with which the entry gets furthest, or none. The cancel of an innocent order
    helps only because it keeps the entry from reaching the faulty one."""

    def progress(cancel: Command) -> tuple[int, int]:
        apply_with_work(before, entry, [cancel])
        return before.replica.service.state.match_numbers.last, before.replica.next_event_seq

    enough = islice(each_that_helps(before, entry, cancels), _ORDERS_COMPARED)
    return sorted(enough, key=lambda each: in_child(partial(progress, each)), reverse=True)[:1]


def _signs_of_passing(config: Config, index: int, event_seq: int) -> Iterator[str]:
    """Yield who has applied entry `index`, or has its first event."""
    for node_id, status in answering_nodes(config).items():
        if status["applied_index"] >= index:
            yield f"node {node_id} is at entry {status['applied_index']}"
    for folder in sorted(config.data_dir.glob(f"node-*/{EVENTS}")):
        with suppress(DayFileError):  # the files end before it
            next(blocks_from(EVENT_FILES, _DISK, folder, event_seq))
            yield f"{folder.parent} has event {event_seq}"
    for folder in sorted(config.data_dir.glob("gateway-*")):
        if holding_of(config.data_dir, folder).event_seq >= event_seq:
            yield f"{folder} has event {event_seq}"


def pending_amendment(folder: Path) -> Entry | None:
    """The amended entry of a node that has seen no election since. Raises JournalError, OSError."""
    entries, committed = read_journal(_DISK, folder / "wal")
    for entry in entries[-1:]:
        if entry[1] > committed and (payload := batch_payload(entry[0])):
            kinds = {command[0] for _, command in commands_in(ExchangeService, payload)}
            return entry if kinds & REMEDY_KINDS else None
    return None
