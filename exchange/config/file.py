"""Reads and checks exchange.toml.

A section is a frozen dataclass whose fields are its keys (sections.py; members.py for lists). Every
error is a ConfigError with the key, the value found, the allowed values and an example. The
environment is never read. settings.py turns a Config into the settings of each process.
"""

from __future__ import annotations

import dataclasses
import difflib
import os
import re
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from itertools import chain
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias

from msgspec import Meta

from replicated_exchange.cluster.codec import MAX_OWNERS
from replicated_exchange.cluster.members.access import EVERYBODY
from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.members.membership import Membership
from replicated_exchange.cluster.network.directory import read_copy, read_learned
from replicated_exchange.cluster.settings import NO_KEY, Address
from replicated_exchange.exchange.config import added_sessions, keys, location, members, sections
from replicated_exchange.exchange.config.archive import ArchiveSection, check_archive
from replicated_exchange.exchange.config.clearing import ClearingSection, check_clearing
from replicated_exchange.exchange.config.csv_file import COLUMN_OPTION, Warn, read_csv_members
from replicated_exchange.exchange.config.defaults import (
    Tables,
    account_warnings,
    check_account_types,
    instrument_warnings,
)
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.fair_access import check_access_rules
from replicated_exchange.exchange.config.fees import FeeSection, check_fees
from replicated_exchange.exchange.config.kafka import Kafka, check_kafka
from replicated_exchange.exchange.config.keys import HIGHEST_PORT, keys_of, toml_text
from replicated_exchange.exchange.config.kyc import KycSection
from replicated_exchange.exchange.config.login import Login, RateClassSection, check_login
from replicated_exchange.exchange.config.notifications import Notifications, check_notifications
from replicated_exchange.exchange.config.partitions import (
    FOLDER_PREFIX,
    PartitionSection,
    check_partitions,
    own_values,
    partition_of,
)
from replicated_exchange.exchange.config.process_table import (
    DROP_COPY,
    FIX,
    LISTENERS,
    NODE,
    OPERATORS_HTTP,
    PROCESSES,
    ROUTER,
    UNICAST_FEED,
    WEB,
    Process,
    ProcessKind,
)
from replicated_exchange.exchange.config.protection import Protection, check_protection
from replicated_exchange.exchange.config.risk import Operators, Risk, check_margin
from replicated_exchange.exchange.config.routing import (
    RoutingSection,
    VenueSection,
    check_round_lot,
    check_routing,
)
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.exchange.config.signup import SignupSection, check_signup
from replicated_exchange.exchange.config.sites import Sites, check_sites
from replicated_exchange.exchange.config.text_file import parse_toml, read_text_file
from replicated_exchange.exchange.config.trading_day import TradingDaySection, check_trading_day
from replicated_exchange.exchange.config.tuning import Tuning, check_tuning
from replicated_exchange.exchange.data_files import NO_ROUTER, SPARE_RECORDS
from replicated_exchange.gateway.fix.drop_copy_scope import NAMES_NOTHING
from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings
from replicated_exchange.gateway.http.access_files import AccessLogSettings
from replicated_exchange.gateway.ouch.settings import OuchUserSettings
from replicated_exchange.marketdata.settings import unicast_lines
from replicated_exchange.oms.commands.firms import ALL_OF_THE_FIRM
from replicated_exchange.oms.events import users
from replicated_exchange.oms.state.reference_data import (
    HIGHEST_STOCK_LOCATE,
    Account,
    Instrument,
    SessionDefinition,
    reference_data_problems,
)
from replicated_exchange.oms.state.users import web_session

ALL_WEB_SESSIONS: Final = web_session(EVERYBODY)
FILE_NAME: Final = location.FILE_NAME
ACCOUNTS_MAX: Final = 100_000
_KEPT_LENGTH_MAX: Final = 50_000
"""The TOML document of a longer file would take too much memory to keep."""

ReferenceData: TypeAlias = tuple[
    tuple[Instrument, ...], tuple[Account, ...], tuple[SessionDefinition, ...]
]


