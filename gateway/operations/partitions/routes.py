"""The routes of the page for several partitions. Each partition has the handlers of an exchange
with one. A request goes to the partition of its subject, or to handlers of merged answers."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Final, TypeAlias

import msgspec
from msgspec.structs import replace

from replicated_exchange.cluster.gaps import shard_among
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Call, Route
from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.gateway.operations.actions import Actions
from replicated_exchange.gateway.operations.busts import Busts
from replicated_exchange.gateway.operations.cases import Cases
from replicated_exchange.gateway.operations.clearing import Clearing
from replicated_exchange.gateway.operations.compliance import AT, AskAlerts, Compliance
from replicated_exchange.gateway.operations.facts import partition_in
from replicated_exchange.gateway.operations.lookup import Lookup
from replicated_exchange.gateway.operations.notifications import notification_routes
from replicated_exchange.gateway.operations.partitions.overview import PartitionedOverview
from replicated_exchange.gateway.operations.partitions.searches import Searches
from replicated_exchange.gateway.operations.partitions.sources import (
    PartitionedFacts,
    Records,
    Source,
)
from replicated_exchange.oms.queries import catalog

_Choose: TypeAlias = Callable[[Call], Awaitable[int]]
_OF_ONE_LEDGER: Final = ("/v1/clearing", "/v1/clearing/differences")
_ALSO_OF_ONE: Final = ("/v1/clearing/fails", "/v1/clearing/debts")


class _AllAlerts(Compliance):
    """Only the partition of an instrument knows it."""

    def __init__(
        self, officers: Sequence[Compliance], facts: PartitionedFacts, *parts: Any
    ) -> None:
        super().__init__(*parts)
        self._officers, self._facts = officers, facts

    async def refuse_unknown(self, *names: str) -> None:
        number = await self._facts.partition_of(names[-1]) if names[-1] else 0
        await self._officers[number].refuse_unknown(*names)


class _AllLedgers(Clearing):
    def __init__(self, facts: PartitionedFacts, *parts: Any) -> None:
        super().__init__(*parts)
        self._facts = facts

    async def _instruments(self, first: int) -> Any:
        return await self._facts.ask(catalog.INSTRUMENTS, first)


def joint_routes(
    sources: Sequence[Source],
    merged: Records,
    overview: PartitionedOverview,
    tls: ssl.SSLContext | None,
    users: UserDirectory,
    dates: Dates,
    notifications: AskAlerts | None,
) -> list[Route]:
    """All routes but those of the overview and of the login."""
    nodes, count, home = [each.nodes for each in sources], len(sources), sources[0]
    facts, actions = (
        PartitionedFacts(sources, tls, overview.connections),
        Actions(nodes, tls, overview),
    )
    lookups, officers, own = [], [], list[list[Route]]()
    for number, source in enumerate(sources):
        readers, (store, ledger, own_alerts) = source.readers, source.records
        there = Actions(nodes, tls, overview, only=number)
        lookups.append(lookup := Lookup(readers, store))
        officers.append(officer := Compliance(lookup, readers, own_alerts, ledger))
        busts, clearing = Busts(there, lookup, readers), Clearing(there, lookup, readers, ledger)
        cases = Cases(there, officer, facts, users, dates)
        own.append([*busts.routes(), *clearing.routes(), *officer.routes(), *cases.routes()])
    alerts = _AllAlerts(officers, facts, lookups[0], home.readers, merged.alerts, None)

    async def of_trade(call: Call) -> int:
        return shard_among(count, call.body.match)

    async def of_instrument(call: Call) -> int:
        return await facts.partition_of(call.body.symbol)

    async def of_alert(call: Call) -> int:
        text = call.path("id").rpartition("-")[2]
        is_number = text.isascii() and text.isdigit() and len(text) < 19
        return shard_among(count, int(text)) if is_number else 0

    choosers: dict[str, _Choose] = {
        "/v1/busts": of_trade,
        **dict.fromkeys(("/v1/clearing/buy-ins", "/v1/clearing/sell-outs"), of_instrument),
        **{each.path: of_alert for each in own[0] if each.path.startswith(f"{AT}/alerts/")},
    }
    routes = _by_key(
        *facts.routes(),
        *actions.routes(),
        *_AllLedgers(facts, actions, lookups[0], home.readers, merged.ledger).routes(),
        *alerts.routes(),
        *Cases(actions, alerts, facts, users, dates).routes(),
        *notification_routes(notifications, actions),
        *Searches(lookups, officers, facts).routes(),
    )
    for twins in zip(*own, strict=True):
        key = twins[0].method, twins[0].path
        if key[1] in choosers:
            routes[key] = _chosen(twins, choosers[key[1]])
        elif key[1] in (*_OF_ONE_LEDGER, *_ALSO_OF_ONE):
            routes[key] = _by_parameter(twins, routes[key] if key[1] in _ALSO_OF_ONE else None)
    return list(routes.values())


def _by_key(*routes: Route) -> dict[tuple[str, str], Route]:
    """A later route replaces an earlier one."""
    return {(each.method, each.path): each for each in routes}


def _chosen(twins: Sequence[Route], choose: _Choose) -> Route:
    async def handler(call: Call) -> Any:
        return await twins[await choose(call)].handler(call)

    return twins[0]._replace(handler=handler)


def _by_parameter(twins: Sequence[Route], of_all: Route | None) -> Route:
    """The route gets the parameter `partition`, which it needs unless `of_all` answers."""
    plain = twins[0].query
    fields: Iterable[Any] = [("partition", int | None, None)]
    query = msgspec.defstruct("Query", fields, bases=plain and (plain,), forbid_unknown_fields=True)

    async def handler(call: Call) -> Any:
        values = msgspec.structs.asdict(call.query)
        is_of_all = values.pop("partition") is None and of_all is not None
        route = of_all if of_all and is_of_all else twins[partition_in(call, len(twins))]
        return await route.handler(replace(call, query=plain and plain(**values)))

    return twins[0]._replace(handler=handler, query=query)
