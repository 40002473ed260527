"""The kinds of values in exchange.toml, and ConfigError.

Each key is declared once, as a dataclass field: its type, its default, and below it the text for
docs/reference/configuration.md. The type defines the allowed values, alone or as `Annotated[int,
Meta(ge=1, le=60)]` or `Annotated[int, PRICE]`. The reader, `exchange init`, the error messages and
the reference page all use that declaration. The settings classes of other packages declare keys,
too, with the annotations of cluster/settings.py.
"""

from __future__ import annotations

import dataclasses
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, date, time, tzinfo
from decimal import Decimal
from enum import Enum
from ipaddress import IPv4Address, IPv4Network, IPv6Network, ip_network
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias, get_type_hints
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from msgspec import Meta

from replicated_exchange.cluster.members.identity import ID_LENGTH_MAX
from replicated_exchange.cluster.server.admission.passwords import PasswordHash
from replicated_exchange.cluster.settings import BY_NAME, CASELESS, NO_KEY, SECRET, Address, Text
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.oms.price import HIGHEST_PRICE, format_price, parse_amount, parse_price
from replicated_exchange.oms.state.reference_data import LONGEST_SYMBOL, is_symbol

HIGHEST_PORT: Final = 65_535
FEED_RECEIVERS_MAX: Final = 32
"""The leader sends each datagram to each receiver before it answers an order."""
LONGEST_LABEL: Final = 120
_HIGHEST_AMOUNT: Final = 10**12
_UNIT: Final = 10_000

Reader: TypeAlias = Callable[[Any], Any]
"""Takes what the TOML reader found and returns the value; raises ValueError if it is invalid."""


class _WrongItem(ValueError):
    """Its argument is the invalid item of a list."""


class _NoList(ValueError):
    """The file has a single value where a list is needed."""


