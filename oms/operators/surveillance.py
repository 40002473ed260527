"""The operator command whose notes surveillance reads (docs/records/surveillance.md).

The state keeps nothing of a note, and knows neither alerts nor parameters.
"""

from __future__ import annotations

import re
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, NoteSurveillance
from replicated_exchange.oms.events import Event, EventKind, SurveillanceNoted
from replicated_exchange.oms.handlers.accounts import find, refuse_if
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.state.exchange_state import ExchangeState

CLOSE: Final = "close"
PARAMETER: Final = "parameter"
RELATED: Final = "related"
OMNIBUS: Final = "omnibus"
TOPICS: Final = (CLOSE, PARAMETER, RELATED, OMNIBUS)
LONGEST_REASON: Final = 500
LONGEST_GROUP: Final = 1_000
"""Characters of the accounts of one group."""

NAME: Final = re.compile(r"[A-Za-z0-9_.-]{1,64}")
_SUBJECTS: Final = {CLOSE: "an alert", PARAMETER: "a parameter", RELATED: "a group"}


def problem_of(topic: str, subject: str, text: str) -> str:
    """Why a note is wrong in any state, or ""."""
    if topic not in TOPICS:
        return f"the topic of a note is one of {', '.join(TOPICS)}"
    if topic in _SUBJECTS and not NAME.fullmatch(subject):
        return f"the name of {_SUBJECTS[topic]} has 1 to 64 letters, digits, '_', '.' and '-'"
    if topic == CLOSE:
        return problem_of_line(text)
    if topic == PARAMETER and not NAME.fullmatch(text):
        return "the value of a parameter is a whole number"
    if topic == RELATED and len(text) > LONGEST_GROUP:
        return (
            f"the accounts of a group have at most {LONGEST_GROUP:,} characters: make several "
            "groups that share an account"
        )
    if topic == RELATED and text and (len(set(text.split(" "))) < 2 or not text.isprintable()):
        return "a group has at least two accounts"
    if topic == OMNIBUS and text not in ("yes", "no"):
        return "an account is an omnibus account or not: say yes or no"
    return ""


def problem_of_line(text: str, noun: str = "reason", longest: int = LONGEST_REASON) -> str:
    """Why a person's text cannot be recorded, or ""."""
    if not (text.strip() and len(text) <= longest):
        return f"give a {noun} in one line of 1 to {longest} characters"
    if not text.isprintable():
        at = next(at for at, each in enumerate(text) if not each.isprintable())
        return (
            f"give a {noun} in one line of plain text: remove character {at + 1}, which is the "
            f"invisible U+{ord(text[at]):04X}"
        )
    return ""


def _check(state: ExchangeState, command: NoteSurveillance) -> None:
    refuse_if(problem_of(command.topic, command.subject, command.text))
    if command.topic == OMNIBUS:
        find("account", command.subject, state.accounts)
    for account in command.text.split() if command.topic == RELATED else ():
        find("account", account, state.accounts)


def _note(state: ExchangeState, command: NoteSurveillance) -> list[Event]:
    return [
        wire.whole(
            SurveillanceNoted(
                EventKind.SURVEILLANCE_NOTED,
                "",
                command.topic,
                command.subject,
                command.text,
                state.operator,
            )
        )
    ]


def _text(command: NoteSurveillance) -> str:
    topic = command.topic
    subject = command.subject
    if topic == PARAMETER:
        return f"alerts set {subject}={command.text}"
    if topic == RELATED:
        return f"alerts relate {subject} {command.text or '--remove'}"
    if topic == OMNIBUS:
        return f"alerts omnibus {subject}{' --remove' * (command.text == 'no')}"
    return f"alerts {topic} {subject}"  # the text of a closing is the reason of its command


def _audience(command: NoteSurveillance) -> Audience:
    """Operators approve the settings. All other notes are about an alert."""
    is_setting = command.topic in (PARAMETER, RELATED, OMNIBUS)
    return Audience.STAFF if is_setting else Audience.COMPLIANCE


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.NOTE_SURVEILLANCE,
        handler=_note,
        text=_text,
        # Each of the other notes can hide a pattern.
        alone=lambda state, command: command.topic == CLOSE,
        audience=_audience,
        senders=Sender.VERBS | Sender.PAGE | Sender.COMPLIANCE,
        check=_check,
        subject=lambda command: (command.topic, command.subject),
        is_idempotent=True,
    ),
)
