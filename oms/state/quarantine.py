"""The commands that are rejected before they reach a handler, because they have stopped all nodes.

A command is recognized by its group, which people can read, and by a digest of its other values.
Neither depends on what changes when a gateway or a client repeats the request.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final, NamedTuple

from replicated_exchange.matching.types import OrderType
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind, Leg, RejectCommand, as_tuples
from replicated_exchange.oms.credentials import command_without_secrets
from replicated_exchange.oms.submissions import FIELDS

WHOLE_GROUP: Final = b""

_NAMES: Final = {int(kind): kind.name.title().replace("_", "") for kind in CommandKind}
_LATE: Final[dict[int, int]] = {
    CommandKind.ENTER_LATE_ORDER: CommandKind.ENTER_ORDER,
    CommandKind.REPLACE_BY_LATE_ORDER: CommandKind.REPLACE_ORDER,
}
_OF_ONE_ATTEMPT: Final = frozenset(
    {"msg_seq_num", "cl_ord_id", "request_id", "change_id", "memo", "is_late"}
    | {"gateway_id", "address"}
)


class Group(NamedTuple):
    """A field that the commands of a kind do not have is empty."""

    kind: int
    session: str
    symbol: str
    order_type: int

    def describe(self) -> str:
        """For example "EnterOrder (stop) in AAPL of session CLIENT1"."""
        text = _NAMES.get(self.kind, f"a command of kind {self.kind}")
        with suppress(ValueError):
            text += f" ({OrderType(self.order_type).name.lower().replace('_', ' ')})"
        text += f" in {printable(self.symbol)}" if self.symbol else ""
        return f"{text} of session {printable(self.session)}" if self.session else text


def printable(name: str) -> str:
    """A client's text as it may stand in a line of a log."""
    return ascii(name[:64])[1:-1]


def fields_of(command: Command) -> dict[str, Any]:
    """The values of a client's command by name; none for a command of the leader."""
    fields = dict(zip(("kind", *FIELDS.get(command[0], ())), command, strict=False))
    del fields["kind"]
    return fields


def group_of(command: Command) -> Group:
    get, kind = fields_of(command).get, int(_LATE.get(command[0]) or command[0])
    return Group(kind, get("session", ""), get("symbol") or "", int(get("order_type", 0)))


def digest_of(command: Command) -> bytes:
    """It covers the stand-ins of secrets, so that a replay of the archive gives the same."""
    fields = fields_of(command_without_secrets(command))
    if command[0] == CommandKind.TAKE_MESSAGES:  # each later page has the message again
        fields = {"source": fields["source"]}
    elif "legs" in fields:
        legs = (Leg(*leg)._asdict().items() for leg in fields["legs"])
        fields = {"legs": [[v for name, v in leg if name not in _OF_ONE_ATTEMPT] for leg in legs]}
    elif "refusal" in fields:  # such a request has its own number, not that of an order
        del fields["channel"], fields["number"]
    values = [value or None for name, value in fields.items() if name not in _OF_ONE_ATTEMPT]
    while values and values[-1] is None:
        values.pop()
    return sha256(json.dumps(values, default=bytes.hex).encode()).digest()[:16]


class Quarantine:
    """`groups` has the digests of each group, and for each whether its rejection is silent."""

    __slots__ = ("_sessions", "groups")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.groups: dict[Group, dict[bytes, bool]] = {}
        self._sessions: dict[int, list[str]] = {}
        """By kind. It keeps the commands of other sessions cheap."""
        for group, digest, is_silent in rows:
            self.add(Group(*group), digest, is_silent)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for group, digests in self.groups.items():
            yield from ((tuple(group), *each) for each in digests.items())

    def add(self, group: Group, digest: bytes, is_silent: bool) -> None:
        if group not in self.groups:
            self._sessions.setdefault(group.kind, []).append(group.session)
        self.groups.setdefault(group, {})[digest] = is_silent

    def warnings(self) -> Iterator[str]:
        """For the status of a node."""
        for group, digests in self.groups.items():
            yield (
                f"quarantined: {'every' if WHOLE_GROUP in digests else 'a certain'} "
                f"{group.describe()}. When the fault is corrected, run `exchange recovery "
                "end-quarantine`"
            )

    def screened(self, commands: Iterable[Command]) -> list[Command]:
        """The commands, with a RejectCommand in the place of each quarantined one."""
        return [self.rejection_of(each) or each for each in commands]

    def rejection_of(self, command: Command) -> Command | None:
        """Return the RejectCommand that replaces a command, if that is quarantined."""
        sessions = self._sessions.get(_LATE.get(command[0]) or command[0])
        if sessions is None or (sessions[0] and wire.session_of(command) not in sessions):
            return None
        if (digests := self.groups.get(group := group_of(command))) is None:
            return None
        if (is_silent := digests.get(WHOLE_GROUP, digests.get(digest_of(command)))) is None:
            return None
        hidden = as_tuples(command_without_secrets(command))
        return wire.whole(
            RejectCommand(CommandKind.REJECT_COMMAND, group.session, is_silent, hidden)
        )
