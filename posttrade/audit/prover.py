"""Makes proofs from the nodes, and from the archive where the nodes lack the events. It checks each
proof before it returns it. All calls block, and raise Unavailable and Invalid."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from replicated_exchange.posttrade.audit.archived import ArchivedSegment, stretch_with
from replicated_exchange.posttrade.audit.leaves import Tree
from replicated_exchange.posttrade.audit.merkle import Tile, TiledTree
from replicated_exchange.posttrade.audit.notes import Checkpoint, Invalid
from replicated_exchange.posttrade.audit.proofs import Consistency, Inclusion
from replicated_exchange.posttrade.audit.witnesses import NotKept, Witnesses
from replicated_exchange.posttrade.consumer import Unavailable


class _Lost(NotKept):
    """The number is in the gap of a restore."""


class Prover:
    """`nodes` is None if only the archive is to be used. `segments` lists the archive's segments.
    `remarks` collects what the operator should know about the results."""

    def __init__(self, nodes: Witnesses | None, segments: Callable[[], Sequence[ArchivedSegment]]):
        self.remarks: list[str] = []
        self.is_lost = False
        """A restore or a rescue has lost the proved event."""
        self._nodes, self._segments = nodes, segments
        self._is_in_tree = False
        """The nodes count the event. They know of a restore before the archive does."""

    def inclusion(self, event_seq: int) -> Inclusion:
        why = Unavailable("the archive has no checkpoint that covers it")
        if self._nodes is not None:
            try:
                return self._from_nodes(self._nodes, event_seq)
            except Unavailable as error:
                why = error
        stretch = stretch_with(self._segments(), event_seq)
        if stretch is None:
            raise type(why)(f"event {event_seq} cannot be proved: {why}")
        self.remarks = [f"the proof is from the archive, {stretch.segment.title}"]
        is_lost_in_archive = event_seq in stretch.segment.lost and not self._is_in_tree
        self.is_lost = isinstance(why, _Lost) or is_lost_in_archive
        if self.is_lost:
            self.remarks.append("the event took place, but a restore or a rescue has lost it")
        index, checkpoint = event_seq - stretch.tree.first_event, stretch.checkpoint
        path = TiledTree(checkpoint.size, stretch.tile).inclusion_path(index)
        return _checked(Inclusion(stretch.leaf(event_seq), index, path, checkpoint))

    def _from_nodes(self, nodes: Witnesses, event_seq: int) -> Inclusion:
        trees, last = nodes.trees()
        tree = next((each for each in trees if each.has(event_seq)), None)
        if event_seq > last:
            raise NotKept(f"the last event is {last}")
        if tree is None and event_seq < trees[0].first_event:
            raise NotKept(f"the first tree starts at event {trees[0].first_event}")
        if tree is None:
            raise _Lost("a restore or a rescue has lost or skipped it")
        self._is_in_tree = True
        leaf, index = nodes.leaf(tree, event_seq), event_seq - tree.first_event
        checkpoint = self._signed(nodes, tree, last)
        path = TiledTree(checkpoint.size, partial(self._tile, nodes, tree)).inclusion_path(index)
        return _checked(Inclusion(leaf, index, path, checkpoint))

    def checkpoint(self) -> Checkpoint:
        """The checkpoint at the present end of the events."""
        assert self._nodes is not None, "only the nodes sign"
        trees, last = self._nodes.trees()
        return self._signed(self._nodes, trees[-1], last)

    def consistency(self, old: Checkpoint) -> Consistency:
        """The latest checkpoint of the tree of `old`, with the path from that."""
        assert self._nodes is not None, "only the nodes sign"
        trees, last = self._nodes.trees()
        tree = next((each for each in trees if each.origin == old.origin), None)
        if tree is None:
            raise Invalid(
                f"the exchange has no tree {old.origin}. The checkpoint belongs to another "
                "exchange, or to events that a reset or a restore has discarded"
            )
        if old.size > tree.size_through(last):
            end = tree.first_event + tree.size_through(last) - 1
            cause = ": a restore or a rescue has lost the others" if tree.last_event else ""
            raise Invalid(
                f"the checkpoint covers the events up to {old.events[-1]}, but the exchange has "
                f"them only up to {end}{cause}"
            )
        if tree.last_event:
            self.remarks.append(
                f"this tree ended with event {tree.last_event}. Get a checkpoint of the current "
                "tree without --since"
            )
        checkpoint = self._signed(self._nodes, tree, last)
        tiled = TiledTree(checkpoint.size, partial(self._tile, self._nodes, tree))
        proof = Consistency(old.size, tiled.consistency_path(old.size), checkpoint)
        proof.check(old)
        return proof

    def _signed(self, nodes: Witnesses, tree: Tree, last_event: int) -> Checkpoint:
        checkpoint, missing = nodes.checkpoint(tree, tree.size_through(last_event))
        self.remarks += [f"no signature of {each}" for each in missing]
        return checkpoint

    def _tile(self, nodes: Witnesses, tree: Tree, tile: Tile) -> bytes:
        try:
            return nodes.tile(tree, tile)
        except Unavailable:
            stretch = stretch_with(self._segments(), tree.first_event + tile.leaves - 1)
            if stretch is None or stretch.tree.origin != tree.origin:
                raise
            return stretch.tile(tile)


def _checked(proof: Inclusion) -> Inclusion:
    proof.check()
    return proof
