"""Public facts about indices, read from one node's state without a log entry.

An answer travels as plain tuples; the classes here name their fields at both ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from oms.state.indices import divisor_text

if TYPE_CHECKING:  # only a node needs the state, which takes long to load
    from oms.state.exchange_state import ExchangeState
    from oms.state.indices import Index


class IndexFacts(NamedTuple):
    """`weighting` is a Weighting. `previous_close` is the level at the last end of a day, or the
    first level before that."""

    name: str
    title: str
    weighting: int
    is_total_return: bool
    added_ns: int
    level: int
    previous_close: int
    divisor: str
    members: int


class MemberFacts(NamedTuple):
    """`weight_ppm` is the member's part of the index's value, in millionths."""

    symbol: str
    shares: int
    free_float_bps: int
    price: int
    weight_ppm: int


class Levels(NamedTuple):
    """All indices at one moment. `is_open` holds from the start of market hours to their end."""

    is_open: bool
    indices: list[IndexFacts]


class Composition(NamedTuple):
    """An index with its members, the heaviest first."""

    facts: IndexFacts
    members: list[MemberFacts]


def index_levels(state: ExchangeState) -> Levels:
    """O(members of all indices)."""
    rows = [_facts(index, sum(_values(state, index))) for index in state.indices]
    return Levels(state.market_hours_started, rows)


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
    return [Composition(_facts(index, total), members)]


def _values(state: ExchangeState, index: Index) -> list[int]:
    listings = state.listings
    return [
        state.index_price(listings[symbol]) * shares * free_float_bps
        for symbol, (shares, free_float_bps) in index.members.items()
    ]


def _facts(index: Index, value: int) -> IndexFacts:
    terms = index.name, index.title, index.weighting, index.is_total_return, index.added_ns
    levels = index.scale.level_at(value), index.scale.close
    return IndexFacts(*terms, *levels, divisor_text(index.scale.divisor), len(index.members))
