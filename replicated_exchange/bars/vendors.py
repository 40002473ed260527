"""What is known about the layout of each vendor. The reader guesses only what is not stated here.

Headings are spelled in lower case, without blanks and punctuation.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

NEW_YORK: Final = "America/New_York"


class Label(Enum):
    """The point of an intraday bar that its time states."""

    START = auto()
    END = auto()
    END_IF_HOURLY = auto()
    UNKNOWN = auto()


@dataclass(frozen=True)
class Vendor:
    name: str
    signs: tuple[str, ...] = ()
    """A table is of this vendor if it has all words of one of these. A word is a heading, the
    suffix of the first ticker (".us"), or the form of the first time ("#unix", "#iso")."""
    columns: Mapping[str, str] = field(default_factory=dict)
    """Its own headings, the best first. They are understood in any table."""
    label: Label = Label.UNKNOWN
    clock_zone: str = ""
    """The zone of intraday times without an offset, whatever the market is."""
    market_zones: Mapping[str, str] = field(default_factory=dict)
    """The zone of the market by the suffix of the ticker. The suffix "" stands for all others."""
    lot: int = 1
    """The shares in a unit of volume."""
    has_month_first: bool = False
    has_seconds: bool = False
    """True if the time of day 1000 is 00:10:00."""
    remark: tuple[str, str] | None = None
    """The kind and the text of a caveat for each of its tables."""

    def market_zone(self, ticker: str) -> str:
        return self.market_zones.get(suffix_of(ticker)) or self.market_zones.get("", "")


UNKNOWN: Final = Vendor(
    "an unknown vendor",
    columns={
        "open": "open openprice o adjopen",
        "high": "high highprice h adjhigh",
        "low": "low lowprice l adjlow",
        "close": "close closelast closeprice c last price adjclose",
        "volume": "volume vol realvolume v totalvolume sharestraded",
        "adjusted": "adjclose adjustedclose adjusted closeadj adjcloseprice adjustedcloseprice",
        "split": "stocksplits splitratio splitfactor splitcoefficient splits split",
        "time": "datetime timestamp date data datum time t",
        "symbol": "symbol ticker tic",
        "name": "code stock name",
    },
)
"""A column of the kind `name` has the symbols only if it tells rows of the same time apart."""

VENDORS: Final = (
    Vendor(
        "Stooq",
        ("per openint", "per .us"),
        {
            "open": "otwarcie",
            "high": "najwyzszy",
            "low": "najnizszy",
            "close": "zamkniecie",
            "volume": "wolumen",
        },
        Label.END_IF_HOURLY,
        clock_zone="Europe/Warsaw",
        market_zones={
            ".us": NEW_YORK,
            ".uk": "Europe/London",
            ".de": "Europe/Berlin",
            ".hu": "Europe/Budapest",
            ".jp": "Asia/Tokyo",
            ".hk": "Asia/Hong_Kong",
        },
        has_seconds=True,
    ),
    Vendor("MetaStock", ("per",), has_seconds=True),
    Vendor("Yahoo", ("datetime adjclose", "datetime stocksplits"), label=Label.START),
    Vendor("Nasdaq", ("closelast",), has_month_first=True),
    Vendor("Alpaca", ("tradecount vwap", "t n vw"), label=Label.START, market_zones={"": NEW_YORK}),
    Vendor(
        "Polygon",
        ("windowstart",),
        {"time": "windowstart"},
        Label.START,
        market_zones={"": NEW_YORK},
    ),
    Vendor("Interactive Brokers", ("barcount",), label=Label.START),
    Vendor("Databento", ("tsevent",), {"time": "tsevent"}, Label.START),
    Vendor(
        "MetaTrader",
        ("tickvol", "tickvolume"),
        label=Label.START,
        remark=(
            "tick_volume",
            "MetaTrader's tick volume counts quotes, not shares, and is not used. To use it as "
            "shares, name its column Volume.",
        ),
    ),
    Vendor("TradingView", ("time #unix", "time #iso"), label=Label.START),
    Vendor(
        "CryptoDataDownload",
        ("unix date symbol", "unixtimestamp date symbol"),
        label=Label.START,
        clock_zone="UTC",
        market_zones={"": "UTC"},
    ),
    Vendor(
        "the National Stock Exchange of India",
        columns={"volume": "totaltradequantity totaltradedquantity tottrdqty"},
    ),
    Vendor(
        "Tushare",
        ("tradedate vol .sz", "tradedate vol .sh", "tradedate vol .bj"),
        {"time": "tradedate", "name": "tscode"},
        lot=100,
    ),
    Vendor(
        "Tushare",
        ("tscode tradetime",),
        {"time": "tradetime"},
        Label.END,
        market_zones=dict.fromkeys((".sz", ".sh", ".bj"), "Asia/Shanghai"),
        clock_zone="Asia/Shanghai",
    ),
    Vendor("AKShare", ("股票代码 开盘 成交量",), lot=100),
    Vendor(
        "a Chinese vendor",
        ("成交量",),
        {
            "open": "开盘 开盘价",
            "high": "最高 最高价",
            "low": "最低 最低价",
            "close": "收盘 收盘价",
            "volume": "成交量 成交量股",
            "time": "日期 交易日期 时间",
            "name": "股票代码 证券代码 代码",
        },
        remark=(
            "assumed_lot",
            "The volumes are read as shares. If they are lots of 100 shares, multiply them by 100.",
        ),
    ),
    Vendor(
        "a German vendor",
        columns={  # an umlaut that is not in UTF-8 is lost
            "open": "eröffnung eroeffnung erffnung eröffn eröffnungskurs erffnungskurs erster",
            "high": "hoch tageshoch",
            "low": "tief tagestief",
            "close": "schlusskurs schluss zuletzt letzter",
            "volume": "stuecke stücke stcke stück stck volumen",
            "time": "uhrzeit zeit",
        },
    ),
)


def headings_of(value: str) -> list[str]:
    """All headings of a column, the best first."""
    return [name for each in (UNKNOWN, *VENDORS) for name in each.columns.get(value, "").split()]


def vendor_of(signs: Set[str]) -> Vendor:
    """The first vendor whose signs are among these."""
    matches = (each for each in VENDORS for words in each.signs if signs >= {*words.split()})
    return next(matches, UNKNOWN)


def suffix_of(ticker: str) -> str:
    return "".join(ticker.lower().rpartition(".")[1:]) if "." in ticker else ""
