"""How verbs ask the ledger: in the store, or through the post-trade process."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.gaps import distance
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.commands.nodes import concerned
from replicated_exchange.exchange.commands.options import ExitWith, Failed, reraised
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.records.all_stores import naming
from replicated_exchange.exchange.records.store_reader import StoreReader
from replicated_exchange.exchange.terminal.output import counted, warn
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import Event, EventKind, SharesLent
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade.consumer import Unavailable

if TYPE_CHECKING:
    from replicated_exchange.posttrade.clearing.inputs import Input
    from replicated_exchange.posttrade.ledger.answers import InputOutcome, TransfersHead
    from replicated_exchange.posttrade.reports.settlement_questions import ConfirmationsHead

STALLED_S: Final = 5.0
"""How long a verb waits for a ledger that is behind and does not advance."""
CATCH_UP_S: Final = 60.0
"""How long it waits for one that does, or for a settlement run."""
_POLL_S: Final = 0.05
_TRIES: Final = 10
"""Each waits a second for a store that is behind."""


class LedgerReader:
    """Its methods block, and raise ExitWith."""

    def __init__(self, config: Config) -> None:
        if not config.has_store:
            key = "addresses.posttrade" if config.store.enabled else "store.enabled"
            example = '"127.0.0.1:8095"' if config.store.enabled else "true"
            raise ConfigError(key, "clearing needs the store of the post-trade process", example)
        self.warnings: list[str] = []
        """Why the answers may be out of date. They are printed, too."""
        self._config, self._store = config, StoreReader(config)
        self._has_waited = False

    def nodes(self, patience_s: float = 0.0) -> EventReader:
        """A reader without events, which gives up when no node has served for so long."""
        return Nodes(self._config).reader(kinds=(), patience_s=patience_s)

    def ask(self, question: str, **values: Any) -> Iterator[Any]:
        """The items of an answer. The first question waits for the nodes' last event."""
        if not self._has_waited:
            self.catch_up()
        return self._items(question, values)

    def one(self, question: str, **values: Any) -> Any:
        """The only item of an answer."""
        (item,) = self.ask(question, **values)
        return item

    def _items(self, question: str, values: dict[str, object]) -> Iterator[Any]:
        with reraised(Unavailable, Failed), reraised(ValueError, Failed):
            yield from self._of_store(question, **values)

    def _of_store(self, question: str, /, **values: Any) -> Iterator[Any]:
        with (
            naming(self._config),
            contextlib.closing(self._store.answer(question, values)) as items,
        ):
            next(items)  # the state of the store
            yield from items

    def _await_store(self) -> None:
        """Raises Unavailable unless the store gets as far as the ledger is now."""
        (ledger,) = self._of_store("clearing_position")
        with naming(self._config):
            for _ in range(_TRIES):
                state, _ = self._store.answer(
                    "clearing_position", {"at_least": ledger["event_seq"]}
                )
                if state["event_seq"] >= ledger["event_seq"]:
                    return
            raise Unavailable("the store is behind the ledger: see `exchange status`")

    def _warn(self, sentence: str) -> None:
        if (sentence := self._config.labelled(sentence)) not in self.warnings:
            self.warnings.append(sentence)
            warn(sentence)

    def _last_event(self) -> int:
        """That of the nodes; 0 if they do not answer."""
        with contextlib.suppress(ClientRefused, NoQuorum, Unreachable, ConfigError):
            return system.run(self.nodes().extent()).end.number
        return 0

    def catch_up(self, event_seq: int = 0) -> bool:
        """Wait until the ledger has this event, or else the nodes' last one, and has finished its
        run. Return whether it has; if not, warn."""
        self._has_waited = True
        event_seq = event_seq or self._last_event()
        start_s = moved_s = system.monotonic()
        last = None
        while True:
            try:
                (found,) = self._items("clearing_position", {})
            except ExitWith:
                if not event_seq or system.monotonic() > start_s + STALLED_S:
                    raise
                system.sleep(10 * _POLL_S)  # the post-trade process may be starting
                continue
            self._note_gap(found.get("open_gap", 0))
            behind, now_s = distance(found["event_seq"], event_seq), system.monotonic()
            is_ahead = behind < 0 < event_seq and 0 < self._last_event() < found["event_seq"]
            if event_seq and behind <= 0 and not (is_ahead or found["is_settling"]):
                return True
            last, moved_s = found, moved_s if found == last else now_s
            is_stalled = now_s > moved_s + STALLED_S and not found["is_settling"]
            if not event_seq or is_stalled or now_s > start_s + CATCH_UP_S:
                break
            system.sleep(_POLL_S)
        if not event_seq:
            sentence = f"the ledger ends at event {last['event_seq']}, and the nodes do not answer"
        elif is_ahead:
            sentence = "the ledger has events that this exchange never had, as after a reset"
        elif behind > 0:
            sentence = f"the ledger is {counted(behind, 'event')} behind the exchange"
        else:
            sentence = "a settlement run is under way"
        self._warn(f"{sentence}: see `exchange status`")
        return False

    def _note_gap(self, gap: int) -> None:
        from replicated_exchange.posttrade.ledger.gaps import sentence

        if gap:
            self._warn(sentence(gap))

    def note_removed(self, head: TransfersHead | ConfirmationsHead, what: str) -> None:
        """Warn if the head of a list says that its period has days which the store has removed."""
        if day := head.get("removed_through"):
            self.warnings.append(f"the {what} up to {date_text(day)} are removed from the store")
            warn(self.warnings[-1])

    def objection_to(self, given: Input, force: bool = False) -> str:
        """Why an operator should not submit an input now, or ""."""
        name, fields = type(given).__name__, asdict(given)
        return str(self.one("clearing_objection", name=name, fields=fields, force=force))

    def outcome(self, event_seq: int = 0) -> InputOutcome:
        """The `refusal` and the `run` of the input with this number, or of the last one. Raises
        Failed if the ledger does not get there."""
        self.finish(event_seq)
        outcome: InputOutcome = self.one("clearing_outcome", event_seq=event_seq)
        return outcome

    def finish(self, event_seq: int = 0) -> None:
        """`catch_up` after a command. Raises Failed if the ledger does not get there."""
        if not self.catch_up(event_seq):
            raise Failed(
                "the command is in the log, and the ledger has not finished it yet. Do not repeat "
                "it: `exchange clearing status` will show the result"
            )


