"""sessions dictionary, sessions quickfix: the files with which QuickFIX connects to the exchange.

Both commands print their file, because a file that the container cli writes stays in it.
"""

from __future__ import annotations

import ipaddress
import re
import shlex
from collections.abc import Iterator
from datetime import UTC
from typing import Final, NamedTuple

import click

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.commands.options import Failed, config_verb
from replicated_exchange.exchange.commands.users.sessions import sessions
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import (
    DROP_COPY,
    FIX,
    FIX_MARKET_DATA,
    ProcessKind,
)
from replicated_exchange.exchange.config.settings import clients_of
from replicated_exchange.exchange.machine.volumes import is_cli_container
from replicated_exchange.exchange.terminal.output import report
from replicated_exchange.gateway.fix.session_layer.schedule import SessionSchedule
from replicated_exchange.gateway.fix.session_layer.settings import FixClientSettings, FixVersion
from replicated_exchange.protocols.fix_dictionary import VERSIONS
from replicated_exchange.protocols.fix_quickfix_xml import (
    DICTIONARY_NAMES,
    TRANSPORT,
    quickfix_dictionary,
)
from replicated_exchange.protocols.fix_tolerance import ALL, CustomTags

_PURPOSES: Final = {FIX: "order entry", DROP_COPY: "drop copy", FIX_MARKET_DATA: "market data"}
_LOOPBACK: Final = "127.0.0.1"
_HEARTBEAT_S: Final = 30
_HOST: Final = re.compile(r"[A-Za-z0-9_.:-]{1,253}")


class _Session(NamedTuple):
    kind: ProcessKind
    client: FixClientSettings
    addresses: list[Address]
    """Of all gateways at which it may log on, spares included."""


@config_verb(sessions, "dictionary", "exchange sessions dictionary FIX.4.4 > exchange-FIX44.xml")
@click.argument("version", type=click.Choice(DICTIONARY_NAMES), metavar="VERSION")
@click.option(
    "--session", metavar="NAME", help="Add the fields and custom tags that this session tolerates."
)
def dictionary(config: Config, version: str, session: str | None) -> None:
    """Print the exchange's FIX dictionary in the XML format of QuickFIX.

    VERSION is FIX.4.2, FIX.4.4, FIX.5.0, FIX.5.0SP1, FIX.5.0SP2 or FIXT.1.1. From FIX.5.0, a client
    needs the file of its version and that of FIXT.1.1. The dictionary has the messages, fields and
    values that the gateways accept and send. The exchange need not run.
    """
    custom_tags = () if session is None else _session_named(config, session).client.custom_tags
    text = quickfix_dictionary(version, CustomTags.of(custom_tags))
    report({"file": _file_name(version), "text": text}, *text.splitlines())


@config_verb(sessions, "quickfix", "exchange sessions quickfix CLIENT1 > quickfix.cfg")
@click.argument("name")
@click.option(
    "--fix-version",
    type=click.Choice([each.value for each in FixVersion]),
    help="The version that the client speaks.  [default: the session's setting, or FIX.4.4]",
)
@click.option(
    "--host",
    help="The name under which the client reaches the gateways.  [default: as in exchange.toml; "
    f"under Docker Compose {_LOOPBACK}]",
)
def quickfix(config: Config, name: str, fix_version: str | None, host: str | None) -> None:
    """Print a configuration of QuickFIX for a FIX session.

    NAME is the CompID of a session for orders, drop copies or market data. QuickFIX/J and
    QuickFIX/Go load the file as it is. Its comments name the other files that the engine needs, and
    how to get them. It never contains a password. The exchange need not run.
    """
    if host is not None and not _HOST.fullmatch(host):
        raise click.UsageError(f"--host {host!r} is not a host name or an IP address")
    session = _session_named(config, name)
    for comp_id in (name, config.fix.comp_id):
        if comp_id != comp_id.strip() or "${" in comp_id:
            raise Failed(
                f"QuickFIX would misread the CompID {comp_id!r}: choose one without `${{`, and "
                "without a blank at its start or end"
            )
    version = fix_version or session.client.version
    heartbeat_s = min(max(_HEARTBEAT_S, config.fix.heartbeat_min_s), config.fix.heartbeat_max_s)
    lines = [
        f"# QuickFIX: {_PURPOSES[session.kind]} as {name}. Paths start at the engine's folder.",
        "[DEFAULT]",
        "ConnectionType=initiator",
        "ReconnectInterval=2",
        "SocketNodelay=Y",
        "FileStorePath=store",
        "FileLogPath=log",
        "",
        "[SESSION]",
        f"BeginString={VERSIONS[version].begin_string}",
        f"SenderCompID={name}",
        f"TargetCompID={config.fix.comp_id}",
        f"HeartBtInt={heartbeat_s}",
        *_address_lines(config, session, host),
        *_schedule_lines(config, session),
        *_dictionary_lines(session.client, version),
        *_tls_lines(config, session),
        *_credential_lines(session.client, version),
    ]
    report({"session": name, "text": "\n".join(lines) + "\n"}, *lines)


