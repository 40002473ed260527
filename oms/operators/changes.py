"""An operator command compared with the state: the values that it changes, and its proposal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import stored
from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import EFFECT, UNPRINTABLE, OperatorCommand
from replicated_exchange.oms.operators.settings import Setting, with_values
from replicated_exchange.oms.state.approvals import Proposal
from replicated_exchange.oms.state.exchange_state import ExchangeState


class Change:
    """One command and the values that it finds. It is valid until the state changes."""

    def __init__(
        self, declared: OperatorCommand[Any], state: ExchangeState, command: Command
    ) -> None:
        """Raises RefusedError if the command sets a value of something unknown."""
        self.declared = declared
        self._state = state
        self.command: Command = tuple(command)
        """As it arrived, which is the form that a proposal keeps."""
        self.record = wire.read_command(command)
        self._settings = list(declared.settings(state, self.record)) if declared.settings else []
        named = [each for each in self._settings if each.value_in(self.record) is not None]
        self._changed = [each for each in named if each.value_in(self.record) != each.now]
        # A command that only confirms values, such as a second kill switch, also sets them.
        self._set = self._changed or named
        self._keys = frozenset(each.key for each in self._set)
        repeats = declared.is_idempotent
        is_once = repeats if isinstance(repeats, bool) else repeats(self.record)
        self.is_idempotent = is_once or declared.settings is not None
        self.whole = self._with_present_values()
        """The command with the present value in place of each None."""
        self._whole_record = wire.read_command(self.whole)

    def _with_present_values(self) -> Command:
        staying = [each for each in self._settings if each.value_in(self.record) is None]
        if not staying:
            return self.command
        return with_values(self.command, ((each, each.now) for each in staying))

    def check(self) -> None:
        """Raise RefusedError if the declaration finds the command wrong."""
        if self.declared.check is not None:
            self.declared.check(self._state, self._whole_record)

    def carry_out(self) -> list[Event]:
        return self.declared.handler(self._state, self._whole_record)

    def passes_alone(self) -> bool:
        """Whether one operator may give the command where two are required."""
        makes_trades = self.declared.makes_trades
        return self._lowers_risk() and not (
            makes_trades is not None and makes_trades(self._state, self._whole_record)
        )

    def _lowers_risk(self) -> bool:
        alone = self.declared.alone
        if isinstance(alone, bool):
            return alone
        if isinstance(alone, type):
            values = ((each, each.value_in(self.record)) for each in self._changed)
            return all(each.field.is_safer(each.now, value) for each, value in values)
        return alone(self._state, self._whole_record)

    def proposal(self, author: Proposal) -> Proposal:
        """Return the proposal, with None for each value that the command leaves as it is. Raises
        RefusedError for a command that sets a value twice, because only one would hold."""
        for (subject, _), count in Counter(each.key for each in self._settings).items():
            if count > 1:
                raise RefusedError(f"{subject} is named {count} times: name it once")
        staying = [(each, None) for each in self._settings if each.key not in self._keys]
        keeps_closed = self.declared.keeps_closed
        effects = self.declared.effects and self.declared.effects(self._state, self._whole_record)
        return author._replace(
            command=with_values(self.command, staying),
            before=tuple((*each.key, _plain(each.now)) for each in self._set),
            symbols=tuple(keeps_closed(self.record)) if keeps_closed else (),
            effects=tuple(effects or ()),
        )

    def check_still_from(self, proposal: Proposal) -> None:
        """Raise RefusedError if a value is no longer the one that the proposal replaces. The
        exchange itself may have changed it, for example by stopping an account at a limit."""
        before = {(subject, name): value for subject, name, value in proposal.before}
        for each in self._settings:
            if each.key in before and before[each.key] != _plain(each.now):
                raise RefusedError(
                    f"{each.field.name} of {each.subject} has become {each.field.shown(each.now)} "
                    "since the proposal. Give the command again if it is still wanted"
                )

    def overtakes(self, proposal: Proposal) -> bool:
        """Whether a waiting proposal would undo or repeat this command."""
        if self._keys and any(value[:2] in self._keys for value in proposal.before):
            return True
        if self.is_idempotent and proposal.command == self.command:
            return True
        subject, overtakes = self.declared.subject, self.declared.overtakes
        waiting = wire.read_command(proposal.command)
        if (
            subject
            and waiting.kind == self.record.kind
            and subject(waiting) == subject(self.record)
        ):
            return True
        return overtakes is not None and overtakes(self.record, waiting)


def adopted(declared: OperatorCommand[Any], state: ExchangeState, proposal: Proposal) -> Proposal:
    """Convert a proposal of rules 4, which holds whole rows, to one that holds only what differs
    from the present state."""
    author = proposal._replace(persons=(proposal.operator,))
    try:
        return Change(declared, state, proposal.command).proposal(author)
    except RefusedError:  # its approval reports the problem
        return author


def detail_lines(
    declared: OperatorCommand[Any],
    state: ExchangeState,
    command: Command,
    effects: Iterable[str] = (),
) -> Iterator[str]:
    """Yield one line for each value that a command would change, for each row of its tables, and
    for its effects. `effects` are those of its proposal."""
    try:
        record = wire.read_command(command)
        if declared.settings is not None:
            for each in declared.settings(state, record):
                if (value := each.value_in(record)) not in (None, each.now):
                    yield _setting_text(each, value)
        if declared.rows is not None:
            yield from declared.rows(state, record)
        if declared.warnings is not None:
            yield from declared.warnings(state, command)
        if declared.effects is not None:
            earlier = (line.replace(EFFECT, f"{EFFECT}when proposed, ", 1) for line in effects)
            now = declared.effects(state, record)
            yield from earlier if now is None else now
    except RefusedError as problem:
        yield f"this cannot be carried out: {problem}"
    except UNPRINTABLE:
        yield "further values are invalid and cannot be shown: reject this change"


def _setting_text(setting: Setting, value: Any) -> str:
    shown = setting.field.shown
    return f"{setting.subject}: {setting.field.name} {shown(setting.now)} -> {shown(value)}"


def _plain(value: Any) -> Any:
    """Return a value as it comes back from a snapshot."""
    if isinstance(value, tuple | list):
        return tuple(map(_plain, value))
    return stored(int(value)) if isinstance(value, int) else value
