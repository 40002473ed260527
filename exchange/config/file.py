"""Reads and checks exchange.toml.

A section is a frozen dataclass whose fields are its keys (sections.py; members.py for lists). Every
error is a ConfigError with the key, the value found, the allowed values and an example. The
environment is never read. settings.py turns a Config into the settings of each process.
"""

from __future__ import annotations

import dataclasses
import difflib
import re
import tomllib
from collections.abc import Iterable
from dataclasses import dataclass, field
from operator import attrgetter
from pathlib import Path
from typing import Annotated, Any, TypeVar

from msgspec import Meta

from cluster.access import EVERYBODY
from cluster.settings import Address
from exchange.config.csv_file import read_csv_members
from exchange.config.keys import (
    ADDRESSES,
    HIGHEST_PORT,
    NO_KEY,
    ConfigError,
    Kind,
    WrongItem,
    keys_of,
    shown,
    toml_text,
)
from exchange.config.members import (
    DEFAULT_ACCOUNTS,
    DEFAULT_FIX_SESSIONS,
    DEFAULT_INSTRUMENTS,
    DEFAULT_OUCH_USERS,
    AccountSection,
    DropCopySessionSection,
    FixClientSection,
    FixSessionSection,
    InstrumentSection,
    OuchUserSection,
)
from exchange.config.process_table import (
    LISTENERS,
    OPERATORS_HTTP,
    PROCESSES,
    Process,
    ProcessKind,
)
from exchange.config.protection import Protection, check_protection
from exchange.config.reference_data import check_reference_data
from exchange.config.risk import Operators, Risk
from exchange.config.sections import (
    Addresses,
    Cluster,
    Fix,
    LogLevel,
    MarketData,
    Operations,
    Ouch,
    Tls,
    Web,
)
from exchange.config.text_file import read_text_file, toml_problem
from exchange.config.trading_day import TradingDaySection, check_trading_day

FILE_NAME = "exchange.toml"
_NAME_IN_CERTIFICATE = re.compile("[A-Za-z0-9_-]+")

Section = TypeVar("Section")


@dataclass(frozen=True, slots=True)
class Config:
    """The whole file. `load` returns it with the ports shifted and the data folder absolute."""

    data_dir: Path = Path("data")
    """Folder of journals, session stores, logs and pid files, relative to this file."""
    base_port: Annotated[int, Meta(ge=-HIGHEST_PORT, le=HIGHEST_PORT, examples=[10_000])] = 0
    """Added to every TCP and UDP port below, so that several exchanges share a machine."""
    allow_plaintext_on_network: bool = False
    """true: processes start, with a warning, even if others in the network could read orders and
    passwords or log on without one. Use it only on a network that is private to the exchange."""
    log_level: LogLevel = LogLevel.INFO
    """Lowest level of the lines in DATA/log."""
    addresses: Addresses = field(default_factory=Addresses)
    cluster: Cluster = field(default_factory=Cluster)
    tls: Tls = field(default_factory=Tls)
    fix: Fix = field(default_factory=Fix)
    ouch: Ouch = field(default_factory=Ouch)
    web: Web = field(default_factory=Web)
    operations: Operations = field(default_factory=Operations)
    marketdata: MarketData = field(default_factory=MarketData)
    trading_day: TradingDaySection = field(default_factory=TradingDaySection)
    protection: Protection = field(default_factory=Protection)
    risk: Risk = field(default_factory=Risk)
    operators: Operators = field(default_factory=Operators)
    instruments: tuple[InstrumentSection, ...] = DEFAULT_INSTRUMENTS
    accounts: tuple[AccountSection, ...] = DEFAULT_ACCOUNTS
    fix_sessions: tuple[FixSessionSection, ...] = DEFAULT_FIX_SESSIONS
    drop_copy_sessions: tuple[DropCopySessionSection, ...] = ()
    ouch_users: tuple[OuchUserSection, ...] = DEFAULT_OUCH_USERS
    source: Annotated[Path | None, NO_KEY] = None
    """The file it was read from; None: built-in defaults."""

    @property
    def node_ids(self) -> tuple[int, ...]:
        """Numbers of the nodes, from 1."""
        return tuple(range(1, len(self.addresses.node_raft) + 1))

    def processes(self, *kinds: ProcessKind) -> list[Process]:
        """The processes of these kinds, () being all, in the order in which they are started."""
        return [
            process
            for kind in kinds or PROCESSES
            if kind.runs_without_clients or getattr(self, kind.clients)
            for process in self.places(kind)
        ]

    def places(self, kind: ProcessKind) -> list[Process]:
        """The processes that have addresses, whether they run or not."""
        ports = [as_tuple(getattr(self.addresses, key)) for key in kind.ports]
        client_id = attrgetter(kind.client_id)(self) if kind.client_id else ""
        return [
            Process(
                kind,
                number,
                client_id and kind.numbered(client_id, number),
                dict(zip(kind.ports, addresses, strict=True)),
            )
            for number, addresses in enumerate(zip(*ports, strict=True), 1)
        ]

    def process(self, kind: ProcessKind, number: int = 1) -> Process:
        """One process. Raises ConfigError for one that is not configured."""
        found = self.processes(kind)
        if 1 <= number <= len(found):
            return found[number - 1]
        if not found and not kind.clients:
            example = ", ".join(
                f'{key} = ["127.0.0.1:{port}"]' for port, key in enumerate(kind.ports, 8090)
            )
            raise ConfigError(f"addresses.{kind.ports[0]}", "has no address", example)
        if not found and not getattr(self, kind.clients):
            example = f'[[{kind.clients}]] with {LISTS[kind.clients][1]} = "RISK1"'
            raise ConfigError(kind.clients, "there are none", example)
        problem = f"{number} is not {kind.title} 1..{len(found)} (addresses.{kind.ports[0]})"
        raise ConfigError("--id", problem, f"exchange {kind.verb} --id 1")

    def bind(self, key: str, address: Address) -> Address:
        """Where the server of `address` listens, which is the value of addresses.KEY."""
        host = self.addresses.bind_host or address.host
        if key in OPERATORS_HTTP:
            host = self.addresses.monitoring_bind_host or host
        return Address(host, address.port)

    def fix_address(self, comp_id: str) -> Address:
        """Where a FIX client connects: the gateway that its session belongs to. Raises KeyError."""
        gateways = {session.comp_id: session.gateway for session in self.fix_sessions}
        return self.addresses.fix[gateways[comp_id] - 1]