class _AllLedgers(LedgerReader):
    """Gives the merged answers of all partitions. Its `nodes` are those of home."""

    def __init__(self, config: Config) -> None:
        super().__init__(config)
        self._parts = [LedgerReader(each) for each in config.all_partitions()]
        for each in self._parts:
            each.warnings = self.warnings

    def catch_up(self, event_seq: int = 0) -> bool:
        self._has_waited = True
        return all([each.catch_up() for each in self._parts])  # noqa: C419

    def _of_store(self, question: str, /, **values: Any) -> Iterator[Any]:
        """With `at_least`, every store must be as far as its own ledger."""
        from replicated_exchange.posttrade.merged.answers import merged

        for each in self._parts if values.pop("at_least", 0) else ():
            each._await_store()
        yield from merged([each._of_store for each in self._parts], question, **values)


def ledgers_of(config: Config) -> LedgerReader:
    """The ledgers of all partitions that a verb concerns, as one."""
    return _AllLedgers(config) if concerned(config)[1:] else LedgerReader(config)


def refusal_by_the_ledger(config: Config, events: Iterable[Event]) -> str:
    """Why the ledger has refused the command of these events, which the nodes have taken, or "".
    Only a loan can be. Raises Failed if the ledger does not get there."""
    lent = next(
        (wire.read(SharesLent, each) for each in events if each[0] == EventKind.SHARES_LENT), None
    )
    if lent is None or not config.has_store:
        return ""
    reader = LedgerReader(config)
    reader.finish()
    loan = {
        "lender": lent.lender,
        "borrower": lent.borrower,
        "symbol": lent.symbol,
        "quantity": lent.quantity,
    }
    return str(reader.one("clearing_loan", fields=loan))
