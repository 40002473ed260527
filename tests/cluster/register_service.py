"""A service of a few lines: values by name."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence

import msgspec

from replicated_exchange.cluster.service import Command, Event, Part, Service

PUT = 1


class Put(msgspec.Struct, tag=PUT, array_like=True, forbid_unknown_fields=True):
    session: str
    name: str
    value: int


class Register(Service):
    """Each Put is answered with (PUT, session, name, value before, value)."""

    rules_version = oldest_rules_version = 1
    commands = (Put,)
    queries = {"values": dict}

    def __init__(self, values: Iterable[tuple[str, int]] = ()) -> None:
        self.state = dict(values)

    def apply(self, commands: Sequence[Command], now_ns: int, first_event_seq: int) -> list[Event]:
        events = []
        for _, session, name, value in commands:
            events.append((PUT, session, name, self.state.get(name), value))
            self.state[name] = value
        return events

    def snapshot_parts(self) -> Iterator[Part]:
        yield tuple(self.state.items())

    @classmethod
    def restore(cls, parts: Iterable[Part]) -> Register:
        return cls(next(iter(parts)))

    def state_hash(self) -> str:
        return hashlib.sha256(repr(self.state).encode()).hexdigest()
