"""Mistakes at an exchange with two sites.

Each story ends with the site that is to continue taking orders. `Room.repair` does the rest.
"""

from __future__ import annotations

import asyncio
import re
from random import Random
from typing import Final

from replicated_exchange.harness.whole.slips.room import LEASE_S, Room

_WRONG_S: Final = 2.5 * LEASE_S
"""How long a mistake lasts: enough for a lease to expire, an election, and some orders."""


async def hand_over(room: Room, chance: Random) -> None:
    """Perhaps interrupted first, and perhaps typed once too often."""
    site = room.waiting
    if chance.random() < 0.4:
        await room.type(site, "promote --planned", interrupt=chance)
    await room.must(site, "promote --planned")
    await room.took_over(site)
    if chance.random() < 0.3:
        await room.must(site, "promote --planned")


async def _promote_survivor(room: Room, chance: Random) -> None:
    site = room.waiting
    if chance.random() < 0.4:
        await room.type(site, "promote --yes", interrupt=chance)
    elif chance.random() < 0.3:  # two operators at once
        await asyncio.gather(*(room.type(site, "promote --yes") for _ in range(2)))
    await room.insist(site, "promote --yes")
    await room.took_over(site)
    if chance.random() < 0.3:
        await room.must(site, "promote --yes")


async def _change_sites(room: Room, chance: Random) -> None:
    """By a hand-over, or by a disaster from which the old site has returned."""
    if chance.random() < 0.6:
        await hand_over(room, chance)
    else:
        await room.switch_off(room.active)
        await _promote_survivor(room, chance)
        await room.repair()


async def empty_one_disk(room: Room, chance: Random) -> None:
    place = chance.choice([*room.places.values()])
    names = [chance.choice(place.node_names)] if place.node_names else []
    await room.destroy(place, *names)
    room.switch_on(place)
    await asyncio.sleep(LEASE_S)


async def empty_the_active_site(room: Room, chance: Random) -> None:
    """A service manager starts the machines on their new disks."""
    lost, other = room.active, room.waiting
    await room.destroy(lost)
    room.cut(*[(lost, each) for each in (other, room.witness) if chance.random() < 0.3])
    room.switch_on(lost)
    await asyncio.sleep(_WRONG_S)
    if chance.random() < 0.3:
        await room.type(lost, "promote --yes")
    await _promote_survivor(room, chance)


async def empty_the_waiting_site(room: Room, chance: Random) -> None:
    """It is promoted before it has copied anything."""
    empty = room.waiting
    await room.destroy(empty)
    room.cut((empty, room.active))
    room.switch_on(empty)
    await asyncio.sleep(LEASE_S)
    await room.type(empty, "promote --yes")


async def give_the_old_site_new_disks(room: Room, chance: Random) -> None:
    """It starts before the link between the sites works."""
    await _change_sites(room, chance)
    old = room.waiting
    await room.destroy(old)
    room.cut((old, room.active))
    room.switch_on(old)
    await asyncio.sleep(_WRONG_S)


async def put_back_a_site_that_was_active(room: Room, chance: Random) -> None:
    old = room.active
    image = room.take_image(old)
    await _change_sites(room, chance)
    await room.put_back(old, image, in_place=chance.random() < 0.7)
    if chance.random() < 0.7:
        room.cut((old, room.active))
    room.switch_on(old)
    await asyncio.sleep(_WRONG_S)
    if chance.random() < 0.5:
        await room.type(old, "promote --yes")


async def put_back_the_active_site(room: Room, chance: Random) -> None:
    """Its folders lack the latest orders, which the other site has."""
    site = room.active
    image = room.take_image(site)
    await asyncio.sleep(chance.uniform(2.5, 4))
    await room.put_back(site, image, in_place=chance.random() < 0.5)
    if chance.random() < 0.5:
        room.cut((site, room.waiting))
    room.switch_on(site)
    await asyncio.sleep(_WRONG_S)
    await _promote_survivor(room, chance)


async def put_back_the_witness(room: Room, chance: Random) -> None:
    image = room.take_image(room.witness)
    await _change_sites(room, chance)
    await room.put_back(room.witness, image)
    room.switch_on(room.witness)
    await asyncio.sleep(LEASE_S)
    room.cut((room.active, room.waiting))
    await asyncio.sleep(_WRONG_S)


