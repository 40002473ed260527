"""[routing] and [[venues]] of exchange.toml, and the command that gives them to an exchange."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

from msgspec import Meta

from replicated_exchange.cluster.settings import Text
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import (
    NAMES,
    SYMBOL,
    Kind,
    choice,
    list_of,
    matching,
    toml_text,
)
from replicated_exchange.gateway.router.settings import MappedSymbol, Tags, VenueSettings
from replicated_exchange.oms.accounts.fee_rates import (
    HIGHEST_PER_SHARE,
    HIGHEST_PER_VALUE,
    Rate,
    parse_rate,
)
from replicated_exchange.oms.commands.kinds import CommandKind
from replicated_exchange.oms.commands.routing import FullSetRouting, SetRouting
from replicated_exchange.oms.events.routing import (
    DEFAULT_ANSWER_MS,
    LARGEST_ROUND_LOT,
    MOST_ROUND_LOTS,
    MOST_VENUES,
    VENUE_NAME,
)
from replicated_exchange.oms.state.reference_data import is_symbol


def _read_rate(text: str) -> Rate:
    rate = parse_rate(text)
    if not rate or abs(rate[0]) > HIGHEST_PER_SHARE or abs(rate[1]) > HIGHEST_PER_VALUE:
        raise ValueError
    return rate


_RATE: Final = Kind(
    matching(".*", _read_rate),
    'a rate in quotes: up to "1.00" a share, or up to "5%" of the value',
    '"0.0030"',
    lambda rate: f'"{rate}"',
)
_NO_FEE: Final = Rate()
_VALUE: Final = "[!-<>-~](?:[ -<>-~]{0,62}[!-<>-~])?"
_MAPPED: Final = re.compile(rf"([^=]+)=({_VALUE}?)(?: 65=({_VALUE}))?")


def _read_mapped(text: str) -> MappedSymbol:
    found = _MAPPED.fullmatch(text)
    if found is None or not is_symbol(found[1]):
        raise ValueError
    return MappedSymbol(found[1], found[2], found[3] or "")


def _mapped_text(each: MappedSymbol) -> str:
    return f"{each.ours}={each.theirs}{f' 65={each.suffix}' if each.suffix else ''}"


def _read_tag(text: str) -> tuple[int, str]:
    tag, _, value = text.partition("=")
    return int(tag), value


_SYMBOL_MAP: Final = Kind(
    list_of(matching(".*", _read_mapped)),
    "OURS=THEIRS, or OURS=THEIRS 65=SUFFIX, in a list",
    '["META=FB", "BRK.B=BRK 65=B"]',
    lambda rows: toml_text([_mapped_text(each) for each in rows]),
)
_TAGS: Final = Kind(
    list_of(matching("[1-9][0-9]{0,5}=[ -~]{1,200}", _read_tag), most=50),
    "TAG=VALUE with a number and a text of 1..200 printable ASCII characters, in a list",
    '["9303=R"]',
    lambda rows: toml_text([f"{tag}={value}" for tag, value in rows]),
)
_CAPACITY: Final = choice(
    {each: each for each in ("agency", "principal", "riskless_principal", "")}
)
_LOCATE_REQD: Final = choice({each: each for each in ("N", "Y", "")})

_OF_THE_SESSION: Final = frozenset({8, 9, 10, 34, 35, 43, 49, 52, 56, 97, 122})
_OF_THE_HEADER: Final = frozenset({115, 116, 128, 129, 142, 143, 144, 145, 347, 1128, 1129, 1156})
_OF_THE_ROUTER: Final = {
    "order_tags": frozenset({11, 21, 38, 40, 44, 54, 55, 59, 60}),
    "logon_tags": frozenset({98, 108, 141, 1137}),
}
_FIRST_OWN_TAG: Final = 5_000
"""FIX leaves the tags from here on to the two parties."""
_KEY_OF_TAG: Final = {
    1: "account",
    47: "capacity",
    50: "sender_sub_id",
    57: "target_sub_id",
    65: "symbol_map",
    100: "ex_destination",
    114: "locate_reqd",
    528: "capacity",
    553: "username",
    554: "password",
}


def _read_round_lots(table: object) -> tuple[tuple[str, int], ...]:
    if not isinstance(table, dict) or len(table) >= MOST_ROUND_LOTS:
        raise ValueError
    if not all(type(each) is int and 1 <= each <= LARGEST_ROUND_LOT for each in table.values()):
        raise ValueError
    return tuple(sorted((SYMBOL.read(symbol), shares) for symbol, shares in table.items()))


_ROUND_LOTS: Final = Kind(
    _read_round_lots,
    f"a table of fewer than {MOST_ROUND_LOTS:,} symbols in quotes, each with 1..{LARGEST_ROUND_LOT}"
    " shares",
    '{"BRK.A" = 1, "MSFT" = 40}',
    lambda rows: "{" + ", ".join(f"{toml_text(symbol)} = {lot}" for symbol, lot in rows) + "}",
)


@dataclass(frozen=True, slots=True)
class RoutingSection:
    """[Routing](../rules/routing.md) to the venues of [[venues]]. `exchange config apply --changes`
    applies both tables to an existing exchange."""

    protection: bool = False
    """true: no order trades here at a worse price than the best round lot of a venue, unless it is
    an intermarket sweep. See [order protection](../rules/order-protection.md)."""
    round_lot: Annotated[int, Meta(ge=0, le=LARGEST_ROUND_LOT, examples=[100])] = 0
    """The fewest shares at one price of a venue that are protected, but at least the instrument's
    `lot_size`; 0: not chosen, which counts as 1."""
    round_lots: Annotated[tuple[tuple[str, int], ...], _ROUND_LOTS] = ()
    """The instruments that have another round lot."""
    answer_ms: Annotated[int, Meta(ge=100, le=600_000)] = DEFAULT_ANSWER_MS
    """A child order without a final report after this time is overdue: its venue gets no further
    orders, and an alert fires."""
    client_id: Annotated[str, Text(16, "router")] = "router"
    """Name under which the router connects to the nodes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VenueSection(VenueSettings):
    """Other venues, at which the router is a FIX client. They need addresses.router_http."""

    fee: Annotated[Rate, _RATE] = _NO_FEE
    """What the venue charges for a fill; below 0 for a rebate. The order's account pays it."""
    symbols: Annotated[tuple[str, ...], NAMES] = ()
    """Instruments that the venue trades, by their symbols here; []: those of this file. The router
    asks for their prices. ["*"] asks another instance of this exchange for all."""
    symbol_map: Annotated[tuple[MappedSymbol, ...], _SYMBOL_MAP] = ()
    """The venue's Symbol(55), and its SymbolSfx(65), for instruments that have other ones there."""
    capacity: Annotated[str, _CAPACITY] = ""
    """OrderCapacity(528) of the children, in FIX 4.2 Rule80A(47); "": none."""
    locate_reqd: Annotated[str, _LOCATE_REQD] = ""
    """LocateReqd(114) of short sales. "N" says that the venue need not locate the shares; "":
    none."""
    order_tags: Annotated[Tags, _TAGS] = ()
    """Further fields of each child, in this order, so they may form a repeating group."""
    header_tags: Annotated[Tags, _TAGS] = ()
    """Further header fields of all messages in the session for orders, such as
    OnBehalfOfCompID(115)."""
    logon_tags: Annotated[Tags, _TAGS] = ()
    """Further fields of the Logon of both sessions."""


