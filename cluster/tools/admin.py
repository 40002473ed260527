"""Reads and operator commands for tools: status, state hash at one place of the log, commands.

Queries share their connections (kept_connections.py). `tls` is an operator's context (see
cluster.server.tls.client_context), None where the cluster runs without TLS. A call to one node
raises Unreachable; a call with the addresses of all nodes also raises NoQuorum.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from ssl import SSLContext
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypedDict, TypeGuard, cast

from replicated_exchange.cluster import codec
from replicated_exchange.cluster.client import (
    ClientRefused,
    ClusterClient,
    ConnectionState,
    EventBatch,
)
from replicated_exchange.cluster.codec import (
    MARK_STATE,
    OPERATE,
    CodecError,
    Refusal,
)
from replicated_exchange.cluster.errors import (
    InvalidCommand,
    NoHash,
    NoRoom,
    NotListening,
    no_node_answers,
    refused_query,
)
from replicated_exchange.cluster.errors import NoQuorum as NoQuorum  # noqa: PLC0414
from replicated_exchange.cluster.errors import Unreachable as Unreachable  # noqa: PLC0414
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.network.directory import NodeDirectory, note_members, voters_among
from replicated_exchange.cluster.network.kept_connections import borrowed
from replicated_exchange.cluster.server.tls import DialOptions, dial_options, reason
from replicated_exchange.cluster.service import Command, Event
from replicated_exchange.cluster.settings import Address

if TYPE_CHECKING:
    from replicated_exchange.cluster.node_status import NodeStatus, SnapshotFacts

Addresses: TypeAlias = dict[int, Address]
Tls: TypeAlias = SSLContext | None

TIMEOUT_S: Final = 5.0
_RESTARTED: Final = "it stopped during the replay check: see `exchange status` and its log"
_TRANSFER_S: Final = 3.0
_SNAPSHOT_S: Final = 300.0
_HASHING_S: Final = 120.0
_MARKS_MAX: Final = 5
"""Marks that one comparison sets before it reports a node that passes over them as silent."""
_AGAIN_S: Final = 0.25
_PASSED_OVER: Final = (0, "")
_SOON_S: Final = 0.5
"""Timeout for one node when others may answer instead."""
_LATE_S: Final = 3.0
_LAG_ALLOWED: Final = 1_000
"""Log entries that a node may lag and still answer for data that rarely changes."""


class GrantFacts(TypedDict):
    role: str
    sessions: list[str]


class CommonCause(ValueError):
    """A snapshot failed for a reason that other nodes may share, such as a full disk of the same
    size. Ask no other node until this one is repaired."""


async def query(
    address: Address,
    sink: str,
    request: Any,
    *,
    timeout_s: float = 2.0,
    node_id: int | None = None,
    tls: Tls = None,
    on_members: Callable[[str, Any], None] = lambda *_: None,
) -> Any:
    """Ask one node. With `tls`, `node_id` says whose certificate it must show. Raises ValueError
    with the node's text on a refusal. `timeout_s` starts after the ping of a kept connection."""
    options: DialOptions = {}
    if tls is not None:
        assert node_id is not None, "with TLS the node id is required"
        options = dial_options(tls, node_id)
    try:
        async with borrowed(address, node_id, tls, on_members) as link, asyncio.timeout(timeout_s):
            if link.transport is None:
                loop = asyncio.get_running_loop()
                await loop.create_connection(lambda: link, address.host, address.port, **options)
            is_answered, value = await link.ask(sink, request)
    except (OSError, TimeoutError, CodecError, ClientRefused) as error:
        why = "no answer" if isinstance(error, TimeoutError) else reason(error)
        failure = NotListening if isinstance(error, ConnectionRefusedError) else Unreachable
        raise failure(f"node at {address}: {why}") from error
    if not is_answered:
        raise refused_query(str(value))
    return value


async def status(
    address: Address, timeout_s: float = 2.0, *, node_id: int | None = None, tls: Tls = None
) -> NodeStatus:
    """Facts of one node (see Node.status); arguments as of `query`."""
    request = ("status",)
    facts = await query(address, "node", request, timeout_s=timeout_s, node_id=node_id, tls=tls)
    if not _is_status(facts):
        raise Unreachable(f"node at {address}: its answer is not the status of a node")
    return facts


def _is_status(facts: object) -> TypeGuard[NodeStatus]:
    return type(facts) is dict and facts.keys() >= {"node_id", "ready", "term", "applied_index"}


