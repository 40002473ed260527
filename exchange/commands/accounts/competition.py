"""competition and accounts ranking: teams, rounds, and who leads."""

from __future__ import annotations

import contextlib
import csv
import fcntl
import os
import re
import unicodedata
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias, TypedDict

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.cluster.server.plain_text import no_formula
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.accounts.accounts import accounts, check_counted
from replicated_exchange.exchange.commands.amounts import amount_of
from replicated_exchange.exchange.commands.dates import local_calendar
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    ask,
    ask_all,
    end_if_waiting,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    FILE,
    Failed,
    acting_verb,
    cli,
    config_verb,
)
from replicated_exchange.exchange.commands.users.users import user_rows
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.input_files.teams import (
    Credentials,
    TeamRow,
    account_for,
    draw_credentials,
    read_credentials,
    read_teams,
    set_aside,
    team_key,
    write_credentials,
)
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    Cells,
    Table,
    counted,
    listed,
    report,
    say,
    time_text,
    wants_json,
    warn,
)
from replicated_exchange.exchange.terminal.typed_numbers import ungrouped
from replicated_exchange.gateway.http.api_keys import digest_of
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import (
    AddTeams,
    ChangeRound,
    CommandKind,
    FullChangeRound,
    RemoveTeam,
    SetMarkRules,
    SetRoundTimer,
)
from replicated_exchange.oms.operators.competition import (
    LONGEST_ROUND_S,
    TEAMS_TOGETHER,
    TIME_UNITS,
    duration_text,
    start_text,
)
from replicated_exchange.oms.price import format_cents
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.competition import Ranked, ranked
from replicated_exchange.oms.state.competition import ROUNDS_KEPT

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

Shares: TypeAlias = tuple[tuple[str, int], ...]

_NO_COMPETITION: Final = "there is no competition: `exchange competition teams FILE` starts one"
_SHARES_FOR_A_MARK: Final = 2
"""A trade that moves a mark must be worth so many shares of the dearest instrument, or else the
minimum is raised to five times as much."""
_HASHING_THREADS: Final = 4
_DURATION: Final = re.compile(
    r"(?:(\d{1,9}) ?d)? ?(?:(\d{1,9}) ?h)? ?(?:(\d{1,9}) ?m(?:in)?)? ?(?:(\d{1,9}) ?s)?", re.ASCII
)


@cli.group(epilog="Example: exchange competition teams teams.csv --cash 100000")
def competition() -> None:
    """Run a trading competition: teams and rounds.

    `exchange accounts ranking` and the trading page show who leads.
    """


def _shares(ctx: click.Context, param: click.Parameter, texts: Sequence[str]) -> Shares | None:
    found: dict[str, int] = {}
    for text in texts:
        symbol, _, number = text.partition("=")
        number = ungrouped(number)
        if not (number.isascii() and number.isdigit() and len(number) < 13) or symbol in found:
            raise click.BadParameter(f"{text!r} is not SYMBOL=COUNT with a new symbol: AAPL=100")
        found[symbol] = int(number)
    return tuple(sorted(row for row in found.items() if row[1])) if texts else None


def _duration(ctx: click.Context, param: click.Parameter, text: str | None) -> int | None:
    if text is None:
        return None
    found = _DURATION.fullmatch(text.strip().lower())
    counts = zip(found.groups("0"), TIME_UNITS.values(), strict=True) if found else ()
    seconds = sum(int(count) * length_s for count, length_s in counts)
    if not 0 < seconds <= LONGEST_ROUND_S:
        longest = duration_text(LONGEST_ROUND_S)
        raise click.BadParameter(f"{text!r} is not a duration from 1s to {longest}, such as 1h30m")
    return seconds


_cash_option = click.option(
    "--cash", metavar="AMOUNT", help="Cash of each team at the start.  [default: as before]"
)
_shares_option = click.option(
    "--shares",
    multiple=True,
    metavar="SYMBOL=COUNT",
    callback=_shares,
    help="Shares of each team at the start; repeatable.  [default: as before]",
)
_round_option = click.option(
    "--round",
    "number",
    type=click.IntRange(1, 10**9),
    help="Number of the round to end, so that repeating the command cannot end the next round.",
)


