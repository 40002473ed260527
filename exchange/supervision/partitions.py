"""`exchange up` with partitions: a supervisor for each, whose events are those of one exchange."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.supervision.announcements import Event
from replicated_exchange.exchange.supervision.supervisor import Supervisor, Together, take_signals

_OF_ALL: Final = ("event", "seconds", "not_ready", "pids", "durability")
"""The keys of the event "ready" that no partition has of its own."""


class PartitionedSupervisor:
    """The partitions start together, are ready together and stop together. One may leave
    earlier, and `on_stopped` gets the number of each that has stopped."""

    def __init__(
        self,
        partitions: Sequence[Config],
        *,
        has_traders: bool,
        traders_options: tuple[str, ...] = (),
        restarts: bool,
        emit: Callable[[Event], None],
        on_stopped: Callable[[int], None],
    ) -> None:
        self._on_stopped = on_stopped
        self._emit = emit
        self._together = Together(len(partitions))
        self._supervisors = [
            Supervisor(
                each,
                has_traders=has_traders and not each.partition,
                traders_options=traders_options,
                restarts=restarts,
                emit=partial(self._on_event, each),
                together=self._together,
            )
            for each in partitions
        ]
        self._ready: dict[int, Event] = {}
        self._stopped: Event = {}
        self._running = len(partitions)

    async def run(self, is_folder_gone: Callable[[], bool]) -> int:
        """As Supervisor.run."""
        take_signals(self._together.stop, self._supervisors)
        supervising = (each.supervise(is_folder_gone) for each in self._supervisors)
        codes = []
        for ending in await asyncio.gather(*supervising, return_exceptions=True):
            if isinstance(ending, BaseException):
                raise ending
            codes.append(ending)
        return max(codes)

    def _on_event(self, config: Config, event: Event) -> None:
        is_announced = len(self._ready) == len(self._supervisors)
        if "process" in event:
            event = event | {"process": config.full_name(event["process"])}
        if event["event"] == "ready":
            self._ready[config.partition] = event | {
                "not_ready": [*map(config.full_name, event["not_ready"])],
                "pids": {config.full_name(name): pid for name, pid in event["pids"].items()},
            }
            if len(self._ready) == len(self._supervisors):
                self._emit(self._joint_ready(event["seconds"]))
        elif event["event"] == "process_ready" and not is_announced:
            self._ready[config.partition]["not_ready"].remove(event["process"])
        elif event["event"] == "stopped":
            self._stopped |= event
            self._running -= 1
            self._on_stopped(config.partition)
            if not self._running:
                self._emit(self._stopped)
        else:
            self._emit(event)

    def _joint_ready(self, seconds: float) -> Event:
        """The event of the first partition, with the processes of all."""
        events = dict(sorted(self._ready.items()))
        is_unconfirmed = any("unconfirmed" in each for each in events.values())
        return events[min(events)] | {
            "seconds": seconds,
            **({"unconfirmed": True} if is_unconfirmed else {}),
            "not_ready": [name for each in events.values() for name in each["not_ready"]],
            "pids": {name: pid for each in events.values() for name, pid in each["pids"].items()},
            "partitions": [
                {"partition": number} | {key: each[key] for key in each if key not in _OF_ALL}
                for number, each in events.items()
            ],
        }
