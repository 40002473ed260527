"""The queries that nodes answer about their trees, and a client that asks them.

A node passes most of them to its signer, and answers WAITS until that has a result. The client asks
again. All calls block.

    tree trees                         the trees, and the node's last event
    tree key                           the node's public key
    tree sign NAME SIZE                a checkpoint with the node's signature
    tree tile NAME LEVEL NUMBER WIDTH  the hashes of a tile
    tree leaf NAME EVENT               the leaf of an event
    tree_edge NAME SIZE                the partial tiles at a multiple of 256, for another node
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from enum import StrEnum
from functools import partial
from ssl import SSLContext
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.errors import UnknownQuery, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.network.directory import note_members, voters_among
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin

_FIRST_POLL_S: Final = 0.005
_LONGEST_POLL_S: Final = 0.2


class State(StrEnum):
    DONE = "done"
    WAITS = "waits"
    LACKS = "lacks"
    """The node does not have the events or the hashes, and waiting does not help."""
    FAILED = "failed"
    AWAY = "away"
    """The node does not answer."""


class Answer(NamedTuple):
    """`value` is a sentence or an error unless the state is DONE."""

    state: str
    value: Any


class NodeClient:
    """Asks several nodes at once."""

    def __init__(self, addresses: Mapping[int, Address], tls: SSLContext | None) -> None:
        self.node_ids = addresses.keys()
        """They follow the membership."""
        self._addresses, self._tls = addresses, tls

    @property
    def majority(self) -> int:
        """That of the voters."""
        return len(voters_among(self._addresses)) // 2 + 1

    def ask(
        self, nodes: Iterable[int], request: tuple[int | str, ...], patience_s: float
    ) -> dict[int, Answer]:
        """The answer of each node. Once a majority has a result, the others get only a tenth of
        the patience."""
        return system.run(self._ask_all(list(nodes), request, patience_s))

    async def _ask_all(
        self, nodes: list[int], request: tuple[int | str, ...], patience_s: float
    ) -> dict[int, Answer]:
        answers = dict.fromkeys(nodes, Answer(State.WAITS, ""))
        give_up_s, pause_s = system.monotonic() + patience_s, _FIRST_POLL_S
        while True:
            waiting = [node for node in nodes if answers[node].state == State.WAITS]
            asked = await asyncio.gather(*(self._ask_one(node, request) for node in waiting))
            answers.update(zip(waiting, asked, strict=True))
            states = [answer.state for answer in answers.values()]
            if 2 * states.count(State.DONE) > len(nodes):
                give_up_s = min(give_up_s, system.monotonic() + patience_s / 10)
            if State.WAITS not in states or system.monotonic() > give_up_s:
                return answers
            await asyncio.tasks.sleep(pause_s)
            pause_s = min(1.5 * pause_s, _LONGEST_POLL_S)

    async def _ask_one(self, node: int, request: tuple[int | str, ...]) -> Answer:
        if (address := self._addresses.get(node)) is None:
            return Answer(State.AWAY, "it has been removed")
        ask = partial(admin.query, on_members=partial(note_members, self._addresses, node))
        try:
            return Answer(*await ask(address, "node", request, node_id=node, tls=self._tls))
        except Unreachable as error:
            return Answer(State.AWAY, error)
        except UnknownQuery:
            return Answer(State.LACKS, "it does not sign checkpoints: see audit.checkpoint_s")
        except ValueError as error:
            return Answer(State.FAILED, str(error))


def results(answers: Mapping[int, Answer]) -> dict[int, Any]:
    """The values of the nodes that have one."""
    return {node: value for node, (state, value) in answers.items() if state == State.DONE}


def reasons(answers: Mapping[int, Answer]) -> list[str]:
    """A sentence for each of the other nodes."""
    return [f"node {node}: {why}" for node, (state, why) in answers.items() if state != State.DONE]
