"""The limits that reject orders are divided among the partitions, so no order waits for a sum.

Each partition takes new proportions at its own start of a day, and states those that it uses.
"""

from __future__ import annotations

from replicated_exchange.oms.accounts.partition_limit_shares import Share, Weights
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Topic


def use_weights(state: ExchangeState, number: int, weights: Weights) -> None:
    """Record the proportions that a partition uses. O(parties with limits), if they are new."""
    summaries, own, ledger = state.summaries, state.partitions.number, state.ledger
    if summaries.weights.get(number) == weights:
        return
    summaries.weights[number] = weights
    if number == own:
        state.partitions.post(Topic.SHARES)
    if ledger is not None and (share := summaries.share(own)) != ledger.share:
        for sums in ledger.divide_limits(share):
            ledger.touched += ledger.accounts_in(sums)[:1]


def use_next_weights(state: ExchangeState) -> None:
    """Call this when all totals of the day have been reset."""
    if weights := state.summaries.next_weights:
        use_weights(state, state.partitions.number, weights)


def share_with_new_partitions(state: ExchangeState) -> None:
    """A new partition gets the mean weight from the next day on. It gets it at once if home has
    been alone, and nobody has used more than the share that home keeps."""
    summaries, partitions = state.summaries, state.partitions
    is_first, count = not summaries.weights, len(partitions.peers) + 1
    if partitions.is_home:
        known = summaries.next_weights or (1,)
        summaries.next_weights = (*known, *[sum(known) // len(known)] * (count - len(known)))
    if is_first:
        is_free = partitions.is_home and _fits(state, Share(HOME, (summaries.next_weights,)))
        use_weights(state, partitions.number, summaries.next_weights if is_free else (1,))
    partitions.post(Topic.SHARES)


def _fits(state: ExchangeState, share: Share) -> bool:
    return state.ledger is None or all(
        used <= share.of(limit)
        for sums in state.ledger.with_divided_limits()
        for used, limit in (
            (sums.gross_value, sums.limits.max_gross_value),
            (sums.order_count, sums.limits.max_orders),
        )
        if limit
    )
