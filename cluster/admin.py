"""Reads and operator commands for tools: status, state hash at one place of the log, commands.

Each call opens its own connections and closes them again. `tls` is an operator's context (see
cluster.tls.client_context), None where the cluster runs without TLS.
"""

from __future__ import annotations

import asyncio
import errno
import os
import secrets
import ssl
from collections.abc import Callable, Sequence
from typing import Any, Final

from cluster.client import ClientRefused, ClusterClient, ConnectionState, EventBatch
from cluster.codec import (
    FROM_OLDEST_EVENT,
    MARK_STATE,
    MAX_FRAME_BYTES,
    NO_ROOM,
    OPERATE,
    TOOL_PREFIX,
    CodecError,
    FrameKind,
    FrameReader,
    decode_node_frame,
    frame,
)
from cluster.replica import Action
from cluster.service import Command, Event
from cluster.settings import Address
from cluster.tls import dial_options, reason

_SOON_S: Final = 0.5
"""Timeout for one node when others may answer instead."""
_LATE_S: Final = 3.0
_LAG_ALLOWED: Final = 1_000
"""Log entries that a node may lag and still answer for data that rarely changes."""


class Unreachable(Exception):
    """A node, or every node, does not answer."""


class NoQuorum(Exception):
    """Nodes answer, but there is no leader that can commit."""


async def query(
    address: Address,
    sink: str,
    request: Any,
    *,
    timeout_s: float = 2.0,
    node_id: int | None = None,
    tls: ssl.SSLContext | None = None,
) -> Any:
    """Ask one node. With `tls`, `node_id` says whose certificate it must show. Raises Unreachable,
    and ValueError with the node's text on a refusal."""
    options: dict[str, Any] = {}
    if tls is not None:
        assert node_id is not None, "with TLS the node id is required"
        options = dial_options(tls, node_id)
    try:
        async with asyncio.timeout(timeout_s):
            return await _ask(address, sink, request, options)
    except (OSError, TimeoutError, CodecError, asyncio.IncompleteReadError) as error:
        why = "no answer" if isinstance(error, TimeoutError) else reason(error)
        raise Unreachable(f"node at {address}: {why}") from error


async def _ask(address: Address, sink: str, request: Any, options: dict[str, Any]) -> Any:
    reader, writer = await asyncio.open_connection(address.host, address.port, **options)
    try:
        writer.write(frame((FrameKind.QUERY, 1, sink, request)))
        frames = FrameReader(MAX_FRAME_BYTES)
        while data := await reader.read(1 << 16):
            for body in frames.feed(data):
                kind, *fields = decode_node_frame(body)
                if kind == FrameKind.REFUSED:
                    raise OSError(fields[0])
                if kind == FrameKind.ANSWER and fields[0] == 1:
                    if fields[1]:
                        return fields[2]
                    raise ValueError(str(fields[2]))
        raise OSError("the node closed the connection")
    finally:
        writer.close()


async def status(
    address: Address,
    timeout_s: float = 2.0,
    *,
    node_id: int | None = None,
    tls: ssl.SSLContext | None = None,
) -> dict[str, Any]:
    """Facts of one node (see Node.status); arguments as of `query`. Raises Unreachable."""
    facts: dict[str, Any] = await query(
        address, "node", ("status",), timeout_s=timeout_s, node_id=node_id, tls=tls
    )
    return facts


async def exchange_id(
    address: Address, *, node_id: int | None = None, tls: ssl.SSLContext | None = None
) -> str:
    """Return the id of a node's exchange; "" if it has none yet or its release has no ids. Raises
    Unreachable after half a second, because a verb that halts the market asks this first."""
    try:
        return str(
            await query(address, "node", ("exchange",), timeout_s=_SOON_S, node_id=node_id, tls=tls)
        )
    except ValueError:
        return ""


