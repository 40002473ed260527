"""Levels of indices, and the steps that keep them continuous. See docs/rules/indices.md.

No level is stored. It follows from the members' prices, so a trade costs an index nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from fractions import Fraction
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_PER_UNIT,
    ActionKind,
    ActionTerms,
)
from replicated_exchange.oms.events import Event, EventKind, IndexSet
from replicated_exchange.oms.events.indices import IndexCause, Weighting
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.indices import (
    HIGHEST_SHARES,
    STEPS_KEPT,
    Constituent,
    Index,
    Part,
    Step,
    StepKind,
    divisor_text,
)
from replicated_exchange.oms.state.partition_summaries import Change, Prices, Request

SPECIAL_DIVIDEND_PARTS: Final = 4
"""A dividend of a quarter of the price or more returns capital, and lowers no index."""


def price_of(state: ExchangeState, symbol: str) -> int:
    """The price of a member, which may belong to another partition."""
    return state.summaries.prices.get(symbol) or state.index_price(state.listings[symbol])


def value_of(state: ExchangeState, members: Mapping[str, Constituent]) -> int:
    return sum(
        price_of(state, symbol) * shares * free_float_bps
        for symbol, (shares, free_float_bps) in members.items()
    )


def level_of(state: ExchangeState, index: Index) -> int:
    return index.scale.level_at(value_of(state, index.members))


def index_set(state: ExchangeState, index: Index, cause: IndexCause, symbol: str = "") -> Event:
    stated = IndexSet(
        EventKind.INDEX_SET,
        "",
        index.name,
        int(cause),
        symbol,
        level=level_of(state, index),
        divisor=divisor_text(index.scale.divisor),
        members=len(index.members),
    )
    return wire.whole(stated)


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
    if state.partitions.peers:
        _share_close(state)


def _share_close(state: ExchangeState) -> None:
    """Each partition closes by itself. Home corrects its closes when it has the others' prices."""
    summaries, listings, date = state.summaries, state.listings, state.dates.date
    summaries.closed_ns, summaries.closed_date = state.last_time_ns, date
    for close in summaries.early_closes.values():
        if close.date == date:
            correct_closes(state, close.closes)
    summaries.early_closes.clear()
    if symbols := summaries.requests.get(state.partitions.number, Request()).symbols:
        closes = tuple(
            (
                each,
                listings[each].mark_price if _has_closing_marks(state) else price_of(state, each),
            )
            for each in symbols
            if each in listings
        )
        close = Change(state.last_time_ns, None, date=date, closes=closes)
        summaries.add_change(state.partitions.number, close)


def correct_closes(state: ExchangeState, closes: Prices) -> None:
    """Count members of another partition at these prices in the latest close of each index."""
    for index in state.indices:
        for step in [each for each in index.steps if each.kind == StepKind.CLOSE][-1:]:
            for symbol, price in closes:
                if symbol in step.parts:
                    step.correct(symbol, price)
            index.repeat_steps()


def _has_closing_marks(state: ExchangeState) -> bool:
    return state.rules.marks_follow_the_market and state.has_marks


def closes_at_marks(state: ExchangeState, step: Step) -> bool:
    """Whether a step takes the closing prices instead of those of the day."""
    return step.kind == StepKind.CLOSE and _has_closing_marks(state)


def _tell_home(state: ExchangeState, terms: ActionTerms, price_before: int) -> None:
    """A further partition has no indices. It keeps what those of home must follow."""
    if not state.partitions.is_home:
        plain = terms._replace(action=int(terms.action))
        change = Change(state.last_time_ns, plain, price_before, price_of(state, terms.symbol))
        state.summaries.add_change(state.partitions.number, change)


def follow_delisting(state: ExchangeState, symbol: str) -> list[Event]:
    """The instrument leaves all indices at its present price."""
    _tell_home(state, ActionTerms(symbol, 0, "", 0, 1, 0), price_of(state, symbol))
    events = []
    for index in _having(state, symbol):
        set_members(state, index, _without(index, symbol))
        events.append(index_set(state, index, IndexCause.DELISTING, symbol))
    return events


def follow_action(
    state: ExchangeState, terms: ActionTerms, price_before: int, changed: Callable[[int], int]
) -> list[Event]:
    """Follow a corporate action that has just changed its instrument's prices by `changed`."""
    _tell_home(state, terms, price_before)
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
            fall = price_before - price_of(state, symbol)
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
        listing = listings.get(symbol)
        price = listing.mark_price if listing and is_marked else price_of(state, symbol)
        step.before += price * before
        step.after += price * after
        if listing.last_price if listing else kind == StepKind.CLOSE:
            step.parts[symbol] = Part(price, before, after)
    return step


def _take(state: ExchangeState, index: Index, step: Step) -> None:
    """Take a step, and keep those that a bust or the close of another partition can still reach."""
    index.scale = step.result()
    last_final = state.trades.last_numbers[0]
    steps = [*index.steps, step]
    kept = [each for each in steps if each.last_match_number > last_final]
    closes = [place for place, each in enumerate(steps) if each.kind == StepKind.CLOSE]
    if closes and state.summaries.prices:
        kept = max(kept, steps[closes[-1] :], key=len)
    index.steps = kept[-STEPS_KEPT:]