def toml_text(value: object) -> str:
    """A TOML literal of a str, bool, int or list of these; None is the empty text."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return f"{value:_}" if value >= 10_000 and value % 1_000 == 0 else str(value)
    if isinstance(value, list | tuple) and not isinstance(value, Address | PasswordHash):
        return "[" + ", ".join(toml_text(item) for item in value) + "]"
    escaped = "" if value is None else str(value).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


class Kind(NamedTuple):
    """A kind of value: its reader, the allowed values in words, and the writer of its TOML text."""

    read: Reader
    allowed: str
    example: str
    write: Callable[[Any], str] = toml_text

    def value_of(self, key: str, found: Any) -> Any:
        """Read the value that the file has for a key. Raises ConfigError."""
        try:
            return self.read(found)
        except ValueError as error:
            wrong = error.args[0] if isinstance(error, _WrongItem) else found
            shown = wrong.isoformat() if isinstance(wrong, date | time) else repr(wrong)
            problem = f"{shown} is not {self.allowed}"
            if isinstance(error, _NoList):
                problem = f"{shown} is not a list, which needs [ and ]. Allowed: {self.allowed}"
            raise ConfigError(key, problem, self.example) from error


# --- readers --------------------------------------------------------------------------------------


def _reader(of_type: type, is_valid: Callable[[Any], object] = lambda value: True) -> Reader:
    """Reads values of exactly this type that pass a test."""

    def read(value: Any) -> Any:
        if type(value) is not of_type or not is_valid(value):
            raise ValueError
        return value

    return read


def matching(pattern: str, convert: Callable[[str], Any] = str) -> Reader:
    """Reads a text that matches a pattern, and converts it."""
    read = _reader(str, re.compile(pattern, re.ASCII | re.DOTALL).fullmatch)
    return lambda value: convert(read(value))


def or_nothing(read: Reader) -> Reader:
    """Also reads the empty text, as None."""
    return lambda value: None if value == "" else read(value)


def list_of(read_item: Reader, least: int = 0, most: int = sys.maxsize) -> Reader:
    """Reads a list, as a tuple."""
    read_list = _reader(list, lambda items: least <= len(items) <= most)

    def read(item: Any) -> Any:
        try:
            return read_item(item)
        except ValueError as error:
            raise _WrongItem(item) from error

    def read_all(value: Any) -> tuple[Any, ...]:
        if type(value) is not list:
            raise _NoList
        return tuple(map(read, read_list(value)))

    return read_all


_read_text = _reader(str)
_read_path = matching("[^\0]+", Path)


def _read_address(value: Any) -> Address:
    host, _, port = _read_text(value).partition(":")
    if not re.fullmatch(r"[^\s:]+:[0-9]+", value) or not 1 <= int(port) <= HIGHEST_PORT:
        raise ValueError
    return Address(host, int(port))


def _read_group(value: Any) -> Address:
    address = _read_address(value)
    if not IPv4Address(address.host).is_multicast:
        raise ValueError
    return address


def _read_receiver(value: Any) -> Address:
    address = _read_address(value)
    if address.host.replace(".", "").isdecimal():
        host = IPv4Address(address.host)
        if host.is_multicast or host.is_unspecified or host.is_reserved:
            raise ValueError
    return address


def _gateways(least: int, read_one: Reader = _read_address) -> Reader:
    read = list_of(read_one, least)
    return lambda value: read(value if isinstance(value, list) else [value])


def _one_or_list(addresses: Sequence[Address]) -> str:
    """Releases with a single market-data process read no list, and may share the file."""
    return toml_text(addresses if len(addresses) > 1 else next(iter(addresses), None))


def _read_hash(value: Any) -> PasswordHash:
    return PasswordHash.parse(_read_text(value))


def _read_caseless_hash(value: Any) -> PasswordHash:
    found = _read_hash(value)
    if not found.is_caseless:
        raise ValueError
    return found


def _read_database_url(value: Any) -> str:
    """Messages show the URL, so it must not have a password."""
    url: str = matching(r"(postgres(ql)?://\S*)?")(value)
    masked = re.sub(r"(://[^/@:]*:).*@", r"\1***@", re.sub("password=[^&]*", "password=***", url))
    if masked != url:
        raise _WrongItem(masked)
    return url


def _read_price(value: Any) -> int:
    price = parse_price(_read_text(value))
    if price is None or price <= 0:
        raise ValueError
    return price


def _read_label(value: Any) -> str:
    """A label decides nothing, so it is tidied and never refused."""
    printable = "".join(each if each.isprintable() else " " for each in _read_text(value))
    return " ".join(printable.split())[:LONGEST_LABEL].rstrip()


def _read_amount(value: Any) -> int | Decimal:
    """A float of TOML is the number that was typed, as long as that has at most 15 digits."""
    if type(value) is int:
        amount = Decimal(value)
    elif type(value) is float and (cents := parse_amount(repr(value))) is not None:
        amount = Decimal(cents) / _UNIT
    elif re.fullmatch(r"0+(\.0+)?", _read_text(value)):
        amount = Decimal(0)
    elif (units := parse_amount(value, decimals=4)) is not None and units % 100 == 0:
        amount = Decimal(units) / _UNIT
    else:
        raise ValueError
    if not 0 <= amount <= _HIGHEST_AMOUNT:
        raise ValueError
    return int(amount) if amount == int(amount) else amount


def units_of(amount: int | Decimal) -> int:
    """An amount of currency in 1/10,000."""
    return int(amount * _UNIT)


def read_time(value: Any) -> time:
    """A time of day as HH:MM:SS, H:MM or TOML's own local time; raises ValueError."""
    if isinstance(value, time) and value.microsecond == 0:
        return value
    found = re.fullmatch(r"(\d?\d):(\d\d)(?::(\d\d))?", _read_text(value), re.ASCII)
    if found is None:
        raise ValueError
    return time(int(found[1]), int(found[2]), int(found[3] or 0))


def _read_custom_tag(value: Any) -> int | str:
    if value == "*":
        return "*"
    from replicated_exchange.protocols import fix_tolerance  # noqa: PLC0415 (slow to import)

    is_tag = type(value) is int and 1 <= value <= fix_tolerance.HIGHEST_TAG
    if not is_tag or fix_tolerance.is_known(value):
        raise ValueError
    return int(value)


def _read_zone(value: Any) -> tzinfo:
    if value == str(UTC):
        return UTC  # also on a machine without a database of time zones
    try:
        return ZoneInfo(_read_text(value))
    except (ZoneInfoNotFoundError, OSError) as error:
        raise ValueError(f"{value} is not a time zone known to this machine") from error


# --- kinds ----------------------------------------------------------------------------------------


def choice(by_name: Mapping[str, object]) -> Kind:
    """One of several values, by its name in the file."""
    read_name = _reader(str, lambda name: name in by_name)
    quoted = {value: f'"{name}"' for name, value in by_name.items()}
    names = list(quoted.values())
    allowed = f"one of {', '.join(names)}"
    return Kind(lambda name: by_name[read_name(name)], allowed, names[0], quoted.__getitem__)


