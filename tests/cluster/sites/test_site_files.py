"""The files of two sites must agree in all that members and records depend on."""

import asyncio
import tomllib
from pathlib import Path

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.resetting_client import ResettingClient
from test_change_of_site import until_ready

from replicated_exchange.exchange.config.file import load, resolved
from replicated_exchange.exchange.config.shared_keys import differing_keys, digests_of

SESSION = '[[fix_sessions]]\ncomp_id = "A.1"\naccount = "ACC1"\n'


def keys_between(ours, theirs):
    digests = []
    for site, text in (("east", ours), ("west", theirs)):
        config = resolved(tomllib.loads(text), Path("/", site))
        is_own = config.archive.folder == Path("/", site, "archive")
        digests.append(digests_of(config, has_own_archive=is_own))
    return differing_keys(*digests)


POST_TRADE = '[addresses]\nposttrade = "127.0.0.1:8095"\n'
ARCHIVE = POST_TRADE + "[archive]\nfolder = "
WITH_WEB = POST_TRADE + 'posttrade_web = "127.0.0.1:8096"\n'
HOOKS = WITH_WEB + "[notifications]\nwebhook_hosts = "
PAGE = "[web]\npublic_url = "
PASSKEYS = "[login]\npasskeys = true\n" + PAGE


@pytest.mark.parametrize(
    ("ours", "theirs", "keys"),
    [
        (SESSION, SESSION.replace("A.1", "B"), ["fix_sessions.A.1", "fix_sessions.B"]),
        (SESSION + 'password = "a"', SESSION + 'password = "b"', ["fix_sessions.A.1.password"]),
        (POST_TRADE, "", ["addresses.posttrade"]),
        (POST_TRADE, POST_TRADE.replace("8095", "8195"), []),
        (ARCHIVE + '"/mnt/a"', ARCHIVE + '"/mnt/b"', ["archive.folder"]),
        (ARCHIVE + '"/mnt/a"', ARCHIVE + '"archive"', ["archive.folder"]),
        (ARCHIVE + '"archive"', ARCHIVE + '"archive"', []),
        (ARCHIVE + '"archive"', ARCHIVE + '"/east/archive"', []),
        (HOOKS + '["a.example"]', WITH_WEB, ["notifications.webhook_hosts"]),
        (HOOKS + '["a.example", "b.example"]', HOOKS + '["b.example", "a.example"]', []),
        (PAGE + '"https://a.example"', PAGE + '"https://b.example"', []),
        (PASSKEYS + '"https://a.example"', PASSKEYS + '"https://b.example"', ["web.public_url"]),
        (PASSKEYS + '"https://a.example"', PASSKEYS + '"https://a.example:8443"', []),
        ('data_dir = "a"\nbase_port = 100', "[cluster]\nheartbeat_ms = 10", []),
    ],
)
def test_only_addresses_and_local_paths_may_differ(ours, theirs, keys):
    assert keys_between(ours, theirs) == keys


def edit(site, old, new):
    text = site.config.source.read_text()
    assert old in text
    site.config.source.write_text(text.replace(old, new))


async def keys_at(site):
    await asyncio.sleep(2)
    return (await site.verb("status", "--json")).json()["differing_keys"]


@pytest.mark.embedded
async def test_a_stale_file_is_named_before_a_hand_over_and_after_a_disaster(tmp_path):
    net = EmbeddedNetwork(asyncio.get_running_loop())
    async with embedded_sites(tmp_path, net, {"sites.lease_s": "2"}) as places:
        east, west = places["east"], places["west"]
        await until_ready(east, "node", "posttrade")
        assert await keys_at(west) == []

        late = '\n[[fix_sessions]]\ncomp_id = "LATE"\naccount = "ACC1"\n'
        with east.config.source.open("a") as file:
            file.write(late)
        assert (await east.verb("apply")).returncode == 0
        assert await keys_at(east) == await keys_at(west) == ["fix_sessions.LATE"]
        doctor = await west.verb("doctor", "--only", "peers.files")
        assert (doctor.returncode, "fix_sessions.LATE" in doctor.stdout) == (1, True)
        refused = await west.verb("promote", "--planned")
        assert refused.returncode != 0
        assert "differ in fix_sessions.LATE" in refused.stderr
        assert "site east (nodes 1, 2, 3): active" in (await west.verb("status")).stdout

        with west.config.source.open("a") as file:
            file.write(late)
        assert await keys_at(west) == []
        assert "Nothing was lost" in (await west.verb("promote", "--planned")).stdout
        await until_ready(west, "gateway-fix")
        member = await ResettingClient("LATE").log_on(load(west.config.source).fix_address("LATE"))
        await member.order("first", "1", 1)
        await member.drop()

        edit(east, late, late + 'password = "open sesame"\n')
        done = await east.verb("promote", "--planned", "--yes", "--json")
        assert done.json()["differing_keys"] == ["fix_sessions.LATE.password"]
        assert "sesame" not in done.stdout + done.stderr
        await asyncio.sleep(2)
        await east.destroy()
        done = await west.verb("promote", "--yes")
        assert (done.returncode, "differ in fix_sessions.LATE.password" in done.stderr) == (0, True)
