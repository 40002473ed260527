"""How far the readers of a whole exchange have followed its events during a load."""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

from replicated_exchange.exchange.config.process_table import (
    FIX_MARKET_DATA,
    MARKET_DATA,
    POST_TRADE,
)
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json, get_text
from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.harness.bench.rig import ask_node
from replicated_exchange.harness.bench.stages import metric_total
from replicated_exchange.harness.bench.usage import node_status
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError, wait_for

BEHIND_S_MAX: Final = 2.0
"""Readers collect events for up to a second before they write them."""
SIGNING_S_MAX: Final = 15.0
"""A checkpoint must be signed so long after it is due."""
_SIGNER: Final = "signer-"
_CATCH_UP_S: Final = 1_800.0
_TIMEOUT_S: Final = scaled(20.0)


class Place(NamedTuple):
    """The last event or feed message that a reader has, and the last that exists."""

    read: int
    last: int


async def places(exchange: LocalExchange, node_id: int) -> dict[str, Place]:
    """The place of each reader, against the numbers of this node. Raises LocalExchangeError."""
    signed = {}
    for each in exchange.config.node_ids if exchange.config.audit.checkpoint_s else ():
        signed[f"{_SIGNER}{each}"] = 0
        with suppress(LocalExchangeError):  # it was killed, and is starting again
            signed[f"{_SIGNER}{each}"] = (await node_status(exchange, each))["signed_event_seq"]
    last_event = (await node_status(exchange, node_id))["event_seq"]
    last_message = int(await ask_node(exchange, node_id, "itch", "position")) - 1
    found = {name: Place(read, last_event) for name, read in signed.items()}
    for process in exchange.config.processes(POST_TRADE, MARKET_DATA, FIX_MARKET_DATA):
        try:
            if process.kind is FIX_MARKET_DATA:
                page = await get_text(process.http, "/metrics", _TIMEOUT_S)
                read = metric_total([page], "exchange_fix_market_data_feed_sequence")
                found[process.name] = Place(int(read), last_message)
                continue
            status = await get_json(process.http, "/status", _TIMEOUT_S)
        except CONNECT_ERRORS as error:
            raise LocalExchangeError(f"{process.name} does not answer: {error!r}") from error
        if process.kind is MARKET_DATA:
            found[process.name] = Place(status["sequence"], last_message)
        for name, part in status.get("parts", {}).items():
            if "event_seq" in part:
                read = part.get("drafted_event_seq", part["event_seq"] + part.get("drafted", 0))
                found[name] = Place(read, last_event)
    return found


async def wait_until_followed(exchange: LocalExchange, node_id: int) -> None:
    """Wait until all readers but the signers have what this node has now. Raises
    LocalExchangeError."""
    ends = await places(exchange, node_id)

    async def have_all() -> bool:
        readers = (await places(exchange, node_id)).items()
        return all(one.read >= ends[name].last for name, one in readers if _SIGNER not in name)

    await wait_for(have_all, "all readers have caught up", _CATCH_UP_S, poll_s=0.5)


class Progress:
    """The places of all readers in the course of a load."""

    def __init__(self, first: dict[str, Place], checkpoint_s: float) -> None:
        self._first, self._checkpoint_s = first, checkpoint_s
        self._checkpoints: set[tuple[str, int]] = set()
        self.readers: Facts = {}
        """As followed() returns them, with the largest `behind_s` so far as `behind_s_max`."""

    def add(self, now: dict[str, Place], seconds: float) -> None:
        """Take the places so many seconds after the first ones."""
        for name, facts in followed(self._first, now, seconds).items():
            if name.startswith(_SIGNER):  # its latest events are not due yet
                facts["behind_s"] = round(max(0, facts["behind_s"] - self._checkpoint_s), 2)
                self._checkpoints.add((name, now[name].read))
            most_s = max(facts["behind_s"], self.readers.get(name, {}).get("behind_s_max", 0))
            self.readers[name] = facts | {"behind_s_max": most_s}

    @property
    def checkpoints(self) -> int:
        """How many were seen, of all nodes together."""
        return sum(bool(event_seq) for _, event_seq in self._checkpoints)


def followed(before: dict[str, Place], after: dict[str, Place], seconds: float) -> Facts:
    """For each reader: the `share` of the new events that it has read in these seconds, and the
    seconds of load by which it is behind at their end."""
    facts = {}
    for name, (read, last) in after.items():
        new = max(1, last - before[name].last)
        start = min(before[name])  # a reader is asked after the node, and may be ahead by then
        facts[name] = {
            "share": round(min(1, (read - start) / new), 3),
            "behind_s": round(max(0, last - read) / new * seconds, 2),
        }
    return facts


def fallen_behind(
    readers: Facts, rate: int, answered: int, seconds: float, grace_s: float = 0.0
) -> list[str]:
    """A sentence for each reader that has not kept up with a rate, and one for the answers. Each
    may be `grace_s` further behind than usual."""
    behind_s = {name: each["behind_s"] for name, each in readers.items()}
    behind_s["order entry"] = seconds - answered / rate
    return [
        f"{name} does not keep up with {rate:,} requests/s: it is {late_s:.1f} s behind"
        for name, late_s in behind_s.items()
        if late_s - grace_s > (SIGNING_S_MAX if name.startswith(_SIGNER) else BEHIND_S_MAX)
    ]
