"""A node that signs checkpoints. Its event loop only passes requests to the signer (signer.py) and
keeps their answers, and does nothing for an order or an event."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.clocks.routine import poll_limit
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.members.access import EDGE_QUERY, TREE_QUERY
from replicated_exchange.cluster.monitoring.status import Condition
from replicated_exchange.cluster.node.node import Node
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders
from replicated_exchange.oms.commands import CommandKind, StartAuditTree
from replicated_exchange.posttrade.audit.leaves import SALT_KEY_BYTES, Tree, trees_of
from replicated_exchange.posttrade.audit.merkle import TILE_WIDTH
from replicated_exchange.posttrade.audit.questions import Answer, State
from replicated_exchange.posttrade.audit.signer_link import Progress, SignerLink, Situation

_LOOK_EVERY_S: Final = 1.0
_AGAIN_S: Final = 5.0
_STUCK_S: Final = 60.0
"""The signer works in slices of seconds, so a request that takes this long is reported."""
STEP_EVENTS: Final = 4_096
"""The signer gets about so many events at a time, which it hashes in some milliseconds."""
STEP_EVENTS_MIN: Final = 1_024
"""Fewer events wait for the next checkpoint."""
_STEP_S_MIN: Final = 0.05
_REQUESTS_MAX: Final = 64
"""The limit for waiting requests, and for answers that nobody has fetched."""
_BUSY: Final = Answer(State.WAITS, "its signer is busy")

_Request = tuple[Any, ...]

logger = system.logger(__name__)


class SigningNode(Node):
    """Signs every `checkpoint_s` if there are new events, at the end of a day, and when asked.
    Between the checkpoints, the signer hashes the events in small steps.
    `folder` holds the key and the trees. The other arguments are those of Node."""

    def __init__(self, folder: Path, checkpoint_s: int, settings: NodeSettings, *others: Any):
        super().__init__(settings, *others)
        self._queries |= {TREE_QUERY: self._ask, EDGE_QUERY: self._ask_for_edge}
        self._signer = SignerLink(settings, folder, NodeFolders(settings.data_dir, {}).events)
        self._checkpoint_s = checkpoint_s
        self._requests: dict[_Request, None] = {}
        self._answers: dict[_Request, Answer] = {}
        self._has_requests = asyncio.Event()
        self._progress, self._problem = Progress(), ""
        self._due_s = system.monotonic() + checkpoint_s
        self._was_over = self._ends_day = False
        self._started_tree_s = self._stepped_s = self._next_step_s = 0.0
        self._called_s: float | None = None
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        if system.owns_process():
            # It loads its modules while the node replays. Later, that would delay orders.
            try:
                await self._signer.start()
            except OSError:  # the first request tries again, and reports the error
                self._signer.close()
        try:
            await super().start()
        except BaseException:
            self._signer.close()
            raise
        self._was_over = self.state.system_hours_ended
        self._task = asyncio.create_task(self._work(), name="checkpoints")
        self._task.add_done_callback(report_failure)

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
        self._signer.close()
        await super().close()

    def condition(self) -> Condition:
        condition = super().condition()
        status, signed = condition.status, self._progress.signed_event
        problem = self._problem
        if self._called_s is not None and system.monotonic() - self._called_s > _STUCK_S:
            problem = (
                f"its signer has not answered for {_STUCK_S:.0f} s. Check that process, and the "
                "load and the disk of its machine"
            )
        status["signed_event_seq"] = signed
        status["hashed_event_seq"] = self._progress.hashed_event
        status["service_metrics"] = [
            *status["service_metrics"],
            (
                "signed_event_seq",
                "Last event that a checkpoint of this node covers",
                "gauge",
                signed,
            ),
            ("signer_waits", "1 while this node cannot sign", "gauge", int(bool(problem))),
        ]
        if problem:
            status["signer_warning"] = f"node {self.node_id} signs no checkpoints: {problem}"
        return condition

    # --- queries (questions.py) ---

    def _ask(self, _: Any, *request: int | str) -> Answer:
        match request:
            case ("trees",):
                if trees := self._trees():
                    return Answer(State.DONE, (trees, self.events.next_event_seq - 1))
                self._start_tree_if_needed()
                return Answer(State.WAITS, "the first tree needs a leader")
            case ("key",) | ("sign" | "leaf", str(), int()):
                return self._of_signer(request)
            case ("tile", str(), int(level), int(number), int(width)) if (
                0 <= level < 8 and number >= 0 and 0 < width <= TILE_WIDTH
            ):
                return self._of_signer(request)
        raise ValueError(
            f"the query {TREE_QUERY} takes trees, key, sign, tile or leaf, and its values"
        )

    def _ask_for_edge(self, _: Any, *values: int | str) -> Answer:
        match values:
            case (str(name), int(size)) if size % TILE_WIDTH == 0:
                # The signer may be waiting for the same answer from the node that asks.
                if name in self._progress.lacking:
                    return Answer(State.LACKS, "it lacks them, too")
                return self._of_signer(("edge", name, size))
        raise ValueError(f"the query {EDGE_QUERY} takes a tree and a multiple of {TILE_WIDTH}")

    def _of_signer(self, request: _Request) -> Answer:
        answer = self._answers.pop(request, _BUSY)
        if answer.state == State.WAITS and len(self._requests) < _REQUESTS_MAX:
            self._requests[request] = None
            self._has_requests.set()
        return answer

    # --- work ---

    def _trees(self) -> list[Tree]:
        return trees_of(self.core.cluster_id, self.state.audit_trees.starts, self.core.gaps.rows())

    def _start_tree_if_needed(self) -> None:
        """On the leader: start the first tree at its oldest event, and another one there if no node
        can continue the newest."""
        trees, now_s = self._trees(), system.monotonic()
        is_needed = not trees or (
            self._progress.needs_tree and trees[-1].name in self._progress.lacking
        )
        may_start = self.core.is_ready and now_s - self._started_tree_s > _LOOK_EVERY_S
        if is_needed and may_start:
            self._started_tree_s, first = now_s, self.events.first_event_seq
            if trees:
                logger.warning("no node can continue the tree: a new one starts at event %d", first)
            number, key = (
                len(self.state.audit_trees.starts) + 1,
                system.token_bytes(SALT_KEY_BYTES),
            )
            self.core.submit_own(StartAuditTree(CommandKind.START_AUDIT_TREE, number, first, key))

    async def _work(self) -> None:
        wait_s = _LOOK_EVERY_S
        limit = partial(poll_limit, until_due=lambda: self._due_s - system.monotonic())
        while True:
            self._has_requests.clear()
            for request in list(self._requests):
                self._answers[request] = await self._call(request)
                del self._requests[request]
                if len(self._answers) > _REQUESTS_MAX:
                    del self._answers[next(iter(self._answers))]
            if self._is_due():
                self._stepped_s = system.monotonic()
                await self._grow()
            else:
                wait_s = await self._step()
            if system.monotonic() < self._due_s:
                await wait_at_most(self._has_requests, wait_s, limit)

    async def _step(self) -> float:
        """Have the new events hashed if there are enough. Returns the time until the next look."""
        before, now_s = self._progress.hashed_event, system.monotonic()
        waiting = self.events.next_event_seq - max(before + 1, self.events.first_event_seq)
        if waiting < STEP_EVENTS_MIN or self._problem or now_s < self._next_step_s:
            return _LOOK_EVERY_S
        if not self._trees():
            self._start_tree_if_needed()
            return _LOOK_EVERY_S
        await self._call(("hash",))
        if self._progress.hashed_event <= before:  # the next checkpoint reports the reason
            self._next_step_s = now_s + _AGAIN_S
        took_s, self._stepped_s = min(now_s - self._stepped_s, _LOOK_EVERY_S), now_s
        return min(max(took_s * STEP_EVENTS / waiting, _STEP_S_MIN), _LOOK_EVERY_S)

    def _is_due(self) -> bool:
        is_over = self.state.system_hours_ended and self.core.service.continuation() is None
        if is_over and not self._was_over:
            self._ends_day, self._due_s = True, 0.0
        self._was_over = is_over
        return system.monotonic() >= self._due_s

    async def _grow(self) -> None:
        self._start_tree_if_needed()
        if not self._trees():
            self._due_s = system.monotonic() + _LOOK_EVERY_S
            return
        before, (state, sentence) = self._progress.signed_event, Answer(State.DONE, "")
        if self._ends_day or self._problem or before != self.events.next_event_seq - 1:
            state, sentence = await self._call(("grow", self._ends_day))
        if state == State.DONE:
            self._ends_day, sentence, wait_s = False, "", float(self._checkpoint_s)
        elif state == State.WAITS and self._progress.signed_event > before:
            sentence, wait_s = "", 0.0
        else:
            wait_s = min(_AGAIN_S, self._checkpoint_s)
        if sentence and sentence != self._problem:
            logger.warning("this node signs no checkpoints: %s", sentence)
        self._problem, self._due_s = sentence, system.monotonic() + wait_s

    async def _call(self, request: _Request) -> Answer:
        events = self.events
        events.flush()
        situation = Situation(self._trees(), events.first_event_seq, events.next_event_seq - 1)
        self._called_s = system.monotonic()
        answer, self._progress = await self._signer.call(situation, request)
        self._called_s = None
        return answer
