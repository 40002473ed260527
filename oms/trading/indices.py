"""Levels of indices, and the steps that keep them continuous. See docs/reference/indices.md.

No level is stored. It follows from the members' prices, so a trade costs an index nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from fractions import Fraction
from typing import Final

from oms.accounts.entitlements import CASH_PER_UNIT, ActionKind, ActionTerms
from oms.events import Event, EventKind
from oms.events.indices import IndexCause, Weighting
from oms.state.exchange_state import ExchangeState
from oms.state.indices import (
    HIGHEST_SHARES,
    STEPS_KEPT,
    Constituent,
    Index,
    Part,
    Step,
    StepKind,
    divisor_text,
)

SPECIAL_DIVIDEND_PARTS: Final = 4
"""A dividend of a quarter of the price or more returns capital, and lowers no index."""


def value_of(state: ExchangeState, members: Mapping[str, Constituent]) -> int:
    listings = state.listings
    return sum(
        state.index_price(listings[symbol]) * shares * free_float_bps
        for symbol, (shares, free_float_bps) in members.items()
    )


def level_of(state: ExchangeState, index: Index) -> int:
    return index.scale.level_at(value_of(state, index.members))


def index_set(state: ExchangeState, index: Index, cause: IndexCause, symbol: str = "") -> Event:
    facts = level_of(state, index), divisor_text(index.scale.divisor), len(index.members)
    return (int(EventKind.INDEX_SET), "", index.name, int(cause), symbol, *facts)


def set_members(
    state: ExchangeState, index: Index, members: dict[str, Constituent], level: int = 0
) -> None:
    """Replace the members. The level stays unless one is given."""
    step = _new_step(state, index, StepKind.REBASE if level else StepKind.CARRY, members)
    step.level, index.members = level, members
    _take(state, index, step)


def record_index_closes(state: ExchangeState) -> None:
    for index in state.indices:
        _take(state, index, _new_step(state, index, StepKind.CLOSE, index.members))


def closes_at_marks(state: ExchangeState, step: Step) -> bool:
    """Whether a step takes the closing prices instead of those of the day."""
    return step.kind == StepKind.CLOSE and state.rules.marks_follow_the_market and state.has_marks


def follow_delisting(state: ExchangeState, symbol: str) -> list[Event]:
    """The instrument leaves all indices at its present price."""
    events = []
    for index in _having(state, symbol):
        set_members(state, index, _without(index, symbol))
        events.append(index_set(state, index, IndexCause.DELISTING, symbol))
    return events


def follow_action(
    state: ExchangeState, terms: ActionTerms, price_before: int, changed: Callable[[int], int]
) -> list[Event]:
    """Follow a corporate action that has just changed its instrument's prices by `changed`."""
    symbol, events = terms.symbol, []
    is_split = terms.action == ActionKind.SPLIT
    ratio = Fraction(terms.new_shares, terms.old_shares) if is_split else 1
    for parts in (step.parts for step in steps_with(state, symbol)):
        price, before, after = parts[symbol]
        parts[symbol] = Part(changed(price), before * ratio, after * ratio)
    is_ordinary_dividend = (
        terms.action == ActionKind.DIVIDEND
        and terms.cash * SPECIAL_DIVIDEND_PARTS < price_before * CASH_PER_UNIT
    )
    for index in _having(state, symbol):
        if index.is_total_return or not is_ordinary_dividend:
            members = _members_after(index, terms)
            step = _new_step(state, index, StepKind.CARRY, members)
            fall = price_before - state.index_price(state.listings[symbol])
            step.before += fall * index.members[symbol].weight
            if part := step.parts.get(symbol):
                step.parts[symbol] = part._replace(before=part.before * ratio)
            index.members = members
            _take(state, index, step)
        events.append(index_set(state, index, IndexCause.CORPORATE_ACTION, symbol))
    return events


def steps_with(state: ExchangeState, symbol: str) -> Iterator[Step]:
    """The recent steps of all indices that have used the price of one of the symbol's trades."""
    return (step for index in state.indices for step in index.steps if symbol in step.parts)


def follow_bust(state: ExchangeState, symbol: str) -> list[Event]:
    """Compute divisors and closes again, after steps have got other prices for the symbol."""
    events = []
    for index in state.indices:
        if any(symbol in step.parts for step in index.steps):
            before = index.scale
            index.repeat_steps()
            if index.scale != before:
                events.append(index_set(state, index, IndexCause.BUST, symbol))
    return events


def _having(state: ExchangeState, symbol: str) -> list[Index]:
    return [index for index in state.indices if symbol in index.members]


def _without(index: Index, symbol: str) -> dict[str, Constituent]:
    return {each: member for each, member in index.members.items() if each != symbol}


def _members_after(index: Index, terms: ActionTerms) -> dict[str, Constituent]:
    """An index by value counts the shares of a split, and those that a member issues to take
    another over."""
    members = _without(index, terms.symbol) if terms.ends_instrument else dict(index.members)
    if index.weighting == Weighting.VALUE:
        issued = index.members[terms.symbol].shares * terms.new_shares // terms.old_shares
        if terms.action == ActionKind.SPLIT:
            members[terms.symbol] = _with_shares(members[terms.symbol], issued)
        elif terms.action == ActionKind.MERGER and (buyer := members.get(terms.into)):
            members[terms.into] = _with_shares(buyer, buyer.shares + issued)
    return members


def _with_shares(member: Constituent, shares: int) -> Constituent:
    return member._replace(shares=min(max(shares, 1), HIGHEST_SHARES))


def _new_step(
    state: ExchangeState, index: Index, kind: StepKind, members: Mapping[str, Constituent]
) -> Step:
    """The step from the present members to these, at the present prices."""
    step = Step(int(kind), state.match_numbers.last, 0, 0, 0, index.scale)
    old, listings = index.members, state.listings
    is_marked = closes_at_marks(state, step)
    for symbol in {**old, **members}:
        before = old[symbol].weight if symbol in old else 0
        after = members[symbol].weight if symbol in members else 0
        listing = listings[symbol]
        price = listing.mark_price if is_marked else state.index_price(listing)
        step.before += price * before
        step.after += price * after
        if listing.last_price:
            step.parts[symbol] = Part(price, before, after)
    return step


def _take(state: ExchangeState, index: Index, step: Step) -> None:
    """Take a step, and keep those that a bust can still reach."""
    index.scale = step.result()
    last_final = state.trades.last_numbers[0]
    kept = [each for each in (*index.steps, step) if each.last_match_number > last_final]
    index.steps = kept[-STEPS_KEPT:]
