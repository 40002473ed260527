"""The exchange.toml of an embedded exchange, from the arguments of `Exchange`."""

from __future__ import annotations

import csv
import json
import tomllib
from collections.abc import Callable, Mapping, Sequence
from datetime import date, time, tzinfo
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import new_cluster_id
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import (
    CSV_LISTS,
    FILE_NAME,
    LISTS,
    TABLES,
    Config,
    load,
    resolved,
)
from replicated_exchange.exchange.config.partitions import ports_of_partitions
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.exchange.config.text_file import read_text_file
from replicated_exchange.exchange.config.trading_day import TradingDaySection
from replicated_exchange.exchange.folders.new_folder import (
    RETENTIONS,
    SAMPLE_PRICES,
    SPARES,
    new_config,
    partition_tables,
)
from replicated_exchange.exchange.terminal.output import listed
from replicated_exchange.oms.price import format_price

Members: TypeAlias = Sequence[str] | Mapping[str, Any] | Path
Document: TypeAlias = dict[str, Any]

_SHARED_LOOP: Final = {
    "cluster.heartbeat_ms": 50,
    "cluster.suspect_after_ms": 250,
    "cluster.segment_bytes": 1 << 18,
    "cluster.disk_reserve_segments": 0,
    "fix.test_exchange": True,
}
"""Idle nodes leave the processor to the user's code, and their files are small."""
_UNLIKE_A_NEW_EXCHANGE: Final = {"trading_day.night_orders": False}
"""Users' tests rely on the rejection of an order after the close."""
_JUMPS: Final = {"trading_day.call_after_outage_s": 0}
"""A jump is no outage."""
_VIRTUAL_TIME: Final = {"cluster.heartbeat_ms": 500, "cluster.suspect_after_ms": 1_500, **_JUMPS}
_OF_THE_INSTALLATION: Final = (
    *("data_dir", "base_port", "addresses", "sites", "tls", "login", "tuning", "venues"),
    *("routing", "store", "kafka", "notifications", "signup", "archive"),
    *("cluster.id", "cluster.observers", "marketdata.feed_session", "kyc.webhook_secret_file"),
)
"""Left out of a user's file: a test must not reach the servers and folders of a real exchange."""
_CLIENTS_MAX: Final = 99
"""So many of the accounts that the arguments name get a FIX session and an OUCH user."""


def write_configuration(
    folder: Path,
    *,
    source: Path | None,
    instruments: Members | None,
    accounts: Members | None,
    settings: Mapping[str, Any],
    is_virtual: bool,
    is_paced: bool = False,
    spares: bool = False,
    partitions: int | None = None,
    closed_dates: Callable[[tzinfo], list[date]] | None = None,
) -> Config:
    """Write FOLDER/exchange.toml with free ports, and load it. `closed_dates` gives the holidays
    of a schedule for which the user has set no calendar. Raises ValueError."""
    sample = tomllib.loads(default_text(config=new_config(with_pages=True, with_prices=True)))
    try:
        _update(sample, _UNLIKE_A_NEW_EXCHANGE)
        document = sample if source is None else _market_of(source)
        feed_session = system.token_hex(5).upper()
        own = {"cluster.id": new_cluster_id(), "marketdata.feed_session": feed_session}
        _update(document, {"addresses": sample["addresses"], **own, **_SHARED_LOOP})
        _update(document, {"store.holds_events": True})
        _update(document, (_VIRTUAL_TIME if is_virtual else {}) | ({} if source else RETENTIONS))
        if is_paced:
            _update(document, _JUMPS)
        if spares:
            _update(document, SPARES | {"fix.test_exchange": False})
        if instruments is not None:
            document["instruments"] = _members("instruments", instruments)
        if accounts is not None:
            document["accounts"] = _members("accounts", accounts)
            document |= {"fix_sessions": [], "ouch_users": []}
            if source is None:
                document |= _clients_of(resolved(_plain(document), folder))
        _update(document, settings)
        tables = document.pop("partitions", ())
        if partitions is not None or tables:
            document |= _partitions(_plain(document), folder, partitions, tables)
        unshifted = resolved(_plain(document) | {"base_port": 0}, folder)
        day = unshifted.trading_day
        if closed_dates and day.enabled and not _has_own_calendar(day, settings):
            holidays = [e for e in closed_dates(day.time_zone) if e.weekday() in day.weekdays]
            _update(document, {"trading_day.holidays": holidays})
        own_ports = [one.port for each in unshifted.processes() for one in each.addresses.values()]
        own_ports += [one.port for one in unshifted.addresses.rerequest]
        own_ports += ports_of_partitions(len(unshifted.partitions))
        if not document.get("base_port"):
            document["base_port"] = free_base_port(own_ports)
        write_file(folder / FILE_NAME, _toml(_plain(document)).encode(), PRIVATE)
        config = load(folder / FILE_NAME)
    except ConfigError as error:
        raise ValueError(str(error)) from None
    config.data_dir.mkdir(mode=0o700, exist_ok=True)
    return config


def _has_own_calendar(day: TradingDaySection, settings: Mapping[str, Any]) -> bool:
    """An empty list of holidays counts only in `settings`, because it is the default of a file."""
    is_set = "trading_day.holidays" in settings or "holidays" in settings.get("trading_day", ())
    return is_set or bool(day.holidays) or {*day.weekdays} != {*TradingDaySection().weekdays}