def exchange_of_majority(cluster_ids: Iterable[str], node_count: int) -> str:
    """Return the id that most of all nodes have answered with; "" if there is none."""
    counts = Counter(cluster_ids).items()
    return next((cluster_id for cluster_id, count in counts if 2 * count > node_count), "")


async def exchange_id(address: Address, *, node_id: int | None = None, tls: Tls = None) -> str:
    """Return the id of a node's exchange; "" if it has none yet or its release has no ids. Raises
    Unreachable after half a second, because a verb that halts the market asks this first."""
    asking = query(address, "node", ("exchange",), timeout_s=_SOON_S, node_id=node_id, tls=tls)
    try:
        return str(await asking)
    except ValueError:
        return ""


async def exchange_ids(addresses: Addresses, tls: Tls) -> dict[int, str | Unreachable]:
    """Return `exchange_id` of each voter, or its error. Observers are asked only if the voters have
    no majority for an exchange, so one that hangs delays no command."""
    found: dict[int, str | Unreachable] = {}

    async def ask(node: int) -> None:
        try:
            found[node] = await exchange_id(addresses[node], node_id=node, tls=tls)
        except Unreachable as error:
            found[node] = error

    voters = voters_among(addresses)
    await asyncio.gather(*(ask(node) for node in addresses if node in voters))
    if not exchange_of_majority((one for one in found.values() if type(one) is str), len(voters)):
        await asyncio.gather(*(ask(node) for node in addresses if node not in found))
    return dict(sorted(found.items()))


async def ask_each(
    addresses: Addresses, question: str, timeout_s: float, tls: Tls, *, only_voters: bool = False
) -> dict[int, Any]:
    """Ask all nodes at once; return the answer of each, or its error. If the answers show that the
    nodes have changed, the new ones are asked, too."""
    ask = partial(query, sink="node", request=(question,), timeout_s=timeout_s, tls=tls)
    answers: dict[int, Any] = {}

    def wanted() -> list[int]:
        return [node for node in addresses if not only_voters or node in voters_among(addresses)]

    while nodes := [node for node in wanted() if node not in answers]:
        queries = [
            ask(addresses[node], node_id=node, on_members=partial(note_members, addresses, node))
            for node in nodes
        ]
        answers.update(
            zip(nodes, await asyncio.gather(*queries, return_exceptions=True), strict=True)
        )
    return {node: answers[node] for node in wanted()}


async def status_of_each(
    addresses: Addresses, timeout_s: float, tls: Tls, *, only_voters: bool = False
) -> dict[int, NodeStatus | BaseException]:
    """`ask_each` for the status."""
    return await ask_each(addresses, "status", timeout_s, tls, only_voters=only_voters)


async def _statuses(
    addresses: Addresses, tls: Tls, timeouts_s: tuple[float, ...] = (_SOON_S, _LATE_S)
) -> dict[int, NodeStatus]:
    """Return the status of the nodes that answer promptly. If none does, wait longer: the machine
    may be busy. Nodes of another exchange than the majority's are left out. Raises Unreachable,
    with each node's reason, if none answers.

    Observers are asked only if no voter takes orders, because they may have become the voters. So
    one that hangs delays nothing while the exchange works."""
    for timeout_s in timeouts_s:
        answers = await ask_each(addresses, "status", timeout_s, tls, only_voters=True)
        if len(answers) < len(addresses) and not any(map(_takes_orders, answers.values())):
            answers = await ask_each(addresses, "status", timeout_s, tls)
        if found := {node: one for node, one in answers.items() if _is_status(one)}:
            ours = _exchange_in(found, addresses)
            found = {n: one for n, one in found.items() if ours in ("", one.get("cluster_id"))}
            if isinstance(addresses, NodeDirectory):
                for one in found.values():
                    addresses.check_status(one)
            return found
    raise Unreachable(no_node_answers(answers.values()))


def _takes_orders(answer: object) -> bool:
    return _is_status(answer) and bool(answer["ready"])


def _exchange_in(statuses: dict[int, NodeStatus], addresses: Addresses) -> str:
    cluster_ids = (one.get("cluster_id", "") for one in statuses.values())
    return exchange_of_majority(cluster_ids, len(voters_among(addresses)))


