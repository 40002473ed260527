"""Settings of the router, built by exchange/config/routing.py."""

from __future__ import annotations

import ssl
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, NamedTuple, TypeAlias

from replicated_exchange.cluster.settings import SECRET, Address, Text
from replicated_exchange.gateway.fix.session_layer.settings import COMP_ID, FixVersion

Tags: TypeAlias = tuple[tuple[int, str], ...]


class MappedSymbol(NamedTuple):
    """An instrument's symbol here, and its Symbol(55) and SymbolSfx(65) at a venue."""

    ours: str
    theirs: str
    suffix: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class VenueSettings:
    """How the router reaches one venue."""

    name: Annotated[str, Text(8, "XNAS")] = ""
    """Name of the venue in reports, such as its MIC: up to 8 capitals and digits."""
    address: Address | None = None
    """Where the venue takes orders over FIX. `base_port` is not added."""
    comp_id: Annotated[str, COMP_ID] = "EXCH"
    """CompID of the venue."""
    sender_comp_id: Annotated[str, COMP_ID] = "ROUTER"
    """CompID of the router at the venue."""
    market_data_address: Address | None = None
    """Where the venue serves prices over FIX; "": in the session for orders."""
    market_data_sender_comp_id: Annotated[str, Text(20, "MD1", may_be_empty=True)] = ""
    """CompID of the router at `market_data_address`; "": `sender_comp_id`."""
    version: FixVersion = FixVersion.FIX_4_4
    """FIX version of both sessions."""
    username: Annotated[str, Text(64, "router", may_be_empty=True)] = ""
    """Username(553) of the Logon; "": none."""
    password: Annotated[str, Text(64, "secret", may_be_empty=True), SECRET] = ""
    """Password(554) of the Logon; "": none."""
    account: Annotated[str, Text(32, "OMNIBUS", may_be_empty=True)] = ""
    """Account(1) of the children; "": none."""
    ex_destination: Annotated[str, Text(32, "XNAS", may_be_empty=True)] = ""
    """ExDestination(100) of the children; "": none."""
    sender_sub_id: Annotated[str, Text(32, "DESK1", may_be_empty=True)] = ""
    """SenderSubID(50) of all messages in the session for orders; "": none."""
    target_sub_id: Annotated[str, Text(32, "PROD", may_be_empty=True)] = ""
    """TargetSubID(57) of all messages in the session for orders; "": none."""
    # exchange/config/routing.py declares and describes the next six as keys.
    capacity: str = ""
    locate_reqd: str = ""
    symbol_map: tuple[MappedSymbol, ...] = ()
    order_tags: Tags = ()
    header_tags: Tags = ()
    logon_tags: Tags = ()
    tls_authority: Path | None = None
    """Authority that has signed the venue's certificate; "": the connections use no TLS."""
    tls_certificate: Path | None = None
    """Certificate that the router shows to the venue, in one file with its key; "": none."""


@dataclass(frozen=True, kw_only=True)
class RouterSettings:
    """The router. Its folder holds one FIX store for each venue."""

    client_id: str
    nodes: dict[int, Address]
    http_bind: Address
    data_dir: Path
    venues: tuple[VenueSettings, ...]
    symbols: dict[str, tuple[str, ...]]
    """By venue: the instruments whose prices the router asks for."""
    answer_ms: int
    tls: dict[str, ssl.SSLContext] = field(default_factory=dict)
    """By venue."""
    http_names: tuple[str, ...] = ()
