"""Surveillance with packed events, which the core takes, beside its reference in Python."""

from bench.surveillance import packed
from replicated_exchange import native
from replicated_exchange.posttrade.surveillance import checkpoints
from replicated_exchange.posttrade.surveillance.memory import Limits
from replicated_exchange.posttrade.surveillance.monitor import Monitor


def described(memory):
    """All objects of a memory as plain values, with the order of each table, the types of numbers,
    and which objects are one and the same."""
    objects, numbers = [memory], {id(memory): 0}

    def plain(value):
        kind = type(value)
        if kind is int or kind is str or value is None:
            return value
        if isinstance(value, list | tuple):
            return kind, *map(plain, value)
        if kind is dict:
            return kind, *map(plain, value), *map(plain, value.values())
        if not hasattr(value, "__slots__"):
            return kind, value
        if id(value) not in numbers:
            numbers[id(value)] = len(objects)
            objects.append(value)
        return kind, numbers[id(value)]

    return [{name: plain(getattr(each, name)) for name in each.__slots__} for each in objects]


class Twins:
    """`left` counts the events that the core has left to Python, of `events`."""

    def __init__(self, limits=Limits()):  # noqa: B008
        self.limits, self.events, self.left = limits, 0, 0
        self.reference, self.compiled = (
            Monitor(limits=limits),
            self._counted(Monitor(limits=limits)),
        )

    def _counted(self, monitor):
        def counting(handler):
            def handle(event_seq, event):
                self.left += 1
                handler(event_seq, event)

            return handle

        monitor._handlers = {kind: counting(each) for kind, each in monitor._handlers.items()}
        return monitor

    def take(self, time_ns, events):
        self.events += len(events)
        was_compiled, native.IS_COMPILED = native.IS_COMPILED, False  # also for its cuts
        try:
            self.reference.take(time_ns, events)
        finally:
            native.IS_COMPILED = was_compiled
        self.compiled.take(time_ns, packed(events))

    def check(self):
        assert self.compiled.alerts == self.reference.alerts
        assert self.compiled.pending() == self.reference.pending()
        memories = described(self.compiled.memory), described(self.reference.memory)
        for ours, theirs in zip(*memories, strict=True):
            assert ours == theirs

    def swap(self):
        """Each continues with the other one's checkpoint."""
        alerts, stored = self.reference.alerts, (self.compiled.memory, self.reference.memory)
        self.reference, compiled = (
            Monitor(checkpoints.decode(checkpoints.encode(each)), self.limits) for each in stored
        )
        assert described(compiled.memory) == described(stored[1])
        self.compiled = self._counted(compiled)
        self.reference.alerts += alerts
        self.compiled.alerts += alerts
