"""The clients with which a waiting FIX gateway or drop copy would serve, and whether it may.

gateway/fix/spare/logins.py has the rule. The process reads its file whenever that changes, because
a large one takes seconds, which a takeover does not have.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.readiness import consent_text
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.file import FILE_NAME, Config, change_mark
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.pairs import consent_path
from replicated_exchange.exchange.wiring.granted_clients import Grant, has_roles
from replicated_exchange.gateway import grants
from replicated_exchange.gateway.control import Refused
from replicated_exchange.gateway.fix.drop_copy_scope import unasked_problem
from replicated_exchange.gateway.fix.session_layer.settings import FixGatewaySettings
from replicated_exchange.gateway.fix.spare.logins import Agreement, Logins

_AGAIN_S: Final = 10.0
"""A file that differs from the log is read this often, because a CSV file may have changed."""

logger = system.logger(__name__)


class PresentClients:
    """It lasts as long as the process. `reread` returns the settings that the file has now, or
    raises Refused."""

    def __init__(
        self, config: Config, process: Process, reread: Callable[[], FixGatewaySettings]
    ) -> None:
        self._config, self._process, self.reread = config, process, reread
        self.settings = settings.session_gateway_settings(config, process)
        self._own = Logins.of(self.settings.sessions.values())
        self._read_at, self._read_s = self._file_mark(), float("-inf")
        self._refusal = ""
        self._agreed: tuple[Logins, bool] | None = None
        self._grant = Grant(config, process) if has_roles(config) else None
        self._asked_s, self._asked_beside = float("-inf"), self._own

    async def problem(
        self,
        logged: Logins | None,
        is_undone: Callable[[], Awaitable[bool]],
        *,
        other_serves: bool = False,
    ) -> str:
        """Why the process must not serve with `settings`; "" if it may. `is_undone` returns whether
        history was lost after `logged`, so that the file may rightly be ahead. Raises OSError."""
        differs = logged is not None and logged.by_client != self._own.by_client
        is_due = differs and system.monotonic() - self._read_s > _AGAIN_S
        if is_due or self._file_mark() != self._read_at:
            await self._read()
        await self._follow_grant(logged)
        if logged is None or not self.settings.has_spare:
            return ""
        agrees = logged.by_client == self._own.by_client
        if agrees and self._agreed == (logged, other_serves):
            return ""
        agreement = Agreement(self.settings.data_dir)
        if agrees or agreement.is_with(logged):
            agreement.note(logged, has_served=agreement.has_served(logged) and not other_serves)
        self._agreed = (logged, other_serves) if agrees else None
        if problem := unasked_problem(self.settings.sessions, logged.by_client):
            return problem
        if agrees or consent_path(self._config, self._process).exists():
            return ""
        is_former = self._own.digest in logged.former and not agreement.has_served(logged)
        if not (self._refusal or is_former) and (agreement.is_with(logged) or await is_undone()):
            return ""
        return self._difference_text(logged)

    async def _follow_grant(self, logged: Logins | None) -> None:
        """Leave out the sessions that lack their grant, as the process that serves does."""
        if self._grant is None:
            return
        is_new = self._asked_s < self._read_s or self._asked_beside != (logged or self._own)
        is_late = system.monotonic() - self._asked_s > grants.AGAIN_S
        is_open = bool(self.settings.waiting) or not self._grant.is_known
        if is_new or (is_late and is_open):
            self.settings = await self._grant.narrow(self.settings)
            own = Logins.of(self.settings.sessions.values())
            self._own, self._asked_beside = own, logged or own
            self._asked_s = system.monotonic()

    def _difference_text(self, logged: Logins) -> str:
        unusable = f"is unusable ({self._refusal}), and the one before it " * bool(self._refusal)
        return (
            f"its {FILE_NAME} {unusable}differs from the clients that were last served, in "
            f"{several(self._own.differing(logged))}. Give both machines the present file, and run "
            f"`exchange config apply` where the gateway serves. If that file is lost, "
            f"{consent_text(self._process.name)}"
        )

    def _file_mark(self) -> tuple[int, ...] | None:
        with suppress(OSError):
            if self._config.source is not None:
                return change_mark(self._config.source)
        return None

    async def _read(self) -> None:
        mark = self._file_mark()
        try:
            now = await asyncio.to_thread(self.reread)
        except Refused as refused:
            if self._refusal != str(refused):
                logger.error("the gateway keeps the clients that it has read before: %s", refused)
            self._refusal = str(refused)
        else:
            self.settings = dataclasses.replace(
                self.settings, sessions=now.sessions, elsewhere=now.elsewhere, waiting={}
            )
            self._own, self._refusal = Logins.of(now.sessions.values()), ""
        self._read_at, self._read_s = mark, system.monotonic()
