"""Certificates for containers: each process's folder gets only its own keys.

python -m exchange.container_certificates FOLDER

FOLDER contains a folder for each process of exchange.toml that runs in a container (`node-1`,
`gateway-fix` ...), mounted as tls.certificates, and `authority` for the development authority.
Nodes also get the operator's pair, because operators run their commands there. Existing files are
kept, so a second run changes nothing.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from typing import Final

from cluster.access import OPERATOR
from exchange.certificates import Issued, issue, load_authority, make_authority, save
from exchange.config.file import Config, load
from exchange.config.process_table import NODE
from exchange.config.settings import AUTHORITY, certificate_names

AUTHORITY_FOLDER: Final = "authority"
_KEY_MODE: Final = 0o640
"""Root owns the keys; the group of the processes can only read them."""


def fill(config: Config, folder: Path) -> list[Path]:
    """Make the certificates that are missing, and return them. Raises OSError, and ValueError for a
    folder that belongs to no process."""
    authority_folder = folder / AUTHORITY_FOLDER
    if not (authority_folder / AUTHORITY).exists():
        _save(make_authority(), authority_folder, Path(AUTHORITY).stem)
    authority = load_authority(authority_folder)
    names = certificate_names(config)
    nodes = {node.name for node in config.processes(NODE)}
    made = []
    for own in sorted(folder.iterdir()):
        if own == authority_folder:
            continue
        if own.name not in names:
            raise ValueError(f"{own} is not the name of a process: {', '.join(names)}")
        shutil.copyfile(authority_folder / AUTHORITY, own / AUTHORITY)
        for name in (names[own.name], *((names[OPERATOR],) if own.name in nodes else ())):
            certificate = own / f"{name}.pem"
            if not certificate.exists():
                _save(issue(authority, name), own, name)
                made.append(certificate)
    return made


def _save(issued: Issued, folder: Path, name: str) -> None:
    # A run that was interrupted leaves a key without its certificate.
    (folder / f"{name}.key").unlink(missing_ok=True)
    save(issued, folder, name, _KEY_MODE)


if __name__ == "__main__":
    try:
        for path in fill(load(None), Path(sys.argv[1])):
            print(f"made {path}")
    except (OSError, ValueError) as error:
        sys.exit(f"no certificates: {error}")
