"""users signup: invitation codes, and the mail addresses of customers."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_in_parts,
    act_or_fail,
    ask,
    ask_all,
    end_if_waiting,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    config_verb,
    reraised,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import WEB_FACTORS_KEY
from replicated_exchange.exchange.data_files import SPARE_RECORDS
from replicated_exchange.exchange.input_files.teams import team_key
from replicated_exchange.exchange.terminal.output import (
    Table,
    counted,
    report,
    shown_zone,
    time_text,
    wants_json,
    warn,
)
from replicated_exchange.gateway.web.signup.digests import (
    AddressDigests,
    code_digest,
    digests_of,
    key_in,
    new_code,
)
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import AccountType, Limits, limit_text
from replicated_exchange.oms.commands import (
    CommandKind,
    FullAddInvitations,
    RevokeInvitation,
    SetMaxResets,
    SetSignupRules,
    SetUserAddress,
    as_tuples,
)
from replicated_exchange.oms.operators.signup import INVITATIONS_TOGETHER
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.paper_accounts import RESETS_MAX
from replicated_exchange.oms.state.signups import (
    INVITATIONS_MAX,
    SignupMode,
    SignupRules,
    invitation_id,
)
from replicated_exchange.posttrade.notifications.settings import FILE_NAME
from replicated_exchange.protocols.mail_addresses import ONE_ADDRESS, bare_address

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_DAY_S: Final = 86_400
_SILENCE_S: Final = 10.0
_MODES: Final[dict[int, str]] = {
    SignupMode.CLOSED: "sign-up is closed",
    SignupMode.INVITATION: "sign-up needs an invitation code",
    SignupMode.OPEN: "sign-up is open to everybody",
}


@cli.group("users signup", epilog="Example: exchange users signup invite --uses 30 --days 14")
def signup() -> None:
    """Invite customers who register themselves, and find them by mail address.

    [signup] in exchange.toml says who may sign up, and what a new account gets.
    """


def _rules_of(facts: answers.Signups) -> SignupRules:
    return SignupRules(*as_tuples(facts["rules"]))


def apply_signup(config: Config, *, is_trusted: bool) -> tuple[list[str], list[int]]:
    """For `config apply`: give the exchange the rules of [signup]. Return sentences, and the
    numbers of the changes that wait."""
    try:
        ours, theirs = config.signup.rules, _rules_of(ask(config, catalog.SIGNUPS))
    except admin.Unreachable:  # nodes of an earlier release know neither the query nor the command
        later = "[signup] is not applied: repeat this after `exchange cluster upgrade --finish`"
        return [later] * config.signup.is_enabled, []
    if ours == theirs or not (config.signup.is_enabled or theirs.mode):
        return [], []
    if not (is_trusted or theirs == SignupRules()):
        differ = "its template differs from" if ours.mode == theirs.mode else "unlike in"
        return [f"{_MODES[theirs.mode]}; {differ} the file: --changes applies the file"], []
    waiting = proposals_in(act(config, SetSignupRules(CommandKind.SET_SIGNUP_RULES, *ours)))
    restart = "; restart web gateways and a post-trade process that run without [signup]"
    if theirs == SignupRules():
        return [_MODES[ours.mode] + restart], waiting
    return [f"{_MODES[ours.mode]}, with the template of the file"], waiting


@config_verb(signup, "show", "exchange users signup show")
def show(config: Config) -> None:
    """Show who may sign up, what a new account gets, and how many there are."""
    facts = ask(config, catalog.SIGNUPS)
    rules = _rules_of(facts)
    limits = zip(Limits._fields, rules.limits, strict=True)
    template = {
        "type": AccountType(rules.account_type).name.lower(),
        "cash": format_exactly(rules.cash).replace(",", ""),
        "allow_payouts": rules.allows_payouts,
        "max_resets": str(facts.get("max_resets", 0)),
        "firm": rules.firm or None,
        "max_order_quantity": str(rules.max_order_quantity),
        "order_value_limit": format_exactly(rules.max_order_value).replace(",", ""),
        **{name: limit_text(name, value).replace(",", "") for name, value in limits if value},
    }
    shown = template | {"firm": rules.firm or "its own"}
    opened = counted(facts["accounts"], "account")
    report(
        {
            "mode": facts["mode"],
            "accounts": facts["accounts"],
            "max_accounts": rules.max_accounts,
            "users": facts["addresses"],
            "template": template,
        },
        f"{_MODES[rules.mode]}, and has opened {opened} of {rules.max_accounts:,}",
        *[Table.of_values("a new account", shown)] * (rules != SignupRules()),
    )


@acting_verb(signup, "close", "exchange users signup close --reason 'a flood of sign-ups'")
def close(config: Config) -> None:
    """Take no more sign-ups, also with links that were sent already.

    Customers still log in and reset their passwords. `exchange config apply --changes` opens
    sign-up again.
    """
    rules = _rules_of(ask(config, catalog.SIGNUPS))
    if rules.mode != SignupMode.CLOSED:
        closed = rules._replace(mode=int(SignupMode.CLOSED))
        act_or_fail(config, SetSignupRules(CommandKind.SET_SIGNUP_RULES, *closed))
    report({"mode": "closed"}, _MODES[SignupMode.CLOSED])


@acting_verb(signup, "resets", "exchange users signup resets 3")
@click.argument("count", type=click.IntRange(0, RESETS_MAX))
def resets(config: Config, count: int) -> None:
    """Let each customer reset a paper account COUNT times in all.

    A reset cancels the orders, removes the shares, and restores the opening cash. With 0, as in a
    new exchange, nobody can reset.
    """
    act_or_fail(config, SetMaxResets(CommandKind.SET_MAX_RESETS, count))
    report({"max_resets": count}, f"each paper account can be reset {counted(count, 'time')}")
    if count:
        warn("play money can be lost in trades: allow no resets where any account holds real money")


@acting_verb(signup, "invite", "exchange users signup invite --uses 30 --note 'course of May'")
@click.option(
    "--count",
    type=click.IntRange(1, INVITATIONS_MAX),
    default=1,
    show_default=True,
    help="Codes to make; with teams, for each team.",
)
@click.option(
    "--uses",
    type=click.IntRange(1, 10**6),
    default=1,
    show_default=True,
    help="Persons who can sign up with one code.",
)
@click.option(
    "--days", type=click.IntRange(1, 3_650), default=30, show_default=True, help="Days of validity."
)
@click.option(
    "--team",
    "teams",
    multiple=True,
    metavar="TEAM",
    help="The code joins this team of the competition, and opens no account. Repeatable.",
)
@click.option("--all-teams", is_flag=True, help="The same for each team.")
@click.option("--note", default="", help="A remark for the list of codes. It must name no person.")
@click.option("--ranking", is_flag=True, help="The customers of a code see each other's results.")
def invite(
    config: Config,
    count: int,
    uses: int,
    days: int,
    teams: tuple[str, ...],
    all_teams: bool,
    note: str,
    ranking: bool,
) -> None:
    """Make invitation codes; they are printed once."""
    if not config.signup.is_enabled:
        raise Failed('sign-up is off: set signup.mode = "invitation" in exchange.toml')
    chosen = _teams(config, teams) if teams or all_teams else {"": ""}
    if count * len(chosen) > INVITATIONS_MAX:
        raise click.UsageError(f"an exchange has at most {INVITATIONS_MAX:,} codes: raise --uses")
    codes = [(new_code(), account) for account in chosen for _ in range(count)]
    end_s = int(system.time()) + days * _DAY_S
    waiting = act_in_parts(
        config,
        [(code_digest(code), account) for code, account in codes],
        INVITATIONS_TOGETHER,
        lambda part: wire.trimmed(
            FullAddInvitations(
                CommandKind.ADD_INVITATIONS, part, uses, end_s, note, has_ranking=ranking
            )
        ),
    )
    rows = [
        {
            "id": invitation_id(code_digest(code)),
            "team": chosen[account] or None,
            "code": code,
            "link": f"{config.web.public_url}/#invitation={code}",
        }
        for code, account in codes
    ]
    facts: dict[str, Any] = {"invitations": rows, "uses": uses, "end_ns": end_s * 10**9}
    table = Table("invitation codes", rows, ["id", *["team"] * ("" not in chosen), "code", "link"])
    validity = f"each admits {counted(uses, 'person')} until {_time(end_s)}"
    if not (waiting and wants_json()):
        report(facts, table, validity)
    end_if_waiting(waiting, **facts)
    if ask(config, catalog.SIGNUPS)["mode"] == "closed":
        warn("sign-up is closed, so no code works yet: `exchange config apply --changes` opens it")


def _teams(config: Config, wanted: tuple[str, ...]) -> dict[str, str]:
    """The names of these teams, or of all, by their accounts. A team may be named by either."""
    teams = {account: name for name, account, *_ in ask(config, catalog.COMPETITION)["teams"]}
    if not teams:
        raise Failed("there is no competition: `exchange competition teams FILE` starts one")
    known = {team_key(account): account for account in teams}
    known |= {team_key(name): account for account, name in teams.items()}
    for name in wanted:
        if team_key(name) not in known:
            raise Failed(f"there is no team {name}: `exchange accounts ranking` lists the teams")
    return {known[team_key(each)]: teams[known[team_key(each)]] for each in wanted} or teams


def _time(time_s: int) -> str:
    return time_text(time_s * 10**9, shown_zone() or UTC)


@config_verb(signup, "codes", "exchange users signup codes")
def codes(config: Config) -> None:
    """Show the invitation codes by their ids, and how often each was used."""
    rows = ask_all(config, catalog.INVITATIONS)["invitations"]
    cells = (
        row
        | {"until": _time(row["end_s"]), "usable": "yes" if row["is_usable"] else "no"}
        | {"ranking": "yes" if row.get("has_ranking") else "no"}
        for row in rows
    )
    columns = ["id", "usable", "used", "uses", "until", "team", "ranking", "note"]
    report({"invitations": rows}, Table("invitation codes", cells, columns))


@acting_verb(signup, "revoke", "exchange users signup revoke 3f9a61c07b")
@click.argument("code")
def revoke(config: Config, code: str) -> None:
    """End an invitation CODE, which may be given by its id.

    Links that were sent for it end too. Its customers stay.
    """
    is_id = len(code) == len(invitation_id(code_digest(code))) and code.isalnum()
    key = code.lower() if is_id else invitation_id(code_digest(code))
    act_or_fail(config, RevokeInvitation(CommandKind.REVOKE_INVITATION, key))
    report({"revoked": key}, f"code {key} is revoked")


def _digests(config: Config, text: str, *, takes_any_key: bool = False) -> AddressDigests:
    """Raises ExitWith unless this machine has the key of the exchange's addresses."""
    if (address := bare_address(text.strip())) is None:
        raise click.UsageError(ONE_ADDRESS)
    path, wanted = config.data_dir / WEB_FACTORS_KEY, ask(config, catalog.SIGNUPS)["key_id"]
    with reraised(OSError, Failed):
        digests = digests_of(address, key_in(path))
        if not wanted or digests.key_id != wanted:
            makes_key = config.data_dir.is_dir() and takes_any_key
            key = _kept_key(config, wanted) or key_in(path, makes_key=makes_key)
            digests = digests_of(address, key)
    if not takes_any_key and wanted not in ("", digests.key_id):
        raise Failed(
            f"neither {path} nor notifications.db has the key of the stored addresses: run this "
            "command on the machine of the post-trade process or of a web gateway"
        )
    return digests


