"""Reference data: instruments, accounts and sessions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.price import HIGHEST_PRICE


class Instrument(NamedTuple):
    """A tradable instrument. Prices in 1/10,000, quantities in shares.

    `price_band_bps` limits how far an order's price may be from the last trade (or, before the
    first, from `reference_price`), in 1/100 of a percent. `stock_locate` is its number on the
    feed, counted from 1 in the order of loading.
    """

    symbol: str
    stock_locate: int
    tick_size: int
    lot_size: int
    reference_price: int
    price_band_bps: int
    max_quantity: int


class Account(NamedTuple):
    """An account and its limits: shares in one order, and price times shares (in 1/10,000)."""

    account: str
    firm: str
    max_order_quantity: int
    max_order_value: int


class SessionDefinition(NamedTuple):
    """A trading session and the account to which its orders are booked."""

    session: str
    account: str


HIGHEST_QUANTITY: Final = 2**32 - 1
"""The most shares that the feed can carry in one order (ITCH 5.0, Add Order: 4 bytes)."""

LONGEST_SYMBOL: Final = 8
HIGHEST_STOCK_LOCATE: Final = 2**16 - 1
"""The most instruments that the feed can number."""

_HIGHEST_ORDER_VALUE: Final = 2**63 - 1


def reference_data_problems(
    instruments: Sequence[tuple[Any, ...]],
    accounts: Sequence[tuple[Any, ...]],
    sessions: Sequence[tuple[Any, ...]],
    longest_symbol: int = LONGEST_SYMBOL,
) -> list[str]:
    """Return one sentence per error in the reference data of a new cluster.

    A configuration with errors must be refused. The state machine asserts that there are none,
    because only valid data may reach the log. The tuples are those of this module.
    """
    problems: list[str] = []
    for position, fields in enumerate(instruments, start=1):
        problems += instrument_problems(Instrument(*fields), position, longest_symbol)
    for fields in accounts:
        problems += account_problems(Account(*fields))
    account_names = Counter(fields[0] for fields in accounts)
    for fields in sessions:
        session = SessionDefinition(*fields)
        if not session.session:
            problems.append("a session has no name")
        if session.account not in account_names:
            problems.append(f"session {session.session}: account {session.account} is unknown")
    for what, names in (
        ("symbol", Counter(fields[0] for fields in instruments)),
        ("account", account_names),
        ("session", Counter(fields[0] for fields in sessions)),
    ):
        twice = sorted(name for name, count in names.items() if count > 1)
        problems += [f"{what} {name} is defined more than once" for name in twice]
    return problems


def is_symbol(text: str, longest: int = LONGEST_SYMBOL) -> bool:
    """Whether the text is a valid symbol. The feed has 8 bytes for it, padded with blanks."""
    is_text = text.isascii() and text.isprintable() and " " not in text
    return is_text and 1 <= len(text) <= longest


def account_problems(account: Account) -> list[str]:
    problems = [] if account.account else ["an account has no name"]
    highest = {"max_order_quantity": HIGHEST_QUANTITY, "max_order_value": _HIGHEST_ORDER_VALUE}
    return problems + [
        f"account {account.account}: {name} {getattr(account, name)} is not in 1..{most}"
        for name, most in highest.items()
        if not 1 <= getattr(account, name) <= most
    ]


def instrument_problems(
    instrument: Instrument, position: int, longest_symbol: int = LONGEST_SYMBOL
) -> list[str]:
    """Return one sentence per error in the instrument at this position, counted from 1."""
    symbol, stock_locate = instrument.symbol, instrument.stock_locate
    ranges = (
        ("tick_size", instrument.tick_size, 1, HIGHEST_PRICE),
        ("lot_size", instrument.lot_size, 1, HIGHEST_QUANTITY),
        ("reference_price", instrument.reference_price, 1, HIGHEST_PRICE),
        ("price_band_bps", instrument.price_band_bps, 0, 10_000_000),
        ("max_quantity", instrument.max_quantity, 1, HIGHEST_QUANTITY),
        ("stock_locate", instrument.stock_locate, 1, HIGHEST_STOCK_LOCATE),
    )
    problems = [
        f"instrument {instrument.symbol}: {name} {value} is not in {lowest}..{highest}"
        for name, value, lowest, highest in ranges
        if not lowest <= value <= highest
    ]
    if stock_locate != position:
        problems.append(
            f"instrument {symbol}: stock_locate {stock_locate} is not its position {position}"
        )
    if not is_symbol(symbol, longest_symbol):
        problems.append(
            f"instrument {symbol!r}: a symbol is 1 to {longest_symbol} printable ASCII"
            " characters without blanks"
        )
    return problems
