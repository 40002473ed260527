"""The groups of checks, and a run of them."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from replicated_exchange.exchange.doctor import (
    clock,
    configuration,
    cores,
    disk,
    kernel,
    keys,
    limits,
    peers,
    ports,
    versions,
)
from replicated_exchange.exchange.doctor.check import Check
from replicated_exchange.exchange.doctor.machine import Machine

GROUPS: Final = {
    "configuration": (configuration.checks, "exposure data"),
    "certificates": (configuration.certificate_checks, "valid expiry"),
    "keys": (keys.checks, "saved"),
    "versions": (versions.checks, "python libraries sqlite"),
    "postgres": (versions.server_checks, "server"),
    "clock": (clock.checks, "synchronized utc source"),
    "disk": (disk.checks, "writable file_system encryption space flush archive"),
    "kernel": (kernel.checks, "huge_pages swappiness overcommit receive_buffer"),
    "cores": (cores.checks, "count governor steal throttled pinning exclusive isolated interrupts"),
    "limits": (limits.checks, "open_files process memory"),
    "ports": (ports.checks, "names free outgoing_range"),
    "peers": (
        peers.checks,
        "nodes processes spares quorum observers identity clocks versions calendar sites settings "
        "records files placement",
    ),
}
NAMES: Final = tuple(f"{group}.{n}" for group, (_, names) in GROUPS.items() for n in names.split())


def named(words: Collection[str]) -> set[str]:
    """The checks that these names of checks and groups mean. Raises ValueError."""
    if unknown := set(words) - {*GROUPS, *NAMES}:
        groups = ", ".join(GROUPS)
        raise ValueError(
            f"{min(unknown)!r} is neither a check, such as disk.flush, nor one of the groups "
            f"{groups}"
        )
    return {name for name in NAMES if name in words or name.partition(".")[0] in words}


def examine(machine: Machine, wanted: Collection[str] = NAMES) -> Iterator[Check]:
    """The wanted checks. A group without one does not run."""
    for group, (run, _) in GROUPS.items():
        if not named([group]).isdisjoint(wanted):
            yield from (check for check in run(machine) if check.name in wanted)
