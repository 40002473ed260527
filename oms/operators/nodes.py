"""The operator command that adds or removes nodes.

The cluster keeps the nodes. The exchange decides whether a change starts now, and reports that with
NodesChangeStarted (exchange/service/replicated.py).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import ChangeNodes, CommandKind, as_tuples
from replicated_exchange.oms.events import Event, EventKind, NodesChangeStarted
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.settings import row_count, rows_of
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _change_nodes(state: ExchangeState, command: ChangeNodes) -> list[Event]:
    rows = as_tuples(command.added)
    return [
        wire.whole(
            NodesChangeStarted(
                EventKind.NODES_CHANGE_STARTED,
                "",
                added=rows,
                removed=tuple(command.removed),
                vote=command.vote,
            )
        )
    ]


def _check_same_nodes(state: ExchangeState, command: ChangeNodes) -> None:
    if not command.serial or command.serial != state.nodes_serial:
        raise RefusedError(
            "the nodes have changed since this command was made: see `exchange cluster nodes "
            "list`, and give it again"
        )


def _text(command: ChangeNodes) -> str:
    count = row_count(command.added)
    removed = rows_of(command.removed)
    if removed is None:
        leaving = f"{row_count(command.removed)} nodes"
    else:
        leaving = " ".join(map(str, removed))
    if not count:
        return f"nodes remove {leaving}" if command.removed else "nodes cancel"
    new = f"{count} new {'voter' if command.vote else 'observer'}{'s' if count > 1 else ''}"
    return f"nodes replace {leaving} by {new}" if command.removed else f"nodes add {new}"


def _rows(state: ExchangeState, command: ChangeNodes) -> Iterator[str]:
    for node_id, host, raft, client, http, site in command.added:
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
