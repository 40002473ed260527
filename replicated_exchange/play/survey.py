"""The facts about a whole file that are needed before its first request is sent. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from math import gcd

from replicated_exchange.exchange.terminal.output import listed
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.play.display import progress
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.lobster import LobsterReader
from replicated_exchange.play.requests import Action, Request, Translator
from replicated_exchange.play.rows import FlowError, Row


@dataclass(slots=True)
class _Limits:
    """The most aggressive limits of some requests; 0: there is none."""

    highest_buy: int = 0
    lowest_sale: int = 0

    def add(self, request: Request) -> None:
        if request.is_buy:
            self.highest_buy = max(self.highest_buy, request.price)
        else:
            self.lowest_sale = min(self.lowest_sale or request.price, request.price)

    def band_bps_from(self, price: int) -> int:
        above = _distance_bps(True, self.highest_buy, price)
        return max(above, _distance_bps(False, self.lowest_sale, price))


class Profile:
    """The rules that an instrument needs for the requests of a file. Prices are in 1/10,000."""

    def __init__(self) -> None:
        self.price_step = 0
        """The greatest common divisor of all prices."""
        self.quantity_step = 0
        self.narrowest_band_bps = 0
        """The price band that admits every request after the first trade, if all trades are the
        recorded ones."""
        self._first_trade = self._last_trade = 0
        self._opening = _Limits()
        """Until the first trade, and including it."""
        self._all = _Limits()

    @property
    def opening_price(self) -> int:
        """The first trade. Without one it is the best bid, because stub quotes distort a mean."""
        return self._first_trade or self._opening.highest_buy or self._opening.lowest_sale

    def band_bps_from(self, price: int) -> int:
        """The narrowest band around this price that admits all requests until the first trade."""
        return self._opening.band_bps_from(price)

    @property
    def safe_band_bps(self) -> int:
        """A price band that admits every request, whichever of them trade with each other."""
        return self._all.band_bps_from(self._all.lowest_sale or self.opening_price)

    def add(self, request: Request) -> None:
        """Take a request that has a quantity and a price."""
        price = request.price
        self.price_step = gcd(self.price_step, price)
        self.quantity_step = gcd(self.quantity_step, request.quantity)
        self._all.add(request)
        if self._first_trade:
            distance_bps = _distance_bps(request.is_buy, price, self._last_trade)
            self.narrowest_band_bps = max(self.narrowest_band_bps, distance_bps)
        else:
            self._opening.add(request)
        if request.action is Action.TAKE and request.order:
            self._first_trade = self._first_trade or price
            self._last_trade = price


def _distance_bps(is_buy: bool, price: int, reference_price: int) -> int:
    """How far a limit reaches beyond the reference price, rounded up; 0 for a passive one."""
    beyond = price - reference_price if is_buy else reference_price - price
    return -(-beyond * BASIS_POINTS // reference_price) if price and beyond > 0 else 0


class Survey:
    """Takes all rows of a file. `profiles` has the symbols with orders."""

    def __init__(self) -> None:
        self.profiles: dict[str, Profile] = {}
        self.rows = 0
        self.first_ns = 0
        """The time of the first order; `last_ns` is that of the last request."""
        self.last_ns = 0
        self.translator = Translator()

    def add(self, rows: Iterable[Row]) -> None:
        """Take the next rows."""
        for row in rows:
            for request in self.translator.translate(row):
                if not self.profiles:
                    self.first_ns = request.time_ns
                self.last_ns = request.time_ns
                if request.quantity:
                    if request.symbol not in self.profiles:
                        self.profiles[request.symbol] = Profile()
                    self.profiles[request.symbol].add(request)
        self.rows = self.translator.rows


def survey_of(file: FlowFile) -> Survey:
    """Read a whole file, so that a damaged one is refused before anything is sent. Raises
    FlowError."""
    survey = Survey()
    size = file.path.stat().st_size
    with progress(f"reading {file.path.name}", size) as show:
        for rows in file.pieces():
            survey.add(rows)
            show(file.bytes_read, f"{survey.rows:,} rows")
    if not survey.profiles and file.cut_at_ns is not None:
        raise FlowError(
            f"it has no order before the row at {file.clock_text(file.cut_at_ns)}: give a later "
            "--to"
        )
    if file.format_name != LobsterReader.format_name and (
        absent := [symbol for symbol in file.symbols if symbol not in survey.profiles]
    ):
        raise FlowError(f"its {survey.rows:,} rows have no order of {listed(absent)}")
    if not survey.profiles:
        raise FlowError(f"its {survey.rows:,} rows have no order")
    return survey
