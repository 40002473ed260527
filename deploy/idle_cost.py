"""Measures the CPU time and memory that the running containers of a Compose project use.

python deploy/idle_cost.py [SECONDS]

The figures come from each container's cgroup, so they include its health checks, and other load on
the host changes them less than it changes wall time. They exclude the Docker engine itself.
"""

from __future__ import annotations

import subprocess
import sys
import time
from pathlib import Path
from typing import Final

CORES_MAX: Final = 0.1
_CGROUPS: Final = Path("/sys/fs/cgroup")
_FORMAT: Final = '{{index .Config.Labels "com.docker.compose.service"}} {{.State.Pid}}'


def _output(*line: str) -> str:
    return subprocess.run(line, check=True, stdout=subprocess.PIPE, text=True).stdout


def running_services() -> dict[str, int]:
    """The first process of each running container, by service."""
    has_plugin = subprocess.run(["docker", "compose", "version"], capture_output=True, check=False)
    compose = ("docker", "compose") if has_plugin.returncode == 0 else ("docker-compose",)
    ids = _output(*compose, "ps", "--quiet").split()
    rows = _output("docker", "inspect", "--format", _FORMAT, *ids).splitlines() if ids else []
    return {name: int(pid) for name, pid in map(str.split, sorted(rows)) if int(pid)}


def _read(pid: int, controller: str, name_in_v1: str, name_in_v2: str) -> list[str]:
    """The words of a file in the cgroup of a process."""
    rows = [line.split(":", 2) for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines()]
    for _, controllers, path in rows:
        if controller in controllers.split(","):
            return (_CGROUPS / controllers / path.lstrip("/") / name_in_v1).read_text().split()
    return (_CGROUPS / rows[-1][2].lstrip("/") / name_in_v2).read_text().split()


def cpu_s(pid: int) -> float:
    """The CPU time of a container so far."""
    words = _read(pid, "cpuacct", "cpuacct.usage", "cpu.stat")
    if "usage_usec" in words:
        return int(words[words.index("usage_usec") + 1]) / 1e6
    return int(words[0]) / 1e9


def memory_mib(pid: int) -> float:
    """The memory of a container, without the cache of files."""
    words = _read(pid, "memory", "memory.stat", "memory.stat")
    return int(words[words.index("anon" if "anon" in words else "total_rss") + 1]) / 2**20


def main(seconds: float) -> int:
    """Print a table. Returns 1 if the containers together exceed CORES_MAX."""
    if not (services := running_services()):
        sys.exit(
            "no container of this project is running: start the containers with `docker compose up "
            "-d`"
        )
    begun_s, before = time.monotonic(), {name: cpu_s(pid) for name, pid in services.items()}
    time.sleep(seconds)
    passed_s = time.monotonic() - begun_s
    cores = {name: (cpu_s(pid) - before[name]) / passed_s for name, pid in services.items()}
    memory = {name: memory_mib(pid) for name, pid in services.items()}
    cores["all"], memory["all"] = sum(cores.values()), sum(memory.values())
    print(f"{'service':<20} % of a core   MiB")
    for name, share in cores.items():
        print(f"{name:<20} {100 * share:>11.2f} {memory[name]:>5.0f}")
    return int(cores["all"] > CORES_MAX)


if __name__ == "__main__":
    sys.exit(main(float(sys.argv[1]) if sys.argv[1:] else 60.0))