def _partitions(document: Document, folder: Path, count: int | None, given: Any) -> Document:
    """The key `partitions`: `count` even ones, or the `given` tables with ports of their own."""
    text = partition_tables(document, folder, len(given) if count is None else count)
    tables = tomllib.loads(text).get("partitions", [])
    if len(tables) == len(given):
        tables = [
            {**own, "addresses": each["addresses"]} for own, each in zip(given, tables, strict=True)
        ]
    return {"partitions": tables} if tables else {}


def write_positions(config: Config, positions: object) -> Path:
    """Write the file for `exchange accounts import-positions`. Each share has cost its reference
    price. Raises ValueError."""
    if not isinstance(positions, Mapping) or not all(
        isinstance(each, Mapping) for each in positions.values()
    ):
        raise ValueError('positions must be a dict such as {"ACC1": {"AAPL": 100}}')
    instruments = (config.whole or config).instruments
    prices = {each.symbol: format_price(each.reference_price) for each in instruments}
    path = config.data_dir.with_name("positions.csv")
    with path.open("w", newline="") as file:
        rows = csv.writer(file)
        rows.writerow(("account", "symbol", "quantity", "price"))
        for account, held in positions.items():
            for symbol, quantity in held.items():
                if symbol not in prices:
                    raise ValueError(f"positions: {symbol!r} is not one of {listed([*prices])}")
                rows.writerow((account, symbol, quantity, prices[symbol]))
    return path


def _market_of(source: Path) -> Document:
    """The instruments, accounts, clients and rules of a user's file."""
    source = source / FILE_NAME if source.is_dir() else source
    load(source)  # for its messages
    document = tomllib.loads(read_text_file(source, FILE_NAME))
    for key in _OF_THE_INSTALLATION:
        table, _, name = key.rpartition(".")
        (document.get(table, {}) if table else document).pop(name, None)
    for name, value in document.items():
        if name in CSV_LISTS and isinstance(value, str):
            document[name] = (source.parent / value).resolve()
        elif name in TABLES:
            document[name] = {key: each for key, each in value.items() if "tls_" not in key}
        elif name in LISTS:  # there is one gateway of each kind
            document[name] = [{k: v for k, v in each.items() if k != "gateway"} for each in value]
    return document


def _members(name: str, given: Members) -> Any:
    """The value of the key `instruments` or `accounts`."""
    identity = LISTS[name][1]
    if isinstance(given, Path) or (isinstance(given, str) and given.lower().endswith(".csv")):
        return Path(given).resolve()
    if isinstance(given, str) or not isinstance(given, Sequence | Mapping) or not given:
        example = '{"AAPL": "100.00"}' if name == "instruments" else '{"ANN": 50_000}'
        raise ValueError(
            f"{name} is {given!r}: give a list of names, a dict such as {example}, "
            "or the Path of a CSV file"
        )
    members = []
    for place, who in enumerate(given, 1):
        value = given[who] if isinstance(given, Mapping) else {}
        usual: Document
        if name == "instruments":
            usual = {"reference_price": f"{SAMPLE_PRICES.get(str(who), 100)}.00"}
            keys = value if isinstance(value, Mapping) else {"reference_price": str(value)}
        else:
            keys = value if isinstance(value, Mapping) else {"cash": value}
            usual = {"firm": f"FIRM{place}", "type": "cash" if "cash" in keys else "house"}
        members.append({identity: who, **usual, **keys})
    return members


def _clients_of(config: Config) -> Document:
    numbered = list(enumerate((each.account for each in config.accounts[:_CLIENTS_MAX]), 1))
    return {
        "fix_sessions": [{"comp_id": f"CLIENT{n}", "account": name} for n, name in numbered],
        "ouch_users": [
            {"username": f"OUCH{n}", "password": "password", "account": name}
            for n, name in numbered
        ],
    }


def _update(document: Document, settings: Mapping[str, Any]) -> None:
    """Keys may be dotted, and a table keeps the keys that are not named."""
    for key, value in settings.items():
        table, _, name = str(key).partition(".")
        changes = {name: value} if name else value
        if isinstance(changes, Mapping) and isinstance(document.setdefault(table, {}), dict):
            document[table] = {**document[table], **changes}
        elif name:
            raise ValueError(
                f"settings has {key!r}, but {table} is not a table: set {table!r} itself"
            )
        else:
            document[table] = value


def _plain(value: Any) -> Any:
    """The same with the types of a TOML document."""
    if isinstance(value, Mapping):
        return {str(key): _plain(each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [*map(_plain, value)]
    if isinstance(value, Path):
        return str(value.resolve())
    return str(value) if isinstance(value, Decimal | date | time) else value


def _toml(document: Document) -> str:
    def text(value: Any) -> str:
        if isinstance(value, dict):
            return f"{{{', '.join(f'{text(key)} = {text(each)}' for key, each in value.items())}}}"
        if isinstance(value, list):
            return f"[{', '.join(map(text, value))}]"
        return json.dumps(value, ensure_ascii=False)

    def table(heading: str, values: Document) -> str:
        return "".join([heading, *(f"{key} = {text(each)}\n" for key, each in values.items())])

    lists = {key: each for key, each in document.items() if key in LISTS and type(each) is list}
    tables = [table(f"\n[{key}]\n", each) for key, each in document.items() if key in TABLES]
    tables += [table(f"\n[[{key}]]\n", one) for key, each in lists.items() for one in each]
    top = {key: each for key, each in document.items() if not (key in TABLES or lists.get(key))}
    return "".join([table("", top), *tables])
