"""Proposes the fee tiers of accounts from the volume of a past period. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from replicated_exchange.oms.accounts.fee_rates import ACCOUNTS_TOGETHER, STANDARD


class Move(NamedTuple):
    account: str
    shares: int
    tier: str
    proposed: str


def propose(
    tiers: Mapping[str, str], shares: Mapping[str, int], thresholds: Mapping[str, int]
) -> list[Move]:
    """The accounts whose tier is not the one with the highest threshold that they have reached, by
    their volume. An account in a tier without a threshold was put there by hand, and stays."""
    ladder = sorted(thresholds, key=thresholds.__getitem__, reverse=True)
    moves = []
    for account, tier in tiers.items():
        traded = shares.get(account, 0)
        earned = next((each for each in ladder if traded >= thresholds[each]), STANDARD)
        if tier != earned and (tier == STANDARD or tier in thresholds):
            moves.append(Move(account, traded, tier, earned))
    return sorted(moves, key=lambda move: (-move.shares, move.account))


def commands(moves: Sequence[Move]) -> Iterator[list[str]]:
    """The arguments of `exchange` that make these moves."""
    for tier in dict.fromkeys(move.proposed for move in moves):
        options = [f"--account={move.account}" for move in moves if move.proposed == tier]
        for first in range(0, len(options), ACCOUNTS_TOGETHER):
            yield ["fees", "set", f"--tier={tier}", *options[first : first + ACCOUNTS_TOGETHER]]
