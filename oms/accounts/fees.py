"""The fees of an exchange: the schedule in force, the next one, and the fee account."""

from __future__ import annotations

from dataclasses import dataclass, field

from replicated_exchange.oms.accounts.fee_rates import Schedule, Tariff


@dataclass(slots=True, eq=False)
class Fees:
    """`balance` is the exchange's fee account: all fees less all rebates, in 1/10,000. It equals
    the sum of the accounts' `fees_paid`."""

    schedule: Schedule = field(default_factory=Schedule)
    next_schedule: Schedule | None = None  # from the start of the next trading day
    balance: int = 0
    balance_before: int = 0  # at the start of the trading day
    tariffs: dict[str, Tariff] = field(default_factory=dict)  # of the tiers that are not free

    def put_in_force(self, schedule: Schedule) -> bool:
        """Change the schedule. A tariff changes in place, and so for all its accounts at once.
        Return whether a tier has become free or ceased to be: the caller then gives all accounts
        their tariffs, and otherwise only those that have another tier."""
        before = self.tariffs
        if schedule.rates != self.schedule.rates:
            tariffs = schedule.tariffs().items()
            self.tariffs = {tier: tariff for tier, tariff in tariffs if not tariff.is_free}
            for tier, tariff in self.tariffs.items():
                if tier in before:
                    self.tariffs[tier] = before[tier].become(tariff)
        self.schedule = schedule
        return before.keys() != self.tariffs.keys()

    def tariff_of(self, account: str) -> Tariff | None:
        """None if the account trades without fees."""
        return self.tariffs.get(self.schedule.tier_of(account))
