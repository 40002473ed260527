"""A ClusterClient with and without its twins: same calls and frames, same bytes and batches.

    PYTHONPATH=.:tests python tests/gateway/client_twins.py FIRST_SEED LAST_SEED STEPS

plays ten times so many random steps for each seed, and prints the first difference (exit code 1).
"""

from __future__ import annotations

import itertools
import logging
import sys
from collections import Counter, deque
from contextlib import contextmanager
from functools import cache
from random import Random

from fix_random import damaged
from fix_script import ScriptTransport

from replicated_exchange import native
from replicated_exchange.cluster.client import ClusterClient, NodeLink
from replicated_exchange.cluster.codec import CodecError, FrameKind, frame, pack
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.native.events import NumberedEvents


@contextmanager
def twins_off(*classes):
    """The methods of these classes run in Python, and still call the functions of the core."""
    twins = [
        (owner, name, method)
        for owner in classes
        for name, method in vars(owner).items()
        if type(method) is native.core.Twin
    ]
    for owner, name, twin in twins:
        setattr(owner, name, twin.__wrapped__)
    try:
        yield
    finally:
        for owner, name, twin in twins:
            setattr(owner, name, twin)


@cache
def _slots_of(kind: type) -> list[str]:
    return [name for each in kind.__mro__ for name in vars(each).get("__slots__", ())]


def scalars(owner, *others: str) -> dict:
    """The attributes that are numbers, flags or names, except some others."""
    return {
        name: value
        for name in (*_slots_of(type(owner)), *getattr(owner, "__dict__", ()))
        if isinstance(value := getattr(owner, name, None), (int, float, str)) and name not in others
    }


def outcome(work, *arguments):
    """The result of a call, or the class and the text of its exception."""
    try:
        return work(*arguments)
    except Exception as error:
        return type(error), str(error)


def python_calls(work, *arguments) -> list[str]:
    """The Python functions of the product that a call runs."""
    called = []

    def note(place, event, _):
        if event == "call" and "/tests/" not in place.f_code.co_filename:
            called.append(place.f_code.co_qualname)

    before = sys.getprofile()
    sys.setprofile(note)
    try:
        work(*arguments)
    finally:
        sys.setprofile(before)
    return called


class LinkedClient:
    """A ClusterClient whose links have no sockets. `written` has the bytes for the nodes."""

    def __init__(self, on_batch, **options) -> None:
        self.client = ClusterClient("gateway", {}, on_batch=on_batch, incarnation=7, **options)
        self.client._clock_s = itertools.count(1.0, 0.0003).__next__
        self.written = bytearray()
        self._soon = deque()
        self._term = 0
        self.client.attach(self._soon.append)
        self.connect(0)

    def connect(self, logged: int) -> None:
        """A new leader welcomes the client."""
        self._term += 1
        self.link = NodeLink(self.client, 1, itertools.count(1.0).__next__)
        self.link.connection_made(ScriptTransport(self.written.extend))
        self.receive(frame((FrameKind.WELCOME, 1, self._term, logged, 0)))

    def receive(self, data: bytes) -> None:
        self.link.data_received(data)

    def turn(self) -> None:
        while self._soon:
            self._soon.popleft()()


class Side(LinkedClient):
    """An owner that submits from some of its callbacks, and fails in some."""

    def __init__(self, **options) -> None:
        self._batches = []
        super().__init__(self._on_batch, **options)

    def _on_batch(self, batch) -> None:
        events = batch.events
        if type(events) is NumberedEvents:
            events = [*map(events.number, range(len(events)))], events.packed(0, len(events))
        self._batches.append((type(batch), *batch[:3], repr(events)))  # a NaN equals nothing
        if batch.time_ns % 50 == 1:
            raise (CodecError, KeyError)[batch.time_ns % 100 == 1]("of the owner")
        if batch.time_ns % 5 == 2:
            self.submit((1, "from a callback"))

    def submit(self, *commands) -> int:
        client = self.client
        number = client.submit_all(commands) if len(commands) != 1 else client.submit(*commands)
        if number >= client.trace.next_number:
            client.trace.submitted(number, len(commands), 0.0)
        return number

    def submit_packed(self, commands: bytes, count: int) -> int:
        return self.client.submit_packed(commands, count)

    def disconnect(self) -> None:
        self.link.connection_lost(None)

    def take_output(self) -> dict:
        client, queue = self.client, self.client._queue
        output = {
            "written": bytes(self.written),
            "batches": self._batches.copy(),
            "state": [scalars(each) for each in (client, queue, self.link)],
            "queue": (queue._parts, queue._unsent, queue._frames),
            "link": (repr(self.link.lost_by), bytes(self.link._reader._buffer)),
            "timings": (client.round_trips.counted, client.batch_timings.counted),
            "traces": [
                (each.number, each.sent_s, each.resent_s) for each in client.trace.under_way
            ],
            "samples": len(client.trace.samples),
            "turns": len(self._soon),
        }
        self.written.clear()
        self._batches.clear()
        return output


