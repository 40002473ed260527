"""The checks of an exchange with partitions: each runs for every partition, and has one verdict."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.doctor.check import Check, Fault, of_faults
from replicated_exchange.exchange.doctor.examination import NAMES, examine, named
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.status.relay_status import relay_statuses
from replicated_exchange.gateway.relay.problems import relay_problems

_OF_PEERS: Final = named(["peers"])
_OF_THE_MACHINE: Final = named(["keys", "versions", "clock"])
_PROCESSES: Final = "peers.processes"


def machines_of(first: Machine, partitions: Sequence[int]) -> tuple[list[Machine], list[Machine]]:
    """The machine as each of these partitions sees it, and those of them with processes here.
    `first.chosen` has full names."""
    chosen = [first.config.named(name) for name in first.chosen]
    machines = [
        replace(
            first,
            config=first.config.of_partition(number),
            chosen=[name for config, name in chosen if config.partition == number],
        )
        for number in partitions
    ]
    local = [each for each in machines if (each.chosen if chosen else each.processes)]
    return machines, local or machines[:1]


def examine_all(
    machines: Sequence[Machine], local: Sequence[Machine], wanted: Collection[str]
) -> Iterator[Check]:
    """Of a partition without processes here, only the peers are checked."""
    results: dict[str, dict[int, Check]] = defaultdict(dict)
    for machine in machines:
        own = {*wanted} if machine is local[0] else {*wanted} - _OF_THE_MACHINE
        for check in examine(machine, own if machine in local else own & _OF_PEERS):
            with_lag = _with_lag(machine, check) if check.name == _PROCESSES else check
            results[check.name][machine.config.partition] = with_lag
    return (_joined(results[name]) for name in NAMES if name in results)


def _with_lag(machine: Machine, check: Check) -> Check:
    """A relay that is behind is ready all the same."""
    statuses = {} if check.skipped else system.run(relay_statuses(machine.config))
    problems = relay_problems({name: each for name, each in statuses.items() if each})
    faults = [Fault(each.title, f"{each.remedy}.") for each in problems]
    before = [] if check.ok else [Fault(check.found, check.remedy)]
    return of_faults(check.name, [*before, *faults], "") if faults else check


def _joined(checks: dict[int, Check]) -> Check:
    """A failed check shows only the partitions in which it has failed."""
    first, *others = checks.values()
    if all(each == first for each in others) and (others or first.name in _OF_THE_MACHINE):
        return first
    failed = {number: each for number, each in checks.items() if not each.ok}
    found = (f"partition {number}: {each.found}" for number, each in (failed or checks).items())
    remedies = dict.fromkeys(each.remedy for each in failed.values())
    is_skipped = all(each.skipped for each in checks.values())
    warns = not failed and any(each.warns for each in checks.values())
    return Check(first.name, not failed, "; ".join(found), " ".join(remedies), is_skipped, warns)