def routing_command(section: RoutingSection, venues: Sequence[VenueSection]) -> SetRouting:
    """A FullSetRouting if the file has round lots."""
    rows = tuple((each.name, *each.fee) for each in venues)
    default = (("", section.round_lot),) if section.round_lot > 1 else ()
    kind = CommandKind.SET_ROUTING
    if round_lots := (*default, *section.round_lots):
        return FullSetRouting(kind, section.protection, section.answer_ms, rows, round_lots)
    return SetRouting(kind, section.protection, section.answer_ms, rows)


def routing_warnings(section: RoutingSection, lot_sizes: Iterable[int]) -> list[str]:
    if not section.protection or section.round_lot or 1 not in lot_sizes:
        return []
    return [
        "routing.protection also protects a single share at another venue: set "
        "routing.round_lot = 100, or 1 to keep that"
    ]


def check_round_lot(section: RoutingSection) -> None:
    """Raise ConfigError if the size of a protected price is left to the default."""
    if section.protection and not section.round_lot:
        problem = (
            "routing.protection needs it, because otherwise one share at another venue can cancel "
            "any order here: set 100, or 1 to protect single shares"
        )
        raise ConfigError("routing.round_lot", problem, "100")


def check_routing(venues: Sequence[VenueSection], *, has_router: bool) -> None:
    """Raise ConfigError for a venue that the router cannot reach or the exchange would refuse."""
    if venues and not has_router:
        problem = "is not set, but [[venues]] need the router"
        raise ConfigError("addresses.router_http", problem, '"127.0.0.1:9206"')
    if len(venues) > MOST_VENUES:
        problem = f"there are {len(venues)}; at most {MOST_VENUES} are allowed"
        raise ConfigError("venues", problem, "only the venues with the most volume")
    for venue in venues:
        where = f"venues.{venue.name}"
        if not VENUE_NAME.fullmatch(venue.name):
            problem = f"{venue.name!r} is not a capital letter with up to 7 capitals or digits"
            raise ConfigError(f"{where}.name", problem, '"XNAS"')
        if venue.address is None:
            raise ConfigError(f"{where}.address", "is missing", '"fix.venue.example:9001"')
        if venue.tls_certificate and not venue.tls_authority:
            problem = "is missing, but tls_certificate is set"
            raise ConfigError(f"{where}.tls_authority", problem, '"tls/venue-ca.pem"')
        _check_symbols(venue, where)
        for key in ("order_tags", "header_tags", "logon_tags"):
            for tag, _ in getattr(venue, key):
                if problem := _problem_of_tag(key, tag):
                    raise ConfigError(f"{where}.{key}", f"tag {tag} {problem}")