@dataclass(frozen=True, slots=True)
class Config:
    """The whole file. `load` returns it with the ports shifted and the data folder absolute."""

    data_dir: Path = Path("data")
    """Folder of journals, session stores, logs and pid files, relative to this file."""
    base_port: Annotated[int, Meta(ge=-HIGHEST_PORT, le=HIGHEST_PORT, examples=[10_000])] = 0
    """Added to every TCP and UDP port below, so that several exchanges share a machine."""
    allow_plaintext_on_network: bool = False
    """true: processes start even if others in the network could read orders and passwords or log on
    without one, and report that in their logs. Use it only on a network that is private to the
    exchange."""
    require_encryption: bool = False
    """true: a process starts only if its folders lie on [encrypted
    storage](../operate/encryption.md)."""
    encrypted_volumes: Annotated[tuple[Path, ...], keys.MOUNT_POINTS] = ()
    """Mount points of volumes whose encryption the kernel cannot see, such as the encrypted disks
    of a cloud. The exchange takes your word for them."""
    log_level: sections.LogLevel = sections.LogLevel.INFO
    """Lowest level of the lines in DATA/log."""
    log_format: sections.LogFormat = sections.LogFormat.TEXT
    """With "json", each line is an object with time, level, process, logger and message."""
    refuse_unsafe_defaults: bool = False
    """true: a drop copy must have `firms` or `sessions`, an account with `cash` must have a `type`,
    and routing.protection needs routing.round_lot. `exchange init` writes this. false: they get
    their defaults, and each start warns of that."""
    instrument_columns: Annotated[tuple[str, ...], keys.COLUMNS] = ()
    """Maps keys to columns of the CSV file of instruments, for headings that are not recognized.
    The key "skip" leaves a column out."""
    account_columns: Annotated[tuple[str, ...], keys.COLUMNS] = ()
    """The same for the CSV file of accounts."""
    addresses: Addresses = field(default_factory=Addresses)
    cluster: sections.Cluster = field(default_factory=sections.Cluster)
    sites: Sites = field(default_factory=Sites)
    tls: sections.Tls = field(default_factory=sections.Tls)
    fix: sections.Fix = field(default_factory=sections.Fix)
    ouch: sections.Ouch = field(default_factory=sections.Ouch)
    web: sections.Web = field(default_factory=sections.Web)
    operations: sections.Operations = field(default_factory=sections.Operations)
    login: Login = field(default_factory=Login)
    signup: SignupSection = field(default_factory=SignupSection)
    access_log: AccessLogSettings = field(default_factory=AccessLogSettings)
    marketdata: sections.MarketData = field(default_factory=sections.MarketData)
    posttrade: sections.PostTrade = field(default_factory=sections.PostTrade)
    store: sections.Store = field(default_factory=sections.Store)
    kafka: Kafka = field(default_factory=Kafka)
    notifications: Notifications = field(default_factory=Notifications)
    history: sections.History = field(default_factory=sections.History)
    surveillance: sections.Surveillance = field(default_factory=sections.Surveillance)
    archive: ArchiveSection = field(default_factory=ArchiveSection)
    audit: sections.Audit = field(default_factory=sections.Audit)
    trace: sections.Trace = field(default_factory=sections.Trace)
    trading_day: TradingDaySection = field(default_factory=TradingDaySection)
    protection: Protection = field(default_factory=Protection)
    risk: Risk = field(default_factory=Risk)
    clearing: ClearingSection = field(default_factory=ClearingSection)
    kyc: KycSection = field(default_factory=KycSection)
    routing: RoutingSection = field(default_factory=RoutingSection)
    operators: Operators = field(default_factory=Operators)
    tuning: Tuning = field(default_factory=Tuning)
    instruments: tuple[members.InstrumentSection, ...] = members.DEFAULT_INSTRUMENTS
    accounts: tuple[members.AccountSection, ...] = members.DEFAULT_ACCOUNTS
    fix_sessions: tuple[FixSessionSettings, ...] = members.DEFAULT_FIX_SESSIONS
    drop_copy_sessions: tuple[members.DropCopySessionSection, ...] = ()
    market_data_sessions: tuple[members.MarketDataSessionSection, ...] = ()
    ouch_users: tuple[OuchUserSettings, ...] = members.DEFAULT_OUCH_USERS
    fees: tuple[FeeSection, ...] = ()
    rate_classes: tuple[RateClassSection, ...] = ()
    venues: tuple[VenueSection, ...] = ()
    partitions: tuple[PartitionSection, ...] = ()
    source: Annotated[Path | None, NO_KEY] = None
    """The file it was read from; None: built-in defaults."""
    file_warnings: list[str] = field(default_factory=list, compare=False)
    """The parts of its lists that were skipped, are open to doubt, or were taken from defaults."""
    of_spare: Annotated[bool, NO_KEY] = False
    """The records are those of the post-trade process's spare."""
    only_site: Annotated[str, NO_KEY] = ""
    """Set in a process that uses only the nodes of this site."""
    only_reads: Annotated[bool, NO_KEY] = False
    """Set in a process that serves at the reading site, whose nodes have no leader."""
    learned: Annotated[Membership | None, NO_KEY] = None
    """The nodes by DATA/nodes.json, which replace those of the file; None without that file."""
    partition: Annotated[int, NO_KEY] = 0
    """The partition whose processes, folder and instruments it has."""
    whole: Annotated[Config | None, NO_KEY] = field(default=None, compare=False, repr=False)
    """If the file has [[partitions]]: all its values, with the instruments of all partitions."""

    def of_partition(self, number: int) -> Config:
        """One partition as an ordinary exchange. Raises ConfigError if the file lacks it."""
        if number == self.partition and (self.whole or not self.partitions):
            return self
        if not 0 <= number < len(self.partitions):
            known = f"0 to {len(self.partitions) - 1}" if self.partitions else "only 0"
            raise ConfigError(
                "--partition", f"there is no partition {number}: the file has {known}"
            )
        return with_learned(self._view(number))

    def _view(self, number: int) -> Config:
        whole = self.whole or self
        own = own_values(whole, number)
        return replace(whole, **own, partition=number, whole=whole, source=self.source)

    def all_partitions(self) -> list[Config]:
        """Each partition, by its number. An exchange without [[partitions]] is its only one."""
        return [self.of_partition(each.number) for each in self.partitions] or [self]

    def partition_of(self, symbol: str) -> int:
        """Where the file places an instrument. The log has the actual places."""
        return partition_of(self.partitions, symbol)

    def tie_of(self, session: str) -> int | None:
        """The partition to which a FIX or drop copy session is tied; None if it is common."""
        return next((each.number for each in self.partitions if session in each.sessions), None)

    def served(self, kind: ProcessKind) -> dict[str, Any]:
        """The clients of this partition's processes of a kind, by name. Home serves the common
        sessions."""
        clients = self.by_name(kind.clients)
        if not self.partitions or kind not in (FIX, DROP_COPY):
            return clients
        return {n: each for n, each in clients.items() if (self.tie_of(n) or 0) == self.partition}

    def full_name(self, process: str) -> str:
        """The name of one of its processes among those of all partitions: partition-1/node-2."""
        return f"{FOLDER_PREFIX}{self.partition}/{process}" if self.partition else process

    def named(self, full_name: str) -> tuple[Config, str]:
        """The partition of a process and its name there. A plain name means this partition. Raises
        ConfigError if the file lacks the partition."""
        found = re.fullmatch(f"{FOLDER_PREFIX}([0-9]{{1,3}})/(.*)", full_name)
        found = found or re.fullmatch("p([0-9])-(.*)", full_name)  # see flat_name()
        return (self.of_partition(int(found[1])), found[2]) if found else (self, full_name)

    def flat_name(self, process: str) -> str:
        """`full_name` for units, containers and hosts, whose names have no slash: p1-node-2."""
        return f"p{self.partition}-{process}" if self.partition else process

    def labelled(self, sentence: str) -> str:
        """A sentence about this partition, which names it if there are several."""
        name = f"partition {self.partition}"
        return (
            f"{name}: {sentence}"
            if self.partitions and not sentence.startswith(f"{name} ")
            else sentence
        )

    def reloaded(self) -> Config:
        """The same partition as its file has it now. Raises ConfigError."""
        return self if self.source is None else load(self.source).of_partition(self.partition)

    @property
    def node_ids(self) -> tuple[int, ...]:
        """Numbers of the nodes, ascending."""
        return tuple(self.node_addresses("node_raft"))

    def node_addresses(self, key: str) -> dict[int, Address]:
        """The address of each node for addresses.KEY. That in the file has priority."""
        written = dict(enumerate(self.addresses_of(key), 1))
        if self.learned is None:
            return written
        port = key.removeprefix("node_")
        return {one.id: written.get(one.id, getattr(one, port)) for one in self.learned.nodes}

    def as_written(self) -> Config:
        """The same with the nodes of the file, with which an exchange starts."""
        return replace(self, learned=None)

    @property
    def observer_ids(self) -> tuple[int, ...]:
        """Numbers of the nodes that do not vote."""
        if self.learned is not None:
            return self.learned.observer_ids
        return tuple(sorted({*self.cluster.observers, *self.sites.observer_ids}))

    @property
    def voter_ids(self) -> tuple[int, ...]:
        """Numbers of the other nodes."""
        return tuple(node for node in self.node_ids if node not in self.observer_ids)

    @property
    def sessions(self) -> dict[str, str]:
        """The account of each FIX session and OUCH user, by name."""
        return {
            **{session.comp_id: session.account for session in self.fix_sessions},
            **{user.username: user.account for user in self.ouch_users},
        }

    @property
    def session_accounts(self) -> dict[str, tuple[str, ...]]:
        """The further accounts of each FIX session that has some."""
        return {each.comp_id: each.accounts for each in self.fix_sessions if each.accounts}

    @property
    def web_sessions(self) -> list[str]:
        """The session through which the web users of each account trade."""
        return [web_session(each.account) for each in self.accounts]

    def copied_by(self, reader: members.DropCopySessionSection) -> tuple[str, ...]:
        """The sessions whose reports a drop copy has."""
        customers = [users.ALL_WEB_SESSIONS] * self.signup.is_enabled  # the file has none of them
        groups = {EVERYBODY: self.sessions, ALL_WEB_SESSIONS: [*self.web_sessions, *customers]}
        given = (EVERYBODY,) if reader.names_nothing else reader.sessions
        named = [groups.get(name, (name,)) for name in given]
        if reader.firms:
            own = {each.account: None for each in self.accounts if each.firm in reader.firms}
            named.append([name for name, account in self.sessions.items() if account in own])
            named.append([*map(web_session, own)])
        named += map(self._sessions_trading_for, reader.accounts)
        return tuple(dict.fromkeys(name for names in named for name in names))

    def _sessions_trading_for(self, account: str) -> list[str]:
        tables = self.by_name("accounts")
        names = [name for name, own in self.sessions.items() if own == account]
        for each in self.fix_sessions:
            is_listed = account in each.accounts or each.accounts == ALL_OF_THE_FIRM
            if is_listed and tables[each.account].firm == tables[account].firm:
                names.append(each.comp_id)
        return [*names, web_session(account)]

    def by_name(self, name: str) -> dict[str, Any]:
        """The members of one of LISTS by their names; none for ""."""
        return {getattr(each, LISTS[name][1]): each for each in getattr(self, name, ())}

    def value(self, key: str) -> Any:
        """The value of TABLE.KEY; None if the table has no such key."""
        table, _, name = key.partition(".")
        return getattr(getattr(self, table, None), name, None)

    @property
    def has_store(self) -> bool:
        """Whether a post-trade process writes the reporting store."""
        return self.addresses.posttrade is not None and self.store.enabled

    @property
    def holding_readers(self) -> tuple[str, ...]:
        """The parts of the post-trade process whose next events the nodes keep."""
        names = ("store", "clearing") if self.has_store and self.store.holds_events else ()
        has_copy = self.addresses.posttrade_spare is not None and not self.store.postgres
        return (*names, *(f"{name}-spare" for name in names if has_copy))

    @property
    def records_dir(self) -> Path:
        """Has the folders of the post-trade process, or those of its spare."""
        return self.data_dir / SPARE_RECORDS if self.of_spare else self.data_dir

    @property
    def has_surveillance(self) -> bool:
        """Whether a post-trade process raises alerts."""
        return self.addresses.posttrade is not None and self.surveillance.enabled

    @property
    def is_copy(self) -> bool:
        """Whether the data folder is a restored copy, which must not log on at the real venues."""
        return os.path.exists((self.whole or self).data_dir / NO_ROUTER)

    def processes(self, *kinds: ProcessKind) -> list[Process]:
        """The processes of these kinds, () being all, in the order in which they are started. A
        spare follows its process."""
        return [
            process
            for kind in kinds or PROCESSES
            if (kind.runs_without_clients and not (self.partition and kind is FIX))
            or self.served(kind)
            for first in self.places(kind)
            if kind is not WEB or first.number not in self.web.removed_gateways
            if kind is not ROUTER or not self.is_copy
            for process in filter(None, (first, self.spare_of(first)))
        ]

    def spare_of(self, process: Process) -> Process | None:
        """The spare that has the client ID of a process, which may be that process itself."""
        if not (process.kind.spare_ports and self.addresses_of(process.kind.spare_ports[0])):
            return None
        spare, at = process._replace(is_spare=True), process.number - 1
        addresses = {port: self.addresses_of(spare.key_of(port))[at] for port in process.addresses}
        return spare._replace(addresses=addresses)

    @property
    def node_sites(self) -> dict[int, str]:
        """The site of each node that has one."""
        written = self.sites.by_node
        if self.learned is None or not written:
            return written
        named = ((one.id, one.site or written.get(one.id)) for one in self.learned.nodes)
        return {node: site for node, site in named if site}

    def local_processes(self) -> list[Process]:
        """The processes of this file's site, which is all of them without [sites]."""
        sites, here = self.node_sites, self.sites.here
        return [
            each
            for each in self.processes()
            if each.client_id or (each.kind is NODE and sites.get(each.number, here) == here)
        ]

    def places(self, kind: ProcessKind) -> list[Process]:
        """The processes that have addresses, whether they run or not; without spares."""
        if kind is NODE:
            of_nodes = {key: self.node_addresses(key) for key in kind.ports}
            return [
                Process(kind, node, "", {key: each[node] for key, each in of_nodes.items()})
                for node in self.node_ids
            ]
        client_id = self.value(kind.client_id)
        found = []
        names = [*kind.ports, *filter(self.addresses_of, kind.optional_ports)]
        ports = [self.addresses_of(key) for key in names]
        for number, addresses in enumerate(zip(*ports, strict=True), 1):
            name = kind.numbered(client_id, number) if client_id else ""
            own = dict(zip(names, addresses, strict=True))
            is_optional = kind is WEB and number in self.web.optional_gateways
            found.append(Process(kind, number, name, own, is_optional=is_optional))
        return found

    def addresses_of(self, key: str) -> tuple[Address, ...]:
        """The value of addresses.KEY, which may have no address, one or several."""
        value = getattr(self.addresses, key)
        return (value,) if isinstance(value, Address) else value or ()

    def process(self, kind: ProcessKind, number: int = 1, *, is_spare: bool = False) -> Process:
        """One process. Raises ConfigError for one that is not configured."""
        found = self.processes(kind)
        for process in found:
            if (process.number, process.is_spare) == (number, is_spare):
                return process
        if is_spare and any(process.number == number for process in found):
            example = '"10.0.0.2:9001"'
            raise ConfigError(f"addresses.{kind.spare_ports[0]}", "has no address", example)
        if kind is NODE and self.learned is not None:
            state = "has been removed"
            if not self.learned.has_removed(number):
                state = "is unknown here (`exchange cluster nodes add` adds a node)"
            problem = f"node {number} {state}: the nodes are {listed(self.node_ids)}"
            raise ConfigError("--id", problem, f"exchange run node --id {self.node_ids[0]}")
        if kind is ROUTER and self.is_copy:
            problem = (
                "a restored copy starts no router. If all venues of this file are test systems, "
                f"run `exchange recovery set-aside {NO_ROUTER}`"
            )
            raise ConfigError("venues", problem)
        if kind is WEB and number in self.web.removed_gateways:
            raise ConfigError("web.removed_gateways", f"has gateway {number}", "[]")
        if not found and self.partitions and kind in (FIX, DROP_COPY) and self.places(kind):
            problem = f"no session of {kind.title} belongs to partition {self.partition}"
            raise ConfigError("partitions.sessions", problem, '["CLIENT1"]')
        if not found and kind.runs_without_clients:
            example = ", ".join(
                f'{key} = ["127.0.0.1:{port}"]' for port, key in enumerate(kind.ports, 8090)
            )
            raise ConfigError(f"addresses.{kind.ports[0]}", "has no address", example)
        if not found and not getattr(self, kind.clients):
            example = f'[[{kind.clients}]] with {LISTS[kind.clients][1]} = "RISK1"'
            raise ConfigError(kind.clients, "there are none", example)
        last = len(self.places(kind))
        problem = f"{number} is not {kind.title} 1..{last} (addresses.{kind.ports[0]})"
        raise ConfigError("--id", problem, f"exchange run {kind.verb} --id 1")

    def bind(self, key: str, number: int = 1) -> Address:
        """Where process `number` of its kind listens for addresses.KEY."""
        is_of_node = key in NODE.ports
        address = (
            self.node_addresses(key)[number] if is_of_node else self.addresses_of(key)[number - 1]
        )
        host = self.addresses.bind_host or address.host
        if key in OPERATORS_HTTP:
            host = self.addresses.monitoring_bind_host or host
        return Address(host, address.port)

    def bind_of(self, process: Process, port: str) -> Address:
        """Where a process listens for one of its `addresses`."""
        return self.bind(process.key_of(port), process.number)

    def fix_address(self, comp_id: str) -> Address:
        """Where a FIX client connects: the gateway that its session belongs to. Raises KeyError."""
        gateway: int = self.by_name("fix_sessions")[comp_id].gateway
        return self.of_partition(self.tie_of(comp_id) or 0).addresses.fix[gateway - 1]

    def fix_spare_address(self, comp_id: str) -> Address | None:
        """The client's second address, if its gateway has a spare. Raises KeyError."""
        gateway: int = self.by_name("fix_sessions")[comp_id].gateway
        spares = self.of_partition(self.tie_of(comp_id) or 0).addresses.fix_spare
        return spares[gateway - 1] if spares else None