def as_tuple(value: Address | tuple[Address, ...]) -> tuple[Address, ...]:
    """The addresses of a key that may have one or several."""
    return (value,) if isinstance(value, Address) else value


TABLES: dict[str, type[Any]] = {
    item.name: item.default_factory  # type: ignore[misc]
    for item in dataclasses.fields(Config)
    if isinstance(item.default_factory, type)
}
LISTS: dict[str, tuple[type[Any], str]] = {
    "instruments": (InstrumentSection, "symbol"),
    "accounts": (AccountSection, "account"),
    "fix_sessions": (FixSessionSection, "comp_id"),
    "drop_copy_sessions": (DropCopySessionSection, "comp_id"),
    "ouch_users": (OuchUserSection, "username"),
}
"""Arrays of tables, and the key that identifies each member."""
_WITH_PATHS = {listener.partition(".")[0] for listener in LISTENERS}
CSV_LISTS = ("instruments", "accounts")
"""The lists that may name a CSV file instead."""


def load(path: Path | None) -> Config:
    """Read a configuration file; None means ./exchange.toml, or the defaults without one.

    Raises ConfigError, also when the file cannot be read or is not TOML.
    """
    if path is None:
        path = Path(FILE_NAME)
        if not path.exists():
            return _resolve(Config(), Path.cwd())
    example = "exchange init my-exchange writes my-exchange/exchange.toml"
    text = read_text_file(path, example)
    try:
        document = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(str(path), toml_problem(text, str(error)), example) from error
    config = resolved(document, path.resolve().parent)
    return dataclasses.replace(config, source=path.resolve())


def resolved(document: dict[str, Any], folder: Path) -> Config:
    """The Config of a TOML document in `folder`, with ports shifted and paths absolute."""
    return _resolve(parse(document, folder), folder)


