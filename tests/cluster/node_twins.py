"""Simulated nodes with and without the fast path get the same damaged bytes, cut at random places,
from their peers and their clients. They must send, write, log and fail in the same way.

`python -m node_twins FIRST_SEED LAST_SEED STEPS` is the long form (`make fuzz`).
"""

import asyncio
import logging
import sys
from collections import Counter, deque
from contextlib import suppress
from dataclasses import replace
from random import Random
from unittest.mock import patch

import msgpack

from replicated_exchange.cluster.client_port.port import ClientConnection
from replicated_exchange.cluster.codec import MAX_FRAME_BYTES, decode_raft_message
from replicated_exchange.cluster.network.transport import _Link
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.harness.simulation.checks import Checks
from replicated_exchange.harness.simulation.gateway import Pipe
from replicated_exchange.harness.simulation.member import SimulatedNode, Watch
from replicated_exchange.harness.simulation.network import SimulatedNetwork
from replicated_exchange.harness.simulation.options import SESSIONS, Options
from replicated_exchange.harness.simulation.run import Run, as_it_was, fast_path_class
from replicated_exchange.harness.simulation.world import Violation

ODD_VALUES = (
    *(0, 1, -1, 2**31, 2**62 - 2, 2**62 - 1, 2**62, 2**63, 2**64 - 1, -(2**63)),
    *(None, True, False, 1.0, "", "2", "02", "²", "1" * 12, b"", b"\0", b"\x90", [], [[]], {}),
)
STEP_S = 0.002


def damaged_value(rng: Random, value):
    """The value with one change somewhere inside."""
    if isinstance(value, dict) and value and rng.random() < 0.95:
        items, key = list(value.items()), rng.choice(list(value))
        return rng.choice(
            [
                *[value | {key: damaged_value(rng, value[key])}] * 6,
                dict(rng.sample(items, len(items))),
                {name: each for name, each in items if name != key},
                value | {rng.choice(("era", "standby", "other")): rng.choice(ODD_VALUES)},
            ]
        )
    if isinstance(value, list) and value and rng.random() < 0.9:
        at = rng.randrange(len(value))
        changed = [*value[:at], damaged_value(rng, value[at]), *value[at + 1 :]]
        return rng.choice([changed, changed, changed, value[:-1], value + value[-1:]])
    if isinstance(value, bytes) and value and rng.random() < 0.8:
        return damaged_bytes(rng, value)
    if type(value) is int and rng.random() < 0.5:
        return value + rng.choice((-2, -1, 1, 2))
    return rng.choice(ODD_VALUES)


def damaged_bytes(rng: Random, data: bytes) -> bytes:
    at, byte = rng.randrange(len(data)), rng.randbytes(1)
    before, after = data[:at], data[at + 1 :]
    return rng.choice([before + byte + after, before + after, before + byte + data[at:], before])


def damaged_frame(rng: Random, frame: bytes) -> bytes:
    chance, body = rng.random(), frame[4:]
    if chance < 0.05:
        return damaged_bytes(rng, frame)
    if chance < 0.3:
        body = damaged_bytes(rng, body)
    else:
        body = msgpack.packb(damaged_value(rng, msgpack.unpackb(body)))
    return len(body).to_bytes(4) + body


