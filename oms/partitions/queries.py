"""What gateways and operators read about the partitions."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.partitions.common_data import common_names
from replicated_exchange.oms.partitions.messages import TOPICS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import (
    Link,
    Purpose,
    Topic,
    catching_up_text,
    wait_text,
)
from replicated_exchange.oms.trading.dates import due_run, wait_of_runs
from replicated_exchange.oms.trading.market_changes import market_is_changing

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ROWS_PER_PAGE: Final = 5_000
_COMMON_PER_PAGE: Final = 100
"""Orders wait while the leader reads a page, and an idle customer takes about 0.1 ms."""


def partition_facts(state: ExchangeState) -> answers.Partition:
    """This partition, and how far it and each other have read each other's messages. Partition B
    has all of A if `read` of A at B is A's `since_ns` and at least A's `posted` for B."""
    partitions = state.partitions
    peers: list[answers.Peer] = [
        {"number": number, "posted": peer.last_version, "read": (peer.since_ns, peer.taken)}
        for number, peer in partitions.peers.items()
    ]
    facts: answers.Partition = {
        "number": partitions.number,
        "since_ns": partitions.since_ns,
        "comparing": list(partitions.comparing),
        "peers": peers,
        "is_changing": market_is_changing(state)
        or bool(state.cancels.waiting)
        or _prepares_run(state),
    }
    if state.rules.learns_missed_halts:
        facts["day_ended_ns"] = partitions.day_ended_ns
    if partitions.returned_ns:
        facts["unread"] = list(partitions.unread)
    return facts


def _prepares_run(state: ExchangeState) -> bool:
    partitions = state.partitions
    if wait_of_runs(state):
        return not partitions.mute
    return bool(partitions.postponed and due_run(state, state.last_time_ns))


def _waits_by_silence(state: ExchangeState) -> Iterator[str]:
    if state.is_divided and state.partitions.mute:
        yield from filter(None, [wait_of_runs(state)])
        for name, want in islice(state.partitions.wants[Purpose.CALL].items(), 1):
            silent = " and ".join(map(str, want.silent))
            yield f"a call of {name} waits for the answer of partition {silent}"


def partition_warnings(state: ExchangeState) -> list[str]:
    number, comparing = state.partitions.number, state.partitions.comparing
    if state.partitions.returned_ns and not comparing:
        return [f"partition {number} {catching_up_text(state.partitions.unread)}"]
    waits = [f"{each}: see `exchange partitions check`" for each in _waits_by_silence(state)]
    return [f"partition {number} {wait_text(number, comparing)}"] if comparing else waits


def partition_metrics(state: ExchangeState) -> list[tuple[str, str, str, int]]:
    """(name, help, type, value) of each; none on an exchange with one partition."""
    partitions = state.partitions
    about = "Partitions whose cash or halts this one must read before it takes orders"
    row = "uncompared_partitions", about, "gauge", len(partitions.comparing | partitions.unread)
    return [row] if partitions.peers else []


def placed_page(state: ExchangeState, first: int = 0) -> answers.Placed:
    """Rows of (symbol, partition) of all instruments that this partition knows of. A symbol that
    appears twice belongs to the partition of its later row."""
    partitions = state.partitions
    own = ((symbol, partitions.number) for symbol in state.listings)
    rows = islice(chain(own, partitions.elsewhere.items()), first, first + ROWS_PER_PAGE)
    return {"placed": list(rows), "total": len(state.listings) + len(partitions.elsewhere)}


def common_page(state: ExchangeState, topic: int, first: int = 0) -> answers.Common:
    """Rows of (name, value) of this partition's own copy of a topic of the common data."""
    messages = TOPICS.get(topic)
    if messages is None or topic < Topic.RULES or topic > Topic.ROLE:
        raise ValueError(f"{topic} is no topic of the common data")
    names = list(islice(common_names(state, topic), first, first + _COMMON_PER_PAGE + 1))
    rows = [(name, messages.read(state, 0, name)) for name in names[:_COMMON_PER_PAGE]]
    return {"common": rows, "total": first + len(names)}


def moved_page(state: ExchangeState, other: int, first: int = 0) -> answers.Moved:
    """Rows of (account, sent, received): the cash that has ever moved to and from another
    partition. The totals are texts, because they may pass 64 bits."""
    peer = state.partitions.peers.get(other)
    if peer is None:
        raise ValueError(f"this partition does not know partition {other}")
    links = islice(peer.links.items(), first, first + ROWS_PER_PAGE)
    rows = [(name, str(link.sent), str(link.received)) for name, link in links]
    return {"moved": rows, "total": len(peer.links)}


def sub_account_facts(state: ExchangeState, account: str) -> answers.SubAccount:
    """What this partition keeps of an account's cash, and the net cash from each other one."""
    partitions = state.partitions
    links = ((number, peer.links.get(account, Link())) for number, peer in partitions.peers.items())
    moved = [(number, link.received - link.sent) for number, link in links]
    return {"keeps": partitions.keeps.get(account, 0), "moved": moved}
