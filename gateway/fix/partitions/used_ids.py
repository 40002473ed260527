"""The IDs of a request, and those that a common session may have used in one partition."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, cast

from replicated_exchange import native
from replicated_exchange.gateway.fix.application.requests import MAX_ID_LENGTH
from replicated_exchange.oms.queries.used_ids import ALLOCATION_NAME
from replicated_exchange.oms.state.linked_orders import LIST_NAME
from replicated_exchange.protocols.fix import FixMessage

IDS_ADDED_MAX = 1_000_000
"""After so many new IDs, a set is replaced by those that the partition lists."""
_IDS_OF_A_LIST: Final = 4


def ids_of(message: FixMessage) -> list[str]:
    """The IDs that a request uses up, as the nodes name them. One that is too long is cut, because
    the gateway rejects its request anyway."""
    msg_type, get, names = message.msg_type, message.get, []
    if msg_type in ("D", "F", "G", "q"):
        names = [get(11) or ""]
    elif msg_type == "E":
        names = [f"{LIST_NAME}{get(66)}", *(value for tag, value in message.fields if tag == 11)]
    elif msg_type == "J":
        names = [f"{ALLOCATION_NAME}{get(70)}"]
    return [name[: MAX_ID_LENGTH + 1] for name in names[:_IDS_OF_A_LIST]]


def _new_set() -> native.core.IdSet:
    return native.core.IdSet() if native.IS_COMPILED else cast("native.core.IdSet", set())


class UsedIds:
    """An ID in these sets may be free by now, so only the partition can say that it is used."""

    def __init__(self) -> None:
        self.sets = [_new_set()]
        """The first one gets new IDs. The others stay until the partition has listed its own."""
        self.is_read = False
        """Whether the sets have the IDs from before the gateway's start."""
        self.is_due = True
        """Whether the partition has to list its IDs."""
        self.is_behind = False
        """Whether the partition was away when a day started, and has not ended the previous one."""
        self._listed = 0

    @property
    def is_full(self) -> bool:
        return len(self.sets[0]) > self._listed + IDS_ADDED_MAX

    def add(self, names: Iterable[str]) -> None:
        for name in names:
            self.sets[0].add(name)

    def may_have(self, names: Sequence[str]) -> bool:
        return any(name in each for each in self.sets for name in names)

    def has_recently(self, names: Sequence[str]) -> bool:
        """The best guess while the partition cannot be asked."""
        return any(name in self.sets[0] for name in names)

    def renew(self) -> None:
        """Start a new set, because IDs have become free or are too many."""
        self.sets[:] = _new_set(), *filter(None, self.sets)
        self.is_due = True

    def end_reading(self) -> None:
        del self.sets[1:]
        self.is_read, self.is_due, self._listed = True, False, len(self.sets[0])
