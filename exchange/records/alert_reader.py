"""How verbs and the operations page reach the alerts of surveillance
(docs/records/surveillance.md)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

from replicated_exchange.cluster.members.access import OPERATOR
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.serving_records import of_serving
from replicated_exchange.exchange.records.store_location import alerts_path
from replicated_exchange.exchange.records.store_reader import operators_port
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.reports import remote

_SILENCE_S: Final = 20.0


class AlertReader:
    """Opens the file itself. Where it cannot, it asks the post-trade process, with the certificate
    of `process`. The questions are those of posttrade.surveillance.questions."""

    def __init__(self, config: Config, process: str = OPERATOR) -> None:
        self._config, self._process = config, process

    def answer(self, question: str, values: Mapping[str, object]) -> Any:
        """The question decides the type of the answer, so the caller names it
        (posttrade/surveillance/answers.py). This blocks. Raises Unavailable, and ValueError for a
        wrong value."""
        from replicated_exchange.posttrade.surveillance import questions  # noqa: PLC0415

        config = self._config
        if not config.has_surveillance:
            raise Unavailable(
                "this exchange raises no alerts: set surveillance.enabled = true and "
                "addresses.posttrade in exchange.toml, and restart the post-trade process"
            )
        try:
            return questions.answer(alerts_path(of_serving(config)), question, values)
        except (Unavailable, OSError) as error:
            problem = error
        if (port := operators_port(config, self._process)) is None:
            raise Unavailable(str(problem))
        try:
            (found,) = remote.ask(port, question, values, _SILENCE_S, remote.ALERTS_PATH)
        except Unavailable as error:
            if isinstance(problem, questions.NoAlerts):
                raise Unavailable(f"the alerts are not on this machine, and {error}") from error
            raise Unavailable(str(problem)) from error
        return dict(found)

    async def ask(self, question: str, values: Mapping[str, object]) -> Any:
        """`answer` in a thread."""
        return await asyncio.to_thread(self.answer, question, values)

    def notifications(self, action: str, values: Mapping[str, object]) -> dict[str, Any]:
        """A request about the destinations of the officer `user`. It blocks and raises as `answer`
        does."""
        config = self._config
        if not (config.has_surveillance and config.notifications.is_enabled):
            raise Unavailable(
                "this exchange sends no notifications of alerts: they need surveillance.enabled, "
                "and notifications.mail_server or notifications.webhook_hosts in exchange.toml"
            )
        return self._ask_process(remote.NOTIFICATIONS_PATH, action, values)

    def _ask_process(self, path: str, action: str, values: Mapping[str, object]) -> dict[str, Any]:
        if (port := operators_port(self._config, self._process)) is None:
            raise Unavailable("the post-trade process cannot be asked from this machine")
        (found,) = remote.ask(port, action, values, _SILENCE_S, path)
        return dict(found)

    async def addresses_for_page(self, question: Mapping[str, object]) -> dict[str, Any]:
        """See posttrade/notifications/customer_addresses.py."""
        return await _for_page(self._ask_process, remote.CUSTOMERS_PATH, "addresses", question)

    async def ask_for_page(self, question: str, values: Mapping[str, object]) -> dict[str, Any]:
        return await _for_page(self.answer, question, values)

    async def notifications_for_page(
        self, action: str, values: Mapping[str, object]
    ) -> dict[str, Any]:
        return await _for_page(self.notifications, action, values)


async def _for_page(ask: Callable[..., dict[str, Any]], *values: Any) -> dict[str, Any]:
    """Ask in a thread, with ConnectionError for Unavailable, which the gateways cannot import."""
    try:
        return await asyncio.to_thread(ask, *values)
    except Unavailable as error:
        raise ConnectionError(str(error)) from error
