"""Precision and recall: the alerts against the injected episodes. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from replicated_exchange.harness.abuse.days import Injected
from replicated_exchange.posttrade.surveillance.alerts import Alert
from replicated_exchange.posttrade.surveillance.parameters import RULES


@dataclass(slots=True)
class Score:
    """Of one rule. An alert is true if it names an account that plays this rule's pattern. One
    about a player of another pattern is `misnamed`, and counts as false."""

    played: int = 0
    missed: list[Injected] = field(default_factory=list)
    true: int = 0
    misnamed: list[Alert] = field(default_factory=list)
    about_honest: list[Alert] = field(default_factory=list)

    @property
    def alerts(self) -> int:
        return self.true + len(self.misnamed) + len(self.about_honest)

    @property
    def found(self) -> int:
        return self.played - len(self.missed)

    @property
    def precision(self) -> float | None:
        return self.true / self.alerts if self.alerts else None

    @property
    def recall(self) -> float | None:
        return self.found / self.played if self.played else None


def scores(injected: Sequence[Injected], alerts: Iterable[Alert]) -> dict[str, Score]:
    by_rule = {rule: Score() for rule in RULES}
    by_account = {account: episode for episode in injected for account in episode.accounts}
    found: set[Injected] = set()
    for alert in alerts:
        named = [by_account[each] for each in alert.accounts if each in by_account]
        score = by_rule[alert.rule]
        if matching := [episode for episode in named if episode.rule == alert.rule]:
            score.true += 1
            found.update(matching)
        else:
            (score.misnamed if named else score.about_honest).append(alert)
    for episode in injected:
        if episode.is_played:
            by_rule[episode.rule].played += 1
            if episode not in found:
                by_rule[episode.rule].missed.append(episode)
    return by_rule