def _session_named(config: Config, name: str) -> _Session:
    own = config.of_partition(config.tie_of(name) or 0)
    for kind in _PURPOSES:
        if gateways := [each for each in own.processes(kind) if name in clients_of(own, each)]:
            addresses = [each.addresses[kind.ports[0]] for each in gateways]
            return _Session(kind, own.served(kind)[name], addresses)
    raise click.UsageError(
        f"{name!r} is not a FIX session of this configuration: `exchange sessions` lists the "
        "sessions, and `exchange sessions add` adds one"
    )


def _file_name(version: str) -> str:
    """Not FIX44.xml: if that file were missing, QuickFIX/J would silently use its own."""
    return f"exchange-{version.replace('.', '')}.xml"


def _address_lines(config: Config, session: _Session, host: str | None) -> Iterator[str]:
    """QuickFIX tries the numbered addresses in turn."""
    if host is None and is_cli_container(config):
        host = _LOOPBACK  # Compose publishes each port there, and only containers know the names
    for number, address in enumerate(session.addresses):
        yield f"SocketConnectHost{number or ''}={host or _reachable(address.host)}"
        yield f"SocketConnectPort{number or ''}={address.port}"


def _reachable(host: str) -> str:
    """A gateway that listens on all interfaces is reached at least from its own machine."""
    try:
        return _LOOPBACK if ipaddress.ip_address(host).is_unspecified else host
    except ValueError:
        return host


def _schedule_lines(config: Config, session: _Session) -> Iterator[str]:
    """QuickFIX restarts its sequence numbers with each period of its schedule, so it gets a
    schedule only if the exchange does the same."""
    fix = config.fix
    if session.kind is FIX_MARKET_DATA:
        yield "NonStopSession=Y"
        yield "ResetOnLogon=Y"
    elif fix.reset_daily:
        yield "# The sequence numbers restart each day at StartTime."
        yield f"StartTime={fix.session_start:%H:%M:%S}"
        yield f"EndTime={fix.session_end:%H:%M:%S}"
        if str(fix.time_zone) != str(UTC):
            yield "# QuickFIX/C++ ignores TimeZone: run it in that zone, with UseLocalTime=Y."
        yield f"TimeZone={fix.time_zone}"
    else:
        if fix.session_start != fix.session_end:
            hours = SessionSchedule(fix.session_start, fix.session_end, fix.time_zone).hours
            yield f"# {hours}. The sequence numbers continue."
        yield "NonStopSession=Y"


def _dictionary_lines(client: FixClientSettings, version: str) -> Iterator[str]:
    keys = {version: "DataDictionary"}
    if VERSIONS[version].begin_string == TRANSPORT:
        keys = {TRANSPORT: "TransportDataDictionary", version: "AppDataDictionary"}
        yield f"DefaultApplVerID={version}"
    yield "UseDataDictionary=Y"
    option = f" --session {shlex.quote(client.comp_id)}" if client.custom_tags else ""
    for name, key in keys.items():
        yield f"# exchange sessions dictionary {name}{option} > {_file_name(name)}"
        yield f"{key}={_file_name(name)}"
    if ALL in client.custom_tags:
        yield "# The session tolerates all custom tags, and its reports repeat them."
        yield "ValidateUserDefinedFields=N"


def _tls_lines(config: Config, session: _Session) -> Iterator[str]:
    """Each engine ignores the keys of the other."""
    if config.fix.tls_certificate is None:
        return
    yield "SocketUseSSL=Y"
    yield "# QuickFIX/Go: the certificate of the authority that has signed the gateway's."
    yield "SocketCAFile=ca.pem"
    yield "# QuickFIX/J: keytool -importcert -file ca.pem -keystore ca.jks -storetype JKS"
    yield "SocketTrustStore=ca.jks"
    yield "EndpointIdentificationAlgorithm=HTTPS"
    if config.fix.tls_client_authority is None:
        return
    name = session.client.certificate_name
    yield f"# QuickFIX/Go: the client's certificate{f' for {name}' if name else ''}, and its key."
    yield "SocketCertificateFile=client.pem"
    yield "SocketPrivateKeyFile=client.key"
    yield "# QuickFIX/J: openssl pkcs12 -export -in client.pem -inkey client.key -out client.p12"
    yield "# Add the password that you give that file as SocketKeyStorePassword."
    yield "SocketKeyStore=client.p12"
    yield "KeyStoreType=PKCS12"


def _credential_lines(client: FixClientSettings, version: str) -> Iterator[str]:
    is_old = version == FixVersion.FIX_4_2
    if client.username and not is_old:
        yield f"# Your application must put {client.username} into Username(553) of the Logon."
    if client.password or client.password_hash:
        field = "RawData(96), after RawDataLength(95)," if is_old else "Password(554)"
        yield f"# Your application must put the session's password into {field} of the Logon."