FLAG = Kind(_reader(bool), "true or false", "true")
SYMBOL = Kind(
    _reader(str, lambda symbol: is_symbol(symbol) and "=" not in symbol),
    f"a symbol of 1..{LONGEST_SYMBOL} printable ASCII characters without spaces and '='",
    '"AAPL" or "BRK.B"',
)
LABEL = Kind(_read_label, f"a text, of which {LONGEST_LABEL} characters are kept", '"Apple Inc."')
PRICE = Kind(
    _read_price,
    f"a price above 0 and up to {format_price(HIGHEST_PRICE)} as text with at most four decimals",
    '"100.00"',
    lambda price: toml_text(format_price(price)),
)
PRICE_OR_ZERO = Kind(
    lambda said: 0 if isinstance(said, str) and parse_price(said) == 0 else _read_price(said),
    f"a price from 0 to {format_price(HIGHEST_PRICE)} as text with at most four decimals",
    '"5.00"',
    lambda price: toml_text(format_price(price)),
)
AMOUNT = Kind(
    _read_amount,
    f"an amount of currency from 0 to {_HIGHEST_AMOUNT:,} with at most two decimals",
    '250000 or "250000.50"',
    lambda amount: toml_text(amount if type(amount) is int else f"{amount:.2f}"),
)
COLUMNS = Kind(
    list_of(matching("[^=]+=.+")), "KEY=HEADING, in a list", '["symbol=Code", "skip=Tick"]'
)
CUSTOM_TAGS = Kind(
    list_of(_read_custom_tag, most=1_000),
    'a tag from 1 to 99999 that is no field of the exchange, or "*", in a list of at most 1,000',
    '[9001, 9002] or ["*"]',
)
NAMES = Kind(list_of(matching(".+")), "a name, in a list", '["CLIENT1", "OUCH1"]')
SESSION = Kind(matching("[A-Za-z0-9]{1,10}"), "1..10 ASCII letters and digits", '"EXCH000001"')
COUNTED_SESSION = Kind(
    matching("[A-Za-z0-9]{0,9}[0-9]"),
    f"{SESSION.allowed} that end in a number with enough digits to count the days",
    SESSION.example,
)
EXCHANGE_ID = Kind(
    matching(f"(?!-+$)[A-Za-z0-9-]{{0,{ID_LENGTH_MAX}}}"),
    f"0..{ID_LENGTH_MAX} ASCII letters, digits and '-'",
    '"nyc-production"',
)

ADDRESS = Kind(_read_address, "host:port (port 1-65535)", '"127.0.0.1:9001"')
ADDRESS_OR_NOTHING = Kind(or_nothing(_read_address), f'{ADDRESS.allowed}, or ""', ADDRESS.example)
ADDRESSES = Kind(
    list_of(_read_address, least=1),
    f"{ADDRESS.allowed} in a list with one per node",
    '["node1:7001", "node2:7001", "node3:7001"]',
)
GATEWAYS = Kind(
    _gateways(least=1), f"{ADDRESS.allowed}, or a list with one per gateway", '["127.0.0.1:9001"]'
)
GATEWAYS_OR_NONE = Kind(
    _gateways(least=0), f"{GATEWAYS.allowed}, which may be empty", '["127.0.0.1:8080"]'
)
GROUP = Kind(
    _read_group,
    "group:port with an IPv4 multicast group (224.0.0.0 - 239.255.255.255; port 1-65535)",
    '"239.10.10.1:5001"',
)
_RECEIVER: Final = "host:port with the name or IPv4 address of one machine"
_PER_PROCESS: Final = "or a list with one per market-data process"
MARKET_DATA = Kind(
    _gateways(least=1), f"{ADDRESS.allowed}, {_PER_PROCESS}", '"127.0.0.1:8081"', _one_or_list
)
MARKET_DATA_OR_NOTHING = Kind(
    lambda value: _gateways(least=0)([] if value == "" else value),
    f'{MARKET_DATA.allowed}, or ""',
    '"127.0.0.1:5301"',
    _one_or_list,
)
MARKET_DATA_RECEIVERS = Kind(
    lambda value: _gateways(0, _read_receiver)([] if value == "" else value),
    f'{_RECEIVER}, {_PER_PROCESS}, or ""',
    '"10.0.1.20:5001"',
    _one_or_list,
)
GATEWAY_RECEIVERS = Kind(
    _gateways(0, _read_receiver),
    f"{_RECEIVER}, or a list with one per gateway, which may be empty",
    '["10.0.1.21:5003"]',
)
RECEIVERS = Kind(
    list_of(_read_receiver, most=FEED_RECEIVERS_MAX),
    f"{_RECEIVER}, in a list of at most {FEED_RECEIVERS_MAX}",
    '["10.0.9.5:5001"]',
)
INTERFACE = Kind(
    _reader(str, lambda address: not IPv4Address(address).is_multicast),
    "the IPv4 address of a network interface (0.0.0.0: the one of the default route)",
    '"127.0.0.1"',
)
NETWORKS = Kind(
    list_of(matching(".+", ip_network)),
    "a network (address/bits, zero after the bits) or an address, in a list",
    '["10.0.0.0/8", "192.0.2.7"]',
)
GATEWAY_NUMBERS = Kind(
    list_of(_reader(int, lambda number: number >= 1)), "a gateway's number, in a list", "[2]"
)
NODE_NUMBERS = Kind(
    list_of(_reader(int, lambda number: number >= 1)), "a node's number, in a list", "[4]"
)


