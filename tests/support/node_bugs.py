"""Bugs that stop a node. Each takes `setattr`, or that of a monkeypatch."""

import ctypes
import sys

from replicated_exchange.marketdata.publisher import ItchPublisher
from replicated_exchange.native.events import unpack
from replicated_exchange.oms import packed_entries
from replicated_exchange.oms.dispatch import Dispatcher

UNLUCKY = 667
"""The quantity that meets the bugs."""


def is_unlucky(values):
    return UNLUCKY in values


def in_the_rules(patch, fails=is_unlucky):
    """An exception before the handler of a command, also if the compiled core would take it."""
    run = Dispatcher._run

    def check(command):
        if fails(command):
            raise KeyError(f"injected for {command!r}")

    patch(Dispatcher, "_run", lambda self, command: check(command) or run(self, command))
    _before_the_core(patch, check)


def in_the_core(patch):
    """A segmentation fault where the compiled core gets a command."""
    _before_the_core(patch, lambda command: is_unlucky(command) and ctypes.string_at(0))


def _before_the_core(patch, check):
    bounds = packed_entries.core_bounds

    def checked(state):
        for command in unpack(sys._getframe(1).f_locals["commands"]):
            check(command)
        return bounds(state)

    patch(packed_entries, "core_bounds", checked)


def in_the_publisher(patch, fails=lambda event: not event[1] and is_unlucky(event)):
    on_batch = ItchPublisher.on_batch

    def checked(self, batch):
        if any(map(fails, batch.events)):
            raise OverflowError("injected")
        on_batch(self, batch)

    patch(ItchPublisher, "on_batch", checked)
