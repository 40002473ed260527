"""What must hold whatever operators do.

The evidence comes from the members' reports, the nodes' events and the bytes on the disks. Only
the announcements come from the commands that are tested.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import count
from pathlib import Path
from typing import Any, Final
from weakref import WeakKeyDictionary

import zstandard

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node.node import Node

_ORDER_NAME: Final = re.compile(rb"slip-\d+\.")


class Broken(Exception):
    """A promise is broken. The text starts with the promise."""


class Promises:
    """A promise that breaks inside a member's callback is raised by the next `check`."""

    def __init__(self, first_site: str) -> None:
        self._numbers = count(1)
        self._failure = ""
        self.acknowledged: dict[str, int] = {}
        """The first ExecID of each order that has a report."""
        self.site, self._site_since_s = first_site, 0.0
        """The site that has taken the latest order, and the time of its first answer."""
        self.last_taken_s = 0.0
        """When that order was sent."""
        self.may_take_over: set[str] = set()
        """The sites at which an operator has typed a command that makes them take orders."""
        self.announced: set[int] = set()
        """The events of which a command has said that all later ones are lost."""
        self.events: dict[int, tuple[int, Any]] = {}
        """Time and values of every event that any node has ever committed."""
        self._read: WeakKeyDictionary[Node, int] = WeakKeyDictionary()
        self._meanings: dict[tuple[str, int], str] = {}
        self._destroyed: set[str] = set()

    def check(self) -> None:
        """Raises Broken."""
        if self._failure:
            raise Broken(self._failure)

    def new_order_name(self) -> str:
        """A ClOrdID that can be found in any file."""
        return f"slip-{next(self._numbers)}."

    # --- two sites never take orders at once ---

    def taken(self, site: str, name: str, sent_s: float) -> None:
        """A site has answered an order. Each change of the site needs a command of its own."""
        if site != self.site and sent_s > self._site_since_s:
            if site not in self.may_take_over:
                self._fail(f"two sites take orders: {site} has taken {name} after {self.site}")
            self.may_take_over.discard(site)
            self.site, self._site_since_s = site, system.monotonic()
        if site == self.site:
            self.last_taken_s = max(self.last_taken_s, sent_s)

    # --- no number gets a second meaning ---

    def reported(self, name: str, exec_id: int, order_id: int) -> None:
        """A member has received a report."""
        self.acknowledged.setdefault(name, exec_id)
        for number in (("ExecID", exec_id), ("OrderID", order_id)):
            if (first := self._meanings.setdefault(number, name)) != name:
                self._fail(f"a number has a second meaning: {number} is of {first} and of {name}")

    def read(self, node: Node) -> None:
        """Compare the events that a node has committed since the last call."""
        store = node.events
        first = max(self._read.get(node, 1), store.first_event_seq)
        if first < store.next_event_seq:
            for batch in store.read_from(first):
                for number, values in enumerate(batch.events, batch.first_event_seq):
                    event = batch.time_ns, values
                    if self.events.setdefault(number, event) != event:
                        self._fail(
                            f"a number has a second meaning: event {number} was "
                            f"{self.events[number]}, and node {node.node_id} has {event}"
                        )
        self._read[node] = store.next_event_seq

    # --- the last copy of an acknowledged order is never discarded ---

    def check_copies(self, folders: Iterable[Path]) -> None:
        """Raises Broken."""
        if missing := self._without_copy(folders) - self._destroyed:
            raise Broken(f"the last copy is discarded: no file has {_some(missing)}")

    def excuse_copies(self, folders: Iterable[Path]) -> None:
        """An operator has destroyed a disk without being told to."""
        self._destroyed |= self._without_copy(folders)

    def _without_copy(self, folders: Iterable[Path]) -> set[str]:
        found = {name for data in contents_of(folders) for name in _ORDER_NAME.findall(data)}
        return {name for name in self.acknowledged if name.encode() not in found}

    # --- nothing is lost that a command has not announced ---

    def kept(self, gaps: Gaps, last_event: int) -> set[str]:
        """The acknowledged orders of a history. Raises Broken."""
        kept, lost = set(), set()
        for name, number in self.acknowledged.items():
            gap = gaps.around(number)
            if gap is None and number <= last_event:
                kept.add(name)
            elif gap is None or gap.kept not in self.announced:
                lost.add(name)
        if lost:
            raise Broken(
                f"a loss was not announced: {_some(lost)}. The history ends with {last_event} and "
                f"has the gaps {gaps.rows()}; commands have named {sorted(self.announced)}"
            )
        return kept

    def _fail(self, text: str) -> None:
        self._failure = self._failure or text


def _some(names: set[str]) -> str:
    return f"{len(names)} orders, such as {min(names, key=lambda name: (len(name), name))}"


def contents_of(folders: Iterable[Path]) -> Iterator[bytes]:
    for folder in folders:
        for path in folder.rglob("*"):
            if path.suffix == ".zst":
                yield zstandard.ZstdDecompressor().decompressobj().decompress(path.read_bytes())
            elif path.is_file() and path.suffix != ".log":
                yield path.read_bytes()
