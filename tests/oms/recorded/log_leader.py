"""Makes log entries of commands, as a leader does, with the code of the release that runs it."""

from __future__ import annotations

import operator
from collections.abc import Iterable, Sequence
from functools import reduce
from itertools import groupby

import msgspec
from recorded_logs import OPERATE, Entry, Log, Node, digests_of

from replicated_exchange.cluster import codec
from replicated_exchange.cluster.codec import pack
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.version import RULES_VERSION

try:
    from replicated_exchange.oms.submissions import OPERATOR_COMMANDS, SUBMITTED_COMMANDS
except ModuleNotFoundError:  # release 4fe7170
    OPERATOR_COMMANDS = SUBMITTED_COMMANDS = ()

KINDS = {each.name: int(each) for each in CommandKind}
_KNOWN = {*KINDS.values(), *([codec.GRANT] if hasattr(codec, "GRANT") else [])}
_SUBMITTED = {each.__struct_config__.tag for each in SUBMITTED_COMMANDS}
_OF_OPERATORS = {each.__struct_config__.tag for each in OPERATOR_COMMANDS}
_check = _SUBMITTED and msgspec.msgpack.Decoder(reduce(operator.or_, SUBMITTED_COMMANDS)).decode


def by_operator(command: tuple) -> tuple:
    """The command with an operator's name and reason, if only operators may give it."""
    return (OPERATE, "olga", "recorded", command) if command[0] in _OF_OPERATORS else command


class Leader:
    """Appends entries, and applies them at once."""

    def __init__(self) -> None:
        self.node = Node(RULES_VERSION)
        self.entries: list[Entry] = []

    def continuation(self) -> tuple | None:
        return getattr(self.node.service, "continuation", lambda: None)()

    def append(self, time_ns: int, commands: Iterable[tuple], ahead: int | None = None) -> Sequence:
        """Append the commands that this release admits, and return the events. Work that is left
        continues behind them, or behind the first `ahead`."""
        admitted = [each for each in map(_admitted, commands) if each]
        if (more := self.continuation()) and tuple(more) not in admitted:
            admitted.insert(len(admitted) if ahead is None else ahead, more)
        if not admitted:
            return []
        frames = []
        for is_alone, group in groupby(admitted, lambda each: each[0] < 0):
            some = list(group)
            frames += [pack([each]) for each in some] if is_alone else [pack(some)]
        events = self.node.apply((time_ns, frames))
        self.entries.append((time_ns, frames))
        return events

    def log(self) -> Log:
        return Log(self.entries, list(digests_of(self.entries, Node(RULES_VERSION))))


def _admitted(command: tuple) -> tuple:
    """() for a command that this release does not know, or that its nodes refuse."""
    given = command[3] if command[0] == OPERATE else command
    if given[0] not in _KNOWN:
        return ()
    try:
        packed = pack(given)
        if given[0] in _SUBMITTED:
            _check(packed)
    except (OverflowError, ValueError, msgspec.ValidationError):
        return ()
    return command if hasattr(codec, "OPERATE") else given


def log_of(script: Iterable[tuple[int, Sequence[tuple]]]) -> Log:
    """The log of a script, and of the work that it leaves. It ends before an entry that stops the
    node, since tests also give commands that no gateway creates."""
    leader, time_ns = Leader(), 0
    try:
        for time_ns, commands in script:
            leader.append(time_ns, commands)
        for later_ns in range(time_ns + 1, time_ns + 200):
            leader.append(later_ns, ())
    except (ArithmeticError, AssertionError, LookupError, TypeError, ValueError):
        pass
    return leader.log()
