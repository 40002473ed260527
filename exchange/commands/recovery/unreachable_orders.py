"""The part of confirm-restore that lets no order trade which its owner cannot cancel in the call.

It concerns the partitions that a loss still halts. See docs/reference/recovery.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.nodes import act, ask_one, proposals_in
from replicated_exchange.exchange.commands.options import named_partition
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX, OUCH, WEB, Process
from replicated_exchange.exchange.config.settings import clients_of
from replicated_exchange.exchange.lost_events.items import Item
from replicated_exchange.exchange.lost_events.logins import grant_of
from replicated_exchange.exchange.terminal.output import joined
from replicated_exchange.gateway.all_partitions.nodes import AWAY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.commands import AddUser, CommandKind, FullBookAgain, SetUserRole
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.queries import OrderListed
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.operators.lost_cancels import LostCancel
from replicated_exchange.oms.operators.lost_payments import ROWS_MAX
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.users import User, web_session

_CONNECTS_S: Final = 10.0
"""A gateway that has just started finds the leader within this time."""
_LOOK_EVERY_S: Final = 0.5
_PAGE: Final = 1_000
_AFTER_ALL_ORDERS: Final = 2**53


def _status(config: Config) -> dict[str, Any]:
    with suppress(*AWAY):
        return ask_one(config, catalog.STATUS)
    return {}


def halted_partitions(confirming: Sequence[Config]) -> list[Config]:
    """Those that reopen when these confirm their losses. A loss of home has halted all."""
    home = next((each for each in confirming if not each.partition), None)
    partitions = home.all_partitions() if home else confirming
    return [each for each in partitions if _status(each).get("lost_history", {}).get("halted")]


def _orders(config: Config, session: str, after: tuple[str, int], most: int) -> list[OrderListed]:
    page = ask_one(config, catalog.OPEN_ORDERS, "", "", session, "", 0, *after, most)
    return [wire.read(OrderListed, each) for each in page["orders"]]


def _has_orders(config: Config, session: str) -> bool:
    facts = ask_one(config, catalog.SESSION, session)
    return bool(facts and facts["open_orders"])


# --- lost logins and keys -------------------------------------------------------------------------


def locked_out(halted: Sequence[Config], items: Iterable[Item]) -> dict[str, int]:
    """The web sessions with open orders of which a trader lacks a login or key, each with the event
    that has issued it. The trader may have discarded the earlier one."""
    sessions: dict[str, int] = {}
    for item in items:
        grant = grant_of(item)
        if not halted or not item.lacks_access or grant is None:
            continue
        rows = ask_one(halted[0].of_partition(0), catalog.NAMED_USERS, grant.name)
        role, account, _ = User(*rows[0]).rights if rows else (UserRole.NOBODY, "", "")
        if isinstance(grant, AddUser):
            role = grant.role
            account = grant.account
        elif isinstance(grant, SetUserRole):
            role = grant.role
            account = grant.account or account
        if role == UserRole.TRADER:
            sessions[web_session(account)] = item.event_seq
    return {name: n for name, n in sessions.items() if any(_has_orders(p, name) for p in halted)}


def cancel_orders(halted: Sequence[Config], sessions: dict[str, int]) -> list[int]:
    """Take the result of `locked_out`. Return the changes that wait for a second operator."""
    waiting: list[int] = []
    for config in halted:
        rows = tuple(
            LostCancel(event_seq, int(Scope.SESSION), name, "", _last_order(config, name))
            for name, event_seq in sessions.items()
            if _has_orders(config, name)
        )
        for first in range(0, len(rows), ROWS_MAX):
            part = rows[first : first + ROWS_MAX]
            command = FullBookAgain(CommandKind.BOOK_AGAIN, payments=(), left_out=(), cancels=part)
            waiting += proposals_in(act(config, command, only=config.partition))
    return waiting


def _last_order(config: Config, session: str) -> int:
    last = 0
    while orders := _orders(config, session, (session, last), _PAGE):
        last = orders[-1].order_id
    return last


# --- gateways that are down -----------------------------------------------------------------------


def missing_gateways(halted: Sequence[Config], patience_s: float = _CONNECTS_S) -> list[str]:
    """The gateways without which an open order cannot be canceled. The leaders are asked, because
    this machine may not reach a gateway that members do."""
    deadline_s = system.monotonic() + patience_s
    while True:
        names = sorted({name for each in halted for name in _missing(each)})
        if not names or system.monotonic() >= deadline_s:
            return names
        system.sleep(_LOOK_EVERY_S)


def _missing(place: Config) -> Iterator[str]:
    """A partition is reached by its own gateways, and by those of home for FIX and the web."""
    down: dict[str, set[str]] = {}
    served: set[str] = set()
    for config in [place, place.of_partition(0)] if place.partition else [place]:
        kinds = (FIX, OUCH, WEB) if config is place else (FIX, WEB)
        gateways = [each for each in config.processes(*kinds) if not each.is_spare]
        connected = _status(config).get("clients", ())
        for each in gateways:
            if each.client_id in connected:
                served |= _sessions_at(config, each)
            elif not each.is_optional:
                down[config.full_name(each.name)] = _sessions_at(config, each)
    for name, sessions in down.items():
        cut_off = sorted(sessions - served)
        if any(_has_orders(place, each) if each else _has_web_orders(place) for each in cut_off):
            yield name


def _sessions_at(config: Config, gateway: Process) -> set[str]:
    """The empty name stands for all web sessions, which each web gateway serves."""
    return {""} if gateway.kind is WEB else {*clients_of(config, gateway)}


def _has_web_orders(config: Config) -> bool:
    session = ""
    while orders := _orders(config, "", (session, _AFTER_ALL_ORDERS), 1):
        if (session := orders[0].owner).startswith(web_session("")):
            return True
    return False


def keep_halted(halted: Sequence[Config], gateways: Sequence[str]) -> str:
    """Give an operator's halt, which outlasts the confirmation, and return the sentence about it.
    An instrument that an operator has halted or closed is left out, also of the advice."""
    rows = [(own, row) for own in halted for row in ask_one(own, catalog.MARKET)["instruments"]]
    free = [(own, row["symbol"]) for own, row in rows if not row["is_held"]]
    is_everywhere = named_partition() is None and len(halted) == len(halted[0].all_partitions())
    if is_whole := is_everywhere and len(free) == len(rows):
        free = [(halted[0], "")]
    for own in halted:
        if halts := [state_change(name, TradingState.HALTED) for at, name in free if at is own]:
            proposals_in(act(own, *halts, only=None if is_whole else own.partition))
    resume = " ".join(["exchange market resume", *(name for _, name in free if name)])
    return (
        f"The market STAYS HALTED, because members cannot reach their orders without "
        f"{joined(gateways)}. Start what is missing, give them time to cancel, and run `{resume}`"
    )