class _Team(NamedTuple):
    """A row of `teams` or `proposed` in answers.Competition."""

    name: str
    account: str
    user: str
    key_ids: Sequence[str]


class _TimerFacts(TypedDict):
    round: int
    ends: str | None
    remaining_s: int | None


class _RankingFacts(TypedDict):
    round: int
    started: str
    ended: str | int | None
    teams: list[Cells]


def _start(
    facts: answers.Competition, cash: str | None, shares: Shares | None
) -> tuple[int, Shares]:
    """The cash and the shares of the start: those of the options, or else the competition's."""
    units = facts["cash"] if cash is None else amount_of(cash, may_be_zero=True)
    return units, tuple(facts["shares"]) if shares is None else shares


@acting_verb(competition, "teams", "exchange competition teams teams.csv --cash 100000")
@click.argument("file", type=FILE)
@_cash_option
@_shares_option
@click.option(
    "--type",
    "kind",
    type=click.Choice(["cash", "margin"]),
    help="A margin account can borrow and sell short.  [default: as the first team, or cash]",
)
@click.option(
    "--firm",
    help="Put all teams into this firm, so that only their trades with others move marks.  "
    "[default: a firm for each team]",
)
@click.option(
    "--keys",
    type=click.Path(path_type=Path, dir_okay=False),
    default="keys.csv",
    show_default=True,
    help="File for the passwords and API keys, which only its owner can read.",
)
@options.column_option
def teams(
    config: Config,
    file: Path,
    cash: str | None,
    shares: Shares | None,
    kind: str | None,
    firm: str | None,
    keys: Path,
    columns: tuple[str, ...],
) -> None:
    """Give each team of FILE an account, a user and a key.

    FILE is CSV with the column team, and optionally account. It may have one line for each team or
    for each member. Teams that the exchange has stay as they are, so the command can be repeated:
    after an interruption, or for latecomers.
    """
    rows = read_teams(file, columns, warn)
    check_counted(config)
    with _alone_in(keys.resolve().parent):
        facts = ask(config, catalog.COMPETITION)
        if cash is None and not facts["round"]:
            raise click.UsageError("name the cash with which each team starts: --cash 100000")
        start, before = _start(facts, cash, shares), _start(facts, None, None)
        if facts["round"] and start != before:
            raise Failed(
                f"the teams start with {start_text(*before)}: `exchange competition reset` changes "
                "that for all"
            )
        present = [_Team(*row) for row in (*facts["teams"], *facts["proposed"])]
        known = {team_key(team.name): team for team in present}
        new = [row for row in rows if team_key(row.team) not in known]
        held = {each["account"]: each for each in ask_all(config, catalog.ACCOUNTS)["accounts"]}
        kind = kind or (held[present[0].account]["type"] if facts["teams"] else "cash")
        found = read_credentials(keys)
        credentials = found if _is_of_this_competition(found, known) else {}
        if new:
            is_stale = bool(found) and not credentials
            # The secrets are on the disk before they are valid, so no interruption loses one.
            _draw(config, new, credentials, held, known)
            if is_stale:
                warn(
                    f"{keys} had no key of this competition: it is kept as {set_aside(keys)}, and "
                    "the new teams get new passwords and keys"
                )
            write_credentials(keys, credentials.values())
        own = [(row.team, credentials[team_key(row.team)]) for row in new]
        waiting = [*facts["proposals"], *_add(config, own, start, AccountType[kind.upper()], firm)]
    if new:
        waiting += _protect_marks(config, facts["highest_mark"])
    _warn_of_missing_keys(keys, known, credentials)
    end_if_waiting(waiting, f"; {keys} has the credentials", keys=str(keys))
    total = len(facts["teams"]) + len(new)
    report(
        {"added": len(new), "teams": total, "keys": str(keys)},
        f"{counted(len(new), 'team', 'is', 'are')} new, and the competition has {total:,}",
        f"each starts with {start_text(*start)}, in a {kind} account",
        *([f"{keys} has the users, passwords and API keys"] if credentials else []),
    )