async def _submit(
    addresses: dict[int, Address],
    command: Command,
    timeout_s: float,
    tls: ssl.SSLContext | None,
    is_done: Callable[[list[Event]], bool] = lambda events: True,
    history: Callable[[list[tuple[int, Event]]], None] | None = None,
    following: Callable[[list[tuple[int, Event]]], Command | None] = lambda events: None,
) -> list[tuple[int, Event]]:
    """Put one command through the log and return all events until its answer: those of its log
    entry and, after a failover, possibly earlier ones. `is_done` gets the events of that entry and
    of each later one; the first True ends the wait. With `history`, all events from the oldest on
    are returned. Raises Unreachable, NoQuorum."""
    seen: list[tuple[int, Event]] = []
    loop = asyncio.get_running_loop()
    answered = loop.create_future()
    number = 0

    def on_batch(batch: EventBatch) -> None:
        if history is not None:
            history(list(batch.events))
        if number and not answered.done():
            if history is None:
                seen.extend(batch.events)
            if batch.answered >= number and is_done([event for _, event in batch.events]):
                answered.set_result(None)

    def on_state(state: ConnectionState) -> None:
        if state is ConnectionState.REFUSED and number and not answered.done():
            answered.set_exception(ClientRefused(client.refusal))

    client = ClusterClient(
        f"{TOOL_PREFIX}{secrets.token_hex(4)}",
        addresses,
        on_batch=on_batch,
        on_state=on_state,
        owners=None,
        from_event_seq=0 if history is None else FROM_OLDEST_EVENT,
        tls=tls,
    )
    await _answers(addresses, "ping", tls)  # fails at once instead of at the timeout
    try:
        async with asyncio.timeout(timeout_s) as limit:
            await client.start()
            number = client.submit(command)
            await answered
            # `following` takes the events of each command, and may return a further command.
            while (further := following(seen)) is not None:
                limit.reschedule(loop.time() + timeout_s)
                seen.clear()
                answered = loop.create_future()
                number = client.submit(further)
                await answered
    except ClientRefused as error:
        raise Unreachable(f"the cluster refuses this tool: {error}") from error
    except TimeoutError as error:
        reached = ", ".join(str(node) for node in await _answers(addresses, "ping", tls))
        refusal = client.refusal and f"; {client.refusal}"
        raise NoQuorum(
            f"no leader could commit within {timeout_s:g} s; nodes that answer: {reached}{refusal}"
        ) from error
    finally:
        await client.close()
    return seen


async def _answers(
    addresses: dict[int, Address], question: str, tls: ssl.SSLContext | None
) -> dict[int, Any]:
    """Return the answers of the nodes that answer promptly. If none does, wait longer: the machine
    may be busy. Raises Unreachable, with each node's reason, if none answers."""
    for timeout_s in (_SOON_S, _LATE_S):
        answers = await asyncio.gather(
            *(
                query(address, "node", (question,), timeout_s=timeout_s, node_id=node, tls=tls)
                for node, address in addresses.items()
            ),
            return_exceptions=True,
        )
        by_node = zip(addresses, answers, strict=True)
        found = {node: each for node, each in by_node if not isinstance(each, BaseException)}
        if found:
            return found
    problems = "; ".join(str(answer) for answer in answers)
    raise Unreachable(f"no node answers: is the exchange up? {problems}")


async def submit_operator_command(
    addresses: dict[int, Address],
    command: Command,
    *,
    operator: str,
    reason: str = "",
    timeout_s: float = 5.0,
    tls: ssl.SSLContext | None = None,
    is_done: Callable[[list[Event]], bool] = lambda events: True,
) -> list[Event]:
    """Put an operator's command through the log, with person and reason. Returns the events of its
    log entry, which may include those of other commands, and of later entries until `is_done`
    returns True. Raises Unreachable, NoQuorum."""
    if await _all_note_operators(addresses, tls):
        command = (OPERATE, operator, reason, command)
    return [event for _, event in await _submit(addresses, command, timeout_s, tls, is_done)]


async def submit_operator_commands(
    addresses: dict[int, Address],
    commands: Sequence[Command],
    on_events: Callable[[list[Event]], None],
    *,
    operator: str,
    reason: str = "",
    timeout_s: float = 5.0,
    tls: ssl.SSLContext | None = None,
) -> None:
    """The same for several commands over one connection, each in a log entry of its own and with
    `timeout_s` of its own. `on_events` gets the events of each before the next one is submitted;
    whatever it raises ends the series."""
    if await _all_note_operators(addresses, tls):
        commands = [(OPERATE, operator, reason, command) for command in commands]
    rest = iter(commands[1:])

    def following(events: list[tuple[int, Event]]) -> Command | None:
        on_events([event for _, event in events])
        return next(rest, None)

    await _submit(addresses, commands[0], timeout_s, tls, following=following)