TABLES: dict[str, type[Any]] = {
    item.name: item.default_factory  # type: ignore[misc]
    for item in dataclasses.fields(Config)
    if dataclasses.is_dataclass(item.default_factory)
}
LISTS: dict[str, tuple[type[Any], str]] = {
    "instruments": (members.InstrumentSection, "symbol"),
    "accounts": (members.AccountSection, "account"),
    "fix_sessions": (FixSessionSettings, "comp_id"),
    "drop_copy_sessions": (members.DropCopySessionSection, "comp_id"),
    "market_data_sessions": (members.MarketDataSessionSection, "comp_id"),
    "ouch_users": (OuchUserSettings, "username"),
    "fees": (FeeSection, "tier"),
    "rate_classes": (RateClassSection, "name"),
    "venues": (VenueSection, "name"),
    "partitions": (PartitionSection, "number"),
}
"""Arrays of tables, and the key that identifies each member."""
CSV_LISTS = {"instruments": "instrument_columns", "accounts": "account_columns"}
"""The lists that may name a CSV file instead, and the keys that choose its columns."""
SAMPLE_CLIENTS = ("fix_sessions", "ouch_users")
"""The lists that have sample members unless the file has tables for them, or `NAME = []`."""
LISTENER_KEYS: Final = ("certificate", "key", "client_authority")
"""The keys that follow each prefix of LISTENERS, in the order of the fields of ListenerTls."""
_TOP_LEVEL: Final = (*keys_of(Config), *TABLES, *LISTS)


