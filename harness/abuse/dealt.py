"""Recorded order flow has no accounts, so its orders are dealt out to some at random."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import gcd
from pathlib import Path
from random import Random
from typing import Final

from replicated_exchange.backtest.recorded import RecordedFlow
from replicated_exchange.backtest.views import MIDNIGHT_NS
from replicated_exchange.harness.abuse.days import Entry, Recorder, close
from replicated_exchange.market.offline import OfflineMarket
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY, Instrument
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.survey import Profile, survey_of

_OF_ORDERS: Final = frozenset(
    int(kind)
    for kind in (
        *(EventKind.ORDER_ACCEPTED, EventKind.ORDER_EXECUTED, EventKind.ORDER_CANCELED),
        *(EventKind.ORDER_REDUCED, EventKind.ORDER_MODIFIED, EventKind.ORDER_REPLACED),
    )
)
_ORDER_ID, _ACCOUNT = 3, 4


def recorded_day(path: Path) -> list[Entry]:
    """Play a LOBSTER or ITCH file. The day closes where the file ends. Raises FlowError."""
    survey, recorder = survey_of(FlowFile(path, repairs=False)), Recorder()
    instruments = [
        _admitting(symbol or "FLOW", locate, profile)
        for locate, (symbol, profile) in enumerate(survey.profiles.items(), 1)
    ]
    market = OfflineMarket(
        instruments, start_ns=MIDNIGHT_NS + survey.first_ns, observers=[recorder]
    )
    symbols = [each.symbol for each in instruments]
    RecordedFlow(market.floor, FlowFile(path, symbols, repairs=False))
    market.run(MIDNIGHT_NS + survey.last_ns + 1)
    close(market)
    return recorder.drain()


def _admitting(symbol: str, locate: int, profile: Profile) -> Instrument:
    """An instrument whose rules admit all requests of the file."""
    band_bps = min(max(profile.safe_band_bps, 1_000), 1_000_000)
    tick_size = gcd(profile.price_step, 100)
    return Instrument(
        symbol, locate, tick_size, 1, profile.opening_price, band_bps, HIGHEST_QUANTITY
    )


def dealt(entries: Iterable[Entry], accounts: int, seed: int) -> Iterator[Entry]:
    """Give each order, with all its events, to one of so many accounts."""
    random, owners = Random(seed), dict[int, str]()
    for time_ns, events in entries:
        changed = []
        for event_seq, event in events:
            if event[0] in _OF_ORDERS:
                if (owner := owners.get(event[_ORDER_ID])) is None:
                    owner = owners[event[_ORDER_ID]] = f"A{random.randrange(accounts)}"
                changed.append((event_seq, (*event[:_ACCOUNT], owner, *event[_ACCOUNT + 1 :])))
            else:
                changed.append((event_seq, event))
        yield time_ns, changed
