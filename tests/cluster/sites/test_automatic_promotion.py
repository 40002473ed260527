"""A waiting site promotes itself if the witness agrees, and otherwise says why it does not.

harness/simulation/automatic.py has the races and the interrupted promotions.
"""

import asyncio
import shutil
from unittest.mock import Mock

import pytest
from msgspec.structs import replace
from site_nodes import AUTOMATIC, ISOLATED, LEASE_S, site_nodes

from replicated_exchange.cluster.sites.automatic import AutomaticPromotion
from replicated_exchange.cluster.sites.fence import WITNESS
from replicated_exchange.cluster.sites.messages import Activity, Facts, Pledge
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder

pytestmark = pytest.mark.embedded
READY = "automatic promotion: site west is ready"
LONG_ENOUGH_S = 4 * LEASE_S
END_THE_WAITING = ("site", "set", "--wait-for-disk", "never", "--automatic-promotion", "off")


def automatic_sites(folder):
    return site_nodes(folder, "always", AUTOMATIC)


async def is_blocked(site):
    pages = [await get_text(site.running[name].process.http, "/metrics") for name in site.names]
    return all("exchange_node_promotion_blocked 1" in page for page in pages)


async def gaps(site):
    return [one["event_gaps"] for one in (await site.statuses()).values()]


@pytest.mark.parametrize(
    ("changes", "lacked"),
    [
        ({}, 'wait_for_disk = "always"'),
        ({"sites.wait_for_disk": '"while-connected"'}, 'wait_for_disk = "always"'),
        ({"sites.wait_for_disk": '"always"'}, "a witness"),
    ],
)
async def test_a_file_that_could_lose_orders_is_refused(tmp_path, changes, lacked):
    with pytest.raises(ConfigError, match=f"automatic_promotion.*needs {lacked}"):
        load(write_exchange_folder(tmp_path, 0, AUTOMATIC | changes))


async def test_a_lost_site_is_replaced_without_a_gap_and_nothing_hands_back(tmp_path):
    async with automatic_sites(tmp_path) as (_, east, west, _):
        await west.until_it_says(READY)
        assert not await is_blocked(west)
        await east.run("market", "halt", "AAPL")
        await east.destroy()
        await west.until_it_takes_orders()
        assert await gaps(west) == [[], [], []]
        actions = await west.json("audit", "list")
        (action,) = (one for one in actions if "automatic promotion of site west" in one["reason"])
        assert action["operator"] in ("node-4", "node-5", "node-6")
        assert any("halt" in one["action"] for one in actions)

        await east.spawn_all()
        assert [await east.ended(name) for name in east.names] == [1, 1, 1]
        assert "nothing was lost" in await east.run("site", "lost")
        await east.run("site", "rejoin", "--yes")
        await east.spawn_all()
        await west.until_it_says("automatic promotion: site east is ready")
        await asyncio.sleep(LONG_ENOUGH_S)
        assert await west.takes_orders()
        await west.destroy()
        await east.until_it_takes_orders()


async def test_a_site_waits_while_the_other_lives_and_after_the_waiting_has_ended(tmp_path):
    async with automatic_sites(tmp_path) as (net, east, west, _):
        await west.until_it_says(READY)
        for option in (("--wait-for-disk", "while-connected"), ("--no-witness",)):
            assert "--automatic-promotion off" in await east.run("site", "set", *option, code=1)
        net.cut(("east", "west"))
        await asyncio.sleep(LONG_ENOUGH_S)
        await west.until_it_says("does not promote itself. The witness still hears site east")
        assert await is_blocked(west)
        await east.until_it_says("--automatic-promotion off --force")
        await east.run("site", "set", "--wait-for-disk", "always")  # it is in force already
        await east.run(*END_THE_WAITING, "--force")
        await east.run("market", "halt", "AAPL")
        await asyncio.sleep(1)
        await east.destroy()
        await asyncio.sleep(LONG_ENOUGH_S)
        await west.until_it_says("the waiting is suspended")
        assert not await west.takes_orders()
        said = await west.run("site", "promote", "--yes")
        assert ("LOST" in said, "the router wait for" in said) == (True, True)
        assert "confirm-restore" in await west.run("accounts", "withdraw", "ACC1", 1, code=1)


