"""accounts move, and the steps of `apply` that remove clients and move accounts to other firms."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, TypedDict

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.accounts.accounts import accounts
from replicated_exchange.exchange.commands.nodes import act, act_or_fail, proposals_in
from replicated_exchange.exchange.commands.options import acting_verb
from replicated_exchange.exchange.commands.payments import ask_about
from replicated_exchange.exchange.commands.users.sessions import reload_gateways, reload_lines
from replicated_exchange.exchange.config.differences import sessions_left
from replicated_exchange.exchange.config.file import Config, read_table
from replicated_exchange.exchange.config.members import AccountSection
from replicated_exchange.exchange.config.process_table import DROP_COPY, Process
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json
from replicated_exchange.exchange.connections.pairs import pair_of
from replicated_exchange.exchange.terminal.output import listed, report, say, tell, wants_json
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind, MoveAccount, RemoveSessions, as_tuples
from replicated_exchange.oms.events import AccountMoved, Event, EventKind, SessionRemoved
from replicated_exchange.oms.state.replicated_configuration import ReplicatedConfiguration
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.trading.limit_change_effects import move_lines

_REMOVED_TOGETHER: Final = 20
"""Sessions in one command: orders of others must not wait for thousands."""


@acting_verb(accounts, "move", "exchange accounts move ACC3 FIRM2 --reason 'changes its broker'")
@click.argument("account")
@click.argument("firm")
@click.option("--new-firm", is_flag=True, help="Create FIRM, which has no account yet.")
def move(config: Config, account: str, firm: str, new_firm: bool) -> None:
    """Move an account to another firm, while it trades.

    Its open orders and its daily totals count for the new firm at once. A status that the old
    firm has, such as that of a kill switch, stays with the account until an operator lifts it. The
    move of a firm's last account revokes its risk users.
    """
    read_table("accounts move", AccountSection, {"account": account, "firm": firm})
    events = act_or_fail(config, MoveAccount(CommandKind.MOVE_ACCOUNT, account, firm, new_firm))
    moved = _moved_in(events, account)
    remedy = (
        "put the firm into exchange.toml and type `exchange "
        "config apply`: drop copies follow the file"
    )
    report(_move_facts(moved), *_move_lines(config, moved), remedy)


class _MoveFacts(TypedDict):
    account: str
    old_firm: str
    firm: str
    orders: int
    kept_statuses: list[dict[str, str]]
    revoked_users: list[str]


class StepFacts(TypedDict, total=False):
    removed_sessions: list[str]
    canceled_orders: int
    sessions_not_removed: list[str]
    drop_copies_not_removed: list[str]
    moved_accounts: list[_MoveFacts]
    accounts_not_moved: list[str]


@dataclass
class Step:
    """The result of a step of `apply`. Its sentences are printed at once, because a later step may
    be refused. `facts` are for --json, and `at_gateways` has the clients that each has removed."""

    facts: StepFacts = field(default_factory=StepFacts)
    waiting: list[int] = field(default_factory=list)
    at_gateways: dict[str, list[str]] = field(default_factory=dict)
    has_printed: bool = False

    def print(self, *lines: str) -> None:
        """With --json the sentences go to the standard error."""
        for line in lines:
            self.has_printed = True
            (say if wants_json() else tell)(line)


def remove_clients(
    config: Config, held: ReplicatedConfiguration, *, is_trusted: bool, yes: bool
) -> Step:
    """Remove the sessions that the file does not have from the exchange, and such clients from the
    gateways of this machine. Raises ExitWith."""
    step, names = Step(), sessions_left(config, held)
    if names and not is_trusted:
        step.facts["sessions_not_removed"] = names
        step.print(
            f"not removed, because this file is not beside the exchange's data and may be an old "
            f"copy: {listed(names)}; they can trade until `exchange config apply --changes` "
            "removes them"
        )
    elif names:
        doubt = (
            f"the file lacks {listed(names)}. A removed session is logged out, and all its open "
            "orders are canceled"
        )
        ask_about([doubt], "Remove them?", "nothing was changed", yes=yes)
        orders = remove_sessions(config, names)
        step.facts |= {"removed_sessions": names, "canceled_orders": orders}
        step.print(f"removed and logged out: {listed(names)}; open orders canceled: {orders:,}")
    gateways = reload_gateways(config, only_removes=True)
    step.at_gateways = {name: result["removed"] for name, result in gateways.items()}
    step.print(*reload_lines(gateways))
    drop_copies = {
        each.full_name(one.name): one
        for each in config.all_partitions()
        for first in each.places(DROP_COPY)[:1]
        for one in pair_of(each, first)
    }
    for name, drop_copy in drop_copies.items():
        if name not in gateways and (left := _drop_copies_left(config, drop_copy)):
            step.facts["drop_copies_not_removed"] = left
            step.print(
                f"{listed(left)} can read reports until the machine of {name} has this "
                "file, and `exchange config apply` has run there"
            )
    return step


def remove_sessions(config: Config, names: list[str]) -> int:
    """Remove sessions from the exchange, and return the number of canceled orders."""
    orders = 0
    for first in range(0, len(names), _REMOVED_TOGETHER):
        some = tuple(names[first : first + _REMOVED_TOGETHER])
        events = act_or_fail(config, RemoveSessions(CommandKind.REMOVE_SESSIONS, some))
        removed = (
            wire.read(SessionRemoved, e) for e in events if e[0] == EventKind.SESSION_REMOVED
        )
        orders += sum(each.orders for each in removed)
    return orders


def _drop_copies_left(config: Config, gateway: Process) -> list[str]:
    """The clients of a drop copy gateway on another machine that the file does not have."""
    try:
        rows = system.run(get_json(gateway.http, "/sessions"))
    except CONNECT_ERRORS:
        return []
    named = config.by_name("drop_copy_sessions")
    return [row["comp_id"] for row in rows if row["comp_id"] not in named]


def move_accounts(config: Config, held: ReplicatedConfiguration, *, is_wanted: bool) -> Step:
    """Move the accounts to which the file gives another firm, or report them. Raises ExitWith."""
    step, firms = Step(), {each.account: each.firm for each in held.accounts}
    moving = [each for each in config.accounts if firms.get(each.account, each.firm) != each.firm]
    if moving and not is_wanted:
        step.facts["accounts_not_moved"] = [each.account for each in moving]
        where = [f"{each.account} ({firms[each.account]}, not {each.firm})" for each in moving]
        step.print(
            f"in their firms until `exchange config apply --changes` moves them: {listed(where)}"
        )
        return step
    for each in moving:
        events = act(config, MoveAccount(CommandKind.MOVE_ACCOUNT, each.account, each.firm, True))
        if numbers := proposals_in(events):
            step.waiting += numbers
            continue
        moved = _moved_in(events, each.account)
        step.facts.setdefault("moved_accounts", []).append(_move_facts(moved))
        step.print(*_move_lines(config, moved))
    return step


def _moved_in(events: Iterable[Event], account: str) -> AccountMoved:
    """The event of a move that was carried out."""
    moves = (
        wire.read(AccountMoved, event) for event in events if event[0] == EventKind.ACCOUNT_MOVED
    )
    found = [each for each in moves if each.account == account]
    first = found[0]
    # Each partition has its own event of the move.
    own = [
        each
        for each in found
        if (each.owner, each.old_firm, each.firm) == (first.owner, first.old_firm, first.firm)
    ]
    kept = tuple(dict.fromkeys(row for each in own for row in as_tuples(each.kept)))
    return own[0]._replace(orders=sum(each.orders for each in own), kept=kept)


def _move_facts(moved: AccountMoved) -> _MoveFacts:
    """A move as --json prints it."""
    kept = [
        {"scope": Scope(scope).name.lower(), "name": name, "symbol": symbol}
        | {"status": Status(status).name}
        for scope, name, symbol, status in moved.kept
    ]
    return {
        "account": moved.account,
        "old_firm": moved.old_firm,
        "firm": moved.firm,
        "orders": moved.orders,
        "kept_statuses": kept,
        "revoked_users": list(moved.revoked),
    }


def _move_lines(config: Config, moved: AccountMoved) -> Iterator[str]:
    """Sentences about a move, and about what has not followed it."""
    yield (
        f"{moved.account} has moved from {moved.old_firm} to {moved.firm}, with {moved.orders:,} "
        f"open {'order' if moved.orders == 1 else 'orders'}"
    )
    yield from move_lines(moved)
    own = {name for name, account in config.sessions.items() if account == moved.account}
    own.add(web_session(moved.account))
    if readers := [each.comp_id for each in config.drop_copy_sessions if own & set(each.sessions)]:
        yield (
            f"drop copies that name sessions of {moved.account} go on reading them: "
            f"{listed(readers)}"
        )
