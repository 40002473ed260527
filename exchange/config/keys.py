"""The kinds of values in exchange.toml, and ConfigError.

Each key is declared once, as a dataclass field: its type, its default, and below it the text for
docs/configuration.md. The type defines the allowed values, alone or as `Annotated[int, Meta(ge=1,
le=60)]` or `Annotated[int, PRICE]`. The reader, `exchange init`, the error messages and the
reference page all use that declaration.
"""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from collections.abc import Callable, Sequence
from datetime import UTC, date, time, tzinfo
from enum import Enum
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path
from typing import Any, Final, NamedTuple, get_type_hints
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from msgspec import Meta

from cluster.admission.passwords import PasswordHash
from cluster.identity import ID_LENGTH_MAX
from cluster.settings import Address
from oms.price import HIGHEST_PRICE, format_price, parse_price
from oms.state.reference_data import LONGEST_SYMBOL, is_symbol

HIGHEST_PORT = 65_535


class ConfigError(Exception):
    """A configuration key has an invalid value.

    The text names the key, the value found, what is allowed, and an example.
    """

    def __init__(self, key: str, problem: str, example: str) -> None:
        super().__init__(f"{key}: {problem}; example: {example}")
        self.key = key


class WrongItem(ValueError):
    """One item of a list is invalid."""

    def __init__(self, item: object) -> None:
        super().__init__(item)
        self.item = item


def shown(value: object) -> str:
    """A value as it is written in the file."""
    return value.isoformat() if isinstance(value, date | time) else repr(value)


def several(items: Sequence[str], separator: str = ", ", most: int = 3) -> str:
    """Join the first items for a sentence, and count the rest."""
    more = f" and {len(items) - most:,} more" if len(items) > most else ""
    return separator.join(items[:most]) + more


class Kind(NamedTuple):
    """A kind of value: its reader, and a description of the allowed values.

    `read` takes what the TOML reader found and returns the value; it raises ValueError on anything
    else. `write` gives the TOML text of a value.
    """

    read: Callable[[Any], Any]
    allowed: str
    example: str
    write: Callable[[Any], str]


