"""A client or an operator cancels 20,000 orders at once: nobody waits for it, and a crash changes
nothing."""

import signal
from contextlib import closing

import pytest
from local_cluster import Cluster, EmbeddedCluster, Load, until

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.tools import admin
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CancelOrders, CommandKind, EnterOrder, SetStatus
from replicated_exchange.oms.events import EventKind

pytestmark = pytest.mark.embedded
ORDERS = 20_000


def slow_down(cluster: EmbeddedCluster) -> None:
    """Work takes no virtual time, so the network must let the parts of a cancel last."""
    cluster.exchange.loop.delay_delivery(lambda *_: 0.001)


class Owner:
    """A client with many orders; what it was told of their end."""

    def __init__(self, cluster: Cluster) -> None:
        self.accepted = 0
        self.canceled: list[int] = []
        self.answers: list[int] = []
        self.executed = 0
        self.client = ClusterClient(
            "fix-9", cluster.addresses, on_batch=self._on_batch, owners=["CLIENT9"]
        )

    def _on_batch(self, batch: EventBatch) -> None:
        for _, event in batch.events:
            self.accepted += event[0] == EventKind.ORDER_ACCEPTED
            self.executed += event[0] == EventKind.ORDER_EXECUTED
            if event[0] == EventKind.ORDER_CANCELED:
                self.canceled.append(event[3])
            if event[0] == EventKind.ORDERS_CANCELED:
                self.answers.append(event[5])

    async def enter_all(self) -> None:
        await self.client.start()
        for number in range(ORDERS):
            name, price = f"o{number}", 100 * (9_100 + number % 50)
            order = (CommandKind.ENTER_ORDER, "CLIENT9", 0, "", name, "AAPL", 1, 2, 0, 1, price)
            self.client.submit(EnterOrder(*order))
            if number % 1_000 == 0:
                await until(lambda: self.client.pending < 5_000, "orders are taken")
        await until(lambda: self.accepted == ORDERS, "all orders are in the book", 60)

    def cancel_all(self) -> None:
        kind = CommandKind.CANCEL_ORDERS
        self.client.submit(CancelOrders(kind, "CLIENT9", 0, "all", "", 0))


@pytest.mark.parametrize("is_killed", [False, True], ids=["alone", "leader-killed"])
async def test_others_trade_between_the_parts_of_a_cancel(tmp_path, is_killed):
    with closing(EmbeddedCluster(tmp_path)) as cluster:
        owner, load = Owner(cluster), Load(cluster)
        await owner.enter_all()
        slow_down(cluster)
        await load.start()
        await load.new_order_is_answered()
        owner.cancel_all()
        await until(lambda: bool(owner.canceled), "the first orders are out")
        if is_killed:
            leader = load.client.leader_id
            cluster.send_signal(leader, signal.SIGKILL)
            cluster.start(leader)
        await load.new_order_is_answered()
        assert not owner.answers, "the other client has waited for the whole cancel"
        await until(lambda: bool(owner.answers), "the cancel is answered", 60)
        await load.finish()
        assert len(await cluster.state_hashes()) == 1
        assert owner.answers == [ORDERS]
        assert len(owner.canceled) == len(set(owner.canceled)) == ORDERS
        await owner.client.close()


async def test_no_order_trades_once_a_kill_switch_blocks_its_owner(tmp_path):
    with closing(EmbeddedCluster(tmp_path)) as cluster:
        owner, load = Owner(cluster), Load(cluster)
        await owner.enter_all()
        slow_down(cluster)
        await load.start()
        await load.new_order_is_answered()
        whom = (int(Scope.SESSION), "CLIENT9", "")
        halt = SetStatus(CommandKind.SET_STATUS, *whom, int(Status.HALTED))
        await admin.submit_operator_command(cluster.addresses, halt, operator="ann")
        leader = load.client.leader_id
        cluster.send_signal(leader, signal.SIGKILL)
        assert len(owner.canceled) < ORDERS, "the leader was killed too late"
        sale = ("CLIENT8", 0, "", "late", "AAPL", 2, 2, 0, ORDERS, 91_0000)  # all are good enough
        load.client.submit(EnterOrder(CommandKind.ENTER_ORDER, *sale))
        await load.new_order_is_answered()
        cluster.start(leader)
        await until(lambda: len(owner.canceled) == ORDERS, "all orders are out", 60)
        await load.finish()
        assert owner.executed == 0
        assert len(await cluster.state_hashes()) == 1
        await owner.client.close()
