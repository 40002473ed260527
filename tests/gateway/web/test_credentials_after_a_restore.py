"""A restore revives no password, second factor or key that a copy shows to be replaced."""

import asyncio

import pytest
from support.lost_history import CONFIRM, restore, run
from support.web_lab import log_in, page, web_lab

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.local import WITH_POST_TRADE
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS

pytestmark = pytest.mark.embedded
NEW = "a much longer password"


async def logs_in(lab, user, password=""):
    await asyncio.sleep(1)
    login = {"user": user.name, "password": password or user.password}
    return (await lab.ask(None, "POST", "/v1/login", login)).status == 200


async def change_password(lab, user):
    change = {"password": user.password, "newPassword": NEW}
    headers = page(lab, await log_in(lab, user))
    assert (await lab.ask(None, "POST", "/v1/password", change, headers=headers)).status < 300


async def log_out(lab, user):
    headers = page(lab, await log_in(lab, user))
    assert (await lab.ask(None, "POST", "/v1/logout", headers=headers)).status < 300


@pytest.mark.parametrize("source", ["nodes", "archive"])
async def test_a_replaced_password_ends_and_the_others_keep_theirs(tmp_path, source):
    async with web_lab(tmp_path, WITH_POST_TRADE | {"archive.folder": '"archive"'}) as lab:
        exchange = lab.exchange
        users = ann, bob, cy, dan, eve = [await lab.add_user(each) for each in "abcde"]
        await run(exchange, f"backup {tmp_path}/b", "users password b", "users role c viewer")
        await change_password(lab, ann)
        for each in (dan, eve):
            await log_out(lab, each)
        await run(exchange, "records archive flush")
        for number in (1, 2):  # the second one loses the end of the passwords too
            away = tmp_path / f"away-{number}" if source == "archive" else None
            await restore(exchange, tmp_path / "b", move_to=away)
            await asyncio.sleep(10)
            if number == 2:
                await change_password(lab, eve)
            said = await exchange.command(*CONFIRM, "--yes")
            assert "users password a" in said.stderr
            assert "users password b: the user has lost this access" in said.stderr
            assert [await logs_in(lab, each) for each in users[:4]] == [False, False, True, True]
            await run(exchange, "records archive flush")
        assert await logs_in(lab, eve, NEW)
        assert (await lab.ask(cy, "GET", "/v1/me")).status == 200

        password = (await run(exchange, "users password a"))["password"]
        await exchange.verb(*CONFIRM)  # nothing is left to ask about
        assert await logs_in(lab, ann, password)
        assert not await logs_in(lab, bob)


async def test_a_late_copy_ends_a_password_and_a_key_unless_that_is_left_out(tmp_path):
    async with web_lab(tmp_path) as lab:
        exchange, old = lab.exchange, tmp_path / "old"
        users = ann, bob, cy, dan = [await lab.add_user(each) for each in "abcd"]
        await run(exchange, f"backup {tmp_path}/b", "users role d trader --account ACC2")
        for each in users[:3]:
            await change_password(lab, each)
        await restore(exchange, tmp_path / "b", move_to=old)
        await exchange.verb(*CONFIRM, "--yes")
        await run(exchange, "users role c viewer")
        lost = (await exchange.verb(*CONFIRM, "--list", "--copy", old))["lost"]
        (of_bob,) = (each["event_seq"] for each in lost if each["text"].startswith("b has"))
        await exchange.verb(*CONFIRM, "--yes", "--copy", old, "--leave-out", of_bob)
        await exchange.verb(*CONFIRM, "--yes", "--copy", old)
        assert [await logs_in(lab, each) for each in users] == [False, True, False, True]
        keys = [(await lab.ask(each, "GET", "/v1/me")).status for each in (ann, bob, cy, dan)]
        assert keys == [200, 200, 200, 401]


async def test_a_second_factor_that_was_removed_or_replaced_opens_nothing(tmp_path):
    async with web_lab(tmp_path) as lab:
        exchange = lab.exchange

        def user(name):
            return exchange.leader_now().state.users.get(name)

        async def enrol(name, secret):
            command = (
                Kind.SET_FACTOR,
                TO_WEB_GATEWAYS,
                name,
                user(name).generation,
                "",
                1,
                secret,
                (),
            )
            config = exchange.config
            await admin.submit(node_addresses(config), command, tls=client_tls(config))
            assert user(name).secret == secret

        _, _, cy = [await lab.add_user(each) for each in "abc"]
        for name in "ab":
            await enrol(name, "old")
        await run(exchange, f"backup {tmp_path}/b", "users reset-factor a", "users reset-factor b")
        for name in "bc":
            await enrol(name, "new")
        passwords = [user(name).password for name in "abc"]
        await restore(exchange, tmp_path / "b")
        said = await exchange.command(*CONFIRM, "--yes")
        assert "`exchange users password b` and `exchange users reset-factor b`" in said.stderr
        assert "c has added a second factor" in said.stderr
        kept = [user(name).password == old for name, old in zip("abc", passwords, strict=True)]
        assert (kept, user("a").has_factor) == ([True, False, True], False)
        assert await logs_in(lab, cy)


async def test_the_last_step_under_compose_ends_a_replaced_password(tmp_path):
    async with web_lab(tmp_path) as lab:
        exchange = lab.exchange
        users = ann, _ = [await lab.add_user(each) for each in "ab"]
        await run(exchange, f"backup {tmp_path}/b")
        await change_password(lab, ann)
        await restore(exchange, tmp_path / "b")
        step = "restore", f"{tmp_path}/b", "--compose-step", "started"
        assert (await exchange.command(*step, "--as-copy")).returncode == 0
        assert [await logs_in(lab, each) for each in users] == [True, True]
        assert (await exchange.command(*step)).returncode == 0
        assert [await logs_in(lab, each) for each in users] == [False, True]