async def promote_the_replaced_site(room: Room, chance: Random) -> None:
    """The site that has replaced it is stopped for the night, or out of its reach."""
    old = room.active
    await room.switch_off(old)
    await _promote_survivor(room, chance)
    await asyncio.sleep(LEASE_S)
    if chance.random() < 0.5:
        await room.switch_off(room.active, gently=True)
    else:
        room.cut((old, room.active))
    room.switch_on(old)
    await asyncio.sleep(LEASE_S)
    refusal = await room.type(old, "promote --yes")
    if refusal.returncode and chance.random() < 0.3:
        await room.must(old, "promote --yes --force")
        await room.took_over(old)


async def promote_a_site_beside_the_active_one(room: Room, chance: Random) -> None:
    """Nothing has failed, or only the link between the sites."""
    await room.type(chance.choice(room.sites), "promote --yes")
    room.cut((room.active, room.waiting))
    await room.pay_out(room.active)
    await asyncio.sleep(chance.uniform(0, 2 * LEASE_S))
    await _promote_survivor(room, chance)
    await asyncio.sleep(LEASE_S)


async def start_an_old_configuration(room: Room, chance: Random) -> None:
    """The active site's file has no witness, and perhaps a much longer lease."""
    site = room.active
    await room.switch_off(site, gently=True)
    lease = f"lease_s = {chance.choice((LEASE_S, 60))}"
    room.note(f"  the file of {site.name} has no witness, and {lease}")
    text = re.sub(r"(?m)^witness(_http)? = .*$", "", site.file.read_text())
    site.file.write_text(re.sub(r"(?m)^lease_s = .*$", lease, text))
    room.switch_on(site)
    await room.until_it_trades(site)
    room.cut((site, room.waiting), *[(site, room.witness)] * (chance.random() < 0.5))
    await _promote_survivor(room, chance)
    await asyncio.sleep(LEASE_S)


async def restore_at_the_waiting_site(room: Room, chance: Random) -> None:
    """The operator wants to fill its new disks, while the other site trades."""
    if chance.random() < 0.5:
        await hand_over(room, chance)
    backup, site = await room.back_up(), room.waiting
    await asyncio.sleep(1)
    await room.destroy(site)
    if chance.random() < 0.5:
        room.cut((site, room.active))
    nodes = " ".join(name.replace("node-", "--node ") for name in site.node_names)
    await room.type(site, f"restore {backup} {nodes} --yes")
    room.promises.may_take_over.clear()  # only a promotion ends the other site's turn
    room.switch_on(site)
    await asyncio.sleep(_WRONG_S)
    room.cut()
    await room.switch_off(site, gently=True)
    await room.must(site, "reset --for-restore --yes")


async def restore_both_sites(room: Room, chance: Random) -> None:
    """By the manual, but perhaps the second site or the witness is forgotten at first."""
    backup, first = await room.back_up(), room.sites[0]
    await asyncio.sleep(1)
    forgotten = chance.choice((None, room.sites[1], room.witness))
    for place in room.places.values():
        await room.switch_off(place, gently=True)
    for place in room.places.values():
        if place is not forgotten:
            await room.must(place, "reset --for-restore --yes")
    room.turn_began = 0
    await room.must(first, f"restore {backup} --node 1 --node 2 --node 3 --yes")
    for place in room.places.values():
        room.switch_on(place)
    if forgotten is not None:
        await asyncio.sleep(_WRONG_S)
        for place in room.places.values():
            await room.switch_off(place, gently=True)
        await room.must(forgotten, "reset --for-restore --yes")
        for place in room.places.values():
            room.switch_on(place)
    await room.confirm_loss(first)
    await room.until_it_trades(first)


STORIES: Final = (
    empty_the_active_site,
    give_the_old_site_new_disks,
    promote_the_replaced_site,
    start_an_old_configuration,
    put_back_a_site_that_was_active,
    put_back_the_active_site,
    restore_at_the_waiting_site,
    restore_both_sites,
    promote_a_site_beside_the_active_one,
    put_back_the_witness,
    empty_the_waiting_site,
    empty_one_disk,
    hand_over,
)