def reference_data(config: Config) -> ReferenceData:
    """(instruments, accounts, sessions): the fields of oms.commands.LoadReferenceData."""
    instruments = (
        Instrument(**same_names(Instrument._fields, item), stock_locate=stock_locate)
        for stock_locate, item in enumerate(config.instruments, 1)
    )
    accounts = (
        Account(item.account, item.firm, item.max_order_quantity, item.order_value_units)
        for item in config.accounts
    )
    sessions = map(SessionDefinition._make, config.sessions.items())
    return tuple(instruments), tuple(accounts), tuple(sessions)


def same_names(names: Iterable[str], section: Any) -> dict[str, Any]:
    """The values that a section has for those of the names that are its keys."""
    known = keys_of(type(section))
    return {name: getattr(section, name) for name in names if name in known}


def tcp_addresses(config: Config) -> list[tuple[Address, str]]:
    """Every address that a process listens on for TCP, with its key."""
    of_kinds = ((*kind.ports, *kind.optional_ports, *kind.spare_ports) for kind in PROCESSES)
    return _named_addresses(config, chain.from_iterable(of_kinds))


def unicast_addresses(config: Config) -> list[tuple[Address, str]]:
    """Both UDP addresses of every unicast receiver of the feed, with its key."""
    receivers = _named_addresses(config, UNICAST_FEED)
    return [(line, name) for address, name in receivers for line in unicast_lines(address)]


