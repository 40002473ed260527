"""Empty disks, old folders and commands at the wrong site never give an exchange two histories."""

import asyncio
import json
import re
import shutil
from contextlib import asynccontextmanager

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections.http_client import get_json, is_ready, node_statuses
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded
QUICK = {"sites.lease_s": "2", "sites.reopening_call_s": "1", "audit.checkpoint_s": "0"}
TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} UTC"
SITES_APART = ("east", "west")


@pytest.fixture
def net(embedded_loop):
    return EmbeddedNetwork(embedded_loop)


@asynccontextmanager
async def sites(folder, net):
    """Only nodes and witness run. Operators' commands stand for orders."""
    async with embedded_sites(folder, net, QUICK, only_nodes=True) as places:
        east, west = places["east"], places["west"]
        await until_ready(east, west)
        await act(east)
        yield east, west, places["witness"]


def own_nodes(site):
    return {node: http for node, http in site.node_http.items() if f"node-{node}" in site.names}


async def until_ready(*places):
    async def are_ready():
        return all([await is_ready(http) for one in places for http in own_nodes(one).values()])

    await wait_for(are_ready, "the nodes are ready", 30, poll_s=0.3)


async def run(site, *words, code=0):
    done = await site.verb(*words)
    assert done.returncode == code, done
    return done.stderr + done.stdout


async def act(site):
    """Add events to the log, and wait until observers and witness have heard of them."""
    await run(site, "market", "halt", "AAPL")
    await run(site, "market", "resume", "AAPL")
    await asyncio.sleep(0.6)


async def last_event(site):
    return max(each["event_seq"] for each in (await node_statuses(own_nodes(site))).values())


async def restart(site, change, wait_s=3):
    await site.destroy()
    change(site.config.data_dir)
    await site.spawn_all()
    await asyncio.sleep(wait_s)


async def takes_no_orders(site):
    statuses = await node_statuses(own_nodes(site))
    assert len(statuses) == 3
    return not any(each["ready"] for each in statuses.values())


async def all_are_superseded(site):
    return [await site.ended(name) for name in site.names] == [1, 1, 1]


async def keep_folders(site):
    """Return a function that puts the present folders back, with their votes."""
    await site.destroy()
    data = site.config.data_dir
    files = {path: path.read_bytes() for path in data.rglob("*") if path.is_file()}
    await site.spawn_all()

    def put_back(_):
        for path in (path for path in data.rglob("*") if path.is_file()):
            if path.name != "voter":
                path.write_bytes(files[path]) if path in files else path.unlink()

    return put_back


async def test_empty_voters_wait_and_then_observe_the_promoted_site(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, _):
        kept = await last_event(west)
        assert "takes orders already" in await run(east, "promote", "--yes")
        await restart(east, shutil.rmtree)
        status = await run(east, "status", code=4)
        assert "has a log on nodes 4, 5, 6" in status
        assert "`exchange site promote` at site west" in status
        assert "every committed entry" not in status
        assert "at site west" in await run(east, "bootstrap", "--yes", code=1)
        assert "at site west" in await run(east, "promote", "--yes", code=1)
        forced = await run(east, "promote", "--yes", "--force", code=1)
        assert f"lacks at least {kept} events" in forced
        assert await last_event(east) == 0

        assert "LOST:" not in await run(west, "promote", "--yes")
        await until_ready(east, west)
        await run(east, "promote", "--planned")
        assert "it names site east" in await run(east, "status")
        assert await last_event(east) > kept


async def test_empty_voters_that_reach_nobody_or_only_the_witness_found_nothing(tmp_path, net):
    async with sites(tmp_path, net) as (east, _, _):
        net.cut(SITES_APART, ("east", "witness"))
        await restart(east, shutil.rmtree)
        status = await run(east, "status", code=4)
        assert "wait for nodes 4, 5, 6 and the witness" in status
        assert "`exchange cluster bootstrap`" in status
        net.cut(SITES_APART)
        await asyncio.sleep(3)
        refusal = await run(east, "bootstrap", "--yes", code=1)
        assert re.search(rf"the witness knows event \d+ of site east, of {TIME}", refusal)
        assert await last_event(east) == 0


