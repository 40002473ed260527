"""Public facts about indices, read from one node's state without a log entry.

An answer travels as plain tuples; the classes here name their fields at both ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from replicated_exchange.oms.state.indices import divisor_text

if TYPE_CHECKING:  # only a node needs the state, which takes long to load
    from replicated_exchange.oms import answers
    from replicated_exchange.oms.state.exchange_state import ExchangeState
    from replicated_exchange.oms.state.indices import Index


class IndexFacts(NamedTuple):
    """`weighting` is a Weighting. `previous_close` is the level at the last end of a day, or the
    first level before that. `silent` are the partitions whose prices are out of date, which makes
    the level stale."""

    name: str
    title: str
    weighting: int
    is_total_return: bool
    added_ns: int
    level: int
    previous_close: int
    divisor: str
    members: int
    silent: tuple[int, ...] = ()


class MemberFacts(NamedTuple):
    """`weight_ppm` is the member's part of the index's value, in millionths."""

    symbol: str
    shares: int
    free_float_bps: int
    price: int
    weight_ppm: int


class Levels(NamedTuple):
    """All indices at one moment. `is_open` holds from the start of market hours to their end in
    all partitions."""

    is_open: bool
    indices: list[IndexFacts]


class Composition(NamedTuple):
    """An index with its members, the heaviest first."""

    facts: IndexFacts
    members: list[MemberFacts]


def index_levels(state: ExchangeState) -> Levels:
    """O(members of all indices)."""
    rows = [_facts(state, index, sum(_values(state, index))) for index in state.indices]
    summaries = state.summaries
    sources = (each for n, each in summaries.sources.items() if summaries.requests[n].symbols)
    is_closing = any(each.is_open and not each.is_silent for each in sources)
    return Levels(state.market_hours_started or is_closing, rows)


def index_composition(state: ExchangeState, name: str) -> list[Composition]:
    """The index of this name, if there is one."""
    if (index := state.indices.by_name.get(name)) is None:
        return []
    values = _values(state, index)
    total, members = sum(values), []
    for (symbol, member), value in zip(index.members.items(), values, strict=True):
        weight_ppm = (2 * 10**6 * value + total) // (2 * total)
        members.append(MemberFacts(symbol, *member, value // member.weight, weight_ppm))
    members.sort(key=lambda each: (-each.weight_ppm, each.symbol))
    return [Composition(_facts(state, index, total), members)]


def _values(state: ExchangeState, index: Index) -> list[int]:
    listings, of_others = state.listings, state.summaries.prices
    return [
        (of_others.get(symbol) or state.index_price(listings[symbol])) * shares * free_float_bps
        for symbol, (shares, free_float_bps) in index.members.items()
    ]


def _facts(state: ExchangeState, index: Index, value: int) -> IndexFacts:
    silent = {number for number, each in state.summaries.sources.items() if each.is_silent}
    if silent:
        silent &= {*map(state.partitions.elsewhere.get, index.members)}
    terms = index.name, index.title, index.weighting, index.is_total_return, index.added_ns
    levels = index.scale.level_at(value), index.scale.close
    size = divisor_text(index.scale.divisor), len(index.members)
    return IndexFacts(*terms, *levels, *size, tuple(sorted(silent)))


def _sent(facts: IndexFacts) -> tuple[Any, ...]:
    """Readers of earlier releases know no last field."""
    return facts if facts.silent else facts[:-1]


def levels_answer(state: ExchangeState) -> tuple[bool, answers.Rows]:
    is_open, rows = index_levels(state)
    return is_open, [*map(_sent, rows)]


def composition_answer(
    state: ExchangeState, name: str
) -> list[tuple[tuple[Any, ...], answers.Rows]]:
    return [(_sent(facts), members) for facts, members in index_composition(state, name)]
