"""Flipping one switch of `Rules`, and finding a recorded log that then has other digests."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import NamedTuple
from unittest.mock import patch

from recorded_logs import FOLDER, Log, Node, first_difference

from replicated_exchange import native
from replicated_exchange.oms.version import RULES

HINTS = FOLDER / "noticed-by.json"
"""For each flip, the log to try first. It only saves time."""
UNREACHABLE = {
    "assigns_exercises-on": "only ExerciseRights reads it, which rules 4 do not have",
    "guards_real_money-on": (
        "it concerns bookings of rules 6, and a log has one version. The fixtures of the releases "
        "notice its warning, which is in the record of an action"
    ),
}
"""Flips that cannot change any log of that version, with the reason."""


class Flip(NamedTuple):
    switch: str
    rules: int

    def __str__(self) -> str:
        return f"{self.switch}-{'off' if getattr(RULES[self.rules], self.switch) else 'on'}"


def flips(recorded: Iterable[int]) -> list[Flip]:
    """Each switch in the last version without it, and in the first with it, if that is recorded."""
    found = []
    for switch in vars(RULES[min(RULES)]):
        if switch != "version":
            own = min(version for version, rules in RULES.items() if getattr(rules, switch))
            found += [Flip(switch, version) for version in (own - 1, own) if version in recorded]
    return found


def python_node(rules: int) -> Node:
    with patch.object(native, "IS_COMPILED", False):
        return Node(rules)


def notices(log: Log, flip: Flip) -> bool:
    """Whether the log differs with the flip, and only with it. An exception proves nothing: it may
    only show that two switches depend on each other."""
    rules = RULES[flip.rules]
    try:
        with patch.object(rules, flip.switch, not getattr(rules, flip.switch)):
            differs = first_difference(log, python_node(flip.rules))
        return bool(differs) and not first_difference(log, python_node(flip.rules))
    except Exception:
        return False


def noticing_log(logs: Mapping[str, Log], flip: Flip) -> str:
    """The name of a log that notices the flip; "" if none does. The hint goes first, then the
    smallest logs."""
    hint = read_hints().get(str(flip))
    names = sorted(logs, key=lambda name: (name != hint, _size_of(logs[name])))
    return next((name for name in names if notices(logs[name], flip)), "")


def _size_of(log: Log) -> int:
    return sum(len(frame) for _, frames in log.entries for frame in frames)


def read_hints() -> dict[str, str]:
    return json.loads(HINTS.read_text(encoding="utf-8"))


def write_hints(hints: Mapping[str, str]) -> None:
    HINTS.write_text(json.dumps(hints, indent=1, sort_keys=True) + "\n", encoding="utf-8")
