"""Mistakes around backups and records, at an exchange with one site."""

from __future__ import annotations

import asyncio
from pathlib import Path
from random import Random
from typing import Final

from replicated_exchange.exchange.config.file import FILE_NAME, load
from replicated_exchange.harness.whole.slips.of_sites import empty_one_disk
from replicated_exchange.harness.whole.slips.places import Place
from replicated_exchange.harness.whole.slips.promises import Broken
from replicated_exchange.harness.whole.slips.room import Room

_TRADING_S: Final = 2.0


async def _restore(room: Room, chance: Random, backup: Path, *, on_new_disks: bool) -> None:
    """Perhaps interrupted first, and perhaps typed once too often."""
    site, line = room.active, f"restore {backup} --yes" + " --take-over" * on_new_disks
    if room.archive and chance.random() < 0.5:
        line += f" --archive {room.archive} --time latest"
    if chance.random() < 0.4:
        await room.type(site, line, interrupt=chance)
        await room.must(site, "reset --for-restore --yes")
    await room.must(site, line)
    if chance.random() < 0.3:
        await room.type(site, line)


async def _flush(room: Room, site: Place) -> None:
    if room.archive:
        await room.must(site, "archive flush")


async def _snapshot(room: Room) -> None:
    """It also writes the latest events to their files."""
    for node in room.active.config.node_ids:
        await room.must(room.active, f"snapshot --node {node}")


async def lose_all_disks(room: Room, chance: Random) -> None:
    """Only a backup remains, and the archive if there is one."""
    site = room.active
    today = (await site.leading_node()).events.next_event_seq

    async def has_deleted() -> bool:
        await asyncio.sleep(_TRADING_S)
        await _snapshot(room)
        await _flush(room, site)
        return all(node.events.first_event_seq > today for node in site.nodes())

    await room.until(has_deleted, "the nodes have deleted the events of yesterday")
    backup = await room.back_up()
    await asyncio.sleep(_TRADING_S)
    await _flush(room, site)
    await room.destroy(site)
    if room.archive:
        await _start_too_early(room)
    await _restore(room, chance, backup, on_new_disks=True)


async def _start_too_early(room: Room) -> None:
    """A service manager starts everything before the restore."""
    room.switch_on(room.active)
    await asyncio.sleep(_TRADING_S)
    await room.switch_off(room.active, gently=True)
    await room.must(room.active, "reset --for-restore --yes")


async def empty_the_disks_of_all_nodes(room: Room, chance: Random) -> None:
    """They start beside the folders of the gateways."""
    site, backup = room.active, await room.back_up()
    await asyncio.sleep(_TRADING_S)
    await room.destroy(site, *site.node_names)
    for _ in range(2):  # the second time, only the store remains
        await _start_too_early(room)
    await _restore(room, chance, backup, on_new_disks=False)


async def restore_twice(room: Room, chance: Random) -> None:
    """First over the running exchange, then the wrong backup, and then either one."""
    site, older = room.active, await room.back_up()
    await asyncio.sleep(_TRADING_S)
    newer = await room.back_up()
    await _flush(room, site)
    await room.type(site, f"restore {newer} --yes")
    for backup in (older, chance.choice((older, newer))):
        await room.switch_off(site, gently=chance.random() < 0.5)
        await room.type(site, "reset --for-restore --yes", interrupt=chance)
        await room.must(site, f"restore {backup} --replace --yes")
        room.switch_on(site)
        await room.until(site.leader_now, "the restored nodes have a leader")
        await room.type(site, "confirm-restore --yes", interrupt=chance)
        await room.repair()


async def rehearse_a_restore(room: Room, chance: Random) -> None:
    """On a weekend, into another folder, with the real exchange.toml and without --as-copy. The
    operator overrides the refusal."""
    await _flush(room, room.active)
    site, backup = room.active, await room.back_up()
    await asyncio.sleep(_TRADING_S)
    if chance.random() < 0.5:  # else the archive lags, and may have nothing that the backup lacks
        await _flush(room, site)
    await room.switch_off(site, gently=True)
    (folder := room.new_path("rehearsal")).mkdir()
    (folder / FILE_NAME).touch(0o600)
    (folder / FILE_NAME).write_text(site.file.read_text())
    (folder / "data").mkdir(0o700)
    rehearsal = Place("rehearsal", load(folder / FILE_NAME), room.links)
    announced, archived = {*room.promises.announced}, await room.must(site, "archive list")
    if not (await room.type(rehearsal, f"restore {backup} --yes")).returncode:
        raise Broken("a loss was not announced: a rehearsal was restored as the real exchange")
    await room.must(rehearsal, f"restore {backup} --take-over --yes")
    room.promises.announced = announced  # it has said nothing about the real exchange
    room.switch_on(rehearsal, *rehearsal.node_names, "posttrade")
    await asyncio.sleep(_TRADING_S)
    await room.type(rehearsal, "archive flush --timeout 3")
    await room.switch_off(rehearsal, gently=chance.random() < 0.5)
    if await room.must(site, "archive list") != archived:
        raise Broken("a loss was not announced: a rehearsal has changed the real archive")


async def leave_the_records_stopped(room: Room, chance: Random) -> None:
    """Trading continues, and the nodes are at their limit."""
    site = room.active
    await room.switch_off(site, "posttrade", gently=chance.random() < 0.5)
    for _ in range(3):
        await asyncio.sleep(_TRADING_S)
        await _snapshot(room)
        if chance.random() < 0.5:
            await room.switch_off(site, *site.node_names, gently=True)
            room.switch_on(site, *site.node_names)
            await room.until_it_trades(site)


async def interrupt_a_backup(room: Room, chance: Random) -> None:
    """What it leaves is restored if `verify` accepts it."""
    site, backup = room.active, room.new_path("backup")
    await room.type(site, f"backup {backup}", interrupt=chance)
    if not backup.exists() or (await room.type(site, f"verify {backup}")).returncode:
        backup = await room.back_up()
    await room.destroy(site)
    await _restore(room, chance, backup, on_new_disks=True)


STORIES: Final = (
    lose_all_disks,
    leave_the_records_stopped,
    rehearse_a_restore,
    empty_the_disks_of_all_nodes,
    restore_twice,
    interrupt_a_backup,
    empty_one_disk,
)
