"""The cores: whether there are enough, how fast they run, and who else uses those of a node."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.config.tuning import ranges_text, read_ranges
from replicated_exchange.exchange.doctor.check import Check, Fault, judged, of_faults, skipped
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.machine.tuning import allowed_cores

STEAL_MAX: Final = 0.001
"""Even a virtual machine with cores of its own loses a few ticks to its host."""
_CPUS: Final = "sys/devices/system/cpu"
_STEAL_COLUMN: Final = 8
_OF_NODES: Final = ("exclusive", "isolated", "interrupts")

Placement = dict[str, frozenset[int]]


def checks(machine: Machine) -> Iterator[Check]:
    """All checks of the group."""
    allowed, planned = allowed_cores(), _planned(machine)
    actual = planned | {name: machine.cores_of(str(pid)) for name, pid in machine.pids.items()}
    yield _count(machine, frozenset().union(machine.cores_of("self"), *actual.values()) & allowed)
    yield _governor(machine, allowed)
    yield _steal(machine)
    yield of_faults("cores.throttled", _throttled(machine), "no CPU quota has throttled a process")
    tuning = machine.config.tuning
    if tuning.cores or tuning.other_cores:
        faults = _misplaced(machine, planned, actual, allowed)
        yield of_faults("cores.pinning", faults, "the cores of [tuning] are available and applied")
    else:
        yield skipped("cores.pinning", "[tuning] pins no process")
    if not machine.nodes:
        yield from (skipped(f"cores.{n}", "this machine has no node") for n in _OF_NODES)
        return
    yield of_faults("cores.exclusive", _shared(machine, actual), "each node has its own core")
    pinned = frozenset().union(*map(tuning.own_cores, machine.nodes))
    if pinned:
        yield _isolated(machine, pinned)
        yield _interrupts(machine, pinned)
    else:
        yield from (skipped(f"cores.{n}", "[tuning] pins no node") for n in _OF_NODES[1:])


def _planned(machine: Machine) -> Placement:
    """The cores that each process would use if this shell started it."""
    tuning = machine.config.tuning
    shared = tuning.shared_cores(machine.cores_of("self"))
    return {each.name: tuning.own_cores(each) or shared for each in machine.processes}


def _count(machine: Machine, usable: frozenset[int]) -> Check:
    has_others = any(each.kind is not NODE for each in machine.processes)
    needed = len(machine.nodes) + has_others + 1
    return judged(
        "cores.count",
        f"usable cores: {len(usable)}; needed: {needed}",
        is_ok=len(usable) >= needed,
        remedy="Provide a core for each node, one for the other processes, and one for snapshots "
        "and the system, or move processes to other machines.",
    )


def _governor(machine: Machine, cores: frozenset[int]) -> Check:
    name = "cores.governor"
    governors = {n: machine.text(f"{_CPUS}/cpu{n}/cpufreq/scaling_governor") for n in cores}
    if not any(governors.values()):
        return skipped(name, "the kernel does not control the frequency of the cores")
    faults = (
        Fault(
            f"core {ranges_text(n for n in cores if governors[n] == slow)} has the governor {slow}",
            "Run `cpupower frequency-set --governor performance` at each boot.",
        )
        for slow in sorted({*filter(None, governors.values())} - {"performance"})
    )
    return of_faults(name, faults, "all cores have the governor performance")


def _steal(machine: Machine) -> Check:
    name, row = "cores.steal", (machine.text("proc/stat") or "").partition("\n")[0].split()
    ticks = [int(word) for word in row[1 : _STEAL_COLUMN + 1]]
    if len(ticks) < _STEAL_COLUMN or not sum(ticks):
        return skipped(name, "the kernel does not count steal time")
    share = ticks[-1] / sum(ticks)
    return judged(
        name,
        f"the host has taken {share:.2%} of the CPU time since the boot",
        is_ok=share <= STEAL_MAX,
        remedy="Use an instance type with dedicated cores, not a shared or burstable one.",
    )


def _throttled(machine: Machine) -> Iterator[Fault]:
    for name, folder in machine.control_groups("cpu"):
        if count := int(machine.fields(folder / "cpu.stat").get("nr_throttled", 0)):
            yield Fault(
                f"the CPU quota of /{folder} has throttled {name} or other processes of its "
                f"cgroup {count:,} times",
                "Remove the quota (CPUQuota= of systemd, --cpus of Docker, limits.cpu of "
                "Kubernetes), or assign whole cores instead.",
            )


def _misplaced(
    machine: Machine, planned: Placement, actual: Placement, allowed: frozenset[int]
) -> Iterator[Fault]:
    tuning = machine.config.tuning
    others = read_ranges(tuning.other_cores)
    choose = f"Choose among the cores {ranges_text(allowed)} in [tuning], or widen the cpuset."
    if missing := others - allowed:
        yield Fault(f"tuning.other_cores has core {ranges_text(missing)}, which is missing", choose)
    for process in machine.processes:
        name, own = process.name, tuning.own_cores(process)
        if missing := own - allowed:
            yield Fault(
                f"{name} is pinned to core {ranges_text(missing)}, which is missing", choose
            )
        elif (own or others) and actual[name] != planned[name]:
            yield Fault(
                f"{name} runs on core {ranges_text(actual[name])}, and [tuning] says "
                f"{ranges_text(planned[name])}",
                "Restart the process: it reads [tuning] at its start.",
            )


def _shared(machine: Machine, actual: Placement) -> Iterator[Fault]:
    remedy = (
        "Give each node a physical core in tuning.cores that is in no other entry and not in "
        "tuning.other_cores (docs/operate/capacity.md)."
    )
    tuning = machine.config.tuning
    helpers = tuning.shared_cores(machine.cores_of("self"))
    # A cpuset or taskset may have pinned a node instead.
    loose = [n.name for n in machine.nodes if not tuning.own_cores(n) and len(actual[n.name]) > 1]
    if loose:
        yield Fault(f"not pinned: {', '.join(loose)}", remedy)
    for node in (each for each in machine.nodes if each.name not in loose):
        own = actual[node.name]
        twins = (machine.numbers(f"{_CPUS}/cpu{n}/topology/thread_siblings_list") for n in own)
        physical = own.union(*twins)
        users = actual | ({"helper processes": helpers} if tuning.own_cores(node) else {})
        if names := [name for name in users if name != node.name and users[name] & physical]:
            what = "core" if any(users[name] & own for name in names) else "a hyperthread of core"
            text = f"{node.name} shares {what} {ranges_text(own)} with {', '.join(names)}"
            yield Fault(text, remedy)


def _isolated(machine: Machine, pinned: frozenset[int]) -> Check:
    """Isolated by the kernel's command line, or by the CPUAffinity= of the init process."""
    everybody = machine.cores_of("1") or pinned
    open_cores = (pinned & everybody) - machine.numbers(f"{_CPUS}/isolated")
    cores = ranges_text(open_cores or pinned)
    return judged(
        "cores.isolated",
        f"other programs {'may' if open_cores else 'do not'} run on core {cores}",
        is_ok=not open_cores,
        remedy=f"Add isolcpus={ranges_text(pinned)} to the kernel's command line, or leave these "
        "cores out of CPUAffinity= in /etc/systemd/system.conf, and reboot.",
    )


def _interrupts(machine: Machine, pinned: frozenset[int]) -> Check:
    name = "cores.interrupts"
    head, *lines = (machine.text("proc/interrupts") or "").splitlines() or [""]
    cores = [int(word.removeprefix("CPU")) for word in head.split()]
    if not cores:
        return skipped(name, "the kernel does not show its interrupts")
    found = []
    for number, *counts in (line.replace(":", " ", 1).split() for line in lines):
        if number.isdecimal():
            folder = f"proc/irq/{number}"
            target = machine.numbers(f"{folder}/effective_affinity_list")
            target = target or machine.numbers(f"{folder}/smp_affinity_list")
            served = {core for core, count in zip(cores, counts, strict=False) if count != "0"}
            if pinned & target & served:
                found.append(int(number))
    own = ranges_text(pinned)
    return judged(
        name,
        f"interrupts of devices on core {own}: {ranges_text(found) or 'none'}",
        is_ok=not found,
        remedy=f"Set IRQBALANCE_BANNED_CPULIST={own} for irqbalance, or write other cores into "
        "/proc/irq/N/smp_affinity_list. The queues of NVMe disks move only with "
        f"isolcpus=managed_irq,domain,{own} on the kernel's command line.",
    )
