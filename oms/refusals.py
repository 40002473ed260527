"""The sentence for an operator's command that has no effect.

It is part of an event, so every node and every replay must word it alike. A sentence
that earlier rules could give may therefore change only together with a switch in oms/version.py.
"""

from __future__ import annotations

import re
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.events import CommandRefused, Event, EventKind
from replicated_exchange.oms.version import Rules

_GROUP: Final = re.compile(
    r"(?:(?<=`exchange )|(?<=: exchange ))"
    r"(?:cluster (?=nodes)|compliance (?=approvals|kyc)|config (?=apply)|risk (?=kill-switch)"
    r"|market (?=fair-access|indices|routes)|sim (?=provoke))"
)


def worded(rules: Rules, sentence: str) -> str:
    """The sentence of a refusal as these rules word it."""
    return sentence if rules.names_commands_by_group else _GROUP.sub("", sentence)


def refusal_event(rules: Rules, sentence: str) -> Event:
    """CommandRefused with this sentence."""
    return wire.whole(CommandRefused(EventKind.COMMAND_REFUSED, "", worded(rules, sentence)))
