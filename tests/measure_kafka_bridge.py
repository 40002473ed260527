"""`make bench-kafka`: the events that the bridge publishes in a second, to a broker of the tests.

The events are in memory, so the figures leave out the reading from the nodes.
"""

from __future__ import annotations

import contextlib
import gc
import time
from types import SimpleNamespace

from services.servers import Kafka

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.harness.bench.command_flow import CommandFlow
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.posttrade.bus.bridge import Bridge
from replicated_exchange.posttrade.bus.nodes import History
from replicated_exchange.posttrade.bus.settings import BusSettings

WRITES, WARM_UP = 25, 5


def writes() -> list[ReadBatch]:
    """Full transactions of plain orders, cancels, replaces and trades."""
    machine, flow, found, last = ExchangeStateMachine(), CommandFlow(50, 5_000), [], 0
    commands = [*flow.opening(), *flow.filling()]
    for index in range(WARM_UP + WRITES):
        events = []
        while len(events) < Bridge.most_events:
            made = (event for command in commands for event in machine.apply(command, index))
            events += (tuple(event) for event in made if event[0] in Bridge.kinds)
            commands = flow.trading(100)
        numbered, last = list(enumerate(events, last + 1)), last + len(events)
        found.append(ReadBatch(index, time.time_ns(), numbered, Position(0, 1, last), 0))
    return found


def main() -> None:
    batches = writes()
    gc.freeze()
    with contextlib.closing(Kafka()) as server:
        server.start()
        nodes = SimpleNamespace(
            history=lambda: History("bench", 0, Gaps()), symbols=dict, account_of=str
        )
        with contextlib.closing(Bridge(BusSettings((server.address,)), nodes)) as bridge:
            bridge.open()
            for batch in batches[:WARM_UP]:
                bridge.write([batch])
            cpu_s, wall_s = time.process_time(), time.monotonic()
            for batch in batches[WARM_UP:]:
                bridge.write([batch])
            cpu_s, wall_s = time.process_time() - cpu_s, time.monotonic() - wall_s
            assert bridge.facts() == {"dead_letters": 0}
    events = sum(len(batch.events) for batch in batches[WARM_UP:])
    print(
        f"{events:,} events: {events / cpu_s:,.0f} per CPU second, {events / wall_s:,.0f} a second"
    )


if __name__ == "__main__":
    main()