async def ask(
    addresses: dict[int, Address],
    question: Command,
    *,
    timeout_s: float = 5.0,
    tls: ssl.SSLContext | None = None,
) -> list[Event]:
    """Put a command that changes nothing through the log, and return the events of its log entry,
    which may hold those of other commands too. Raises Unreachable, NoQuorum."""
    return [event for _, event in await _submit(addresses, question, timeout_s, tls)]


async def read_events(
    addresses: dict[int, Address],
    on_event: Callable[[int, Event], None],
    last: Command,
    *,
    timeout_s: float = 600.0,
    tls: ssl.SSLContext | None = None,
) -> None:
    """Call `on_event(event_seq, event)` for all events that the leader still has, up to those of
    the command `last`, which is submitted for that and should change nothing. Raises Unreachable,
    NoQuorum."""

    def take(events: list[tuple[int, Event]]) -> None:
        for event_seq, event in events:
            on_event(event_seq, event)

    await _submit(addresses, last, timeout_s, tls, history=take)


async def _all_note_operators(addresses: dict[int, Address], tls: ssl.SSLContext | None) -> bool:
    """Whether all nodes run a release that records exchange ids and operators."""
    answers = await asyncio.gather(
        *(exchange_id(address, node_id=node, tls=tls) for node, address in addresses.items()),
        return_exceptions=True,
    )
    return "" not in answers


async def actions(
    addresses: dict[int, Address], *, tls: ssl.SSLContext | None = None
) -> list[Action]:
    """Return the leader's list of operators' actions, oldest first. Raises Unreachable,
    NoQuorum."""
    found = await _ask_node(addresses, await _leader(addresses, tls), "audit", tls)
    return [Action(*fields) for fields in found]


async def transfer(
    addresses: dict[int, Address],
    to: int | None,
    *,
    timeout_s: float = 3.0,
    tls: ssl.SSLContext | None = None,
) -> tuple[int, int, float]:
    """Hand leadership over; returns (old leader, new leader, seconds it took).

    Raises Unreachable, NoQuorum (no node leads, or none took over in time), and ValueError with the
    leader's reason when it refuses."""
    loop = asyncio.get_running_loop()
    old = await _leader(addresses, tls)
    begun_s = loop.time()
    await query(addresses[old], "node", ("transfer", to), timeout_s=timeout_s, node_id=old, tls=tls)
    while loop.time() < begun_s + timeout_s:
        new = await _leader(addresses, tls, wait_s=timeout_s)
        if new != old:
            return old, new, loop.time() - begun_s
        await asyncio.sleep(0.005)
    raise NoQuorum(f"node {old} still leads after {timeout_s} s")


async def _ask_node(
    addresses: dict[int, Address],
    node_id: int,
    question: str,
    tls: ssl.SSLContext | None,
    *values: Any,
) -> Any:
    """Query one node. Raises Unreachable, also when the node refuses to answer."""
    request = (question, *values)
    try:
        return await query(addresses[node_id], "node", request, node_id=node_id, tls=tls)
    except ValueError as error:
        raise Unreachable(f"node {node_id}: {error}") from error


async def ask_leader(
    addresses: dict[int, Address],
    question: str,
    *values: int | str,
    tls: ssl.SSLContext | None = None,
) -> Any:
    """The leader's answer to a query of the service (cluster.service.Service.queries). Raises
    Unreachable, NoQuorum."""
    return await _ask_node(addresses, await _leader(addresses, tls), question, tls, *values)


async def grants(
    addresses: dict[int, Address], *, tls: ssl.SSLContext | None = None
) -> dict[str, dict[str, Any]]:
    """Role and sessions of each name that has a role, or had one (cluster/access.py). Raises
    Unreachable, NoQuorum."""
    found = await _ask_node(addresses, await _leader(addresses, tls), "grants", tls)
    return {name: {"role": role, "sessions": list(sessions)} for name, role, sessions in found}