def parse(document: dict[str, Any], folder: Path = Path()) -> Config:
    """The Config of a TOML document, with ports and paths as written. CSV files are relative to
    `folder`."""
    values: dict[str, Any] = {}
    plain = {name: value for name, value in document.items() if name not in TABLES | LISTS}
    top = keys_of(Config)
    for name, value in plain.items():
        if name not in top:
            raise _unknown_key(name, [*top, *TABLES, *LISTS])
        values[name] = _read(name, top[name].kind, value)
    for name, section in TABLES.items():
        if name in document:
            values[name] = read_table(name, section, document[name])
    for name, (section, identity) in LISTS.items():
        if name in document:
            members = _members_of(name, section, identity, document[name], folder)
            values[name] = _read_list(section, identity, members)
    config = Config(**values)
    _check_references(config)
    _check_client_tls(config)
    _check_names_in_certificates(config)
    check_trading_day(config.trading_day, config.cluster.clock_tick_ms)
    return config


def _unknown_key(name: str, known: list[str]) -> ConfigError:
    table, _, short = name.rpartition(".")
    if table and short in {*keys_of(Config), *TABLES, *LISTS}:
        problem = f"{short} is a top-level key: put it above the first [table]"
        raise ConfigError(name, problem, "`exchange settings` shows the table of each key")
    nearest = difflib.get_close_matches(short, known, n=1, cutoff=0.5)
    hint = f"did you mean {nearest[0]}?" if nearest else f"valid keys: {', '.join(sorted(known))}"
    example = "`exchange settings` lists every key"
    return ConfigError(name, f"there is no such key; {hint}", example)


def _read(name: str, kind: Kind, value: Any) -> Any:
    try:
        return kind.read(value)
    except ValueError as error:
        found = error.item if isinstance(error, WrongItem) else value
        raise ConfigError(name, f"{shown(found)} is not {kind.allowed}", kind.example) from error


def read_table(name: str, section: type[Section], table: Any) -> Section:
    """The values of a table, checked. Raises ConfigError, which names `name`."""
    if not isinstance(table, dict):
        raise ConfigError(name, f"{table!r} is not a table", f"[{name.partition('[')[0]}]")
    known = keys_of(section)
    values = {}
    for entry, value in table.items():
        if entry not in known:
            raise _unknown_key(f"{name}.{entry}", list(known))
        values[entry] = _read(f"{name}.{entry}", known[entry].kind, value)
    return section(**values)


def _members_of(
    name: str, section: type[Any], identity: str, items: Any, folder: Path
) -> list[tuple[str, Any]]:
    """(place, table) of each member of a list; some lists may be in a CSV file."""
    example = f'[[{name}]] with {identity} = "..."'
    if name in CSV_LISTS:
        example += f', or {name} = "{name}.csv" above the first table'
        if isinstance(items, str) and items:
            return read_csv_members(folder / items, section, identity)
    if not isinstance(items, list) or not items:
        raise ConfigError(name, f"{items!r} is not a list of tables", example)
    return [(f"{name}[{position}]", item) for position, item in enumerate(items, 1)]


def _read_list(
    section: type[Section], identity: str, members: list[tuple[str, Any]]
) -> tuple[Section, ...]:
    found: dict[str, Section] = {}
    for place, item in members:
        member = read_table(place, section, item)
        who = getattr(member, identity)
        example = f'{identity} = "..."'
        if not who:
            raise ConfigError(f"{place}.{identity}", "is missing", example)
        if who in found:
            first, _ = members[list(found).index(who)]
            problem = f"{who!r} appears twice, first in {first}"
            raise ConfigError(f"{place}.{identity}", problem, example)
        found[who] = member
    return tuple(found.values())


def _check_references(config: Config) -> None:
    """Check the constraints between keys."""
    addresses = config.addresses
    count = len(addresses.node_raft)
    if count not in (1, 3, 5):
        problem = f"the number of nodes is {count}, not 1, 3 or 5"
        raise ConfigError("addresses.node_raft", problem, ADDRESSES.example)
    for kind in PROCESSES:
        first, *others = kind.ports
        count = len(as_tuple(getattr(addresses, first)))
        for name in others:
            found = len(as_tuple(getattr(addresses, name)))
            if found != count:
                problem = f"{found} addresses, but addresses.{first} has {count}"
                example = toml_text(getattr(Addresses(), name))
                raise ConfigError(f"addresses.{name}", problem, example)
    _check_distinct(addresses)
    _check_monitoring(addresses)
    _check_sessions(config)
    _check_drop_copy(config)
    _check_client_ids(config)
    marketdata = config.marketdata
    if marketdata.silent_after_ms < 2 * marketdata.heartbeat_ms:
        problem = f"{marketdata.silent_after_ms} is less than twice marketdata.heartbeat_ms"
        example = str(3 * marketdata.heartbeat_ms)
        raise ConfigError("marketdata.silent_after_ms", problem, example)
    check_reference_data(
        config.instruments, config.accounts, config.fix_sessions, config.ouch_users
    )
    check_protection(config.protection, config.instruments)
    cluster = config.cluster
    if cluster.suspect_after_ms < 3 * cluster.heartbeat_ms:
        problem = f"{cluster.suspect_after_ms} is less than three times cluster.heartbeat_ms"
        raise ConfigError("cluster.suspect_after_ms", problem, str(6 * cluster.heartbeat_ms))