async def find_leader(addresses: Addresses, tls: Tls, wait_s: float = 0.5) -> int:
    """The node that takes orders. If the others still follow a silent node when `wait_s` has
    passed, that node gets more time: the leader is the busiest node."""
    deadline_s = system.monotonic() + wait_s
    while True:
        facts = await _statuses(addresses, tls)
        is_late = system.monotonic() > deadline_s
        if is_late and _follow_a_silent_node(facts):
            facts = await _statuses(addresses, tls, (_LATE_S,))
        if ready := [node for node, one in facts.items() if one["ready"]]:
            return max(ready, key=lambda node: facts[node]["term"])
        if is_late:
            raise NoQuorum(f"there is no leader; nodes that answer: {', '.join(map(str, facts))}")
        await asyncio.tasks.sleep(0.005)


def _follow_a_silent_node(statuses: dict[int, NodeStatus]) -> bool:
    if any(one["ready"] for one in statuses.values()):
        return False
    return any(one.get("leader_id") not in (None, *statuses) for one in statuses.values())


async def _ask_node(addresses: Addresses, node_id: int, request: Any, tls: Tls) -> Any:
    """Query one node. Raises Unreachable, also when the node refuses to answer."""
    try:
        return await query(addresses[node_id], "node", request, node_id=node_id, tls=tls)
    except ValueError as error:
        raise Unreachable(f"node {node_id}: {error}") from error


async def ask_leader(
    addresses: Addresses, question: str, *values: int | str, tls: Tls = None
) -> Any:
    """The leader's answer to a query of the node or of the service (Service.queries)."""
    return await _ask_node(addresses, await find_leader(addresses, tls), (question, *values), tls)


async def ask_follower(
    addresses: Addresses, question: str, *values: int | str, tls: Tls = None
) -> Any:
    """Query a node that has caught up, preferably a follower: for data that rarely changes. Raises
    Unreachable, also when no such node's release knows the query."""
    facts = await _statuses(addresses, tls)
    newest = max(one["applied_index"] for one in facts.values())
    level = [node for node, one in facts.items() if newest - one["applied_index"] <= _LAG_ALLOWED]
    *better, last = sorted(level, key=lambda node: _unsuitability(facts[node]))
    for node in better:
        with suppress(Unreachable):
            return await _ask_node(addresses, node, (question, *values), tls)
    return await _ask_node(addresses, last, (question, *values), tls)


def _unsuitability(status: NodeStatus) -> tuple[bool, bool]:
    """Sort followers before the leader, and nodes without a leader last: they may be stale."""
    return status.get("leader_id") is None, status["ready"]


async def unheld_loss(addresses: Addresses, *, tls: Tls = None) -> Gap | None:
    """See cluster/replication/confirmed_losses.py. A leader of an earlier release knows of none."""
    statuses = (await _statuses(addresses, tls)).values()
    best = max(statuses, key=lambda one: (one.get("newest_rules", 0), one["applied_index"]))
    return Gap(*best["unheld_loss"]) if "unheld_loss" in best else None


async def grants(addresses: Addresses, *, tls: Tls = None) -> dict[str, GrantFacts]:
    """Role and sessions of each name that has a role, or had one (cluster/members/access.py)."""
    found = await ask_leader(addresses, "grants", tls=tls)
    return {name: {"role": role, "sessions": list(sessions)} for name, role, sessions in found}


def tool_name() -> str:
    """A new name for a short-lived client or reader of an operator."""
    return f"{codec.TOOL_PREFIX}{system.token_hex(4)}"