async def test_after_a_hand_over_new_disks_at_the_old_site_get_no_lease(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, witness):
        done = await west.verb("promote", "--planned", "--json")
        assert json.loads(done.stdout)["seconds"] < 0.5
        net.cut(SITES_APART)
        await restart(east, shutil.rmtree)
        await act(west)
        assert await takes_no_orders(east)
        stored = await get_json(witness.config.addresses.witness_http, "/status")
        assert (stored["site"], stored["site_epoch"]) == ("west", 1)
        assert "site west now takes the orders" in await run(east, "status", code=4)
        net.cut()
        await until_ready(east)

        await restart(west, shutil.rmtree)  # it copies the log, but may have had more
        assert "`exchange site promote` at site east" in await run(west, "status", code=4)
        await run(east, "promote", "--yes")
        assert await all_are_superseded(west)


async def test_folders_from_before_a_hand_over_neither_lead_nor_are_promoted(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, _):
        put_back = await keep_folders(east)
        await until_ready(east, west)
        await run(west, "promote", "--planned")
        await act(west)
        net.cut(SITES_APART)
        await restart(east, put_back)
        assert await takes_no_orders(east)
        refusal = await run(east, "promote", "--yes", code=1)
        assert "the hand-over of epoch 1 to site west" in refusal
        net.cut()
        await until_ready(east)
        await run(east, "hash")


async def test_the_replaced_site_is_promoted_only_by_force(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, witness):
        await east.destroy()
        await run(west, "promote", "--yes")
        await act(west)
        await west.destroy()
        await restart(witness, lambda _: None, 0)
        await east.spawn_all()
        await asyncio.sleep(2)
        since = rf"Site west has taken orders since {TIME}, and last renewed its lease at {TIME}"
        assert re.search(since, await run(east, "status", code=4))
        refusal = await run(east, "promote", "--yes", code=1)
        assert re.search(rf"{since}, after at least [1-9]\d* events.*--force", refusal)
        assert "nothing shows that these folders are outdated" in await run(
            west, "rejoin", "--yes", code=1
        )
        assert re.search(f"LOST: .*{since}", await run(east, "promote", "--yes", "--force"))


async def test_a_site_that_was_cut_off_says_what_its_promotion_loses(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, _):
        net.cut(SITES_APART)
        await asyncio.sleep(5)
        await act(east)
        lacking = await last_event(east) - await last_event(west)
        await east.destroy()
        said = await run(west, "promote", "--yes")
        assert re.search(rf"LOST: .* lacks at least {lacking} events of \d+\.\d s", said)

        net.cut()
        await east.spawn_all()
        assert await all_are_superseded(east)
        await restart(west, shutil.rmtree)
        assert "may be the only copy" in await run(east, "rejoin", "--yes", code=1)
        assert not (east.config.data_dir / "aside").exists()

        for path in east.config.data_dir.glob("node-*/lost-events"):
            path.rename(tmp_path / path.parent.name)
        await east.spawn_all()
        await asyncio.sleep(2)
        await west.destroy()
        await run(east, "promote", "--yes", "--force")
        await restart(west, shutil.rmtree, 0)
        await until_ready(east, west)


@pytest.mark.parametrize("is_copy", [False, True])
async def test_old_folders_of_the_active_site_take_no_orders(tmp_path, net, is_copy):
    async with sites(tmp_path, net) as (east, west, _):
        shutil.copytree(east.config.data_dir, tmp_path / "copy")
        put_back = await keep_folders(east)
        await until_ready(east, west)
        await act(east)

        def put_copy(data):
            shutil.rmtree(data)
            shutil.copytree(tmp_path / "copy", data)

        await restart(east, put_copy if is_copy else put_back)
        assert await takes_no_orders(east)
        status = await run(east, "status", code=4)
        assert "`exchange site promote` at" in status
        assert "every committed entry" not in status
        await run(west, "promote", "--yes")
        assert await all_are_superseded(east)
        await run(east, "rejoin", "--yes")
        await east.spawn_all()
        await until_ready(east)


