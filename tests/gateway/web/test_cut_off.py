"""A process without its role, or without the nodes for too long, trusts no credentials."""

from __future__ import annotations

import asyncio
import signal
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.operations_lab import OperationsLab, operations_lab
from support.ouch_trader import OuchTrader
from support.web_lab import close_code, log_in, page

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.codec import GRANT
from replicated_exchange.exchange.connections.http_client import get_text, is_ready
from replicated_exchange.gateway.cut_off import CutOffMonitor
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.harness.deadlines import scaled, strict
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind, RevokeUser

pytestmark = pytest.mark.embedded


GRANTS = {
    "web-1": ("web", ()),
    "operations": ("page", ()),
    "fix-1": ("gateway", ("*",)),
    "ouch-1": ("gateway", ("*",)),
    "md-1": ("reader", ()),
}
NODES = ("node-1", "node-2", "node-3")


def test_the_cut_lasts_from_a_denial_or_the_limit_until_the_events_are_read() -> None:
    now = SimpleNamespace(s=0.0)
    monitor = CutOffMonitor(300, lambda: now.s)
    for now.s, is_level, denial, reason in (
        (299.0, False, "", ""),
        (299.5, True, "", ""),
        (599.0, False, "", ""),
        (600.0, False, "", "more than 300 s"),
        (601.0, True, "", ""),
        (602.0, False, "no role", "deny its role"),
        (603.0, False, "", "deny its role"),  # welcomed again, and still behind
        (604.0, True, "", ""),
    ):
        was_cut_off = bool(monitor.reason)
        has_changed = monitor.tick(SimpleNamespace(is_level=is_level, denial=denial))
        assert (reason in monitor.reason, bool(monitor.reason)) == (True, bool(reason)), now.s
        assert has_changed is (was_cut_off != bool(reason))


async def readiness(lab: OperationsLab) -> set[bool]:
    processes = [one for one in lab.web.exchange.config.processes() if one.client_id]
    return {await is_ready(process.http) for process in processes}


async def all_say_cut_off(lab: OperationsLab) -> bool:
    """Each process counts its own limit, and is not ready long before that has passed."""
    processes = lab.web.exchange.config.processes()
    asked = [one for one in processes if one.client_id in ("fix-1", "ouch-1", "operations")]
    assert len(asked) == 3
    answers = [await get_text(one.http, "/readyz", scaled(2)) for one in asked]
    return all(answer.startswith("cut off: ") for answer in answers)


async def is_closed_at_once(address) -> bool:
    reader, writer = await asyncio.open_connection(*address)
    try:
        return await asyncio.wait_for(reader.read(), strict(1)) == b""
    finally:
        writer.close()


@pytest.mark.parametrize("cause", ["roles", "nodes"])
async def test_a_process_that_is_cut_off_serves_nobody_until_it_is_back(
    tmp_path: Path, cause: str
) -> None:
    async def cut(lab: OperationsLab) -> None:
        if cause == "nodes":
            for node in NODES:
                lab.web.exchange.signal(node, signal.SIGSTOP)
            return
        for name in GRANTS:
            await lab.web.act((GRANT, name, "nobody", ()))
        for name in ("bob", "vera"):
            await lab.web.act(RevokeUser(CommandKind.REVOKE_USER, name))

    async def mend(lab: OperationsLab) -> None:
        for node in NODES if cause == "nodes" else ():
            lab.web.exchange.signal(node, signal.SIGCONT)
        for name, role in GRANTS.items() if cause == "roles" else ():
            await lab.web.act((GRANT, name, *role))

    limit = {"cluster.cut_off_after_s": "5"} if cause == "nodes" else {}
    async with operations_lab(tmp_path, changes=limit, tls=True) as lab:
        web, addresses = lab.web, lab.web.exchange.config.addresses
        ann, bob = await web.add_user("ann"), await web.add_user("bob")
        cookie = await log_in(web, ann)
        assert [(await lab.log_in(name)).status for name in ("olga", "vera")] == [200, 200]
        stream = await web.http.ws_connect(web.url("/v1/stream"), headers=ann.headers)
        fix = FixClient(addresses.fix[0], "CLIENT1", lambda *_: None)
        ouch = OuchTrader(list(addresses.ouch), "OUCH1", "B").client
        await asyncio.gather(fix.start(), ouch.start())
        try:
            await cut(lab)
            if cause == "nodes":  # a logout waits for the exchange
                out = await web.ask(None, "POST", "/v1/logout", headers=page(web, cookie))
                assert (out.status, out.body["code"]) == (503, Code.NOT_CONFIRMED)
                assert "Max-Age=0" in out.headers["Set-Cookie"]
            assert await close_code(stream) == 1013
            await wait_for(lambda: fix.disconnects and ouch.last_debug, "members are out", 15)
            if cause == "roles":  # an outage has ended the OUCH connection before the limit
                assert "cut off from the exchange" in ouch.last_debug
            assert "cut off from the exchange" in fix.last_logout_text

            async def none_is_ready() -> bool:
                return await readiness(lab) == {False} and await all_say_cut_off(lab)

            await wait_for(none_is_ready, "no process is ready", 15)
            assert await is_closed_at_once(addresses.fix[0])
            assert await is_closed_at_once(addresses.ouch[0])
            login = {"user": "ann", "password": ann.password}
            at_page = {"user": "olga", "password": lab.passwords["olga"]}
            for answer in (
                await web.ask(bob, "GET", "/v1/orders"),
                await web.ask(ann, "GET", "/v2/account"),
                await web.ask(None, "GET", "/v1/me", headers=page(web, cookie)),
                await web.ask(None, "POST", "/v1/login", login),
                await web.ask(None, "GET", "/stream"),
                await lab.ask("vera", "GET", "/v1/overview"),
                await lab.ask("", "POST", "/v1/login", at_page),
            ):
                assert (answer.status, answer.body["code"]) == (503, Code.CUT_OFF)

            await mend(lab)

            async def all_are_back() -> bool:
                if cause == "roles":  # not even for a moment
                    assert (await web.ask(bob, "GET", "/v1/me")).status in (401, 503)
                    assert (await lab.ask("vera", "GET", "/v1/me")).status in (401, 503)
                return await readiness(lab) == {True} and fix.is_logged_on and ouch.logins > 1

            await wait_for(all_are_back, "all are ready, and members are logged on", 30)
            assert (await web.ask(ann, "GET", "/v1/orders")).status == 200
            assert (await lab.ask("olga", "GET", "/v1/me")).status == 200
            if cause == "nodes":
                await web.ask(ann, "GET", "/v1/portfolio")  # follows the logout in the log
                assert (
                    await web.ask(None, "GET", "/v1/me", headers=page(web, cookie))
                ).status == 401
        finally:
            await asyncio.gather(fix.stop(), ouch.stop(), return_exceptions=True)
