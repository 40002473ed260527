"""The log decides the witness, the lease and the wait for the second site."""

import asyncio
import re
import shutil

import pytest
from site_nodes import ISOLATED, LEASE_S, Site, site_nodes

from replicated_exchange.exchange.commands.cluster import sites
from replicated_exchange.exchange.config.file import load

pytestmark = pytest.mark.embedded


async def never_both(east, west, running):
    """Watch both sites until a command has ended, and return what it has printed."""
    task = asyncio.ensure_future(running)
    while not task.done():
        assert not (await west.takes_orders() and await east.takes_orders())
        await asyncio.sleep(0.2)
    assert await west.takes_orders()
    assert not await east.takes_orders()
    return task.result()


async def test_an_older_file_does_not_switch_the_witness_off(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, _):
        east.edit(witness='""', witness_http='""', wait_for_disk='"always"')
        await east.restart_all()
        await east.until_it_takes_orders()
        await asyncio.sleep(1.5)
        for text in (await west.run("status"), east.log_tails(99), await east.run("sites", "show")):
            assert "addresses.witness = none, but the log has 127.0.0.4:" in text
            assert "sites.wait_for_disk = always, but the log has never" in text
            assert "`exchange site set`" in text
        assert sorted((await west.json("sites", "show"))["files_that_differ"]) == ["1", "2", "3"]
        net.cut(("east", "west"))
        await never_both(east, west, west.run("promote", "--yes"))
        await east.destroy()


async def test_a_file_without_sites_does_not_free_a_node_from_its_leases(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, _):
        lists = re.findall(r"(?m)^(node_\w+) = (\[.*?,.*?,.*?),", east.config.source.read_text())
        east.edit(**{key: f"{first}]" for key, first in lists})
        east.edit(witness='""', witness_http='""', of_nodes="[]", here='""')
        await east.restart_all()
        await east.until_it_takes_orders()
        assert "has other sites.of_nodes than the log" in east.log_tails(99)
        net.cut(("east", "west"))
        await never_both(east, west, west.run("promote", "--yes"))
        await east.destroy()


async def test_a_witness_that_only_the_file_has_does_not_count(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, _):
        await east.until_it_takes_orders()
        terms = {one["term"] for one in (await east.statuses()).values()}
        await west.run("sites", "set", "--no-witness", "--reason", "it moves")
        await west.run("sites", "set", "--witness", west.config.addresses.witness)
        await west.run("sites", "set", "--no-witness")
        await asyncio.sleep(1)
        assert {one["term"] for one in (await east.statuses()).values()} == terms, "no election"
        actions = await east.json("audit", "list")
        change = next(one for one in actions if one["reason"] == "it moves")
        assert change["action"].startswith("sites: no witness, lease_s 2, wait_for_disk never")
        assert change["operator"] == change["certificate"] == "operator"
        net.cut(("east", "west"))
        assert "--other-site-is-off" in await west.run("promote", "--yes", code=1)


async def test_always_ends_by_force_without_the_other_site(tmp_path):
    async with site_nodes(tmp_path, "always") as (_, east, west, _):
        await west.destroy()
        await east.run("market", "halt", "AAPL", code=4)
        said = await east.run("sites", "set", "--wait-for-disk", "never", code=1)
        assert re.search("on the disks of one site only.*--force. Nothing was changed", said)
        said = await east.run("sites", "set", "--lease-s", 3, "--force", code=1)
        assert "Add --wait-for-disk" in said
        assert not await east.takes_orders()
        await east.run("sites", "set", "--wait-for-disk", "never", "--force")
        await east.restart_all()  # the nodes forget that the change is committed
        await east.until_it_takes_orders()
        assert "(forced)" in await east.run("audit", "list", "--json")
        await west.spawn_all()
        await east.run("sites", "set", "--wait-for-disk", "always")
        await east.until_all("orders wait again", lambda one: one.get("waits_for_second_site"))


async def test_a_lost_witness_is_removed_by_force_but_a_promotion_still_counts(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, _):
        net.cut(*ISOLATED)
        await asyncio.sleep(LEASE_S + 1)
        assert not await east.takes_orders()
        assert "both sites may take orders" in await east.run(
            "sites", "set", "--no-witness", code=1
        )
        assert "Do not promote it" in await east.run("sites", "set", "--no-witness", "--force")
        await east.until_it_takes_orders()
        net.cut(("east", "west"))  # the witness was only cut off, and west still relies on it
        await asyncio.sleep(3)
        await never_both(east, west, west.run("promote", "--yes"))
        net.cut(*ISOLATED)
        await asyncio.sleep(3)
        assert not await east.takes_orders()
        said = await east.run("sites", "set", "--no-witness", "--lease-s", 3, "--force", code=1)
        assert "site west has been promoted" in said
        await east.destroy()


