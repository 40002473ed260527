"""The routes of `exchange recovery skip-gap`: which events each consumer misses, and the order to
pass them.

An answer has the form that posttrade/reports/remote.py reads.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal
from replicated_exchange.posttrade.missed_events import Missed, MissedFacts
from replicated_exchange.posttrade.reports.remote import GAPS_PATH

NextKept: TypeAlias = Callable[[int], Awaitable[tuple[int, int]]]
"""The number and the time of the first event behind a cursor that can still be read."""

PATIENCE_S: Final = 30.0


class PartGap(MissedFacts):
    """The events that a consumer lacks. Unless they are deleted or damaged, it fails on them."""

    part: str
    can_skip: bool
    is_deleted: bool


_Answer: TypeAlias = Callable[[Mapping[str, int]], Awaitable[list[PartGap]]]


def gap_routes(
    runners: Sequence[ConsumerRunner], next_kept: NextKept, restate: Callable[[], Awaitable[None]]
) -> list[PortRoute]:
    """`restate` puts all balances into the log. It precedes the skip, so that none lacks them."""

    async def gap_of(runner: ConsumerRunner) -> Missed | None:
        if not runner.lacks_events:
            return runner.failed_events
        first = runner.number + 1
        kept, time_ns = await next_kept(runner.number)
        return Missed(kept - 1, first, runner.reached_ns, time_ns) if kept > first else None

    async def listed(_: Mapping[str, int]) -> list[PartGap]:
        found = [(runner, await gap_of(runner)) for runner in runners]
        return [
            {
                "part": runner.name,
                "can_skip": runner.can_skip,
                **gap.facts(),
                "is_deleted": runner.lacks_events,
            }
            for runner, gap in found
            if gap is not None
        ]

    async def skipped(agreed: Mapping[str, int]) -> list[PartGap]:
        """`agreed` has the last event that each consumer may miss. No consumer skips more than
        that."""
        gaps = [(one, await gap_of(one)) for one in runners if one.can_skip and one.name in agreed]
        for runner, gap in gaps:
            if gap is not None and gap.event_seq != agreed[runner.name]:
                raise Unavailable(
                    f"{runner.name} now lacks the events up to {gap.event_seq}, and nothing was "
                    "skipped: free space on the disks of the nodes, and run the command again"
                )
        if due := [(runner, gap) for runner, gap in gaps if gap is not None]:
            await restate()
            await asyncio.gather(*(runner.skip(gap) for runner, gap in due))
        return []

    async def ask(request: web.Request) -> web.StreamResponse:
        answers: dict[str, _Answer] = {"list": listed, "skip": skipped}
        answer = answers.get(request.match_info["question"])
        try:
            values = json.loads(await request.read())
        except ValueError:
            values = None
        if answer is None or not isinstance(values, dict):
            raise Refusal(
                400, "the request must be `list` or `skip`, with a JSON object as the body"
            )
        response = web.StreamResponse(headers={"Content-Type": "application/x-ndjson"})
        await response.prepare(request)  # the client waits only briefly for the headers
        lines: list[Any]
        try:
            async with asyncio.timeout(PATIENCE_S):
                lines = [await answer(values), {}]
        except (Unavailable, OSError, ClientRefused) as error:
            late = (
                "the nodes or a consumer of the post-trade process did not answer: see `exchange "
                "status`, and try again"
            )
            lines = [{"error": str(error) or late, "is_invalid": False}]
        await response.write_eof("".join(f"{json.dumps(line)}\n" for line in lines).encode())
        return response

    return [PortRoute(Caller.OPERATOR, web.post(f"{GAPS_PATH}{{question}}", ask))]
