"""The two files of a competition: the list of teams, and the file of their credentials. See
docs/use/competition.md."""

from __future__ import annotations

import csv
import io
import re
import string
import unicodedata
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.plain_text import no_formula
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.exchange.config.csv_file import Warn, read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.file import read_table
from replicated_exchange.exchange.config.keys import Kind, matching
from replicated_exchange.exchange.config.text_file import read_text_file
from replicated_exchange.gateway.http.api_keys import new_key
from replicated_exchange.oms.operators.competition import LONGEST_TEAM_NAME, is_team_name
from replicated_exchange.oms.state.competition import TEAMS_MAX

_LONGEST_ACCOUNT: Final = 12
_PASSWORD_LETTERS: Final = "".join(sorted(set(string.ascii_lowercase) - set("ilo")))
_PASSWORD_GROUPS: Final = 4
_GROUP_LENGTH: Final = 4


def _read_name(value: Any) -> str:
    name = " ".join(unicodedata.normalize("NFC", str(value)).split())
    name = re.sub("[\u200b-\u200d\ufeff]", "", name).strip()
    if not is_team_name(name):
        raise ValueError
    return name


_NAME: Final = Kind(_read_name, f"a name of 1..{LONGEST_TEAM_NAME} printable characters", "Bulls")
_ACCOUNT: Final = Kind(
    matching(f"[A-Za-z0-9][A-Za-z0-9_-]{{0,{_LONGEST_ACCOUNT - 1}}}"),
    f"1..{_LONGEST_ACCOUNT} letters, digits, '-' and '_' that start with a letter or digit",
    "TEAM07",
)


@dataclass(frozen=True, slots=True)
class TeamRow:
    """A line of a file of teams."""

    team: Annotated[str, _NAME] = ""
    account: Annotated[str, _ACCOUNT] = ""
    """Without it, the account is named after the team."""


class Credentials(NamedTuple):
    """A line of the file of credentials. `team` is as `no_formula` spells the name."""

    team: str
    account: str
    user: str
    password: str
    key_id: str
    secret: str


def read_teams(path: Path, columns: Sequence[str], warn: Warn) -> list[TeamRow]:
    """The teams of a file, which has a line for each team or for each member. Raises
    ConfigError."""
    teams: dict[str, TeamRow] = {}
    owners: dict[str, str] = {}
    without_team = []
    for place, table in read_csv_members(path, TeamRow, "team", columns, warn):
        row = read_table(place, TeamRow, table)
        if not row.team:
            if row.account:
                raise ConfigError(f"{place}.team", "is missing", "Bulls")
            without_team.append(place)
            continue
        known = teams.setdefault(team_key(row.team), row)
        if not row.account:
            continue
        if known.account.upper() not in ("", row.account.upper()):
            problem = f"{known.team} has the account {known.account} already, and a team has one"
            raise ConfigError(f"{place}.account", problem, "--column skip=account")
        if (owner := owners.setdefault(row.account.upper(), known.team)) != known.team:
            problem = f"{row.account!r} appears twice, first for {owner}"
            raise ConfigError(f"{place}.account", problem, "one account for each team")
        teams[team_key(row.team)] = TeamRow(known.team, known.account or row.account)
    if not teams:
        raise ConfigError(str(path), "names no team", "Bulls")
    if len(teams) > TEAMS_MAX:
        problem = f"has {len(teams):,} teams; at most {TEAMS_MAX:,} are allowed"
        raise ConfigError(str(path), problem, "a second exchange for the rest")
    if without_team:
        warn(f"skipped the lines without a team: {several(without_team, '; ')}")
    _warn_of_similar_names([row.team for row in teams.values()], warn)
    return list(teams.values())


def _warn_of_similar_names(names: Sequence[str], warn: Warn) -> None:
    """Members who enter their team themselves spell it in several ways."""
    first: dict[str, str] = {}
    for name in names:
        letters = "".join(filter(str.isalnum, unicodedata.normalize("NFKD", name.casefold())))
        if letters and (other := first.setdefault(letters, name)) != name:
            warn(f"{other!r} and {name!r} count as two teams; spell them alike if they are one")


def team_key(name: str) -> str:
    """Equal for the name of a team and for its spelling in the file of credentials."""
    return no_formula(name).casefold()


def account_for(team: str, taken: set[str]) -> str:
    """A name for the account, the firm and the user of a team. `taken` has the names in use, in
    capitals, and gets the new one."""
    letters = re.sub("[^A-Z0-9]", "", unicodedata.normalize("NFKD", team).upper())
    stem = letters if letters[:1].isalpha() else f"TEAM{letters}"
    endings = (str(number) if number > 1 else "" for number in count(1))
    names = (stem[: _LONGEST_ACCOUNT - len(ending)] + ending for ending in endings)
    name = next(each for each in names if each not in taken)
    taken.add(name)
    return name


def draw_credentials(team: str, account: str) -> Credentials:
    """The password has 72 bits, and can be typed from paper. No value starts like a formula."""
    groups = (
        "".join(system.chance().choice(_PASSWORD_LETTERS) for _ in range(_GROUP_LENGTH))
        for _ in range(_PASSWORD_GROUPS)
    )
    key = new_key()
    while not (key.secret[0].isalpha() and key.key_id[0].isalpha()):
        key = new_key()
    user = account.lower()
    return Credentials(no_formula(team), account, user, "-".join(groups), key.key_id, key.secret)


def read_credentials(path: Path) -> dict[str, Credentials]:
    """The lines that `write_credentials` has written, by `team_key`; none if there is no file.
    Raises ConfigError for any other file, which must not be overwritten."""
    if not path.exists():
        return {}
    example = "--keys another-file.csv"
    try:
        header, *rows = filter(None, csv.reader(io.StringIO(read_text_file(path, example))))
    except csv.Error as error:
        raise ConfigError(str(path), f"is not a CSV file ({error})", example) from error
    fields = list(Credentials._fields)
    if header != fields or any(len(row) != len(fields) or not all(row) for row in rows):
        problem = f"exists, and is not a file of credentials with the columns {','.join(fields)}"
        raise ConfigError(str(path), problem, example)
    return {team_key(row[0]): Credentials(*row) for row in rows}


def set_aside(path: Path) -> Path:
    """Rename keys.csv to the first free one of keys.old-1.csv and so on. Raises ConfigError."""
    names = (path.with_stem(f"{path.stem}.old-{number}") for number in count(1))
    try:
        return path.rename(next(each for each in names if not each.exists()))
    except OSError as error:
        problem = f"cannot be renamed ({error.strerror})"
        raise ConfigError(str(path), problem, "--keys another-file.csv") from error


def write_credentials(path: Path, rows: Iterable[Credentials]) -> None:
    """Replace the file at once, durably, and for its owner alone. Raises ConfigError."""
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows([Credentials._fields, *rows])
    content = text.getvalue()
    try:
        # Without the mark, spreadsheets take UTF-8 for the encoding of Windows.
        write_file(path, content.encode("ascii" if content.isascii() else "utf-8-sig"), PRIVATE)
    except OSError as error:
        problem = f"cannot be written ({error.strerror})"
        raise ConfigError(str(path), problem, "--keys keys.csv") from error
