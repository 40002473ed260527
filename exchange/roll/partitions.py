"""A roll of several partitions, from the platform of each."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from replicated_exchange.cluster.server.tls import is_node_name
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.roll.platform import Platform, RollStopped


def plan_in_turn(
    config: Config,
    planners: Mapping[int, Callable[..., list[str]]],
    names: Sequence[str],
    **how: bool,
) -> list[str]:
    """The full names of the processes to restart. `planners` are Platform.plan of each partition,
    in the order of their turns. The nodes of all come first, because relays and common gateways
    must not meet a leader with an older program either."""
    named: dict[int, list[str]] = {}
    for own, name in map(config.named, names):
        if own.partition not in planners:
            raise RollStopped(f"{own.full_name(name)} is not in partition {config.partition}")
        named.setdefault(own.partition, []).append(name)
    planned = [
        (not is_node_name(name), config.of_partition(number).full_name(name))
        for number, plan in planners.items()
        if number in named or not names
        for name in plan(named.get(number, ()), **how)
    ]
    return [name for _, name in sorted(planned, key=lambda each: each[0])]


class InTurn:
    """Takes full names, and passes each step to the platform of that partition."""

    def __init__(self, config: Config, platforms: Mapping[int, Platform]) -> None:
        self._config, self._platforms = config, platforms

    def plan(self, names: Sequence[str], *, has_all: bool) -> list[str]:
        planners = {number: each.plan for number, each in self._platforms.items()}
        return plan_in_turn(self._config, planners, names, has_all=has_all)

    def check_program(self, name: str) -> None:
        platform, own = self._find(name)
        platform.check_program(own)

    def prepare(self, name: str) -> int | None:
        platform, own = self._find(name)
        return platform.prepare(own)

    def restart(self, name: str) -> None:
        platform, own = self._find(name)
        platform.restart(own)

    def wait_for(self, name: str) -> None:
        platform, own = self._find(name)
        platform.wait_for(own)

    def remedy(self, name: str) -> str:
        platform, own = self._find(name)
        return platform.remedy(own)

    def _find(self, name: str) -> tuple[Platform, str]:
        config, own = self._config.named(name)
        return self._platforms[config.partition], own