def toml_text(value: object) -> str:
    """A TOML literal of a str, bool, int or list of these."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return f"{value:_}" if value >= 10_000 and value % 1_000 == 0 else str(value)
    if isinstance(value, (list, tuple)) and not isinstance(value, Address):
        return "[" + ", ".join(toml_text(item) for item in value) + "]"
    escaped = str(value).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def integer(low: int, high: int, example: int) -> Kind:
    """A whole number within low..high, both inclusive."""

    def read(value: Any) -> int:
        if type(value) is not int or not low <= value <= high:
            raise ValueError
        return value

    return Kind(read, f"a whole number {low}..{high}", str(example), toml_text)


def _read_flag(value: Any) -> bool:
    if not isinstance(value, bool):
        raise ValueError
    return value


FLAG = Kind(_read_flag, "true or false", "true", toml_text)


def text(longest: int, example: str, *, may_be_empty: bool = False) -> Kind:
    """Printable ASCII without SOH and `=`, which is valid in any message."""

    def read(value: Any) -> str:
        if not isinstance(value, str) or len(value) > longest or not (value or may_be_empty):
            raise ValueError
        if not value.isascii() or not value.isprintable() or "=" in value:
            raise ValueError
        return value

    least = 0 if may_be_empty else 1
    allowed = f"a text of {least}..{longest} printable ASCII characters without '='"
    return Kind(read, allowed, f'"{example}"', toml_text)


def _read_symbol(value: Any) -> str:
    if not isinstance(value, str) or "=" in value or not is_symbol(value):
        raise ValueError
    return value


SYMBOL = Kind(
    _read_symbol,
    f"a symbol of 1..{LONGEST_SYMBOL} printable ASCII characters without blanks and '='",
    '"AAPL" or "BRK.B"',
    toml_text,
)


def choice(members: type[Enum], names: dict[str, Enum] | None = None) -> Kind:
    """A member of an enumeration, by its name in the file."""
    by_name = names if names is not None else {str(member.value): member for member in members}
    name_of = {member: name for name, member in by_name.items()}

    def read(value: Any) -> Enum:
        if not isinstance(value, str) or value not in by_name:
            raise ValueError
        return by_name[value]

    allowed = "one of " + ", ".join(f'"{name}"' for name in by_name)
    return Kind(read, allowed, f'"{next(iter(by_name))}"', lambda value: f'"{name_of[value]}"')


def parse_address(value: Any) -> Address:
    """`host:port` with a port of 1..65535 (IPv4 or a name); raises ValueError."""
    if not isinstance(value, str):
        raise ValueError
    host, separator, port = value.rpartition(":")
    if not (host and separator and port.isascii() and port.isdigit()) or ":" in host:
        raise ValueError
    if not 1 <= int(port) <= HIGHEST_PORT or any(character.isspace() for character in host):
        raise ValueError
    return Address(host, int(port))


ADDRESS = Kind(parse_address, "host:port (port 1-65535)", '"127.0.0.1:9001"', toml_text)


def _read_group(value: Any) -> Address:
    address = parse_address(value)
    if not ipaddress.IPv4Address(address.host).is_multicast:
        raise ValueError
    return address


GROUP = Kind(
    _read_group,
    "group:port with an IPv4 multicast group (224.0.0.0 - 239.255.255.255; port 1-65535)",
    '"239.10.10.1:5001"',
    toml_text,
)


def _read_addresses(value: Any) -> tuple[Address, ...]:
    if not isinstance(value, list) or not value:
        raise ValueError
    addresses = []
    for item in value:
        try:
            addresses.append(parse_address(item))
        except ValueError as error:
            raise WrongItem(item) from error
    return tuple(addresses)


ADDRESSES = Kind(
    _read_addresses,
    "host:port (port 1-65535) in a list with one per node",
    '["node1:7001", "node2:7001", "node3:7001"]',
    toml_text,
)


def _read_gateways(value: Any) -> tuple[Address, ...]:
    return (parse_address(value),) if isinstance(value, str) else _read_addresses(value)


GATEWAYS = Kind(
    _read_gateways,
    "host:port (port 1-65535), or a list with one per gateway",
    '["127.0.0.1:9001"]',
    toml_text,
)


GATEWAYS_OR_NONE = Kind(
    lambda value: () if value == [] else _read_gateways(value),
    "host:port (port 1-65535), or a list with one per gateway, which may be empty",
    '["127.0.0.1:8080"]',
    toml_text,
)


def _read_networks(value: Any) -> tuple[IPv4Network | IPv6Network, ...]:
    if not isinstance(value, list):
        raise ValueError
    networks = []
    for item in value:
        try:
            networks.append(ipaddress.ip_network(item if isinstance(item, str) else ""))
        except ValueError as error:
            raise WrongItem(item) from error
    return tuple(networks)


NETWORKS = Kind(
    _read_networks,
    "a network (address/bits, zero after the bits) or an address, in a list",
    '["10.0.0.0/8", "192.0.2.7"]',
    toml_text,
)


def _read_password_hash(value: Any) -> PasswordHash | None:
    if not isinstance(value, str):
        raise ValueError
    return PasswordHash.parse(value) if value else None


def _read_caseless_hash(value: Any) -> PasswordHash | None:
    found = _read_password_hash(value)
    if found is not None and not found.is_caseless:
        raise ValueError
    return found


def _hash_text(value: PasswordHash | None) -> str:
    return toml_text("" if value is None else str(value))


PASSWORD_HASH = Kind(
    _read_password_hash,
    'the output of `exchange hash-password`, or ""',
    '"scrypt$16384$8$1$2f...$9c..."',
    _hash_text,
)
CASELESS_HASH = Kind(
    _read_caseless_hash,
    'the output of `exchange hash-password --ouch`, or ""',
    '"scrypt-caseless$16384$8$1$2f...$9c..."',
    _hash_text,
)


def _read_names(value: Any) -> tuple[str, ...]:
    if not isinstance(value, list):
        raise ValueError
    for item in value:
        if not isinstance(item, str) or not item:
            raise WrongItem(item)
    return tuple(value)


NAMES = Kind(_read_names, "a name, in a list", '["CLIENT1", "OUCH1"]', toml_text)


_HOST_NAME = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*", re.ASCII)


def _read_host_names(value: Any) -> tuple[str, ...]:
    for item in _read_names(value):
        if not _HOST_NAME.fullmatch(item):
            raise WrongItem(item)
    return tuple(value)


HOST_NAMES = Kind(
    _read_host_names,
    "a host name without a port, in a list",
    '["exchange.example.com"]',
    toml_text,
)


def _read_interface(value: Any) -> str:
    if not isinstance(value, str) or ipaddress.IPv4Address(value).is_multicast:
        raise ValueError
    return value


INTERFACE = Kind(
    _read_interface,
    "the IPv4 address of a network interface (0.0.0.0: the one of the default route)",
    '"127.0.0.1"',
    toml_text,
)


def _read_path(value: Any) -> Path:
    if not isinstance(value, str) or not value or "\0" in value:
        raise ValueError
    return Path(value)


PATH = Kind(_read_path, "a path, absolute or relative to this file", '"data"', toml_text)


def _read_path_or_nothing(value: Any) -> Path | None:
    return None if value == "" else _read_path(value)


PATH_OR_NOTHING = Kind(
    _read_path_or_nothing,
    'a path, absolute or relative to this file, or ""',
    '"tls/ca.pem"',
    lambda value: toml_text("" if value is None else value),
)


def _read_price(value: Any) -> int:
    price = parse_price(value) if isinstance(value, str) else None
    if price is None or price <= 0:
        raise ValueError
    return price


PRICE = Kind(
    _read_price,
    f"a price above 0 and up to {format_price(HIGHEST_PRICE)} as text with at most four decimals",
    '"100.00"',
    lambda value: f'"{format_price(value)}"',
)


def _read_session(value: Any) -> str:
    if not isinstance(value, str) or not 1 <= len(value) <= 10:
        raise ValueError
    if not (value.isascii() and value.isalnum()):
        raise ValueError
    return value


SESSION = Kind(_read_session, "1..10 ASCII letters and digits", '"EXCH000001"', toml_text)


def _read_exchange_id(value: Any) -> str:
    if not isinstance(value, str) or len(value) > ID_LENGTH_MAX:
        raise ValueError
    if not ((value.isascii() and value.replace("-", "").isalnum()) or value == ""):
        raise ValueError
    return value


EXCHANGE_ID = Kind(
    _read_exchange_id,
    f"0..{ID_LENGTH_MAX} ASCII letters, digits and '-'",
    '"nyc-production"',
    toml_text,
)


def _read_counted_session(value: Any) -> str:
    if not _read_session(value)[-1].isdigit():
        raise ValueError
    return str(value)


COUNTED_SESSION = Kind(
    _read_counted_session,
    "1..10 ASCII letters and digits that end in a number with enough digits to count the days",
    '"EXCH000001"',
    toml_text,
)


_TIME_OF_DAY = re.compile(r"(\d?\d):(\d\d)(?::(\d\d))?", re.ASCII)


def read_time(value: Any) -> time:
    """A time of day as HH:MM:SS, H:MM or TOML's own local time; raises ValueError."""
    if isinstance(value, time) and value.microsecond == 0:
        return value
    found = _TIME_OF_DAY.fullmatch(value) if isinstance(value, str) else None
    if found is None:
        raise ValueError
    return time(int(found[1]), int(found[2]), int(found[3] or 0))


