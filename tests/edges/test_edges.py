"""No value of any field of any request raises an exception in any process, caught or not.

The exchange has all processes of `exchange init`, a drop copy and sign-up. Each test fails for a
caught bug, as all tests do. `EDGE_SEED=7 EDGE_DRAWS=100 pytest tests/edges` searches further.
"""

import asyncio
import os
from contextlib import asynccontextmanager
from random import Random

import pytest
from fix_edges import EXAMPLES, EdgeSession
from ouch_edges import EdgeUser
from support.signup_lab import signup_lab
from support.spare_lab import RISK_DESK
from web_edges import EdgeClient

from replicated_exchange.gateway.fix.application.requests import REQUESTS
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols.fix_dictionary import VERSIONS

pytestmark = pytest.mark.embedded

SEED, DRAWS = int(os.environ.get("EDGE_SEED", "1")), int(os.environ.get("EDGE_DRAWS", "1"))
WITHOUT_RATE_LIMITS = dict.fromkeys(
    ("web.requests_per_minute", "web.burst", "signup.attempts_per_client"), "1_000_000"
)


@asynccontextmanager
async def market(folder):
    """A book with a trade and two sides. In the end the orders that were accepted trade or expire,
    and all parts of the post-trade process must read that."""
    async with signup_lab(
        folder, WITHOUT_RATE_LIMITS, more=RISK_DESK, with_pages=True, host="localhost"
    ) as site:
        lab, verb = site.web, site.web.verb
        _, lab.login = await site.customer("eve@example.test")
        lab.ann, bob = await lab.add_user("ann"), await lab.add_user("bob", "ACC2")

        async def order(user, side, quantity, price):
            body = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": price}
            assert (await lab.ask(user, "POST", "/v1/orders", body)).status == 201

        async def are_level():
            parts = (await verb("status"))["posttrade"]["parts"].values()
            assert not [each["problem"] for each in parts if each["problem"]]
            return not any(each.get("behind") for each in parts)

        await order(bob, "SELL", 9_000, "100.00")
        await order(bob, "BUY", 9_000, "97.00")
        await order(lab.ann, "BUY", 100, "100.00")
        yield lab
        await order(bob, "SELL", 5_000, "97.01")
        await verb("market", "end-day")
        await asyncio.sleep(2)
        await wait_for(are_level, "the records have all events", 120)


def test_each_fix_request_has_an_example():
    assert REQUESTS.keys() <= EXAMPLES.keys()


@pytest.mark.parametrize("version", ["FIX.4.2", "FIX.4.4", "FIX.5.0SP2"])  # the others derive
async def test_fix(tmp_path, version):
    async with market(tmp_path) as lab:
        addresses, chance = lab.exchange.config.addresses, Random(SEED)
        trader = EdgeSession(addresses.fix[0], "CLIENT1", VERSIONS[version])
        await trader.send_all(chance, DRAWS)
        assert all(trader.received[each] > 5 for each in ("80", "84", "85", "88", "9", "3", "W"))
        subscriber = EdgeSession(addresses.fix_market_data[0], "MD1", VERSIONS[version])
        await subscriber.send_all(chance, DRAWS, "VxcegA23j")
        assert all(subscriber.received[each] > 10 for each in "WYfh")
        desk = EdgeSession(addresses.drop_copy, "RISK1", VERSIONS[version])
        await desk.send_all(chance, DRAWS, "H2")
        assert desk.received["j"] > 10


async def test_ouch(tmp_path):
    async with market(tmp_path) as lab:
        user = EdgeUser(lab.exchange.config.addresses.ouch[0], "OUCH1")
        await user.send_all(Random(SEED), DRAWS)
        assert all(user.received[b"S" + bytes([each])] for each in b"AUCMJEXGKQ")


@pytest.mark.parametrize("version", ["v1", "v2"])
async def test_rest(tmp_path, version):
    async with market(tmp_path) as lab:
        risk = await lab.add_user("rita", "", "risk", "FIRM1")
        client = EdgeClient(lab, lab.ann, risk, Random(SEED), 6 * DRAWS)
        await client.send_requests(version)
        assert not client.failures, "\n".join(client.failures)
        assert client.statuses[200] > 100


async def test_streams(tmp_path):
    async with market(tmp_path) as lab:
        client = EdgeClient(lab, lab.ann, None, Random(SEED), 4 * DRAWS)
        await client.send_messages()
        assert len((await lab.ask(lab.ann, "GET", "/v1/orders")).body["orders"]) > 10
