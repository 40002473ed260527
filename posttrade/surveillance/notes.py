"""The decisions of people, as commands for the log, and the settings that follow from them.

The log has every decision, so the same events give the same alerts anywhere.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from replicated_exchange.oms.commands import CommandKind, NoteSurveillance
from replicated_exchange.oms.operators.surveillance import OMNIBUS, PARAMETER, RELATED, problem_of
from replicated_exchange.posttrade.surveillance.answers import SettingsFacts
from replicated_exchange.posttrade.surveillance.parameters import RULES, Parameters

MANY_CLIENTS: Final = ""
"""The party of an omnibus account."""


def setting(name: str, value: str) -> NoteSurveillance:
    """The command that sets a parameter. Raises ValueError, as do the next two functions."""
    Parameters().changed(name, value)
    return _note(PARAMETER, name, value)


def relating(group: str, accounts: Iterable[str]) -> NoteSurveillance:
    """Without accounts, the group ends."""
    return _note(RELATED, group, " ".join(sorted(set(accounts))))


def declaring_omnibus(account: str, is_omnibus: bool) -> NoteSurveillance:
    return _note(OMNIBUS, account, "yes" if is_omnibus else "no")


def _note(topic: str, subject: str, text: str) -> NoteSurveillance:
    if problem := problem_of(topic, subject, text):
        raise ValueError(problem)
    return NoteSurveillance(CommandKind.NOTE_SURVEILLANCE, topic, subject, text)


@dataclass(slots=True)
class Settings:
    parameters: Parameters = field(default_factory=Parameters)
    related: dict[str, list[str]] = field(default_factory=dict)
    omnibus: set[str] = field(default_factory=set)

    def take(self, topic: str, subject: str, text: str) -> None:
        """Apply a note. The nodes do not know the parameters, so a wrong one is skipped here."""
        if topic == PARAMETER:
            with suppress(ValueError):
                self.parameters = self.parameters.changed(subject, text)
        elif topic == RELATED:
            self.related.pop(subject, None)
            if text:
                self.related[subject] = text.split()
        elif topic == OMNIBUS and text == "yes":
            self.omnibus.add(subject)
        elif topic == OMNIBUS:
            self.omnibus.discard(subject)

    def parties(self) -> dict[str, str]:
        """The party of each account that is not its own. Groups that share an account are one
        party. Its name has a space, which no account's name has."""
        members: dict[str, set[str]] = {}
        for accounts in self.related.values():
            merged = set(accounts).union(*(members.get(each, ()) for each in accounts))
            members.update(dict.fromkeys(merged, merged))
        parties = {account: f"group of {min(group)}" for account, group in members.items()}
        return parties | dict.fromkeys(self.omnibus, MANY_CLIENTS)

    def as_json(self) -> SettingsFacts:
        return {
            "parameters": {rule: getattr(self.parameters, rule)._asdict() for rule in RULES},
            "related": dict(sorted(self.related.items())),
            "omnibus": sorted(self.omnibus),
        }

    @classmethod
    def from_json(cls, facts: SettingsFacts) -> Settings:
        settings = cls(related=dict(facts["related"]), omnibus=set(facts["omnibus"]))
        for rule, values in facts["parameters"].items():
            for name, value in values.items():
                settings.take(PARAMETER, f"{rule}.{name}", str(value))
        return settings
