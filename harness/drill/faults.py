"""The faults of a drill: how each is caused, what shows that it has happened, and its repair."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.drill.control import Control, ControlError, ignore
from replicated_exchange.harness.drill.observer import ClusterObserver, Leadership
from replicated_exchange.harness.trading.ledger import first_answer_after, longest_silence_ns
from replicated_exchange.harness.trading.traders import Trader

EFFECT_S: Final = 15.0
"""A fault must show its effect, and trading must resume, within this time."""
HOLD_S: Final = 2.0
"""How long a fault stays after that. It exceeds the second after which an outage starts."""
_RETURN_S: Final = 300.0
"""A repaired process may have a long log to replay."""
_POLL_S: Final = 0.01
_SILENCE_NS: Final = 2_000_000_000
"""A longer time without any answer is the sign of a fault, such as a frozen gateway."""
_LATE_SIGN_NS: Final = 1_000_000_000
"""A failover may be over this long before its first sign is seen."""

Step = Callable[[], Awaitable[None]]


@dataclass
class Incident:
    """One fault and its effect. The times are those of system.monotonic_ns."""

    fault: str
    """The name that --fault takes, or "seen" for a fault of the user."""
    description: str
    old: Leadership
    begun_ns: int
    ended_ns: int = 0
    new: Leadership | None = None
    pause_ms: float | None = None
    """The longest time without an answer; None if trading did not resume."""
    problem: str = ""

    def sentence(self) -> str:
        """What has happened, for one line of output."""
        if self.problem or self.new is None or self.pause_ms is None:
            return self.problem or f"{self.description}; the drill was interrupted"
        leaders = " -> ".join(f"{each.node} (term {each.term})" for each in (self.old, self.new))
        return f"{self.description}: leader {leaders}, pause {self.pause_ms:,.0f} ms"


class _Plan(NamedTuple):
    """`description` has "{}" in the place of "was" or "were"."""

    description: str
    breaks: Sequence[Step]
    repairs: Sequence[Step]
    has_happened: Callable[[], bool]
    lacks_majority: Sequence[int] = ()
    """The killed nodes, if the others are no majority."""
    stops_trading: bool = False
    """Whether trading is expected to resume only after the repair."""
    is_plural: bool = False

    def told(self, negation: str = "") -> str:
        return self.description.format(("were" if self.is_plural else "was") + negation)


class _Signs:
    """What shows that somebody else has caused a fault. A late status of a node is no sign, because
    a busy machine would then prove a failover."""

    def __init__(self, observer: ClusterObserver, traders: Sequence[Trader]) -> None:
        self.latest_ns = 0
        self._observer, self._traders = observer, traders
        self._leader, self._lost = observer.leader, observer.away
        self._disconnects = _disconnects(traders)
        self._texts: list[str] = []
        self._has_seen_silence = False

    def has_new(self) -> bool:
        """Whether there is a sign since the last call."""
        observer, now_ns = self._observer, system.monotonic_ns()
        texts = [f"node {node} stopped answering" for node in sorted(observer.lost - self._lost)]
        self._lost = (self._lost | observer.lost) & observer.away
        if (disconnects := _disconnects(self._traders)) > self._disconnects:
            texts.append("the FIX connection ended")
        is_elected = observer.leader not in (None, self._leader)
        self._leader, self._disconnects = observer.leader or self._leader, disconnects
        self._texts += [text for text in texts if text not in self._texts]
        answered_ns = max(each.ledger.reports[-1].received_ns for each in self._traders)
        is_silent = now_ns - answered_ns > _SILENCE_NS
        self._has_seen_silence |= is_silent
        if is_new := bool(texts) or is_elected or is_silent:
            self.latest_ns = now_ns
        return is_new

    def description(self) -> str:
        """An election comes last, because it explains no long pause, and the terms show it."""
        other = "the answers stopped" if self._has_seen_silence else "a leader was elected"
        return ", and ".join(self._texts) or other


class _Interrupted(Exception):
    """The user has asked the drill to stop."""


class Faults:
    """Causes faults, or watches for those of the user, while `traders` trade."""

    def __init__(
        self, observer: ClusterObserver, traders: Sequence[Trader], stop: asyncio.Event
    ) -> None:
        """`stop` ends each wait, apart from that for a repair."""
        self._observer, self._traders, self._stop = observer, traders, stop
        self._ledgers = [trader.ledger for trader in traders]
        self._disconnects_before = 0
        """The count at the start of the current fault."""

    async def cause(self, fault: str, control: Control, gateway: str = "") -> Incident:
        """Break a whole cluster, and return when it is repaired. `gateway` is the process that
        serves the traders."""
        old = self._observer.leader
        assert old is not None, "a whole cluster has a leader"
        self._disconnects_before = _disconnects(self._traders)
        plan = self._plan(fault, old, control, gateway)
        incident = Incident(fault, plan.told(), old, system.monotonic_ns())
        seen_ns = None
        try:
            with contextlib.suppress(_Interrupted):
                seen_ns = await self._break(plan, incident)
        finally:
            failures = [await _failure_of(repair) for repair in plan.repairs]
        failure = "; ".join(filter(None, failures))
        is_whole = not failure and await until(self._is_whole, _RETURN_S)
        incident.ended_ns = system.monotonic_ns()
        if failure:
            incident.problem += f"{incident.problem and '; '}the repair has failed: {failure}"
        elif not is_whole:
            late = f"the cluster is not whole {_RETURN_S:g} s after the repair"
            incident.problem = incident.problem or f"{plan.told()}, and {late}"
        elif seen_ns is not None and plan.stops_trading:
            with contextlib.suppress(_Interrupted):
                await self._measure(incident, seen_ns)
            incident.problem = incident.problem or self._check_minority(plan, seen_ns)
        return incident

    async def next_incident(self, timeout_s: float) -> Incident | None:
        """Wait for a fault that somebody else causes, and then until trading has been calm for
        HOLD_S. Returns None if there is no fault before the time is over or the drill stops."""
        observer, deadline_s = self._observer, system.monotonic() + timeout_s
        await until(lambda: observer.leader is not None, timeout_s, self._stop)
        if (old := observer.leader) is None:
            return None
        signs = _Signs(observer, self._traders)
        self._disconnects_before = _disconnects(self._traders)
        if not await until(signs.has_new, deadline_s - system.monotonic(), self._stop):
            return None
        incident = Incident("seen", "", old, signs.latest_ns)

        def has_resumed() -> bool:
            return not signs.has_new() and self._answered_after(signs.latest_ns)

        def is_calm() -> bool:
            return has_resumed() and system.monotonic_ns() > signs.latest_ns + HOLD_S * 1e9

        await until(is_calm, max(deadline_s - system.monotonic(), EFFECT_S), self._stop)
        incident.description = signs.description()
        if await until(has_resumed, HOLD_S):
            self._note_result(incident, incident.begun_ns - _LATE_SIGN_NS, signs.latest_ns)
        else:
            incident.problem = f"{incident.description}, and trading has not resumed"
        incident.ended_ns = signs.latest_ns
        return incident

    def _plan(self, fault: str, old: Leadership, control: Control, gateway: str) -> _Plan:
        observer, config, node = self._observer, self._observer.config, old.node
        name, others = f"node-{node}", [each for each in config.voter_ids if each != node]

        def is_replaced() -> bool:
            new = observer.leader
            return new is not None and new.term > old.term and new.node != node

        def is_away_and_replaced() -> bool:
            return node in observer.away and is_replaced()

        def kills(*names: str) -> tuple[list[Step], list[Step]]:
            starts: list[Step] = [partial(control.start, each) for each in names]
            return [partial(control.kill, each) for each in names], starts

        match fault:
            case "kill":
                return _Plan(f"node {node} {{}} killed", *kills(name), is_away_and_replaced)
            case "freeze":
                steps = [partial(control.freeze, name)], [partial(control.thaw, name)]
                return _Plan(f"node {node} {{}} frozen", *steps, is_away_and_replaced)
            case "cut":
                steps = [partial(control.disconnect, node)], [partial(control.connect, node)]
                return _Plan(f"node {node} {{}} cut off", *steps, is_replaced)
            case "one-way":
                cut, mend = (partial(ignore, config, {node: peers}) for peers in (others, ()))
                return _Plan(f"node {node} {{}} cut off one way", [cut], [mend], is_replaced)
            case "two-nodes":
                # The follower goes first, because it could otherwise be elected in between.
                pair = others[0], node
                has_majority = len(config.voter_ids) >= 2 * len(pair) + 1
                return _Plan(
                    f"nodes {min(pair)} and {max(pair)} {{}} killed",
                    *kills(*(f"node-{each}" for each in pair)),
                    lambda: observer.away.issuperset(pair),
                    lacks_majority=() if has_majority else pair,
                    stops_trading=not has_majority,
                    is_plural=True,
                )
        assert fault == "gateway", fault
        return _Plan(
            "the FIX gateway {} killed",
            *kills(gateway),
            lambda: _disconnects(self._traders) > self._disconnects_before,
            stops_trading=True,
        )

    async def _break(self, plan: _Plan, incident: Incident) -> int | None:
        """Return the time at which the fault was seen to have happened. Raises _Interrupted."""
        for step in plan.breaks:
            if failure := await _failure_of(step):
                incident.problem = f"{plan.told(' not')}: {failure}"
                return None
        done_ns = system.monotonic_ns()
        if not await self._until(plan.has_happened, EFFECT_S):
            if self._answered_after((done_ns + system.monotonic_ns()) // 2):
                unseen = f"the cluster showed no sign of it within {EFFECT_S:g} s"
                incident.problem = f"{plan.told(' not')}: {unseen}"
            else:
                incident.problem = f"{plan.told()}, and no node took over within {EFFECT_S:g} s"
            return None
        seen_ns = system.monotonic_ns()
        if not plan.stops_trading:
            await self._measure(incident, seen_ns)
        await self._until(lambda: False, HOLD_S)
        return seen_ns

    async def _measure(self, incident: Incident, seen_ns: int) -> None:
        """Wait until trading has resumed. Raises _Interrupted."""
        if await self._until(partial(self._answered_after, seen_ns), EFFECT_S):
            self._note_result(incident, incident.begun_ns, seen_ns)
        else:
            late = f"trading did not resume within {EFFECT_S:g} s"
            incident.problem = f"{incident.description}, and {late}"

    def _note_result(self, incident: Incident, from_ns: int, seen_ns: int) -> None:
        """Clients that stay connected wait together, so all their reports measure one pause. After
        a disconnect each returns on its own, and the longest wait counts."""
        was_disconnected = _disconnects(self._traders) > self._disconnects_before
        groups = [[each] for each in self._ledgers] if was_disconnected else [self._ledgers]
        silence_ns = max(
            longest_silence_ns(group, from_ns, first_answer_after(group, seen_ns) or seen_ns)
            for group in groups
        )
        incident.pause_ms = round(silence_ns / 1e6, 1)
        incident.new = self._observer.leader

    def _check_minority(self, plan: _Plan, seen_ns: int) -> str:
        """An order that was sent without a majority may be answered only after a node's start."""
        if not plan.lacks_majority:
            return ""
        returned_ns = min(self._observer.started_ns[node] for node in plan.lacks_majority)
        answered_ns = first_answer_after(self._ledgers, seen_ns)
        if answered_ns is not None and answered_ns < returned_ns:
            return f"{plan.told()}, but a request was answered without a majority"
        return ""

    def _answered_after(self, time_ns: int) -> bool:
        """Whether a node leads, and each client has the answer to a request after this time."""
        is_led = self._observer.leader is not None
        return is_led and all(first_answer_after([each], time_ns) for each in self._ledgers)

    def _is_whole(self) -> bool:
        clients = [each.client for each in self._traders if isinstance(each.client, FixClient)]
        return self._observer.is_whole() and all(each.is_logged_on for each in clients)

    async def _until(self, holds: Callable[[], bool], timeout_s: float) -> bool:
        is_true = await until(holds, timeout_s, self._stop)
        if self._stop.is_set() and not is_true:
            raise _Interrupted
        return is_true


async def until(
    holds: Callable[[], bool], timeout_s: float, stop: asyncio.Event | None = None
) -> bool:
    """Wait until something holds; False if the time is over or `stop` is set first."""
    deadline_s = system.monotonic() + timeout_s
    while not holds():
        if system.monotonic() > deadline_s or (stop is not None and stop.is_set()):
            return False
        await asyncio.sleep(_POLL_S)
    return True


def _disconnects(traders: Sequence[Trader]) -> int:
    return sum(each.client.disconnects for each in traders if isinstance(each.client, FixClient))


async def _failure_of(step: Step) -> str:
    try:
        await step()
    except ControlError as error:
        return str(error)
    return ""
