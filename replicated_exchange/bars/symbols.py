"""Symbols from the tickers and file names of vendors. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from replicated_exchange.bars.series import BarsError
from replicated_exchange.oms.state.reference_data import LONGEST_SYMBOL, is_symbol

DEFAULT_SYMBOL: Final = "STOCK"
LONGEST_IN_BACKTEST: Final = 32
_NOT_A_TICKER: Final = re.compile(
    r"(?i)histor.*|data|bars|candles|prices?|quotes|stocks?|ohlcv?|table|download|export|volume"
    r"|daily|day|week(ly)?|month(ly)?|hourly|min(utes?)?|intraday|\d+[a-z]*"
    r"|yahoo|yfinance|stooq|nasdaq|alpaca"
)


def checked_symbol(symbol: object) -> str:
    """A symbol that the user has chosen. Raises BarsError."""
    if isinstance(symbol, str) and is_symbol(symbol, LONGEST_IN_BACKTEST):
        return symbol
    raise BarsError(
        f"{symbol!r} is not a symbol: give 1 to {LONGEST_IN_BACKTEST} ASCII characters without "
        "blanks"
    )


def shortened(symbol: str) -> str:
    """The symbol on an exchange: RELIANCE.NS is RELIANCE, and BAJAJ-AUTO is BAJAJAUT."""
    if len(symbol) <= LONGEST_SYMBOL:
        return symbol
    return symbol.partition(".")[0].replace("-", "")[:LONGEST_SYMBOL] or DEFAULT_SYMBOL


def without_market(symbol: str) -> str:
    """The default name of a long ticker. A strategy that compares `bar.symbol` with RELIANCE then
    runs unchanged on an exchange."""
    base = symbol.partition(".")[0]
    return base if base == shortened(symbol) else symbol


def names_of(symbol: str) -> tuple[str, str]:
    return symbol, shortened(symbol)


def full_symbol(name: str, symbols: Iterable[str]) -> str | None:
    """The symbol that is shortened to `name`, if there is exactly one."""
    found = [each for each in symbols if shortened(each) == name]
    return found[0] if len(found) == 1 else None


def symbol_of_ticker(ticker: str) -> str:
    """`aapl.us` and `NASDAQ:AAPL` are AAPL, `^GSPC` is GSPC, and `BTC/USD` is BTCUSD."""
    symbol = re.sub(r"^.*:|\.US$|=X$|[^A-Z0-9.-]", "", ticker.upper())
    return symbol[:LONGEST_IN_BACKTEST] or DEFAULT_SYMBOL


def symbol_of_file(name: str) -> str:
    """The first word that may be a ticker. Words in capitals come first."""
    stem = re.sub(r"(?i)(\.(csv|tsv|txt|json|gz|xz|zst|bz2))+$", "", name)
    of_tradingview = re.match(r"(?:[A-Z]+_)+([^_,]+), \d*[A-Z]?\b", stem)
    of_metatrader = re.fullmatch(r"([A-Z]{6})(?:[MH]?\d+|Daily|Weekly|Monthly)", stem)
    if found := of_tradingview or of_metatrader:
        return symbol_of_ticker(found[1])
    words = re.findall(r"[A-Z0-9]+-[A-Z]{1,4}(?![A-Za-z0-9])|[A-Za-z0-9][A-Za-z0-9.=]*", stem)
    tickers = [word for word in words if not _NOT_A_TICKER.fullmatch(word)]
    if not tickers:
        return symbol_of_ticker(stem if re.fullmatch("[A-Z0-9]+", stem) else "")
    return symbol_of_ticker(next((w for w in tickers if re.match("[A-Z]{2}", w)), tickers[0]))