def _check_client_ids(config: Config) -> None:
    """Two processes with one name would keep displacing each other at the nodes."""
    named = [
        (kind.client_id, process.client_id)
        for kind in PROCESSES
        if kind.client_id
        for process in config.places(kind)
    ]
    seen: dict[str, str] = {}
    for where, client_id in named:
        if client_id in seen:
            problem = f"{client_id!r} is also the name of a process of {seen[client_id]}"
            raise ConfigError(where, problem, '"fix-1", "ouch", "drop-copy", "marketdata"')
        seen[client_id] = where


def _check_sessions(config: Config) -> None:
    """Each session has an account, a gateway and a unique name."""
    accounts = {account.account for account in config.accounts}
    sessions = [
        *((f"fix_sessions.{one.comp_id}", one.comp_id, one.account) for one in config.fix_sessions),
        *((f"ouch_users.{one.username}", one.username, one.account) for one in config.ouch_users),
    ]
    named: dict[str, str] = {}
    for where, name, account in sessions:
        if account not in accounts:
            problem = f"{account!r} is not one of [[accounts]]"
            raise ConfigError(f"{where}.account", problem, min(accounts))
        folded = name.upper()  # user names are compared without regard to case
        if folded in named:
            raise ConfigError(where, f"{named[folded]} has the same name", "OUCH1")
        named[folded] = where
    for user in config.ouch_users:
        _check_one_password(f"ouch_users.{user.username}", user)
    for session in config.fix_sessions:
        _check_one_password(f"fix_sessions.{session.comp_id}", session)
        count = len(config.addresses.fix)
        if session.gateway > count:
            where = f"fix_sessions.{session.comp_id}.gateway"
            problem = f"{session.gateway} is not a FIX gateway 1..{count} (addresses.fix)"
            raise ConfigError(where, problem, "1")


def _check_drop_copy(config: Config) -> None:
    """Every copied session exists, and no reader has the name of a trading session."""
    sessions = {item.comp_id for item in config.fix_sessions}
    sessions |= {item.username for item in config.ouch_users}
    for reader in config.drop_copy_sessions:
        where = f"drop_copy_sessions.{reader.comp_id}"
        if reader.comp_id in sessions:
            raise ConfigError(where, "a trading session has the same name", "RISK1")
        _check_one_password(where, reader)
        for name in reader.sessions:
            if name not in sessions and name != EVERYBODY:
                problem = f"{name!r} is not in [[fix_sessions]] or [[ouch_users]]"
                raise ConfigError(f"{where}.sessions", problem, f'["{min(sessions)}"]')


def _check_one_password(where: str, client: FixClientSection | OuchUserSection) -> None:
    """A client has either a password or a hash, not both."""
    default = type(client)().password  # of OUCH users it is not empty
    if client.password != default and client.password_hash is not None:
        raise ConfigError(f"{where}.password", "is set together with password_hash", '""')


def tcp_addresses(addresses: Addresses) -> list[tuple[Address, str]]:
    """Every address that a process listens on for TCP, with its key."""
    return _named_addresses(addresses, (key for kind in PROCESSES for key in kind.ports))


def _named_addresses(addresses: Addresses, names: Iterable[str]) -> list[tuple[Address, str]]:
    found = []
    for name in names:
        found += [(each, name) for each in as_tuple(getattr(addresses, name))]
    return found


def _check_distinct(addresses: Addresses) -> None:
    """TCP ports of a host have one listener each; lines and re-requests an address each."""
    udp = _named_addresses(addresses, ("line_a", "line_b", "rerequest"))
    for named in (tcp_addresses(addresses), udp):
        seen: dict[Address, str] = {}
        for address, name in named:
            if address in seen:
                problem = f"{address} is also the address of addresses.{seen[address]}"
                free = max(other.port for other in seen) % HIGHEST_PORT + 1
                raise ConfigError(f"addresses.{name}", problem, f'"{address.host}:{free}"')
            seen[address] = name


