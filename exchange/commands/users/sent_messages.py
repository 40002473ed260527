"""sessions --messages: the FIX messages that a gateway has stored for a session."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import click

from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.commands.nodes import concerned
from replicated_exchange.exchange.commands.options import Failed
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX
from replicated_exchange.exchange.config.settings import clients_of
from replicated_exchange.exchange.folders.other_folders import data_folders
from replicated_exchange.exchange.terminal.output import report, say
from replicated_exchange.gateway.fix.session_layer.store import SessionStore, store_path


def show_messages(config: Config, name: str, count: int) -> None:
    """Print the last messages to a session. The gateway may run. Raises ExitWith and UsageError."""
    try:
        with closing(SessionStore(_store_of(config, name), is_read_only=True)) as store:
            last = store.next_out - 1
            stored = list(store.read_sent(max(1, last - count + 1), last)) if last else []
    except OSError as error:
        raise Failed(f"the messages of {name} cannot be read: {error}") from error
    rows = [
        {"seq": each.seq, "message": each.frame.decode("latin-1")} for each in stored if each.frame
    ]
    report(rows, *(plain(str(row["message"]).replace("\x01", "|")) for row in rows))
    if not rows:
        say(f"the gateway has stored no message to {name}; `exchange logs` shows refused Logons")


def _store_of(config: Config, name: str) -> Path:
    """A spare has a copy, and a session that was moved may have left one. The newest counts."""
    gateways = [(each, one) for each in concerned(config) for one in each.processes(FIX, DROP_COPY)]
    paths = (
        store_path(folder / gateway.name, name)
        for each, gateway in gateways
        for folder in data_folders(each)
    )
    if found := [path for path in paths if path.exists()]:
        return max(found, key=lambda path: path.stat().st_mtime_ns)
    for each, gateway in gateways:
        if name in clients_of(each, gateway):
            raise Failed(
                f"this machine has no messages of {name}: run the command on the machine of "
                f"{each.full_name(gateway.name)}, after that gateway has started with the session"
            )
    raise click.UsageError(
        f"{name!r} is not a FIX session for orders or drop copies, and only those have stored "
        "messages. `exchange sessions` lists the sessions"
    )
