"""Writes deploy/exchange.toml: the file of `exchange init`, with the addresses of the containers.
Also writes deploy/monitoring: the files of `exchange cluster monitoring` for these addresses.
deploy/spares gets the configuration and the targets of Prometheus for the containers with spares.

python -m deploy.configuration
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path, PurePath
from typing import Any, Final

from replicated_exchange.cluster.members.access import EVERYBODY
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.config.keys import keys_of, toml_text
from replicated_exchange.exchange.config.members import DropCopySessionSection
from replicated_exchange.exchange.config.process_table import MARKET_DATA, NODE, Process
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.exchange.folders.new_folder import (
    RETENTIONS,
    SPARES,
    WITH_ARCHIVE,
    new_config,
)
from replicated_exchange.exchange.monitoring.files import File, Setup, files, watched
from replicated_exchange.marketdata.settings import LOOPBACK

PATH: Final = Path(__file__).with_name("exchange.toml")
MONITORING: Final = PATH.with_name("monitoring")
WITH_SPARES: Final = PATH.with_name("spares") / PATH.name
SPARES_TARGETS: Final = WITH_SPARES.with_name("targets.json")
_HEADER: Final = """\
# The containers of docker-compose.yml read this file. `python -m deploy.configuration` wrote it
# from the defaults of `exchange init`; change it as you need.
#
# The services reach each other by name on a network of their own. Clients come through ports that
# are published on the host's loopback only, so they may do without TLS and use the default
# passwords. The service `certificates` makes tls/ca.pem. cluster.id is empty, so the exchange
# takes the id in its volumes.
#
"""
_VALUES: Final[dict[str, Any]] = {
    **RETENTIONS,
    **WITH_ARCHIVE,
    "archive.folder": "/archive",
    "data_dir": "/data",
    "allow_plaintext_on_network": True,
    "tls.authority": "tls/ca.pem",
    "tls.roles": True,
    "addresses.bind_host": "0.0.0.0",
    # A container has one network, whose address is not known before it starts.
    "addresses.multicast_interface": "0.0.0.0",
}
_SECOND_PORTS: Final = {
    "ouch": 9102,
    "ouch_http": 9252,
    "web": 8082,
    "web_http": 8092,
    "fix_market_data": 9053,
    "fix_market_data_http": 9254,
    "operations": 8093,
}
"""Of the second process of each kind that `exchange init --spares` does not double."""


def service_of(process: Process) -> str:
    """The name of a process in the compose files, which is also its host name."""
    return f"node{process.number}" if process.kind is NODE else process.name.removesuffix("-1")


def _with_spares(config: Config) -> Config:
    """Every kind of client has two processes, and there is a drop copy."""
    kinds, at = keys_of(Addresses), config.addresses
    changes = {}
    for key, value in SPARES.items():
        name = key.removeprefix("addresses.")
        changes[name] = kinds[name].kind.value_of(key, value)
    for name, port in _SECOND_PORTS.items():
        changes[name] = (*getattr(at, name), Address(LOOPBACK, port))
    reader = DropCopySessionSection(comp_id="RISK1", sessions=(EVERYBODY,))
    return replace(config, addresses=replace(at, **changes), drop_copy_sessions=(reader,))


def container_text(*, has_spares: bool = False) -> str:
    """The content of the file. Each process has the host name of its service."""
    config = new_config(with_pages=True, with_prices=True)
    config = _with_spares(config) if has_spares else config
    addresses: dict[str, list[str]] = {}
    for process in config.processes():
        ports = {process.key_of(key): each.port for key, each in process.addresses.items()}
        if process.kind is MARKET_DATA:
            ports["rerequest"] = config.addresses.rerequest[process.number - 1].port
        for key, port in ports.items():
            addresses.setdefault(key, []).append(f"{service_of(process)}:{port}")
    values = _VALUES | {
        f"addresses.{key}": hosts if len(hosts) > 1 else hosts[0]
        for key, hosts in addresses.items()
    }
    changes = {key: toml_text(value) for key, value in values.items()}
    return _HEADER + default_text(changes=changes, config=config)


def monitoring_files(configuration: Path = PATH) -> list[File]:
    """The content of deploy/monitoring."""
    setup = Setup("containers", PurePath("/etc/exchange"), "prometheus:9090", "alertmanager:9093")
    return list(files(watched(load(configuration)), setup))


def spares_targets(configuration: Path = WITH_SPARES) -> str:
    """The content of SPARES_TARGETS, or the same for another file."""
    return next(one.text for one in monitoring_files(configuration) if "targets/" in one.path)


if __name__ == "__main__":
    write_file(PATH, container_text().encode())
    write_file(WITH_SPARES, container_text(has_spares=True).encode())
    write_file(SPARES_TARGETS, spares_targets().encode())
    for file in monitoring_files():
        (MONITORING / file.path).parent.mkdir(parents=True, exist_ok=True)
        write_file(MONITORING / file.path, file.text.encode())
