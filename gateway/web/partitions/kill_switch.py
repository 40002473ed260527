"""A firm's kill switch in all instruments. It goes to every partition, so it needs no relay."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import OUTAGE_S
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.order_entry import Unanswered
from replicated_exchange.gateway.web.partitions.links import AWAY, Link, Links, from_each, named
from replicated_exchange.gateway.web.v1.firm_models import FirmOutcome
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.queries import catalog

_Change: TypeAlias = Callable[[Link], Awaitable[FirmOutcome]]

_AGAIN_S: Final = 0.1
_RELAYED_S: Final = 2.0
_ONE_ACTION_NS: Final = 30 * 10**9


async def set_everywhere(links: Links, status: int, change: _Change) -> FirmOutcome:
    """`change` sets the status in one partition. Raises its refusal."""
    if status == Status.ACTIVE:
        return await _lift(links, change)
    answers, errors = await from_each(links, change)
    if not answers or (links[HOME] in errors and errors[links[HOME]].status != 503):
        raise errors[min(errors, key=lambda link: (errors[link].status == 503, link.number))]
    # After this time a partition without a leader will read the others before it matches.
    deadline_s = system.monotonic() + OUTAGE_S + _AGAIN_S
    while again := [link for link, error in errors.items() if _may_pass_later(error)]:
        if system.monotonic() > deadline_s:
            break
        await asyncio.tasks.sleep(_AGAIN_S)
        taken, refused = await from_each(again, change)
        answers |= taken
        errors = {link: error for link, error in (errors | refused).items() if link not in taken}
    outcome = answers[min(answers, key=lambda link: link.number)]
    if behind := sorted(link.number for link in again if errors[link].status != 503):
        detail = (
            f"{outcome.text}, but not in {named(behind)}, which does not know you or that name "
            "yet and may trade on: call an operator of the exchange"
        )
        raise ApiError(Code.EXCHANGE_AWAY, detail, reason=AWAY)
    if links[HOME] in answers and any(each.code == Code.NOT_ALLOWED for each in errors.values()):
        outcome.text += "; the other partitions follow"
    outcome.canceledOrders = sum(each.canceledOrders for each in answers.values())
    if missing := sorted(link.number for link, error in errors.items() if error.status == 503):
        outcome.text += f"; {named(missing)} cannot be reached, and follows later"
    return outcome


def _may_pass_later(error: ApiError) -> bool:
    """A partition with a stricter status refuses, and the client sends an unanswered one again."""
    return error.code != Code.NOT_ALLOWED and not isinstance(error, Unanswered)


async def _lift(links: Links, change: _Change) -> FirmOutcome:
    unread = await _unread_at_home(links)
    with links[HOME].naming():
        outcome = await change(links[HOME])
    outcome.text += f" in partition {HOME}, and the others follow"
    if unread:
        outcome.text += f"; {named(unread)} is delayed, so send this again if the halt returns"
    return outcome


async def _unread_at_home(links: Links) -> list[int]:
    """Home ends only the halts that it knows, so wait until it has read the other partitions.
    Return those that it has not."""
    unread = {link.number: link for link in links if link.number != HOME}

    async def await_reading(link: Link) -> None:
        with suppress(TimeoutError, ValueError):
            async with asyncio.timeout(_RELAYED_S):
                theirs = await catalog.PARTITION.send(link.ask)
                [posted] = (each["posted"] for each in theirs["peers"] if each["number"] == HOME)
                while await _read_by(links[HOME], link.number) < (theirs["since_ns"], posted):
                    await asyncio.tasks.sleep(_AGAIN_S)
                del unread[link.number]

    await asyncio.gather(*map(await_reading, list(unread.values())))
    return list(unread)


async def _read_by(link: Link, source: int) -> tuple[int, ...]:
    peers = (await catalog.PARTITION.send(link.ask))["peers"]
    return next((tuple(each["read"]) for each in peers if each["number"] == source), ())


def each_action_once(parts: Sequence[Sequence[Any]]) -> list[Any]:
    """Merge the rows (time, user, reason, command) of a firm's actions in each partition. A kill
    switch has one in each partition that it has reached."""
    merged: list[Any] = []
    latest: dict[str, tuple[int, set[int]]] = {}
    rows = ((row, number) for number, part in enumerate(parts) for row in part)
    for row, number in sorted(rows, key=lambda each: each[0][0]):
        time_ns, numbers = latest.get(action := repr(row[1:]), (0, {number}))
        if number in numbers or row[0] - time_ns > _ONE_ACTION_NS:
            merged.append(row)
            latest[action] = row[0], {number}
        else:
            numbers.add(number)
    return merged