async def submit(
    addresses: Addresses,
    *commands: Command,
    timeout_s: float = TIMEOUT_S,
    tls: Tls = None,
    owners: tuple[str, ...] | None = None,
    is_done: Callable[[list[Event]], bool] = lambda events: True,
    is_under_way: Callable[[list[Event]], bool] = lambda events: False,
    on_answer: Callable[[list[Event]], None] = lambda events: None,
) -> list[Event]:
    """Put commands through the log, each in a log entry of its own and within `timeout_s`. Returns
    the events of the last one: those of its entry, which may include those of other commands, and
    after a failover possibly earlier ones. `owners` limits them as for ClusterClient.

    `is_done` gets the events so far, and then those of each later entry; True ends the wait.
    `is_under_way` is asked first, with all events since the submission, until it answers False.
    Meanwhile each entry renews the time limit, because the command is committed.
    `on_answer` gets the events of each command before the next one is submitted; whatever it raises
    ends the series."""
    seen: list[Event] = []
    loop = asyncio.get_running_loop()
    answered = loop.create_future()
    number = ended = 0

    def on_batch(batch: EventBatch) -> None:
        nonlocal ended
        if number and not answered.done():
            events = [event for _, event in batch.events]
            seen.extend(events)
            if batch.answered < number:
                return
            if ended != number and is_under_way(seen):
                if not limit.expired():
                    limit.reschedule(loop.time() + timeout_s)
                return
            if is_done(events if ended == number else seen):
                answered.set_result(None)
            ended = number

    def on_state(state: ConnectionState) -> None:
        if state is ConnectionState.REFUSED and number and not answered.done():
            answered.set_exception(ClientRefused(client.refusal))

    statuses = await _statuses(addresses, tls)  # fails at once instead of at the timeout
    client = ClusterClient(
        tool_name(),
        addresses,
        on_batch=on_batch,
        on_state=on_state,
        owners=owners,
        from_event_seq=0,
        tls=tls,
        cluster_id=_exchange_in(statuses, addresses),
    )
    try:
        async with asyncio.timeout(timeout_s) as limit:
            await client.start()
            for command in commands:
                seen, answered = [], loop.create_future()
                try:
                    number = client.submit(command)
                except (OverflowError, ValueError) as error:
                    raise InvalidCommand(f"invalid command: {error}") from ValueError(error)
                await answered
                on_answer(seen)
                limit.reschedule(loop.time() + timeout_s)
    except ClientRefused as error:
        if number and client.refusal_code is Refusal.BAD_REQUEST:
            raise InvalidCommand(str(error)) from ValueError(error)
        raise Unreachable(f"the cluster refuses this tool: {error}") from error
    except TimeoutError as error:
        reached = ", ".join(str(node) for node in await _statuses(addresses, tls))
        refusal = client.refusal and f"; {client.refusal}"
        raise NoQuorum(
            f"no leader could commit within {timeout_s:g} s; nodes that answer: {reached}{refusal}"
        ) from error
    finally:
        await client.close()
    return seen


async def submit_operator_command(
    addresses: Addresses,
    *commands: Command,
    operator: str,
    reason: str = "",
    tls: Tls = None,
    **options: Any,
) -> list[Event]:
    """`submit` with the person and the reason, if the leader runs a release that records them."""
    answers = [one for one in (await exchange_ids(addresses, tls)).values() if type(one) is str]
    if "" not in answers or exchange_of_majority(answers, len(voters_among(addresses))):
        commands = tuple((OPERATE, operator, reason, command) for command in commands)
    return await submit(addresses, *commands, tls=tls, **options)


async def transfer(
    addresses: Addresses, to: int | None, *, only_from: int | None = None, tls: Tls = None
) -> tuple[int, int, float]:
    """Hand leadership over; returns (old leader, new leader, seconds it took). A leader other than
    `only_from` stays. Raises ValueError with the leader's reason when it refuses, and NoQuorum also
    if no node took over in time."""
    old, begun_s = await find_leader(addresses, tls), system.monotonic()
    if only_from not in (None, old):
        return old, old, 0.0
    request = ("transfer", to)
    await query(addresses[old], "node", request, timeout_s=_TRANSFER_S, node_id=old, tls=tls)
    while system.monotonic() < begun_s + _TRANSFER_S:
        if (new := await find_leader(addresses, tls, wait_s=_TRANSFER_S)) != old:
            return old, new, system.monotonic() - begun_s
        await asyncio.tasks.sleep(0.005)
    raise NoQuorum(f"node {old} is still the leader after {_TRANSFER_S} s")


async def take_snapshot(address: Address, node_id: int, *, tls: Tls = None) -> SnapshotFacts:
    """Make a node take a snapshot, unless it has one at this log index, and wait until it is
    durable. Returns the fields of its status that start with `snapshot`. Raises CommonCause, and
    ValueError with the node's reason if it refuses or fails."""
    before = await status(address, node_id=node_id, tls=tls)
    deadline_s = system.monotonic() + _SNAPSHOT_S
    try:
        index = await query(address, "node", ("snapshot",), node_id=node_id, tls=tls)
        is_there = index == before["snapshot_index"]
        while system.monotonic() < deadline_s:
            facts = await status(address, node_id=node_id, tls=tls)
            if facts["snapshots_failed"] > before["snapshots_failed"]:
                raise refused_query(str(facts["snapshot_problem"]))
            if is_there or facts["snapshots_taken"] > before["snapshots_taken"]:
                # The release of the node decides which of these keys there are.
                taken = {name: one for name, one in facts.items() if name.startswith("snapshot_")}
                return cast("SnapshotFacts", taken)
            await asyncio.tasks.sleep(0.05)
    except Unreachable as error:
        raise CommonCause(f"it stopped while taking a snapshot; see its log ({error})") from error
    except NoRoom as error:
        raise CommonCause(str(error)) from error
    raise ValueError(f"node {node_id} is still busy with its snapshot after {_SNAPSHOT_S:g} s")


