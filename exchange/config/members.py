"""The declarations of the lists in exchange.toml: instruments, accounts and clients."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from cluster.admission.addresses import Network
from cluster.admission.passwords import PasswordHash
from exchange.config.keys import CASELESS_HASH, NAMES, PRICE, SECRET, SYMBOL, choice, text
from exchange.config.sections import COMP_ID
from gateway.ouch.settings import SelfTrades
from oms.accounts.limits import AccountType

LARGEST_QUANTITY = 999_999
LARGEST_VALUE = 10**15

ACCOUNT = text(12, "ACC1")
_ACCOUNT_TYPE = choice({each.name.lower(): each for each in AccountType})
_SELF_TRADES = choice({each.name.lower(): each for each in SelfTrades})
_QUANTITY = Meta(ge=1, le=LARGEST_QUANTITY, examples=[100_000])


class FixVersion(StrEnum):
    """The versions of FIX, by their names in protocols/fix_dictionary.py."""

    FIX_4_2 = "FIX.4.2"
    FIX_4_4 = "FIX.4.4"
    FIX_5_0SP2 = "FIX.5.0SP2"


@dataclass(frozen=True, slots=True)
class InstrumentSection:
    """Instruments that can be traded. A new exchange takes its instruments, its accounts, and the
    names and accounts of its sessions from the file. `exchange apply` adds what is new in it later,
    and with `--changes` takes over other rules and limits. `exchange check-config` lists all
    differences."""

    symbol: Annotated[str, SYMBOL] = ""
    """Name of the instrument, at most 8 characters."""
    tick_size: Annotated[int, PRICE] = 100
    """Prices are multiples of this."""
    lot_size: Annotated[int, Meta(ge=1, le=LARGEST_QUANTITY)] = 1
    """Quantities are multiples of this."""
    reference_price: Annotated[int, PRICE] = 1_000_000
    """Middle of the price band before the first trade."""
    price_band_bps: Annotated[int, Meta(ge=1, le=1_000_000)] = 1_000
    """How far above the last trade a buy order may be priced, and below it a sell order, in 1/100
    percent."""
    max_quantity: Annotated[int, _QUANTITY] = LARGEST_QUANTITY
    """Largest quantity of one order."""
    luld_bps: Annotated[int, Meta(ge=0, le=9_999, examples=[500])] = 0
    """Half the width of the limit-up-limit-down band, in 1/100 percent; 0: no such band, and
    price_band_bps applies. See [protection]."""
    volatility_bps: Annotated[int, Meta(ge=0, le=9_999, examples=[1_000])] = 0
    """A price move within protection.window_s that halts the instrument, in 1/100 percent; 0:
    none."""
    index_weight: Annotated[int, Meta(ge=0, le=1_000_000_000, examples=[1])] = 0
    """Weight in the index that the circuit breakers watch; 0: not in the index."""


@dataclass(frozen=True, slots=True)
class AccountSection:
    """Accounts and their limits."""

    account: Annotated[str, ACCOUNT] = ""
    """Account(1) of the orders booked on it."""
    firm: Annotated[str, text(12, "FIRM1")] = "FIRM1"
    """Firm that the account belongs to."""
    max_order_quantity: Annotated[int, _QUANTITY] = LARGEST_QUANTITY
    """Largest quantity of one order."""
    max_order_value: Annotated[int, Meta(ge=1, le=LARGEST_VALUE, examples=[10**12])] = LARGEST_VALUE
    """Largest price times quantity of one order, with the price in 1/10,000."""
    type: Annotated[AccountType, _ACCOUNT_TYPE] = AccountType.HOUSE
    """Account type if [risk] is enabled: a house account clears for itself and needs no cash at the
    exchange."""
    cash: Annotated[int, Meta(ge=0, le=10**12, examples=[1_000_000])] = 0
    """Cash at the start of a new exchange, in whole units of the currency."""


@dataclass(frozen=True, slots=True)
class FixClientSection:
    """The identity and credentials of a FIX client."""

    comp_id: Annotated[str, COMP_ID] = ""
    """CompID of the client: its SenderCompID(49)."""
    username: Annotated[str, text(64, "trader1", may_be_empty=True)] = ""
    """Username(553) that the Logon must have; "": any."""
    password: Annotated[str, text(64, "secret", may_be_empty=True), SECRET] = ""
    """Password(554) that the Logon must have, in clear: only for tests on one machine."""
    password_hash: Annotated[PasswordHash | None, SECRET] = None
    """Hash of the password, as `exchange hash-password` prints it; use it instead of `password`. A
    Logon with a wrong password is not answered."""
    allowed_addresses: tuple[Network, ...] = ()
    """Networks or addresses that the client may connect from; []: any."""
    certificate_name: Annotated[str, text(253, "broker-a.example", may_be_empty=True)] = ""
    """DNS name that the client's certificate must have; "": any certificate that
    fix.tls_client_authority has signed."""
    version: FixVersion = FixVersion.FIX_4_4
    """FIX version of messages that are stored before the client's first Logon. Each Logon chooses
    the version of its connection."""


@dataclass(frozen=True, slots=True)
class FixSessionSection(FixClientSection):
    """FIX clients that trade, one session each."""

    account: Annotated[str, ACCOUNT] = ""
    """Account that its orders are booked on."""
    cancel_on_disconnect: bool = False
    """Cancel the session's open orders when its connection ends."""
    max_messages_per_s: Annotated[int, Meta(ge=0, le=1_000_000, examples=[100])] = 0
    """Application messages that the session may send per second; 0: no limit."""
    gateway: Annotated[int, Meta(ge=1, le=100)] = 1
    """Number of the gateway in addresses.fix that the client connects to."""


