"""The post-trade process: runs its consumers, and reports their state over HTTP."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final, Protocol

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import attempt
from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.node.metrics import CONTENT_TYPE
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.failures import handle_failures, report_failure
from replicated_exchange.cluster.server.health import healthz, readiness
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.settings import Address
from replicated_exchange.posttrade.consumer import BugProblem
from replicated_exchange.posttrade.gateway_port import GatewayPort, answer_refusals
from replicated_exchange.posttrade.restore_confirmation import Takeover
from replicated_exchange.posttrade.status import (
    PartFacts,
    PartStatus,
    ProcessStatus,
)

FIGURES: Final = {
    "event_seq": "Last event that the consumer has written",
    "behind": "Events that the consumer has yet to read",
    "waits": "1 while the consumer cannot work; /status has the reason",
    "is_starting": "1 until the consumer has loaded its cursor",
    "failures": "Attempts of the consumer that have failed",
    "first_event_seq": "First event that the store or the archive has",
    "drafted": "Events that are prepared for the next segment of the archive",
    "drafted_event_seq": "Last event that the archive has prepared or stored",
    "parts": "Number of the newest segment of the archive",
    "days": "Days that have a historical data file",
    "fails": "Open fails in the clearing ledger",
    "debtors": "Accounts that owe more from settlement than they can pay",
    "differences": "Differences between the ledger and the accounts at the last close",
    "is_incomplete": "1 while the ledger lacks events",
    "open_alerts": "Open surveillance alerts",
    "forgotten_total": "Entries that surveillance has dropped because a table was full",
    "dead_letters": "Dead letters that the Kafka bridge has published",
    "sent_total": "Notifications sent",
    "given_up_total": "Notifications that have failed permanently",
    "limited_total": "Sign-ups and password resets that a limit on mails has refused",
    "queued": "Notifications waiting for delivery",
    "failed": "Notifications in the list of failures",
    "left_out": "Notifications left out of a full queue, until queue.overflowed reports them",
    "mail_waits": "1 while mail waits for the mail server; /status has its answer",
    "destinations": "Destinations of notifications",
    "mail_destinations_due": "Email addresses with a pending notification",
    "alerts": "Active alerts that users have set for their notifications",
}
"""The facts of the consumers that are metrics, with their help texts."""
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 1.0, 300.0
_PROOF_S: Final = 30.0
"""A consumer that has raised counts as working when it has run again for this long."""


def new_family(key: str) -> GaugeMetricFamily | CounterMetricFamily:
    """Return the metric for a key of FIGURES, without values."""
    counts = key == "failures" or key.endswith("_total")
    kind = CounterMetricFamily if counts else GaugeMetricFamily
    return kind(f"exchange_posttrade_{key}", FIGURES[key], labels=["part"])


class ConsumerTask(Protocol):
    """A ConsumerRunner, or other work of the process. A consumer's outage holds up no other
    consumer."""

    name: str

    @property
    def problem(self) -> str:
        """A sentence while the consumer cannot work; else ""."""

    def facts(self) -> PartFacts:
        """Its entry in /status. Each key of FIGURES is also a metric."""

    async def run(self) -> None:
        """Work until canceled. After an exception it is called again."""

    async def close(self) -> None: ...


class ConsumerTasks:
    """Runs consumers, and gives their /status and their metrics, which call each a `part`."""

    def __init__(self, consumers: Sequence[ConsumerTask], takeover: Takeover | None = None) -> None:
        self._consumers, self._takeover = consumers, takeover
        self._tasks: list[asyncio.Task[None]] = []
        self._bugs: dict[str, tuple[str, float]] = {}
        """The latest exception of each consumer as a sentence, and until when it is its problem."""

    def start(self) -> list[asyncio.Task[None]]:
        self._tasks = [
            asyncio.create_task(self._run(each), name=each.name) for each in self._consumers
        ]
        return self._tasks

    async def _run(self, consumer: ConsumerTask) -> None:
        pause_s = _FIRST_PAUSE_S
        while True:
            try:
                await attempt(consumer.run())
            except* Exception as errors:
                is_repeated = isinstance(self._problem_of(consumer), BugProblem)
                pause_s = min(2 * pause_s, _LONGEST_PAUSE_S) if is_repeated else _FIRST_PAUSE_S
                number = consumer.facts().get("event_seq")
                place = "" if number is None else f" after event {number}"
                cost = f"{consumer.name} cannot continue{place}. See {bugs.RUNBOOK}"
                bugs.report(error := errors.exceptions[0], cost)
                until_s = system.monotonic() + pause_s + _PROOF_S
                self._bugs[consumer.name] = BugProblem(bugs.sentence(error, cost)), until_s
            else:
                return
            await asyncio.tasks.sleep(pause_s)

    def _problem_of(self, consumer: ConsumerTask) -> str:
        sentence, until_s = self._bugs.get(consumer.name, ("", 0.0))
        return sentence if system.monotonic() < until_s else consumer.problem

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.gather(*(consumer.close() for consumer in self._consumers))

    def status(self) -> ProcessStatus:
        return {"parts": {each.name: self._status_of(each) for each in self._consumers}}

    def _status_of(self, consumer: ConsumerTask) -> PartStatus:
        facts = consumer.facts()
        problem = self._problem_of(consumer)
        status: PartStatus = {**facts, "problem": str(problem)}
        if self._takeover and (later := self._takeover.behind(problem)):
            status["later_events"] = later.facts()
        if problem:
            status["has_bug"] = isinstance(problem, BugProblem)
        return status

    def collect(self) -> Iterator[Metric]:
        """For prometheus_client."""
        families: dict[str, GaugeMetricFamily | CounterMetricFamily] = {}
        for consumer in self._consumers:
            figures = {**consumer.facts(), "waits": bool(self._problem_of(consumer))}
            for key, value in figures.items():
                if key in FIGURES and isinstance(value, int | float):
                    if key not in families:
                        families[key] = new_family(key)
                    families[key].add_metric([consumer.name], value)
        return iter(families.values())


class PostTradeServer:
    """The service of exchange/wiring/services.py. `routes` are further pages of its port, and
    `collectors` have further metrics."""

    def __init__(
        self,
        bind: Address,
        http_names: Sequence[str],
        consumers: Sequence[ConsumerTask],
        routes: Sequence[web.AbstractRouteDef] = (),
        gateway_port: GatewayPort | None = None,
        collectors: Sequence[Collector] = (),
        takeover: Takeover | None = None,
    ) -> None:
        self._gateway_port, self._running = gateway_port, ConsumerTasks(consumers, takeover)
        self._bind, self.consumers = bind, consumers
        self._registry = CollectorRegistry()
        for collector in (self._running, *collectors):
            self._registry.register(collector)
        application = web.Application(middlewares=[answer_refusals])
        application.add_routes(
            [
                web.get("/healthz", healthz),
                web.get("/readyz", self._readiness),
                web.get("/status", self._status),
                web.get("/metrics", self._metrics),
                *routes,
            ]
        )
        self._http = HttpServer(application, http_names)

    async def start(self) -> None:
        """Listen. Raises OSError if the port is taken."""
        await self._http.start(self._bind)
        if self._gateway_port is not None:
            await self._gateway_port.start()

    async def run(self) -> None:
        """Serve until something outside of the consumers fails, and raise its exception."""
        loop = asyncio.get_running_loop()
        failure: asyncio.Future[None] = loop.create_future()
        handle_failures(
            loop, lambda error: None if failure.done() else failure.set_exception(error)
        )
        for task in self._running.start():
            task.add_done_callback(report_failure)
        await failure

    async def close(self) -> None:
        if self._gateway_port is not None:
            await self._gateway_port.close()
        await asyncio.gather(self._running.close(), self._http.close())

    async def _readiness(self, request: web.Request) -> web.Response:
        """A member's order may have met the bug for which a consumer waits, so that does not
        count."""
        waiting = (one for one in self.consumers if not isinstance(one.problem, BugProblem))
        problems = (f"{each.name}: {each.problem}" for each in waiting if each.problem)
        return readiness("\n".join(problems))

    async def _status(self, request: web.Request) -> web.Response:
        return web.json_response(self._running.status())

    async def _metrics(self, request: web.Request) -> web.Response:
        page = generate_latest(self._registry) + process_metrics.page()
        return web.Response(body=page, headers={"Content-Type": CONTENT_TYPE})
