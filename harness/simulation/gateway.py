"""A simulated gateway: the real ClusterClient, over simulated TCP to the real client ports.

It enters orders on one session, counts every answer, and may be killed and started again (then it
forgets everything but its name, like a gateway whose orders came from nowhere durable).
"""

from __future__ import annotations

import asyncio

from replicated_exchange.cluster.client import ClusterClient, ConnectionState, EventBatch, NodeLink
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.options import NOWHERE
from replicated_exchange.harness.simulation.world import Life, Violation, World
from replicated_exchange.oms.commands import CancelOrder, CommandKind, EnterOrder, OpenSession
from replicated_exchange.oms.events import EventKind, OrderAccepted, OrderFields, OrderRejected
from replicated_exchange.oms.events.table import decode

_SYMBOLS = ("AAPL", "MSFT")
_PENDING_MAX = 20


class Pipe(asyncio.Transport):
    """One end of a simulated TCP connection. Nothing is buffered: what was sent arrives."""

    other: Pipe

    def __init__(self, world: World, life: Life, protocol: asyncio.Protocol, node_id: int) -> None:
        super().__init__()
        self.world = world
        self.life = life
        self.protocol = protocol
        self.open = True
        self._node_id = node_id
        self._last_arrival_s = 0.0

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Bytes to the other end, in order, unless the connection ends first."""
        if self.open and self._node_id not in Gateway.unreachable:
            self.world.record(self._node_id, bytes(data))
            now_s = self.world.time()
            arrival_s = now_s + 0.0002 + 0.0005 * self.world.rng.random()
            self._last_arrival_s = max(self._last_arrival_s, arrival_s)
            self.world.after(self._last_arrival_s - now_s, self.other._arrive, data)

    def _arrive(self, data: bytes) -> None:
        if self.open:
            self.life.run(self._receive, data)

    def _receive(self, data: bytes) -> None:
        if self.open:  # still, after a pause of the process
            self.protocol.data_received(data)

    def abort(self) -> None:
        """End the connection; both protocols learn of it."""
        for end in (self, self.other):
            if end.open:
                end.open = False
                self.world.after(0.0002, end.protocol.connection_lost, None, life=end.life)

    def close(self) -> None:
        """End the connection once what was written has arrived."""
        self.world.after(max(0.0, self._last_arrival_s - self.world.time()) + 0.0001, self.abort)

    def _not_modelled(self, *_: object, **__: object) -> None:
        pass

    set_write_buffer_limits = pause_reading = resume_reading = _not_modelled


class Gateway:
    """One client of the cluster with a session of its own."""

    unreachable: dict[int, None] = {}
    """Nodes that clients cannot reach at the moment; bytes to and from them are lost."""

    def __init__(
        self, world: World, members: list[SimulatedNode], session: str, orders_max: int = 3
    ) -> None:
        """Enters up to `orders_max` at a time."""
        self.world = world
        self.session = session
        self._name = f"gateway-{session}"
        self.trading = True
        self.sent = 0
        self.answers: dict[str, int] = {}
        self.pause_s = world.rng.uniform(0.005, 0.05)
        """Mean time between two bursts of orders."""
        self._orders_max = orders_max
        self._members = members
        self._lives = 0
        self.start()

    # --- life and death ---

    def start(self) -> None:
        """A new process: a new incarnation, the same name."""
        self._lives += 1
        self._prefix = f"{self.session}-{self._lives}-"
        """Of the names of its orders, which are unique across restarts."""
        self.life = Life(self.world)
        self._last_event_seq = 0
        self._open_orders: list[str] = []
        self.client = ClusterClient(
            self._name,
            {member.node_id: NOWHERE for member in self._members},
            on_batch=self._on_batch,
            on_state=self._on_state,
            owners=[self.session],
            incarnation=self.world.rng.getrandbits(62),
        )
        self.client.attach(self.life.call_soon)
        self._pipes: dict[int, Pipe] = {}
        self.life.call_soon(self._dial)
        self.life.call_later(self.pause_s, self._trade)

    def crash(self) -> None:
        """The process is killed and started again at once."""
        self.life.end()
        for pipe in self._pipes.values():
            pipe.abort()
        self.world.count("gateway kills")
        self.start()

    def _dial(self) -> None:
        for member in self._members:
            pipe = self._pipes.get(member.node_id)
            if (pipe is None or not pipe.open) and member.port is not None:
                self._connect(member)
        self.life.call_later(0.05, self._dial)

    def _connect(self, member: SimulatedNode) -> None:
        assert member.port is not None
        assert member.runtime is not None
        link = NodeLink(self.client, member.node_id, self.world.time)
        near = Pipe(self.world, self.life, link, member.node_id)
        far = Pipe(self.world, member.runtime, member.port.connection(), member.node_id)
        near.other, far.other = far, near
        self._pipes[member.node_id] = near
        far.protocol.connection_made(far)
        link.connection_made(near)

    def reset_stalled(self, node_id: int) -> None:
        """Close stalled connections, as the ping of cluster/client.py does, and dial again."""
        pipe = self._pipes.get(node_id)
        if pipe is not None:
            pipe.abort()

    # --- trading ---

    def _on_state(self, state: ConnectionState) -> None:
        if state is ConnectionState.REFUSED:
            raise Violation(f"{self.session}: refused although nobody took its name over")

    def _trade(self) -> None:
        self.life.call_later(self.pause_s * (0.5 + self.world.rng.random()), self._trade)
        if self.client.pending > _PENDING_MAX or not self.trading:
            return
        rng = self.world.rng
        if not self.sent:
            kind = CommandKind.OPEN_SESSION
            self.client.submit(OpenSession(kind, self.session, self._name, False, False))
        for _ in range(rng.randint(1, self._orders_max)):
            if self._open_orders and rng.random() < 0.3:
                self._cancel()
            else:
                self.enter()

    def enter(self, *more: object) -> str:
        """Enter one order, with these further fields, and return its name."""
        rng = self.world.rng
        self.sent += 1
        cl_ord_id = f"{self._prefix}{self.sent}"
        order = EnterOrder(
            CommandKind.ENTER_ORDER,
            self.session,
            self.sent,
            "",
            cl_ord_id,
            rng.choice(_SYMBOLS),
            rng.choice((1, 2)),
            2,
            rng.choice((0, 0, 0, 3, 4)),
            rng.randrange(1, 50),
            1_000_000 + 100 * rng.randrange(-5, 6),
        )
        self.client.submit((*order, *more))
        return cl_ord_id

    def _cancel(self) -> None:
        self.sent += 1
        order = self._open_orders.pop(self.world.rng.randrange(len(self._open_orders)))
        kind, cl_ord_id = CommandKind.CANCEL_ORDER, f"{self._prefix}{self.sent}"
        self.client.submit(CancelOrder(kind, self.session, self.sent, cl_ord_id, order, "", 0))

    def _on_batch(self, batch: EventBatch) -> None:
        for event_seq, values in batch.events:
            event = decode(values)
            if event_seq <= self._last_event_seq:
                raise Violation(f"{self.session}: event {event_seq} came twice or out of order")
            self._last_event_seq = event_seq
            if event.owner != self.session:
                raise Violation(f"{self.session}: got an event of {event.owner}")
            if isinstance(event, OrderAccepted | OrderRejected):
                self._answered(event, event_seq)

    def _answered(self, event: OrderFields, event_seq: int) -> None:
        before = self.answers.setdefault(event.cl_ord_id, event_seq)
        if before != event_seq:
            raise Violation(f"{event.cl_ord_id} was answered by event {before} and by {event_seq}")
        self.world.count("answers")
        if event.kind == EventKind.ORDER_ACCEPTED and event.cl_ord_id.startswith(self._prefix):
            self._open_orders.append(event.cl_ord_id)