async def check_replay(address: Address, node_id: int, *, tls: Tls = None) -> int:
    """Make a node compare its state with a replay of its journal; return the log index of the
    comparison. Raises ValueError with the reason if it refuses, fails or stops."""
    before = await status(address, node_id=node_id, tls=tls)
    if "replay_checks_failed" not in before:
        raise ValueError(
            "it runs a release that checks the journal at every snapshot: omit --check"
        )
    index: int = await query(address, "node", ("check",), node_id=node_id, tls=tls)
    try:
        while True:  # the node limits the time of a check
            facts = await status(address, node_id=node_id, tls=tls)
            if not facts["replay_check_running"]:
                break
            await asyncio.tasks.sleep(0.05)
    except Unreachable as error:
        raise CommonCause(f"{_RESTARTED} ({error})") from error
    if facts["replay_check_index"] < index or facts["replay_check_problem"]:
        raise CommonCause(facts["replay_check_problem"] or _RESTARTED)
    return index


async def state_hash(
    addresses: Addresses,
    *,
    timeout_s: float = TIMEOUT_S,
    hashing_s: float = _HASHING_S,
    tls: Tls = None,
) -> dict[int, tuple[int, str] | None]:
    """(event_seq, state hash) of every node, all taken at the same place of the log; None for a
    node that does not answer or has not come there within `timeout_s`. A node that is computing
    hashes has `hashing_s` more. If a node passes over the mark, a new one is set."""
    silent = await _silent_observers(addresses, tls)
    give_up_s = system.monotonic() + timeout_s + hashing_s
    for attempt in range(1, _MARKS_MAX + 1):
        mark_id = system.token_hex(8)
        await submit(addresses, (MARK_STATE, mark_id), timeout_s=timeout_s, tls=tls)
        wait = partial(_hash_at, addresses, mark_id, timeout_s, hashing_s, tls)
        nodes = [node for node in addresses if node not in silent]
        found = dict(zip(nodes, await asyncio.gather(*map(wait, nodes)), strict=True))
        if _PASSED_OVER not in found.values() or system.monotonic() > give_up_s:
            break
        await asyncio.tasks.sleep(_AGAIN_S * attempt)
    marks = {node: mark for node, mark in found.items() if mark != _PASSED_OVER}
    return {node: marks.get(node) for node in addresses}


async def _silent_observers(addresses: Addresses, tls: Tls) -> set[int]:
    """The observers that have no connection to the leader, and do not answer promptly either. One
    that is only busy keeps its connection."""
    if len(voters_among(addresses)) == len(addresses):
        return set()
    leader = next(filter(_takes_orders, (await _statuses(addresses, tls)).values()), None)
    observers = {} if leader is None else leader.get("observers", {})
    cut_off = [int(node) for node, one in observers.items() if not one["connected"]]
    asked = {node: address for node, address in addresses.items() if node in cut_off}
    answers = await ask_each(asked, "ping", _SOON_S, tls)
    return {node for node, answer in answers.items() if isinstance(answer, Unreachable)}


async def _hash_at(
    addresses: Addresses, mark_id: str, timeout_s: float, hashing_s: float, tls: Tls, node: int
) -> tuple[int, str] | None:
    ask = partial(query, addresses[node], "node", node_id=node, tls=tls)
    begun_s = system.monotonic()
    try:
        while True:
            waited_s = system.monotonic() - begun_s
            is_over = waited_s > timeout_s + hashing_s or (
                waited_s > timeout_s and not (await ask(("status",))).get("hashes_running")
            )
            # A node of an older release does not answer while it computes its hash.
            mark = await ask(("mark", mark_id), timeout_s=max(_SOON_S, timeout_s - waited_s))
            if mark is not None or is_over:
                return None if mark is None else (mark[0], mark[2])
            await asyncio.tasks.sleep(0.02)
    except NoHash:
        return _PASSED_OVER
    except Unreachable, ValueError:
        return None