@contextlib.contextmanager
def _alone_in(folder: Path) -> Iterator[None]:
    """Two runs at once would overwrite each other's secrets."""
    if not folder.is_dir():
        raise click.UsageError(f"--keys: there is no folder {folder}")
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failed(
                f"another command is writing keys into {folder}; wait until it has finished"
            ) from None
        yield
    finally:
        os.close(descriptor)


def _is_of_this_competition(credentials: dict[str, Credentials], known: dict[str, _Team]) -> bool:
    """Whether a team has or awaits one of these keys. Otherwise the file may be from before a
    reset or from another exchange, and its secrets must not become valid again."""
    key_ids = {key_id for team in known.values() for key_id in team.key_ids}
    return any(line.key_id in key_ids for line in credentials.values())


def _draw(
    config: Config,
    new: Sequence[TeamRow],
    credentials: dict[str, Credentials],
    held: dict[str, answers.AccountRow],
    known: dict[str, _Team],
) -> None:
    """Add a line to `credentials` for each new team. A line of an interrupted run stays. That of a
    removed team does not, because its account is still in use."""
    users = (user["name"] for user in user_rows(config))
    firms = (each["firm"] for each in held.values())
    of_teams = (team.account for team in known.values())
    in_use = {*held, *firms, *users, *config.by_name("accounts"), *of_teams}
    in_use = {name.upper() for name in in_use}
    if refused := [row.account for row in new if row.account.upper() in in_use]:
        raise Failed(
            f"nothing is changed: a team needs a new name for its account, firm and user, and the "
            f"exchange has {listed(refused)} already"
        )
    named = {row.account.upper() for row in new}
    taken = in_use | named | {line.account.upper() for line in credentials.values()}
    for row in new:
        line = credentials.get(team_key(row.team))
        is_free = line is not None and line.account.upper() not in in_use | named
        if line is None or not (line.account == row.account or (is_free and not row.account)):
            account = row.account or account_for(row.team, taken)
            credentials[team_key(row.team)] = draw_credentials(row.team, account)


def _add(
    config: Config,
    new: Sequence[tuple[str, Credentials]],
    start: tuple[int, Shares],
    kind: AccountType,
    firm: str | None,
) -> list[int]:
    """Add teams, and return the numbers of the changes that wait for a second operator."""
    cash, shares = start
    waiting: list[int] = []
    with system.executor(_HASHING_THREADS, "passwords") as threads:
        for first in range(0, len(new), TEAMS_TOGETHER):
            part = new[first : first + TEAMS_TOGETHER]
            lines = [line for _, line in part]
            command = AddTeams(
                CommandKind.ADD_TEAMS,
                cash=cash,
                shares=shares,
                account_type=int(kind),
                teams=tuple((name, x.account, firm or x.account, x.user) for name, x in part),
                passwords=tuple(map(str, threads.map(hash_password, (x.password for x in lines)))),
                key_ids=tuple(line.key_id for line in lines),
                digests=tuple(digest_of(line.secret) for line in lines),
            )
            done = f"the first {first:,} new teams were taken" if first else ""
            waiting += proposals_in(act(config, command), done)
            if len(new) > TEAMS_TOGETHER:
                say(f"{first + len(part):,} of {len(new):,} teams")
    return waiting


def _protect_marks(config: Config, highest_mark: int) -> list[int]:
    """Keep a single share of an expensive instrument from moving its mark."""
    least = _SHARES_FOR_A_MARK * highest_mark
    if ask(config, catalog.MARKS)["min_value"] >= least:
        return []
    waiting = proposals_in(act(config, SetMarkRules(CommandKind.SET_MARK_RULES, 5 * least)))
    say(
        f"an instrument costs {format_cents(highest_mark)}, so the minimum value of a trade that "
        f"moves a mark becomes {format_cents(5 * least)}; see `exchange risk marks`"
    )
    return waiting


