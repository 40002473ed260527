"""[routing] and [[venues]] of exchange.toml, and the command that gives them to an exchange."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

from msgspec import Meta

from cluster.settings import Text
from exchange.config.keys import NAMES, SYMBOL, ConfigError, Kind, matching, toml_text
from gateway.router.settings import VenueSettings
from oms.accounts.fee_rates import HIGHEST_PER_SHARE, HIGHEST_PER_VALUE, Rate, parse_rate
from oms.commands import Command
from oms.commands.kinds import CommandKind
from oms.commands.routing import SetRouting
from oms.events.routing import (
    DEFAULT_ANSWER_MS,
    LARGEST_ROUND_LOT,
    MOST_ROUND_LOTS,
    MOST_VENUES,
    VENUE_NAME,
)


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
    """[Routing](routing.md) to the venues of [[venues]]. `exchange config apply --changes` applies
    both tables to an existing exchange."""

    protection: bool = False
    """true: no order trades here at a worse price than the best round lot of a venue, unless it is
    an intermarket sweep. See [order protection](order-protection.md)."""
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
    """Instruments whose prices the router asks for; []: those of this file. ["*"] asks another
    instance of this exchange for all."""


def routing_command(section: RoutingSection, venues: Sequence[VenueSection]) -> Command:
    rows = tuple((each.name, *each.fee) for each in venues)
    command = SetRouting(CommandKind.SET_ROUTING, section.protection, section.answer_ms, rows)
    default = (("", section.round_lot),) if section.round_lot > 1 else ()
    round_lots = (*default, *section.round_lots)
    return (*command, round_lots) if round_lots else command


def routing_warnings(section: RoutingSection, lot_sizes: Iterable[int]) -> list[str]:
    if not section.protection or section.round_lot or 1 not in lot_sizes:
        return []
    return [
        "routing.protection also protects a single share at another venue: set "
        "routing.round_lot = 100, or 1 to keep that"
    ]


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