class Wire:
    """Stands between the simulated connections and the real protocols of the nodes."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.share = (0.0, 0.01, 0.03, 0.1)[seed % 4]
        self.counts = Counter()
        self.links = {}
        self.recent = deque(maxlen=30)
        """The last frames between nodes, each with the arguments of its delivery."""

    def pieces(self, frame: bytes) -> list[bytes]:
        self.counts["frames"] += 1
        if self.rng.random() < self.share:
            self.counts["damaged"] += 1
            frame = damaged_frame(self.rng, frame)
        if self.rng.random() < 0.05:
            frame *= 2
        cut = self.rng.randint(0, len(frame)) if self.rng.random() < 0.3 else 0
        return [piece for piece in (frame[:cut], frame[cut:]) if piece]

    def from_peer(self, end: SimulatedNetwork, peer_id: int, epoch: int, body: bytes) -> None:
        if end.epochs.get(peer_id) != epoch:
            return
        if (link := self.links.get((end.node_id, epoch))) is None:
            link = self.links[end.node_id, epoch] = _Link(end, None, epoch, None)
            link.peer_id, link.abort = peer_id, lambda: end.fabric.break_link(end.node_id, peer_id)
            link._reader.allow(MAX_FRAME_BYTES)
        frame = len(body).to_bytes(4) + body
        self.recent.append((end, link, frame))
        for piece in self.pieces(frame):
            link.data_received(piece)

    def offer_damaged_frames(self, count: int) -> None:
        """Many more than a run survives. The core may take only what Python can decode."""
        for end, link, frame in self.rng.choices(self.recent, k=count):
            damaged = damaged_frame(self.rng, frame)
            self.counts["offered"] += 1
            if end.fast_path.peer_frame(link.peer_id, link.epoch, damaged[4:]):
                decode_raft_message(damaged[4:])

    def from_client(self, pipe: Pipe, data: bytes) -> None:
        is_node = isinstance(pipe.protocol, ClientConnection)
        for piece in self.pieces(data) if is_node else [data]:
            if pipe.open:
                pipe.protocol.data_received(piece)


class Lines(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.lines = []

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(record.getMessage())


class NoChecks(Checks):
    """A peer that lies breaks the promises of Raft."""

    applied, committed, flushed, sent = Watch.applied, Watch.committed, Watch.flushed, Watch.sent


async def play(seed: int, steps: int) -> tuple[dict, Counter]:
    """All that the nodes have done, and counts that show how much that was."""
    wire, log, logger = Wire(seed), Lines(), logging.getLogger("replicated_exchange.cluster")
    options = Options(
        sessions=SESSIONS[: 1 + seed % 3], members=(1, 2, 3, 4, 5)[: 3 + seed % 5 // 4 * 2]
    )
    durability = list(type(options.nodes.durability))[seed % 7 // 3]
    options.nodes = replace(options.nodes, durability=durability)
    with (
        as_it_was(),
        patch("replicated_exchange.harness.simulation.run.Checks", NoChecks),
        patch.object(SimulatedNetwork, "arrived", autospec=True, side_effect=wire.from_peer),
        patch.object(Pipe, "_receive", autospec=True, side_effect=wire.from_client),
        # Its limit would depend on the real time, and on the tests before this one.
        patch.object(LimitedLog, "warning", logger.warning),
        patch.multiple(logger, handlers=[log], propagate=False),
    ):
        run, ending = Run(seed, options), ""
        for gateway in run.gateways:
            gateway.pause_s = STEP_S
        try:
            run.world.run_until(0.3 + steps * STEP_S / 3)
        except (Exception, Violation) as error:
            ending = repr(error)
        cores = [each.core for each in run.members if each.core and not ending]
        done = {
            "ending": ending,
            "log": [*log.lines],
            "states": [core.service.state_hash() for core in cores],
            "steps": run.world.steps,
            "fingerprint": run.world.fingerprint,
        }
        wire.counts["steady"] = run.world.steady_entries
        if SimulatedNode.fast_path_class is not None and not ending:
            with suppress(Violation):  # a node may stop at a valid frame with a wrong entry
                wire.offer_damaged_frames(20 * steps)
    return done, wire.counts


def compare(seed: int, steps: int) -> Counter:
    compiled, counts = asyncio.run(play(seed, steps))
    with fast_path_class(None):
        reference, _ = asyncio.run(play(seed, steps))
    assert SimulatedNode.fast_path_class is not None, "there is no compiled core"
    assert compiled == reference, f"seed {seed}: {compiled} != {reference}"
    return counts + Counter(stopped=bool(compiled["ending"]))


def main(first_seed: int, last_seed: int, steps: int) -> None:
    seeds = range(4 * first_seed, 4 * last_seed + 4)
    counts = sum((compare(seed, steps) for seed in seeds), Counter())
    print(
        f"nodes: {counts['damaged']} of {counts['frames']} frames were damaged, the core applied "
        f"{counts['steady']} entries, and {counts['stopped']} of {len(seeds)} runs ended early. "
        f"It was offered {counts['offered']} further damaged frames"
    )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
