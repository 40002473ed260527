"""The facts of monitor.py for an exchange with partitions."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Final

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.status.relay_status import relay_statuses
from replicated_exchange.exchange.top.monitor import RATES, Facts, Monitor
from replicated_exchange.gateway.relay.problems import relay_problems

_STAGES_OF_NODES: Final = 3
"""They end the list of latencies."""


class PartitionedMonitor:
    """A Monitor for each partition. `leader` and `topology` are those of the first one."""

    def __init__(self, partitions: Sequence[Config]) -> None:
        self._configs = partitions
        self._monitors = [Monitor(each) for each in partitions]
        self._connections = AsyncExitStack()

    async def __aenter__(self) -> PartitionedMonitor:
        for monitor in self._monitors:
            await self._connections.enter_async_context(monitor)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._connections.aclose()

    async def cluster(self) -> Facts:
        """A rate is None unless every partition has measured it. Each stage of the nodes is that of
        the partition in which it is slowest."""
        parts = await asyncio.gather(*map(_labelled, self._configs, self._monitors))
        rates = {name: [each["rates_per_s"][name] for each in parts] for name in RATES}
        stages = zip(*(each["latency"][-_STAGES_OF_NODES:] for each in parts), strict=True)
        kept = ("partition", "leader", "quorum", "rates_per_s")
        return {key: value for key, value in parts[0].items() if key != "partition"} | {
            "quorum": all(each["quorum"] for each in parts),
            "partitions": [{key: each[key] for key in kept} for each in parts],
            **{
                key: [row for each in parts for row in each[key]]
                for key in ("nodes", "processes", "warnings")
            },
            "rates_per_s": {
                name: None if None in found else round(sum(found), 1)
                for name, found in rates.items()
            },
            "rates_are_estimates": any(each["rates_are_estimates"] for each in parts),
            "latency": [
                *(row for each in parts for row in each["latency"][:-_STAGES_OF_NODES]),
                *(max(rows, key=lambda row: row["p99_us"] or 0) for rows in stages),
            ],
        }

    async def market(self, symbol: str | None, depth: int, trades: int) -> Facts:
        """`partition` is that of the book. The instruments of `missing_partitions` are unknown."""
        answers = await asyncio.gather(*(m.market(symbol, depth, trades) for m in self._monitors))
        parts: list[Facts] = [
            facts | {"partition": config.partition}
            for config, facts in zip(self._configs, answers, strict=True)
        ]
        missing = [each["partition"] for each in parts if each["instruments"] is None]
        rows = [
            row | {"partition": each["partition"]}
            for each in parts
            for row in each["instruments"] or ()
        ]
        return next((each for each in parts if each["book"]), parts[0]) | {
            "instruments": None if len(missing) == len(parts) else rows,
            "missing_partitions": missing,
        }


async def _labelled(config: Config, monitor: Monitor) -> Facts:
    facts, relays = await asyncio.gather(monitor.cluster(), relay_statuses(config))
    label = {"partition": config.partition}
    answering = {name: status for name, status in relays.items() if status}
    away = [] if facts["quorum"] else ["it has no quorum, so its instruments do not trade"]
    warnings = [*away, *facts["warnings"], *map(str, relay_problems(answering))]
    return facts | {
        **label,
        "nodes": [label | each for each in facts["nodes"]],
        "processes": [one | {"name": config.full_name(one["name"])} for one in facts["processes"]],
        "latency": [label | each for each in facts["latency"]],
        "warnings": [*map(config.labelled, warnings)],
    }
