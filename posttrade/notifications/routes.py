"""The requests that web gateways pass on for their users (gateway/web/v1/notifications.py), and
those of compliance officers, who have no account."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sqlite3
from collections.abc import Awaitable, Callable
from typing import Any, Final

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal
from replicated_exchange.posttrade.notifications.database import Database, now_ms
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.standing import Standing
from replicated_exchange.posttrade.notifications.subscriptions import Subscriptions
from replicated_exchange.posttrade.reports.remote import NOTIFICATIONS_PATH

_READING: Final = ("overview", "show_destination", "failures")
_ADDING: Final = ("add_destination", "add_alert", "confirm", "change_destination")
"""After these a user gets more notifications, and must not get those of the past."""
_OTHERS: Final = (
    *("delete_destination", "delete_alert", "renew_secret"),
    *("send_code", "send_test", "resend"),
)
_OF_OFFICERS: Final[dict[str, set[str]]] = {
    "overview": set(),
    "add_destination": {"channel", "address"},
    "change_destination": {"destination", "status"},
    "confirm": {"destination", "code"},
    **{action: {"destination"} for action in ("delete_destination", "send_code", "send_test")},
}
"""The actions of compliance officers, and the texts that each takes besides `user`."""


class Requests:
    """POST /notifications/ACTION calls that method of Subscriptions. The gateway has checked the
    types of its `arguments`."""

    def __init__(
        self,
        database: Database,
        settings: NotificationSettings,
        standing: Standing,
        on_queued: Callable[[], object],
        share: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """`share` makes a change reach a spare before it is answered."""
        self._database, self._settings, self._share = database, settings, share
        self._standing, self._on_queued = standing, on_queued

    def routes(self) -> list[PortRoute]:
        actions = "|".join((*_READING, *_ADDING, *_OTHERS))
        of_members = web.post(f"/notifications/{{action:{actions}}}", self._serve)
        path = f"{NOTIFICATIONS_PATH}{{action:{'|'.join(_OF_OFFICERS)}}}"
        return [
            PortRoute(Caller.WEB_GATEWAY, of_members),
            PortRoute(Caller.OPERATOR, web.post(path, self._serve_officer)),
        ]

    async def _serve(self, request: web.Request) -> web.Response:
        action, asked = request.match_info["action"], await request.json()
        if not asked.get("account"):
            raise Refusal(403, "only a user with an account has notifications here")
        login = asked["account"], asked["generation"]
        return web.json_response(
            await self._answer(action, asked["user"], asked["arguments"], login)
        )

    async def _serve_officer(self, request: web.Request) -> web.Response:
        """The answer has the form that posttrade/reports/remote.py reads."""
        action, arguments = request.match_info["action"], None
        names = {"user", *_OF_OFFICERS[action]}
        with contextlib.suppress(ValueError):
            arguments = await request.json()
        if not (
            isinstance(arguments, dict)
            and set(arguments) == names
            and all(isinstance(each, str) for each in arguments.values())
        ):
            raise Refusal(400, f"the body is a JSON object of the texts {', '.join(sorted(names))}")
        if action == "add_destination":
            arguments["topics"] = ()
        lines: list[Any]
        try:
            lines = [[await self._answer(action, arguments.pop("user"), arguments) or {}], {}]
        except Refusal as refusal:
            lines = [{"error": str(refusal), "is_invalid": refusal.status != 503}]
        text = "".join(f"{json.dumps(line)}\n" for line in lines)
        return web.Response(text=text, content_type="application/x-ndjson")

    async def _answer(
        self,
        action: str,
        user: str,
        arguments: dict[str, Any],
        login: tuple[str, int] | None = None,
    ) -> Any:
        """`login` is the account and the generation of a member's user. Raises Refusal."""

        def work(db: sqlite3.Connection) -> Any:
            own = Subscriptions(db, self._settings, user, now_ms())
            answer = getattr(own, action)(**arguments)
            own.outbox.schedule()
            return answer

        try:
            adds = action in _ADDING and arguments.get("status") != "PAUSED"
            login = login or ("", await self._standing.generation_of_officer(user))
            await self._standing.admit(user, *login, adds=adds)
            if action == "add_alert" and not await self._standing.is_live(arguments["symbol"]):
                raise Refusal(400, f"{arguments['symbol']} is no longer listed")
            answer = await self._database.run(work, is_durable=action not in _READING)
            if action.startswith("delete"):
                await asyncio.to_thread(self._database.wipe_log)
        except (TimeoutError, ClientRefused, ValueError) as error:
            sentence = (
                "the notification service lags behind the exchange, or cannot reach it: try again"
            )
            raise Refusal(503, sentence) from error
        except Unavailable as error:
            raise Refusal(503, "notifications cannot be read or stored now: try again") from error
        if isinstance(answer, Refusal):
            raise answer
        if action not in _READING:
            self._on_queued()
            if self._share is not None:
                await self._share()
        return answer
