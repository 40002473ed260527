"""Customers have no operator to call, so a backup must have all that they need."""

import asyncio
import shutil
from base64 import b32decode

import pytest
from support.customer import WITH_PASSKEYS, Customer
from support.push_service import PushService
from support.signup_lab import PASSWORD, signup_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.login.codes import code_at

pytestmark = pytest.mark.embedded


@pytest.mark.quick
async def test_an_empty_machine_serves_the_customers_of_a_backup(tmp_path):
    async with (
        PushService().running() as pushes,
        signup_lab(tmp_path, WITH_PASSKEYS | pushes.settings) as site,
    ):
        exchange, seller = site.exchange, await site.web.add_user("sam")
        ann, bob = (Customer(site.web, site.inbox, pushes, f"{n}@example.test") for n in "ab")
        await ann.sign_up()
        await ann.equip()
        await bob.sign_up()
        offer = await bob.post("/v1/second-factor/enrolment")
        code = code_at(b32decode(offer["secret"].replace(" ", "")), int(system.time()) // 30)
        await bob.post("/v1/second-factor", ticket=offer["ticket"], code=code)
        said = (await exchange.command("backup", str(tmp_path / "backup"))).stderr
        assert "NOT in the backup: web-factors.key, which the authenticator apps of 1 user" in said

        await exchange.stop()
        shutil.rmtree(exchange.config.data_dir)
        said = (
            await exchange.command("restore", str(tmp_path / "backup"), "--take-over", "--yes")
        ).stderr
        assert "1 user cannot log in with an authenticator app until" in said
        await exchange.start_only("node-1", "node-2", "node-3", "gateway-web-1")
        login = {"user": ann.address, "password": PASSWORD}
        assert (await ann.ask("POST", "/v1/login", login)).status == 503
        exchange.spawn("posttrade")
        await ann.moves_to(site.web)
        await exchange.verb("recovery", "confirm-restore", "--yes")
        await exchange.verb("market", "open")
        await ann.goes_on(seller)
        await ann.cannot_sign_up_again()
        await Customer(site.web, site.inbox, pushes, "c@example.test").sign_up()

        # The option cannot end the addresses while their key is there.
        await exchange.verb("users", "signup", "address", bob.name, "b@example.org", "--new-key")
        assert (await exchange.verb("users", "signup", "find", ann.address))["user"] == ann.name


async def test_a_key_is_lost_only_with_both_files_and_then_opens_no_second_account(tmp_path):
    async with signup_lab(tmp_path) as site:
        exchange, data = site.exchange, site.exchange.config.data_dir
        (lee, _), (max_, _) = [await site.customer(f"{n}@example.test") for n in ("lee", "max")]

        async def logins(*names):
            return [(await site.post("/v1/login", user=n, password=PASSWORD)).status for n in names]

        async def loses(name):
            await asyncio.gather(*map(exchange.kill, ("gateway-web-1", "posttrade")))
            (data / name).rename(tmp_path / name)
            await exchange.start_only("gateway-web-1", "posttrade")

        await loses("web-factors.key")
        assert await logins("lee@example.test") == [200]
        await loses("notifications")
        assert (await site.post("/v1/signup", email="lee@example.test")).status == 503
        assert await logins("lee@example.test", lee["user"]) == [503, 200]
        assert not (data / "web-factors.key").exists()
        give = "users", "signup", "address"
        assert "has the key of" in await exchange.refusal(*give, lee["user"], "lee@example.test")
        await exchange.verb(*give, lee["user"], "lee@example.test", "--new-key")
        assert await logins("lee@example.test", "max@example.test") == [200, 401]
        await exchange.verb(*give, max_["user"], "max@example.test")
        assert await logins("max@example.test") == [200]
