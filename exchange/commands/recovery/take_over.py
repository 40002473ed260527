"""take-over: a process of a pair serves although its state may be old."""

from __future__ import annotations

from typing import Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.exchange.commands.options import (
    Failed,
    changing_verb,
    cli,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.connections import pairs
from replicated_exchange.exchange.machine.processes import find_process, running_pid
from replicated_exchange.exchange.terminal.output import report, say

_PATIENCE_S: Final = 30.0
_POLL_S: Final = 0.2
_UNCHANGED: Final = "Nothing was changed"
_OLD_CLIENTS: Final = "Replaced passwords and removed clients may be valid again"
_OLD_DESTINATIONS: Final = "Deleted webhooks and mail addresses may get notifications again"


@changing_verb(cli, "recovery take-over", "exchange recovery take-over gateway-fix-spare")
@click.argument("name")
@yes_option
def take_over(config: Config, name: str, yes: bool) -> None:
    """Let a spare serve although its state may be old.

    NAME is either process of a pair. It waits while only the other one can have the present clients
    or webhooks. If that machine is lost for good, run this command on the machine of NAME, as its
    user. See docs/operate/spares.md.
    """
    config, name = config.named(name)
    with reraised(KeyError, lambda problem: click.UsageError(problem.strip("\"'"))):
        process = find_process(config, name)
    if len(pair := pairs.pair_of(config, process)) == 1:
        raise click.UsageError(f"{name} has no spare, and is none")
    if running_pid(config, name) is None:
        raise Failed(f"{name} does not run here: start it, or go to its machine. {_UNCHANGED}")

    def reasons() -> pairs.Reasons:
        return system.run(pairs.reasons_of(config, pair))

    found = reasons()
    if serving := [each for each, why in found.items() if why.holds_name]:
        raise Failed(f"{serving[0]} serves: see `exchange status`. {_UNCHANGED}")
    if not found[name].needs_consent:
        raise Failed(f"{name} waits for another cause ({found[name].reason}). {_UNCHANGED}")
    say(f"{name} {found[name].predicate}")
    risk = _OLD_DESTINATIONS if process.kind is POST_TRADE else _OLD_CLIENTS
    confirm(yes, f"{risk}. Let {name} serve?", "nothing was changed")
    path, deadline_s = pairs.consent_path(config, process), system.monotonic() + _PATIENCE_S
    with reraised(OSError, Failed):
        try:
            write_file(path, b"", is_synced=False)
            while not (why := reasons()[name]).holds_name:
                if system.monotonic() > deadline_s:
                    raise Failed(f"{name} does not serve yet ({why.reason}): see `exchange status`")
                system.sleep(_POLL_S)
        finally:
            path.unlink(missing_ok=True)
    report({"process": name}, f"{name} serves. {risk}: repeat the latest changes")
