"""The operator command that adds or removes nodes.

The cluster keeps the nodes. The exchange decides whether a change starts now, and reports that with
NodesChangeStarted (exchange/service/replicated.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Sized
from typing import Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _change_nodes(state: ExchangeState, command: Command) -> list[Event]:
    _, _, added, removed, vote = command
    rows = tuple(map(tuple, added))
    return [(int(EventKind.NODES_CHANGE_STARTED), "", rows, tuple(removed), vote)]


def _check_same_nodes(state: ExchangeState, command: Command) -> None:
    if not command[1] or command[1] != state.nodes_serial:
        raise RefusedError(
            "the nodes have changed since this command was made: see `exchange cluster nodes "
            "list`, and give it again"
        )


def _text(serial: int, added: Sized | int, removed: Sequence[int] | int, vote: bool) -> str:
    count = added if isinstance(added, int) else len(added)
    leaving = f"{removed} nodes" if isinstance(removed, int) else " ".join(map(str, removed))
    if not count:
        return f"nodes remove {leaving}" if removed else "nodes cancel"
    new = f"{count} new {'voter' if vote else 'observer'}{'s' if count > 1 else ''}"
    return f"nodes replace {leaving} by {new}" if removed else f"nodes add {new}"


def _rows(state: ExchangeState, command: Command) -> Iterator[str]:
    for node_id, host, raft, client, http, site in command[2]:
        of_site = f" of site {site}" if site else ""
        yield f"node {node_id}{of_site} joins at {host}, ports {raft}, {client}, {http}"


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.CHANGE_NODES,
        handler=_change_nodes,
        text=_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_same_nodes,
        rows=_rows,
        is_idempotent=True,
    ),
)
