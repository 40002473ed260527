"""Finds ports and files that expose the exchange to others.

A process refuses to start while a finding is unsafe, and logs the other findings. `exchange up` and
`exchange config check` do the same for all processes. On loopback, or with
allow_plaintext_on_network = true, no finding prevents a start.

Some findings only describe a sandbox: an exchange on loopback, or sample clients on a network that
the file declares private. A start reports them as notes, so that each warning calls for action.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator
from ipaddress import IPv4Network, IPv6Network, collapse_addresses
from typing import Final, NamedTuple

from replicated_exchange.cluster.server.tls import is_open_to_others
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.file import (
    ALL_WEB_SESSIONS,
    LISTS,
    TABLES,
    Config,
    is_loopback,
)
from replicated_exchange.exchange.config.keys import keys_of
from replicated_exchange.exchange.config.process_table import (
    FIX_MARKET_DATA,
    MARKET_DATA,
    OPERATIONS,
    OPERATORS_HTTP,
    OUCH,
    Process,
)
from replicated_exchange.exchange.config.settings import clients_of, listener_tls, tls_settings
from replicated_exchange.gateway.fix.session_layer.settings import FixClientSettings
from replicated_exchange.gateway.ouch.settings import OuchUserSettings
from replicated_exchange.protocols.soupbintcp import normalized_credential

_BETWEEN_PROCESSES: Final = ("node_raft", "node_client", "witness")
_WITHOUT_ORDERS: Final = (MARKET_DATA, FIX_MARKET_DATA, OPERATIONS)
_KNOWN_PASSWORD: Final = OuchUserSettings().password
"""The default password of OUCH and GLIMPSE clients."""


class Finding(NamedTuple):
    """An exposure and its remedy, as a sentence."""

    text: str
    is_unsafe: bool = False
    """It prevents the start."""
    is_note: bool = False
    """It belongs to the kind of setup that the operator has chosen, so a start does not warn."""


class Unsafe(ConfigError):
    """The start is refused; `sentences` has all reasons and their remedies."""

    def __init__(self, reasons: list[str]) -> None:
        self.sentences = [
            "refusing to start with settings that are unsafe on a network:",
            *reasons,
            "on a network that is private to this exchange, allow_plaintext_on_network = true "
            "permits plain connections, missing and default passwords, and an exchange.toml that "
            "others can read",
        ]
        Exception.__init__(self, "\n".join(self.sentences))


class _Server(NamedTuple):
    process: Process
    key: str
    bind: Address

    def __str__(self) -> str:
        return f"addresses.{self.process.key_of(self.key)} ({self.bind})"

    @property
    def is_in_network(self) -> bool:
        return not is_loopback(self.bind.host)


def check_exposure(config: Config, processes: Collection[str] = ()) -> list[str]:
    """Warnings about the ports and files of these processes; () means all. Raises Unsafe if one of
    them must not start."""
    found = findings(config, processes)
    if reasons := [finding.text for finding in found if finding.is_unsafe]:
        raise Unsafe(reasons)
    return [finding.text for finding in found]


def exposure_notes(config: Config, processes: Collection[str] = ()) -> list[str]:
    """The sentences of `check_exposure` that a start reports as notes."""
    return [finding.text for finding in findings(config, processes) if finding.is_note]


def findings(config: Config, processes: Collection[str] = ()) -> list[Finding]:
    """All exposures of the ports and files of these processes; () means all."""
    everything = [
        _Server(process, key, config.bind_of(process, key))
        for process in config.processes()
        for key in process.addresses
    ]
    servers = [each for each in everything if not processes or each.process.name in processes]
    found = [
        *_between_processes(config, everything, servers),
        *(finding for server in servers for finding in _at_client_port(config, server)),
        *_at_other_ports(config, servers),
        *_to_kafka(config, servers),
        *_to_venues(config, servers),
        *_in_files(config, servers),
    ]
    if config.allow_plaintext_on_network:
        return [each._replace(is_unsafe=False) for each in found]
    return found


def _named(servers: list[_Server]) -> str:
    """Each key once, with its first address."""
    first = {server.process.key_of(server.key): server for server in reversed(servers)}
    return ", ".join(map(str, reversed(first.values())))


def _between_processes(
    config: Config, everything: list[_Server], servers: list[_Server]
) -> Iterator[Finding]:
    """Every process uses the ports of the nodes, so these findings concern all processes."""
    between = [each for each in everything if each.key in _BETWEEN_PROCESSES]
    in_network = [each for each in between if each.is_in_network]
    has_nodes = any(each in between for each in servers)
    if config.tls.authority is None and in_network:
        yield Finding(
            f"the nodes use no TLS on {_named(in_network)}: anyone who reaches these ports can "
            "enter orders for any session and halt the market. Set tls.authority (exchange init "
            "--tls creates certificates)",
            is_unsafe=True,
        )
    elif config.tls.authority is None and has_nodes:
        yield Finding(
            "the nodes use no TLS: any user of this machine can enter orders for any session and "
            "halt the market. exchange init --tls creates an exchange with certificates",
            is_note=True,
        )
    elif has_nodes and not config.tls.roles:
        yield Finding(
            "tls.roles is false: every client certificate, including that of market data, can "
            "enter orders for all sessions and halt the market; set it to true on all nodes"
        )


def _at_client_port(config: Config, server: _Server) -> Iterator[Finding]:
    """Find settings that let others read the traffic of members, or log on in their name."""
    kind = server.process.kind
    if not kind.listener or server.key not in (kind.ports[0], *kind.optional_ports):
        return
    tls = listener_tls(config, kind)
    if server.is_in_network and tls is None:
        crossing = "passwords" if kind in _WITHOUT_ORDERS else "passwords and orders"
        yield Finding(
            f"{crossing} cross the network unencrypted on {server}: set "
            f"{kind.listener}certificate and {kind.listener}key",
            is_unsafe=True,
            is_note=config.allow_plaintext_on_network,
        )
    if not server.is_in_network and config.tls.authority is None:
        return  # without TLS at the nodes, local users need no password anyway
    clients = clients_of(config, server.process)
    hashed_by = (
        "exchange config hash-password --ouch" if kind is OUCH else "exchange config hash-password"
    )
    open_to_all = [name for name, client in clients.items() if not _has_proof(client)]
    has_certificates = tls is not None and tls.client_authority is not None
    published = [name for name, client in clients.items() if _has_known_password(client)]
    if open_to_all and not has_certificates:
        published = [name for name in published if name not in open_to_all]
        yield Finding(
            f"anyone who reaches {server} can log on as {several(open_to_all)}: the password is "
            f"missing or the default. Set {kind.clients}.password_hash ({hashed_by})"
            + (
                "" if kind is OUCH else f" or allowed_addresses, or {kind.listener}client_authority"
            ),
            is_unsafe=server.is_in_network,
            is_note=server.is_in_network and config.allow_plaintext_on_network,
        )
    elif open_to_all and len(clients) > 1:
        yield Finding(
            f"any client with a certificate can log on as {several(open_to_all)} on {server}: set "
            f"{kind.clients}.certificate_name"
        )
    if published and server.is_in_network:
        yield Finding(
            f"{server} accepts the default password, which the manual publishes, for "
            f"{several(published)}: set {kind.clients}.password_hash ({hashed_by})",
            is_unsafe=True,
        )
    in_clear = [name for name, client in clients.items() if _has_password_in_clear(client)]
    if in_clear and server.is_in_network:
        yield Finding(
            f"{kind.clients}.password is stored as plain text for {several(in_clear)}: use "
            f"password_hash ({hashed_by})"
        )


def _has_proof(client: FixClientSettings | OuchUserSettings) -> bool:
    """Whether a client needs more than its name and any valid certificate."""
    proofs = (
        client.password_hash,
        _excludes_anybody(client.allowed_addresses),
        client.certificate_name,
    )
    return any(proofs) or _has_password_in_clear(client)


def _has_password_in_clear(client: FixClientSettings | OuchUserSettings) -> bool:
    return client.password_hash is None and bool(client.password) and not _is_known(client.password)


def _has_known_password(client: FixClientSettings | OuchUserSettings) -> bool:
    return client.password_hash is None and _is_known(client.password)


def _is_known(password: str) -> bool:
    """Whether it is the default password, as SoupBinTCP compares."""
    return normalized_credential(password) == normalized_credential(_KNOWN_PASSWORD)


def _excludes_anybody(allowed: Collection[IPv4Network | IPv6Network]) -> bool:
    """Whether a list of allowed addresses is set, and does not amount to all of IPv4 or IPv6."""
    of_4 = collapse_addresses(each for each in allowed if isinstance(each, IPv4Network))
    of_6 = collapse_addresses(each for each in allowed if isinstance(each, IPv6Network))
    return (
        bool(allowed)
        and all(each.prefixlen for each in of_4)
        and all(each.prefixlen for each in of_6)
    )


def _at_other_ports(config: Config, servers: list[_Server]) -> Iterator[Finding]:
    """Find settings that expose the reports of others, the books, or the pages for operators."""
    has_drop_copy = any(server.key == "drop_copy" for server in servers)
    for reader in config.drop_copy_sessions if has_drop_copy else ():
        # If both were forgotten, a broker sees the orders of its competitors.
        if reader.names_nothing:
            yield Finding(
                f"drop_copy_sessions.{reader.comp_id}.sessions is empty, so it reads the "
                'reports of all firms; list the sessions, or write ["*"] if that is intended'
            )
        has_customers = config.signup.is_enabled and config.signup.firm in reader.firms
        if has_customers and ALL_WEB_SESSIONS not in reader.sessions:
            yield Finding(
                f"drop_copy_sessions.{reader.comp_id}.firms has only the accounts in this file, so "
                f'it lacks the customers who sign up at {config.signup.firm}: sessions = ["web-*"] '
                "adds the web orders of all accounts"
            )
    for_web = _named([one for one in servers if one.key == "posttrade_web" and one.is_in_network])
    if for_web and config.tls.authority is None:
        yield Finding(
            f"the records and secrets of web users cross the network unencrypted on {for_web}: "
            "set tls.authority (exchange init --tls creates certificates)",
            is_unsafe=True,
        )
    keys = config.marketdata
    is_known = keys.glimpse_password_hash is None and _is_known(keys.glimpse_password)
    for server in servers:
        if server.key in ("glimpse", "itch") and server.is_in_network and is_known:
            yield Finding(
                f"{server} accepts the default password, which the manual publishes: set "
                "marketdata.glimpse_password_hash (exchange config hash-password --ouch)",
                is_unsafe=True,
                is_note=config.allow_plaintext_on_network,
            )
    pages = [each for each in servers if each.key in OPERATORS_HTTP and each.is_in_network]
    if pages:
        yield Finding(
            f"{_named(pages)} show the members' addresses and message counts to anyone who "
            "reaches them: restrict them to operators, or set addresses.monitoring_bind_host",
            is_note=config.allow_plaintext_on_network,
        )


def _to_kafka(config: Config, servers: list[_Server]) -> Iterator[Finding]:
    hosts = [broker.rpartition(":")[0].strip("[]") for broker in config.kafka.brokers]
    is_used = any(server.key == "posttrade" for server in servers)
    if is_used and not config.kafka.tls and not all(is_loopback(h) or h == "::1" for h in hosts):
        yield Finding(
            "the bridge sends all members' orders to kafka.brokers without TLS: set kafka.tls",
            is_unsafe=True,
        )


def _to_venues(config: Config, servers: list[_Server]) -> Iterator[Finding]:
    for venue in config.venues if any(each.key == "router_http" for each in servers) else ():
        addresses = filter(None, (venue.address, venue.market_data_address))
        if venue.tls_authority is None and not all(is_loopback(each.host) for each in addresses):
            yield Finding(
                f"the router sends its password and orders to {venue.name} without TLS: set "
                f"venues.{venue.name}.tls_authority",
                is_unsafe=True,
            )


def _in_files(config: Config, servers: list[_Server]) -> Iterator[Finding]:
    """A key that others can read is refused wherever it is used; this lists it with the other
    findings."""
    is_in_network = any(server.is_in_network for server in servers)
    secrets = [config.source] if config.source is not None and _has_secrets(config) else []
    if is_in_network and not config.allow_plaintext_on_network:
        pairs = [
            *(tls_settings(config, server.process.name) for server in servers),
            *(listener_tls(config, server.process.kind) for server in servers),
        ]
        secrets += [pair.private_key for pair in pairs if pair is not None]
    for path in dict.fromkeys(secrets):
        with contextlib.suppress(OSError):  # other checks report a missing file
            if is_open_to_others(path):
                yield Finding(
                    f"other users of this machine can read {path}, which has secrets: restrict it "
                    "with chmod 600",
                    is_unsafe=is_in_network,
                )


def _has_secrets(config: Config) -> bool:
    """Whether a password or hash is set."""
    sections = [getattr(config, name) for name in TABLES]
    sections += [member for name in LISTS for member in getattr(config, name)]
    return any(
        getattr(section, name) != key.default
        for section in sections
        for name, key in keys_of(type(section)).items()
        if key.is_secret
    )
