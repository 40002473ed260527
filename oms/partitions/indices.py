"""The messages about the members of indices. oms/trading/partition_index_prices.py decides when
they are sent, and here home follows the prices and the corporate actions of another partition."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind, ActionTerms
from replicated_exchange.oms.events import ChangeEnded, ChangeEnding, Event, EventKind
from replicated_exchange.oms.operators.indices import counts_shares_of
from replicated_exchange.oms.partitions.topics import Messages
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import Change, Request, Source, Valuation
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.trading.indices import correct_closes, follow_action, follow_delisting
from replicated_exchange.oms.trading.partition_cash import wake_payout
from replicated_exchange.oms.trading.partition_index_prices import (
    change_request,
    members_of_all,
    state_prices,
)
from replicated_exchange.oms.trading.work import spend


def _read_request(state: ExchangeState, target: int, name: str) -> Request:
    return state.summaries.requests[target]


def _take_request(state: ExchangeState, source: int, name: str, request: Request) -> list[Event]:
    state.summaries.requests[state.partitions.number] = request
    if request.number != state.summaries.valuation.answered:
        spend(state, len(request.symbols))
        state_prices(state)
    return []


def _read_valuation(state: ExchangeState, target: int, name: str) -> Valuation:
    return state.summaries.valuation


def _take_valuation(
    state: ExchangeState, source: int, name: str, valuation: Valuation
) -> Iterator[Event]:
    summaries = state.summaries
    request, followed = summaries.requests.get(source), summaries.changes.get(source, ())
    if request is None or valuation.after > request.followed:
        return  # a restore of home has lost changes, which the partition states again
    if any(_is_invalid(each.terms) for each in valuation.changes if each.terms):
        raise ValueError(f"{valuation.changes} are no corporate actions")
    spend(state, len(request.symbols))
    stated, known = ({each.number for each in some} for some in (valuation.changes, followed))
    lost = [
        each for each in followed if each.number > valuation.after and each.number not in stated
    ]
    if lost:
        summaries.changes[source] = tuple(each for each in followed if each not in lost)
    for change in reversed(lost):
        yield from _undo(state, change)
    for change in valuation.changes:
        if change.number not in known:
            yield from _follow(state, source, change)
            summaries.add_change(source, change._replace(closes=()))
    last = max((each.number for each in summaries.changes.get(source, ())[-1:]), default=0)
    change_request(state, source, request._replace(followed=last))
    is_whole = _take_prices(state, request, valuation)
    summaries.sources[source] = Source(*valuation[:2], state.last_time_ns, not is_whole)
    if summaries.awaited_ns:
        wake_payout(state)


def _is_invalid(terms: ActionTerms) -> bool:
    return terms.old_shares < 1 or terms.new_shares < (terms.action == ActionKind.SPLIT)


def _take_prices(state: ExchangeState, request: Request, valuation: Valuation) -> bool:
    """Return whether all members have a price. One that the partition lacks keeps its last."""
    prices, stated = state.summaries.prices, dict(valuation.prices)
    prices.update((each, stated[each]) for each in request.symbols if each in stated)
    lacking = {each for each in request.symbols if each not in stated}
    if not lacking or valuation.answered != request.number:
        return True
    members = members_of_all(state)
    for symbol in lacking - members:
        prices.pop(symbol, None)
    return lacking.isdisjoint(members)


def _follow(state: ExchangeState, source: int, change: Change) -> list[Event]:
    summaries, terms = state.summaries, change.terms
    if terms is None:
        if change.date == summaries.closed_date:
            correct_closes(state, change.closes)
        else:
            summaries.early_closes[source] = change
        return []
    if (early := summaries.early_closes.get(source)) is not None:
        closes = tuple(each for each in early.closes if each[0] != terms.symbol)
        summaries.early_closes[source] = early._replace(closes=closes)
    return _apply(state, terms, change.before, change.after) + _drop_proposals(state, terms)


def _undo(state: ExchangeState, change: Change) -> list[Event]:
    """A restore of the partition has lost a change. A member that has left does not return."""
    terms = change.terms
    if terms is None or not terms.action or terms.ends_instrument:
        return []
    if terms.action == ActionKind.SPLIT:
        terms = terms._replace(new_shares=terms.old_shares, old_shares=terms.new_shares)
    return _apply(state, terms, change.after, change.before)


def _apply(state: ExchangeState, terms: ActionTerms, before: int, after: int) -> list[Event]:
    if terms.symbol not in state.summaries.prices:
        return []
    state.summaries.prices[terms.symbol] = after
    if not terms.action:
        return follow_delisting(state, terms.symbol)
    return follow_action(state, terms, before, lambda price: max(price * after // before, 1))


def _drop_proposals(state: ExchangeState, terms: ActionTerms) -> list[Event]:
    """Drop the waiting changes of indices whose numbers of shares the action outdates."""
    outdated: dict[int, str] = {ActionKind.SPLIT: terms.symbol, ActionKind.MERGER: terms.into}
    symbol = outdated.get(terms.action, "")
    events: list[Event] = []
    for number, proposal in state.proposals.pending(state.last_time_ns) if symbol else ():
        if counts_shares_of(wire.read_command(proposal.command), symbol):
            del state.proposals.waiting[number]
            ending = int(ChangeEnding.OVERTAKEN)
            ended = ChangeEnded(EventKind.CHANGE_ENDED, "", number, proposal.operator, ending)
            events.append(wire.whole(ended))
    return events


INDICES: Final = (
    Messages(Topic.MEMBERS, Request, _read_request, _take_request, is_of_home=True),
    Messages(Topic.PRICES, Valuation, _read_valuation, _take_valuation),
)
