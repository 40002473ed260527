"""One seed: a fail of delivery, then some stories, each followed by a repair and a check."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, Final, TypeAlias

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.campaigns import Outcome
from replicated_exchange.harness.local import WITH_POST_TRADE
from replicated_exchange.harness.two_sites import write_site_folders
from replicated_exchange.harness.whole.draw import GROUP, Draw
from replicated_exchange.harness.whole.run import ROUNDS, described, digest, on_own_loop
from replicated_exchange.harness.whole.slips import of_records, of_sites
from replicated_exchange.harness.whole.slips.members import ReconnectingMember
from replicated_exchange.harness.whole.slips.places import HOSTS
from replicated_exchange.harness.whole.slips.promises import Broken
from replicated_exchange.harness.whole.slips.room import LEASE_S, Room
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.posttrade.store.connect import NoStore, read_store

Story: TypeAlias = Callable[[Room, Random], Awaitable[None]]

_REPORTED: Final = (EventKind.ORDER_ACCEPTED, EventKind.ORDER_EXECUTED)
_SETTINGS: Final = {
    **WITH_POST_TRADE,
    "audit.checkpoint_s": "0",
    "clearing.settled_cash": "true",
    "cluster.disk_reserve_segments": "0",
    "cluster.heartbeat_ms": "150",
    "cluster.segment_bytes": str(1 << 16),
    "cluster.suspect_after_ms": "450",
    "protection.call_s": "1",
    "store.holds_events": "true",
    "trading_day.call_after_outage_s": "0",
}
_OF_TWO_SITES: Final = {
    "sites.lease_s": str(LEASE_S),
    "sites.reopening_call_s": "1",
    "addresses.glimpse": '"THIS-SITE:5201"',
    "addresses.marketdata_http": '"THIS-SITE:8081"',
    "addresses.ouch": '["THIS-SITE:9101"]',
    "addresses.ouch_http": '["THIS-SITE:9202"]',
    "addresses.posttrade": '"THIS-SITE:8095"',
    "addresses.posttrade_web": '"THIS-SITE:8096"',
    "addresses.rerequest": '"THIS-SITE:5101"',
}


def stories_of(seed: int, rounds: int = ROUNDS) -> list[Story]:
    """Every third seed has one site. Each story in turn comes first, and the others are drawn."""
    group, place = divmod(seed - 1, GROUP)
    stories: Sequence[Story] = of_sites.STORIES
    turn = group * (GROUP - 1) + place
    if _has_one_site(seed):
        stories, turn = of_records.STORIES, group
    drawn = Draw(seed).chance("stories").choices(stories, k=rounds - 1)
    return [stories[turn % len(stories)], *drawn]


def _has_one_site(seed: int) -> bool:
    return seed % GROUP == 0


def _is_old(seed: int) -> bool:
    """Whether the nodes of two sites have deleted their first events, as in every fourth group."""
    return not _has_one_site(seed) and (seed - 1) // GROUP % 4 == 3


def run_seed(seed: int, rounds: int = ROUNDS) -> Outcome:
    """Play a seed on a loop of its own. Each round is one story."""
    play = partial(_outcome, stories=stories_of(seed, rounds))
    return on_own_loop(seed, play)


def _configs(draw: Draw, folder: Path, stories: Sequence[Story]) -> dict[str, Config]:
    changes = dict(_SETTINGS)
    if of_records.rehearse_a_restore in stories or draw.chance("archive").random() < 0.4:
        changes["archive.folder"] = json.dumps(str(folder / "archive"))
    if _has_one_site(draw.seed):
        return {"east": load(write_exchange_folder(folder / "east", free_base_port(), changes))}
    waits = draw.chance("disks").choice(("never", "never", "while-connected"))
    changes |= _OF_TWO_SITES | {"sites.wait_for_disk": json.dumps(waits)}
    return write_site_folders(folder, HOSTS, changes, free_base_port(), tls=False)


async def _outcome(draw: Draw, folder: Path, stories: Sequence[Story]) -> Outcome:
    room, failure = Room(folder, _configs(draw, folder, stories)), ""
    for site in room.sites:
        site.keeps_few_events = _has_one_site(draw.seed) or _is_old(draw.seed)
    try:
        await _play(room, draw, stories)
        for place in room.places.values():
            place.check_bugs()
    except Exception as error:
        failure = described(error, Broken)
    finally:
        room.links.cut()
        await asyncio.gather(*(each.stop() for each in room.places.values()))
    acknowledged = room.promises.acknowledged
    room.counts["acknowledged orders"] = len(acknowledged)
    digests = {"reports": digest(acknowledged.items())}
    return Outcome(draw.seed, failure, [*room.log], dict(sorted(room.counts.items())), digests, 0)


async def _play(room: Room, draw: Draw, stories: Sequence[Story]) -> None:
    for place in room.places.values():
        place.switch_on()
    members = [
        ReconnectingMember(f"CLIENT{n}", [site], room.promises)
        for n, site in enumerate(room.sites, 3)
    ]
    members.append(mover := ReconnectingMember("CLIENT5", room.sites, room.promises))
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(room.watch())]
        fails = await _make_a_fail(room)
        tasks += [group.create_task(each.trade()) for each in members]
        await room.repair()
        if _is_old(draw.seed):
            await room.grow_old()
        for number, story in enumerate(stories):
            name = story.__name__.replace("_", " ")
            room.note(name)
            await room.pay_out(room.active)
            await story(room, draw.chance(f"story {number}"))
            await room.repair()
            if _is_old(draw.seed):
                await room.mend_records()
            await _check(room, fails, mover)
            room.counts[f"story: {name}"] += 1
        for task in tasks:
            task.cancel()


async def _make_a_fail(room: Room) -> Any:
    """ACC2 sells shares that it lacks, and the day is settled. Only the ledger knows the debt."""
    site = room.active
    for name in site.names:
        await site.until_ready(name)
    for comp_id, side in (("CLIENT1", "1"), ("CLIENT2", "2")):
        client = FixClient(site.config.fix_address(comp_id), comp_id, lambda *_: None)
        await client.start()
        client.send("D", new_order_single(comp_id, "AAPL", side, 40, "100"))
        await client.stop()
    for line in ("market end-day", "clearing settle", "market open"):
        await room.must(site, line)
    fails = await _fails(room)
    assert fails, "the day has no fail"
    return fails


async def _fails(room: Room) -> Any:
    return (await room.must(room.active, "clearing fails"))["fails"]


async def _check(room: Room, fails: Any, mover: ReconnectingMember) -> None:
    """The history has lost only what was announced, and the records have exactly the rest. The
    `mover` has followed the active site, and has all reports."""
    site, promises = room.active, room.promises
    leader = await site.leading_node()
    gaps, last = leader.core.replica.gaps, leader.events.next_event_seq - 1
    acknowledged, kept = {*promises.acknowledged}, promises.kept(gaps, last)
    room.counts["orders lost as announced"] = len(acknowledged - kept)

    promises.read(leader)
    reports = {
        number
        for number, (_, values) in promises.events.items()
        if values[0] in _REPORTED and decode(values).owner == mover.comp_id
        if gaps.around(number) is None
    }
    await room.until(lambda: reports <= mover.exec_ids, f"{mover.comp_id} has all its reports")

    def store_is_right() -> bool:
        with contextlib.suppress(NoStore), read_store(store_location(site.config)) as store:
            names = {name for (name,) in store.rows("SELECT first_cl_ord_id FROM orders")}
            return names & acknowledged == kept
        return False

    await room.until(store_is_right, "the store has the orders of the history")
    if (found := await _fails(room)) != fails:
        raise Broken(f"a loss was not announced: the fails were {fails}, and are {found}")
    if room.archive:
        await room.must(site, "archive flush --timeout 20")
        days = (await room.must(site, "archive list"))["days"]
        parts = [part for day in days for part in day["parts"]]
        counting = sum(part["events"] - part["lost_events"] for part in parts)
        if counting != (of_history := gaps.count(0, parts[-1]["last_event"])):
            raise Broken(f"{counting} events of the archive count; the history has {of_history}")