def _named_addresses(config: Config, names: Iterable[str]) -> list[tuple[Address, str]]:
    return [(address, name) for name in names for address in config.addresses_of(name)]


def is_loopback(host: str) -> bool:
    """True for an address that only this machine reaches."""
    is_number = host.replace(".", "").isdecimal()  # 127.example.com is a name
    return host == "localhost" or (host.startswith("127.") and is_number)


# --- reading --------------------------------------------------------------------------------------


def load(path: Path | None, added: added_sessions.Added | None = None) -> Config:
    """Read a configuration file, or that of a folder. None means the nearest exchange.toml, or the
    defaults without one. `added` replaces the sessions that commands have added.

    Raises ConfigError, also when the file cannot be read or is not TOML.
    """
    path = path or location.nearest_file()
    if path is None:
        return resolved({}, location.nearest_folder())
    path = path / FILE_NAME if os.path.isdir(path) else path  # it never raises
    example = "exchange init my-exchange writes my-exchange/exchange.toml"
    text = read_text_file(location.present_file(path), example)
    try:
        document = _document_of(text) if len(text) <= _KEPT_LENGTH_MAX else parse_toml(text)
    except ValueError as error:
        raise ConfigError(str(path), str(error), example) from error
    # A link is not followed, so that a reload finds its new target. Kubernetes updates files so.
    source = path.parent.resolve() / path.name
    folder, notes = path.resolve().parent, []
    try:
        added = added_sessions.read(folder) if added is None else added
    except ConfigError as error:  # it must not keep the other clients from trading
        notes.append(str(error))
    config = replace(resolved(document, folder, added), source=source)
    config.file_warnings.extend(notes)
    return config


def change_mark(source: Path) -> tuple[int, ...]:
    """It differs whenever a file or its added sessions have changed. Raises OSError."""
    added = added_sessions.path_in(source.resolve().parent)
    files = [location.present_file(source), *[added] * added.exists()]
    return tuple(n for each in map(Path.stat, files) for n in (each.st_ctime_ns, each.st_size))


@lru_cache(maxsize=4)
def _document_of(text: str) -> dict[str, Any]:
    """Each command of an embedded exchange reads the file. Nothing may change the result."""
    return parse_toml(text)


def resolved(
    document: dict[str, Any], folder: Path, added: added_sessions.Added | None = None
) -> Config:
    """The Config of a TOML document in `folder`, with ports shifted and paths absolute. With
    [[partitions]] it is that of home."""
    config = parse(document, folder, added)

    def resolve(key: str, value: Any) -> Any:
        if key in TABLES:
            values = same_names(keys_of(TABLES[key]), value)
            places = {n: v for n, v in values.items() if v and isinstance(v, (Path, tuple))}
            found = {n: resolve(f"{key}.{n}", v) for n, v in places.items()}
            return replace(value, **found) if found else value
        if isinstance(value, Path):
            if key == "kyc.webhook_secret_file":  # read at each delivery, and a link may change
                return (folder / value).parent.resolve() / value.name
            return (folder / value).resolve()
        if isinstance(value, Address) and key.startswith("addresses."):  # not a foreign server
            return _shifted(key, value, config.base_port)
        return tuple(resolve(key, item) for item in value) if type(value) is tuple else value

    changed = ("data_dir", *TABLES)
    config = replace(config, **{key: resolve(key, getattr(config, key)) for key in changed})
    if not config.partitions:
        return with_learned(config)
    partitions = (
        replace(one, addresses=tuple((k, resolve(f"addresses.{k}", v)) for k, v in one.addresses))
        for one in config.partitions
    )
    return replace(config, partitions=tuple(partitions)).of_partition(0)


def with_learned(config: Config) -> Config:
    """The Config with the nodes that DATA/nodes.json names now."""
    try:
        found = read_learned(config.data_dir)
    except ValueError as error:
        if str(error) not in config.file_warnings:
            config.file_warnings.append(str(error))
        found = read_copy(config.data_dir, config.cluster.id)
    if found is None or config.cluster.id not in ("", found.cluster_id):
        return config
    return replace(config, learned=found.membership)


def _shifted(key: str, address: Address, base_port: int) -> Address:
    port = address.port + base_port
    has_two_ports = key.removeprefix("addresses.") in UNICAST_FEED
    if has_two_ports and port == HIGHEST_PORT:
        problem = f"port {port} leaves no port for line B, which takes the next one"
        raise ConfigError(key, problem, f'"{address.host}:5001"')
    if not 1 <= port <= HIGHEST_PORT:
        problem = f"{base_port} moves {key} ({address}) to port {port}, which does not exist"
        raise ConfigError("base_port", problem, "10000")
    return Address(address.host, port)


def parse(
    document: dict[str, Any], folder: Path = Path(), added: added_sessions.Added | None = None
) -> Config:
    """The Config of a TOML document, with ports and paths as written. CSV files are relative to
    `folder`."""
    values: dict[str, Any] = {}
    notes: list[str] = []
    written: dict[str, Tables] = {}
    for name, value in document.items():
        if name in TABLES:
            values[name] = read_table(name, TABLES[name], value)
        elif name in LISTS:
            values[name], written[name] = _read_list(name, document, folder, notes.append)
        elif name in keys_of(Config):
            values[name] = keys_of(Config)[name].kind.value_of(name, value)
        else:
            raise _unknown_key(name, _TOP_LEVEL)
    is_counted = values.get("risk", Risk()).enabled
    for name, check in (
        ("instruments", instrument_warnings),
        ("accounts", partial(account_warnings, is_counted=is_counted)),
    ):
        is_csv = isinstance(document.get(name), str)
        source = Path(document[name]).name if is_csv else f"[[{name}]]"
        notes += check(source, written.get(name, {}), has_columns=is_csv)
    config = Config(**values, file_warnings=notes)
    if added is not None:
        config = _with_added(config, added)
    if config.refuse_unsafe_defaults:
        check_account_types(written.get("accounts", {}) if is_counted else {})
        check_round_lot(config.routing)
    node_count = len(config.addresses.node_raft)
    check_sites(config.sites, node_count, config.cluster.id, config.addresses.witness)
    _check_addresses(config)
    _check_web_gateways(config)
    _check_spares(config)
    _check_unicast_feed(config)
    _check_clients(config)
    _check_client_ids(config)
    _check_timeouts(config)
    _check_reference_data(config)
    _check_client_tls(config)
    check_protection(config.protection, config.instruments)
    check_access_rules(config.instruments)
    check_margin(config.risk)
    check_tuning(config.tuning, config.processes())
    check_login(config.login, config.rate_classes, counts_cash=config.risk.enabled)
    check_kafka(config.kafka, config.addresses.posttrade is not None)
    has_post_trade = bool(config.addresses.posttrade and config.addresses.posttrade_web)
    check_notifications(config.notifications, has_post_trade)
    check_signup(
        config.signup,
        config.web.public_url,
        counts_cash=config.risk.enabled,
        has_mail=config.notifications.mail_server is not None,
        has_web=bool(config.processes(WEB)),
    )
    check_archive(config.archive, has_process=config.addresses.posttrade is not None)
    check_fees(config.fees, config.by_name("accounts"), config.risk.enabled)
    named = config.by_name("instruments"), config.by_name("accounts")
    check_clearing(config.clearing, *named, config.risk.enabled)
    check_routing(config.venues, has_router=config.addresses.router_http is not None)
    check_trading_day(config.trading_day, config.cluster.clock_tick_ms)
    if config.partitions:
        _check_each_partition(config)
    return config


