"""A large order on a running exchange: it trades in pieces, also across a failover."""

from pathlib import Path

import pytest
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.harness.local import wait_for

ORDERS = 1_000


@pytest.mark.embedded
async def test_the_answer_has_all_fills_and_a_new_leader_completes_a_sweep(tmp_path: Path) -> None:
    async with web_lab(tmp_path) as lab:
        exchange, reports = lab.exchange, {"CLIENT1": [], "CLIENT2": []}
        ann = await lab.add_user("ann", "ACC1")
        taker, maker = clients = [
            FixClient(exchange.config.fix_address(name), name, lambda m, _, to=to: to.append(m))
            for name, to in reports.items()
        ]
        for client in clients:
            await client.start()

        def count(name, exec_type):
            return sum(each.get(150) == exec_type for each in reports[name])

        for number in range(6 * ORDERS):
            maker.send(
                "D", new_order_single(f"S{number}", "AAPL", "2", 1, "100.00", time_in_force="1")
            )
        await wait_for(lambda: count("CLIENT2", "0") == 6 * ORDERS, "the sales rest", 60)

        order = {"symbol": "AAPL", "side": "BUY", "quantity": ORDERS, "price": "100.00"}
        reply = await lab.ask(ann, "POST", "/v1/orders", order)
        assert (reply.status, reply.body["status"]) == (201, "FILLED")

        leader = await exchange.leader()
        taker.send(
            "D", new_order_single("ALL", "AAPL", "1", 5 * ORDERS, "100.00", time_in_force="4")
        )
        await wait_for(lambda: count("CLIENT1", "F"), "the sweep begins", 30)
        await exchange.kill(f"node-{leader}")
        await wait_for(lambda: count("CLIENT2", "F") >= 6 * ORDERS, "the sales are filled", 60)
        await wait_for(lambda: count("CLIENT1", "F") >= 5 * ORDERS, "the order is filled", 60)
        fills = [each for each in reports["CLIENT1"] if each.get(150) == "F"]
        assert [int(each.get(14)) for each in fills] == list(range(1, 5 * ORDERS + 1))
        await exchange.restart(f"node-{leader}")
        await exchange.wait_until_whole()
        assert len(set((await exchange.state_hashes()).values())) == 1
        for client in clients:
            await client.stop()
