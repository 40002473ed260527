"""Writes deploy/exchange.toml: the file of `exchange init`, with the addresses of the containers.
Also writes deploy/monitoring: the files of `exchange cluster monitoring` for these addresses.

python -m deploy.configuration
"""

from __future__ import annotations

from pathlib import Path, PurePath
from typing import Any, Final

from cluster.server.small_files import write_file
from exchange.config.file import load
from exchange.config.keys import toml_text
from exchange.config.process_table import NODE
from exchange.config.text import default_text
from exchange.monitoring.files import File, Setup, files, watched
from exchange.new_folder import RETENTIONS, WITH_ARCHIVE, new_config

PATH: Final = Path(__file__).with_name("exchange.toml")
MONITORING: Final = PATH.with_name("monitoring")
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


def container_text() -> str:
    """The content of the file. Each process has the host name of its service."""
    config = new_config(with_pages=True, with_prices=True)
    addresses: dict[str, list[str]] = {}
    for process in config.processes():
        host = f"node{process.number}" if process.kind is NODE else process.kind.name
        for key, address in process.addresses.items():
            addresses.setdefault(key, []).append(f"{host}:{address.port}")
    addresses["rerequest"] = [f"marketdata:{config.addresses.rerequest[0].port}"]
    values = _VALUES | {
        f"addresses.{key}": hosts if len(hosts) > 1 else hosts[0]
        for key, hosts in addresses.items()
    }
    changes = {key: toml_text(value) for key, value in values.items()}
    return _HEADER + default_text(changes=changes, config=config)


def monitoring_files() -> list[File]:
    """The content of deploy/monitoring."""
    setup = Setup("containers", PurePath("/etc/exchange"), "prometheus:9090", "alertmanager:9093")
    return list(files(watched(load(PATH)), setup))


if __name__ == "__main__":
    write_file(PATH, container_text().encode())
    for file in monitoring_files():
        (MONITORING / file.path).parent.mkdir(parents=True, exist_ok=True)
        write_file(MONITORING / file.path, file.text.encode())
