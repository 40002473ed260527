"""Certificates for containers: each process's folder gets only its own keys.

python -m replicated_exchange.exchange.container_certificates FOLDER

FOLDER contains a folder for each process of exchange.toml that runs in a container (`node-1`,
`p1-relay` ...), mounted as tls.certificates, and `authority` for the development authority.
Nodes also get the operator's pair, because operators run their commands there. Existing files are
kept, so a second run changes nothing.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.members.access import OPERATOR
from replicated_exchange.cluster.server.small_files import is_missing_or_empty, write_file
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.config.settings import AUTHORITY, certificate_names
from replicated_exchange.exchange.folders.certificates import (
    Issued,
    issue,
    load_authority,
    make_authority,
    save,
)

AUTHORITY_FOLDER: Final = "authority"
_KEY_MODE: Final = 0o640
"""Root owns the keys; the group of the processes can only read them."""


def fill(config: Config, folder: Path) -> list[Path]:
    """Make the certificates that are missing, and return them. Raises OSError, and ValueError for a
    folder that belongs to no process."""
    authority_folder = folder / AUTHORITY_FOLDER
    is_new_authority = _lacks_pair(authority_folder, Path(AUTHORITY).stem)
    if is_new_authority:
        _save(make_authority(), authority_folder, Path(AUTHORITY).stem)
    authority = load_authority(authority_folder)
    names = certificate_names(config)
    nodes = set[str]()
    for each in config.all_partitions():
        names |= {each.flat_name(one.name): one.name_in_certificate for one in each.processes()}
        nodes |= {each.flat_name(node.name) for node in each.processes(NODE)}
    made = []
    for own in sorted(folder.iterdir()):
        if own == authority_folder:
            continue
        if own.name not in names:
            raise ValueError(f"{own} is not the name of a process: {', '.join(names)}")
        for name in (names[own.name], *((names[OPERATOR],) if own.name in nodes else ())):
            if is_new_authority or _lacks_pair(own, name):
                _save(issue(authority, name), own, name)
                made.append(own / f"{name}.pem")
        write_file(own / AUTHORITY, (authority_folder / AUTHORITY).read_bytes(), 0o644)
    return made


def _pair(folder: Path, name: str) -> tuple[Path, Path]:
    return folder / f"{name}.pem", folder / f"{name}.key"


def _lacks_pair(folder: Path, name: str) -> bool:
    return any(map(is_missing_or_empty, _pair(folder, name)))


def _save(issued: Issued, folder: Path, name: str) -> None:
    for rest in _pair(folder, name):  # of a run that was interrupted
        rest.unlink(missing_ok=True)
    save(issued, folder, name, _KEY_MODE)


if __name__ == "__main__":
    try:
        for path in fill(load(None), Path(sys.argv[1])):
            print(f"made {path}")
    except (OSError, ValueError) as error:
        sys.exit(f"no certificates: {error}")
