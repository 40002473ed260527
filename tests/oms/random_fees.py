"""Random fee schedules."""

from __future__ import annotations

from random import Random

from replicated_exchange.oms.accounts.fee_rates import LIQUIDITIES
from replicated_exchange.oms.commands import CommandKind

TIERS = ("standard", "gold")


def random_fees(random: Random, accounts: list[str]) -> tuple:
    """A SetFees for all tiers. Most are accepted: some pay more rebates than they take."""
    size = random.choice((1, 37, 3_050, 400_000))
    share = random.choice((0, 0, 7, 3_000, 20_000))
    rates = []
    for tier in TIERS:
        for name, liquidity in LIQUIDITIES.items():
            for is_low in (False, True):
                if name == "remove" or random.random() < 0.4:
                    lowest = -1 if name.startswith("add") else 1
                    rate = (random.randint(lowest * each, 2 * each) for each in (size, share))
                    rates.append((tier, int(liquidity), is_low, *rate))
    if random.random() < 0.15:
        del rates[random.randrange(len(rates)) :]
    tiers = tuple((name, random.choice(TIERS)) for name in accounts)
    return int(CommandKind.SET_FEES), ("standard",), tuple(rates), tiers, random.random() < 0.7
