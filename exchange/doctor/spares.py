"""The checks of processes and their spares."""

from __future__ import annotations

from collections.abc import Sequence

from replicated_exchange.exchange.config.file import is_loopback
from replicated_exchange.exchange.config.process_table import NODE, Process
from replicated_exchange.exchange.connections.pairs import pair_of
from replicated_exchange.exchange.doctor.check import Check, Fault, of_faults, skipped
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.status.pair_status import GUIDE, PairStatus, pair_lines


def readiness(pairs: Sequence[PairStatus] | None) -> Check:
    """`pairs` is None while this site takes no orders."""
    name = "peers.spares"
    if pairs is None:
        return skipped(name, "no leader answers, or this site waits")
    remedy = f"Start the process that is missing, or read its log ({GUIDE})."
    faults = [Fault(pair.problem, remedy) for pair in pairs if pair.problem]
    return of_faults(name, faults, "; ".join(pair_lines(pairs)))


def placement(machine: Machine) -> Check:
    """A spare on the host of its process is lost with it. An exchange whose nodes share one host
    does not survive that loss anyway."""
    name, config = "peers.placement", machine.config

    def host_of(process: Process) -> str:
        host = process.addresses[process.kind.ports[0]].host
        ip = found if isinstance(found := machine.hosts[host], str) else host
        return "127.0.0.1" if is_loopback(ip) else ip

    pairs = [pair_of(config, each) for each in config.processes() if each.is_spare]
    if not pairs:
        return skipped(name, "no spare is configured")
    if len(set(map(host_of, config.processes(NODE)))) == 1:
        return skipped(name, "all nodes share one host, so a spare replaces only a failed process")
    faults = [
        Fault(
            f"{first.name} and {spare.name} are both on host {host_of(first)}",
            "Give the spare the addresses of another machine in [addresses], and start it there.",
        )
        for first, spare in pairs
        if host_of(first) == host_of(spare)
    ]
    return of_faults(name, faults, "each spare is on another host than its process")
