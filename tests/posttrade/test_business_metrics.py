"""Orders and trades count once, however often the store reads them."""

from __future__ import annotations

from replicated_exchange.cluster.reader import Extent, Position, ReadBatch
from replicated_exchange.oms.events import EventKind, OrderExecuted, OrderRejected, RejectReason
from replicated_exchange.posttrade.business_metrics import BusinessCounter


def event(row, kind, **fields):
    return tuple(row(**dict.fromkeys(row._fields, 0) | {"kind": int(kind), **fields}))


def executed(last_qty, cum_qty):
    fields = {"last_qty": last_qty, "cum_qty": cum_qty, "last_price": 100_5000}
    return event(OrderExecuted, EventKind.ORDER_EXECUTED, **fields)


ACCEPTED = (int(EventKind.ORDER_ACCEPTED), "A")
REJECTED = event(OrderRejected, EventKind.ORDER_REJECTED, reason=int(RejectReason.UNKNOWN_SYMBOL))
EVENTS = [
    ACCEPTED,  # buy 10
    *(ACCEPTED, executed(4, 4), executed(4, 4)),  # sell 4
    *(ACCEPTED, executed(6, 10), executed(6, 6)),  # sell 6
    REJECTED,
    ACCEPTED,
    (int(EventKind.ORDER_CANCELED), "A"),
]
TOTALS = {
    "orders accepted": 4,
    "orders rejected": 1,
    "rejections unknown_symbol": 1,
    "executed_orders": 3,
    "trades": 2,
    "traded_shares": 10,
    "traded_value": 1005,
    "order_cancels": 1,
}


class Log:
    """Has the first `last` events, and gives them in pieces of `size`."""

    def __init__(self, last, size=3):
        self.last, self.size = last, size

    async def extent(self):
        return Extent(1, Position(number=self.last))

    async def pieces(self, after=None):
        numbered = list(enumerate(EVENTS, 1))[after.number if after else 0 : self.last]
        for start in range(0, len(numbered), self.size):
            events = numbered[start : start + self.size]
            parts = filter(None, (events[:1], events[1:]))
            yield [ReadBatch(1, 0, part, Position(number=part[-1][0]), 0) for part in parts]


async def read(counter, after=0):
    pieces = counter.pieces(Position(number=after))
    return [each async for piece in pieces for batch in piece for each in batch.events]


def totals(counter):
    samples = (sample for family in counter.collect() for sample in family.samples)
    return {
        " ".join([sample.name[len("exchange_") : -len("_total")], *sample.labels.values()]): value
        for sample in samples
        if (value := sample.value)
    }


async def test_events_that_are_read_again_count_once():
    log = Log(0)
    counter = BusinessCounter(log, log.extent)
    await read(counter)
    log.last = 7
    await read(counter)
    log.last, log.size = len(EVENTS), 4
    assert len(await read(counter, after=2)) == 8  # a write has failed
    assert totals(counter) == TOTALS
    assert len(await read(counter)) == 10  # the store is rebuilt
    assert totals(counter) == TOTALS


async def test_a_new_process_counts_nothing_that_preceded_it():
    log = Log(8)
    counter = BusinessCounter(log, log.extent)
    assert len(await read(counter)) == 8
    assert totals(counter) == {}
    log.last = len(EVENTS)
    await read(counter, after=6)
    assert totals(counter) == {"orders accepted": 1, "order_cancels": 1}
