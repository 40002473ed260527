"""The leader's command that starts a Merkle tree over the events (docs/records/proofs.md)."""

from __future__ import annotations

from replicated_exchange.oms.commands import StartAuditTree
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState


def start_audit_tree(state: ExchangeState, command: StartAuditTree) -> list[Event]:
    """Two leaders may each give the command. Only the first one with its number counts."""
    trees = state.audit_trees
    if command.number == len(trees.starts) + 1:
        trees.starts += ((command.first_event_seq, command.salt_key),)
    return []