def is_loopback(host: str) -> bool:
    """True for an address that only this machine reaches."""
    is_number = host.replace(".", "").isdecimal()  # 127.example.com is a name
    return host == "localhost" or (host.startswith("127.") and is_number)


def _check_monitoring(addresses: Addresses) -> None:
    """The commands of `exchange` read the pages at the addresses in the file."""
    host = addresses.monitoring_bind_host
    if host in ("", "0.0.0.0") or is_loopback(host):
        return
    for address, name in _named_addresses(addresses, OPERATORS_HTTP):
        if is_loopback(address.host):
            problem = f"{address} is on loopback, but addresses.monitoring_bind_host is {host!r}"
            raise ConfigError(f"addresses.{name}", problem, f'"{host}:{address.port}"')


def _check_client_tls(config: Config) -> None:
    """A certificate and its key require each other, and client certificates require an
    authority."""
    for listener in LISTENERS:
        section, _, prefix = listener.partition(".")
        values, names = getattr(config, section), (f"{prefix}certificate", f"{prefix}key")
        for missing, given in (names, names[::-1]):
            if getattr(values, missing) is None and getattr(values, given) is not None:
                problem = f"is missing, but {section}.{given} is set"
                raise ConfigError(f"{section}.{missing}", problem, f'"tls/{section}.pem"')
        authority = f"{prefix}client_authority"
        if getattr(values, authority, None) is not None and getattr(values, names[0]) is None:
            problem = f"needs {section}.{names[0]} and {section}.{names[1]}"
            raise ConfigError(f"{section}.{authority}", problem, '""')
    for kind in PROCESSES:
        authority = f"{kind.listener}client_authority"
        for client in getattr(config, kind.clients) if kind.clients else ():
            if client.certificate_name and attrgetter(authority)(config) is None:
                where = f"{kind.clients}.{getattr(client, LISTS[kind.clients][1])}.certificate_name"
                raise ConfigError(where, f"is set, but {authority} is not", '""')


def _check_names_in_certificates(config: Config) -> None:
    """With TLS the names of clients are those of files and of certificates."""
    if config.tls.authority is None:
        return
    for name in (kind.client_id for kind in PROCESSES if kind.client_id):
        client_id = attrgetter(name)(config)
        if not _NAME_IN_CERTIFICATE.fullmatch(client_id):
            problem = (
                f"{client_id!r} is used in a certificate: only letters, digits, '-' and '_' are "
                "allowed"
            )
            raise ConfigError(name, problem, '"fix-1"')


def _shift(name: str, address: Address, base_port: int) -> Address:
    port = address.port + base_port
    if not 1 <= port <= HIGHEST_PORT:
        problem = f"{base_port} moves {name} ({address}) to port {port}, which does not exist"
        raise ConfigError("base_port", problem, "10000")
    return Address(address.host, port)


def _resolve(config: Config, folder: Path) -> Config:
    """Shift the ports, make paths absolute."""
    shifted: dict[str, Any] = {}
    for item in dataclasses.fields(Addresses):
        value, name = getattr(config.addresses, item.name), f"addresses.{item.name}"
        if isinstance(value, Address):
            shifted[item.name] = _shift(name, value, config.base_port)
        elif isinstance(value, tuple):
            shifted[item.name] = tuple(_shift(name, one, config.base_port) for one in value)
    return dataclasses.replace(
        config,
        data_dir=(folder / config.data_dir).resolve(),
        tls=dataclasses.replace(
            config.tls,
            authority=config.tls.authority and (folder / config.tls.authority).resolve(),
            certificates=(folder / config.tls.certificates).resolve(),
        ),
        addresses=dataclasses.replace(config.addresses, **shifted),
        **{section: _absolute(getattr(config, section), folder) for section in _WITH_PATHS},
    )


def _absolute(section: Section, folder: Path) -> Section:
    """The section with its paths relative to `folder`."""
    paths = {
        item.name: (folder / value).resolve()
        for item in dataclasses.fields(section)  # type: ignore[arg-type]
        if isinstance(value := getattr(section, item.name), Path)
    }
    return dataclasses.replace(section, **paths)  # type: ignore[type-var]