def _with_added(config: Config, added: added_sessions.Added) -> Config:
    """Append the added sessions and their accounts. A name that exchange.toml has stays as it is
    there."""
    for name, taken in (
        ("accounts", config.by_name("accounts")),
        ("fix_sessions", config.sessions),
    ):
        section, identity = LISTS[name]
        where = f"{added_sessions.NAME}: {name}"
        listed = (read_table(where, section, table) for table in getattr(added, name))
        if new := tuple(each for each in listed if getattr(each, identity) not in taken):
            config = replace(config, **{name: getattr(config, name) + new})
    return config


def read_table[Section](name: str, section: type[Section], table: Any) -> Section:
    """The values of a table, checked. Raises ConfigError, which names `name`."""
    if not isinstance(table, dict):
        raise ConfigError(name, f"{table!r} is not a table", f"[{name.partition('[')[0]}]")
    known = keys_of(section)
    values = {}
    for entry, value in table.items():
        if entry not in known:
            raise _unknown_key(f"{name}.{entry}", known)
        if entry == "max_order_value" and not isinstance(value, int):
            problem = f"{value!r} is not a whole number of 1/10,000: use order_value_limit"
            raise ConfigError(f"{name}.{entry}", problem, "order_value_limit = 500000")
        values[entry] = known[entry].kind.value_of(f"{name}.{entry}", value)
    return section(**values)


def _unknown_key(name: str, known: Collection[str]) -> ConfigError:
    table, _, short = name.rpartition(".")
    if table and short in _TOP_LEVEL:
        problem = f"{short} is a top-level key: put it above the first [table]"
        return ConfigError(name, problem, "`exchange config keys` shows the table of each key")
    nearest = difflib.get_close_matches(short, known, n=1, cutoff=0.5)
    hint = f"did you mean {nearest[0]}?" if nearest else f"valid keys: {', '.join(sorted(known))}"
    return ConfigError(
        name, f"there is no such key; {hint}", "`exchange config keys` lists every key"
    )


def _read_list(
    name: str, document: dict[str, Any], folder: Path, warn: Warn
) -> tuple[tuple[Any, ...], Tables]:
    """The members of one of LISTS, from its tables or from the CSV file that it names, and the keys
    that each of them has there."""
    section, identity = LISTS[name]
    items = document[name]
    example = f'{identity} = "..."'
    if isinstance(items, list) and (items or name in SAMPLE_CLIENTS):
        tables = [(f"{name}[{position}]", item) for position, item in enumerate(items, 1)]
    elif items and isinstance(items, str) and "\0" not in items and name in CSV_LISTS:
        key = CSV_LISTS[name]
        columns = keys.COLUMNS.value_of(key, document.get(key, []))
        option = f'{key} = ["{{}}"] in {FILE_NAME}'
        if name == "instruments":
            option = f"{COLUMN_OPTION} of `exchange init` ({key} in {FILE_NAME})"
        tables = read_csv_members(folder / items, section, identity, columns, warn, option)
    else:
        in_csv = f', or {name} = "{name}.csv" above the first table' if name in CSV_LISTS else ""
        problem = f"{items!r} is not a list of tables"
        raise ConfigError(name, problem, f"[[{name}]] with {example}{in_csv}")
    found: dict[str, Any] = {}
    for place, table in tables:
        member = read_table(place, section, table)
        who = getattr(member, identity)
        if who == "":
            raise ConfigError(f"{place}.{identity}", "is missing", example)
        if who in found:
            first, _ = tables[list(found).index(who)]
            problem = f"{who!r} appears twice, first in {first}"
            raise ConfigError(f"{place}.{identity}", problem, example)
        found[who] = member
    return tuple(found.values()), dict(zip(found, (table for _, table in tables), strict=True))


# --- constraints between keys ---------------------------------------------------------------------


def _check_each_partition(config: Config) -> None:
    """Each partition is a valid exchange, and no two listen at one address."""
    check_partitions(config)
    seen: dict[tuple[bool, Address], str] = {}
    for number in range(len(config.partitions)):
        own, where = config._view(number), f"partitions[{number + 1}]"
        try:
            _check_addresses(own)
            _check_spares(own)
            _check_unicast_feed(own)
            _check_gateways(own)
        except ConfigError as error:
            raise ConfigError(where, str(error)) from error
        udp = _named_addresses(own, ("line_a", "line_b", "rerequest")) + unicast_addresses(own)
        for is_udp, named in ((False, tcp_addresses(own)), (True, udp)):
            for address, key in named:
                name = f"{where}.addresses.{key}"
                if (first := seen.setdefault((is_udp, address), name)) != name:
                    raise ConfigError(name, f"{address} is also the address of {first}")