def _frames_of_a_leader(chance: Random, client: ClusterClient, spoiled: float) -> bytes:
    data, event_seq, queue = b"", max(0, client.last_event_seq), client._queue
    for _ in range(chance.choice((1, 1, 1, 2, 5))):
        flat, event_seq = [], max(0, event_seq - (chance.random() < spoiled) * 3)
        for _ in range(chance.choice((0, 1, 2, 20))):
            event_seq = min(event_seq + chance.choice((1, 1, 4)), 2**64 - 1)
            flat += event_seq, (chance.randrange(40), "CLIENT1", chance.getrandbits(40), b"", None)
        answered = queue.answered + chance.choice((queue.pending, chance.randint(0, queue.pending)))
        value = [FrameKind.EVENTS, chance.getrandbits(64), event_seq, answered, flat]
        if chance.random() < spoiled:
            odd = (0, -1, answered + queue.pending + 1, 1.5, "", None, True, [], [1], [0, ()])
            value[chance.randrange(len(value))] = chance.choice(odd)
        elif chance.random() < spoiled:
            value = chance.choice(([*value, "newer"], value[:-1], (FrameKind.ANSWER, 9, True, 0)))
        data += damaged(chance, frame(value)) if chance.random() < spoiled else frame(value)
    return data


def _next_calls(chance: Random, side: Side, spoiled: float) -> list[tuple]:
    client, draw = side.client, chance.randrange(100)
    if client.leader_id is None or side.link.lost_by or draw < 20 * spoiled:
        logged = client._queue.answered + chance.randint(0, client.pending)
        return [("disconnect",), ("submit", (2, "unled")), ("turn",), ("connect", logged)]
    if draw < 30:
        return [("submit", *[(1, "x" * chance.randrange(300))] * chance.choice((0, 1, 1, 1, 17)))]
    if draw < 45:
        count = chance.choice((0, 1, 15, 16, 600, 1_000, 1_001))
        return [("submit_packed", pack((1, "x" * chance.choice((1, 99)))) * count, count)]
    if draw < 70:
        return [("turn",)]
    data = _frames_of_a_leader(chance, client, spoiled)
    at = chance.choice((0, 0, chance.randint(0, len(data))))
    return [("receive", piece) for piece in (data[:at], data[at:]) if piece]


def play(seed: int, steps: int) -> Counter:
    """Returns how many batches, exceptions and invalid frames there were."""
    chance, counted = Random(seed), Counter()
    for step in range(steps):
        if step % 200 == 0:  # a damaged number can spoil all later frames
            spoiled = chance.choice((0, 0.05, 0.3))
            options = {
                "keeps_packed": chance.random() < 0.5,
                "max_pending": chance.choice((40, 3_000)),
                "from_event_seq": chance.choice((-1, 0, 1, 50)),
                "trace_one_in": chance.choice((0, 3)),
            }
            core, reference = Side(**options), Side(**options)
        for method, *arguments in _next_calls(chance, reference, spoiled):
            with twins_off(ClusterClient, NodeLink, Timings):
                expected = outcome(getattr(reference, method), *arguments)
            found = outcome(getattr(core, method), *arguments)
            output, wanted = core.take_output(), reference.take_output()
            assert (found, output) == (expected, wanted), (seed, method, arguments)
            counted.update(batches=len(output["batches"]), errors=isinstance(found, tuple))
            counted.update(invalid=method == "receive" and "invalid" in output["link"][0])
    return counted


def give_damaged_frames(sides, classes, events: list, seed: int, count: int) -> Counter:
    """Two gateways get frames whose events are damaged, from a real ClusterClient. `sides` are
    (gateway, its take_output); the twins of `classes` are off for the second."""
    chance, counted = Random(seed), Counter()
    event_seq = sides[0][0].last_event_seq
    options = {"keeps_packed": True, "from_event_seq": event_seq + 1}
    core, reference = (LinkedClient(gateway.on_batch, **options) for gateway, _ in sides)
    for _ in range(count):
        some = [pack(event) for event in chance.choices(events, k=chance.randrange(4))]
        body = pack((FrameKind.EVENTS, chance.getrandbits(62), event_seq + len(some), 0, []))
        body = body[:-1] + bytes([0x90 | 2 * len(some)])
        for event in some:
            event_seq += 1
            body += pack(event_seq) + (damaged(chance, event) if chance.random() < 0.3 else event)
        data = len(body).to_bytes(4, "big") + body
        with twins_off(NodeLink, *classes):
            expected = outcome(reference.receive, data)
        found = outcome(core.receive, data)
        assert (found, sides[0][1]()) == (expected, sides[1][1]()), (seed, data)
        counted.update(frames=1, errors=bool(found or core.link.lost_by))
        event_seq = max(event_seq, core.client.last_event_seq)
        core.link.lost_by = None
    return counted


def main(first_seed: int, last_seed: int, steps: int) -> None:
    logging.disable()
    total = sum((play(seed, 10 * steps) for seed in range(first_seed, last_seed + 1)), Counter())
    print(f"{total['batches']} batches, {total['invalid']} invalid frames")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
