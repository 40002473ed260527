"""An exchange that routes to another one over mutual TLS is backed up with an open child and an
index. After the restore an operator resolves the child, and routing goes on."""

from __future__ import annotations

from unittest.mock import patch

import pytest
from support.embedded import verb
from support.lost_history import reopened
from support.router_stand_in import children_after
from support.web_lab import web_lab

from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.folders.certificates import make_certificates
from replicated_exchange.harness.local import WITH_FIX_MARKET_DATA, WITH_ROUTER, wait_for
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.terms import Instruction, Terms

pytestmark = pytest.mark.embedded

PATIENCE_S = 60
SUBSCRIBER = '[[market_data_sessions]]\ncomp_id = "MD1"\n'
VENUE = """
[[venues]]
name = "{name}"
address = "{addresses.fix[0]}"
sender_comp_id = "{session}"
market_data_address = "{addresses.fix_market_data[0]}"
market_data_sender_comp_id = "MD1"
symbols = ["*"]
tls_authority = "{trusted}/ca.pem"
tls_certificate = "{pair}"
"""


async def order(lab, user, symbol, side, quantity, price):
    body = {"symbol": symbol, "side": side, "quantity": quantity, "price": price}
    assert (await lab.ask(user, "POST", "/v1/orders", body)).status == 201


async def shares(lab, user) -> int:
    positions = (await lab.ask(user, "GET", "/v2/positions")).body
    return sum(int(each["qty"]) for each in positions if each["symbol"] == "AAPL")


async def trade_at_the_venue(lab, user, *request) -> int:
    """Repeat a request until it trades, since the venue's prices may not count yet. Return the
    shares that it has bought."""
    before = await shares(lab, user)

    async def has_ended():
        return not (await lab.ask(user, "GET", "/v2/orders")).body

    async def trades():
        reply = await lab.ask(user, *request)
        assert reply.status < 300, reply.body
        await wait_for(has_ended, "the order has ended", PATIENCE_S, 0.5)
        return await shares(lab, user) - before

    return await wait_for(trades, "the order trades", PATIENCE_S, 1)


async def index_at(lab, user, level: str) -> list:
    """The candles of the index, once the last one has this level."""

    async def candles():
        found = (await lab.ask(user, "GET", "/v1/indices/TECH/history")).body.get("candles")
        return found if found and found[-1]["close"] == level else None

    return await wait_for(candles, f"the index stands at {level}", PATIENCE_S, 0.5)


@pytest.mark.quick
async def test_routing_and_an_index_outlast_a_restore(tmp_path):
    tls, other, pair = tmp_path / "tls", tmp_path / "other", tmp_path / "router.pem"
    make_certificates(tls, ["CLIENT1"], for_members=True)
    make_certificates(other, [])
    pair.touch(0o600)
    pair.write_text((tls / "CLIENT1.pem").read_text() + (tls / "CLIENT1.key").read_text())
    files = {"certificate": "members.pem", "key": "members.key", "client_authority": "ca.pem"}
    secured = {f"fix.tls_{key}": f'"{tls / name}"' for key, name in files.items()}
    changes = WITH_FIX_MARKET_DATA | secured
    async with web_lab(tmp_path / "B", changes, more=SUBSCRIBER) as venue:
        maker, router = await venue.add_user("maker", "ACC2"), await venue.add_user("router")
        await order(venue, maker, "AAPL", "SELL", 100, "100.01")
        await order(venue, maker, "AAPL", "BUY", 100, "99.99")
        common = {"addresses": venue.exchange.config.addresses, "pair": pair}
        venues = VENUE.format(name="B", session="CLIENT1", trusted=tls, **common)
        venues += VENUE.format(name="FALSE", session="CLIENT3", trusted=other, **common)
        changes = WITH_ROUTER | {"routing.protection": "true"}
        async with web_lab(tmp_path / "A", changes, more=venues) as home:
            await restore_and_go_on(home, tmp_path / "backup")
        fills = (await venue.ask(router, "GET", "/v2/account/activities/FILL")).body
        assert sorted(int(each["qty"]) for each in fills) == [10, 10, 24]


async def restore_and_go_on(home, backup) -> None:
    config, ann = home.exchange.config, await home.add_user("ann")
    bob, cy = await home.add_user("bob", "ACC2"), await home.add_user("cy", "ACC3")
    body = {"symbol": "AAPL", "qty": "10", "side": "buy", "type": "market", "time_in_force": "day"}

    async def move_index(price: str, level: str) -> list:
        await order(home, bob, "MSFT", "SELL", 10, price)
        await order(home, cy, "MSFT", "BUY", 10, price)
        return await index_at(home, bob, level)

    assert await trade_at_the_venue(home, ann, "POST", "/v2/orders", body) == 10
    log = config.data_dir / "log" / "gateway-router.log"
    await wait_for(lambda: "certificate verify failed" in log.read_text(), "FALSE is refused", 30)
    await home.verb("indices", "add", "TECH", "MSFT", "NVDA", "--by", "price")
    await move_index("102.00", "1010.00")
    await move_index("101.00", "1005.00")

    await home.exchange.kill("gateway-router")
    routable = tuple(Terms(instructions=int(Instruction.ROUTABLE)))
    *_, child = await children_after(
        config,
        (Kind.REPORT_VENUE, OF_THE_ROUTER, "B", True, 0, (("AAPL", 0, 0, 100_0100, 90),)),
        (Kind.ENTER_ORDER, "CLIENT1", 0, "", "lost", "AAPL", 1, 2, 3, 7, 100_0100, routable),
    )
    await home.verb("backup", str(backup))

    async def resolve(*words: str) -> None:
        async def is_overdue():
            (open_child,) = (await home.verb("routes", "show"))["children"]
            return open_child["is_overdue"]

        await wait_for(is_overdue, "the child is overdue", PATIENCE_S, 1)
        assert "7" in await home.exchange.refusal(
            "routes", "resolve", child.child_id, "--filled", 8
        )
        command = "routes", "resolve", str(child.child_id), *words
        with patch.object(payments, "is_terminal", lambda: True):
            refused = await home.exchange.command(*command, stdin="n\n")
        assert (refused.returncode, "can trade again" in refused.stderr) == (1, True)
        await home.verb(*command)

    # The restore loses all of this.
    await resolve("--filled", "0")
    await home.exchange.restart("gateway-router")
    assert await trade_at_the_venue(home, ann, "POST", "/v2/orders", body) == 10
    await move_index("106.00", "1030.00")

    await home.exchange.stop()
    assert verb("verify", backup).returncode == 0
    await home.verb("reset", "--for-restore", "--yes")
    await home.verb("restore", str(backup), "--yes")
    await home.exchange.start()

    assert max(each["high"] for each in await index_at(home, bob, "1005.00")) == "1010.00"
    await resolve("--filled", "4", "--price", "100.01")
    assert await shares(home, ann) == 14
    router = home.exchange.running["gateway-router"].service
    assert not router.connections
    assert "The router logs on only then" in await home.exchange.output("status")
    await reopened(home)  # which books the lost fill of 10 again
    assert await trade_at_the_venue(home, ann, "DELETE", "/v2/positions") == -24
    await move_index("104.00", "1020.00")