def _kept_key(config: Config, key_id: str) -> bytes:
    """That of the post-trade process, if its file is on this machine."""
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.notifications.database import Database, address_key

    paths = (folder / FILE_NAME for folder in (config.data_dir, config.data_dir / SPARE_RECORDS))
    if not (key_id and (path := next(filter(Path.exists, paths), None))):
        return b""
    with reraised(Unavailable, Failed), closing(Database(path)) as file, file.reading() as db:
        return address_key(db, key_id)


@config_verb(signup, "find", "exchange users signup find ann@example.com")
@click.argument("address")
def find(config: Config, address: str) -> None:
    """Show the user and the account of a mail ADDRESS.

    Run it on the machine of the post-trade process or of a web gateway.
    """
    found = ask(config, catalog.USER_AT_ADDRESS, _digests(config, address).address.hex())
    if found is None:
        raise Failed("no user has this address; a sign-up counts once its link has been used")
    user, account = found
    report({"user": user, "account": account}, f"user {user}, account {account}")


@acting_verb(signup, "address", "exchange users signup address c7k2m9xq4p ann@example.org")
@click.argument("name")
@click.argument("address")
@click.option(
    "--new-key",
    is_flag=True,
    help="web-factors.key and notifications.db are lost. All other users lose their address.",
)
def set_address(config: Config, name: str, address: str, new_key: bool) -> None:
    """Let the user NAME log in and reset the password with a mail ADDRESS.

    It replaces the user's address, and is not confirmed by mail. Notifications move to the new
    address, and both addresses get a mail. Run it on the machine of the post-trade process or of a
    web gateway.
    """
    is_first = not ask(config, catalog.SIGNUPS)["key_id"]
    key_id, *digests = _digests(config, address, takes_any_key=new_key or is_first)
    if not key_id:
        raise Failed(f"there is no {config.data_dir}: run this on the machine of a web gateway")
    moves = config.signup.is_enabled and not (new_key or is_first)
    if moves and (problem := _announce_move(config, name, address)):
        raise Failed(
            f"nothing was changed, because mail would still go to the old address: {problem}"
        )
    kind = CommandKind.SET_USER_ADDRESS
    act_or_fail(config, SetUserAddress(kind, name, key_id, as_tuples(digests), new_key))
    if moves and (problem := _announce_move(config, name, address)):
        warn(f"the notifications move when the post-trade process is back: {problem}")
    report({"user": name}, f"{name} has this address now")


def _announce_move(config: Config, name: str, address: str) -> str:
    """Let the post-trade process follow a change of address. Return the problem, or ""."""
    from replicated_exchange.cluster.members.access import OPERATOR
    from replicated_exchange.exchange.records.store_reader import operators_port
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.reports import remote

    if (port := operators_port(config, OPERATOR)) is None:
        return "this machine lacks DATA/web-logins.key, which admits it to the post-trade process"
    move = {"user": name, "address": address.strip()}
    try:
        list(remote.ask(port, "move", move, _SILENCE_S, remote.ADDRESSES_PATH))
    except Unavailable as error:
        return str(error)
    return ""