async def test_a_hand_over_needs_the_witness_and_a_reset_includes_it(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, witness):
        await witness.destroy()
        await asyncio.sleep(1)
        assert "must store the hand-over" in await run(west, "promote", "--planned", code=1)
        await asyncio.gather(east.destroy(), west.destroy())
        for site in (east, west):
            await run(site, "reset", "--yes")
        for place in (east, west, witness):
            await place.spawn_all()
        await asyncio.sleep(3)
        assert "also on that of the witness" in await run(east, "status", code=4)
        await asyncio.gather(east.destroy(), west.destroy(), witness.destroy())
        await run(witness, "reset", "--yes")
        for place in (west, east, witness):
            await place.spawn_all()
            await asyncio.sleep(2)
        await until_ready(east, west)


async def test_a_restore_or_a_rescue_needs_force_while_the_other_site_runs(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, _):
        backup, data = str(tmp_path / "backup"), east.config.data_dir
        await run(east, "backup", backup)
        await east.destroy()
        await run(west, "promote", "--yes")
        await act(west)
        rescue = "rescue", str(data / "node-1"), "--as", "2", "--to", str(tmp_path / "new"), "--yes"
        assert "Node 4 answers, and has" in await run(east, *rescue, code=1)
        net.cut(SITES_APART)
        assert "STILL RUNS: site west" in await run(east, *rescue, code=1)
        await run(east, "reset", "--yes")
        restore = "restore", backup, "--node", "1", "--yes"
        assert "STILL RUNS: site west" in await run(east, *restore, code=1)
        assert not (data / "node-1").exists()
        await run(east, *restore, "--force")
        await run(east, "reset", "--yes")
        await west.destroy()
        assert "The witness knows event" in await run(east, *restore)


async def test_only_the_waiting_site_can_be_reset_while_the_other_one_runs(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, _):
        await west.destroy()
        assert "moved node-4" in await run(west, "reset", "--yes")
        await west.spawn_all()
        await until_ready(west)
        await east.destroy()
        assert "node-4, node-5, node-6: still running" in await run(east, "reset", "--yes", code=1)


@pytest.mark.parametrize("promoted", ["west", "east"])
async def test_events_that_were_lost_with_the_voters_disks_are_not_denied(tmp_path, net, promoted):
    async with sites(tmp_path, net) as (east, west, _):
        await run(west, "promote", "--planned")
        await act(west)
        kept = await last_event(east)
        await east.destroy()
        await act(west)
        known = await last_event(west)
        await restart(west, shutil.rmtree, 0)
        await east.spawn_all()
        await asyncio.sleep(4)
        status = await run(west, "status", code=4)
        assert "every committed entry" not in status
        assert f"waits; its disk lacks {known - kept} of the events that the witness" in status
        new, old = (east, west) if promoted == "east" else (west, east)
        await run(new, "promote", "--yes", "--force")
        assert await all_are_superseded(old)
        listed = await run(old, "lost", code=1)
        assert f"had reached event {known}, and these folders end with event {kept}" in listed
        assert "nothing was lost" not in listed


