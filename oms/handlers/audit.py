"""The leader's command that starts a Merkle tree over the events (docs/records/archive.md)."""

from __future__ import annotations

from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState


def start_audit_tree(state: ExchangeState, command: Command) -> list[Event]:
    """Two leaders may each give the command. Only the first one with its number counts."""
    _, number, first_event_seq, salt_key = command
    trees = state.audit_trees
    if number == len(trees.starts) + 1:
        trees.starts += ((first_event_seq, salt_key),)
    return []