def _check_further_accounts(config: Config) -> None:
    firm_of = {each.account: each.firm for each in config.accounts}
    for session in config.fix_sessions:
        where, firm = f"fix_sessions.{session.comp_id}.accounts", firm_of[session.account]
        for name in session.accounts if session.accounts != ALL_OF_THE_FIRM else ():
            if name in ALL_OF_THE_FIRM:
                raise ConfigError(where, '"*" must be the only entry', '["*"]')
            if name not in firm_of:
                raise ConfigError(where, f"{name!r} is not one of [[accounts]]", '["*"]')
            if firm_of[name] != firm:
                problem = (
                    f"{name!r} belongs to firm {firm_of[name]}, but a session trades only for "
                    f"accounts of its own firm {firm}"
                )
                raise ConfigError(where, problem, '["*"]')
        if len(set(session.accounts)) < len(session.accounts):
            raise ConfigError(where, "names an account twice", '["*"]')


def _check_gateways(config: Config) -> None:
    for session in config.served(FIX).values():
        if session.gateway > (count := len(config.addresses.fix)):
            problem = f"{session.gateway} is not a FIX gateway 1..{count} (addresses.fix)"
            raise ConfigError(f"fix_sessions.{session.comp_id}.gateway", problem, "1")


def _check_addresses(config: Config) -> None:
    """Each process has all its ports, and no address has two listeners."""
    if unknown := set(config.cluster.observers) - set(config.node_ids):
        problem = (
            f"there is no node {min(unknown)}: add its addresses to addresses.node_raft, "
            "node_client and node_http"
        )
        raise ConfigError("cluster.observers", problem, "[4]")
    if config.cluster.observers and len(config.voter_ids) not in (3, 5):
        problem = f"the number of nodes that vote is {len(config.voter_ids)}, not 3 or 5"
        raise ConfigError("cluster.observers", problem, "[4]")
    if len(config.voter_ids) not in (3, 5):
        problem = f"the number of nodes is {len(config.node_ids)}, not 3 or 5"
        raise ConfigError("addresses.node_raft", problem, keys.ADDRESSES.example)
    for first, *others in (kind.ports for kind in PROCESSES):
        count = len(config.addresses_of(first))
        for name in others:
            if (found := len(config.addresses_of(name))) != count:
                problem = f"{found} addresses, but addresses.{first} has {count}"
                example = toml_text(getattr(Addresses(), name))
                raise ConfigError(f"addresses.{name}", problem, example)
    count = len(config.addresses.glimpse)
    for name in ("rerequest", "itch"):
        if (found := len(config.addresses_of(name))) not in (0, count):
            problem = f"{found} addresses, but addresses.glimpse has {count}"
            port = config.addresses_of(name)[0].port
            hosts = (each.host for each in config.addresses.glimpse)
            example = toml_text([Address(host, port + n) for n, host in enumerate(hosts)])
            raise ConfigError(f"addresses.{name}", problem, example)
    udp = _named_addresses(config, ("line_a", "line_b", "rerequest"))
    for named in (tcp_addresses(config), udp + unicast_addresses(config)):
        seen: dict[Address, str] = {}
        for address, name in named:
            if address in seen:
                problem = f"{address} is also the address of addresses.{seen[address]}"
                if name in UNICAST_FEED:
                    problem += " (a receiver of the feed takes its port and the next one)"
                free = max(other.port for other in seen) % HIGHEST_PORT + 1
                raise ConfigError(f"addresses.{name}", problem, f'"{address.host}:{free}"')
            seen[address] = name
    # The commands of `exchange` read the pages at the addresses in the file.
    host = config.addresses.monitoring_bind_host
    for address, name in _named_addresses(config, OPERATORS_HTTP):
        if is_loopback(address.host) and not is_loopback(host) and host not in ("", "0.0.0.0"):
            problem = f"{address} is on loopback, but addresses.monitoring_bind_host is {host!r}"
            raise ConfigError(f"addresses.{name}", problem, f'"{host}:{address.port}"')


def _check_web_gateways(config: Config) -> None:
    for key in ("web.removed_gateways", "web.optional_gateways"):
        if (number := max(config.value(key), default=0)) > len(config.addresses.web):
            problem = (
                f"there is no gateway {number} in addresses.web: remove the number, or add the "
                "gateway's addresses"
            )
            raise ConfigError(key, problem, "[]")
    if (gateways := config.processes(WEB)) and all(each.is_optional for each in gateways):
        problem = "has all web gateways, but at least one must always run: remove its number"
        example = str([each.number for each in gateways[1:]])
        raise ConfigError("web.optional_gateways", problem, example)


def _check_spares(config: Config) -> None:
    """A spare has the same ports as its process."""
    for kind in PROCESSES:
        if not any(map(config.addresses_of, kind.spare_ports)):
            continue
        for key, of_spare in zip(
            (*kind.ports, *kind.optional_ports), kind.spare_ports, strict=True
        ):
            count, found = len(config.addresses_of(key)), len(config.addresses_of(of_spare))
            if found != count:
                problem = f"{found} addresses, but addresses.{key} has {count}"
                port = config.addresses_of(key)[0].port if count else 0
                example = f'"10.0.0.2:{port}"' if count else '""'
                raise ConfigError(f"addresses.{of_spare}", problem, example)
    if config.fix.test_exchange and config.addresses.fix_spare:
        problem = "a test exchange breaks sessions on purpose, and its gateway can have no spare"
        raise ConfigError("addresses.fix_spare", problem, "[]")


def _check_unicast_feed(config: Config) -> None:
    """Each process that reads the feed can get it."""
    for kind in (kind for kind in PROCESSES if kind.feed):
        readers, found = config.addresses_of(kind.ports[0]), len(config.addresses_of(kind.feed))
        if found == len(readers) or (not found and config.addresses.multicast):
            continue
        problem = f"{found} addresses, but addresses.{kind.ports[0]} has {len(readers)}"
        if not found:
            problem = f"is not set, so with multicast = false {kind.title} would get no feed"
        port = 5001 if kind.name == "marketdata" else 5003
        lines = [f"{each.host}:{port + 2 * place}" for place, each in enumerate(readers)]
        example = toml_text(lines[0] if len(lines) == 1 else lines)
        raise ConfigError(f"addresses.{kind.feed}", problem, example)


