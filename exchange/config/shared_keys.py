"""The keys of exchange.toml in which the files of two sites must agree, as digests.

Every key counts unless it is listed here, so a new key is compared from its first day. Of an
address or a local path only its presence counts, because that enables a port or a part.
"""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias
from urllib.parse import urlsplit

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import CSV_LISTS, LISTS, TABLES, Config
from replicated_exchange.exchange.config.keys import keys_of
from replicated_exchange.exchange.config.process_table import NODE, PROCESSES, WEB, WITNESS

Digests: TypeAlias = dict[str, str]

_LOCAL_TABLES: Final = ("addresses", "cluster", "sites", "tls", "trace", "tuning")
"""They describe machines, or the nodes compare them with the log."""
_LOCAL_KEYS: Final = frozenset(
    {
        "access_log.max_bytes",
        "archive.s3_access_key",
        "archive.s3_credentials",
        "kyc.mirrors",
        "login.page_urls",
        "marketdata.receive_buffer_bytes",
        "marketdata.rerequest_networks",
        "marketdata.ttl",
        "operations.public_url",
        "operations.trusted_proxies",
        "web.drain_s",
        "web.optional_gateways",
        "web.public_url",
        "web.removed_gateways",
        "web.trusted_proxies",
    }
)
_CLIENTS: Final = tuple(dict.fromkeys(kind.clients for kind in PROCESSES if kind.clients))
_APPLIED: Final = (
    "fees",
    "protection",
    "risk",
    "clearing",
    "kyc",
    "signup",
    "routing",
    "venues",
    "operators",
)
"""They take effect through the log, without a restart."""
_MEMBER: Final = "member"
_ARCHIVE: Final = "archive.folder"
_OWN_ARCHIVE: Final = "has its own archive"


def with_present_clients(started: Config) -> Config:
    """The configuration of a process with those parts that its file has now and that need no
    restart. Raises ConfigError."""
    if started.source is None:
        return started
    now, names = started.reloaded(), (*_CLIENTS, "partitions", "whole", *CSV_LISTS, *_APPLIED)
    return dataclasses.replace(started, **{name: getattr(now, name) for name in names})


def with_present_gateways(started: Config) -> Config:
    """The configuration of a process with the web gateways that its file has now. Raises
    ConfigError."""
    now = started.reloaded()
    ports = {key: getattr(now.addresses, key) for key in WEB.ports}
    return dataclasses.replace(
        started,
        addresses=dataclasses.replace(started.addresses, **ports),
        web=dataclasses.replace(
            started.web,
            removed_gateways=now.web.removed_gateways,
            optional_gateways=now.web.optional_gateways,
        ),
    )


def digests_of(config: Config, *, has_own_archive: bool) -> Digests:
    """By key. The folder of the archive is a local path only if each site has its own."""
    found = {key: _digest(key, value) for key, value in _values(config)}
    found |= {f"{name}.{who}": _MEMBER for name in _listed() for who in config.by_name(name)}
    return found | ({_OWN_ARCHIVE: ""} if has_own_archive else {})


def start_digests(config: Config) -> Digests:
    """By key, the settings that a process reads only when it starts."""
    tables = (name for name in TABLES if name not in _APPLIED)
    sections = {"": config, **{f"{name}.": getattr(config, name) for name in tables}}
    sections |= {f"rate_classes.{each.name}.": each for each in config.rate_classes}
    values = {
        place + name: getattr(section, name)
        for place, section in sections.items()
        for name in keys_of(type(section))
    }
    return {
        key: _digest(key, str(value) if key.startswith("addresses.") else value)
        for key, value in values.items()
    }


def differing_keys(ours: Mapping[str, str], theirs: Mapping[str, str]) -> list[str]:
    """A member that only one file has counts once. A key that only one release knows does not."""
    both = ours.keys() & theirs.keys()
    members = {key for key, digest in {**ours, **theirs}.items() if digest == _MEMBER}
    compared = (both | members) - ({_ARCHIVE} if _OWN_ARCHIVE in both else set())
    return sorted(key for key in compared if ours.get(key) != theirs.get(key))


def _listed() -> list[str]:
    return [name for name in LISTS if name not in CSV_LISTS]


def _values(config: Config) -> Iterator[tuple[str, Any]]:
    for kind in (kind for kind in PROCESSES if kind not in (NODE, WITNESS)):
        for port in (kind.ports[0], *kind.optional_ports):
            count = len(config.addresses_of(port))
            # Each site adds and removes its own web gateways.
            yield f"addresses.{port}", min(count, 1) if kind is WEB else count
    sections = {name: getattr(config, name) for name in TABLES if name not in _LOCAL_TABLES}
    for name in _listed():
        sections |= {f"{name}.{who}": each for who, each in config.by_name(name).items()}
    for place, section in sections.items():
        for name in keys_of(type(section)):
            key, value = f"{place}.{name}", getattr(section, name)
            if key == _ARCHIVE:
                yield key, str(value)
            elif key not in _LOCAL_KEYS:
                yield key, value
    for table in ("web", "operations") if config.login.passkeys else ():
        # A passkey works only at the host for which it was made.
        yield f"{table}.public_url", urlsplit(getattr(config, table).public_url).hostname
    for name in CSV_LISTS:  # there may be 100,000, and the nodes name each that differs
        yield name, sorted(map(repr, getattr(config, name)))


def _digest(key: str, value: Any) -> str:
    """That of a secret is too short to confirm a guess."""
    is_secret = "password" in key.rpartition(".")[2] or key == "store.postgres"
    text = f"{key} {_plain(value)!r}"
    return hashlib.blake2b(text.encode(), digest_size=2 if is_secret else 8).hexdigest()


def _plain(value: Any) -> Any:
    if isinstance(value, Path | Address):
        return "set"
    if isinstance(value, frozenset) or (type(value) is tuple and {*map(type, value)} == {str}):
        return sorted(map(repr, value))
    return [*map(_plain, value)] if isinstance(value, tuple) else value
