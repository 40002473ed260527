"""Three signers with real event files, without processes or sockets."""

import random
import shutil
from functools import partial

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.storage.event_store import EventStore
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.audit.archived import ArchivedSegment, files_of_segment
from replicated_exchange.posttrade.audit.leaves import trees_of
from replicated_exchange.posttrade.audit.prover import Prover
from replicated_exchange.posttrade.audit.questions import Answer, State
from replicated_exchange.posttrade.audit.signer import Signer
from replicated_exchange.posttrade.audit.signer_link import Situation
from replicated_exchange.posttrade.audit.witnesses import Witnesses

SALT_KEY = bytes(range(32))


class SignerLab:
    """It is also the NodeClient of its Witnesses. `events` has time and event by number."""

    node_ids, majority = (1, 2, 3), 2

    def __init__(self, folder):
        self.folder, self.random = folder, random.Random(1)
        self.events, self.gaps, self.down, self.parts = {}, [], set(), []
        self.starts, self.last = [(1, SALT_KEY)], 0
        self.stores, self.signers, self.progress = {}, {}, {}
        self.oldest = dict.fromkeys(self.node_ids, 1)
        for node in self.node_ids:
            self.restart(node)
        self.nodes = Witnesses(self)

    def restart(self, node):
        if node in self.stores:
            self.stores[node].close()
        events, own = self.folder / f"events-{node}", self.folder / f"audit-{node}"
        own.mkdir(exist_ok=True)
        sizes = {"segment_bytes": 4_000 * node, "block_bytes": 500 * node}
        self.stores[node] = EventStore(events, resume_at=self.last + 1, **sizes)
        peers = [each for each in self.node_ids if each != node]
        self.signers[node] = Signer(node, own, events, partial(self.ask, peers))

    def lose_trees(self, node):
        shutil.rmtree(self.folder / f"audit-{node}" / "trees")
        self.restart(node)

    def add(self, count):
        end = self.last + count
        while self.last < end:
            numbers = range(self.last + 1, min(self.last + self.random.randint(1, 40), end) + 1)
            events = [
                (int(EventKind.CASH_ADJUSTED), "", "A", self.random.getrandbits(30), 0)
                for _ in numbers
            ]
            time_ns = 10**18 + numbers[0]
            for store in self.stores.values():
                store.append(AppliedBatch(numbers[0], 1, time_ns, numbers[0], events))
            self.events |= {n: (time_ns, event) for n, event in zip(numbers, events, strict=True)}
            self.last = numbers[-1]

    def restore(self, kept, resumed):
        self.last = kept
        for node in self.node_ids:
            self.restart(node)
            self.stores[node].skip_to(resumed)
        self.gaps.append((kept, resumed))
        self.last = resumed - 1

    def archive(self, last=0):
        """Seal a part. Returns its files and events, which a test may change."""
        first, last = (
            self.parts[-1].last_event + 1 if self.parts else self.oldest[1],
            last or self.last,
        )
        events = [(n, *self.events[n]) for n in sorted(self.events) if first <= n <= last]
        files = files_of_segment(self.nodes, events[0][0], last)
        title = f"part {len(self.parts) + 1}"
        read = files.__getitem__
        self.parts.append(ArchivedSegment(title, events[0][0], last, files, read, lambda: events))
        return files, events

    @property
    def trees(self):
        return trees_of("lab", self.starts, self.gaps)

    @property
    def keys(self):
        return list(self.nodes.keys()[0].values())

    def prover(self):
        return Prover(self.nodes, lambda: self.parts)

    def handle(self, node, *request):
        self.stores[node].flush()
        situation = Situation(self.trees, self.oldest[node], self.last)
        answer, self.progress[node] = self.signers[node].handle(situation, request)
        return answer

    def ask(self, nodes, request, patience_s=0):
        request = ("edge", *request[1:]) if request[0] == "tree_edge" else request[1:]
        return {node: self._answer(node, request) for node in nodes}

    def _answer(self, node, request):
        if node in self.down:
            return Answer(State.AWAY, "no answer")
        if request == ("trees",):
            return Answer(State.DONE, (self.trees, self.last))
        return self.handle(node, *request)
