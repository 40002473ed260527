"""How `exchange up` shows its events: as JSON for programs, or as sentences for people."""

from __future__ import annotations

import json
import signal
from datetime import UTC
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX, OPERATIONS, OUCH, WEB, Process
from replicated_exchange.exchange.config.settings import listener_tls
from replicated_exchange.exchange.terminal.output import config_words, joined, program, tell

Event = dict[str, Any]

_TITLES: Final = {WEB: "Trading page", OPERATIONS: "Operations page", FIX: "FIX", OUCH: "OUCH"}
_SENTENCES: Final = {
    "standby": "Site {site} is the waiting site. The other site takes the orders.",
    "process_ready": "{process} is ready.",
    "restarted": "{process} was started again.",
    "rolled": "{process} was restarted on request.",
    "added": "{process} was added.",
    "removed": "{process} was removed.",
    "stopped": "The exchange has stopped. Its data is kept.",
}


def as_json(event: Event) -> None:
    """One JSON line on stdout."""
    print(json.dumps(event), flush=True)


def as_log_line(event: Event) -> None:
    """The same with the time, by which `exchange logs` sorts."""
    time = system.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    as_json({"time": time} | event)


def as_sentences(config: Config, event: Event, *, is_detached: bool = False) -> None:
    """Print what has happened, and what to do next."""

    def command(words: str) -> str:
        return f"{program()} {words}{config_words(config)}"

    if event["event"] == "exited":
        name = event["process"]
        tell(f"{name} {ending(event['code'])}. For its log: {command(f'logs {name}')}")
    elif event["event"] == "stopped" and "reason" in event:
        tell("The exchange has stopped.")
    elif event["event"] != "ready":
        tell(_SENTENCES[event["event"]].format_map(event))
    else:
        started = [config.of_partition(each["partition"]) for each in event.get("partitions", ())]
        places = dict.fromkeys(  # several gateways may share a public URL
            (f"{title} spare" if process.is_spare else title, _place(partition, process))
            for kind, title in _TITLES.items()
            for partition in started or [config]
            for process in partition.processes(kind)
        )
        steps = [("Check it", command("status"))]
        if "unconfirmed" in event:
            steps.insert(0, ("Confirm the loss", command("recovery confirm-restore")))
        elif config.processes(WEB):
            account = f" --account {config.accounts[0].account}" if config.accounts else ""
            steps.insert(0, ("Add a trader", command(f"users add ann{account}")))
        steps.append(("Stop it", command("down") if is_detached else "Ctrl-C"))
        late = f" Still starting: {joined(event['not_ready'])}." if event["not_ready"] else ""
        if "needs_operator" in event:
            late = f" Not ready: {joined(event['not_ready'])}."
        is_whole = len(started) == len(config.partitions)
        subject = "The exchange" if is_whole else f"Partition {config.partition}"
        if "unconfirmed" in event:
            late = " It waits for you to confirm a loss of history."
        tell(f"{subject} is ready.{late}")
        for title, value in places:
            tell(f"  {title:<17}{value}")
        tell("Next:" if is_detached else "Next, in another terminal:")
        for title, value in steps:
            tell(f"  {title:<17}{value}")


def ending(code: int) -> str:
    """How a child with this return code has ended."""
    if -code in signal.valid_signals() and -code < signal.SIGRTMIN:
        return f"was ended by {signal.Signals(-code).name}"
    return f"ended with exit code {code}"


def _place(config: Config, process: Process) -> str:
    is_common = process.kind is not OUCH and not config.partition
    label = "" if is_common or not config.partitions else f" (partition {config.partition})"
    return _address(config, process) + label


def _address(config: Config, process: Process) -> str:
    kind = process.kind
    if kind is WEB and config.web.public_url:
        return config.web.public_url
    if kind is OPERATIONS and config.operations.public_url:
        return config.operations.public_url
    host, port = process.addresses[kind.ports[0]]
    host = "localhost" if host in ("127.0.0.1", "0.0.0.0") else host
    has_tls = listener_tls(config, kind) is not None
    if kind in (FIX, OUCH):
        return f"{host}:{port}{' (TLS)' if has_tls else ''}"
    return f"{'https' if has_tls else 'http'}://{host}:{port}"
