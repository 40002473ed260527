"""Resource limits and memory of the running processes, or else of this shell."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from replicated_exchange.exchange.doctor.check import Check, Fault, of_faults, size_text
from replicated_exchange.exchange.doctor.machine import Machine

OPEN_FILES_MIN: Final = 65_536
TASKS_MIN: Final = 256
NODE_MEMORY_BYTES_MIN: Final = 1 << 30
OTHER_MEMORY_BYTES_MIN: Final = 128 << 20
_USED_MAX: Final = 0.9


def checks(machine: Machine) -> Iterator[Check]:
    """All checks of the group."""
    enough = f"at least {OPEN_FILES_MIN:,} files may be open"
    yield of_faults("limits.open_files", _open_files(machine), enough)
    fine = "file size, address space, CPU time and tasks do not restrict the processes"
    yield of_faults("limits.process", _other_limits(machine), fine)
    yield of_faults("limits.memory", _memory(machine), "enough memory is available")


def _limits(machine: Machine, title: str, *, is_hard: bool = False) -> dict[int, str]:
    """The names of the processes by their value of a limit; unlimited ones are left out."""
    names: dict[int, list[str]] = {}
    for name, pid in machine.inspected.items():
        row = re.search(
            rf"^Max {title} +(\w+) +(\w+)", machine.text(f"proc/{pid}/limits") or "", re.M
        )
        if row and (value := row[2 if is_hard else 1]).isdecimal():
            names.setdefault(int(value), []).append(name)
    return {value: ", ".join(each) for value, each in names.items()}


def _open_files(machine: Machine) -> Iterator[Fault]:
    # Each process raises its soft limit to the hard one.
    for value, names in _limits(machine, "open files", is_hard=not machine.pids).items():
        if value < OPEN_FILES_MIN:
            yield Fault(
                f"{names} may open {value:,} files",
                f"Raise the hard limit to {OPEN_FILES_MIN} (LimitNOFILE= of systemd, nofile in "
                "/etc/security/limits.conf, --ulimit of Docker), and start the processes again.",
            )


def _other_limits(machine: Machine) -> Iterator[Fault]:
    for title, option, key in (
        ("file size", "-f", "FSIZE"),
        ("address space", "-v", "AS"),
        ("data size", "-d", "DATA"),
        ("cpu time", "-t", "CPU"),
        ("processes", "-u", "NPROC"),
    ):
        for value, names in _limits(machine, title).items():
            if title != "processes" or value < TASKS_MIN:
                remedy = f"Remove the limit: `ulimit {option} unlimited`, or Limit{key}=infinity."
                yield Fault(f"the limit of {title} is {value:,} for {names}", remedy)
    for name, folder in machine.control_groups("pids"):
        most = machine.number(folder / "pids.max")
        if most is not None and most < TASKS_MIN:
            remedy = f"Allow {TASKS_MIN} tasks: TasksMax= of systemd, --pids-limit of Docker."
            yield Fault(f"/{folder} allows {most} tasks for {name}", remedy)


def _memory(machine: Machine) -> Iterator[Fault]:
    facts = machine.fields("proc/meminfo")
    if "MemAvailable" in facts:
        total, available = (int(facts[key]) << 10 for key in ("MemTotal", "MemAvailable"))
        others = len(machine.processes) - len(machine.nodes)
        need = len(machine.nodes) * NODE_MEMORY_BYTES_MIN + others * OTHER_MEMORY_BYTES_MIN
        remedy = "Add memory, or move other programs away (docs/operate/capacity.md)."
        if total < need:
            text = f"the machine has {size_text(total)}, and its processes need {size_text(need)}"
            yield Fault(text, remedy)
        elif available < (1 - _USED_MAX) * total:
            yield Fault(f"only {size_text(available)} of {size_text(total)} are available", remedy)
    raise_it = "Raise the limit: MemoryMax= of systemd, or the memory limit of the container."
    nodes = {node.name for node in machine.nodes}
    for name, folder in machine.control_groups("memory"):
        most = machine.number(folder / "memory.max")
        if most := most or machine.number(folder / "memory.limit_in_bytes"):
            usage = machine.fields(folder / "memory.stat")
            used = int(usage.get("anon") or usage.get("total_rss") or 0)
            has_node = name in nodes or (bool(nodes) and not machine.pids)
            least = NODE_MEMORY_BYTES_MIN if has_node else OTHER_MEMORY_BYTES_MIN
            if most < least or used > _USED_MAX * most:
                text = (
                    f"/{folder} limits {name} to {size_text(most)}, and {size_text(used)} are used"
                )
                yield Fault(text, raise_it)
