"""Completes the folder tls/ of `exchange init --tls` for the configuration of the AWS module.

    python deploy/aws/certificates.py venue/aws.toml

It signs a certificate for each process that has none, replaces the one that members see by one for
the addresses and host names in the file, and creates the keys of logins and second factors.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import MEMBERS, WEB_LOGINS_KEY, certificate_names
from replicated_exchange.exchange.folders.certificates import (
    add_certificate,
    issue,
    load_authority,
    save,
)
from replicated_exchange.gateway.http.tokens import read_or_make_key

PAGE_KEYS = (WEB_LOGINS_KEY, "web-factors.key", "operations-factors.key")


def complete(path: Path) -> Iterator[Path]:
    """Yield each file when it is written. Raises ConfigError, OSError."""
    config = load(path)
    folder = config.tls.certificates
    authority = load_authority(folder)
    for name in certificate_names(config).values():
        if not (folder / f"{name}.pem").exists():
            yield add_certificate(folder, name)
    served = (each for each in config.processes() if each.kind.listener)
    hosts = [*config.addresses.monitoring_hosts, *sorted({each.http.host for each in served})]
    members = issue(authority, "localhost", serves_members=True, hosts=hosts)
    for suffix in ("pem", "key"):
        (folder / f"{MEMBERS}.{suffix}").unlink(missing_ok=True)
    save(members, folder, MEMBERS)
    yield folder / f"{MEMBERS}.pem"
    for name in PAGE_KEYS:
        if not (key := folder / name).exists():
            read_or_make_key(key)
            yield key


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        for written in complete(Path(sys.argv[1])):
            print(f"wrote {written}")
    except (ConfigError, OSError) as error:
        sys.exit(str(error))