def _check_symbols(venue: VenueSection, where: str) -> None:
    ours, key = [each.ours for each in venue.symbol_map], f"{where}.symbol_map"
    traded = set(venue.symbols) - {"*"}
    theirs = [" ".join(each[1:]).strip() for each in venue.symbol_map]
    theirs += sorted(traded.difference(ours))
    for names, whose in ((ours, "our"), (theirs, "the venue's")):
        if twice := [name for name, count in Counter(names).items() if count > 1]:
            problem = f"{whose} symbol {twice[0]} stands for two instruments: name it once"
            raise ConfigError(key, problem)
    if traded and "*" not in venue.symbols and (unused := sorted(set(ours) - traded)):
        problem = f"{unused[0]} is not in {where}.symbols: add it there, with our symbol"
        raise ConfigError(key, problem)


def _problem_of_tag(key: str, tag: int) -> str:
    if tag in _KEY_OF_TAG:
        return f"has a key of its own: set {_KEY_OF_TAG[tag]} instead"
    if tag in _OF_THE_SESSION or tag in _OF_THE_ROUTER.get(key, ()):
        return "is set by the router: remove it"
    if key != "header_tags":
        return "is a header field: move it to header_tags" if tag in _OF_THE_HEADER else ""
    is_of_header = tag in _OF_THE_HEADER or tag >= _FIRST_OWN_TAG
    return "" if is_of_header else "is no header field: move it to order_tags or logon_tags"