def _origin(url: str) -> str:
    """Write a URL as browsers do in the header Origin. Raises ValueError."""
    parts = urlsplit(url.lower())
    if parts.port == 0:
        raise ValueError
    is_default = parts.port in (None, 443 if parts.scheme == "https" else 80)
    host = parts.netloc if parts.port is None else parts.netloc.rpartition(":")[0]
    return url and f"{parts.scheme}://{host}{'' if is_default else f':{parts.port}'}"


PUBLIC_URL = Kind(
    matching(r"(?i)(https?://([\w-]+(\.[\w-]+)*|\[[\da-f:]+\])(:\d+)?/?)?", _origin),
    'https://HOST or http://HOST, optionally with :PORT but without a path, or ""',
    '"https://trade.example.com"',
)
HOST_NAMES = Kind(
    list_of(matching(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*")),
    "a host name without a port, in a list",
    '["exchange.example.com"]',
)

PASSWORD_HASH = Kind(
    or_nothing(_read_hash),
    'the output of `exchange config hash-password`, or ""',
    '"scrypt$16384$8$1$2f...$9c..."',
)
CASELESS_HASH = Kind(
    or_nothing(_read_caseless_hash),
    'the output of `exchange config hash-password --ouch`, or ""',
    '"scrypt-caseless$16384$8$1$2f...$9c..."',
)
DATABASE_URL = Kind(
    _read_database_url,
    'a PostgreSQL URL without a password, or ""',
    '"postgresql://exchange@db.example.com/records"',
)
PATH = Kind(_read_path, "a path, absolute or relative to this file", '"data"')
PATH_OR_NOTHING = Kind(or_nothing(_read_path), f'{PATH.allowed}, or ""', '"tls/ca.pem"')
MOUNT_POINTS = Kind(
    list_of(matching("/[^\0]*", Path)),
    "the absolute path of a mount point, in a list",
    '["/var/lib/exchange"]',
    lambda paths: toml_text([str(each) for each in paths]),
)
TIME = Kind(read_time, "a time of day HH:MM:SS", '"09:30:00"')
ZONE = Kind(
    _read_zone, "a time zone of the IANA database that this machine has", '"America/New_York"'
)


# --- declarations ---------------------------------------------------------------------------------

_OF_TYPE: Final[dict[Any, Kind]] = {
    bool: FLAG,
    Path: PATH,
    Path | None: PATH_OR_NOTHING,
    Address: ADDRESS,
    Address | None: ADDRESS_OR_NOTHING,
    tuple[Address, ...]: ADDRESSES,
    tuple[IPv4Network | IPv6Network, ...]: NETWORKS,
    tuple[int | str, ...]: CUSTOM_TAGS,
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
    found: dict[str, Key] = {}
    for item in dataclasses.fields(section):
        hint = hints[item.name]
        annotations = getattr(hint, "__metadata__", ())
        kind = _kind(hint.__origin__ if annotations else hint, annotations, item.default)
        if kind is not None and NO_KEY not in annotations:
            found[item.name] = Key(kind, item.default, SECRET in annotations)
    _DECLARED[section] = found  # only now, because another thread may look
    return found


def _kind(value_type: Any, annotations: Sequence[Any], default: Any) -> Kind | None:
    match annotations:
        case [Kind() as kind, *_]:
            return kind
        case [Meta(ge=int(low), le=int(high), examples=examples), *_]:
            read = _reader(int, lambda number: low <= number <= high)
            return Kind(read, f"a whole number {low}..{high}", str((examples or [default])[0]))
        case [Text(example=example) as text, *_] if value_type == tuple[str, ...]:
            one = _kind(str, (text,), default)
            assert one is not None, "each text has a kind"
            return Kind(list_of(one.read), f"{one.allowed}, in a list", f'["{example}"]')
        case [Text(longest, example, may_be_empty), *_]:
            least = 0 if may_be_empty else 1
            allowed = f"a text of {least}..{longest} printable ASCII characters without '='"
            return Kind(matching(f"(?!.*=)[ -~]{{{least},{longest}}}"), allowed, f'"{example}"')
    if BY_NAME in annotations:
        return choice({member.name.lower(): member for member in value_type})
    if isinstance(value_type, type) and issubclass(value_type, Enum):
        return choice({str(member.value): member for member in value_type})
    return CASELESS_HASH if CASELESS in annotations else _OF_TYPE.get(value_type)