async def test_a_site_that_is_cut_off_cannot_end_the_waiting_by_force_alone(tmp_path):
    async with automatic_sites(tmp_path) as (net, east, west, _):
        await west.until_it_says(READY)
        net.cut(*ISOLATED)
        await west.until_it_takes_orders()
        await west.run("accounts", "withdraw", "ACC1", 1)  # nothing is lost, so nothing waits
        said = await east.run(*END_THE_WAITING, "--no-witness", "--force", code=1)
        assert "site west may have promoted itself" in said
        assert not await east.takes_orders()
        await east.destroy()


async def test_the_last_site_continues_once_an_operator_states_that_the_other_is_off(tmp_path):
    async with automatic_sites(tmp_path) as (_, east, west, witness):
        await west.until_it_says(READY)
        await asyncio.gather(west.destroy(), witness.destroy())
        await asyncio.sleep(LONG_ENOUGH_S)
        await east.run(*END_THE_WAITING, "--no-witness", "--force", "--other-site-is-off")
        await east.until_it_takes_orders()


async def test_it_is_switched_on_by_a_command_and_then_needs_the_witness_and_most_nodes(tmp_path):
    async with site_nodes(tmp_path) as (net, east, west, _):
        on = "site", "set", "--automatic-promotion", "on"
        assert 'needs wait_for_disk = "always"' in await east.run(*on, code=1)
        said = await east.run(*on, "--wait-for-disk", "always")
        assert "sites.automatic_promotion = false, but the log has true" in said
        await west.until_it_says(READY)
        net.cut(("west", "witness"))
        await east.destroy()
        await west.until_it_says("does not promote itself. The witness does not answer")
        await asyncio.gather(west.kill("node-4"), west.kill("node-5"))
        await asyncio.sleep(3)
        net.cut()
        await west.until_it_says("Too few nodes of the site answer: only node 6")
        west.spawn("node-5")
        await west.until_it_says("no answer from node 4, and the log of node 5 has not caught up")
        assert not await west.takes_orders()
        west.spawn("node-4")
        await west.until_it_takes_orders()
        await west.until_all("the numbers have jumped", lambda one: one["event_gaps"])


async def test_a_witness_with_an_old_folder_does_not_agree(tmp_path):
    async with automatic_sites(tmp_path) as (net, east, west, witness):
        await west.until_it_says(READY)
        folder = witness.config.data_dir / "witness"
        shutil.copytree(folder, tmp_path / "copy")
        net.cut(("east", "west"))
        await asyncio.sleep(LEASE_S)
        await east.run(*END_THE_WAITING, "--force")
        await east.run("market", "halt", "AAPL")
        await asyncio.gather(east.destroy(), witness.destroy())
        shutil.copytree(tmp_path / "copy", folder, dirs_exist_ok=True)
        await witness.spawn_all()
        await asyncio.sleep(LONG_ENOUGH_S)
        await west.until_it_says("the witness has heard no leader since it was down")
        assert not await west.takes_orders()


@pytest.mark.parametrize(("own_fence", "seals"), [(0, [1_000]), (1_000, [])])
async def test_a_node_that_another_has_sealed_starts_no_second_promotion(own_fence, seals):
    """Its last answer of the witness is older than the other node's attempt."""
    node = Facts(site="west", site_nodes=(4, 5, 6), active_site="east", has_followed=True)
    witness = Facts(activity=Activity(pledge=Pledge(site="west")))
    own = replace(node, fence_epoch=own_fence, fence_site="west" if own_fence else "")
    site = Mock(site="west", waiting_site="west", heard={WITNESS: witness, 5: node, 6: node})
    site.answer.return_value = own
    core, asker = Mock(node_id=4, behind_leader=None, **{"raft.is_closed": False}), Mock()
    AutomaticPromotion(core, site, Mock(), asker, lambda: 100.0).tick()
    assert [call.args[1].epoch for call in asker.ask_later.call_args_list] == seals