def _check_clients(config: Config) -> None:
    """Each client has a unique name, and its account, gateway and copied sessions exist."""
    accounts, sessions = config.by_name("accounts"), config.sessions
    named: dict[str, str] = {}
    for clients in SAMPLE_CLIENTS:
        for name, client in config.by_name(clients).items():
            where = f"{clients}.{name}"
            if client.account not in accounts:
                problem = f"{client.account!r} is not one of [[accounts]]"
                if getattr(config, clients) is getattr(Config(), clients):
                    problem += f"; {name} is a sample, because the file has no [[{clients}]]"
                    raise ConfigError(clients, problem, f"{clients} = [] above the first table")
                raise ConfigError(f"{where}.account", problem, min(accounts))
            # User names are compared without regard to case.
            if (first := named.setdefault(name.upper(), where)) != where:
                raise ConfigError(where, f"{first} has the same name", "OUCH1")
    _check_further_accounts(config)
    _check_gateways(config)
    readable = {*sessions, *config.web_sessions, EVERYBODY, ALL_WEB_SESSIONS}
    firms = {each.firm for each in config.accounts}
    for reader in config.drop_copy_sessions:
        where = f"drop_copy_sessions.{reader.comp_id}"
        if reader.comp_id in sessions:
            raise ConfigError(where, "a trading session has the same name", "RISK1")
        if reader.names_nothing and config.refuse_unsafe_defaults:
            raise ConfigError(where, NAMES_NOTHING, f'firms = ["{min(firms, default="FIRM1")}"]')
        if reader.accounts and (reader.sessions or reader.firms):
            problem = "is set together with sessions or firms: use a second drop copy session"
            raise ConfigError(f"{where}.accounts", problem, "[]")
        for name in reader.accounts:
            if name not in accounts:
                problem = f"{name!r} is not one of [[accounts]]"
                raise ConfigError(f"{where}.accounts", problem, f'["{min(accounts)}"]')
        for name in reader.firms:
            if name not in firms:
                problem = f"{name!r} is not the firm of an account in [[accounts]]"
                raise ConfigError(f"{where}.firms", problem, f'["{min(firms)}"]')
        for name in reader.sessions:
            if name not in readable:
                problem = f"{name!r} is not in [[fix_sessions]] or [[ouch_users]]"
                if name.startswith(web_session("")):
                    problem = f"{name!r} is not the web session of an account in [[accounts]]"
                raise ConfigError(f"{where}.sessions", problem, f'["{min(sessions)}"]')
    taken = {*sessions, *config.by_name("drop_copy_sessions")}
    for name in config.by_name("market_data_sessions"):
        if name in taken:
            problem = "a trading or drop copy session has the same name"
            raise ConfigError(f"market_data_sessions.{name}", problem, "MD1")
    for kind in PROCESSES:
        authority = f"{kind.listener}client_authority"
        for name, client in config.by_name(kind.clients).items():
            where = f"{kind.clients}.{name}"
            default = type(client)().password  # of OUCH users it is not empty
            if client.password != default and client.password_hash is not None:
                raise ConfigError(f"{where}.password", "is set together with password_hash", '""')
            if client.certificate_name and config.value(authority) is None:
                problem = f"is set, but {authority} is not"
                raise ConfigError(f"{where}.certificate_name", problem, '""')


def _check_client_ids(config: Config) -> None:
    """Two processes with one name would keep displacing each other at the nodes. With TLS the names
    are also those of files and of certificates."""
    seen: dict[str, str] = {}
    for kind in (kind for kind in PROCESSES if kind.client_id):
        key, name = kind.client_id, config.value(kind.client_id)
        if config.tls.authority is not None and not re.fullmatch("[A-Za-z0-9_-]+", name):
            allowed = "only letters, digits, '-' and '_' are allowed"
            raise ConfigError(key, f"{name!r} is used in a certificate: {allowed}", '"fix-1"')
        for client_id in (process.client_id for process in config.places(kind)):
            if client_id in seen:
                problem = f"{client_id!r} is also the name of a process of {seen[client_id]}"
                raise ConfigError(key, problem, '"fix-1", "ouch", "drop-copy", "marketdata"')
            seen[client_id] = key


def _check_timeouts(config: Config) -> None:
    """One late heartbeat must not count as a failure."""
    marketdata, cluster = config.marketdata, config.cluster
    if marketdata.silent_after_ms < 2 * marketdata.heartbeat_ms:
        problem = f"{marketdata.silent_after_ms} is less than twice marketdata.heartbeat_ms"
        raise ConfigError("marketdata.silent_after_ms", problem, str(3 * marketdata.heartbeat_ms))
    if cluster.suspect_after_ms < 3 * cluster.heartbeat_ms:
        problem = f"{cluster.suspect_after_ms} is less than three times cluster.heartbeat_ms"
        raise ConfigError("cluster.suspect_after_ms", problem, str(6 * cluster.heartbeat_ms))


def _check_reference_data(config: Config) -> None:
    """The state machine of a new cluster asserts that its first command is valid, and a log cannot
    be corrected, so invalid reference data is refused here."""
    per_gateway = Counter(session.gateway for session in config.fix_sessions)
    busiest = max(per_gateway.values(), default=0)
    copied = {name for each in config.drop_copy_sessions for name in config.copied_by(each)}
    another = "a second exchange for the rest"
    for name, count, scope, most, remedy in (
        ("instruments", len(config.instruments), "", HIGHEST_STOCK_LOCATE, another),
        ("accounts", len(config.accounts), "", ACCOUNTS_MAX, "an account for each member"),
        ("fix_sessions", busiest, " of one gateway", MAX_OWNERS, "gateway = 2"),
        ("ouch_users", len(config.ouch_users), "", MAX_OWNERS, another),
        ("drop_copy_sessions", len(copied), " sessions to copy", MAX_OWNERS, '["CLIENT1"]'),
    ):
        if count > most:
            raise ConfigError(name, f"there are {count}{scope}; at most {most} are allowed", remedy)
    if problems := reference_data_problems(*reference_data(config)):
        where = "instruments, accounts, sessions"
        raise ConfigError(where, several(problems, "; "), 'symbol = "AAPL"')


def _check_client_tls(config: Config) -> None:
    """A certificate and its key require each other, and an authority for clients requires both."""
    for listener in LISTENERS:
        certificate, key, authority = (listener + name for name in LISTENER_KEYS)
        for missing, given in ((certificate, key), (key, certificate)):
            if config.value(missing) is None and config.value(given) is not None:
                example = f'"tls/{listener.partition(".")[0]}.pem"'
                raise ConfigError(missing, f"is missing, but {given} is set", example)
        if config.value(authority) is not None and config.value(certificate) is None:
            raise ConfigError(authority, f"needs {certificate} and {key}", '""')
