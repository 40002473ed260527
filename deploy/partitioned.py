"""Writes deploy/partitions, which adds further partitions to docker-compose.yml.

python -m deploy.partitioned 3    a new exchange.toml with three partitions, and its containers
python -m deploy.partitioned      only the containers, for the exchange.toml that is there
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from deploy.configuration import PATH as USUAL_PATH
from deploy.configuration import container_text, service_of, spares_targets
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.config.partitions import (
    PartitionSection,
    even_ranges,
    table_text,
    usual_ports,
)
from replicated_exchange.exchange.config.process_table import (
    MARKET_DATA,
    NODE,
    POST_TRADE,
    PROCESSES,
    RELAY,
    Process,
)
from replicated_exchange.exchange.folders.new_folder import new_config
from replicated_exchange.oms.commands.partitions import PARTITIONS_MAX

FOLDER: Final = USUAL_PATH.with_name("partitions")
_USUAL_COMPOSE: Final = USUAL_PATH.parent.with_name("docker-compose.yml")
_TOOLS: Final = USUAL_PATH.with_name("compose") / "tools.yml"
_KINDS: Final = {
    **{key: kind for kind in PROCESSES for key in (*kind.ports, *kind.optional_ports)},
    "rerequest": MARKET_DATA,
}
_INTERNAL: Final = ("node_raft", "node_client", "posttrade_web")
_HEADER: Final = """\
# Adds further partitions and their relays to docker-compose.yml. In the root of the checkout:
#
#   echo COMPOSE_FILE=docker-compose.yml:deploy/partitions/docker-compose.yml >>.env
#   docker compose up -d --build --wait
#
# All containers then read deploy/partitions/exchange.toml. `python -m deploy.partitioned` writes
# this file from that one, and replaces your changes. docs/operate/partitions.md has the steps.

x-configuration: &configuration ./deploy/partitions/exchange.toml:/etc/exchange/exchange.toml:ro

"""


def exchange_text(count: int) -> str:
    """deploy/exchange.toml with so many partitions. Raises ValueError."""
    if not 2 <= count <= PARTITIONS_MAX:
        raise ValueError(f"there can be 2 to {PARTITIONS_MAX} partitions, not {count}")
    config = new_config(with_pages=True)
    ranges = even_ranges([each.symbol for each in config.instruments], count)
    tables = (_table(config, *each) for each in enumerate(ranges))
    return container_text() + "".join(map(table_text, tables))


def _table(of_home: Config, number: int, symbols: str) -> PartitionSection:
    """Each process is at the host of its service, and there are two relays."""
    ports = dict(usual_ports(of_home.addresses, number))
    ports["relay"] *= 2

    def placed(key: str, place: int, address: Address) -> Address:
        service = service_of(Process(_KINDS[key], place, "", {}))
        return Address(replace(of_home, partition=number).flat_name(service), address.port)

    for key in ports.keys() & _KINDS.keys():
        if isinstance(value := ports[key], Address):
            ports[key] = placed(key, 1, value)
        else:
            ports[key] = tuple(placed(key, *each) for each in enumerate(value, 1))
    return PartitionSection(number, symbols, addresses=tuple(ports.items()))


def compose_text(config: Config) -> str:
    """The services of all processes that docker-compose.yml lacks."""
    usual = _USUAL_COMPOSE.read_text()
    anchors = usual[usual.index("x-process:") : usual.index("services:")]
    names = [*re.findall(r"(?m)^  ([\w-]+):.*\n    <<: ", usual), "traders"]
    added = {
        name: (each, process)
        for each in config.all_partitions()
        for process in each.processes()
        if (name := each.flat_name(service_of(process))) not in names
    }
    own = [name for name, (_, process) in added.items() if _data_volume(name, process) == name]
    archives = [_archive_of(each) for each in config.all_partitions()[1:]]
    archives = [each for each in archives if each]
    included = re.findall(r"(?m)^ +- [\w-]+:(/volumes/\S+)", _TOOLS.read_text())
    included += [f"/volumes/{name}" for name in own]
    lines = [
        "services:",
        "  certificates:",
        *_mounts(*(f"{n}-tls:/tls/{each.flat_name(one.name)}" for n, (each, one) in added.items())),
        "",
        *(f"  {name}: {{volumes: [*configuration]}}" for name in names if name != "cli"),
        *(line for name, found in added.items() for line in _service(name, *found)),
        "",
        "  cli:",
        "    environment:",
        '      EXCHANGE_BACKUP_INCLUDE: "' + ":\\\n        ".join(included) + '"',
        *_mounts(*archives, *(f"{name}:/volumes/{name}" for name in own)),
        "",
        "  prometheus:",
        "    volumes:",
        "      - ./deploy/partitions/targets.json:/etc/prometheus/targets/containers.json:ro",
        "",
        "volumes:",
        *(f"  {each.partition(':')[0]}:" for each in (*own, *archives)),
        *(f"  {name}-tls:" for name in added),
    ]
    return _HEADER + anchors + "".join(f"{line}\n" for line in lines)


def _data_volume(service: str, process: Process) -> str:
    """The post-trade processes share the data folder of `cli`, whose commands open their files."""
    return "posttrade" if process.kind is POST_TRADE and not process.is_spare else service


def _archive_of(config: Config) -> str:
    folder = config.archive.folder
    return f"{config.flat_name('archive')}:{folder}" if folder else ""


def _mounts(*mounts: str) -> list[str]:
    return [
        "    volumes:",
        "      - *configuration",
        *(f"      - {each}" for each in mounts if each),
    ]


def _service(name: str, config: Config, process: Process) -> Iterator[str]:
    words = ["run", *process.verb, "--partition", str(config.partition)]
    anchor = "node" if process.kind is NODE else "process"
    yield from ("", f"  {name}:", f"    <<: *{anchor}", f"    command: {json.dumps(words)}")
    if process.kind is POST_TRADE:
        nodes = (config.flat_name(service_of(each)) for each in config.processes(NODE))
        yield f"    depends_on: [{', '.join(nodes)}]"
        yield '    environment: {PGPASSWORD: "${POSTGRES_PASSWORD:-password}"}'
    yield from _mounts(
        f"{_data_volume(name, process)}:/data",
        f"{name}-tls:/etc/exchange/tls:ro",
        _archive_of(config) if process.kind is POST_TRADE else "",
    )
    ports = [
        f"{at.port}:{at.port}" for key, at in process.addresses.items() if key not in _INTERNAL
    ]
    if process.kind is MARKET_DATA:
        port = config.addresses.rerequest[process.number - 1].port
        ports.append(f"{port}:{port}/udp")
    if process.kind is not RELAY:  # the two have the same port, which only monitoring uses
        yield f"    ports: {json.dumps([f'127.0.0.1:{each}' for each in ports])}"


def write(folder: Path, count: int | None) -> None:
    """Without a count, exchange.toml stays. Raises ConfigError, OSError and ValueError."""
    path = folder / USUAL_PATH.name
    if count is not None:
        folder.mkdir(exist_ok=True)
        write_file(path, exchange_text(count).encode())
    write_file(folder / _USUAL_COMPOSE.name, compose_text(load(path)).encode())
    write_file(folder / "targets.json", spares_targets(path).encode())


if __name__ == "__main__":
    try:
        write(FOLDER, int(sys.argv[1]) if sys.argv[1:] else None)
    except (ConfigError, OSError, ValueError) as error:
        sys.exit(f"{FOLDER} is not complete: {error}")
