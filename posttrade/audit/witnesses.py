"""The nodes as a source of checkpoints, tiles and leaves. All calls block."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.errors import no_node_answers
from replicated_exchange.cluster.members.access import TREE_QUERY
from replicated_exchange.posttrade.audit.leaves import Tree
from replicated_exchange.posttrade.audit.merkle import Tile
from replicated_exchange.posttrade.audit.notes import Checkpoint, Key
from replicated_exchange.posttrade.audit.questions import (
    Answer,
    NodeClient,
    State,
    reasons,
    results,
)
from replicated_exchange.posttrade.consumer import Unavailable

PATIENCE_S: Final = 60.0
_FIRST_TURN_S: Final = 1.0


class NotKept(Unavailable):
    """A majority of the nodes has answered that it does not have something."""


class Away(Unavailable):
    """No node answers."""


class Signed(NamedTuple):
    """`missing` has a sentence for each node that has not signed."""

    checkpoint: Checkpoint
    missing: list[str]


class Witnesses:
    """Every method raises Unavailable. `exchange` is the expected id; "" accepts any."""

    def __init__(self, client: NodeClient, exchange: str = "") -> None:
        self._client, self._exchange = client, exchange
        self._nodes = client.node_ids
        self._good: set[int] = set()
        """The nodes that have signed the last checkpoint."""

    @property
    def majority(self) -> int:
        return self._client.majority

    def keys(self) -> tuple[dict[int, Key], list[str]]:
        """The key of each node that answers, and a sentence for each other one."""
        answers = self._ask_all("key")
        return {node: Key.parse(key) for node, key in results(answers).items()}, reasons(answers)

    def trees(self) -> tuple[list[Tree], int]:
        """The trees, oldest first, and the last event, as the most advanced node has them."""
        views = [
            ([Tree(*each) for each in trees], last)
            for trees, last in results(self._ask_all("trees")).values()
        ]
        ours = [view for view in views if self._exchange in ("", view[0][0].exchange)]
        if not ours:
            raise Unavailable(
                f"the nodes belong to exchange {views[0][0][0].exchange}, not to {self._exchange}: "
                "select the right file with --config"
            )
        return max(ours, key=lambda view: (view[1], len(view[0])))

    def checkpoint(self, tree: Tree, size: int) -> Signed:
        """A checkpoint with the signatures of all nodes that can give one. They are a majority,
        unless the others lack the events."""
        answers = self._ask_all("sign", tree.name, size)
        signed = {node: Checkpoint.parse(text) for node, text in results(answers).items()}
        ((root, count),) = Counter(each.root for each in signed.values()).most_common(1)
        others = [node for node, each in signed.items() if each.root != root]
        missing = reasons(answers) + [f"node {node}: ITS ROOT DIFFERS" for node in others]
        if count + (0 if others else _lacking(answers)) < self.majority:
            raise Unavailable(
                f"fewer than a majority of the nodes have signed: {'; '.join(missing)}"
            )
        self._good = signed.keys() - others
        signatures = (each.signatures[0] for each in signed.values() if each.root == root)
        return Signed(Checkpoint(tree.origin, size, root, tuple(signatures)), missing)

    def tile(self, tree: Tree, tile: Tile) -> bytes:
        return self._ask_any("tile", tree.name, *tile)

    def leaf(self, tree: Tree, event_seq: int) -> bytes:
        return self._ask_any("leaf", tree.name, event_seq)

    def _ask_all(self, *request: int | str) -> dict[int, Answer]:
        """At least one of the answers has a result."""
        answers = self._client.ask(self._nodes, (TREE_QUERY, *request), PATIENCE_S)
        if not results(answers):
            raise self._refusal(answers)
        return answers

    def _ask_any(self, *request: Any) -> bytes:
        """Each node has a short turn first, so that one stuck signer delays no proof."""
        answers: dict[int, Answer] = {}
        nodes = sorted(self._nodes, key=lambda node: node not in self._good)
        for patience_s in (_FIRST_TURN_S, PATIENCE_S):
            for node in nodes:
                answers |= self._client.ask([node], (TREE_QUERY, *request), patience_s)
                if answers[node].state == State.DONE:
                    return bytes(answers[node].value)
            nodes = [node for node in nodes if answers[node].state == State.WAITS]
        raise self._refusal(answers)

    def _refusal(self, answers: Mapping[int, Answer]) -> Unavailable:
        if all(answer.state == State.AWAY for answer in answers.values()):
            return Away(no_node_answers([why for _, why in answers.values()]))
        kind = NotKept if _lacking(answers) >= self.majority else Unavailable
        return kind("; ".join(reasons(answers)))


def _lacking(answers: Mapping[int, Answer]) -> int:
    return sum(answer.state == State.LACKS for answer in answers.values())
