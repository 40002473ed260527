"""The prices of the members of indices, from a further partition to home.

Home names the instruments that it needs. A partition states their prices together with the
corporate actions that home has not confirmed, so no level mixes a new price with an old divisor.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import (
    CHANGES_KEPT,
    Request,
    Source,
    Valuation,
)
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.trading.partition_cash import wake_payout

REPEATS_NS: Final = 3 * 10**9 // 2
"""During market hours, a partition states unchanged prices again with the first tick after this.
Home could not otherwise tell a quiet partition from a silent one."""
SILENT_NS: Final = 5 * 10**9
ANSWER_NS: Final = 2 * 10**9
_NO_REQUEST: Final = Request()

# --- in a further partition -----------------------------------------------------------------------


def _valuation(state: ExchangeState, request: Request) -> Valuation:
    log, listings = state.summaries.changes.get(state.partitions.number, ()), state.listings
    changes = tuple(each for each in log if each.number > request.followed)
    after = log[-len(changes) - 1].number if len(changes) < len(log) else 0
    prices = tuple(
        (symbol, state.index_price(listings[symbol]))
        for symbol in request.symbols
        if symbol in listings and symbol not in state.ended
    )
    if len(changes) == CHANGES_KEPT:  # the earlier ones are forgotten, not lost
        after = request.followed
    return Valuation(request.number, state.market_hours_started, after, changes, prices)


def due_valuation(state: ExchangeState, now_ns: int) -> Valuation | None:
    """O(members)."""
    summaries = state.summaries
    request = summaries.requests.get(state.partitions.number, _NO_REQUEST)
    if not request.symbols:
        return None
    valuation = _valuation(state, request)
    repeats = valuation.is_open and now_ns - summaries.valued_ns >= REPEATS_NS
    return valuation if repeats or valuation != summaries.valuation else None


def state_prices(state: ExchangeState) -> None:
    if (valuation := due_valuation(state, state.last_time_ns)) is not None:
        state.summaries.valuation, state.summaries.valued_ns = valuation, state.last_time_ns
        state.partitions.post(Topic.PRICES, to=[HOME])


# --- at home --------------------------------------------------------------------------------------


def change_request(state: ExchangeState, number: int, request: Request) -> None:
    if request != state.summaries.requests.get(number, _NO_REQUEST):
        state.summaries.requests[number] = request
        state.partitions.post(Topic.MEMBERS, to=[number])


def ask_for_prices(state: ExchangeState, symbols: Iterable[str]) -> int:
    """Ask the partitions of these instruments for an answer. Return the number of the request."""
    requests, elsewhere = state.summaries.requests, state.partitions.elsewhere
    asked = max([state.last_time_ns, *(each.number + 1 for each in requests.values())])
    wanted: dict[int, list[str]] = {}
    for symbol in symbols:
        wanted.setdefault(elsewhere[symbol], []).append(symbol)
    for number, more in wanted.items():
        request = requests.get(number, _NO_REQUEST)
        every = tuple(dict.fromkeys((*request.symbols, *more)))
        change_request(state, number, Request(asked, request.followed, every))
    return asked


def members_of_all(state: ExchangeState) -> set[str]:
    return set[str]().union(*(index.members for index in state.indices))


def _needless(state: ExchangeState) -> dict[int, tuple[str, ...]]:
    """By partition: the rest of a request that has instruments which no index and no command
    needs."""
    requests = {} if state.tasks.open else state.summaries.requests
    members = members_of_all(state) if requests else set()
    return {
        number: tuple(each for each in request.symbols if each in members)
        for number, request in requests.items()
        if not members.issuperset(request.symbols)
    }


def _fallen_silent(state: ExchangeState, now_ns: int) -> list[int]:
    """Outside market hours, no partition has to repeat its prices."""
    summaries, is_open = state.summaries, state.market_hours_started
    return [
        number
        for number, source in summaries.sources.items()
        if summaries.requests[number].symbols
        and not source.is_silent
        and (source.is_open or is_open)
        and now_ns - max(source.heard_ns, state.market_hours_since_ns) >= SILENT_NS
    ]


def sources_need_a_tick(state: ExchangeState, now_ns: int) -> bool:
    is_late = 0 < state.summaries.awaited_ns <= now_ns
    return bool(is_late or _needless(state) or _fallen_silent(state, now_ns))


def watch_sources(state: ExchangeState) -> None:
    summaries = state.summaries
    if 0 < summaries.awaited_ns <= state.last_time_ns:
        summaries.awaited_ns = 0
        wake_payout(state)
    for number, symbols in _needless(state).items():
        request = summaries.requests[number]
        for symbol in {*request.symbols}.difference(symbols):
            summaries.prices.pop(symbol, None)
        change_request(state, number, request._replace(symbols=symbols))
    for number in _fallen_silent(state, state.last_time_ns):
        summaries.sources[number] = Source(*summaries.sources[number][:3], is_silent=True)
