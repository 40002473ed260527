"""The facts that the checks read: the kernel's files, and the processes that belong here."""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, WITNESS, Process
from replicated_exchange.exchange.config.tuning import read_ranges
from replicated_exchange.exchange.machine.processes import running_pid


@dataclass(frozen=True)
class Machine:
    """One machine of an exchange."""

    config: Config
    chosen: Collection[str] = ()
    """The names of its processes; (): those that run here or have an address of this machine."""
    time_server: tuple[str, int] | None = None
    root: Path = Path("/")
    """The folder that holds proc and sys."""

    def text(self, path: str | Path) -> str | None:
        """The content of a file of the kernel; None if it is missing or unreadable."""
        try:
            return (self.root / path).read_text(errors="replace").strip()
        except OSError:
            return None

    def number(self, path: str | Path) -> int | None:
        """The same for a file with one whole number; None also for "max"."""
        text = self.text(path) or ""
        return int(text) if text.isdecimal() else None

    def numbers(self, path: str | Path) -> frozenset[int]:
        """The same for a list such as "0-2,5"; empty if there is none."""
        try:
            return read_ranges(self.text(path) or "")
        except ValueError:  # some kernels write "(null)"
            return frozenset()

    def fields(self, path: str | Path) -> dict[str, str]:
        """The second word of each line by the first, as in /proc/meminfo."""
        rows = (line.split() for line in (self.text(path) or "").splitlines())
        return {row[0].rstrip(":"): row[1] for row in rows if len(row) > 1}

    def cores_of(self, pid: str) -> frozenset[int]:
        """The cores on which a process, or "self", may run."""
        return read_ranges(self.fields(f"proc/{pid}/status").get("Cpus_allowed_list", ""))

    def control_groups(self, controller: str) -> Iterator[tuple[str, Path]]:
        """The folder of each cgroup that limits an inspected process, with that process's name."""
        seen = set()
        for name, pid in self.inspected.items():
            for line in (self.text(f"proc/{pid}/cgroup") or "").splitlines():
                _, controllers, path = line.split(":", 2)
                if controllers and controller not in controllers.split(","):
                    continue
                own = Path(path.lstrip("/"))
                for group in (own, *own.parents):
                    folder = Path("sys/fs/cgroup", controller if controllers else "", group)
                    if folder not in seen:
                        seen.add(folder)
                        yield name, folder

    @cached_property
    def pids(self) -> dict[str, int]:
        """The processes that run here, by name."""
        names = self.chosen or [each.name for each in self.config.processes()]
        return {name: pid for name in names if (pid := running_pid(self.config, name))}

    @property
    def inspected(self) -> dict[str, str]:
        """The folders in /proc whose limits count: those of the running processes, or else that of
        this command, whose limits a process from the same shell would inherit."""
        return {name: str(pid) for name, pid in self.pids.items()} or {"this shell": "self"}

    @cached_property
    def hosts(self) -> dict[str, str | OSError]:
        """The IPv4 address of each host in [addresses], or the error of its look-up."""
        processes = self.config.processes()
        names = {address.host for each in processes for address in each.addresses.values()}
        return {name: _look_up(name) for name in sorted(names)}

    @cached_property
    def processes(self) -> list[Process]:
        """The processes of this machine, whether they run or not. The other site and the witness
        have files of their own, even if they share this machine."""
        if self.chosen or not self.config.sites.of_nodes:
            return self.addressed
        site = self.config.local_processes() if self.config.sites.here else []
        own = [each for each in self.addressed if each in site or each.name in self.pids]
        return own or [each for each in self.addressed if each.kind is WITNESS]

    @cached_property
    def addressed(self) -> list[Process]:
        """The chosen processes, or else those that run here or have an address of this machine."""
        everywhere = self.config.processes()
        if self.chosen:
            return [each for each in everywhere if each.name in self.chosen]
        own = {name for name, ip in self.hosts.items() if isinstance(ip, str) and is_own(ip)}
        return [
            each
            for each in everywhere
            if each.name in self.pids or each.addresses[each.kind.ports[0]].host in own
        ]

    @property
    def nodes(self) -> list[Process]:
        """The nodes among `processes`."""
        return [each for each in self.processes if each.kind is NODE]


def _look_up(host: str) -> str | OSError:
    try:
        return socket.gethostbyname(host)
    except OSError as error:
        return error
    except UnicodeError:
        return OSError(0, "not a valid name")


def is_own(ip: str) -> bool:
    """Whether an interface of this machine has the address. Nothing is sent."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((ip, 0))
        except OSError:
            return False
    return True