async def test_lost_and_rejoin_compare_with_the_present_log_of_the_promoted_site(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, _):
        backup = str(tmp_path / "backup")
        restored = json.loads((await east.verb("backup", backup, "--json")).stdout)["event_seq"]
        await run(east, "market", "halt", "MSFT", "--reason", "news")
        await act(east)
        kept = await last_event(east)
        await east.destroy()
        await run(west, "promote", "--yes")
        await east.spawn_all()
        assert await all_are_superseded(east)
        assert "nothing was lost" in await run(east, "lost")

        await west.destroy()
        await run(west, "reset", "--for-restore", "--yes")
        await run(west, "restore", backup, "--yes", "--force")
        await west.spawn_all()
        await asyncio.sleep(2)
        await run(west, "promote", "--yes", "--force")
        lacked = f"events {restored + 1} to {kept}"
        listed = await run(east, "lost", code=1)
        assert lacked in listed
        assert "nothing was lost" not in listed
        assert lacked in await run(east, "rejoin", "--yes", code=1)

        for path in east.config.data_dir.glob("node-*/lost-events"):
            await run(east, "set-aside", str(path), "--yes")
        await east.spawn_all()
        assert await all_are_superseded(east)
        listed = await run(east, "lost")
        audit = json.loads((await west.verb("audit", "list", "--json")).stdout)
        halt = next(row for row in audit if "halt" in row["action"].lower())
        shown = f"{halt['action'].replace('AAPL', 'MSFT')}; {halt['outcome']}; reason 'news'"
        assert shown in listed
        assert f"have {kept - restored} events that" in await run(east, "rejoin", "--yes")


async def test_a_restore_at_the_second_site_names_the_promotion_that_it_needs(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, witness):
        backup = str(tmp_path / "backup")
        await run(west, "backup", backup)
        await act(east)
        assert "run this command there" in await run(west, "confirm-restore", "--yes", code=1)
        await asyncio.gather(east.destroy(), west.destroy(), witness.destroy())
        for place in (east, west, witness):
            await run(place, "reset", "--for-restore", "--yes")
        assert "`exchange site promote --halt` here" in await run(west, "restore", backup, "--yes")
        assert sorted(path.name for path in west.config.data_dir.glob("node-*")) == west.names
        await witness.spawn_all()
        await west.spawn_all()
        await asyncio.sleep(2)
        await run(west, "promote", "--halt", "--yes")
        answers = await admin.ask_each(
            node_addresses(west.config), "losses", 1.0, client_tls(west.config)
        )
        assert not answers[4][0], "the destinations must wait for confirm-restore"
        await east.spawn_all()
        await until_ready(east, west)


@pytest.mark.parametrize("folder", ["empty", "old"])
async def test_a_witness_that_has_forgotten_a_promotion_gives_no_lease(tmp_path, net, folder):
    async with sites(tmp_path, net) as (east, west, witness):
        put_back = await keep_folders(witness)
        await east.destroy()
        await run(west, "promote", "--yes")
        net.cut(SITES_APART, ("west", "witness"))
        await restart(witness, put_back if folder == "old" else shutil.rmtree, 0)
        await east.spawn_all()
        await asyncio.sleep(5)
        assert await takes_no_orders(east)
        assert "until most nodes of site west reach it" in await run(east, "status", code=4)

        net.cut(SITES_APART)
        await asyncio.sleep(4)
        await act(west)
        assert "knows the promotion" in await run(east, "bootstrap", "--yes", code=1)
        assert await takes_no_orders(east)


async def test_the_last_site_outlasts_its_witness_and_is_vouched_for_at_a_new_one(tmp_path, net):
    async with sites(tmp_path, net) as (east, west, witness):
        await asyncio.gather(west.destroy(), witness.destroy())
        await asyncio.sleep(3)
        await restart(witness, lambda _: None, 4)
        await act(east)

        await restart(witness, shutil.rmtree, 4)
        assert "`exchange cluster bootstrap`" in await run(east, "status", code=4)
        await east.kill("node-3")
        assert "no longer waiting for site west" in await run(east, "bootstrap", "--yes")
        await asyncio.sleep(2)
        await act(east)
        await restart(witness, shutil.rmtree, 4)
        await run(east, "status", code=4)  # the operator's word has counted once