def _read_zone(value: Any) -> tzinfo:
    if not isinstance(value, str):
        raise ValueError
    if value == str(UTC):
        return UTC  # also on a machine without a database of time zones
    try:
        return ZoneInfo(value)
    except (ZoneInfoNotFoundError, OSError) as error:
        raise ValueError(f"{value} is not a time zone known to this machine") from error


TIME = Kind(read_time, "a time of day HH:MM:SS", '"09:30:00"', toml_text)
ZONE = Kind(
    _read_zone,
    "a time zone of the IANA database that this machine has",
    '"America/New_York"',
    toml_text,
)


SECRET: Final = "secret"
"""Annotates a key whose value is never shown."""
NO_KEY: Final = "no key"
"""Annotates a field that is not a key of the file."""

_OF_TYPE: Final[dict[Any, Kind]] = {
    bool: FLAG,
    Path: PATH,
    Path | None: PATH_OR_NOTHING,
    Address: ADDRESS,
    tuple[Address, ...]: ADDRESSES,
    tuple[IPv4Network | IPv6Network, ...]: NETWORKS,
    PasswordHash | None: PASSWORD_HASH,
    time: TIME,
    tzinfo: ZONE,
}
"""The Kind of a type without annotations."""


class Key(NamedTuple):
    """A declared key of the file."""

    kind: Kind
    default: Any
    is_secret: bool


_DECLARED: Final[dict[type[Any], dict[str, Key]]] = {}


def keys_of(section: type[Any]) -> dict[str, Key]:
    """The keys of a section by name, without tables and lists of tables."""
    if section in _DECLARED:  # there may be thousands of one section
        return _DECLARED[section]
    hints = get_type_hints(section, include_extras=True)
    found = _DECLARED[section] = {}
    for item in dataclasses.fields(section):
        hint = hints[item.name]
        annotations = getattr(hint, "__metadata__", ())
        kind = _kind(hint.__origin__ if annotations else hint, annotations, item)
        if kind is not None and NO_KEY not in annotations:
            found[item.name] = Key(kind, item.default, SECRET in annotations)
    return found


def _kind(value_type: Any, annotations: Sequence[Any], item: dataclasses.Field[Any]) -> Kind | None:
    for annotation in annotations:
        if isinstance(annotation, Kind):
            return annotation
        if isinstance(annotation, Meta):
            assert isinstance(annotation.ge, int), item.name
            assert isinstance(annotation.le, int), item.name
            return integer(annotation.ge, annotation.le, (annotation.examples or [item.default])[0])
    if isinstance(value_type, type) and issubclass(value_type, Enum):
        return choice(value_type)
    return _OF_TYPE.get(value_type)