async def test_a_site_is_promoted_although_the_witness_is_lost_too(tmp_path):
    async with site_nodes(tmp_path) as (_, east, west, witness):
        await east.destroy()
        assert "promote` first" in await west.run("sites", "set", "--no-witness", "--force", code=4)
        await witness.destroy()
        assert "site set --no-witness --force" in await west.run("promote", "--yes", code=1)
        assert "both could take orders" in await west.run("sites", "set", "--no-witness", code=1)
        await west.run("sites", "set", "--no-witness", "--force")
        assert "--other-site-is-off" in await west.run("promote", "--yes", code=1)
        await west.run("promote", "--yes", "--other-site-is-off")
        await west.restart_all()
        await west.until_it_takes_orders()
        assert (await west.json("sites", "show"))["witness"] is None


async def test_a_longer_lease_outlasts_a_witness_that_restarts_with_its_old_file(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, witness):
        await east.run("sites", "set", "--lease-s", 20)
        await west.until_all("west has it", lambda one: one["site_settings"]["lease_s"] == 20)
        await asyncio.sleep(2)
        net.cut(*ISOLATED)
        await witness.restart_all()
        await west.restart_all()
        await asyncio.sleep(2 * LEASE_S)
        assert await east.takes_orders()
        await never_both(east, west, west.run("promote", "--yes"))
        await east.destroy()


async def test_the_witness_moves(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, witness):
        (tmp_path / "new").mkdir()
        (tmp_path / "new/tls").symlink_to(tmp_path / "tls")
        path = shutil.copy(witness.config.source, tmp_path / "new")
        new = Site("witness", load(tmp_path / "new/exchange.toml"), net)
        new.edit(witness='"127.0.0.4:7310"', witness_http='"127.0.0.4:7311"')
        address = load(type(tmp_path)(path)).addresses.witness
        assert "Start it at" in await east.run("sites", "set", "--witness", address, code=1)
        try:
            await new.spawn_all()
            await asyncio.sleep(2 * LEASE_S)
            await east.run("sites", "set", "--witness", address)
            await witness.destroy()
            net.cut(("east", "west"))
            await asyncio.sleep(2 * LEASE_S)
            assert await east.takes_orders()
            await never_both(east, west, west.run("promote", "--yes"))
            await east.destroy()
        finally:
            await new.stop()


async def test_a_restore_takes_the_first_values_from_the_file_again(tmp_path):
    async with site_nodes(tmp_path) as (_, east, west, witness):
        await east.run("sites", "set", "--lease-s", 5)
        await east.run("backup", tmp_path / "backup")
        for place in (east, west, witness):
            await place.destroy()
            shutil.rmtree(place.config.data_dir)
        await east.run("restore", tmp_path / "backup", "--take-over", "--yes")
        for place in (east, west, witness):
            await place.spawn_all()
        await east.until_it_takes_orders()
        await west.until_all("the log has them", lambda one: one["site_settings"]["in_log"])
        assert (await west.json("sites", "show"))["lease_s"] == LEASE_S


async def test_a_forced_change_after_a_rescue_lets_the_numbers_jump(tmp_path):
    async with site_nodes(tmp_path) as (_, east, west, witness):
        before = (await east.statuses())[1]["event_seq"]
        for place in (east, west, witness):
            await place.destroy()
        for node in (2, 3):
            shutil.rmtree(east.config.data_dir / f"node-{node}")
        for node in (2, 3):
            await east.run("rescue", east.config.data_dir / "node-1", "--as", node, "--yes")
        await east.spawn_all()
        await asyncio.sleep(3)
        await east.run("sites", "set", "--no-witness", "--force")
        await east.until_it_takes_orders()
        await east.until_all("the numbers have jumped", lambda one: one["event_seq"] > 1e6 * before)


async def test_force_does_not_revive_folders_from_before_a_hand_over(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, _):
        await east.destroy()
        shutil.copytree(east.config.data_dir, tmp_path / "old")
        await east.spawn_all()
        await east.until_it_takes_orders()
        await asyncio.sleep(1)
        await west.run("promote", "--planned")
        await east.destroy()
        shutil.rmtree(east.config.data_dir)
        shutil.copytree(tmp_path / "old", east.config.data_dir)
        net.cut(("east", "west"))
        await east.spawn_all()
        await asyncio.sleep(3)
        said = await east.run("sites", "set", "--no-witness", "--force", code=1)
        assert "knows the hand-over of epoch 1 to site west" in said
        assert not await east.takes_orders()


async def test_a_promotion_that_has_obeyed_outdated_settings_must_be_repeated(
    tmp_path, monkeypatch
):
    async with site_nodes(tmp_path) as (_, east, west, _):
        before = sites.settings_at(west.config, "west")
        await east.run("sites", "set", "--no-witness")
        await east.destroy()
        with monkeypatch.context() as patch:
            patch.setattr(sites, "settings_at", lambda config, site: before)
            assert "has changed the witness" in await west.run("promote", "--yes", code=1)
        assert "--other-site-is-off" in await west.run("promote", "--yes", code=1)
        await west.run("promote", "--yes", "--other-site-is-off")