@dataclass(frozen=True, slots=True)
class DropCopySessionSection(FixClientSection):
    """Drop copy: FIX clients that receive copies of the reports of others and send no orders.
    Set `version`: the copies of a day are stored in it before the first Logon."""

    sessions: Annotated[tuple[str, ...], NAMES] = ()
    """FIX sessions and OUCH users whose reports it reads; ["*"] means those of all firms."""


@dataclass(frozen=True, slots=True)
class OuchUserSection:
    """OUCH clients, one session each."""

    username: Annotated[str, text(6, "OUCH1")] = ""
    """User name of the client, and name of its trading session."""
    password: Annotated[str, text(10, "password"), SECRET] = "password"
    """Password of the Login Request, in clear: only for tests on one machine."""
    password_hash: Annotated[PasswordHash | None, CASELESS_HASH, SECRET] = None
    """Hash of the password, as `exchange hash-password --ouch` prints it; it replaces
    `password`."""
    allowed_addresses: tuple[Network, ...] = ()
    """Networks or addresses that the client may connect from; []: any."""
    certificate_name: Annotated[str, text(253, "broker-a.example", may_be_empty=True)] = ""
    """DNS name that the client's certificate must have; "": any certificate that
    ouch.tls_client_authority has signed."""
    account: Annotated[str, ACCOUNT] = ""
    """Account that its orders are booked on."""
    cancel_on_disconnect: bool = False
    """Cancel the session's open orders when its connection ends."""
    silence_ms: Annotated[int, Meta(ge=0, le=600_000, examples=[3_000])] = 0
    """The client is disconnected when it sends nothing for this long; 0: ouch.silence_ms."""
    self_trades: Annotated[SelfTrades, _SELF_TRADES] = SelfTrades.ALLOWED
    """Action for a trade between two orders of the same firm when the order has no AIQ Strategy."""


DEFAULT_SYMBOLS = ("AAPL", "MSFT", "NVDA", "TSLA", "AMZN", "GOOG", "INTC", "ZVZZT")
DEFAULT_INSTRUMENTS = tuple(InstrumentSection(symbol=symbol) for symbol in DEFAULT_SYMBOLS)
DEFAULT_ACCOUNTS = tuple(AccountSection(account=f"ACC{n}") for n in range(1, 10))
DEFAULT_FIX_SESSIONS = tuple(
    FixSessionSection(comp_id=f"CLIENT{n}", account=f"ACC{n}") for n in range(1, 10)
)
DEFAULT_OUCH_USERS = tuple(
    OuchUserSection(username=f"OUCH{n}", account=f"ACC{n}") for n in range(1, 10)
)