def _warn_of_missing_keys(
    path: Path, known: dict[str, _Team], credentials: dict[str, Credentials]
) -> None:
    users = [
        team.user
        for key, team in known.items()
        if key not in credentials or credentials[key].key_id not in team.key_ids
    ]
    if users:
        warn(
            f"{path} has no valid key of {listed(users)}. The exchange keeps only hashes: "
            "`exchange users password NAME` and `exchange users key NAME` generate new credentials"
        )


@acting_verb(competition, "remove", "exchange competition remove Bulls")
@click.argument("team")
@options.yes_option
def remove(config: Config, team: str, yes: bool) -> None:
    """Take a team out of the competition for good.

    TEAM is its name or its account. Its orders are canceled, its account is halted, and its users
    and keys are revoked. Its trades stand, and so do the final rankings of earlier rounds.
    """
    rows = _running(config)["teams"]
    wanted = team_key(" ".join(unicodedata.normalize("NFC", team).split()))
    found = [row for column in (0, 1) for row in rows if team_key(row[:2][column]) == wanted]
    if not found:
        raise Failed(f"there is no team {team!r}: `exchange accounts ranking` lists the teams")
    name, account, *_ = found[0]
    options.confirm(yes, f"Remove {name} (account {account}) for good?", "nothing is changed")
    act_or_fail(config, RemoveTeam(CommandKind.REMOVE_TEAM, account))
    report(
        {"team": name, "account": account, "teams": len(rows) - 1},
        f"{name} is removed: its users are revoked, and account {account} is halted",
        "delete it from your list too, or `exchange competition teams` adds it again as a new team",
    )


@acting_verb(competition, "timer", "exchange competition timer 30m")
@click.argument("duration", required=False, callback=_duration)
@click.option("--cancel", is_flag=True, help="Stop the timer. The round goes on.")
@_round_option
def timer(config: Config, duration: int | None, cancel: bool, number: int | None) -> None:
    """End the round after DURATION, or show the time that is left.

    DURATION is written like 90s, 30m, 1h30m or 5d, and counts from now. With four-eyes approval it
    counts from the approval. The exchange itself ends the round, so you can close the terminal.
    """
    if duration and cancel:
        raise click.UsageError("choose a duration or --cancel")
    if duration or cancel:
        number = number or _running(config)["round"]
        act_or_fail(config, SetRoundTimer(CommandKind.SET_ROUND_TIMER, number, duration or 0))
    report(*_timer(config))


