"""Operator commands for the teams and the rounds of a competition. See docs/use/competition.md."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from replicated_exchange.oms.accounts.limits import AccountType, Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    AddTeams,
    ChangeRound,
    Command,
    CommandKind,
    FullAddReferenceData,
    FullAddUser,
    FullChangeRound,
    RemoveTeam,
    RevokeUser,
    SetRoundTimer,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.handlers.accounts import HIGHEST_TRANSFER, RefusedError, find
from replicated_exchange.oms.handlers.reference_data import add_reference_data
from replicated_exchange.oms.handlers.users import add_user, revoke_user
from replicated_exchange.oms.operators.accounts import ledger_of, type_text
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.reference_data import check_additions
from replicated_exchange.oms.operators.settings import row_count
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.competition import TEAMS_MAX, Team
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import User, user_problem, web_session
from replicated_exchange.oms.trading.competition import (
    book_start,
    change_round,
    standings_now,
    stop_team,
)
from replicated_exchange.oms.trading.kill_switch import put_status

TEAMS_TOGETHER: Final = 25
"""Teams in one command."""
STARTING_SYMBOLS_MAX: Final = 20
LONGEST_TEAM_NAME: Final = 60
TIME_UNITS: Final = {"d": 86_400, "h": 3_600, "m": 60, "s": 1}
LONGEST_ROUND_S: Final = 366 * 86_400
_ORDER_LIMITS: Final = (999_999, 10**15)
"""Those of an account that exchange.toml gives no limits."""


def is_team_name(name: str) -> bool:
    return 1 <= len(name) <= LONGEST_TEAM_NAME and name.isprintable() and name == name.strip()


def duration_text(seconds: int) -> str:
    """A duration as it is typed, such as 1h30m; "" for 0."""
    parts = []
    for unit, length_s in TIME_UNITS.items():
        count, seconds = divmod(seconds, length_s)
        parts += [f"{count}{unit}"] * bool(count)
    return "".join(parts)


def start_text(cash: int, shares: Sequence[Sequence[Any]]) -> str:
    """The cash and the shares with which a team starts a round, for a sentence."""
    return ", ".join(
        [f"{format_exactly(cash)} in cash", *(f"{n:,} {symbol}" for symbol, n in shares)]
    )


def _check_start(state: ExchangeState, cash: int, shares: Sequence[tuple[str, int]]) -> None:
    if not 0 <= cash <= HIGHEST_TRANSFER:
        raise RefusedError(
            f"the starting cash is not between 0 and {format_exactly(HIGHEST_TRANSFER)}"
        )
    if len(shares) > STARTING_SYMBOLS_MAX or len(dict(shares)) < len(shares):
        raise RefusedError(f"name at most {STARTING_SYMBOLS_MAX} instruments, and each one once")
    for symbol, quantity in shares:
        security = find("instrument", symbol, ledger_of(state).securities)
        if not 0 < quantity * security.mark <= HIGHEST_TRANSFER:
            most = format_exactly(HIGHEST_TRANSFER)
            raise RefusedError(f"the starting shares of {symbol} are none, or worth above {most}")


def _accounts_of(asked: AddTeams) -> FullAddReferenceData:
    accounts = tuple((account, firm, *_ORDER_LIMITS) for _, account, firm, _ in asked.teams)
    funds = tuple((account, asked.account_type, asked.cash) for account, *_ in accounts)
    return FullAddReferenceData(
        CommandKind.ADD_REFERENCE_DATA, instruments=(), accounts=accounts, sessions=(), funds=funds
    )


def _users_of(asked: AddTeams) -> Iterator[FullAddUser]:
    credentials = zip(asked.passwords, asked.key_ids, asked.digests, strict=True)
    for (_, account, _, user), own in zip(asked.teams, credentials, strict=True):
        yield FullAddUser(CommandKind.ADD_USER, user, account, int(UserRole.TRADER), own)


def _check_teams(state: ExchangeState, command: AddTeams) -> None:
    """Refuse all that the handlers of accounts and users would, so no team is added in part."""
    competition = state.competition
    ledger_of(state)
    count = len(command.teams)
    credentials = command.passwords, command.key_ids, command.digests
    if not 1 <= count <= TEAMS_TOGETHER or any(len(each) != count for each in credentials):
        raise RefusedError(f"a command adds 1 to {TEAMS_TOGETHER} teams, each with its credentials")
    users_max = state.rules.users_max
    if len(competition.teams) + count > TEAMS_MAX or len(state.users) + count > users_max:
        raise RefusedError(f"an exchange has at most {TEAMS_MAX:,} teams and {users_max:,} users")
    if command.account_type not in (AccountType.CASH, AccountType.MARGIN):
        raise RefusedError("a team has a cash account or a margin account")
    _check_start(state, command.cash, command.shares)
    if competition.round and (command.cash, command.shares) != (
        competition.cash,
        competition.shares,
    ):
        raise RefusedError(
            f"the other teams start with {start_text(competition.cash, competition.shares)}: "
            "`exchange competition reset` changes that for all"
        )
    names = {team.name.casefold() for team in competition.teams.values()}
    for name, account, _, _ in command.teams:
        if not is_team_name(name):
            raise RefusedError(f"a team's name has 1 to {LONGEST_TEAM_NAME} printable characters")
        if name.casefold() in names:
            raise RefusedError(f"there is a team {name} already")
        if account in state.accounts or web_session(account) in state.sessions:
            raise RefusedError(f"there is an account {account} already, and a team needs a new one")
        names.add(name.casefold())
    check_additions(state, _accounts_of(command))
    _check_users(state, command)


def _check_users(state: ExchangeState, asked: AddTeams) -> None:
    if len({user.casefold() for *_, user in asked.teams}) < len(asked.teams):
        raise RefusedError("two teams have the same user")
    for new in _users_of(asked):
        name = new.name
        password, key_id, digest = new.credentials
        user = User(name, new.account, new.role, 0, password, ((key_id, digest),))
        if problem := user_problem(user, state.rules):
            raise RefusedError(problem)
        if state.users.get(name) is not None:
            raise RefusedError(f"there is or was a user {name}, and a team needs a new one")
        if problem := state.users.problem_of_name(name):
            raise RefusedError(problem)
        if state.users.owner_of(key_id) is not None or asked.key_ids.count(key_id) > 1:
            raise RefusedError(f"key {key_id} exists already: ids of keys are unique")


def _add_teams(state: ExchangeState, command: AddTeams) -> list[Event]:
    _check_teams(state, command)
    competition = state.competition
    ledger = ledger_of(state)
    if not competition.round:
        competition.round, competition.started_ns = 1, state.last_time_ns
        competition.cash, competition.shares = command.cash, command.shares
    events = add_reference_data(state, _accounts_of(command))
    for (name, account, _, user), new_user in zip(command.teams, _users_of(command), strict=True):
        competition.teams[account] = Team(name, user, 0)
        events += add_user(state, new_user)
        events += book_start(state, ledger, account, competition.round, STARTING_SYMBOLS_MAX)[0]
        if competition.has_ended:
            events += stop_team(state, ledger, account)
    return events


def _teams_text(command: AddTeams) -> str:
    count = row_count(command.teams)
    rows = f"{count:,} {'row' if count == 1 else 'rows'}"
    options = f"--cash {format_exactly(command.cash)} --type {type_text(command.account_type)}"
    return f"competition teams ({rows}) {options}"


def _team_rows(state: ExchangeState, command: AddTeams) -> Iterator[str]:
    yield f"each team starts with {start_text(command.cash, command.shares)}"
    for name, account, firm, user in command.teams:
        yield f"team {name}: account {account} of firm {firm}, user {user}"


def _check_removal(state: ExchangeState, command: RemoveTeam) -> None:
    if command.account not in state.competition.teams:
        raise RefusedError(
            f"no team has the account {command.account}: `exchange accounts ranking` lists the "
            "teams"
        )


def _remove_team(state: ExchangeState, command: RemoveTeam) -> list[Event]:
    """The account stays, because its trades must settle. Its halt outlasts the round."""
    _check_removal(state, command)
    del state.competition.teams[command.account]
    events = put_status(state, Party(int(Scope.ACCOUNT), command.account, ""), int(Status.HALTED))
    for name in _user_names(state, command.account):
        events += revoke_user(state, RevokeUser(CommandKind.REVOKE_USER, name))
    return events


def _user_names(state: ExchangeState, account: str) -> list[str]:
    return [user.name for user in state.users.of(account) if user.role != UserRole.NOBODY]


def _removal_rows(state: ExchangeState, command: RemoveTeam) -> Iterator[str]:
    if (team := state.competition.teams.get(command.account)) is not None:
        yield f"team {team.name} leaves, and its account is halted"
        yield from (f"user {name} is revoked" for name in _user_names(state, command.account))


def _check_number(state: ExchangeState, number: int, duration_s: int = 0) -> None:
    if not state.competition.round:
        raise RefusedError("there is no competition: `exchange competition teams` starts one")
    if number != state.competition.round:
        raise RefusedError(f"the competition is in round {state.competition.round}, not {number}")
    if not 0 <= duration_s <= LONGEST_ROUND_S:
        raise RefusedError(f"a timer runs for at most {duration_text(LONGEST_ROUND_S)}")


def _check_timer(state: ExchangeState, command: SetRoundTimer) -> None:
    number = command.round
    _check_number(state, number, command.duration_s)
    if state.competition.has_ended:
        raise RefusedError(
            f"round {number} is over: `exchange competition reset --duration 30m` starts the next "
            "one with a timer"
        )


def _set_timer(state: ExchangeState, command: SetRoundTimer) -> list[Event]:
    _check_timer(state, command)
    state.competition.set_timer(state.last_time_ns, command.duration_s)
    return []


def _timer_text(command: SetRoundTimer) -> str:
    duration_s = command.duration_s
    return f"competition timer {duration_text(duration_s) or '--cancel'} --round {command.round}"


def due_end(state: ExchangeState, now_ns: int) -> Command | None:
    """The command with which the leader ends a round whose time is up. The leader gives it ahead of
    all orders until it has ended the round or has become a task, so it must never be refused."""
    competition = state.competition
    if not competition.time_is_up(now_ns) or state.tasks.open:
        return None
    return ChangeRound(CommandKind.CHANGE_ROUND, competition.round, False, 0, ())


def _ends_by_timer(state: ExchangeState, command: FullChangeRound) -> bool:
    """Both operators have agreed to the timer."""
    return not command.starts_next and state.competition.time_is_up(state.last_time_ns)


def _check_round(state: ExchangeState, command: FullChangeRound) -> None:
    competition = state.competition
    _check_number(state, command.round, command.duration_s)
    if command.starts_next:
        _check_start(state, command.cash, command.shares)
    elif competition.has_ended:
        raise RefusedError(
            f"round {command.round} has ended already: `exchange competition reset` starts the next"
        )


def _change_round(state: ExchangeState, command: FullChangeRound) -> list[Event]:
    _check_round(state, command)
    competition = state.competition
    if not competition.has_ended:
        competition.end_round(state.last_time_ns, standings_now(state))
    if command.starts_next:
        competition.cash, competition.shares = command.cash, command.shares
        competition.next_duration_s = command.duration_s
    return change_round(state, bool(command.starts_next))


def _round_text(command: FullChangeRound) -> str:
    cash = command.cash
    if command.starts_next:
        timer = f" --duration {duration_text(command.duration_s)}" if command.duration_s else ""
        return f"competition reset --round {command.round} --cash {format_exactly(cash)}{timer}"
    return f"competition end --round {command.round}"


def _round_rows(state: ExchangeState, command: FullChangeRound) -> Iterator[str]:
    if command.starts_next:
        start = start_text(command.cash, command.shares)
        yield f"each team starts round {command.round + 1} with {start}"


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.ADD_TEAMS,
        handler=_add_teams,
        text=_teams_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_teams,
        rows=_team_rows,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.CHANGE_ROUND,
        handler=_change_round,
        text=_round_text,
        alone=_ends_by_timer,
        audience=Audience.ALL_ROLES,
        check=_check_round,
        rows=_round_rows,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REMOVE_TEAM,
        handler=_remove_team,
        text=lambda command: f"competition remove {command.account}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_removal,
        rows=_removal_rows,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_ROUND_TIMER,
        handler=_set_timer,
        text=_timer_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_timer,
        subject=lambda command: command.round,
        is_idempotent=True,
    ),
)
