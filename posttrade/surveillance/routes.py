"""The questions about alerts on the port of the post-trade process, for operators only.

An answer has the form that posttrade/reports/remote.py reads: a line with a list of one item, and a
last line that is `{}` or has an `error`.
"""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal
from replicated_exchange.posttrade.reports.remote import ALERTS_PATH
from replicated_exchange.posttrade.surveillance.questions import answer

AT_ONCE: Final = 4
WAITING_MAX: Final = 32


def alert_routes(path: Path) -> list[PortRoute]:
    threads, places = system.executor(AT_ONCE, "alerts"), asyncio.Semaphore(WAITING_MAX)

    async def ask(request: web.Request) -> web.Response:
        try:
            values = json.loads(await request.read())
        except ValueError:
            values = None
        if not isinstance(values, dict):
            raise Refusal(400, "the body must be a JSON object")
        if places.locked():
            raise Refusal(503, f"{WAITING_MAX} alert queries are waiting: try again")
        lines: list[Any]
        try:
            async with places:
                work = threads.submit(answer, path, request.match_info["question"], values)
                lines = [[await asyncio.wrap_future(work)], {}]
        except (Unavailable, ValueError) as error:
            lines = [{"error": str(error), "is_invalid": isinstance(error, ValueError)}]
        text = "".join(f"{json.dumps(line)}\n" for line in lines)
        return web.Response(text=text, content_type="application/x-ndjson")

    return [PortRoute(Caller.OPERATOR, web.post(f"{ALERTS_PATH}{{question}}", ask))]