def _timer(config: Config) -> tuple[_TimerFacts, str]:
    present = _running(config)
    facts = _TimerFacts(round=present["round"], ends=None, remaining_s=None)
    if not (ends_ns := present.get("ends_ns")):  # a node of an earlier release has no timer
        state = "is over" if present["has_ended"] else "has no timer"
        return facts, f"round {present['round']} {state}"
    ends = time_text(ends_ns, local_calendar(config).zone)
    left_s = max(0, -((system.time_ns() - ends_ns) // 10**9))
    sentence = f"round {present['round']} ends in {duration_text(left_s) or '0s'}, at {ends}"
    return _TimerFacts(round=present["round"], ends=ends, remaining_s=left_s), sentence


@acting_verb(competition, "end", "exchange competition end")
@_round_option
def end(config: Config, number: int | None) -> None:
    """End the round, and print its final ranking.

    The orders of the teams are canceled, and they cannot trade until the reset.
    """
    number = number or _running(config)["round"]
    act_or_fail(
        config, ChangeRound(CommandKind.CHANGE_ROUND, number, starts_next=False, cash=0, shares=())
    )
    facts, table, _ = _ranking(config, number)
    report(facts, table, "the teams are stopped until `exchange competition reset`")


@acting_verb(competition, "reset", "exchange competition reset --yes")
@_round_option
@_cash_option
@_shares_option
@click.option("--duration", callback=_duration, help="End the new round after this time: 30m.")
@options.yes_option
def reset(
    config: Config,
    number: int | None,
    cash: str | None,
    shares: Shares | None,
    duration: int | None,
    yes: bool,
) -> None:
    """End the round, and start the next with equal accounts.

    The final ranking is printed and kept. The orders of the teams are canceled, and their cash and
    positions are booked back to the start. Users and keys stay, and other members trade on.
    """
    present = _running(config)
    number = number or present["round"]
    start_cash, start_shares = _start(present, cash, shares)
    if number == present["round"] and not present["has_ended"]:
        question = f"End round {number}, and reset {counted(len(present['teams']), 'team')}?"
        options.confirm(yes, question, "nothing is changed")
    command = FullChangeRound(
        CommandKind.CHANGE_ROUND,
        number,
        starts_next=True,
        cash=start_cash,
        shares=start_shares,
        duration_s=duration or 0,
    )
    act_or_fail(config, wire.trimmed(command))
    facts, table, _ = _ranking(config, number)
    own = {account for _, account, _, _ in present["teams"]}
    statuses = ask(config, catalog.STATUSES)
    stopped = sorted({row["name"] for row in statuses if row["scope"] != "session"} & own)
    if stopped:
        warn(
            f"{listed(stopped)} are still stopped or restricted: see `exchange risk kill-switch "
            "--list`"
        )
    sentence = (
        f"round {number + 1} has started, and each team has {start_text(start_cash, start_shares)}"
    )
    timer_lines = _timer(config)[1:] if duration else ()
    report({**facts, "next_round": number + 1}, table, sentence, *timer_lines)


def _running(config: Config) -> answers.Competition:
    facts = ask(config, catalog.COMPETITION)
    if not facts["round"]:
        raise Failed(_NO_COMPETITION)
    return facts


@config_verb(accounts, "ranking", "exchange accounts ranking --csv")
@click.option("--round", "number", type=click.IntRange(1, 10**9), help="An earlier round.")
@click.option("--csv", "as_csv", is_flag=True, help="Print CSV on stdout.")
def ranking(config: Config, number: int | None, as_csv: bool) -> None:
    """Rank the teams of the competition by their P&L.

    The P&L is the change in equity since the start of the round, without deposits and
    withdrawals.
    """
    if as_csv and wants_json():
        raise click.UsageError("choose --csv or --json")
    facts, table, rows = _ranking(config, number or 0)
    if not as_csv:
        report(facts, table)
        return
    writer = csv.writer(streams.stdout(), lineterminator="\n")
    writer.writerow(("rank", "team", "account", "result", "return_percent", "value", "capital"))
    for row in rows:
        amounts = (
            format_cents(each).replace(",", "") for each in (row.result, row.value, row.capital)
        )
        result, value, capital = amounts
        names = no_formula(row.team), no_formula(row.account)
        writer.writerow((row.rank, *names, result, _percent(row.return_bps), value, capital))


def _ranking(config: Config, number: int) -> tuple[_RankingFacts, Table, list[Ranked]]:
    found = ask(config, catalog.ROUND, number)
    if not found["rounds"]:
        raise Failed(f"{_NO_COMPETITION}. The operations page ranks customers under Sign-ups")
    if not found["round"]:
        first, last = found["rounds"][0], found["rounds"][-1]
        raise Failed(
            f"there is no round {number}: the exchange has rounds {first} to {last}, and keeps the "
            f"last {ROUNDS_KEPT}"
        )
    rows, zone = ranked(found["standings"]), local_calendar(config).zone
    started = time_text(found["started_ns"], zone)
    ended = found["ended_ns"] and time_text(found["ended_ns"], zone)
    title = f"round {found['round']}, " + (f"final as of {ended}" if ended else f"since {started}")
    if ends_ns := found.get("ends_ns"):
        title += f", until {time_text(ends_ns, zone)}"
    shown = (
        {"rank": row.rank, "team": row.team, "account": row.account}
        | {"result": format_cents(row.result), "%": _percent(row.return_bps)}
        | {"value": format_cents(row.value)}
        for row in rows
    )
    facts = _RankingFacts(
        round=found["round"], started=started, ended=ended, teams=[row._asdict() for row in rows]
    )
    return facts, Table(title, shown), rows


def _percent(bps: int | None) -> str:
    return "" if bps is None else format_cents(100 * bps).replace(",", "")
