"""The mail addresses and webhooks at which a compliance officer is notified of new alerts. The
post-trade process keeps them (posttrade/notifications/routes.py)."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct
from msgspec.structs import asdict

from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.actions import Actions
from replicated_exchange.gateway.operations.compliance import AT, AskAlerts
from replicated_exchange.oms.operators.cases import destination_note

_ALL: Final = f"{AT}/notifications"
_ONE: Final = f"{_ALL}/{{destination}}"


class NewDestination(Struct, forbid_unknown_fields=True):
    """A mail address, or the URL of a webhook."""

    channel: Literal["MAIL", "WEBHOOK"]
    address: Annotated[str, Meta(min_length=1, max_length=2_000)]


class Confirmation(Struct, forbid_unknown_fields=True):
    """The code that a mail address has got."""

    code: Annotated[str, Meta(max_length=32)]


class DestinationChange(Struct, forbid_unknown_fields=True):
    """Nothing is sent to a paused destination."""

    status: Literal["ACTIVE", "PAUSED"]


async def _with_audit_row(
    ask: AskAlerts, actions: Actions, call: Call, action: str, values: dict[str, str]
) -> Mapping[str, object]:
    """A change is recorded first. A new destination has no id before, and is undone instead."""
    user = {"user": call.identity.user.name}

    async def record(change: str, destination: str) -> None:
        command, text = destination_note(user["user"], change, destination)
        await actions.give(call, command, lambda _: "", reason=text)

    if action in ("delete_destination", "change_destination"):
        change = values.get("status", "REMOVED")
        for each in (await ask("overview", user))["destinations"]:
            is_new = change == "REMOVED" or each["status"] not in (change, "UNCONFIRMED")
            if each["destinationId"] == values["destination"] and is_new:
                await record(change.lower(), values["destination"])
    answer = await ask(action, values | user)
    if action == "add_destination":
        try:
            await record("added", answer["destinationId"])
        except ApiError:
            await ask("delete_destination", user | {"destination": answer["destinationId"]})
            raise
    return answer


def notification_routes(ask: AskAlerts | None, actions: Actions) -> list[Route]:
    """`ask` is None if the exchange sends no notifications."""

    async def serve(action: str, call: Call) -> Mapping[str, object]:
        if ask is None:
            raise ApiError(
                Code.NOT_FOUND,
                "this exchange sends no notifications of alerts: set notifications.mail_server or "
                "notifications.webhook_hosts in exchange.toml, and restart the post-trade process "
                "and this page",
            )
        values = {**call.request.match_info, **(asdict(call.body) if call.body else {})}
        try:
            return await _with_audit_row(ask, actions, call, action, values)
        except ValueError as error:
            raise ApiError(Code.INVALID_FIELD, str(error)) from error
        except ConnectionError as error:
            raise ApiError(Code.NO_POST_TRADE, str(error)) from error

    table = [
        ("GET", _ALL, "overview", "List your destinations", None),
        ("POST", _ALL, "add_destination", "Add a destination", NewDestination),
        ("PATCH", _ONE, "change_destination", "Pause or resume a destination", DestinationChange),
        ("DELETE", _ONE, "delete_destination", "Erase a destination", None),
        ("POST", f"{_ONE}/confirm", "confirm", "Confirm a mail address", Confirmation),
        ("POST", f"{_ONE}/code", "send_code", "Send a new code", None),
        ("POST", f"{_ONE}/test", "send_test", "Send a test", None),
    ]
    return [
        Route(method, path, partial(serve, action), summary, Access.COMPLIANCE, body)
        for method, path, action, summary, body in table
    ]
