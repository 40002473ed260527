"""Two sites and a witness in network namespaces, with a slow link between the sites.

    east 10.78.0.1 ═══ 15 ms each way ═══ west 10.78.0.2
         ╚═══ witness 10.78.0.3 ═══════════╝      and this process, 10.78.0.100, reaches all

Each namespace has one TUN interface, and a process of this module routes the IP packets between
them. It delays them itself, because not every kernel has netem, and drops those of a cut link.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import heapq
import json
import os
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import count
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.exchange.config.file import FILE_NAME, Config, load
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.local import COMMON_CHANGES, WITH_POST_TRADE, SeparateExchange
from replicated_exchange.harness.machines import (
    CLONE_NEWNET,
    NoMachines,
    call_libc,
    missing,
    namespace_of_this_thread,
)

HOSTS: Final = {
    "east": "10.78.0.1",
    "west": "10.78.0.2",
    "witness": "10.78.0.3",
    "members": "10.78.0.100",
}
ONE_WAY_S: Final = 0.015
_TUNSETIFF: Final = 0x400454CA
_TUN_WITHOUT_HEADER: Final = 0x1001
_PACKET_BYTES_MAX: Final = 65_535


class Network:
    """The namespaces; made by `network()`."""

    def __init__(self, namespaces: dict[str, int], router: subprocess.Popen[bytes]) -> None:
        self._namespaces, self._router = namespaces, router

    def line(self, place: str, line: Sequence[str]) -> list[str]:
        """The command line that runs `line` at a place; the process keeps its pid."""
        return ["nsenter", f"--net=/proc/{os.getpid()}/fd/{self._namespaces[place]}", *line]

    def cut(self, *links: tuple[str, str]) -> None:
        """Drop all packets between these pairs of places and no others, also those in flight."""
        assert self._router.stdin is not None
        assert self._router.stdout is not None
        self._router.stdin.write(json.dumps(links).encode() + b"\n")
        self._router.stdout.readline()


@contextlib.contextmanager
def network() -> Iterator[Network]:
    """The calling thread is at the place "members" until the end. Raises NoMachines."""
    if (problem := missing()) is not None:
        raise NoMachines(problem)
    with contextlib.ExitStack() as stack:
        home = namespace_of_this_thread()
        stack.callback(os.close, home)
        stack.callback(call_libc, "setns", home, CLONE_NEWNET)
        namespaces, interfaces = {}, []
        for place, host in HOSTS.items():
            call_libc("unshare", CLONE_NEWNET)
            namespaces[place] = namespace_of_this_thread()
            stack.callback(os.close, namespaces[place])
            interfaces.append(_interface(host))
            stack.callback(os.close, interfaces[-1])
        line = [*run_module("replicated_exchange.harness.two_sites"), *map(str, interfaces)]
        pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        router = stack.enter_context(
            subprocess.Popen(line, bufsize=0, pass_fds=interfaces, **pipes)
        )
        yield Network(namespaces, router)


def _interface(host: str) -> int:
    try:
        tun = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        fcntl.ioctl(
            tun,
            _TUNSETIFF,
            b"wan".ljust(16, b"\0") + _TUN_WITHOUT_HEADER.to_bytes(2, sys.byteorder),
        )
        for words in ("link set lo up", f"address add {host}/24 dev wan", "link set wan up"):
            subprocess.run(["ip", *words.split()], check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise NoMachines(f"no TUN interface: {error}") from error
    return tun


def _route(interfaces: Sequence[int]) -> None:
    """Forward packets until stdin ends. Each line there replaces the list of cut links."""
    place_of = dict(zip(interfaces, HOSTS, strict=True))
    by_address = {socket.inet_aton(HOSTS[place]): tun for tun, place in place_of.items()}
    cut: list[set[str]] = []
    in_flight: list[tuple[float, int, set[str], int, bytes]] = []
    numbers = count()
    while True:
        wait_s = max(in_flight[0][0] - time.monotonic(), 0.0) if in_flight else None
        for ready in select.select([0, *interfaces], [], [], wait_s)[0]:
            data = os.read(ready, _PACKET_BYTES_MAX)
            if ready == 0:
                if not data:
                    return
                cut = [set(link) for link in json.loads(data)]
                os.write(1, b"\n")
            elif (target := by_address.get(data[16:20])) is not None:
                link = {place_of[ready], place_of[target]}
                due_s = time.monotonic() + (0.0 if "members" in link else ONE_WAY_S)
                heapq.heappush(in_flight, (due_s, next(numbers), link, target, data))
        while in_flight and in_flight[0][0] <= time.monotonic():
            _, _, link, target, data = heapq.heappop(in_flight)
            if link not in cut:
                os.write(target, data)


class Place(SeparateExchange):
    """The processes of one site, or the witness."""

    def __init__(self, name: str, config: Config, net: Network) -> None:
        super().__init__(config)
        self.name, self._net = name, net
        self.names = [name] if name == "witness" else [p.name for p in config.local_processes()]

    def command_line(self, name: str) -> list[str]:
        return self._net.line(self.name, super().command_line(name))

    async def spawn_all(self) -> None:
        for name in self.names:
            await self.spawn(name)

    async def destroy(self) -> None:
        """Kill all processes at once."""
        running = [name for name in self.names if self.pid(name) is not None]
        for name in running:
            self.signal(name, signal.SIGKILL)
        await asyncio.gather(*map(self.gone, running))

    async def verb(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a verb of `exchange` at this place."""
        line = [*run_module("replicated_exchange"), *words, "--config", str(self.config.source)]
        child = await asyncio.create_subprocess_exec(
            *self._net.line(self.name, line),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        out, err = await child.communicate()
        return subprocess.CompletedProcess(words, await child.wait(), out.decode(), err.decode())


def write_site_folders(
    folder: Path,
    hosts: dict[str, str],
    changes: dict[str, str],
    base_port: int = 0,
    more: str = "",
    *,
    tls: bool = True,
) -> dict[str, Config]:
    """Write an exchange.toml for each site and for the witness, with TLS and roles by default. In
    `changes`, THIS-SITE stands for the host of each."""
    sites = [name for name in hosts if name not in ("witness", "members")]
    at_nodes = [hosts[site] for site in sites for _ in range(3)]
    common = COMMON_CHANGES | WITH_POST_TRADE | changes
    for key, port in (("node_raft", 7000), ("node_client", 7100), ("node_http", 7200)):
        addresses = [f"{host}:{port + node}" for node, host in enumerate(at_nodes, 1)]
        common[f"addresses.{key}"] = toml_text(addresses)
    common |= {
        "addresses.witness": toml_text(f"{hosts['witness']}:7300"),
        "addresses.witness_http": toml_text(f"{hosts['witness']}:7301"),
        "addresses.fix": '["THIS-SITE:9001"]',
        "addresses.fix_http": '["THIS-SITE:9201"]',
        "sites.of_nodes": toml_text([site for site in sites for _ in range(3)]),
        "sites.here": '"east"',
        "allow_plaintext_on_network": "true",  # for the members, who have no certificates here
    }
    text = write_exchange_folder(folder, base_port, common, tls=tls, more=more).read_text()
    configs = {}
    for name in (*sites, "witness"):
        here = f'here = "{name if name in sites else ""}"'
        (folder / name).mkdir()
        if tls:
            (folder / name / "tls").symlink_to(folder / "tls")
        path = folder / name / FILE_NAME
        path.write_text(text.replace("THIS-SITE", hosts[name]).replace('here = "east"', here))
        path.chmod(0o600)
        configs[name] = load(path)
    return configs


@contextlib.asynccontextmanager
async def two_sites(
    folder: Path, net: Network, changes: dict[str, str] | None = None
) -> AsyncIterator[dict[str, Place]]:
    """Start both sites and the witness, and stop them at the end."""
    configs = write_site_folders(folder, HOSTS, changes or {})
    places = {name: Place(name, config, net) for name, config in configs.items()}
    try:
        for place in places.values():
            await place.spawn_all()
        yield places
    finally:
        await asyncio.gather(*(place.destroy() for place in places.values()))
        await asyncio.gather(*(place.stop() for place in places.values()))


if __name__ == "__main__":
    _route([int(word) for word in sys.argv[1:]])