async def ask_follower(
    addresses: dict[int, Address], question: str, *, tls: ssl.SSLContext | None = None
) -> Any:
    """Query a node that has caught up, preferably a follower: for data that rarely changes. Raises
    Unreachable, also when the node's release does not know the query."""
    facts = list((await _answers(addresses, "status", tls)).values())
    newest = max(int(one["applied_index"]) for one in facts)
    level = [one for one in facts if newest - int(one["applied_index"]) <= _LAG_ALLOWED]
    node = int(min(level, key=lambda one: bool(one["ready"]))["node_id"])
    return await _ask_node(addresses, node, question, tls)


class CommonCause(ValueError):
    """A snapshot failed for a reason that other nodes may share, such as a full disk of the same
    size. Ask no other node until this one is repaired."""


async def take_snapshot(
    address: Address,
    node_id: int,
    *,
    timeout_s: float = 300.0,
    tls: ssl.SSLContext | None = None,
) -> dict[str, Any]:
    """Make a node take a snapshot, unless it has one at this log index, and wait until it is
    durable. Returns the fields of its status that start with `snapshot`. Raises Unreachable,
    CommonCause, and ValueError with the node's reason if it refuses or fails."""
    before = await status(address, node_id=node_id, tls=tls)
    try:
        return await _take_snapshot(address, node_id, before, timeout_s, tls)
    except Unreachable as error:
        text = f"it stopped while taking a snapshot; see its log ({error})"
        raise CommonCause(text) from error
    except ValueError as error:
        if any(words in str(error) for words in (NO_ROOM, os.strerror(errno.ENOSPC))):
            raise CommonCause(str(error)) from error
        raise


async def _take_snapshot(
    address: Address,
    node_id: int,
    before: dict[str, Any],
    timeout_s: float,
    tls: ssl.SSLContext | None,
) -> dict[str, Any]:
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + timeout_s
    index = await query(address, "node", ("snapshot",), node_id=node_id, tls=tls)
    is_there = index == before["snapshot_index"]
    while loop.time() < deadline_s:
        facts = await status(address, node_id=node_id, tls=tls)
        if facts["snapshots_failed"] > before["snapshots_failed"]:
            raise ValueError(facts["snapshot_problem"])
        if is_there or facts["snapshots_taken"] > before["snapshots_taken"]:
            return {name: value for name, value in facts.items() if name.startswith("snapshot_")}
        await asyncio.sleep(0.05)
    raise ValueError(f"node {node_id} is still busy with its snapshot after {timeout_s:g} s")


async def _leader(
    addresses: dict[int, Address], tls: ssl.SSLContext | None, wait_s: float = 0.5
) -> int:
    """The node that takes orders. Raises Unreachable, NoQuorum."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + wait_s
    while True:
        facts = list((await _answers(addresses, "status", tls)).values())
        ready = [answer for answer in facts if answer["ready"]]
        if ready:
            newest = max(ready, key=lambda answer: int(answer["term"]))
            return int(newest["node_id"])
        if loop.time() > deadline_s:
            answering = ", ".join(str(answer["node_id"]) for answer in facts)
            raise NoQuorum(f"no node leads; nodes that answer: {answering}")
        await asyncio.sleep(0.005)


async def state_hash(
    addresses: dict[int, Address],
    *,
    timeout_s: float = 5.0,
    tls: ssl.SSLContext | None = None,
) -> dict[int, tuple[int, str] | None]:
    """(event_seq, state hash) of every node, all taken at the same place of the log; None for a
    node that does not answer or has not come there within `timeout_s`. Raises Unreachable,
    NoQuorum."""
    mark_id = secrets.token_hex(8)
    await _submit(addresses, (MARK_STATE, mark_id), timeout_s, tls)
    hashes = await asyncio.gather(
        *(
            _await_mark(node, address, mark_id, timeout_s, tls)
            for node, address in addresses.items()
        )
    )
    return dict(zip(addresses, hashes, strict=True))


async def _await_mark(
    node_id: int, address: Address, mark_id: str, timeout_s: float, tls: ssl.SSLContext | None
) -> tuple[int, str] | None:
    deadline_s = asyncio.get_running_loop().time() + timeout_s
    # A node does not answer while it computes its hash.
    while (left_s := deadline_s - asyncio.get_running_loop().time()) > 0:
        try:
            mark = await query(
                address, "node", ("mark", mark_id), timeout_s=left_s, node_id=node_id, tls=tls
            )
        except Unreachable:
            return None
        if mark is not None:
            return mark[0], mark[2]
        await asyncio.sleep(0.02)
    return None
