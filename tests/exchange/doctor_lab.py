"""A machine without a fault for `exchange doctor`: its /proc and /sys are files of the test."""

from __future__ import annotations

import tomllib
from pathlib import Path

from replicated_exchange.exchange.config.file import resolved
from replicated_exchange.exchange.doctor.check import Check
from replicated_exchange.exchange.doctor.examination import examine, named
from replicated_exchange.exchange.doctor.machine import Machine

CPUS = "sys/devices/system/cpu"
CORES = range(8)
TUNING = '[tuning]\ncores = ["node-1=2", "gateway-fix=3"]\nother_cores = "0-1"\n'


def limits_text(**changed: str) -> str:
    values = {"cpu_time": "unlimited unlimited", "file_size": "unlimited unlimited"}
    values |= {"processes": "63000 63000", "open_files": "1024 524288"} | changed
    return "".join(f"Max {key.replace('_', ' ')}   {value}  x\n" for key, value in values.items())


HEALTHY = {
    "proc/1/status": "Cpus_allowed_list:\t0-7",
    "proc/self/status": "Name:\tpython\nCpus_allowed_list:\t0-1,4-7",
    "proc/self/limits": limits_text(),
    "proc/self/cgroup": "0::/system.slice/exchange.service",
    "proc/self/mounts": "/dev/nvme0n1 / xfs rw,noatime 0 0",
    "proc/stat": "cpu  5000 0 1000 94000 0 0 0 2 0 0\ncpu0 1 0 0 0 0 0 0 0 0 0",
    "proc/meminfo": "MemTotal: 16000000 kB\nMemAvailable: 9000000 kB\nSwapTotal: 1000 kB",
    "proc/interrupts": "   CPU0 CPU1 CPU2\n 24: 9 0 7 eth0\n 25: 0 0 0 idle\nLOC: 5 5 5 timer",
    "proc/irq/24/effective_affinity_list": "0",
    "proc/irq/25/effective_affinity_list": "2",
    "proc/sys/vm/swappiness": "10",
    "proc/sys/vm/overcommit_memory": "1",
    "proc/sys/net/core/rmem_max": "8388608",
    "proc/sys/net/ipv4/ip_local_port_range": "32768\t60999",
    "proc/sys/net/ipv4/ip_local_reserved_ports": "",
    "sys/kernel/mm/transparent_hugepage/enabled": "always [madvise] never",
    "sys/devices/system/clocksource/clocksource0/current_clocksource": "tsc",
    "sys/devices/system/clocksource/clocksource0/available_clocksource": "tsc hpet",
    "sys/fs/cgroup/system.slice/exchange.service/cpu.stat": "nr_periods 9\nnr_throttled 0",
    "sys/fs/cgroup/system.slice/exchange.service/memory.max": "max",
    f"{CPUS}/isolated": "2-3",
    **{f"{CPUS}/cpu{n}/cpufreq/scaling_governor": "performance" for n in CORES},
    **{f"{CPUS}/cpu{n}/topology/thread_siblings_list": f"{n % 4},{n % 4 + 4}" for n in CORES},
}


def machine_in(
    folder: Path,
    files: dict[str, str] | None = None,
    toml: str = TUNING,
    pids: dict[str, int] | None = None,
) -> Machine:
    """The machine of node 1, a FIX gateway and market data, with these files changed."""
    for path, text in (HEALTHY | (files or {})).items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text + "\n")
    config = resolved(tomllib.loads(toml), folder)
    machine = Machine(config, ("node-1", "gateway-fix", "marketdata"), root=folder)
    vars(machine)["pids"] = pids or {}
    return machine


def failures(machine: Machine, *words: str) -> dict[str, Check]:
    checks = list(examine(machine, named(words)))
    assert {check.name for check in checks} == named(words), "each check reports"
    assert all(bool(check.remedy) != check.ok and check.found for check in checks)
    return {check.name: check for check in checks if not check.ok}


def the_failure(machine: Machine, *words: str) -> str:
    """The only check that fails, as a line."""
    (check,) = failures(machine, *words).values()
    return f"{check.name}: {check.found} -> {check.remedy}"
